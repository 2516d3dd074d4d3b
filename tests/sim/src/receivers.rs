//! Receivers whose sender is gone. They give up after [`SENDER_SILENCE_LIMIT`].
//!
//! There are no threads, so such a `migrate2` cannot wait where it is. Like a daemon, it does its
//! last part while other processes sleep.

use crate::model::domu_config::resource_behind;
use crate::model::{Fleet, Millis, Pid};
use crate::{Lab, SimSystem, Stage};
use xen_drbd::core::drbd::Role;
use xen_drbd::host::context::{Context, Environment};
use xen_drbd::migration::receive::FailedReceive;
use xen_drbd::system::SENDER_SILENCE_LIMIT;

pub(crate) struct WaitingReceiver {
    host: String,
    pid: Pid,
    /// The index in [`Fleet::migrations`].
    migration: usize,
    until: Millis,
}

impl Lab {
    pub(crate) fn wait_for_sender(&self, host: &str, pid: Pid, migration: usize) {
        // One that has given up already ends as soon as the memory of its copy is free.
        let freed_at = self.with(|f| {
            let copy = f.migrations[migration].incoming?;
            f.host_mut(host).domain_by_id(copy)?.freed_at
        });
        let silence = SENDER_SILENCE_LIMIT.as_millis() as Millis;
        self.receivers.borrow_mut().push(WaitingReceiver {
            host: host.to_string(),
            pid,
            migration,
            until: freed_at.unwrap_or(self.clock() + silence),
        });
    }

    pub(crate) fn next_end_of_a_receiver(&self) -> Option<Millis> {
        self.receivers.borrow().iter().map(|it| it.until).min()
    }

    pub(crate) fn end_due_receivers(&self) {
        let now = self.clock();
        let (due, waiting) = self
            .receivers
            .take()
            .into_iter()
            .partition(|it| it.until <= now);
        *self.receivers.borrow_mut() = waiting;
        for receiver in Vec::into_iter(due) {
            if self.with(|f| f.is_alive(&receiver.host, receiver.pid)) {
                self.give_up(&receiver);
            }
        }
    }

    /// `xl` reads an end of file and destroys its copy, and `migrate2` cleans up.
    fn give_up(&self, receiver: &WaitingReceiver) {
        let (host, pid) = (receiver.host.as_str(), receiver.pid);
        let leftovers = self.with(|f| {
            f.log(format!("{host}[{pid}] gives up on its sender"));
            let leftovers = leftovers(f, receiver);
            if let Some(copy) = f.migrations[receiver.migration].incoming {
                f.remove_domain(host, copy);
            }
            leftovers
        });
        let system = SimSystem::new(self, host, pid);
        let environment = Environment::default();
        let context = Context::new(&system, &system, &environment);
        self.catch_kill(pid, || leftovers.map(|it| it.clean_up(context)));
        self.with(|f| f.end_process(host, pid));
    }
}

/// What `migrate2` knows at that stage.
fn leftovers(fleet: &Fleet, receiver: &WaitingReceiver) -> Option<FailedReceive> {
    let (host, migration) = (
        fleet.host(&receiver.host),
        &fleet.migrations[receiver.migration],
    );
    let copy = host
        .domains
        .iter()
        .find(|d| Some(d.id) == migration.incoming)?;
    let mut promoted = Vec::new();
    for disk in copy.disks.iter().filter(|disk| disk.script.is_none()) {
        let (resource, _) = resource_behind(disk, &fleet.resources)?;
        if fleet.resource(&resource)?.is_shared() {
            continue;
        }
        let replica = fleet.replica(&host.name, &resource)?;
        if replica.role == Role::Primary && !host.promotes_on_open() {
            promoted.push(resource.parse().ok()?);
        }
    }
    promoted.dedup();
    Some(FailedReceive {
        domu: migration.name.parse().ok()?,
        peer: migration.from.parse().ok()?,
        promoted,
        never_ran: migration.stage > Stage::Received,
    })
}
