//! The failover of one domU: makes the checks, starts the domU, and records that it runs here.
//!
//! It runs for `failover DOMU`, for each domU of a share, and for Pacemaker after fencing.
//! The [`StartCause`] tells these apart: it is `Failover`, `FailoverAll` or `Fenced`.
//!
//! This file has the order of the steps. `facts.rs` makes the checks. Of the submodules, `start`
//! starts the domU, `output` prints, `records` saves where the domU runs and which hosts are dead,
//! and `state_file` updates the domU's state entries.

mod output;
mod records;
mod start;
mod state_file;
mod unfinished;

use super::facts::{self, CheckedFailover};
use super::queue::{QueuePlace, QueuedStart};
use super::silence::SilenceCheck;
use super::{cluster_checks, tell_cluster};
use crate::core::failover::{
    FailoverPlan, check_confirmed, is_already_running, needs_consent, not_named_dead, refusal,
};
use crate::core::fleet::model::{DomuOnHost, Fleet};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::start::StartCause;
use crate::core::stored::history::Operation;
use crate::core::stored::state_file::{MigrationState, Moment, StateEntry};
use crate::core::view::DomuView;
use crate::failover::job::{FencedBy, Job};
use crate::fleet;
use crate::host::act::routine_verify;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::observe::inspect::HostState;
use crate::host::remember::inspect_host;
use crate::host::store::autostart_files::PlannedStart;
use crate::host::store::history::HistoryRecorder;
use crate::migration::session::Session;
use crate::msg;
use crate::standby;
use crate::start::{better_replica, single};

pub(super) use output::success_text;

/// How an attempt has ended.
pub(super) enum End {
    Started(Box<Start>),
    /// In a dry run.
    WouldStart,
    AlreadyRunning,
    /// All checks have passed, and the operator has to be asked this about the plan.
    NeedsConfirmation(Message, Box<FailoverPlan>),
}

/// What a start has rested on.
pub(super) struct Start {
    pub fleet: Fleet,
    pub view: DomuView,
    /// The hosts without whose death the domU would not have started.
    pub dead_hosts: Vec<HostName>,
}

/// The start of a domU that has passed its checks, and has the operator's consent.
struct FailoverStart<'a> {
    /// It has the operator's reason, for what is recorded.
    context: Context<'a>,
    job: &'a Job,
    session: Session<'a>,
    checked: &'a CheckedFailover<'a>,
    /// The domU on this host before the checks.
    first_view: &'a DomuView,
}

/// Makes all checks, starts the domU and records that. It ends after the checks if the operator has
/// to confirm. `confirmed` is the plan to which they have said yes, and `place` that in a share.
pub(super) fn attempt(
    context: Context<'_>,
    job: &Job,
    domu: &DomuName,
    confirmed: Option<&FailoverPlan>,
    place: Option<&QueuePlace<'_>>,
) -> CommandResult<End> {
    let (system, cause) = (context.system, job.start_cause());
    let refused = |why| refusal(domu, why);
    if !cause.is_for_cluster() {
        cluster_checks::refuse_if_clustered(system, domu)?;
    }
    let us = hostname::host(system)?;
    let session = Session::start(context, &us, domu, &format!("xen-migrate failover {domu}"))?;

    // Check the domains on this host. The domU's disks are not known until its config is found.
    let mut host_state = inspect_host(context)?;
    let first_view = host_state.minimal_view(system, domu, &[]);
    if is_already_running(&first_view).map_err(refused)? {
        if cause == StartCause::Failover && !job.is_dry_run {
            records::end_interrupted_stop(context, &first_view);
        }
        output::print_already_running(context, &first_view);
        return Ok(End::AlreadyRunning);
    }

    // Check its disks and the other hosts.
    let config = find_config(context, &host_state, domu)?;
    if !job.is_dry_run {
        host_state = better_replica::await_data(context, host_state, &config)?;
    }
    let checked = facts::check_failover(context, &host_state, &config, job)?;
    check_dead_hosts_are_named(job, domu, &checked)?;
    // The wait in the queue can be long, so the dead hosts are checked to stay silent meanwhile.
    let silence_check = || SilenceCheck::from_plan(system, job, &checked);
    let queued = place.map(|place| QueuedStart::new(place, silence_check()));

    if let Some(confirmed) = confirmed {
        check_confirmed(&checked.plan, confirmed).map_err(refused)?;
    } else {
        output::print_warnings(context, &us, &checked);
        check_consent_is_possible(context, job, domu, &checked.plan)?;
        if job.is_dry_run {
            context.out(success_text(job, domu, &us));
            return Ok(End::WouldStart);
        }
        if !job.is_confirmed {
            let question = output::question(&checked);
            return Ok(End::NeedsConfirmation(question, Box::new(checked.plan)));
        }
    }

    let mut start = FailoverStart {
        context: context.with_reason(Some(&job.reason)),
        job,
        session,
        checked: &checked,
        first_view: &first_view,
    };
    let reminder = start.carry_out(queued)?;
    announce_start(context, job, domu, &us, reminder);
    drop(start);
    Ok(End::Started(Box::new(Start {
        dead_hosts: checked.hosts_relied_on().to_vec(),
        fleet: checked.fleet,
        view: checked.view,
    })))
}

/// Refuses a start that relies on the death of a host, if the job calls no host dead, as with
/// `--failed-disks`.
fn check_dead_hosts_are_named(
    job: &Job,
    domu: &DomuName,
    checked: &CheckedFailover<'_>,
) -> CommandResult<()> {
    if job.fenced_by == FencedBy::Nobody
        && let Some(host) = checked.hosts_relied_on().first()
    {
        let why = not_named_dead(domu, &[], host, &checked.plan.dead_hosts);
        return Err(refusal(domu, why));
    }
    Ok(())
}

/// Refuses a plan that needs the operator's consent, if they have not given it and cannot be asked.
fn check_consent_is_possible(
    context: Context<'_>,
    job: &Job,
    domu: &DomuName,
    plan: &FailoverPlan,
) -> CommandResult<()> {
    if let Some(why) = plan.needs_consent_for.first()
        && !job.possible_consent(context).covers(domu)
    {
        return Err(refusal(domu, needs_consent(domu, &job.dead, why.clone())));
    }
    Ok(())
}

/// Tells the cluster and the operator that the domU runs here now.
fn announce_start(
    context: Context<'_>,
    job: &Job,
    domu: &DomuName,
    us: &HostName,
    reminder: Option<Message>,
) {
    if job.fenced_by != FencedBy::Cluster
        && let Err(why) = tell_cluster::end_exception(context.system, domu)
    {
        context.err(msg!("Warning: {}", why));
    }
    context.out(success_text(job, domu, us));
    if let Some(reminder) = reminder {
        context.warn(reminder);
    }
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
        let records = inventory.flat_map(|it| domu.records_in(it));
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

impl FailoverStart<'_> {
    /// Starts the domU, records that it runs here, and cleans up. Returns the reminder of what to
    /// run when a missing host is back, if anything.
    fn carry_out(&mut self, queued: Option<QueuedStart<'_>>) -> CommandResult<Option<Message>> {
        let (context, checked) = (self.context, self.checked);
        let (domu, us, plan) = (&checked.view.domu, &self.session.us, &checked.plan);
        let mut recording =
            HistoryRecorder::begin(context, Operation::Failover, domu).with_target(us);
        if let Some(dead) = plan.returns_from.as_ref().or(plan.dead_hosts.first()) {
            recording = recording.with_source(dead);
        }
        let now = Moment::from(context.system.now());
        // Only the domU's home has `returns_from`: the host that ran the domU last. The home
        // records the start like a return from that host, so that `recover` can clean up there when
        // it is back.
        let returning = |host| StateEntry::new(domu, MigrationState::Returning, host, now);
        let entry_at_home = plan.returns_from.as_ref().map(returning);
        let result = self.promote_and_create(entry_at_home.as_ref(), queued)?;
        let unrestored = &result.resources_to_restore;
        if let Err(why) = result.outcome.check_is_start() {
            recording.end(Exit::Failed);
            let mut failure = single::not_started(domu, Exit::Failed, why);
            if let Some(entry) = &entry_at_home {
                self.undo_at_home(entry, unrestored)?;
                if !unrestored.is_empty() {
                    failure = failure.with_advice(Advice::recover(domu));
                }
            }
            return Err(failure);
        }
        recording.end(Exit::Done);

        self.session.may_have_changed.set(true);
        // The survivors may have got different last writes of the dead host.
        for disk in checked.view.replicas.iter().map(|it| &it.replica) {
            if disk.peers.len() > 1 && plan.dead_peer_resources.contains(&disk.resource) {
                routine_verify::owe(context.system, &disk.resource);
            }
        }
        self.reconnect_third_hosts(unrestored);
        records::record_start(context, us, checked);
        match &entry_at_home {
            Some(entry) => self.finish_at_home(entry, unrestored),
            None => self.finish_away_from_home(),
        }
    }
}
