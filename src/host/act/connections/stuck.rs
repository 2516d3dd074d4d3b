//! Ends the resyncs that DRBD has left stuck, by a reconnect. `core/fleet/stuck_resync.rs` decides.
//!
//! Every command that waits for a resync calls this. It goes only by what it has watched itself,
//! because two looks that are far apart may have met the beginnings of two healthy resyncs.

use super::{reconnect, wait_until};
use crate::core::drbd::links::links;
use crate::core::drbd::{Peer, Replica};
use crate::core::fleet::{Standstill, is_resyncing, may_have_standstill, standstills};
use crate::core::replication::mismatch::HostReplica;
use crate::core::storage::all_resources_of;
use crate::core::words::advice::{Advice, Note};
use crate::core::words::names::{DomuName, HostName, ResourceName};
use crate::host::context::Context;
use crate::host::observe::inspect::{DrbdState, HostState, drbd_state};
use crate::host::peers::Peers;
use crate::host::store::resyncs;
use crate::msg;
use crate::system::{SleepEnd, To};
use std::time::Duration;

const LOOK_INTERVAL: Duration = Duration::from_secs(3);

/// What has come of the stuck resyncs.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct StuckResyncs {
    /// A link was interrupted, so what the caller has read of DRBD is out of date.
    pub has_reconnected: bool,
    /// One could not be ended. That was printed, with advice.
    pub is_any_left: bool,
}

/// Ends the stuck resyncs of the disks in the domU's config.
pub(crate) fn end_of_domu(context: Context<'_>, here: &HostState, domu: &DomuName) -> StuckResyncs {
    let mut replicas = Vec::from_iter(&here.drbd.replicas);
    replicas.retain(|it| may_have_standstill(it));
    if !replicas.is_empty() {
        let (_, disks) = here.find_config(context.system, domu);
        replicas.retain(|it| all_resources_of(&disks).contains(&&it.resource));
    }
    end(context, &here.host, domu, replicas)
}

/// Ends the stuck resyncs of these replicas of this host, `us`. It runs no program if they are at
/// rest, and returns as soon as DRBD moves.
pub(crate) fn end<'a>(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    replicas: impl IntoIterator<Item = &'a Replica>,
) -> StuckResyncs {
    let mut watch = ResyncWatch {
        context,
        us,
        domu,
        result: StuckResyncs::default(),
    };
    for replica in replicas.into_iter().filter(|it| may_have_standstill(it)) {
        if let Err(Note { what, advice }) = watch.end_if_stuck(&replica.resource) {
            let advice = Vec::from_iter(advice.iter().map(|it| it.as_seen_from(us)));
            context.print_with_advice(To::Err, &msg!("{}: {}", domu, what), &advice);
            watch.result.is_any_left = true;
        }
    }
    watch.result
}

struct ResyncWatch<'a> {
    context: Context<'a>,
    us: &'a HostName,
    domu: &'a DomuName,
    result: StuckResyncs,
}

impl ResyncWatch<'_> {
    /// Looks at all ends until the standstills of the first look have passed, or prove to be stuck.
    fn end_if_stuck(&mut self, name: &ResourceName) -> Result<(), Note> {
        let (system, us) = (self.context.system, self.us);
        let mut drbd = drbd_state(system, us);
        let wanted = [(self.domu.clone(), vec![name.clone()])];
        let mut first_look = None;
        while let Some(here) = drbd.resource_without_options(name) {
            // Then `status` knows at once how long it has lasted.
            resyncs::note_progress(system, &drbd.replicas);
            let links = links(&here.replica, Some(&here.configured));
            let hosts = links.iter().filter_map(|it| it.connected_host_with_disk());
            let hosts = Vec::from_iter(hosts.cloned());
            let others = Peers::new(system, us).ask_all(system, &hosts, &wanted);
            let mut ends = vec![HostReplica::of(us, &here)];
            for there in &others {
                let resource = there.any_replica(name);
                ends.extend(resource.map(|it| HostReplica::of(&there.host, it)));
            }

            let mut found = standstills(&ends);
            let identities = Vec::from_iter(found.iter().map(Standstill::identity));
            let (since, lasting) = first_look.get_or_insert((system.clock(), identities.clone()));
            lasting.retain(|it| identities.contains(it));
            found.retain(|it| lasting.contains(&it.identity()));
            let watched = system.clock() - *since;
            if let Some(stuck) = found.iter().find(|it| it.is_stuck_after(watched)) {
                return self.reconnect(&drbd, name, stuck);
            }
            if found.is_empty() || self.context.sleep(LOOK_INTERVAL) == SleepEnd::Interrupted {
                break;
            }
            drbd = drbd.with_current_replicas(system);
        }
        Ok(())
    }

    fn reconnect(
        &mut self,
        drbd: &DrbdState,
        name: &ResourceName,
        stuck: &Standstill<'_>,
    ) -> Result<(), Note> {
        let system = self.context.system;
        let link = stuck.link_to_reconnect(self.us);
        let (peer, far) = link.ok_or_else(|| stuck.note(self.domu))?;
        let text = msg!("{}: {}; reconnecting ...", self.domu, stuck.message());
        system.log(&text.english());
        self.context.warn_asker(text);
        self.result.has_reconnected = true;

        let is_this = |now: &Peer| now.name == peer.name;
        let is_connected = |now: &Replica| now.connected_peers().any(is_this);
        let is_over = |now: &Replica| is_connected(now) && !is_resyncing(now);
        let after = reconnect(system, name, &peer.name, far)
            .and_then(|()| wait_until(system, drbd, name, is_over));
        let why = match after {
            Ok(replica) if is_connected(&replica) => return Ok(()),
            Ok(_) => msg!("DRBD {} has not connected.", name),
            Err(why) => why,
        };
        let see = Advice::See("dmesg | grep drbd".to_string());
        Err(Note::new(why, [see]))
    }
}
