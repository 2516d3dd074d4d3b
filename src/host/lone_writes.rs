//! Disconnects a replica before DRBD overwrites writes that only it has, on both ends of that
//! request. [`crate::core::replication::lone_writes`] has the rules.

use crate::core::drbd::generation::DataGeneration;
use crate::core::drbd::{Peer, Replica, ResourceConfig, Role};
use crate::core::inventory::Inventory;
use crate::core::replication::lone_writes::{links_at_risk, peers_to_leave};
use crate::core::stored::status_file::Moment;
use crate::core::words::message::Message;
use crate::core::words::names::{HostName, ResourceName};
use crate::drbd::{PeerConnection, get_gi};
use crate::host::observe::hostname;
use crate::host::observe::inspect::{DrbdState, drbd_state};
use crate::host::store::record::{Record, Rules};
use crate::peer::ssh::SshFailure;
use crate::peer::{PeerFault, RemoteHost};
use crate::system::System;
use std::collections::BTreeMap;

/// When each host has last been silent on the request.
const UNANSWERED: Record<BTreeMap<HostName, Moment>> =
    Record::new("/run/xen-migrate/unanswered-checks.json", Rules::CACHE);

/// So long it is not asked again, or each disk of each guest would wait for a dead host. That does
/// not hold for a StandAlone link, which is the sign of a split brain.
const PAUSE_SECONDS: u64 = 60;

/// For the boot and the timer: protects all replicas here.
pub(crate) fn protect_all(system: &dyn System, here: &DrbdState) {
    for replica in here.replicas.iter().filter(|it| it.peers.len() > 1) {
        system.log_error(protect(system, here, &replica.resource, None));
    }
}

/// For the timer: protects the replicas that have a split brain with a host that has just answered.
pub(crate) fn protect_from(system: &dyn System, here: &DrbdState, there: &Inventory) {
    for theirs in there.replicas.iter().filter(|it| it.peers.len() > 1) {
        let name = &theirs.resource;
        let has_forked = |generation: &DataGeneration| {
            let ours = here.generations(system, std::slice::from_ref(name));
            ours.values().any(|it| it.has_forked_from(generation))
        };
        if here.is_cut_off_from(name, &there.host)
            && (theirs.role == Role::Primary || theirs.data_generation.iter().any(has_forked))
        {
            system.log_error(protect(system, here, name, Some(&there.host)));
        }
    }
}

/// Protects one replica here. `rival` is a host that has gone on with other data.
fn protect(
    system: &dyn System,
    here: &DrbdState,
    name: &ResourceName,
    rival: Option<&HostName>,
) -> Result<(), Message> {
    let (Some(replica), Some(configured)) =
        (here.kernel_replica(name), here.configured_resource(name))
    else {
        return Ok(());
    };
    // In doubt it disconnects, which can be undone.
    let has_bitmap_uuid = |peer: &Peer| match get_gi::uuids(system, configured, peer) {
        Ok(volumes) => volumes.iter().any(|volume| volume.bitmap != 0),
        Err(_) => true,
    };
    for peer in peers_to_leave(replica, configured, rival, has_bitmap_uuid) {
        PeerConnection { configured, peer }.disconnect(system)?;
        system.log(&format!(
            "{name}: split brain, disconnected from {} to save the writes here",
            peer.name
        ));
    }
    Ok(())
}

/// Answers the request of a host that is about to demote these resources.
pub(crate) fn answer(
    system: &dyn System,
    asker: &HostName,
    names: &[ResourceName],
) -> Result<(), Message> {
    let here = drbd_state(system, &hostname::host(system)?);
    here.check_was_read()?;
    for name in names {
        let configured = here.configured_resource(name);
        if configured.is_some_and(|it| it.has_host(asker)) {
            protect(system, &here, name, Some(asker))?;
        }
    }
    Ok(())
}

/// Has the hosts protect their writes that are at risk when these replicas become Secondary. It
/// runs no program unless there is one, and goes on if one does not answer.
pub(super) fn warn_hosts_at_risk(system: &dyn System, replicas: &[(&Replica, &ResourceConfig)]) {
    let mut at_risk = BTreeMap::<HostName, Vec<ResourceName>>::new();
    for (replica, configured) in replicas {
        for link in links_at_risk(replica, configured) {
            for host in &link.hosts {
                if link.is_standalone() || !was_just_silent(system, host) {
                    let names = at_risk.entry(host.clone()).or_default();
                    names.push(replica.resource.clone());
                }
            }
        }
    }
    for (host, names) in at_risk {
        system.log_error(ask(system, &host, &names));
    }
}

fn was_just_silent(system: &dyn System, host: &HostName) -> bool {
    let last = UNANSWERED.known_entries(system).remove(host);
    last.is_some_and(|last| Moment::from(system.now()).0.abs_diff(last.0) < PAUSE_SECONDS)
}

fn ask(system: &dyn System, host: &HostName, names: &[ResourceName]) -> Result<(), Message> {
    let peer = RemoteHost::new(system, &hostname::host(system)?, host);
    let Err(error) = peer.protect_lone_writes(names) else {
        return Ok(());
    };
    if let PeerFault::Unreachable(SshFailure::Unreachable) | PeerFault::Lost = error.fault {
        let now = Moment::from(system.now());
        UNANSWERED.update(system, |all| all.extend([(host.clone(), now)]))?;
    }
    Err(error.message())
}
