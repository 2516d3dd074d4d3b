//! Decides where the domU is after a migration, if only the source (`here`) can be inspected.

use super::{
    DomainsByName, Liveness, Outcome, Settlement, may_be_elsewhere, stayed, still_in_progress,
    still_sending,
};
use crate::core::advice::Advice;
use crate::core::drbd::Role;
use crate::core::failover;
use crate::core::message::Message;
use crate::core::migration::by_hand::{recover_afterwards, resume_command};
use crate::core::migration::{Migration, split_brain};
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};
use crate::core::xen::Toolstack;
use crate::msg;

/// Whether DRBD shows that `xm migrate` has succeeded, which it does not report itself. The target
/// has then taken over every disk, and would have given it up again if its domain had failed. A
/// config may name further disks, which the guest does not use.
pub(super) fn xend_has_handed_over(here: &DomuSnapshot, migration: &Migration) -> bool {
    let is_handed_over = |resource: &ResourceSnapshot| {
        let mut links = resource.links().into_iter();
        resource.replica.role == Role::Secondary
            && links.any(|link| link.may_lead_to(&migration.to) && link.is_primary())
    };
    let is_unused = |resource: &ResourceSnapshot| {
        !migration
            .affected_resources
            .contains(&resource.replica.resource)
            && resource.replica.role != Role::Primary
            && !resource.replica.peer_is_primary()
    };
    let mut replicas = here.replicas.iter();
    here.toolstack == Toolstack::Xm
        && here.replicas.iter().any(is_handed_over)
        && replicas.all(|resource| is_handed_over(resource) || is_unused(resource))
}

/// Decides where the domU is when only this host could be inspected. `has_arrived`: `xl` or DRBD
/// has shown that the target took the domU.
pub(super) fn decide_without_peer(
    here: &DomuSnapshot,
    why: &Message,
    migration: &Migration,
    has_arrived: bool,
) -> Settlement {
    let (domu, to, on_source) = (&here.domu, &migration.to, DomainsByName::of(here));
    if let Some(holder) = &here.locked_by {
        return still_in_progress(msg!("{} is locked by {}", domu, holder));
    }
    match (on_source.plain, on_source.sent) {
        (Some((_, Liveness::Executing)), None) if may_be_elsewhere(here) => {
            let what = msg!(
                "{} is running here; it is unknown whether it is running on {}, too",
                domu,
                to
            );
            let list = Advice::See(format!("{} list", here.toolstack)).on(to);
            return Settlement::new(
                Outcome::Undecided(what),
                vec![list, recover_afterwards(domu)],
            );
        }
        (Some((domain, liveness)), None) if liveness != Liveness::Suspended => {
            return stayed(here, domain, liveness);
        }
        (None, None) if has_arrived => return Settlement::new(Outcome::Arrived(None), vec![]),
        (_, Some((domain, Liveness::Executing))) if here.toolstack == Toolstack::Xm => {
            return still_sending(here, domain);
        }
        // The domain here is suspended or renamed, or it is gone and no arrival is known. The
        // target may have been given permission to run the domU.
        _ => {}
    }
    let mut what = msg!("{} may be running on {}.\n  {}", domu, to, why);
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
    // With the link cut, only a person can bring back a domU that is frozen on both hosts. Under
    // the name `--incoming` it has never run there.
    if let Some((domain, Liveness::Suspended)) = on_source.sent
        && here.toolstack == Toolstack::Xl
    {
        let incoming = domu.incoming_name();
        let only = msg!(
            "only a paused {} is there, and you have destroyed it",
            incoming
        );
        advice.push(Advice::If(only, resume_command(here, domain)).on(&here.host));
    }
    advice.push(Advice::recover(domu).when(msg!("{} is reachable again", to)));
    // A failover is offered only if DRBD is not connected, because otherwise the peer is not dead.
    // `failover` starts the domU from its disk, and not from a suspended domain: if the domU ran on
    // the peer, the domain's memory is older than the disk.
    if !here
        .all_replicas()
        .any(|r| split_brain::is_connected(r, to))
    {
        let failover = failover::advice_if_dead(here, to);
        advice.push(failover.on(&here.host));
    }
    Settlement::new(Outcome::Undecided(what), advice)
}
