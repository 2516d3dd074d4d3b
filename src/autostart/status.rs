//! `xen-drbd-auto status` and `explain`: show what was decided about each domU since the boot, and
//! why.
//!
//! Both read the boot state, in which each round saves its decisions. A saved decision can be out
//! of date, because the daemon stops checking a domU once its result is final. So [`changes`]
//! decides again, without acting, and the present state is shown where it differs.

use crate::core::advice::{Advice, Note};
use crate::core::autostart::boot_state::{BootState, DecisionEntry, DomuDecisions, StartOutcome};
use crate::core::command::OwnCommand;
use crate::core::diagnostic::Diagnostic;
use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::fleet::DomuState;
use crate::core::message::{Message, ToMessage};
use crate::core::names::DomuName;
use crate::core::names::join;
use crate::core::similar::did_you_mean;
use crate::core::snapshot::DiskSnapshot;
use crate::core::start::Decision;
use crate::core::start::how_to_start::{DownDomu, WhyDown, how_to_start};
use crate::core::start::{PeerAnswers, StartCause};
use crate::core::status_file::Moment;
use crate::core::storage::is_shared_only;
use crate::core::table_cell::TableCell;
use crate::fleet;
use crate::fleet::LocalStatus;
use crate::host::context::Context;
use crate::host::observe::conflicts::ConflictingServices;
use crate::host::observe::inspect;
use crate::host::start_facts::WantedStart;
use crate::host::store::autostart_files::{self, FOLDER, PlannedStart};
use crate::host::store::maintenance;
use crate::messages::layout;
use crate::msg;
use crate::start::inquiry::StartInquiry;
use crate::system::{LockHolder, LockHolderState, System, To};
use serde_json::json;
use std::collections::BTreeMap;
use std::path::Path;

/// How many seconds after its planned check the daemon counts as not responding. A check can take
/// some seconds on a busy host.
const LATE_AFTER_SECONDS: u64 = 60;

// The exit codes of `status`, after those of the LSB for init scripts.
const EXIT_OK: i32 = 0;
const EXIT_DEAD: i32 = 1;
const EXIT_NOT_RUNNING: i32 = 3;
const EXIT_UNKNOWN: i32 = 4;

/// Shows one line for each domU, and the daemon. The exit codes are those of the LSB for `status`.
pub(crate) fn status(context: Context<'_>, as_json: bool, colors: bool) -> CommandResult<i32> {
    let (system, console) = (context.system, context.console);
    let mut input = StatusInput::inspect(system);
    drop_returned_takeovers(context, &mut input.boot_state);
    let other_starters = ConflictingServices::inspect(system);
    // The JSON has only the saved decisions.
    let changed = if as_json {
        BTreeMap::new()
    } else {
        changes(context, &input, |_| true).unwrap_or_default()
    };
    let DaemonReport { code, text, fix } = input.daemon_report(context, &changed);
    if as_json {
        console.say(
            To::Machine,
            &input.json(system, &other_starters).to_string(),
        );
        return Ok(code);
    }
    let mut advice = input.print_domus(context, &changed, colors);
    if let Some(mark) = maintenance::description(system) {
        console.print_message(To::Err, &msg!("This host is {}.", mark));
    }
    for why in &input.read_errors {
        console.print_message(To::Err, &Message::plain(why));
    }
    console.print_message(To::Out, &text);
    advice.extend(fix.map(Advice::Fix));
    advice.dedup();
    for advice in &advice {
        console.say(To::Err, &console.language().text(&advice.to_message()));
    }
    warn_of_other_starters(context, &input.boot_state, &other_starters);
    Ok(code)
}

/// Leaves out the domUs that were taken over and have left since. They stay in the boot state until
/// the next round.
fn drop_returned_takeovers(context: Context<'_>, boot_state: &mut BootState) {
    let system = context.system;
    if boot_state.has_taken_over_domus()
        && let Ok(host_state) = inspect::host_state(system, context.toolstack)
        && let Ok(configs) = autostart_files::configs(system, &host_state)
    {
        let files = configs.iter().map(|(file, _)| file).collect();
        boot_state.forget_returned_takeovers(&files);
    }
}

/// Warns of other services that would start the same domUs.
pub(crate) fn warn_of_other_starters(
    context: Context<'_>,
    boot_state: &BootState,
    other_starters: &ConflictingServices,
) {
    for (file, decisions) in &boot_state.domus {
        warn_of_other_starters_of(context, file, decisions, other_starters);
    }
    for note in other_starters.notes_for_all_domus() {
        print_warning(context, "WARNING", note);
    }
}

fn warn_of_other_starters_of(
    context: Context<'_>,
    file: &str,
    decisions: &DomuDecisions,
    other_starters: &ConflictingServices,
) {
    for note in other_starters.notes_for_domu(context.system, file, decisions.domu.as_deref()) {
        print_warning(context, decisions.name(file), &note);
    }
}

fn print_warning(context: Context<'_>, about: &str, note: &Note) {
    let what = msg!("{}: {}", about, note.what);
    let console = context.console;
    console.print_with_advice(To::Err, &what, note.advice.as_slice(), about.len() + 2);
}

/// A domU that nobody checks any more, and that was migrated, shut down or started since its last
/// check.
struct ChangedDomu {
    domu: DomuName,
    decision: Decision,
    /// The domU's state, as in `xen-migrate status`.
    state: DomuState,
    runs_here: bool,
}

type ChangesByFile = BTreeMap<String, ChangedDomu>;

/// The domUs whose state has changed since their last check, by config file. Those that wait are
/// left out while the daemon checks them. `is_wanted` selects among the files. `None`: this host
/// could not be inspected.
fn changes(
    context: Context<'_>,
    input: &StatusInput,
    is_wanted: impl Fn(&str) -> bool,
) -> Option<ChangesByFile> {
    let (system, boot_state) = (context.system, &input.boot_state);
    if boot_state.domus.is_empty() {
        return Some(BTreeMap::new());
    }
    let is_somebody_checking = input.daemon.is_some() || input.round_holder.is_some();
    let host_state = inspect::host_state(system, context.toolstack).ok()?;
    let mut inquiry = StartInquiry::new(system, &host_state);
    let mut changed = Vec::new();
    for (file, planned) in autostart_files::configs(system, &host_state).ok()? {
        // A comparison needs a saved decision, and a config from which to decide again.
        let (Some(last), Ok(planned)) = (boot_state.last_entry(&file), planned) else {
            continue;
        };
        let is_still_checked = is_somebody_checking && !last.is_final();
        if !is_wanted(&file) || is_still_checked {
            continue;
        }
        let wanted = WantedStart::with_saved_trust_quorum(&planned, StartCause::Boot, boot_state);
        let mut decision =
            wanted.preview_decision(system, &host_state, boot_state, &PeerAnswers::default());
        if needs_other_hosts(&planned, last, &decision) {
            let answers = inquiry.ask(system, &host_state, &planned);
            decision = wanted.preview_decision(system, &host_state, boot_state, &answers);
        }
        if !still_holds(last, &decision) {
            changed.push((file, planned.domu, decision));
        }
    }
    // Without any name, `LocalStatus` would inspect all domUs.
    if changed.is_empty() {
        return Some(BTreeMap::new());
    }
    let names: Vec<DomuName> = changed.iter().map(|(_, name, _)| name.clone()).collect();
    let status = LocalStatus::of(context, host_state, &names).ok()?;
    let mut changes = BTreeMap::new();
    // `status` has the domUs in the order of `names`.
    for ((file, _, decision), domu) in changed.into_iter().zip(status.domus()) {
        let change = ChangedDomu {
            domu: domu.name.clone(),
            decision,
            state: domu.state(),
            runs_here: domu.here().running_domain().is_some(),
        };
        changes.insert(file, change);
    }
    Some(changes)
}

/// Whether the decision that this host has made `alone` may change with the answers of the others.
fn needs_other_hosts(planned: &PlannedStart, last: &DecisionEntry, alone: &Decision) -> bool {
    // The roles of a shared resource do not show where a domU runs.
    if is_shared_only(&planned.disks) && !matches!(alone, Decision::Exists(_)) {
        return true;
    }
    // Only the others can tell whether a faulty config still names the wrong disks, and which host
    // has the right data of a disk outside DRBD. Either would prevent a start.
    let was_fault = matches!(last.outcome, StartOutcome::Decided(Decision::Fault(_)));
    let has_local_disk = planned.disks.iter().any(DiskSnapshot::is_local);
    matches!(alone, Decision::Claim(_)) && (was_fault || has_local_disk)
}

/// Whether a decision that is made now says the same as the last one in the boot state.
fn still_holds(last: &DecisionEntry, now: &Decision) -> bool {
    let decided = StartOutcome::Decided(now.clone());
    match (&last.outcome, now) {
        // It was started, and is still here.
        (StartOutcome::Started(_) | StartOutcome::Forced(_), Decision::Exists(evidence)) => {
            evidence.is_healthy
        }
        // Compare these in full, because their evidence names the host that has the domU.
        (outcome, Decision::Ignored(_) | Decision::Migrated(_)) => *outcome == decided,
        // A final result holds while the column STATE is the same, even if its evidence differs.
        (outcome, _) if last.is_final() => outcome.state_cell() == decided.state_cell(),
        (outcome, _) => *outcome == decided,
    }
}

/// The present state of a domU and the reason for it, for `status` and `explain`.
struct CurrentStatus {
    /// The column STATE.
    state: TableCell,
    diagnostic: Diagnostic,
}

impl CurrentStatus {
    /// The status according to a result in the boot state. No reason is shown for a domU that runs
    /// here.
    fn of(name: &str, result: &StartOutcome) -> CurrentStatus {
        let mut diagnostic = result.diagnostic(name);
        if result.runs_here_unforced() {
            diagnostic.note = Note::default();
        }
        CurrentStatus {
            state: result.state_cell(),
            diagnostic,
        }
    }

    /// The status of a domU that has changed since its last check.
    fn of_changed(change: &ChangedDomu) -> CurrentStatus {
        let result = StartOutcome::Decided(change.decision.clone());
        let mut status = CurrentStatus::of(change.domu.as_str(), &result);
        // `Claim` and `Wait` would be shown as "waiting", but nobody waits for this domU any more.
        // So they get the state of `xen-migrate status`.
        match (&change.decision, &change.state) {
            // It is down, and could be started.
            (Decision::Claim(_), state) => {
                let start = how_to_start(DownDomu::on_this_host(
                    &change.domu,
                    WhyDown::MaybeOnPurpose,
                ));
                status.diagnostic.note = Note::new(Message::default(), [start]);
                status.state = state.cell();
            }
            // This table is about this host, so these two states also say that it is not here.
            (Decision::Wait(_), DomuState::Unknown) => status.state.text = msg!("not here"),
            (Decision::Wait(_), DomuState::Running) if !change.runs_here => {
                status.state.text = msg!("running on peer");
            }
            (Decision::Wait(_), state) => status.state = state.cell(),
            (
                Decision::Fault(_)
                | Decision::Exists(_)
                | Decision::Migrated(_)
                | Decision::Ignored(_),
                _,
            ) => {}
        }
        status
    }
}

/// The first line of a reason. The further lines of a config error show the place in the file, and
/// are left to `explain`.
fn first_line(context: Context<'_>, reason: &Message) -> TableCell {
    let text = context.console.language().text(reason);
    TableCell::plain(text.lines().next().unwrap_or_default())
}

/// What `status` says about the daemon.
struct DaemonReport {
    /// The exit code of `status`.
    code: i32,
    text: Message,
    /// The command that gets the daemon to work again.
    fix: Option<String>,
}

impl DaemonReport {
    fn new(code: i32, text: Message, fix: Option<String>) -> DaemonReport {
        DaemonReport { code, text, fix }
    }
}

/// The boot state, and the processes that work on it.
struct StatusInput {
    boot_state: BootState,
    /// The process that holds the daemon's lock.
    daemon: Option<LockHolder>,
    /// The process that holds the lock for a round.
    round_holder: Option<LockHolder>,
    /// When the daemon should have checked, if it is late.
    missed_check: Option<Moment>,
    read_errors: Vec<String>,
}

impl StatusInput {
    fn inspect(system: &dyn System) -> StatusInput {
        let mut read_errors = Vec::new();
        let boot_state = autostart_files::try_boot_state(system).unwrap_or_else(|why| {
            read_errors.push(why);
            BootState::default()
        });
        let mut holder = |name| {
            let holder = system.lock_holder(name);
            let unknown = holder
                .iter()
                .filter(|who| who.state == LockHolderState::Unknown);
            read_errors.extend(unknown.map(|who| format!("cannot read the lock {name}: {who}")));
            holder
        };
        let daemon = holder(autostart_files::DAEMON);
        let round_holder = holder(autostart_files::ROUND_LOCK);
        let now = Moment::from(system.now());
        let round_state = round_holder.as_ref().map(|who| who.state);
        let missed_check = boot_state
            .next_check
            .filter(|due| daemon.is_some() && is_late(*due, now, round_state));
        StatusInput {
            boot_state,
            daemon,
            round_holder,
            missed_check,
            read_errors,
        }
    }

    fn json(&self, system: &dyn System, other_starters: &ConflictingServices) -> serde_json::Value {
        let (boot_state, daemon) = (&self.boot_state, &self.daemon);
        let domu = |(file, domu): (&String, &DomuDecisions)| {
            let last = domu.entries.last();
            json!({
                "file": file,
                "domu": domu.domu,
                "decision": last.map(|e| e.outcome.json_name()),
                "evidence": last.map(|e| e.outcome.evidence()),
                "since": last.map(|e| e.since.to_string()),
                "looked": last.map(|e| e.until.to_string()),
                "times": last.map(|e| e.times),
                "well": last.is_some_and(|e| e.outcome.is_healthy()),
                "notes": other_starters.notes_for_domu(system, file, domu.domu.as_deref()),
            })
        };
        json!({
            "version": 1,
            "daemon": daemon,
            "late": self.missed_check.is_some(),
            "next_look": boot_state.next_check.filter(|_| daemon.is_some()).map(|m| m.to_string()),
            "stopped": boot_state.daemon_stopped_at.filter(|_| daemon.is_none()).map(|m| m.to_string()),
            "guarded": boot_state.options_to_restore.keys().map(|r| r.as_str()).collect::<Vec<_>>(),
            "domus": boot_state.domus.iter().map(domu).collect::<Vec<_>>(),
            "notes": other_starters.notes_for_all_domus(),
            "unseen": self.read_errors,
        })
    }

    /// Prints the table of domUs, and returns the advice about them.
    fn print_domus(
        &self,
        context: Context<'_>,
        changed: &ChangesByFile,
        colors: bool,
    ) -> Vec<Advice> {
        let heads = [msg!("DOMU"), msg!("STATE"), msg!("SINCE"), msg!("REASON")];
        let mut rows = vec![heads.map(TableCell::plain).to_vec()];
        let mut advice = Vec::new();
        for (file, domu) in &self.boot_state.domus {
            let Some(last) = domu.entries.last() else {
                continue;
            };
            let name = domu.name(file);
            let (status, since) = match changed.get(file) {
                Some(change) => (CurrentStatus::of_changed(change), "-".to_string()),
                None => (
                    CurrentStatus::of(name, &last.outcome),
                    context.console.format_time(result_began_at(last)),
                ),
            };
            let Diagnostic { subject, note, .. } = status.diagnostic;
            rows.push(vec![
                TableCell::plain(subject),
                status.state,
                TableCell::plain(since),
                first_line(context, &note.what),
            ]);
            advice.extend(note.advice);
        }
        if rows.len() > 1 {
            let ends_in_text = true;
            context.console.print_table(&rows, colors, ends_in_text);
            context.console.say(To::Out, "");
        }
        advice
    }

    /// The state of the daemon. After any read error, the exit code is that for "unknown".
    fn daemon_report(&self, context: Context<'_>, changed: &ChangesByFile) -> DaemonReport {
        let mut report = match &self.daemon {
            Some(daemon) if daemon.state != LockHolderState::Unknown => {
                self.report_with_daemon(context, daemon)
            }
            _ => self.report_without_daemon(context, changed),
        };
        if !self.read_errors.is_empty() {
            report.code = EXIT_UNKNOWN;
        }
        report
    }

    /// The report if the daemon's process exists.
    fn report_with_daemon(&self, context: Context<'_>, daemon: &LockHolder) -> DaemonReport {
        let boot_state = &self.boot_state;
        let pid = daemon.pid.unwrap_or_default();
        if daemon.state == LockHolderState::Suspended {
            let text = msg!("daemon: suspended (pid {})", pid);
            let code = if self.missed_check.is_some() {
                EXIT_DEAD
            } else {
                EXIT_OK
            };
            return DaemonReport::new(code, text, Some(format!("kill -CONT {pid}")));
        }
        if let Some(due) = self.missed_check {
            let text = msg!(
                "daemon: not responding since {}",
                context.console.format_time(due)
            );
            let restart = OwnCommand::Autostart("restart").to_string();
            return DaemonReport::new(EXIT_DEAD, text, Some(restart));
        }
        let text = match boot_state.next_check {
            None => msg!(
                "daemon: waiting for {} (pid {}), checking now",
                boot_state.describe_pending_work(),
                pid
            ),
            Some(at) => msg!(
                "daemon: waiting for {} (pid {}), next check {}",
                boot_state.describe_pending_work(),
                pid,
                context.console.format_time(at)
            ),
        };
        DaemonReport::new(EXIT_OK, text, None)
    }

    /// The report if no daemon is known to exist: whether there should be one.
    fn report_without_daemon(&self, context: Context<'_>, changed: &ChangesByFile) -> DaemonReport {
        let boot_state = &self.boot_state;
        let start = Some(OwnCommand::Autostart("start").to_string());
        // Without the boot state and the locks, that cannot be told.
        if !self.read_errors.is_empty() {
            return DaemonReport::new(EXIT_UNKNOWN, msg!("daemon: unknown"), start);
        }
        // A `start` is running its round. It may take minutes, and starts a daemon at its end if
        // that is needed.
        if let Some(who) = &self.round_holder {
            return DaemonReport::new(EXIT_OK, msg!("starting domUs now: {}", who), None);
        }
        if !has_run_since_boot(boot_state) {
            return match autostart_files::config_file_names(context.system) {
                Ok(files) if files.is_empty() => {
                    let text = msg!("No domU to start at boot: {} is empty.", FOLDER);
                    DaemonReport::new(EXIT_NOT_RUNNING, text, None)
                }
                _ => DaemonReport::new(EXIT_NOT_RUNNING, msg!("Not run since boot."), start),
            };
        }
        if !boot_state.has_pending_work() {
            return DaemonReport::new(EXIT_OK, self.finished_message(changed), None);
        }
        // Work is left, so the daemon has crashed unless an admin has stopped it.
        match boot_state.daemon_stopped_at {
            Some(at) => {
                let text = msg!("daemon: stopped at {}", context.console.format_time(at));
                DaemonReport::new(EXIT_NOT_RUNNING, text, start)
            }
            None => {
                let text = msg!(
                    "daemon: CRASHED, still waiting for {}",
                    boot_state.describe_pending_work()
                );
                DaemonReport::new(EXIT_DEAD, text, start)
            }
        }
    }

    /// The line for a daemon that has finished, with the domUs that need an admin.
    fn finished_message(&self, changed: &ChangesByFile) -> Message {
        let is_well = |file: &String, domu: &DomuDecisions| match changed
            .get(file)
            .map(|change| &change.decision)
        {
            // It is not here. That may be on purpose, as it has changed since its last check.
            Some(Decision::Claim(_) | Decision::Wait(_)) => true,
            Some(now) => now.is_healthy(),
            None => domu.entries.last().is_none_or(|e| e.outcome.is_healthy()),
        };
        let domus = self
            .boot_state
            .domus
            .iter()
            .filter(|(file, domu)| !is_well(file, domu));
        let domus = join(domus.map(|(file, domu)| domu.name(file)), ", ");
        if domus.is_empty() {
            msg!("daemon: finished (daemon gone, nothing left to wait for)")
        } else {
            msg!("daemon: finished; manual action needed for: {}", domus)
        }
    }
}

/// Whether a round has written the boot state. Until then, its version is 0.
fn has_run_since_boot(boot_state: &BootState) -> bool {
    boot_state.version > 0
}

/// When an entry's result began. For a start this is the last time in the entry, because an entry
/// that an older release wrote may cover two consecutive starts.
fn result_began_at(entry: &DecisionEntry) -> Moment {
    match entry.outcome {
        StartOutcome::Started(_) | StartOutcome::Forced(_) => entry.until,
        _ => entry.since,
    }
}

/// Whether the daemon has missed its planned check. A round that creates many domUs may take long,
/// so that does not count while a round is running, unless its process is suspended (SIGSTOP).
fn is_late(due: Moment, now: Moment, round: Option<LockHolderState>) -> bool {
    now.0.saturating_sub(due.0) > LATE_AFTER_SECONDS
        && round.is_none_or(|state| state == LockHolderState::Suspended)
}

/// Shows every decision about one domU.
pub(crate) fn explain(context: Context<'_>, domu: &DomuName) -> CommandResult<i32> {
    let system = context.system;
    let boot_state = autostart_files::boot_state(system, context.console);
    let Some((file, decisions)) = find_decisions(&boot_state, domu) else {
        return Err(no_decisions_failure(context, &boot_state, domu));
    };
    // For a domU that was taken over, `file` is an absolute path, which `join` leaves as it is.
    let path = Path::new(FOLDER).join(file).display().to_string();
    context
        .console
        .print_message(To::Out, &msg!("{} ({})", domu, path));
    for entry in &decisions.entries {
        context.console.say(To::Out, &decision_line(context, entry));
    }
    // Print only the advice for the present state, and not that of earlier decisions.
    let input = StatusInput::inspect(system);
    let changed = changes(context, &input, |other| other == file).unwrap_or_default();
    let now = match changed.get(file) {
        Some(change) => Some(CurrentStatus::of_changed(change)),
        None => decisions
            .entries
            .last()
            .map(|last| CurrentStatus::of(domu.as_str(), &last.outcome)),
    };
    for advice in now.into_iter().flat_map(|now| now.diagnostic.note.advice) {
        let advice = context.console.language().text(&advice.to_message());
        context.console.say(To::Out, &format!("  {advice}"));
    }
    if let Some(at) = boot_state.next_check
        && decisions.is_waiting()
        && system.lock_holder(autostart_files::DAEMON).is_some()
    {
        let at = context.console.format_time(at);
        let text = msg!("Next check: {}, or when DRBD changes", at);
        context.console.print_message(To::Out, &text);
    }
    warn_of_other_starters_of(
        context,
        file,
        decisions,
        &ConflictingServices::inspect(system),
    );
    Ok(0)
}

/// The config file of a domU and the decisions about it. If no domU has this name, it is taken for
/// the name of a config file, with or without its extension.
fn find_decisions<'a>(
    boot_state: &'a BootState,
    domu: &DomuName,
) -> Option<(&'a String, &'a DomuDecisions)> {
    let domus = &boot_state.domus;
    let is_named = |decisions: &DomuDecisions| decisions.domu.as_deref() == Some(domu.as_str());
    let by_name = domus.iter().find(|(_, decisions)| is_named(decisions));
    let is_its_file = |file: &str| {
        let stem = file.rsplit_once('.').map_or(file, |(stem, _)| stem);
        [file, stem].contains(&domu.as_str())
    };
    by_name.or_else(|| domus.iter().find(|(file, _)| is_its_file(file)))
}

/// The error of `explain` for a domU that the boot state does not have.
fn no_decisions_failure(context: Context<'_>, boot_state: &BootState, domu: &DomuName) -> Failure {
    let files = context.system.list(Path::new(FOLDER)).unwrap_or_default();
    if has_run_since_boot(boot_state) && files.iter().any(|file| *file == format!("{domu}.cfg")) {
        let text = msg!("{} has not been looked at since boot", domu);
        let start = OwnCommand::Autostart("start").as_fix();
        return Failure::new(Exit::Usage, text).with_advice(start);
    }
    if let Some(note) = fleet::redirect_to_right_host(context, domu) {
        return Failure::of_note(Exit::Usage, note);
    }
    let note: Note = if has_run_since_boot(boot_state) {
        msg!("no config for {} in {}", domu, FOLDER).into()
    } else {
        Note::new(
            msg!("not run since boot"),
            [OwnCommand::Autostart("start").as_fix()],
        )
    };
    let names: Vec<&str> = boot_state
        .domus
        .iter()
        .map(|(file, decisions)| decisions.name(file))
        .collect();
    let find = OwnCommand::Where(domu).as_see();
    let advice = did_you_mean(domu.as_str(), &names).unwrap_or(find);
    Failure::of_note(Exit::Usage, note).with_advice(advice)
}

/// Formats one decision for `explain`. The further lines of a config error show the place in the
/// file, so they are not shortened.
fn decision_line(context: Context<'_>, entry: &DecisionEntry) -> String {
    let language = context.console.language();
    let evidence = language.text(&entry.outcome.evidence().what);
    let (first, rest) = evidence.split_at(evidence.find('\n').unwrap_or(evidence.len()));
    let times = match entry.times {
        1 => String::new(),
        n => format!("  (×{n})"),
    };
    let state = language.text(&entry.outcome.state_cell().text);
    let since = context.console.format_time(entry.since);
    let head = format!("  {since}  {state:15}  ");
    let first = layout::wrap_last_cell(&format!("{first}{times}"), head.chars().count());
    format!("{head}{first}{rest}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_daemon_is_late_unless_a_round_is_running() {
        let (running, suspended) = (
            Some(LockHolderState::Running),
            Some(LockHolderState::Suspended),
        );
        for (now, round, late) in [
            (1000 + LATE_AFTER_SECONDS, None, false),
            (1000 + LATE_AFTER_SECONDS + 1, None, true),
            (9000, running, false),
            (9000, suspended, true),
            (1000, suspended, false),
            (0, None, false),
        ] {
            assert_eq!(
                is_late(Moment(1000), Moment(now), round),
                late,
                "{now} {round:?}"
            );
        }
    }
}
