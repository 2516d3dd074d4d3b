//! What the gate would say to `xen-migrate start`, for the advice of other commands. It permits
//! nothing.

use crate::core::drbd::{Connection, Disk, Replica, Role};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::names::{DomuName, HostName};
use crate::core::start::{Decision, StartFacts, absent, decide};
use crate::msg;

/// The gate's refusal, as far as this host alone can foresee it.
pub(crate) fn refusal(facts: &StartFacts<'_>) -> Option<Note> {
    let replicas = Vec::from_iter(facts.replicas.iter().map(with_absent_peers_idle));
    let decision = decide(&StartFacts {
        replicas: &replicas,
        // `start` ends the visit of a domU that has stopped while away.
        state_entry: None,
        // The advice to start ends a maintenance first.
        why_host_takes_no_domus: None,
        ..facts.clone()
    });
    match decision {
        Decision::MayStart(_) => None,
        refused => Some(refused.evidence()),
    }
}

/// Only the answers of other hosts tell whether a lost peer is in the way, so it counts as idle.
fn with_absent_peers_idle(replica: &Replica) -> Replica {
    if replica.is_connected() || replica.is_standalone() {
        return replica.clone();
    }
    let mut replica = absent::with_consistent_as_up_to_date(replica.clone());
    for peer in &mut replica.peers {
        if peer.connection != Connection::Connected {
            (peer.connection, peer.role) = (Connection::Connected, Role::Secondary);
            for volume in &mut peer.volumes {
                volume.disk = Disk::UpToDate;
            }
        }
    }
    replica
}

/// The obstacle if the domU needs more MiB than are free on that host.
pub(crate) fn lack_of_memory(
    host: &HostName,
    free: u64,
    domu: &DomuName,
    needed: u64,
) -> Option<Note> {
    let what = msg!(
        "{} has {} MiB free, {} needs {} MiB",
        host,
        free,
        domu,
        needed
    );
    let advice = Advice::Do(msg!("Free memory on {}.", host));
    (needed > free).then(|| Note::new(what, [advice]))
}
