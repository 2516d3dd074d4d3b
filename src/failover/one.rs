//! The failover of one domU: makes the checks, has the operator confirm that its host is off,
//! starts the domU, and updates the state files.
//!
//! It runs for `failover DOMU`, for each domU of a `failover ALL`, and for Pacemaker after fencing.
//! The [`StartCause`] tells these apart: it is `Failover`, `FailoverOfHost` or `Fenced`.
//!
//! A resource is *forced* if it is promoted although a peer is not connected. It is *unrestored* if
//! its DRBD options still differ from drbd.conf after the start, which leaves work for `recover`.

use super::abandoned;
use super::by_lists;
use super::declare::save_declaration;
use super::facts;
use super::queue::{QueuePlace, QueuedStart};
use super::running;
use super::silence::SilenceCheck;
use super::start::{self, CheckedFailover};
use super::whole_host;
use crate::cli::xen_migrate::FailoverArgs;
use crate::core::action::{Action, Step};
use crate::core::advice::Advice;
use crate::core::autostart::boot_state::StartOutcome;
use crate::core::command::OwnCommand;
use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::failover::check_confirmed;
use crate::core::failover::{Declaration, FailoverPlan, LocalDomains, check_local_domains};
use crate::core::fleet::{Domu, DomuOnHost, Fleet};
use crate::core::history::Operation;
use crate::core::message::{Message, ToMessage};
use crate::core::migration::cleanup;
use crate::core::names::{DomuName, HostName, ResourceName, has_host, join, unique};
use crate::core::placement::events::PlacementEvent;
use crate::core::snapshot::{DiskSnapshot, DomuSnapshot};
use crate::core::start::{DiskDoubt, StartCause, local_disks};
use crate::core::status_file::{MigrationState, Moment, StateEntry};
use crate::fleet;
use crate::host::context::Context;
use crate::host::disk_doubts;
use crate::host::observe::hostname;
use crate::host::placement;
use crate::host::start_facts::WantedStart;
use crate::host::store::autostart_files::{self, PlannedStart};
use crate::host::store::history::HistoryRecorder;
use crate::host::store::parsed_configs::ConfigCache;
use crate::host::store::{config_copies, parsed_configs};
use crate::migration::replicas::{self, RepairScope};
use crate::migration::session::{self, Session};
use crate::msg;
use crate::standby;
use crate::start::inquiry::StartInquiry;
use crate::start::procedure::{self, StartResult};
use crate::start::single;
use crate::system::To;
use crate::system::console::RedirectedConsole;

/// Whether the checks are made before or after the operator's confirmation.
#[derive(PartialEq, Eq)]
enum CheckPass {
    First,
    /// The operator has confirmed that these hosts are off.
    AfterConfirmation(Vec<HostName>),
}

/// How one pass through the checks has ended.
enum AttemptEnd {
    Done(Exit),
    AlreadyRunning,
    /// All checks have passed, and the operator must confirm that these hosts are off.
    NeedsConfirmation(Vec<HostName>),
}

/// What the checks have seen and decided before the start.
struct FactsBeforeStart<'a, 'f> {
    us: &'a HostName,
    cause: StartCause,
    /// This host at the first inspection, without the domU's disks.
    here: &'a DomuSnapshot,
    /// This host at the checks, with the disks of the config that boots.
    snapshot: &'a DomuSnapshot,
    fleet: &'a Fleet,
    in_fleet: &'a Domu<'f>,
    planned: &'a PlannedStart,
    plan: &'a FailoverPlan,
    old_data: &'a [DiskDoubt],
}

/// What a successful start leaves to report and to clean up.
struct StartedDomu {
    /// Empty if there is nothing to warn of.
    warning: Message,
    /// The state entry that was written for the start. Only the domU's home writes one.
    entry: Option<StateEntry>,
    unrestored: Vec<ResourceName>,
}

/// Fails one domU over. No lock is held while the operator answers, so all checks are repeated
/// afterwards.
pub(super) fn run(
    context: Context<'_>,
    domu: &DomuName,
    args: &FailoverArgs,
    cause: StartCause,
) -> CommandResult {
    let mut end = attempt_failover(context, domu, args, cause, CheckPass::First)?;
    // There is nothing to start, but the operator may still declare the domU's absent hosts dead.
    if matches!(end, AttemptEnd::AlreadyRunning) && cause == StartCause::Failover {
        return whole_host::declare_dead_for_running_domu(context, args, domu);
    }
    if let AttemptEnd::NeedsConfirmation(dead) = end {
        let question = match &dead[..] {
            [] => msg!("Is its host switched off? [y/N]"),
            [host] => msg!("Is {} switched off? [y/N]", host),
            hosts => msg!(
                "Are all of these switched off: {}? [y/N]",
                join(hosts, ", ")
            ),
        };
        context.confirm(&question)?;
        end = attempt_failover(
            context,
            domu,
            args,
            cause,
            CheckPass::AfterConfirmation(dead),
        )?;
    }
    Ok(match end {
        AttemptEnd::Done(exit) => exit,
        // `NeedsConfirmation` does not get here, because only the first pass asks for it.
        AttemptEnd::AlreadyRunning | AttemptEnd::NeedsConfirmation(_) => Exit::Done,
    })
}

/// Makes all checks, starts the domU and records that. The first pass ends after the checks if the
/// operator has to confirm.
fn attempt_failover(
    context: Context<'_>,
    domu: &DomuName,
    args: &FailoverArgs,
    cause: StartCause,
    pass: CheckPass,
) -> CommandResult<AttemptEnd> {
    let (system, console) = (context.system, context.console);
    let is_part_of_failover_all = cause == StartCause::FailoverOfHost;
    let queue_place = is_part_of_failover_all.then(|| QueuePlace::join(context, domu, &args.after));
    let us = hostname::host(system)?;
    let mut session = Session::start(context, &us, domu, &format!("xen-migrate failover {domu}"))?;
    let host_state = session::host_state(context)?;
    if is_part_of_failover_all {
        // `failover ALL` has had the configs parsed already, which need not be repeated.
        host_state
            .config_reader
            .import_cache(parsed_configs::read(system, ConfigCache::Failover));
    }

    // Check this host, and then ask the others. The domU's disks are not known until its config is
    // found, so `here` lacks them. `snapshot` below has them.
    let here = host_state.minimal_snapshot(system, domu, &[]);
    let domains =
        check_local_domains(&here).map_err(|refusal| refusal.failure(domu, &args.dead))?;
    if domains == LocalDomains::AlreadyRunning {
        print_already_running(context, &here);
        return Ok(AttemptEnd::AlreadyRunning);
    }
    // Without a config file here, the one that came with a peer's list is used.
    standby::copies::make_if_missing(system, &host_state, domu);
    let planned = single::find_config(context, &host_state, domu)
        .map_err(|failure| failure_if_startable_elsewhere(context, domu).unwrap_or(failure))?;
    let wanted = WantedStart {
        planned: &planned,
        cause,
        // `--trust-quorum` is an option of `xen-drbd-auto start` only.
        trust_quorum: false,
    };
    let inquiry =
        &mut StartInquiry::new(system, &host_state).skipping_absent_hosts(&host_state, &planned);
    let boot_state = autostart_files::boot_state(system, console);
    let check = procedure::check(system, &host_state, wanted, &boot_state, inquiry)?;
    let snapshot = check.snapshot(system);
    let (plan, fleet) = facts::ask_hosts_and_plan(context, &check, &snapshot, args)?;
    let queued = queue_place.map(|place| {
        let silence = SilenceCheck::from_plan(system, &plan, &fleet, &check.host_state.drbd);
        QueuedStart::new(place, silence)
    });
    if let CheckPass::AfterConfirmation(confirmed) = &pass {
        check_confirmed(&plan, confirmed).map_err(|refusal| refusal.failure(domu, &args.dead))?;
    }

    // Warn the operator, and end here if this is a dry run or a confirmation is needed.
    let in_fleet = fleet.domu(domu);
    let peer_snapshots: Vec<_> = in_fleet
        .on_other_answering_hosts()
        .iter()
        .filter_map(|there| there.snapshot)
        .collect();
    let old_data =
        disk_doubts::old_data_doubts(system, &check.host_state, &planned, &peer_snapshots);
    if pass == CheckPass::First {
        print_warnings(context, &us, &in_fleet, &planned, &plan, &old_data);
    }
    if args.dry_run {
        let text = msg!("Dry run: no changes made. {} could be started here.", domu);
        console.print_message(To::Out, &text);
        return Ok(AttemptEnd::Done(Exit::Done));
    }
    let has_unconnected_peer = !plan.forced_resources.is_empty();
    // The operator is asked only if a peer is not connected, and only at a terminal.
    if pass == CheckPass::First && !args.yes && console.is_interactive() && has_unconnected_peer {
        return Ok(AttemptEnd::NeedsConfirmation(plan.dead_hosts));
    }

    let reason = Some(args.reason.trim());
    let context = Context { reason, ..context };
    let checked = CheckedFailover {
        check: &check,
        snapshot: &snapshot,
        plan: &plan,
    };
    let started = start_with_history(context, &session, args, checked, &us, &here, queued)?;
    let before = FactsBeforeStart {
        us: &us,
        cause,
        here: &here,
        snapshot: &snapshot,
        fleet: &fleet,
        in_fleet: &in_fleet,
        planned: &planned,
        plan: &plan,
        old_data: &old_data,
    };
    let reminder = record_and_clean_up(context, &mut session, domu, &before, &started)?;
    print_success(context, &us, domu, &started.warning, reminder);
    // This releases the domU's lock, which `finish_single_failover` takes anew to compare disks.
    drop(session);
    let exit = if cause == StartCause::Failover {
        finish_single_failover(context, &us, domu, &snapshot, &plan)
    } else {
        Exit::Done
    };
    Ok(AttemptEnd::Done(exit))
}

/// Records that the domU runs here, and cleans up after its start. Returns the reminder of what to
/// run when a missing host is back, if anything.
fn record_and_clean_up(
    context: Context<'_>,
    session: &mut Session<'_>,
    domu: &DomuName,
    before: &FactsBeforeStart<'_, '_>,
    started: &StartedDomu,
) -> CommandResult<Option<Message>> {
    let (plan, unrestored) = (before.plan, &started.unrestored);
    reconnect_third_hosts(session, before.snapshot, unrestored);
    // The domU goes on from the old data, so the notes that call it old no longer hold.
    if before.old_data.iter().any(DiskDoubt::is_old_data) {
        abandoned::accept_old_data_on_all_hosts(context, before.in_fleet);
    }
    record_placement(context, before.in_fleet, before.planned, plan);
    // Later starts need not wait for the dead hosts. Pacemaker has its own rules for absent hosts.
    if !before.cause.is_for_cluster() && !plan.forced_resources.is_empty() {
        save_declaration(context, before.us, &declaration_for(domu, plan));
    }
    match &started.entry {
        Some(entry) => update_state_file_at_home(session, before.fleet, entry, unrestored),
        None => update_state_file_away_from_home(session, before.here, plan),
    }
}

/// Starts the domU, and records the attempt in the history. If the start fails, the state entry is
/// put back as `here` has it.
fn start_with_history(
    context: Context<'_>,
    session: &Session<'_>,
    args: &FailoverArgs,
    checked: CheckedFailover<'_>,
    us: &HostName,
    here: &DomuSnapshot,
    queued: Option<QueuedStart<'_>>,
) -> CommandResult<StartedDomu> {
    let (domu, plan) = (&session.domu, checked.plan);
    let mut recording = HistoryRecorder::begin(context, Operation::Failover, domu).with_target(us);
    if let Some(dead) = plan.returns_from.as_ref().or(plan.dead_hosts.first()) {
        recording = recording.with_source(dead);
    }
    let now = Moment::from(context.system.now());
    // At its home, the domU gets the state entry of one that returns. That names the host which had
    // it, until `recover` has removed what is left there.
    let entry = plan
        .returns_from
        .as_ref()
        .map(|host| StateEntry::new(domu, MigrationState::Returning, host, now));
    let StartResult {
        outcome,
        resources_to_restore: unrestored,
        ..
    } = start::start(context, session, args, checked, entry.as_ref(), queued)?;
    let StartOutcome::Started(warning) = outcome else {
        recording.end(Exit::Failed);
        let mut failure = single::not_started(domu, Exit::Failed, outcome.evidence().to_message());
        if let Some(entry) = &entry {
            restore_state_entry(session, here, entry, &unrestored)?;
            if !unrestored.is_empty() {
                failure = failure.with_advice(Advice::recover(domu));
            }
        }
        return Err(failure);
    };

    recording.end(Exit::Done);
    Ok(StartedDomu {
        warning,
        entry,
        unrestored,
    })
}

/// The last steps of `failover DOMU`: declares the hosts dead for other domUs too, and compares the
/// disks with those of connected hosts. `failover ALL` compares them when all its domUs run.
fn finish_single_failover(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    snapshot: &DomuSnapshot,
    plan: &FailoverPlan,
) -> Exit {
    if !plan.forced_resources.is_empty() {
        running::declare_dead_for_other_domus(context, domu, &plan.dead_hosts);
    }
    if snapshot.hosts_to_compare_with().is_empty() {
        return Exit::Done;
    }
    replicas::repair(context, us, domu, RepairScope::Generations)
}

/// The declaration that the plan's hosts are dead, for the forced resources of this domU.
fn declaration_for(domu: &DomuName, plan: &FailoverPlan) -> Declaration {
    Declaration {
        hosts: plan.dead_hosts.clone(),
        disks: plan.forced_resources.clone(),
        domus: vec![domu.clone()],
        disk_owners: plan
            .forced_resources
            .iter()
            .map(|name| (name.clone(), domu.clone()))
            .collect(),
        ..Declaration::default()
    }
}

/// Says that the domU runs, with the `warning` of its start, which may be empty.
fn print_success(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    warning: &Message,
    reminder: Option<Message>,
) {
    let console = context.console;
    if !warning.is_empty() {
        console.print_message(To::Err, &msg!("{}: {}", domu, warning));
    }
    console.print_message(To::Out, &msg!("{} is now running on {}.", domu, us));
    if let Some(reminder) = reminder {
        console.print_message(To::Warning, &reminder);
    }
}

/// Prints what the operator should know before the domU is started.
fn print_warnings(
    context: Context<'_>,
    us: &HostName,
    in_fleet: &Domu<'_>,
    planned: &PlannedStart,
    plan: &FailoverPlan,
    old_data: &[DiskDoubt],
) {
    let (console, domu) = (context.console, &in_fleet.name);
    for warning in &plan.warnings {
        console.print_message(To::Warning, warning);
    }
    for warning in local_disks::warnings(&planned.disks) {
        console.print_message(To::Warning, &warning);
    }
    // These are printed as errors, because `failover ALL` runs this with `--quiet`.
    for doubt in unique(plan.permit.doubts().iter().chain(old_data)) {
        console.print_message(To::Err, &doubt.warning());
    }
    for lost in in_fleet.lost_uplinks(in_fleet.here(), &planned.config.bridges) {
        let text = msg!("Warning: {}: {}", domu, lost.describe(us));
        console.print_with_advice(To::Err, &text, &[lost.advice()], 2);
    }
    if let Some(text) = by_lists::other_disks_warning(in_fleet) {
        console.print_message(To::Err, &text);
    }
    if let Some(origin) = config_copies::notice_about_origin(context, domu, &planned.path) {
        console.print_message(To::Err, &origin);
    }
    if let Some(mark) = in_fleet.stop_mark().filter(|mark| mark.off) {
        console.print_message(
            To::Warning,
            &msg!("Warning: {} was {}", domu, mark.describe()),
        );
    }
}

/// Reconnects the third hosts that an interrupted migration has disconnected. Nothing would do that
/// once the migration's state entry is gone. The disk must not stay StandAlone, because a
/// declaration that a host is dead does not hold for such a disk.
fn reconnect_third_hosts(
    session: &Session<'_>,
    before: &DomuSnapshot,
    unrestored: &[ResourceName],
) {
    let Some(entry) = &before.state_entry else {
        return;
    };
    for disk in DomuOnHost::of(before).disks {
        if disk.is_disconnected_for_move && !unrestored.contains(disk.name()) {
            let restore = Step::here(Action::RestoreOptions(disk.name().clone()));
            if let Err(why) = session.execute(&entry.host, &[restore]) {
                session.context.warn(msg!("Warning: {}", why));
            }
        }
    }
}

/// Records that the domU should run. Unless Pacemaker has started it, also records that it runs
/// on this host now.
fn record_placement(
    context: Context<'_>,
    domu: &Domu<'_>,
    planned: &PlannedStart,
    plan: &FailoverPlan,
) {
    let us = domu.here().host;
    // The mark that the domU was started comes first. If the file with the domU's notes is damaged,
    // only writing a mark replaces it.
    let order = placement::stop_or_start_order(context, us);
    placement::record(context, domu, PlacementEvent::Started(&order));
    if plan.permit.cause().is_for_cluster() {
        return;
    }
    // After a forced promotion the home counts as lost even if it answers: it may have lost its
    // disk.
    let home = domu.home().filter(|_| !plan.forced_resources.is_empty());
    let lost: Vec<HostName> = plan.dead_hosts.iter().chain(home).cloned().collect();
    // These warnings must get past the `--quiet` of `failover ALL`.
    let as_error = |_, line: &str| context.console.say(To::Err, line);
    let context = Context {
        console: &RedirectedConsole::new(context.console, &as_error),
        ..context
    };
    let event = PlacementEvent::RunsOn {
        host: us,
        lost_hosts: &lost,
    };
    placement::record(context, domu, event);
    if planned.disks.iter().any(DiskSnapshot::is_local) {
        placement::record(context, domu, PlacementEvent::RunsOnLocalDisks);
    }
}

fn print_already_running(context: Context<'_>, here: &DomuSnapshot) {
    let text = msg!("{} is already running on {}.", here.domu, here.host);
    context.console.print_message(To::Out, &text);
    if let Some(entry) = &here.state_entry
        && entry.state != MigrationState::Visiting
    {
        context
            .console
            .print_message(To::Err, &recover_reminder(entry));
    }
}

fn recover_reminder(entry: &StateEntry) -> Message {
    msg!(
        "When {} is back: {}",
        entry.host,
        OwnCommand::Recover(&entry.domu)
    )
}

/// A more helpful failure for a domU that has no config or disk here: it names a host that can
/// start the domU. `None` if no such host is found, or if the domU has a domain on any host.
fn failure_if_startable_elsewhere(context: Context<'_>, name: &DomuName) -> Option<Failure> {
    let fleet = fleet::ask_all(context, std::slice::from_ref(name)).ok()?;
    let domu = fleet.domu(name);
    if domu.hosts.iter().any(|on_host| !on_host.domains.is_empty()) {
        return None;
    }
    let other_hosts = domu.on_other_answering_hosts();
    let host = other_hosts.iter().find(|there| there.can_start())?.host;
    let text = msg!("{} cannot start here, but {} has its disks.", name, host);
    let advice = OwnCommand::failover(name).as_fix().on(host);
    Some(Failure::new(Exit::Usage, text).with_advice(advice))
}

/// The state entry of a domU at its home while `recover` has something left to do.
fn cleanup_entry(entry: &StateEntry, unrestored: &[ResourceName]) -> StateEntry {
    StateEntry {
        state: MigrationState::Here,
        resources_to_restore: unrestored.to_vec(),
        ..entry.clone()
    }
}

/// Restores the domU's state entry after a start that failed.
fn restore_state_entry(
    session: &Session<'_>,
    before: &DomuSnapshot,
    entry: &StateEntry,
    unrestored: &[ResourceName],
) -> CommandResult<()> {
    let action = match before.state_entry.clone() {
        None if unrestored.is_empty() => Action::RemoveStateEntry,
        None => Action::WriteStateEntry(cleanup_entry(entry, unrestored)),
        Some(state_entry) if unrestored.is_empty() => Action::WriteStateEntry(state_entry),
        Some(state_entry) => Action::WriteStateEntry(StateEntry {
            resources_to_restore: unrestored.to_vec(),
            ..state_entry
        }),
    };
    start::update_state_entry(session, entry, action)
}

/// Updates the state file of the domU's home after the start. If the host that had the domU does
/// not answer, or options are still to be restored, the entry stays. The reminder to run `recover`
/// is returned then.
fn update_state_file_at_home(
    session: &mut Session<'_>,
    fleet: &Fleet,
    entry: &StateEntry,
    unrestored: &[ResourceName],
) -> CommandResult<Option<Message>> {
    if remove_visitor_entries_on_peers(session, fleet, entry) && unrestored.is_empty() {
        start::update_state_entry(session, entry, Action::RemoveStateEntry)?;
        return Ok(None);
    }
    start::update_state_entry(
        session,
        entry,
        Action::WriteStateEntry(cleanup_entry(entry, unrestored)),
    )?;
    Ok(Some(recover_reminder(entry)))
}

/// Updates the state file after a start on a host that is not the domU's home. That ends an
/// interrupted migration to or from this host, which only a failover can do if the other host is
/// dead. Returns the reminder to run `rebalance`, if the start went ahead without a dead host.
fn update_state_file_away_from_home(
    session: &Session<'_>,
    before: &DomuSnapshot,
    plan: &FailoverPlan,
) -> CommandResult<Option<Message>> {
    if let Some(entry) = &before.state_entry {
        match entry.state {
            // It was passed on from here, and is back.
            MigrationState::Passed => {
                start::update_state_entry(
                    session,
                    entry,
                    Action::WriteStateEntry(entry.as_visiting_again()),
                )?;
            }
            // Whichever way it was migrating, it has ended up here.
            MigrationState::Arriving | MigrationState::Leaving => {
                start::update_state_entry(session, entry, Action::RecordArrival)?;
            }
            // Only the cleanup is left, and the other host will not answer for it.
            MigrationState::Here | MigrationState::Visiting
                if entry.is_unfinished() && has_host(&plan.dead_hosts, &entry.host) =>
            {
                let now = Moment::from(session.context.system.now());
                for step in cleanup::steps_without_peer(before, entry, now) {
                    start::update_state_entry(session, entry, step.action)?;
                }
            }
            // The entry is right, or its other host is not dead and can take part in `recover`.
            MigrationState::Here | MigrationState::Visiting => {}
            // These are a home's states. A host that asks back a domU which it had passed on has
            // `Returning` too, and that entry stays as it is.
            MigrationState::Away | MigrationState::Returning => {}
        }
    }
    if plan.forced_resources.is_empty() || plan.dead_hosts.is_empty() {
        return Ok(None);
    }
    let dead = join(&plan.dead_hosts, ", ");
    Ok(Some(msg!(
        "When {} is back: {}",
        dead,
        OwnCommand::Rebalance
    )))
}

/// Removes the entry of the domU on every host that answers and still has it as a visitor from
/// here. Returns whether the host of `entry` answers and has no such entry any more.
fn remove_visitor_entries_on_peers(
    session: &mut Session<'_>,
    fleet: &Fleet,
    entry: &StateEntry,
) -> bool {
    let us = &fleet.here.host;
    let mut is_entry_host_clean = false;
    let in_fleet = fleet.domu(&entry.domu);
    for there in in_fleet.on_other_answering_hosts() {
        // A visitor is ours if the entry names this host, or has it as the domU's home.
        let is_our_visitor = there.state_entry.is_some_and(|state_entry| {
            matches!(
                state_entry.state,
                MigrationState::Visiting | MigrationState::Passed
            ) && (state_entry.host.same_host(us) || state_entry.home_for(there.host).same_host(us))
        });
        if is_our_visitor {
            session.connect_peer(there.host);
            // This action also removes the entry of a visit.
            let steps = [Step::there(Action::CancelIncoming)];
            if let Err(why) = session.execute(there.host, &steps) {
                session.context.err(msg!("  failed: {}", why));
                continue;
            }
        }
        is_entry_host_clean |= there.host.same_host(&entry.host);
    }
    is_entry_host_clean
}
