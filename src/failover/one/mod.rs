//! The failover of one domU: makes the checks, has the operator confirm that its host is off,
//! starts the domU, and records that it runs here.
//!
//! It runs for `failover DOMU`, for each domU of a `failover ALL`, and for Pacemaker after fencing.
//! The [`StartCause`] tells these apart: it is `Failover`, `FailoverAll` or `Fenced`.
//!
//! This file has the order of the steps. `facts.rs` makes the checks, and `start.rs` the start.
//! Of the submodules, `output` prints, `records` saves where the domU runs and which hosts are
//! dead, and `state_file` updates the domU's state entries.

mod output;
mod records;
mod state_file;

use super::declaration;
use super::facts::{self, CheckedFailover};
use super::queue::{QueuePlace, QueuedStart};
use super::running;
use super::silence::SilenceCheck;
use super::start;
use super::tell_cluster;
use crate::core::autostart::boot_state::StartOutcome;
use crate::core::failover::{
    FailoverPlan, FailoverRefusal, LocalDomains, check_confirmed, check_local_domains,
};
use crate::core::fleet::DomuOnHost;
use crate::core::snapshot::DomuSnapshot;
use crate::core::start::StartCause;
use crate::core::stored::history::Operation;
use crate::core::stored::status_file::{MigrationState, Moment, StateEntry};
use crate::core::words::advice::Advice;
use crate::core::words::command::OwnCommand;
use crate::core::words::exit::{CommandResult, Exit, Failure};
use crate::core::words::message::{Message, ToMessage};
use crate::core::words::names::{DomuName, HostName, ResourceName};
use crate::failover::job::{Job, Voucher, Work};
use crate::fleet;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::observe::inspect::HostState;
use crate::host::peers::signs_of_life::inspect_host;
use crate::host::store::autostart_files::PlannedStart;
use crate::host::store::history::HistoryRecorder;
use crate::migration::replicas::{self, RepairScope};
use crate::migration::session::Session;
use crate::msg;
use crate::standby;
use crate::start::better_replica;
use crate::start::procedure::StartResult;
use crate::start::single;

/// Whether the checks are made before or after the operator's confirmation.
#[derive(PartialEq, Eq)]
enum CheckPass {
    First,
    /// The operator has said yes to this plan.
    AfterConfirmation(Box<FailoverPlan>),
}

/// How one pass through the checks has ended.
enum AttemptEnd {
    Done(Exit),
    AlreadyRunning,
    /// All checks have passed, and the operator has to be asked this about the plan.
    NeedsConfirmation(Message, Box<FailoverPlan>),
}

/// What a successful start leaves to report and to clean up.
struct StartedDomu {
    /// The state entry that was written for the start. `None`: this host is not the domU's home.
    entry_at_home: Option<StateEntry>,
    /// The resources whose DRBD options still differ from drbd.conf, which is left to `recover`.
    unrestored: Vec<ResourceName>,
}

/// Fails one domU over. No lock is held while the operator answers, so all checks are repeated
/// afterwards.
pub(super) fn run(context: Context<'_>, domu: &DomuName, job: &Job) -> CommandResult {
    let mut end = attempt_failover(context, domu, job, CheckPass::First)?;
    // There is nothing to start, but the operator may still declare the domU's absent hosts dead.
    if matches!(end, AttemptEnd::AlreadyRunning) && job.start_cause() == StartCause::Failover {
        return declaration::declare_dead_for_running_domu(context, job, domu);
    }
    if let AttemptEnd::NeedsConfirmation(question, plan) = end {
        context.confirm(&question)?;
        let pass = CheckPass::AfterConfirmation(plan);
        end = attempt_failover(context, domu, job, pass)?;
    }
    Ok(match end {
        AttemptEnd::Done(exit) => exit,
        // `NeedsConfirmation` does not get here, because only the first pass asks for it.
        AttemptEnd::AlreadyRunning | AttemptEnd::NeedsConfirmation(..) => Exit::Done,
    })
}

/// Makes all checks, starts the domU and records that. The first pass ends after the checks if the
/// operator has to confirm.
fn attempt_failover(
    context: Context<'_>,
    domu: &DomuName,
    job: &Job,
    pass: CheckPass,
) -> CommandResult<AttemptEnd> {
    let (system, cause) = (context.system, job.start_cause());
    // In a `failover ALL`, a queue keeps the order in which the domUs start.
    let queue_place = match &job.work {
        Work::DomuOfAll { after, .. } => Some(QueuePlace::join(context, domu, after)),
        _ => None,
    };
    let us = hostname::host(system)?;
    let mut session = Session::start(context, &us, domu, &format!("xen-migrate failover {domu}"))?;

    // Check the domains on this host. The domU's disks are not known until its config is found.
    let mut host_state = inspect_host(context)?;
    let first_snapshot = host_state.minimal_snapshot(system, domu, &[]);
    let domains =
        check_local_domains(&first_snapshot).map_err(|refusal| refusal.failure(domu, &job.dead))?;
    if domains == LocalDomains::AlreadyRunning {
        if queue_place.is_none() && !cause.is_for_cluster() && !job.is_dry_run {
            records::end_interrupted_stop(context, &first_snapshot);
        }
        output::print_already_running(context, &first_snapshot);
        return Ok(AttemptEnd::AlreadyRunning);
    }

    // Check its disks and the other hosts.
    let config = find_config(context, &host_state, domu)?;
    if !job.is_dry_run {
        host_state = better_replica::await_data(context, host_state, &config)?;
    }
    let checked = facts::check_failover(context, &host_state, &config, job)?;
    if job.voucher == Voucher::Nobody
        && checked.relies_on_dead_hosts()
        && let Some(host) = checked.plan.dead_hosts.first().cloned()
    {
        let silent = checked.plan.dead_hosts.clone();
        return Err(FailoverRefusal::NotNamedDead { host, silent }.failure(domu, &[]));
    }
    // The wait in the queue can be long, so the dead hosts are checked to stay silent meanwhile.
    let queued = queue_place
        .map(|place| QueuedStart::new(place, SilenceCheck::from_plan(system, job, &checked)));
    if let CheckPass::AfterConfirmation(confirmed) = &pass {
        check_confirmed(&checked.plan, confirmed)
            .map_err(|refusal| refusal.failure(domu, &job.dead))?;
    }

    // Warn the operator, and end here if this is a dry run or a confirmation is needed.
    if pass == CheckPass::First {
        output::print_warnings(context, &us, &checked);
        if let Some(why) = checked.plan.needs_consent_for.first()
            && !job.possible_consent(context).covers(domu)
        {
            return Err(FailoverRefusal::NeedsConsent(why.clone()).failure(domu, &job.dead));
        }
        if job.is_dry_run {
            output::print_dry_run(context, domu, &us);
            return Ok(AttemptEnd::Done(Exit::Done));
        }
        if !job.is_confirmed {
            let question = output::question(&checked);
            return Ok(AttemptEnd::NeedsConfirmation(
                question,
                Box::new(checked.plan),
            ));
        }
    }

    // Start the domU. From here on, what is recorded has the operator's reason.
    let reason = Some(job.reason.as_str());
    let context = Context { reason, ..context };
    let started = start_with_history(context, &session, job, &checked, &first_snapshot, queued)?;
    session.may_have_changed.set(true);
    let reminder = record_and_clean_up(context, &mut session, &checked, &first_snapshot, &started)?;
    if job.voucher != Voucher::Cluster
        && let Err(why) = tell_cluster::end_exception(system, domu)
    {
        context.err(msg!("Warning: {}", why));
    }
    output::print_success(context, &us, domu, reminder);

    // This releases the domU's lock, which `finish_single_failover` takes anew to compare disks.
    drop(session);
    let exit = if cause == StartCause::Failover {
        let exit = finish_single_failover(context, &us, domu, &checked);
        output::name_others_still_down(context, job, &checked);
        exit
    } else {
        Exit::Done
    };
    Ok(AttemptEnd::Done(exit))
}

/// The config from which the domU will start. Without a file here, the one that came with a peer's
/// list is used.
fn find_config(
    context: Context<'_>,
    host_state: &HostState,
    domu: &DomuName,
) -> CommandResult<PlannedStart> {
    if let Some(why) = host_state.drbd.conf_read_error() {
        return Err(single::not_started(domu, Exit::Failed, Message::plain(why)));
    }
    standby::copies::make_if_missing(context.system, host_state, domu);
    single::find_config(context, host_state, domu)
        .map_err(|failure| with_next_step(context, domu, failure))
}

/// A more helpful `failure` for a domU that has no config or disk here: it names a host that can
/// start the domU. It stays as it is if the domU has a domain on any host.
fn with_next_step(context: Context<'_>, name: &DomuName, failure: Failure) -> Failure {
    let Ok(fleet) = fleet::ask_all(context, std::slice::from_ref(name)) else {
        return failure;
    };
    let domu = fleet.domu(name);
    if domu.hosts.iter().any(|on_host| !on_host.domains.is_empty()) {
        return failure;
    }
    // A host shows only the disks that its drbd.conf has, but the lists name all.
    let has_all_disks = |there: &DomuOnHost<'_>| {
        let inventory = fleet.inventory_of(there.host).into_iter();
        let lists = inventory.flat_map(|it| it.received_lists.values());
        let records = lists.filter_map(|list| list.current_record(name));
        let mut resources = records.flat_map(|record| &record.resources);
        resources.all(|resource| there.disk(resource).is_some())
    };
    let mut others = domu.on_other_answering_hosts().iter();
    let Some(there) = others.find(|there| there.can_start() && has_all_disks(there)) else {
        if domu.is_half_moved_from(&fleet.here.host) {
            return failure.with_advice(OwnCommand::StatusOfFleet.as_see());
        }
        return failure;
    };
    let text = msg!(
        "{} cannot start here, but {} has its disks.",
        name,
        there.host
    );
    let advice = OwnCommand::failover(name).as_fix_if(msg!("it should run"));
    Failure::new(Exit::Usage, text).with_advice(advice.on(there.host))
}

/// Starts the domU, and records the attempt in the history. If the start fails, the state entry is
/// put back as `first_snapshot` has it.
fn start_with_history(
    context: Context<'_>,
    session: &Session<'_>,
    job: &Job,
    checked: &CheckedFailover<'_>,
    first_snapshot: &DomuSnapshot,
    queued: Option<QueuedStart<'_>>,
) -> CommandResult<StartedDomu> {
    let (domu, plan) = (&session.domu, &checked.plan);
    let mut recording =
        HistoryRecorder::begin(context, Operation::Failover, domu).with_target(&session.us);
    if let Some(dead) = plan.returns_from.as_ref().or(plan.dead_hosts.first()) {
        recording = recording.with_source(dead);
    }
    let now = Moment::from(context.system.now());
    // Only the domU's home has `returns_from`: the host that ran the domU last. The home records
    // the start like a return from that host, so that `recover` can clean up there when it is back.
    let entry_at_home = plan
        .returns_from
        .as_ref()
        .map(|host| StateEntry::new(domu, MigrationState::Returning, host, now));
    let StartResult {
        outcome,
        resources_to_restore: unrestored,
        ..
    } = start::start(
        context,
        session,
        job,
        checked,
        entry_at_home.as_ref(),
        queued,
    )?;
    if !matches!(outcome, StartOutcome::Started(_)) {
        recording.end(Exit::Failed);
        let mut failure = single::not_started(domu, Exit::Failed, outcome.evidence().to_message());
        if let Some(entry) = &entry_at_home {
            state_file::undo_at_home(session, first_snapshot, entry, &unrestored)?;
            if !unrestored.is_empty() {
                failure = failure.with_advice(Advice::recover(domu));
            }
        }
        return Err(failure);
    }

    recording.end(Exit::Done);
    Ok(StartedDomu {
        entry_at_home,
        unrestored,
    })
}

/// Records that the domU runs here, and cleans up after its start. Returns the reminder of what to
/// run when a missing host is back, if anything.
fn record_and_clean_up(
    context: Context<'_>,
    session: &mut Session<'_>,
    checked: &CheckedFailover<'_>,
    first_snapshot: &DomuSnapshot,
    started: &StartedDomu,
) -> CommandResult<Option<Message>> {
    let unrestored = &started.unrestored;
    state_file::reconnect_third_hosts(session, &checked.snapshot, unrestored);
    records::record_start(context, &session.us, checked);
    match &started.entry_at_home {
        Some(entry) => state_file::finish_at_home(session, &checked.fleet, entry, unrestored),
        None => state_file::finish_away_from_home(session, first_snapshot, checked),
    }
}

/// The last steps of `failover DOMU`: declares the hosts dead for other domUs too, and compares the
/// disks with those of connected hosts. `failover ALL` compares them when all its domUs run.
fn finish_single_failover(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    checked: &CheckedFailover<'_>,
) -> Exit {
    if checked.relies_on_dead_hosts() {
        running::declare_dead_for_other_domus(context, domu, &checked.plan.dead_hosts);
    }
    if checked.snapshot.hosts_to_compare_with().is_empty() {
        return Exit::Done;
    }
    replicas::repair(context, us, domu, RepairScope::Generations)
}
