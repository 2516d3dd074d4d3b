//! Warns of blocks that differ between this host's disk and a third host's, although DRBD calls
//! both UpToDate.
//!
//! A third host is one that is no partner of the domU, so the domU does not migrate there. Towards
//! a partner such blocks prevent a migration, and are reported with the domU instead.

use crate::core::drbd::{Peer, Role};
use crate::core::health::HostFacts;
use crate::core::replication::verify;
use crate::core::report::advice::Note;
use crate::core::report::finding::Finding;
use crate::core::report::names::HostName;
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};

/// Checks the resources of each checked domU that are Primary on this host.
pub(super) fn check_third_hosts(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
    let Some(health) = facts.here.health.as_deref() else {
        return;
    };
    for checked in &facts.domus {
        if let Some(snapshot) = health.snapshot_of(&checked.domu) {
            check_domu(&facts.here.host, snapshot, &checked.partners, findings);
        }
    }
}

fn check_domu(
    us: &HostName,
    snapshot: &DomuSnapshot,
    partners: &[HostName],
    findings: &mut Vec<Finding>,
) {
    let resources = snapshot.replicas.iter();
    for resource in resources.filter(|resource| resource.replica.role == Role::Primary) {
        for peer in &resource.replica.peers {
            if let Some((what, advice)) = verify::report_differing_blocks(snapshot, resource, peer)
                && !is_partner(resource, peer, partners)
            {
                let note = Note::new(what, [advice.as_seen_from(us)]);
                findings.push(Finding::warning(us, "drbd", note));
            }
        }
    }
}

/// Whether `peer`, a connection in the kernel, leads to one of the `partners`. drbd.conf tells
/// which connection belongs to which host.
fn is_partner(resource: &ResourceSnapshot, peer: &Peer, partners: &[HostName]) -> bool {
    partners
        .iter()
        .filter_map(|partner| resource.configured.only_peer_or_peer_on(partner))
        .any(|configured| configured.matches_kernel_peer(peer))
}
