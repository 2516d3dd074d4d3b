//! Slows a domU with a CPU cap during a live migration, and restores its own cap afterwards.
//!
//! A slower guest dirties less memory, which shortens its pause at the handover. Its *own cap* is
//! the one that the operator has given it, and *our cap* the one that the migration sets. Both are
//! in a [`CapRecord`] on file, so that [`lift_leftover_cap`] can clean up after a crash.

use crate::core::message::Message;
use crate::core::names::DomuName;
use crate::core::pause::cap::{CapRecord, Slowdown};
use crate::core::xen::Toolstack;
use crate::host::store::caps;
use crate::msg;
use crate::system::System;
use crate::xen::{self, scheduler};
use std::io;
use std::time::Duration;

/// The cap of a domain while it migrates.
pub(crate) struct Throttle<'a> {
    system: &'a dyn System,
    domu: DomuName,
    id: u32,
    vcpus: u32,
    /// How long a cap may stall a vCPU.
    longest_stall: Duration,
    /// What was done to the cap. `None`: the domain has its own cap.
    record: Option<CapRecord>,
    /// The cap that was set last. `None` if none was set, or the last attempt has failed.
    last_set: Option<u32>,
}

impl<'a> Throttle<'a> {
    pub(crate) fn new(
        system: &'a dyn System,
        domu: &DomuName,
        id: u32,
        vcpus: u32,
        longest_stall: Duration,
    ) -> Throttle<'a> {
        Throttle {
            system,
            domu: domu.clone(),
            id,
            vcpus,
            longest_stall,
            record: None,
            last_set: None,
        }
    }

    /// Leaves the guest this percent of its speed, or more if that would stall it for too long.
    pub(crate) fn slow_to(&mut self, percent: u32) -> Result<Slowdown, Message> {
        self.adopt_operators_cap()?;
        let mut record = match self.record.clone() {
            Some(record) => record,
            None => {
                let found =
                    scheduler::scheduler_and_cap(self.system, self.id).map_err(xen_error)?;
                let (scheduler, original_cap) =
                    found.ok_or_else(|| msg!("its scheduler is neither credit nor credit2"))?;
                CapRecord {
                    scheduler,
                    original_cap,
                    migration_caps: Vec::new(),
                    id: self.id,
                    is_lifted: false,
                }
            }
        };
        let lowest_cap = record.scheduler.lowest_cap(self.vcpus, self.longest_stall);
        let slowdown = record.slowdown(percent, lowest_cap);
        let cap = slowdown.cap;
        // The record is saved before the cap is set, so that the cap can be lifted after a crash.
        record.note_next_cap(cap);
        caps::write(self.system, &self.domu, &record)
            .map_err(|why| file_error(&self.domu, &why))?;
        let scheduler = record.scheduler;
        self.record = Some(record);
        self.last_set = None;
        scheduler::set_cap(self.system, scheduler, self.id, cap).map_err(xen_error)?;
        self.last_set = Some(cap);
        Ok(slowdown)
    }

    /// Gives the domain its own cap back. The record stays for [`lift_leftover_cap`]: a guest that
    /// reboots may have taken the cap along.
    pub(crate) fn lift(&mut self) -> Result<(), Message> {
        // Our cap must be removed in any case, so an error here is only logged.
        if let Err(why) = self.adopt_operators_cap() {
            let (domu, why) = (&self.domu, why.english());
            let text = format!("{domu}: cannot see whether somebody else has set a cap: {why}");
            self.system.log(&text);
        }
        let Some(record) = &mut self.record else {
            return Ok(());
        };
        scheduler::set_cap(self.system, record.scheduler, self.id, record.original_cap)
            .map_err(xen_error)?;
        record.is_lifted = true;
        if let Err(why) = caps::write(self.system, &self.domu, record) {
            self.system.log(&file_error(&self.domu, &why).english());
        }
        self.record = None;
        Ok(())
    }

    /// Cleans up once the domain has its own cap back. The record on file is removed if the guest
    /// is seen, so that a later cap of the operator is not taken for ours. What fails here is left
    /// to `xen-migrate`, which reports it.
    pub(crate) fn finish(self) {
        if self.record.is_none() {
            let _ = lift_leftover_cap(self.system, &self.domu);
        }
    }

    /// Takes a cap that somebody else has set meanwhile as the domain's own from now on.
    fn adopt_operators_cap(&mut self) -> Result<(), Message> {
        let (Some(record), Some(last_set)) = (&mut self.record, self.last_set) else {
            return Ok(());
        };
        let read = || scheduler::cap(self.system, record.scheduler, self.id);
        // A failed read is tried once more.
        let cap = read().or_else(|_| read()).map_err(xen_error)?;
        if cap != last_set {
            record.original_cap = cap;
            if let Err(why) = caps::write(self.system, &self.domu, record) {
                self.system.log(&file_error(&self.domu, &why).english());
            }
        }
        Ok(())
    }
}

/// Removes a cap that a migration has left. True if there was one. The caller has the domU's lock.
///
/// The domain is found by its name: it keeps the cap when it reboots, under a new id. In between
/// there is none, so the record stays until the guest is seen again.
pub(crate) fn lift_leftover_cap(system: &dyn System, domu: &DomuName) -> Result<bool, Message> {
    let Some(record) = caps::read(system, domu).map_err(|why| file_error(domu, &why))? else {
        return Ok(false);
    };
    let mut was_left = false;
    // Whether a domain was seen whose cap is final, so that the record is no longer needed.
    let mut is_guest_seen = false;
    for domain in xen::domains(system, Toolstack::Xl).map_err(xen_error)? {
        let is_of_domu = domain.name == domu.as_str() || domain.name == domu.migrated_away_name();
        if !is_of_domu || domain.state.dying {
            continue;
        }
        // A paused domain may still be under construction after a reboot, and gets its cap last
        // (`libxl__build_post`). So it counts as seen only if it has the id in the record, or has
        // our cap already.
        is_guest_seen |= domain.state.is_executing() || domain.state.is_suspended();
        let is_paused = domain.state.paused && domain.state.shutdown.is_none();
        is_guest_seen |= is_paused && record.id == domain.id;
        // The scheduler is read again, because the domain may have been moved to another CPU pool.
        if let Some((scheduler, cap)) =
            scheduler::scheduler_and_cap(system, domain.id).map_err(xen_error)?
            && record.is_leftover_cap(domain.id, cap)
        {
            scheduler::set_cap(system, scheduler, domain.id, record.original_cap)
                .map_err(xen_error)?;
            was_left = true;
            is_guest_seen |= is_paused;
        }
    }
    if is_guest_seen {
        caps::remove(system, domu).map_err(|why| file_error(domu, &why))?;
    }
    Ok(was_left)
}

fn xen_error(why: xen::XenError) -> Message {
    Message::plain(why.to_string())
}

fn file_error(domu: &DomuName, why: &io::Error) -> Message {
    msg!(
        "{}: {}",
        caps::path(domu).display().to_string(),
        why.to_string()
    )
}
