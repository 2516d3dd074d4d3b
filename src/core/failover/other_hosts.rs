//! Checks the other hosts that have answered before a failover: none may have the domU or use its
//! disks.
//!
//! `here` is the domU on this host, which is to take it over, and `there` is the domU on another.

use super::{FailoverFacts, LocalFacts};
use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::model::{Activity, DiskOnHost, Domu, DomuOnHost};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::ResourceName;
use crate::core::report::xen::Domain;
use crate::core::start::{DiskDoubt, Permit};
use crate::core::stored::state_file::StateEntry;
use crate::core::view::DomainNameKind;
use crate::msg;

/// Refuses if another host has a domain of the domU, uses its disks, has an unfinished migration of
/// it, or cannot tell.
pub(super) fn check(facts: &FailoverFacts<'_>) -> Result<(), Note> {
    let (domu, here) = (&facts.domu.name, facts.domu.here());
    // The first of the hosts is this one.
    let others = &facts.domu.hosts[1..];
    // A domain on any host is reported first: it is the likely cause of what `check_host` finds.
    for there in others {
        let Some(remote) = there.domains.first() else {
            continue;
        };
        let Domain {
            name, state, id, ..
        } = &remote.domain;
        let (host, state) = (there.host, state.to_message());
        let what = msg!(
            "{} is up, and {} is {} there (id {})",
            host,
            name,
            state,
            id
        );
        // A name such as `web--incoming` is left from a migration.
        let advice = if remote.name_kind != DomainNameKind::Plain {
            Some(OwnCommand::Recover(domu).as_fix().on(host))
        } else {
            let reverse = OwnCommand::Reverse(domu).as_fix_if(msg!("it should run here"));
            here.is_home().then_some(reverse)
        };
        return Err(Note::new(what, advice));
    }
    for there in others {
        check_host(facts, there)?;
    }
    // DRBD shows such a host alive, so no word of the operator stands in for its answer.
    for doubt in facts.local.permit.iter().flat_map(Permit::doubts) {
        if let DiskDoubt::UnlistedDisk(host, _) = doubt
            && !facts.fleet.has_answered(host)
        {
            let see = OwnCommand::Ping(host.as_str()).as_see();
            return Err(Note::new(doubt.describe(), [see]));
        }
    }
    Ok(())
}

/// Checks another host that has no domain of the domU.
fn check_host(facts: &FailoverFacts<'_>, there: &DomuOnHost<'_>) -> Result<(), Note> {
    let (domu, host) = (&facts.domu.name, there.host);
    for disk in there.disks.iter() {
        // Other guests may use a shared or read-only disk, so its role says nothing of this domU.
        if !disk.is_shared() && !is_read_only(facts.local, disk.name()) {
            check_is_not_replaced(facts, there, disk)?;
            check_disk(facts.domu, there, disk)?;
        }
    }
    if let Some(entry) = there.state_entry
        && entry.state.is_in_flight()
        && !cannot_finish_migration(facts, there, entry)
    {
        let what = msg!("the state file of {} says: {}", host, entry.describe());
        let recover = OwnCommand::Recover(domu).as_fix();
        return Err(Note::new(what, [recover.on(host)]));
    }
    // Each failover locks the domU before it asks, so of two at once, at least one sees the other.
    // DRBD would choose between them only while their hosts are connected.
    if there.activity == Activity::Working {
        let what = msg!("another command is working on {} on {}", domu, host);
        return Err(Note::new(what, [Advice::Do(msg!("Try again later."))]));
    }
    // What the host could not read may hide the domU, unless the host has nothing to do with it.
    if !there.read_errors.is_empty() && facts.may_have_domu(host) {
        let errors = there.read_errors.join("; ");
        let what = msg!(
            "{} is up, but cannot see everything there: {}",
            host,
            errors
        );
        let mend = Advice::Do(msg!("Fix that on {}, or switch that host off.", host));
        return Err(Note::new(what, [mend, facts.again_if_off(host)]));
    }
    Ok(())
}

/// Whether the other host cannot end its unfinished migration, `entry`, so that it is no obstacle.
///
/// Say that host was migrating the domU when its partner died. Normally it has to start the domU
/// itself. But it cannot if its disk has failed, and only then may this host do so instead.
fn cannot_finish_migration(
    facts: &FailoverFacts<'_>,
    there: &DomuOnHost<'_>,
    entry: &StateEntry,
) -> bool {
    let is_partner_unanswered = !facts.fleet.has_answered(&entry.host);
    // A process that still works on the domU, or waits for its memory, may yet start it there.
    let is_idle = there.activity == Activity::Idle;
    is_partner_unanswered && is_idle && there.disks.iter().any(DiskOnHost::has_failed)
}

/// Whether the domU only reads this disk. Other guests may use it too, so the start does not claim
/// it. That is how it is recognised: it is a disk of the domU that the gate's permit leaves out.
/// Without a permit, no disk counts as read-only.
fn is_read_only(local: &LocalFacts, name: &ResourceName) -> bool {
    let is_claimed = |permit: &Permit| permit.proofs().iter().any(|(claimed, _)| claimed == name);
    local.disks.contains(name) && local.permit.as_ref().is_ok_and(|it| !is_claimed(it))
}

/// Refuses if the replica here was replaced by this one, while its host was dead.
fn check_is_not_replaced(
    facts: &FailoverFacts<'_>,
    there: &DomuOnHost<'_>,
    disk_there: &DiskOnHost<'_>,
) -> Result<(), Note> {
    let (fleet, name) = (facts.fleet, disk_there.name());
    let inventory = fleet.inventory_of(there.host);
    if inventory.is_some_and(|it| it.has_replaced(&fleet.here, name)) {
        let what = msg!(
            "DRBD {} has moved away from this host, and {} has its data",
            name,
            there.host
        );
        return Err(Note::new(what, [OwnCommand::Disks.as_see()]));
    }
    Ok(())
}

/// Refuses if the other host is Primary for this disk, or sees a Primary other than this host.
fn check_disk(
    domu: &Domu<'_>,
    there: &DomuOnHost<'_>,
    disk_there: &DiskOnHost<'_>,
) -> Result<(), Note> {
    let (here, host, name) = (domu.here(), there.host, disk_there.name());
    let disk_here = here.disk(name);
    if disk_here.is_some_and(|disk| !disk.may_be_on(there.host)) {
        // It is another resource that only has the same name.
        return Ok(());
    }
    if disk_there.is_primary() {
        let what = msg!("{} is up, and {} is Primary there", host, name);
        let advice = msg!("On {}, this shows what uses it: fuser -v /dev/drbd*", host);
        return Err(Note::new(what, [Advice::Do(advice)]));
    }
    // With three replicas, that host may be connected to a Primary that this one is not.
    for link in disk_there.links.iter().filter(|link| link.is_primary()) {
        if !leads_here(link, here, there, disk_here) {
            let what = msg!(
                "{} sees {} Primary on {}: {} may be running there",
                host,
                name,
                link.display_name(),
                domu.name
            );
            return Err(what.into());
        }
    }
    Ok(())
}

/// Whether the Primary that the other host sees is this one, as after an interrupted failover.
fn leads_here(
    link: &DrbdLink<'_>,
    here: &DomuOnHost<'_>,
    there: &DomuOnHost<'_>,
    disk_here: Option<&DiskOnHost<'_>>,
) -> bool {
    let Some(peer) = link.peer else {
        return false;
    };
    let our_link = disk_here.and_then(|disk| disk.link_to(there.host));
    if !peer.is_named() {
        // DRBD 8 has only one peer, so it is this host if the two are connected.
        let is_primary = disk_here.is_some_and(DiskOnHost::is_primary);
        return is_primary && our_link.is_some_and(DrbdLink::is_connected);
    }
    // A connection with a name in drbd.conf has the same name on both hosts. So if our link to that
    // host has the name of `link`, the two are the ends of one connection.
    let our_peer = our_link.and_then(|link| link.peer);
    link.leads_to(here.host) || our_peer.is_some_and(|known| known.name == peer.name)
}
