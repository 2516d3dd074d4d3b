//! What the domU's entry in the state file means for a start.
//!
//! An entry forbids the start if the domU is on another host, or in a migration. A cold move, a
//! failover and `xl create` have rules of their own. The second half of this file only words the
//! refusal, with what DRBD shows of the other hosts.

use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{Replica, Role};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::names::{HostName, ResourceName, join};
use crate::core::start::claim::{self, Proof};
use crate::core::start::replicas::advice_to_fail_over;
use crate::core::start::{Decision, NoStartReason, StartCause, StartFacts, absent, shared};
use crate::core::storage::own_resources_of;
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::msg;

/// Refuses if the state file has the domU on another host, or in a migration. `exclusive` are the
/// resources whose roles tell where it is.
pub(super) fn check_state_entry(
    facts: &StartFacts<'_>,
    exclusive: &[&ResourceName],
) -> Result<(), Decision> {
    // A cold move is itself the migration that the state file has.
    if facts.cause.is_cold_move() {
        return check_entry_of_cold_move(facts);
    }
    let Some(entry) = facts.state_entry else {
        return Ok(());
    };
    // The host in the entry may be the dead one. `core::failover` judges the entry instead.
    if facts.cause.is_failover() {
        return Ok(());
    }
    // The daemon leaves a domU alone that was stopped on another host, or lost in a migration. But
    // a person may start it with `xl create`.
    if facts.cause == StartCause::Hotplug && has_ended_elsewhere(facts, entry, exclusive) {
        return Ok(());
    }
    if entry.state.is_in_flight() {
        return Err(Decision::Wait(match &facts.lock_holder {
            Some(holder) => msg!("locked by {}", holder).into(),
            None => interrupted_migration_note(facts, entry, exclusive),
        }));
    }
    if matches!(entry.state, MigrationState::Away | MigrationState::Passed) {
        return Err(Decision::Migrated(migrated_reason(facts, entry, exclusive)));
    }
    Ok(())
}

/// Refuses a cold move that the state file does not have, or whose config here lacks a resource
/// that the guest used before its shutdown. Only DRBD keeps the two ends of the move from both
/// starting the domU, so each must claim all of those resources.
fn check_entry_of_cold_move(facts: &StartFacts<'_>) -> Result<(), Decision> {
    let Some(entry) = facts.state_entry.filter(|entry| entry.state.is_in_flight()) else {
        let why = msg!("the state file has no migration of {}", facts.domu);
        return Err(Decision::wait(why));
    };
    let resources = own_resources_of(facts.disks);
    // At this step of a cold move, that field of the entry lists the resources that the guest used.
    let mut missing = entry.resources_to_restore.clone();
    missing.retain(|name| !resources.contains(&name));
    if missing.is_empty() {
        return Ok(());
    }
    let why = msg!("its config lacks {}, which it uses", join(missing, ", "));
    Err(Decision::Fault(why))
}

/// Whether DRBD proves that the domU does not run on the host of its entry any more, nor on any
/// other: each resource is Secondary here and on all peers.
fn has_ended_elsewhere(
    facts: &StartFacts<'_>,
    entry: &StateEntry,
    exclusive: &[&ResourceName],
) -> bool {
    exclusive.iter().all(|name| {
        let (Some(replica), Some(file)) = (facts.replica(name), facts.resource_config(name)) else {
            return false;
        };
        // A domU that is away may be rebooting there, and its disk is then Secondary for a moment.
        // That host may have the `block-drbd` of drbd-utils, which checks nothing before it
        // promotes again. If drbd.conf allows two Primaries, DRBD would not stop it either.
        if !entry.state.is_in_flight() && file.options.two_primaries {
            return false;
        }
        replica.role == Role::Secondary
            && claim::proof_from_drbd(replica, file) == Some(Proof::AllPeersSecondary)
    })
}

/// The reason to wait during an interrupted migration. The daemon recovers that by itself, so the
/// advice is for an admin who does not want to wait.
fn interrupted_migration_note(
    facts: &StartFacts<'_>,
    entry: &StateEntry,
    exclusive: &[&ResourceName],
) -> Note {
    let what = match entry.state {
        MigrationState::Leaving => msg!("interrupted migration to {}", entry.host),
        _ => msg!("interrupted migration from {}", entry.host),
    };
    let is_lost = |link: &DrbdLink<'_>| link.leads_to(&entry.host) && !link.is_connected();
    if let Some(name) = exclusive.first()
        && facts.links(name).iter().any(is_lost)
    {
        let recover = Advice::recover(facts.domu).when(msg!("{} is reachable", entry.host));
        let failover = advice_to_fail_over(facts, entry.host.as_str());
        return Note::new(what, [recover, failover]);
    }
    Note::new(what, [Advice::recover(&entry.domu)])
}

/// The reason for [`Decision::Migrated`]. The state file has the domU on another host, and DRBD
/// or that host may show that it is stopped there. Then an admin has to act, so it is not
/// `is_healthy`.
fn migrated_reason(
    facts: &StartFacts<'_>,
    entry: &StateEntry,
    exclusive: &[&ResourceName],
) -> NoStartReason {
    let is_unused = |name: &&ResourceName| {
        let replica = facts.replica(name);
        replica.is_some_and(|replica| is_unused_by_peers(facts, replica, &entry.host))
    };
    let is_stopped = if facts.is_shared_only() {
        shared::is_stopped_on(facts, &entry.host)
    } else {
        exclusive.iter().all(is_unused)
    };
    if is_stopped {
        NoStartReason::unhealthy(facts.stopped_away_note(entry))
    } else {
        NoStartReason::healthy(where_it_may_run(facts, entry, exclusive))
    }
}

/// The evidence for a migrated domU of which DRBD does not prove that it is stopped.
fn where_it_may_run(
    facts: &StartFacts<'_>,
    entry: &StateEntry,
    exclusive: &[&ResourceName],
) -> Note {
    let (domu, host) = (facts.domu, &entry.host);
    let all_links = Vec::from_iter(exclusive.iter().flat_map(|name| facts.links(name)));
    // A Primary peer shows where it runs, which need not be the host in the entry.
    if let Some(primary) = all_links.iter().find(|link| link.is_primary()) {
        return msg!("on {}", primary.host().unwrap_or(host)).into();
    }
    let is_lost = |link: &DrbdLink<'_>| !link.is_connected() && link.may_lead_to(host);
    let is_cut_off = exclusive.iter().any(|name| facts.replica(name).is_none())
        || all_links.iter().any(is_lost)
        || (facts.is_shared_only() && shared::links_of_shared_resources(facts).iter().any(is_lost));
    if is_cut_off {
        // That host may be dead, so the domU's home offers a failover.
        let is_home = entry.state == MigrationState::Away;
        let advice = is_home.then(|| advice_to_fail_over(facts, host.as_str()));
        return Note::new(msg!("on {}", host), advice);
    }
    // That host is connected and not Primary, so the domU does not run there. But a third host
    // that cannot be seen may have it.
    if let Some(third) = all_links.iter().find(|link| link.is_trying_to_connect()) {
        let what = msg!(
            "on {}, where it is stopped; {} is not connected",
            host,
            third.display_name()
        );
        return Note::new(what, [Advice::failover_if_dead(third.display_name(), domu)]);
    }
    // DRBD has nothing to add to the state file.
    msg!("on {}", host).into()
}

/// Whether no other host uses this resource of a domU that was sent to `host`. Each peer must be a
/// connected Secondary, or an unreachable third host that has no disk or counts as dead.
///
/// At least one peer must be connected, and the kernel must show all that drbd.conf has. Otherwise
/// a host that uses the resource could go unseen.
fn is_unused_by_peers(facts: &StartFacts<'_>, replica: &Replica, host: &HostName) -> bool {
    let file = facts.resource_config(&replica.resource);
    let is_not_using_it = |link: &DrbdLink<'_>| {
        let is_diskless_or_dead =
            link.is_diskless || absent::is_declared_dead(facts, &replica.resource, link);
        let is_unreachable_third = link.is_trying_to_connect() && !link.may_lead_to(host);
        link.is_secondary() || (is_unreachable_third && is_diskless_or_dead)
    };
    replica.has_connected_peer()
        && links(replica, file).iter().all(is_not_using_it)
        && file.is_some_and(|file| file.is_all_in_kernel(replica))
}
