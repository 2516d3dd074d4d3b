//! The reasons why a `reverse` ends without fetching the domU, each with its advice. They are in
//! the order in which `reverse` meets them.

use crate::core::fleet::diagnosis::running_twice_warning;
use crate::core::fleet::model::{DomuOnHost, third_primary};
use crate::core::migration::by_hand::advice_to_unpause_or_destroy;
use crate::core::placement::{Home, HostRecords, Placement};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::HostName;
use crate::core::stored::state_file::MigrationState;
use crate::core::view::{DomainNameKind, DomuView};
use crate::fleet;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::store::{dead_hosts, maintenance};
use crate::migration::session;
use crate::msg;

/// Refuses if this host shuts down or is in maintenance, unless this is a dry run.
pub(crate) fn refuse_in_maintenance_or_shutdown(context: Context<'_>) -> Result<(), Failure> {
    let Some(why) = maintenance::why_host_refuses_domus(context.system) else {
        return Ok(());
    };
    if context.migrate_flags.dry_run {
        return Ok(());
    }
    let advice = match maintenance::description(context.system) {
        Some(_) => OwnCommand::EndMaintenance.as_fix_if(msg!("it is over")),
        // This host shuts down.
        None => OwnCommand::ReverseEvacuated.as_fix_if(msg!("this host stays up")),
    };
    let what = msg!("No changes made: {}", why);
    if context.asked_by.is_none() {
        return Err(Failure::new(Exit::Refused, what).with_advice(advice));
    }
    // Another host has asked, and the person reads this there. So the advice names this host.
    let us = hostname::host(context.system)?;
    let note = Note::new(what, [advice.on(&us)]);
    Err(Failure::with_subject(Exit::Refused, &us, note))
}

/// Ends a `reverse` early if the domU is here: with success if it runs here as it should, and with
/// a failure if it is in any other state or its migration is unfinished. `None`: it has to be
/// fetched.
pub(super) fn exit_if_already_here(
    context: Context<'_>,
    here: &DomuView,
) -> CommandResult<Option<Exit>> {
    let domu = &here.domu;
    if let Some(failure) = session::failure_if_being_received(here) {
        return Err(failure);
    }
    if let Some(entry) = here.entry_to_recover() {
        return Err(session::unfinished_migration_failure(entry, Some(here)));
    }
    if here.domains.is_empty() {
        return Ok(None);
    }
    // A domain is here. That is in order only if it runs, is the only one, and the state file does
    // not have the domU on another host.
    if here.running_domain().is_none()
        || here.domains.len() > 1
        || here.entry_state() == Some(MigrationState::Away)
    {
        let text = msg!("{}: {}", here.host, here.describe_domains());
        return Err(Failure::new(Exit::Refused, text).with_advice(Advice::recover(domu)));
    }
    if let Some(entry) = &here.state_entry
        && here.is_visiting()
    {
        let home = entry.home.as_ref().unwrap_or(&entry.host);
        let text = msg!("{} is visiting; its home is {}.", domu, home);
        let advice = fleet::advice_at_home(context, domu, home, OwnCommand::Reverse(domu).as_fix());
        return Err(Failure::new(Exit::Refused, text).with_advice(advice));
    }
    let mut remark = running_twice_warning(here);
    if let (None, Home::On(home)) = (&remark, Placement::resolve(&[HostRecords::of(here)]).home) {
        // No migration has brought it here, so only its home can fetch it.
        let reverse = fleet::advice_at_home(context, domu, &home, Advice::bring_home(domu));
        let note = Note::new(msg!("its home is {}", home), [reverse]);
        // While the home is dead, this is where the domU belongs.
        if !dead_hosts::is_declared(context.system, &home) {
            return Err(Failure::with_subject(Exit::Refused, domu, note));
        }
        remark = Some(note);
    }
    context.out(msg!("{} is already running on {}.", domu, here.host));
    if let Some(note) = remark {
        session::print_note(context, domu, &note);
    }
    Ok(Some(Exit::Done))
}

/// Fails if this host has no migration key, without which it cannot ask `peer` for the domU.
pub(super) fn fail_without_key(
    context: Context<'_>,
    here: &DomuView,
    peer: &HostName,
) -> Result<(), Failure> {
    if !here.has_no_key {
        return Ok(());
    }
    let text = msg!("There is no migration key for {}.", peer);
    // `setup` must be typed on this host. The advice names it only if the person is on another
    // host, which has asked for this `reverse`.
    let us = &here.host;
    let host_of_reader = context.asked_by.unwrap_or(us);
    let setup = here.key_advice(peer).on(us);
    Err(Failure::new(Exit::Unreachable, text).with_advice(setup.as_seen_from(host_of_reader)))
}

/// The failure if the search has found no running domU. An interrupted migration on the peer is
/// reported before anything else.
pub(super) fn nothing_to_fetch_failure(here: &DomuView, there: &DomuView) -> Failure {
    match &there.state_entry {
        Some(entry) if entry.state.is_in_flight() => {
            session::unfinished_migration_failure(entry, None)
        }
        _ => not_running_failure(here, there),
    }
}

/// The failure for a domU that is not here and does not run on the peer either: its state there,
/// and what to type.
pub(crate) fn not_running_failure(here: &DomuView, there: &DomuView) -> Failure {
    let (domu, us, host) = (&here.domu, &here.host, &there.host);
    // The peer has a domain that does not run. One with the domU's own name is for the operator to
    // unpause or destroy. Any other name is from a migration, which `recover` finishes.
    if let Some(first) = there.domains.first() {
        let (name, state) = (&first.domain.name, first.domain.state.to_message());
        let text = msg!("{} is {} on {}.", name, state, host);
        return Failure::new(Exit::Refused, text).with_advice(match first.name_kind {
            DomainNameKind::Plain => advice_to_unpause_or_destroy(there, first),
            _ => Advice::recover(domu),
        });
    }
    // Neither host has a domain, but DRBD does not show that the domU is stopped on all hosts.
    if !here.seems_stopped_everywhere() {
        let text = msg!("{} is neither on {} nor on {}.", domu, us, host);
        return Failure::new(Exit::Undecided, text).with_advice(match third_primary(here, there) {
            Some(link) => Advice::Do(msg!(
                "DRBD is Primary on {}: add that host to its entry.",
                link.display_name()
            )),
            None => OwnCommand::Where(domu).as_see(),
        });
    }
    let text = msg!("{} is stopped on {} and {}.", domu, us, host);
    Failure::new(Exit::Undecided, text).with_advice(match here.migrated_to() {
        // It has ended while it was away. `start` takes it out of the state files first.
        Some(_) if HostRecords::of(here).is_home() => DomuOnHost::of(here)
            .advice_to_bring_here(OwnCommand::Start(domu).as_fix())
            .as_seen_from(us),
        // This host has only forwarded the domU, and is not its home, so starting it here is a
        // failover.
        Some(_) => Advice::failover_after_end_on(host, domu),
        // The state file does not have it on another host, so the usual advice holds.
        None => here.how_to_start().as_seen_from(us),
    })
}

/// Whether the domU was migrated to that host, and has stopped or is paused there. `migrate` and
/// `recover` then have nothing to do, and only report [`not_running_failure`].
pub(crate) fn has_ended_away(here: &DomuView, there: &DomuView) -> bool {
    let Some(entry) = here.entry_with(&there.host) else {
        return false;
    };
    let is_away_there = entry.state == MigrationState::Away;
    // Otherwise `recover` has options to restore, or a domain to look after.
    let has_left_nothing = entry.resources_to_restore.is_empty() && here.domains.is_empty();
    // A domU that has migrated on from there may well run on a third host.
    let has_moved_on = there.migrated_to().is_some();
    is_away_there && has_left_nothing && there.running_domain().is_none() && !has_moved_on
}
