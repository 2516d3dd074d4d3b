//! Finds replicas on disks with different logical sector sizes. DRBD calls them UpToDate, but a
//! guest cannot use both.

use crate::check::decide::{CheckedHost, Findings};
use crate::core::inventory::SectorSize;
use crate::core::report::advice::Advice;
use crate::msg;

pub(super) fn compare(here: &CheckedHost<'_>, peer: &CheckedHost<'_>, findings: &mut Findings) {
    for own in &here.health.sector_sizes {
        let differs = |it: &&SectorSize| {
            it.resource == own.resource && it.volume == own.volume && it.bytes != own.bytes
        };
        // Two pairs of hosts may each have a resource of this name.
        let is_a_namesake = here.health.resources.iter().any(|it| {
            it.replica.resource == own.resource && !it.configured.may_have_host(peer.host)
        });
        let Some(theirs) = peer.health.sector_sizes.iter().find(differs) else {
            continue;
        };
        if is_a_namesake {
            continue;
        }
        let what = msg!(
            "{} lies on sectors of {} bytes, but of {} on {}, so a guest's writes can fail",
            own.resource,
            theirs.bytes,
            own.bytes,
            here.host
        );
        let advice = msg!("Move the newer replica to disks with the sector size of the older one.");
        findings.fault(peer.host, "sectors", what, [Advice::Do(advice)]);
    }
}
