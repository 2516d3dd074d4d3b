//! `xen-migrate reverse DOMU`: asks the host that has the domU to send it back.

use crate::cli::common::Verbosity;
use crate::cli::xen_migrate::MigrateFlags;
use crate::core::action::{Action, Step};
use crate::core::advice::Advice;
use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::core::fleet::{Domu, Problem, third_primary, twice_warning};
use crate::core::history::Operation;
use crate::core::message::Message;
use crate::core::migration::Transfer;
use crate::core::migration::by_hand::go_on;
use crate::core::migration::precheck::{self, Check};
use crate::core::migration::{Migration, arrival, plan};
use crate::core::names::{DomuName, HostName, unique};
use crate::core::snapshot::{CopyName, DomuSnapshot};
use crate::core::status_file::{MigrationState, Moment, StatusRow};
use crate::core::{migrate_options, migrate_tab};
use crate::fleet;
use crate::host::act::login_scope;
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, Purpose};
use crate::host::observe::{conflicts, details, hostname, inventory};
use crate::host::store::history::Recording;
use crate::host::store::maintenance;
use crate::host::store::{domu_lock, domu_notes, status_file};
use crate::migration::progress::Progress;
use crate::migration::search::{Depth, Found, PeerLook, find};
use crate::migration::session::{self, Session};
use crate::migration::verbosity;
use crate::migration::{self, crash, events, migrate, wire};
use crate::migration::{checks, cold};
use crate::msg;
use crate::peer::{PeerError, PeerFault, RemoteHost, ssh};
use crate::system::console::Redirected;
use crate::system::{LockSignal, To};
use std::cell::RefCell;

pub(crate) fn run(context: Context<'_>, domu: &DomuName, how: &MigrateFlags) -> CommandResult {
    refuse_while_closed(context, how)?;
    conflicts::refuse_where_clustered(context.system, domu)?;
    let us = &hostname::host(context.system)?;
    let mut session = Session::start(context, us, domu, &format!("xen-migrate reverse {domu}"))?;
    // The peer makes the checks. Only a dry run, a cold move and the plan of `--json` need their
    // facts here.
    let depth = if how.dry_run || how.cold || context.events.is_some() {
        Depth::Everything
    } else {
        Depth::Glance
    };
    let (looked, early) = look_while_asking(&mut session, depth);
    let (host_state, mut here) = looked?;
    if let Some(exit) = at_home(context, &here)? {
        return Ok(exit);
    }
    let hosts = hosts_to_ask(context, &host_state, &here)?;
    let found = find(context, &here, &hosts, early)?;
    let there = &found.there;
    // The first look may have left out the disks, which matter only in these cases.
    if there.running().is_none() || there.has_no_key {
        here = session.look_in(&host_state)?;
    }
    if there.running().is_none() {
        let interrupted = there.row.as_ref().filter(|row| row.state.in_flight());
        let failure = interrupted.map(session::interrupted);
        return Err(failure.unwrap_or_else(|| not_running(&here, there)));
    }
    if let Some(objection) = precheck::would_not_send(there, us) {
        return Err(Failure::new(Exit::Refused, objection.seen).advise(objection.advice));
    }
    let ignored = precheck::ignored_checks(&here, Some(there), &how.ignore);
    let exit = if how.cold {
        let (source, target) = both_hosts(context, &host_state, &found)?;
        let migration = way_here(context, &source, us, Transfer::Cold);
        if how.dry_run {
            return checks::dry_run(context, &source, Some(&target), &migration, &ignored);
        }
        checks::check(context, &source, Some(&target), &migration, &ignored)?;
        cold::fetch(&session, &found.peer, &source, &target, &migration, how)?
    } else {
        let options = options(context, &host_state, there, &ignored);
        // Without a migration key the peer cannot look at this host, so both are checked from here.
        if how.dry_run || there.has_no_key {
            let options = migrate_options::check_from_peer(there.toolstack, &options)
                .map_err(|bad| Failure::new(Exit::Usage, bad.to_string()))?;
            let (source, target) = both_hosts(context, &host_state, &found)?;
            let migration = way_here(context, &source, us, Transfer::Live).with_options(&options);
            let (target, ignored) = (Some(&target), &options.ignored);
            if how.dry_run {
                return checks::dry_run(context, &source, target, &migration, ignored);
            }
            checks::check(context, &source, target, &migration, ignored)?;
        } else {
            events::plan(context, there, us, &[]);
        }
        migration::not_cancelled(context)?;
        let recording = Recording::begin(context, Operation::Reverse, domu)
            .source(&there.host)
            .target(us);
        recording.end_with(fetch(&mut session, &here, &found, &options))?
    };
    if exit != Exit::Done {
        return Ok(exit);
    }
    // A peer without a migration key could not tell of a `start` there.
    if let Some(mark) = there.mark().filter(|mark| !mark.off)
        && let Err(why) = domu_notes::save_mark(context.system, domu, mark)
    {
        context.warn(msg!("Warning: {}", why));
    }
    clear_trail(&mut session, &here, &found);
    Ok(exit)
}

/// `reverse DOMU` without options, as a part of another command.
pub(crate) fn without_options(context: Context<'_>, domu: &DomuName) -> CommandResult {
    verbosity::with(context, Verbosity::default(), &|context| {
        run(context, domu, &MigrateFlags::default())
    })
}

/// Refuses if this host shuts down or is in maintenance.
pub(crate) fn refuse_while_closed(context: Context<'_>, how: &MigrateFlags) -> Result<(), Failure> {
    let Some(why) = maintenance::closed(context.system).filter(|_| !how.dry_run) else {
        return Ok(());
    };
    let (condition, command) = match maintenance::mark(context.system) {
        Some(_) => (msg!("it is over"), "xen-migrate maintenance --end"),
        None => (
            msg!("this host stays up"),
            "xen-migrate reverse ALL --evacuated",
        ),
    };
    let advice = Advice::If(condition, command.to_string());
    Err(Failure::new(Exit::Refused, msg!("No changes made: {}", why)).advise(advice))
}

/// The hosts that had forwarded the domU still have that in their state files. After a recovery,
/// the state file here need not lead to them.
fn clear_trail(session: &mut Session<'_>, before: &DomuSnapshot, found: &Found<'_>) {
    let (context, domu) = (session.context, &before.domu);
    let mut hosts = match before.row {
        Some(_) => found.passed.clone(),
        None => Vec::new(),
    };
    // A domU that comes back to a host that is not its home stays on the trail.
    let mut thirds = if before.is_at_home() {
        before.hosts_with_all_disks()
    } else {
        Vec::new()
    };
    thirds.retain(|host| !host.same_host(&found.there.host) && !hosts.contains(host));
    let domus = [(domu.clone(), vec![])];
    let requests: Vec<_> = thirds.iter().map(|host| (host, &domus[..])).collect();
    let answers = inventory::looks(context.system, &before.host, &requests);
    for there in answers.into_iter().flatten().flatten() {
        if there
            .row
            .is_some_and(|row| row.state == MigrationState::Passed)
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

/// Looks at this host. If the state file has the domU on another one, that is asked meanwhile.
fn look_while_asking<'a>(
    session: &mut Session<'a>,
    depth: Depth,
) -> (
    CommandResult<(HostState, DomuSnapshot)>,
    Option<PeerLook<'a>>,
) {
    let (context, us, domu) = (session.context, session.us.clone(), session.domu.clone());
    let away_on = status_file::read(context.system, &us)
        .ok()
        .and_then(|file| file.row(&domu).cloned())
        .filter(|row| row.state == MigrationState::Away && ssh::has_key(context.system, &us))
        .map(|row| row.host);
    let mut looked = None;
    let early = away_on.map(|host| {
        PeerLook::at(context, &us, &host, &domu, depth, &mut || {
            looked = Some(look_here(session, depth));
        })
    });
    let looked = looked.unwrap_or_else(|| look_here(session, Depth::Everything));
    (looked, early)
}

fn look_here(session: &mut Session<'_>, depth: Depth) -> CommandResult<(HostState, DomuSnapshot)> {
    let host_state = session::host_state(session.context)?;
    migrate::tell_faults(session.context, &host_state.table, &session.domu);
    let mut here = session.domains_in(&host_state);
    // With a third host, the disks tell where else the domU may be, or may have been.
    let is_pair = unique(host_state.drbd.peer_names()).len() == 1;
    if depth == Depth::Everything || !is_pair || !here.copies.is_empty() {
        here = session.look_in(&host_state)?;
    }
    Ok((host_state, here))
}

fn way_here(
    context: Context<'_>,
    source: &DomuSnapshot,
    us: &HostName,
    transfer: Transfer,
) -> Migration {
    Migration::planned(
        source,
        us,
        true,
        transfer,
        Moment::from(context.system.now()),
    )
}

/// The source and the target of the migration to this host.
fn both_hosts(
    context: Context<'_>,
    host_state: &HostState,
    found: &Found<'_>,
) -> CommandResult<(DomuSnapshot, DomuSnapshot)> {
    let (system, mut source) = (context.system, found.there.clone());
    let resources: Vec<_> = source.resources().cloned().collect();
    let mut target = host_state.snapshot(system, &source.domu, &resources, Purpose::General)?;
    // The lock is that of this process.
    target.busy = None;
    details::complete(
        system,
        &host_state.host,
        &found.peer,
        &mut source,
        &mut target,
    );
    Ok((source, target))
}

/// The options of the domU's entry, which are for the migration to the peer, and the checks to
/// ignore. If an option may not be passed to a peer, none of the entry is used.
fn options(
    context: Context<'_>,
    host_state: &HostState,
    there: &DomuSnapshot,
    ignored: &[Check],
) -> Vec<String> {
    let (domu, toolstack) = (&there.domu, host_state.toolstack);
    let entry = host_state.table.entry(domu);
    let checked = entry.map(|entry| migrate_options::check_from_peer(toolstack, &entry.options));
    let mut words = match checked {
        Some(Ok(checked)) => checked.words,
        Some(Err(bad)) => {
            context.step(msg!("options of the entry are ignored: {}", bad));
            migrate_options::live(toolstack)
        }
        None => migrate_options::live(toolstack),
    };
    if !there.is_older_version() {
        words.extend(ignored.iter().copied().map(migrate_options::ignore_word));
        return words;
    }
    // An older version does not compare CPUs.
    if let Some(check) = ignored.iter().find(|check| **check != Check::Cpu) {
        let command = format!(
            "xen-migrate migrate {domu} {} --ignore {check}",
            host_state.host
        );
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
    let hosts = match (&here.row, host_state.table.entry(domu)) {
        (Some(row), _) => vec![row.host.clone()],
        (None, Some(entry)) => entry.hosts.clone(),
        (None, None) => {
            return Err(if host_state.knows(context.system, domu) {
                migrate::no_entry(context.system, host_state, domu)
            } else {
                fleet::not_found(context, host_state, domu)
            });
        }
    };
    let first = &hosts[0];
    if first.same_host(us) {
        let text = msg!("{} is stopped, and its entry names only this host.", domu);
        return Err(Failure::new(Exit::Usage, text)
            .advise(Advice::Do(msg!("Name its peer in {}.", migrate_tab::PATH))));
    }
    if !ssh::has_key(context.system, us) {
        let text = msg!("There is no migration key for {}.", first);
        let setup = Advice::Fix(format!("xen-migrate setup {first}")).on(us);
        let setup = setup.read_on(context.asked_by.unwrap_or(us));
        return Err(Failure::new(Exit::Unreachable, text).advise(setup));
    }
    Ok(hosts)
}

/// Asks the host that has the domU to send it, and prints what came of it.
fn fetch(
    session: &mut Session<'_>,
    here: &DomuSnapshot,
    found: &Found<'_>,
    options: &[String],
) -> CommandResult {
    let (context, host) = (session.context, &found.peer.host);
    let (us, domu, before) = (&here.host, &here.domu, here.row.as_ref());
    context.step(msg!("{}: {} -> {}", domu, host, us));
    events::begin(context, &found.there, us);
    if let Err(why) = session.execute(host, &preparations(context, here, found)) {
        return Err(if found.there.has_no_key {
            failed(why).advise(Advice::recover(domu))
        } else {
            failed(msg!("{}\nNo changes made.", why))
        });
    }

    let mut options = options.to_vec();
    options.extend(wire::options_for(context, &found.there).arguments());
    let reply = ask_to_send(session, &found.peer, &options);
    let after = if found.there.has_no_key {
        finish_alone(session, &found.peer)?;
        let after = session.look_here()?;
        check_disks(&after)?;
        after
    } else {
        session.look_at_domains()?
    };
    if has_crashed(session, &found.there, here, &after) {
        crash::announce(context, here);
        // A peer that has seen the crash has reported it.
        if matches!(reply.answer, Ok(0)) {
            crash::report(context, here, here);
            return Err(failed(msg!("{}: {}", us, after.copies_in_words())));
        }
    }
    let is_over = match &reply.answer {
        Ok(code) => *code == 0,
        Err(error) => error.fault == PeerFault::Lost,
    };
    if is_over && after.running().is_some() && !after.in_flight() {
        // This host had forwarded the domU. Now it is a visitor here again.
        if let Some(row) = before.filter(|row| row.state == MigrationState::Passed) {
            let step = Step::here(Action::WriteStatus(row.here_again()));
            session.execute(host, &[step]).map_err(failed)?;
        }
        context.out(msg!("{} is now running on {} ({}).", domu, us, reply.took));
        return Ok(Exit::Done);
    }

    for line in &reply.said {
        context.console.say(To::Err, line);
    }
    let untouched = match &reply.answer {
        Ok(code) => matches!(Exit::of_code(*code), Exit::Refused | Exit::Unreachable),
        Err(error) => error.untouched(),
    };
    // A peer without a migration key could not say here that the domU has stayed there.
    let has_stayed = || {
        let there = found.peer.look(domu, &[]);
        there.is_ok_and(|there| {
            there.running().is_some() && !there.is_in_migration() && there.worker().is_none()
        })
    };
    // For a peer without a migration key, this host has enabled dual-primary mode itself.
    let can_be_undone = |row: &&StatusRow| {
        row.state == MigrationState::Returning
            && (row.open.is_empty() || untouched && session.is_replicating())
    };
    if after.copies.is_empty()
        && after.receiving.is_none()
        && let Some(row) = after.row.as_ref().filter(can_be_undone)
        && (untouched || has_stayed())
    {
        let restore = row.open.iter().cloned().map(Action::RestoreOptions);
        let former = before
            .cloned()
            .map_or(Action::ClearStatus, Action::WriteStatus);
        let steps: Vec<Step> = restore.chain([former]).map(Step::here).collect();
        session.execute(host, &steps).map_err(failed)?;
    }
    let (exit, text) = match reply.answer {
        Ok(0) => (Exit::Undecided, msg!("{}: {}", us, after.copies_in_words())),
        Ok(code) if !reply.said.is_empty() => return Ok(Exit::of_code(code)),
        Ok(code) => {
            let why = msg!(
                "{} did not migrate {}, and gave no reason (exit {}).",
                host,
                domu,
                code
            );
            (Exit::of_code(code), why)
        }
        Err(error) if untouched => return Err(error.into()),
        Err(error) => (
            Exit::Undecided,
            msg!("{}\n{} may still be migrating.", error, domu),
        ),
    };
    Err(Failure::new(exit, text).advise(if untouched {
        Advice::See(format!("xen-migrate reverse {domu} --dry-run"))
    } else {
        Advice::recover(domu)
    }))
}

/// The steps on this host before the peer is asked. A peer without a migration key cannot set DRBD's
/// options here, and without fencing this host could be promoted after the link was cut.
fn preparations(context: Context<'_>, here: &DomuSnapshot, found: &Found<'_>) -> Vec<Step> {
    let now = Moment::from(context.system.now());
    let mut row = StatusRow::new(&here.domu, MigrationState::Returning, &found.peer.host, now);
    if found.there.has_no_key {
        row.open = plan::opening(here);
        row.home = here.row.as_ref().and_then(|before| before.home.clone());
    }
    let allow = row.open.clone().into_iter().map(Action::AllowTwoPrimaries);
    let actions = [Action::WriteStatus(row)].into_iter().chain(allow);
    actions.map(Step::here).collect()
}

/// Does what a peer without a migration key could not do here at the end of the migration. If the
/// peer has not finished its own side, that is left to `recover`.
fn finish_alone(session: &mut Session<'_>, peer: &RemoteHost<'_>) -> Result<(), Failure> {
    let (system, here) = (session.context.system, session.look_here()?);
    if let Some(copy) = here.running() {
        login_scope::take_out(system, &here.domu, &copy.domain);
    }
    let there = peer.look(&here.domu, &[]);
    let has_finished = there.is_ok_and(|there| !there.in_flight() && there.worker().is_none());
    if let Some(row) = &here.row
        && has_finished
    {
        let migration = Migration::of_row(row, Moment::from(system.now()));
        session.connect_peer(&peer.host);
        session.settle(&migration, false)?;
    }
    Ok(())
}

/// Without a migration key, nothing has checked at the handover that the disks are Primary here.
fn check_disks(here: &DomuSnapshot) -> Result<(), Failure> {
    let domu = Domu::of(here);
    let Some(disk) = domu.here().disks.iter().find(|it| domu.here().lacks(it)) else {
        return Ok(());
    };
    let problem = Problem::WithoutDisk(disk.name().clone());
    let note = domu.seen_on(domu.here(), problem).note(&here.host);
    Err(session::note_as_failure(Exit::Undecided, &here.domu, note))
}

/// Whether the domU has crashed here. A peer that can tell has watched it already.
fn has_crashed(
    session: &mut Session<'_>,
    source: &DomuSnapshot,
    before: &DomuSnapshot,
    after: &DomuSnapshot,
) -> bool {
    if !source.has_no_key {
        return arrival::has_crashed(before, after);
    }
    crash::watch(session.context, source, before, after, || {
        session.look_here().ok()
    })
}

/// How the peer has ended a migration to this host.
struct Reply {
    answer: Result<i32, PeerError>,
    /// What it has printed about the result. That is printed here only if the domU has not arrived.
    said: Vec<String>,
    took: Message,
}

fn ask_to_send(session: &Session<'_>, peer: &RemoteHost<'_>, options: &[String]) -> Reply {
    let (console, domu) = (session.context.console, &session.domu);
    let progress = RefCell::new(Progress::new(session.context, domu));
    let said = RefCell::new(Vec::new());
    let say = |to, line: &str| match to {
        To::Progress {
            sent_bytes,
            memory_bytes,
        } => {
            let mut progress = progress.borrow_mut();
            progress.sent(sent_bytes, memory_bytes);
            if progress.needs_lines() {
                console.say(to, line);
            }
        }
        To::Step => {
            console.say(to, line);
            wire::tell_totals_of_peer(session.context, domu, line);
        }
        _ => said.borrow_mut().push(line.to_string()),
    };
    let redirected = Redirected::new(console, &say);
    let mut is_cancelled = false;
    let answer = peer.send(&redirected, domu, options, &mut || {
        if session.context.stopping() && !is_cancelled {
            is_cancelled = stop_receiver(session.context, domu);
        }
    });
    let progress = progress.borrow();
    progress.end();
    Reply {
        answer,
        took: progress.took(),
        said: said.take(),
    }
}

/// Tells the process that receives the memory here to refuse the domU, which it does unless the
/// source has given it away. False: there is none yet, or none at all, as with `xm`.
fn stop_receiver(context: Context<'_>, domu: &DomuName) -> bool {
    let lock = domu_lock::receive_lock_name(domu);
    let is_told = matches!(
        context.system.signal_lock_holder(&lock, LockSignal::Stop),
        Ok(true)
    );
    if is_told {
        context.warn(msg!("Cancelling the migration of {} ...", domu));
    }
    is_told
}

/// `Some` if the domU runs here already. Fails if it is here in another state.
pub(crate) fn at_home(context: Context<'_>, here: &DomuSnapshot) -> Result<Option<Exit>, Failure> {
    let domu = &here.domu;
    if let Some(failure) = session::being_received(here) {
        return Err(failure);
    }
    let row = here.row.as_ref();
    if let Some(row) = row.filter(|row| row.is_unfinished()) {
        return Err(session::interrupted(row));
    }
    let is = |state| row.filter(|row| row.state == state);
    if here.copies.is_empty() {
        return Ok(None);
    }
    if here.running().is_none() || here.copies.len() > 1 || is(MigrationState::Away).is_some() {
        let text = msg!("{}: {}", here.host, here.copies_in_words());
        return Err(Failure::new(Exit::Refused, text).advise(Advice::recover(domu)));
    }
    if let Some(row) = is(MigrationState::Visiting) {
        let home = row.home.as_ref().unwrap_or(&row.host);
        let text = msg!("{} is visiting; its home is {}.", domu, home);
        return Err(Failure::new(Exit::Refused, text)
            .advise(Advice::Fix(format!("xen-migrate reverse {domu}")).on(home)));
    }
    context.out(msg!("{} is already running on {}.", domu, here.host));
    if let Some(note) = twice_warning(here) {
        session::tell_note(context, domu, &note);
    }
    Ok(Some(Exit::Done))
}

/// The domU was migrated to that host, and has stopped or is paused there.
pub(crate) fn has_ended_away(here: &DomuSnapshot, there: &DomuSnapshot) -> bool {
    let is_away = |row: &StatusRow| {
        row.state == MigrationState::Away && row.open.is_empty() && row.host.same_host(&there.host)
    };
    here.row.as_ref().is_some_and(is_away)
        && here.copies.is_empty()
        && there.running().is_none()
        && there.went_on_to().is_none()
}

/// The failure for a domU that is not here and does not run on the peer either: its state there,
/// and what to type.
pub(crate) fn not_running(here: &DomuSnapshot, there: &DomuSnapshot) -> Failure {
    let (domu, us, host) = (&here.domu, &here.host, &there.host);
    if let Some(copy) = there.copies.first() {
        let (name, state) = (&copy.domain.name, copy.domain.state.to_message());
        let text = msg!("{} is {} on {}.", name, state, host);
        return Failure::new(Exit::Refused, text).advise(match copy.called {
            CopyName::Plain => go_on(there, copy),
            _ => Advice::recover(domu),
        });
    }
    if !here.is_stopped_everywhere() {
        let text = msg!("{} is neither on {} nor on {}.", domu, us, host);
        return Failure::new(Exit::Undecided, text).advise(match third_primary(here, there) {
            Some(link) => Advice::Do(msg!(
                "DRBD is Primary on {}: add that host to its entry.",
                link.called()
            )),
            None => Advice::See(format!("xen-migrate where {domu}")),
        });
    }
    let text = msg!("{} is stopped on {} and {}.", domu, us, host);
    Failure::new(Exit::Undecided, text).advise(match here.went_on_to() {
        // `xen-drbd-auto start` would not correct the state file.
        Some(_) => Advice::Fix(format!(
            "xen-migrate failover {domu} --reason 'stopped on both hosts'"
        )),
        None => here.start_advice().read_on(us),
    })
}
