//! Warns of blocks that differ between this host's disk and a third host's, although DRBD calls
//! both UpToDate.
//!
//! A third host is one that is no partner of the domU, so the domU does not migrate there. Towards
//! a partner such blocks prevent a migration, and are reported with the domU instead.

use crate::core::drbd::{Peer, Role};
use crate::core::health::{CheckedDomu, CheckedHost, Findings};
use crate::core::replication::verify;
use crate::core::report::names::HostName;
use crate::core::snapshot::ResourceSnapshot;

/// Checks the resources of each checked domU that are Primary on this host.
pub(super) fn check_third_hosts(
    here: &CheckedHost<'_>,
    domus: &[CheckedDomu],
    findings: &mut Findings,
) {
    for checked in domus {
        let Some(snapshot) = here.health.snapshot_of(&checked.domu) else {
            continue;
        };
        let resources = snapshot.replicas.iter();
        for resource in resources.filter(|resource| resource.replica.role == Role::Primary) {
            for peer in &resource.replica.peers {
                if let Some((what, advice)) =
                    verify::report_differing_blocks(snapshot, resource, peer)
                    && !is_partner(resource, peer, &checked.partners)
                {
                    findings.warn(here.host, "drbd", what, [advice.as_seen_from(here.us)]);
                }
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
