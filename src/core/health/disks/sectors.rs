//! Finds replicas on disks with different logical sector sizes. DRBD calls them UpToDate, but a
//! guest cannot use both.

use crate::core::health::HostFacts;
use crate::core::inventory::SectorSize;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::finding::Finding;
use crate::msg;

pub(super) fn check_are_alike(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
    let Some(here) = facts.here.health.as_deref() else {
        return;
    };
    // The first host that has answered is this one.
    for (peer, there) in facts.answered_hosts().into_iter().skip(1) {
        for own in &here.sector_sizes {
            let differs = |it: &&SectorSize| {
                it.resource == own.resource && it.volume == own.volume && it.bytes != own.bytes
            };
            // Two pairs of hosts may each have a resource of this name.
            let is_a_namesake = here.resources.iter().any(|it| {
                it.replica.resource == own.resource && !it.configured.may_have_host(&peer.host)
            });
            let Some(theirs) = there.sector_sizes.iter().find(differs) else {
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
                facts.here.host
            );
            let advice =
                msg!("Move the newer replica to disks with the sector size of the older one.");
            let note = Note::new(what, [Advice::Do(advice)]);
            findings.push(Finding::fault(&peer.host, "sectors", note));
        }
    }
}
