//! `xen-migrate reverse DOMU`: asks the host that has the domU to send it back.
//!
//! [`run`] goes through these steps:
//!
//! 1. It inspects this host, and ends early if the domU is here already.
//! 2. It finds the host that has the domU, which is then called the peer, or `there`.
//! 3. It fetches the domU: [`fetch_live`], or [`fetch_cold`] with `--cold`.
//! 4. It updates the files on this host and on the others: [`finish_arrival`].
//!
//! The functions at the end of the file explain why a domU cannot be fetched.

use crate::cli::common::Verbosity;
use crate::cli::xen_migrate::MigrateFlags;
use crate::core::action::{Action, Step};
use crate::core::advice::{Advice, Note};
use crate::core::command::OwnCommand;
use crate::core::contact::Ability;
use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::fleet::{running_twice_warning, third_primary};
use crate::core::history::Operation;
use crate::core::migration::Migration;
use crate::core::migration::Transfer;
use crate::core::migration::by_hand::advice_to_unpause_or_destroy;
use crate::core::migration::precheck::{self, Check};
use crate::core::names::{DomuName, HostName, unique};
use crate::core::pause::MaxPause;
use crate::core::placement::events::PlacementWrite;
use crate::core::snapshot::{DomainNameKind, DomuSnapshot};
use crate::core::status_file::{MigrationState, Moment};
use crate::core::{migrate_options, migrate_tab};
use crate::fleet;
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, SnapshotPurpose};
use crate::host::observe::{conflicts, details, hostname};
use crate::host::peers::Peers;
use crate::host::placement;
use crate::host::store::history::HistoryRecorder;
use crate::host::store::maintenance;
use crate::host::store::shutdown_mark;
use crate::host::store::status_file;
use crate::migration::fetch::{self, FetchRequest};
use crate::migration::replicas;
use crate::migration::retired;
use crate::migration::search::{DomuSearchResult, PeerInspection, SnapshotDepth, find};
use crate::migration::session::{self, Session};
use crate::migration::verbosity;
use crate::migration::{self, events, migrate};
use crate::migration::{checks, cold, wire};
use crate::msg;

/// Brings the domU back to this host: finds the host that has it, and migrates it from there.
pub(crate) fn run(context: Context<'_>, domu: &DomuName, flags: &MigrateFlags) -> CommandResult {
    refuse_in_maintenance_or_shutdown(context, flags)?;
    conflicts::refuse_if_externally_managed(context.system, domu)?;
    let us = &hostname::host(context.system)?;
    let mut session = Session::start(context, us, domu, &format!("xen-migrate reverse {domu}"))?;
    // Usually the peer checks the migration, so brief snapshots are enough here. Only a dry run, a
    // cold move and the plan of `--json` need full ones.
    let depth = if flags.dry_run || flags.cold || context.events.is_some() {
        SnapshotDepth::Full
    } else {
        SnapshotDepth::Brief
    };
    let (inspected, early_answer) = inspect_while_asking(&mut session, depth);
    let (host_state, mut here) = inspected?;
    // For a visitor whose home has been retired, `reverse` makes this host the home instead.
    if retired::adopt_visitor(&mut session, &host_state, &here, flags.dry_run)? {
        return Ok(Exit::Done);
    }
    if let Some(exit) = exit_if_already_here(context, &here)? {
        return Ok(exit);
    }
    let hosts = hosts_to_ask(context, &host_state, &here)?;
    let found = find(context, &here, &hosts, early_answer)?;
    let there = &found.there;
    // The first snapshot may have left out the disks. They are needed to explain why the domU does
    // not run, and to check the migration from here.
    if there.running_domain().is_none() || is_checked_here(flags, there) {
        here = session.snapshot_from(&host_state)?;
    }
    if there.running_domain().is_none() {
        let interrupted = there
            .state_entry
            .as_ref()
            .filter(|entry| entry.state.is_in_flight());
        let failure = interrupted.map(session::unfinished_migration_failure);
        return Err(failure.unwrap_or_else(|| not_running_failure(&here, there)));
    }
    if let Some(objection) = precheck::refusal_to_send(there, us) {
        return Err(Failure::new(Exit::Refused, objection.what).with_advice(objection.advice));
    }
    let ignored = precheck::ignored_checks(&here, Some(there), &flags.ignore);
    let facts = ReverseFacts {
        us,
        host_state: &host_state,
        here: &here,
        flags,
        ignored: &ignored,
    };
    let exit = if flags.cold {
        fetch_cold(context, &session, &found, &facts)?
    } else {
        fetch_live(context, &mut session, &found, &facts)?
    };
    if exit == Exit::Done && !flags.dry_run {
        finish_arrival(context, &mut session, &found, &here);
    }
    Ok(exit)
}

/// What this host knows when it begins to fetch the domU.
struct ReverseFacts<'a> {
    us: &'a HostName,
    host_state: &'a HostState,
    here: &'a DomuSnapshot,
    flags: &'a MigrateFlags,
    /// The checks that are not to prevent the migration.
    ignored: &'a [Check],
}

/// Whether this host checks a live migration itself: for a dry run, and for a peer without a
/// migration key, which cannot look at this host.
fn is_checked_here(flags: &MigrateFlags, there: &DomuSnapshot) -> bool {
    flags.dry_run || there.capabilities().is_keyless()
}

/// Checks the cold move to this host and does it. With `--dry-run` it only prints the steps.
fn fetch_cold(
    context: Context<'_>,
    session: &Session<'_>,
    found: &DomuSearchResult<'_>,
    facts: &ReverseFacts<'_>,
) -> CommandResult {
    let (flags, ignored) = (facts.flags, facts.ignored);
    let (source, target) = source_and_target(context, facts.host_state, found)?;
    let migration = migration_to_this_host(context, &source, facts.us, Transfer::Cold);
    if flags.dry_run {
        return checks::dry_run(context, &source, Some(&target), &migration, ignored);
    }
    checks::check(context, &source, Some(&target), &migration, ignored)?;
    let exit = cold::fetch(session, &found.peer, &source, &target, &migration, flags)?;
    // A promotion or a resync can erase DRBD's proof that a dead third host has stayed away. After
    // a live migration, the source renews it.
    replicas::renew_absence_proofs(context.system, &target);
    Ok(exit)
}

/// Has the peer migrate the domU live to this host. With `--dry-run` it only prints the steps.
fn fetch_live(
    context: Context<'_>,
    session: &mut Session<'_>,
    found: &DomuSearchResult<'_>,
    facts: &ReverseFacts<'_>,
) -> CommandResult {
    let (us, host_state, flags) = (facts.us, facts.host_state, facts.flags);
    let (domu, there) = (&facts.here.domu, &found.there);
    let options = options_for_peer(context, host_state, there, facts.ignored, flags.max_pause);
    if is_checked_here(flags, there) {
        let checked = migrate_options::check_from_peer(there.toolstack, &options)
            .map_err(|bad| Failure::new(Exit::Usage, bad.to_string()))?;
        let (source, target) = source_and_target(context, host_state, found)?;
        let migration =
            migration_to_this_host(context, &source, us, Transfer::Live).with_options(&checked);
        let ignored = &checked.ignored_checks;
        if flags.dry_run {
            return checks::dry_run(context, &source, Some(&target), &migration, ignored);
        }
        checks::check(context, &source, Some(&target), &migration, ignored)?;
    } else {
        events::emit_plan(context, there, us, &[]);
    }
    migration::fail_if_move_cancelled(context, domu)?;
    let mut recording = HistoryRecorder::begin(context, Operation::Reverse, domu)
        .with_source(&there.host)
        .with_target(us);
    let request = FetchRequest {
        options: &options,
        timeout: flags.live_timeout(),
    };
    let fetched = fetch::fetch_live(session, facts.here, found, request, &mut recording);
    recording.end_with(fetched)
}

/// Updates the files once the domU has arrived. `before` is this host before the migration.
fn finish_arrival(
    context: Context<'_>,
    session: &mut Session<'_>,
    found: &DomuSearchResult<'_>,
    before: &DomuSnapshot,
) {
    let (domu, there) = (&before.domu, &found.there);
    // This host has a domU again, so it no longer counts as emptied. That also holds if `rebalance`
    // has asked for the migration.
    shutdown_mark::clear_emptied(context.system);
    // The mark of a `start` on the peer is copied here, because a peer without a migration key
    // could not send it. The mark of a `stop` is not: the domU runs.
    if let Some(mark) = there.mark().filter(|mark| !mark.off)
        && let Err(why) =
            placement::save_here(context.system, domu, &PlacementWrite::Mark(mark.clone()))
    {
        context.warn(msg!("Warning: {}", why));
    }
    clear_forwarding_entries(session, before, found);
}

/// Runs `reverse DOMU` without options, as a part of another command.
pub(crate) fn without_options(context: Context<'_>, domu: &DomuName) -> CommandResult {
    verbosity::run_with(context, Verbosity::default(), &|context| {
        run(context, domu, &MigrateFlags::default())
    })
}

/// Refuses if this host shuts down or is in maintenance, unless this is a dry run.
pub(crate) fn refuse_in_maintenance_or_shutdown(
    context: Context<'_>,
    flags: &MigrateFlags,
) -> Result<(), Failure> {
    let Some(why) = maintenance::why_host_refuses_domus(context.system) else {
        return Ok(());
    };
    if flags.dry_run {
        return Ok(());
    }
    let (condition, command) = match maintenance::description(context.system) {
        Some(_) => (msg!("it is over"), OwnCommand::EndMaintenance),
        None => (msg!("this host stays up"), OwnCommand::ReverseEvacuated),
    };
    let advice = Advice::If(condition, command.to_string());
    let note = Note::new(msg!("No changes made: {}", why), [advice]);
    if context.asked_by.is_none() {
        return Err(Failure::of_note(Exit::Refused, note));
    }
    // Another host has asked, and the person reads this there. So the advice names this host.
    let us = hostname::host(context.system)?;
    let advice = note.advice.into_iter().map(|advice| advice.on(&us));
    Err(Failure::with_subject(
        Exit::Refused,
        &us,
        Note::new(note.what, advice),
    ))
}

/// Removes the domU from the state files of the hosts that had forwarded it. Those are the hosts
/// that the search has passed, and any other with its disks that has such an entry: after a
/// recovery, the state file here need not lead to them.
fn clear_forwarding_entries(
    session: &mut Session<'_>,
    before: &DomuSnapshot,
    found: &DomuSearchResult<'_>,
) {
    let (context, domu) = (session.context, &before.domu);
    // `forwarding_hosts` includes the hosts that have not answered. Without an entry here, the
    // search began with the hosts of the table, which need never have had the domU.
    let mut hosts = match before.state_entry {
        Some(_) => found.forwarding_hosts.clone(),
        None => Vec::new(),
    };
    // The other hosts are asked only if the domU is at home now. Otherwise their entries are still
    // needed to find it.
    let mut thirds = if before.is_at_home() {
        before.hosts_with_all_disks()
    } else {
        Vec::new()
    };
    thirds.retain(|host| !host.same_host(&found.there.host) && !hosts.contains(host));
    let domus = [(domu.clone(), vec![])];
    let mut peers = Peers::new(context.system, &before.host);
    for there in peers.ask_all(context.system, &thirds, &domus) {
        if there
            .state_entry
            .is_some_and(|entry| entry.state == MigrationState::Passed)
        {
            hosts.push(there.host);
        }
    }
    for host in &hosts {
        session.connect_peer(host);
        if let Err(why) = session.execute(host, &[Step::there(Action::CancelIncoming)]) {
            let recover = Advice::recover(domu).on(host);
            context.warn(msg!("Cleanup pending: {}\n  {}", why, recover));
        }
    }
}

/// Inspects this host. If the state file says that the domU is away, and there is a migration key,
/// the host that has it is asked at the same time. Returns the inspection, and that host's answer.
fn inspect_while_asking<'a>(
    session: &mut Session<'a>,
    depth: SnapshotDepth,
) -> (
    CommandResult<(HostState, DomuSnapshot)>,
    Option<PeerInspection<'a>>,
) {
    let (context, us, domu) = (session.context, session.us.clone(), session.domu.clone());
    let has_key = session.has_key();
    let away_on = status_file::read(context.system, &us)
        .ok()
        .and_then(|file| file.state_entry(&domu).cloned())
        .filter(|entry| entry.state == MigrationState::Away && has_key)
        .map(|entry| entry.host);
    // `ask` calls the closure while it waits for the answer.
    let mut inspected = None;
    let early_answer = away_on.map(|host| {
        PeerInspection::ask(context, &us, &host, &domu, depth, &mut || {
            inspected = Some(inspect_here(session, depth));
        })
    });
    // The closure has not run if no host was asked. The domU may then be here, or has to be
    // searched for, so the snapshot is a full one.
    let inspected = inspected.unwrap_or_else(|| inspect_here(session, SnapshotDepth::Full));
    (inspected, early_answer)
}

/// Reads the state of this host, and takes its snapshot of the domU. A brief one leaves out the
/// disks if the domU is not here and DRBD has only one peer.
fn inspect_here(
    session: &mut Session<'_>,
    depth: SnapshotDepth,
) -> CommandResult<(HostState, DomuSnapshot)> {
    let host_state = session::host_state(session.context)?;
    migrate::print_faults(session.context, &host_state.table, &session.domu);
    let mut here = session.domains_snapshot_from(&host_state);
    // With a third host, the disks tell where else the domU may be, or may have been.
    let is_pair = unique(host_state.drbd.peer_names()).len() == 1;
    if depth == SnapshotDepth::Full || !is_pair || !here.domains.is_empty() {
        here = session.snapshot_from(&host_state)?;
    }
    Ok((host_state, here))
}

/// The migration by which this host, `us`, fetches the domU.
fn migration_to_this_host(
    context: Context<'_>,
    source: &DomuSnapshot,
    us: &HostName,
    transfer: Transfer,
) -> Migration {
    let is_reverse = true;
    Migration::planned(
        source,
        us,
        is_reverse,
        transfer,
        Moment::from(context.system.now()),
    )
}

/// The source and the target of the migration to this host.
fn source_and_target(
    context: Context<'_>,
    host_state: &HostState,
    found: &DomuSearchResult<'_>,
) -> CommandResult<(DomuSnapshot, DomuSnapshot)> {
    let (system, mut source) = (context.system, found.there.clone());
    let resources: Vec<_> = source.resources().cloned().collect();
    let mut target =
        host_state.snapshot(system, &source.domu, &resources, SnapshotPurpose::General)?;
    // This process holds the domU's lock itself, which must not count as an objection.
    target.locked_by = None;
    details::add_to_snapshots(
        system,
        &host_state.host,
        &found.peer,
        &mut source,
        &mut target,
    );
    Ok((source, target))
}

/// The toolstack's options and the `--max-pause` from the domU's entry, although they were written
/// for the way there. If the entry has an option that may not be passed to a peer, only its
/// `--max-pause` is used.
fn options_of_entry(
    context: Context<'_>,
    host_state: &HostState,
    domu: &DomuName,
) -> (Vec<String>, Option<MaxPause>) {
    let toolstack = host_state.toolstack;
    let Some(entry) = host_state.table.entry(domu) else {
        return (migrate_options::default_options(toolstack), None);
    };
    let bad = match migrate_options::check_from_peer(toolstack, &entry.options) {
        Ok(checked) => return (checked.words, checked.max_pause),
        Err(bad) => bad,
    };
    // Options that are valid, but not for a peer, are no mistake and get no warning.
    if migrate_options::check(toolstack, &entry.options).is_ok() {
        context.step(msg!("options of the entry are ignored: {}", bad));
    } else {
        context.warn(msg!("Warning: options of the entry are ignored: {}", bad));
    }
    let written = migrate_options::written_max_pause(&entry.options);
    let max_pause = written.and_then(|time| time.parse().ok());
    (migrate_options::default_options(toolstack), max_pause)
}

/// The options that are sent to the peer, as far as its version knows them: those of the domU's
/// entry, `--max-pause`, and the checks to ignore.
fn options_for_peer(
    context: Context<'_>,
    host_state: &HostState,
    there: &DomuSnapshot,
    ignored: &[Check],
    typed_max_pause: Option<MaxPause>,
) -> Vec<String> {
    let domu = &there.domu;
    let (mut words, max_pause_of_entry) = options_of_entry(context, host_state, domu);
    let max_pause = typed_max_pause.or(max_pause_of_entry);
    if there.capabilities().supports(Ability::MaxPause) {
        words.extend(max_pause.map(MaxPause::argument));
    } else if max_pause.and_then(MaxPause::limit).is_some() {
        wire::warn_of_older_version(context, &there.host, "max-pause");
    }
    if there.capabilities().supports(Ability::IgnoreOnReverse) {
        words.extend(ignored.iter().copied().map(migrate_options::ignore_option));
        return words;
    }
    // An older version cannot be told to ignore a check. For the CPU check that needs no warning,
    // because it does not compare CPUs.
    if let Some(check) = ignored.iter().find(|check| **check != Check::Cpu) {
        let to = &host_state.host;
        let command = format!("{} --ignore {check}", OwnCommand::Migrate { domu, to });
        context.warn(msg!(
            "Warning: the xen-migrate of {} is too old for reverse --ignore.\n  {}",
            there.host,
            Advice::If(msg!("it refuses"), command).on(&there.host)
        ));
    }
    words
}

/// Where the domU may be: on the host that the state file names, or on those of its entry.
fn hosts_to_ask(
    context: Context<'_>,
    host_state: &HostState,
    here: &DomuSnapshot,
) -> CommandResult<Vec<HostName>> {
    let (domu, us) = (&here.domu, &here.host);
    let hosts = match (&here.state_entry, host_state.table.entry(domu)) {
        (Some(state_entry), _) => vec![state_entry.host.clone()],
        (None, Some(entry)) => entry.hosts.clone(),
        (None, None) => {
            if !host_state.knows_domu(context.system, domu) {
                return Err(fleet::domu_not_found(context, host_state, domu));
            }
            return Err(match fleet::redirect_to_right_host(context, domu) {
                Some(note) => Failure::of_note(Exit::Usage, note),
                None => migrate::no_entry_failure(context.system, host_state, domu),
            });
        }
    };
    let first = &hosts[0];
    if first.same_host(us) {
        let text = msg!("{} is stopped, and its entry names only this host.", domu);
        return Err(Failure::new(Exit::Usage, text)
            .with_advice(Advice::Do(msg!("Name its peer in {}.", migrate_tab::PATH))));
    }
    if here.capabilities().is_keyless() {
        let text = msg!("There is no migration key for {}.", first);
        let setup = OwnCommand::Setup(first.as_str()).as_fix().on(us);
        let setup = setup.as_seen_from(context.asked_by.unwrap_or(us));
        return Err(Failure::new(Exit::Unreachable, text).with_advice(setup));
    }
    Ok(hosts)
}

/// Ends a `reverse` early if the domU is here: with success if it runs here as it should, and with
/// a failure if it is in any other state or its migration is unfinished. `None`: it has to be
/// fetched.
pub(crate) fn exit_if_already_here(
    context: Context<'_>,
    here: &DomuSnapshot,
) -> Result<Option<Exit>, Failure> {
    let domu = &here.domu;
    if let Some(failure) = session::failure_if_being_received(here) {
        return Err(failure);
    }
    let entry = here.state_entry.as_ref();
    if let Some(entry) = entry.filter(|entry| entry.is_unfinished()) {
        return Err(session::unfinished_migration_failure(entry));
    }
    let entry_in_state = |state| entry.filter(|entry| entry.state == state);
    if here.domains.is_empty() {
        return Ok(None);
    }
    // A domain is here. That is in order only if it runs, is the only one, and the state file does
    // not have the domU on another host.
    if here.running_domain().is_none()
        || here.domains.len() > 1
        || entry_in_state(MigrationState::Away).is_some()
    {
        let text = msg!("{}: {}", here.host, here.describe_domains());
        return Err(Failure::new(Exit::Refused, text).with_advice(Advice::recover(domu)));
    }
    if let Some(entry) = entry_in_state(MigrationState::Visiting) {
        let home = entry.home.as_ref().unwrap_or(&entry.host);
        let text = msg!("{} is visiting; its home is {}.", domu, home);
        let advice = fleet::advice_at_home(context, domu, home, OwnCommand::Reverse(domu).as_fix());
        return Err(Failure::new(Exit::Refused, text).with_advice(advice));
    }
    context.out(msg!("{} is already running on {}.", domu, here.host));
    if let Some(note) = running_twice_warning(here) {
        session::print_note(context, domu, &note);
    }
    Ok(Some(Exit::Done))
}

/// Whether the domU was migrated to that host, and has stopped or is paused there. `migrate` and
/// `recover` then have nothing to do, and only report [`not_running_failure`].
pub(crate) fn has_ended_away(here: &DomuSnapshot, there: &DomuSnapshot) -> bool {
    let Some(entry) = &here.state_entry else {
        return false;
    };
    let is_away_there = entry.state == MigrationState::Away && entry.host.same_host(&there.host);
    // Otherwise `recover` has options to restore, or a domain to look after.
    let has_left_nothing = entry.resources_to_restore.is_empty() && here.domains.is_empty();
    // A domU that has migrated on from there may well run on a third host.
    let has_moved_on = there.migrated_to().is_some();
    is_away_there && has_left_nothing && there.running_domain().is_none() && !has_moved_on
}

/// The failure for a domU that is not here and does not run on the peer either: its state there,
/// and what to type.
pub(crate) fn not_running_failure(here: &DomuSnapshot, there: &DomuSnapshot) -> Failure {
    let (domu, us, host) = (&here.domu, &here.host, &there.host);
    if let Some(first) = there.domains.first() {
        let (name, state) = (&first.domain.name, first.domain.state.to_message());
        let text = msg!("{} is {} on {}.", name, state, host);
        return Failure::new(Exit::Refused, text).with_advice(match first.name_kind {
            DomainNameKind::Plain => advice_to_unpause_or_destroy(there, first),
            _ => Advice::recover(domu),
        });
    }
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
        Some(_) if here.is_at_home() => OwnCommand::Start(domu).as_fix(),
        // This host has only forwarded the domU, and is not its home.
        Some(_) => OwnCommand::Failover {
            domu,
            dead: &[],
            reason: Some("'stopped on both hosts'"),
        }
        .as_fix(),
        // The state file does not have it on another host, so the usual advice holds.
        None => here.how_to_start().as_seen_from(us),
    })
}
