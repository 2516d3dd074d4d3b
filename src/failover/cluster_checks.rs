//! What our cluster has to say before disks go on without dead hosts.
//!
//! Every failover heeds its notes of old data. One without a person also needs its proof that the
//! dead hosts are off, and have confirmed no write that is missing here.

use crate::cli::xen_migrate::FailoverArgs;
use crate::core::advice::Note;
use crate::core::cluster::unattended::DisksWithoutPeers;
use crate::core::command::OwnCommand;
use crate::core::failover::FailoverPlan;
use crate::core::message::Message;
use crate::core::names::HostName;
use crate::core::snapshot::DomuSnapshot;
use crate::core::start::{DiskDoubt, StartCause};
use crate::host::observe::cluster_status;
use crate::host::observe::inspect::DrbdState;
use crate::host::peers::before_joining;
use crate::msg;
use crate::system::System;

pub(super) enum ClusterVerdict {
    NoObjection,
    /// Pacemaker does not answer. A person must be able to fail over all the same.
    NotAsked(Message),
    OldData(Message),
    NeedsPerson(Message),
}

pub(super) fn ask(
    system: &dyn System,
    us: &HostName,
    disks: &DisksWithoutPeers<'_>,
    is_unattended: bool,
) -> ClusterVerdict {
    if disks.resources.is_empty()
        || (!is_unattended && cluster_status::our_config(system).is_none())
    {
        return ClusterVerdict::NoObjection;
    }
    let attributes = match cluster_status::attributes(system) {
        Ok(attributes) => attributes,
        Err(why) if is_unattended => return ClusterVerdict::NeedsPerson(why),
        Err(why) => return ClusterVerdict::NotAsked(why),
    };
    if let Some(why) = disks
        .resources
        .iter()
        .find_map(|name| attributes.why_old(us, name))
    {
        return ClusterVerdict::OldData(why);
    }
    if !is_unattended {
        return ClusterVerdict::NoObjection;
    }
    let status = cluster_status::status(system).unwrap_or_default();
    let objection = disks.why_it_needs_a_person(&status, &attributes);
    objection.map_or(ClusterVerdict::NoObjection, ClusterVerdict::NeedsPerson)
}

/// For the failover of one domU: returns a warning, or the reason to refuse.
pub(super) fn check_start(
    system: &dyn System,
    args: &FailoverArgs,
    drbd: &DrbdState,
    snapshot: &DomuSnapshot,
    plan: &FailoverPlan,
) -> Result<Option<Message>, Note> {
    // This host may have been fenced itself, and a third replica could start the domU too.
    let standbys = before_joining::connected_hosts(drbd, &Vec::from_iter(snapshot.resources()));
    if !standbys.is_empty()
        && let Some(host) = before_joining::end_own_fence(system, &snapshot.host, &standbys)
    {
        return Err(Note::new(
            DiskDoubt::FenceMayStand(host.clone()).describe(),
            [OwnCommand::Ping(host.as_str()).as_see()],
        ));
    }

    let resources = &plan.dead_peer_resources;
    let mut shared = snapshot.shared_replicas.iter();
    let disks = DisksWithoutPeers {
        dead_hosts: &plan.dead_hosts,
        resources,
        has_shared_resource: shared.any(|it| resources.contains(&it.replica.resource)),
        unprotected_here: cluster_status::unprotected_in_file(drbd),
    };
    match ask(system, &snapshot.host, &disks, args.unattended) {
        ClusterVerdict::NoObjection => Ok(None),
        ClusterVerdict::NotAsked(why) => Ok(Some(msg!(
            "Warning: cannot ask the cluster whether the data here is old: {}",
            why
        ))),
        ClusterVerdict::OldData(why) if plan.permit.cause() == StartCause::Failover => {
            Ok(Some(msg!("WARNING: {}.", why)))
        }
        ClusterVerdict::OldData(why) => {
            let by_name = OwnCommand::Failover {
                domu: &snapshot.domu,
                dead: &args.dead,
                reason: None,
            };
            Err(Note::new(
                why,
                [by_name.as_fix_if(msg!("its last writes may be lost"))],
            ))
        }
        ClusterVerdict::NeedsPerson(why) => Err(why.into()),
    }
}
