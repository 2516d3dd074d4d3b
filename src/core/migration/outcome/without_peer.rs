//! Decides where the domU is after a migration, if only the source (`here`) can be inspected.
//!
//! The source's domain is *plain* while it has the domU's own name, and *sent* once the toolstack
//! has renamed it. `xl` renames it to `NAME--migratedaway` when the target has everything, just
//! before it lets the target run the domU. xend renames it to `migrating-NAME` as it begins to
//! send.
//!
//! If these domains do not tell where the domU is, nothing is assumed, and a person gets advice.

use super::{
    DomainsByName, Liveness, Outcome, Settlement, may_be_elsewhere, stayed, still_in_progress,
    still_sending,
};
use crate::core::drbd::Role;
use crate::core::failover;
use crate::core::migration::Migration;
use crate::core::migration::by_hand::{recover_afterwards, resume_command};
use crate::core::report::advice::Advice;
use crate::core::report::message::Message;
use crate::core::report::xen::Toolstack;
use crate::core::view::{DomuView, ResourceView};
use crate::msg;

/// Whether DRBD shows that `xm migrate` has succeeded. `xm` does not report that reliably, so for a
/// target that can never be inspected this gives the `has_arrived` of [`decide_without_peer`].
///
/// After a success the target is Primary for every disk of the guest. It would have given the disks
/// up again if its domain had failed. The role here tells nothing: a `phy:` disk that was promoted by
/// a command stays Primary.
pub(super) fn xend_has_handed_over(here: &DomuView, migration: &Migration) -> bool {
    let is_handed_over = |resource: &ResourceView| {
        let mut links = resource.links().into_iter();
        links.any(|link| link.may_lead_to(&migration.to) && link.is_primary())
    };
    // A config may name further disks, which the guest does not use.
    let is_unused = |resource: &ResourceView| {
        let replica = &resource.replica;
        !migration.affected_resources.contains(&replica.resource)
            && replica.role != Role::Primary
            && !replica.peer_is_primary()
    };
    let is_handed_over_or_unused =
        |resource: &ResourceView| is_handed_over(resource) || is_unused(resource);
    here.toolstack == Toolstack::Xm
        && here.replicas.iter().any(is_handed_over)
        && here.replicas.iter().all(is_handed_over_or_unused)
}

/// Decides where the domU is when only this host could be inspected. `why_not_inspected` is about
/// the target. `has_arrived`: `xl` or DRBD has shown that the target took the domU.
pub(super) fn decide_without_peer(
    here: &DomuView,
    why_not_inspected: &Message,
    migration: &Migration,
    has_arrived: bool,
) -> Settlement {
    let (domu, on_source) = (&here.domu, DomainsByName::of(here));
    if let Some(holder) = &here.domu_lock_holder {
        return still_in_progress(msg!("{} is locked by {}", domu, holder));
    }
    match (on_source.plain, on_source.sent) {
        // It runs here. But the state file says that it went to another host, and DRBD does not
        // show that all other hosts are Secondary.
        (Some((_, Liveness::Executing)), None) if may_be_elsewhere(here) => {
            let to = &migration.to;
            let what = msg!(
                "{} is running here; it is unknown whether it is running on {}, too",
                domu,
                to
            );
            let list = Advice::See(format!("{} list", here.toolstack)).on(to);
            let advice = vec![list, recover_afterwards(domu)];
            Settlement::new(Outcome::Undecided(what), advice)
        }
        // A migration suspends the domain before the target may run the domU. This one is running,
        // paused or has ended, so it was not handed over.
        (Some((domain, liveness)), None) if liveness != Liveness::Suspended => {
            stayed(here, domain, liveness)
        }
        (None, None) if has_arrived => Settlement::new(Outcome::Arrived(None), vec![]),
        // With xend the guest runs on in the renamed domain while its memory is being copied.
        (_, Some((domain, Liveness::Executing))) if here.toolstack == Toolstack::Xm => {
            still_sending(here, domain)
        }
        // The domain here is suspended or renamed, or it is gone and no arrival is known. The
        // target may have been given permission to run the domU.
        _ => may_run_on_target(here, &on_source, why_not_inspected, migration),
    }
}

/// The outcome for a domU that the target may or may not have taken, with advice for each case.
fn may_run_on_target(
    here: &DomuView,
    on_source: &DomainsByName<'_>,
    why_not_inspected: &Message,
    migration: &Migration,
) -> Settlement {
    let (domu, to) = (&here.domu, &migration.to);
    let mut what = msg!(
        "{} may be running on {}.\n  {}",
        domu,
        to,
        why_not_inspected
    );
    let mut advice = vec![];
    if !here.domains.is_empty() {
        what += msg!("\n  Here: {}", here.describe_domains());
        advice.push(Advice::Do(msg!(
            "Do not resume it here until you know that it is not running there."
        )));
    }
    let look_there = msg!(
        "If you can log in to {} another way, look there: xl list",
        to
    );
    advice.push(Advice::Do(look_there));
    // The link may have been cut just before the target got permission to run the domU. Then the
    // guest is frozen on both hosts. A person can see that on the target: its domain is still
    // called `NAME--incoming`, so it has never run. Once that is destroyed, the one here may be
    // resumed.
    if let Some((domain, Liveness::Suspended)) = on_source.sent
        && here.toolstack == Toolstack::Xl
    {
        let incoming = domu.incoming_name();
        let condition = msg!(
            "only a paused {} is there, and you have destroyed it",
            incoming
        );
        advice.push(Advice::If(condition, resume_command(here, domain)).on(&here.host));
    }
    advice.push(Advice::recover_once_reachable(domu, to));
    // A failover is offered only if DRBD is not connected, because otherwise the peer is not dead.
    // `failover` starts the domU from its disk, and not from a suspended domain: if the domU ran on
    // the peer, the domain's memory is older than the disk.
    let mut replicas = here.all_replicas();
    if !replicas.any(|resource| resource.is_connected_to(to)) {
        advice.push(failover::advice_if_dead(here, to).on(&here.host));
    }
    Settlement::new(Outcome::Undecided(what), advice)
}
