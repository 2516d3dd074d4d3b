//! What the failover of one domU asks and tells the operator.

use crate::core::fleet::{DiskOnHost, Orphans};
use crate::core::snapshot::DomuSnapshot;
use crate::core::start::DiskDoubt;
use crate::core::stored::status_file::{MigrationState, StateEntry};
use crate::core::words::advice::Advice;
use crate::core::words::command::OwnCommand;
use crate::core::words::message::Message;
use crate::core::words::names::{DomuName, HostName, join, unique};
use crate::failover::facts::CheckedFailover;
use crate::failover::job::{Job, Work};
use crate::failover::report::commands::failover_all_command;
use crate::failover::survey;
use crate::host::context::Context;
use crate::host::store::config_copies;
use crate::msg;
use crate::system::To;

/// The one question of the failover of a domU.
pub(super) fn question(checked: &CheckedFailover<'_>) -> Message {
    let (domu, plan) = (&checked.snapshot.domu, &checked.plan);
    let dead = join(&plan.dead_hosts, ", ");
    let calls_dead = checked.relies_on_dead_hosts() && !dead.is_empty();
    match (calls_dead, plan.needs_consent_for.is_empty()) {
        (true, true) if plan.dead_hosts.len() == 1 => msg!("Is {} switched off? [y/N]", dead),
        (true, true) => msg!("Are all of these switched off: {}? [y/N]", dead),
        (true, false) => msg!(
            "Is {} dead, and shall {} be started on old or doubtful data? [y/N]",
            dead,
            domu
        ),
        (false, true) => msg!("Go ahead? [y/N]"),
        (false, false) => msg!("Shall {} be started on old or doubtful data? [y/N]", domu),
    }
}

/// Prints what the operator should know before the domU is started.
pub(super) fn print_warnings(context: Context<'_>, us: &HostName, checked: &CheckedFailover<'_>) {
    let (plan, planned) = (&checked.plan, checked.planned_start());
    let in_fleet = &checked.domu_in_fleet();
    let domu = &in_fleet.name;
    for warning in &plan.warnings {
        context.warn(warning.clone());
    }
    // The next warnings are printed as errors, so that they get past the `--quiet` with which
    // `failover ALL` runs this.
    if let Some(warning) = &checked.cluster_warning {
        context.err(warning.clone());
    }
    let of_gate = plan.permit.doubts().iter().map(DiskDoubt::describe);
    for doubt in unique(of_gate.chain(checked.further_doubts.clone())) {
        context.err(msg!("WARNING: {}.", doubt));
    }
    for lost in in_fleet.lost_uplinks(in_fleet.here(), &planned.config.bridges) {
        let text = msg!("Warning: {}: {}", domu, lost.describe(us));
        context.print_with_advice(To::Err, &text, &[lost.advice()]);
    }
    if let Some(origin) = config_copies::notice_about_origin(context, domu, &planned.path) {
        context.err(origin);
    }
    if let Some(mark) = in_fleet.stop_mark().filter(|mark| mark.off) {
        context.warn(msg!("Warning: {} was {}", domu, mark.describe()));
    }
}

pub(super) fn print_dry_run(context: Context<'_>, domu: &DomuName, us: &HostName) {
    let text = msg!(
        "Dry run: no changes made. {} could be started on {}.",
        domu,
        us
    );
    context.out(text);
}

/// Says that the domU runs.
pub(super) fn print_success(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    reminder: Option<Message>,
) {
    context.out(msg!("{} is now running on {}.", domu, us));
    if let Some(reminder) = reminder {
        context.warn(reminder);
    }
}

/// Names the other domUs that the same death, or the failed disks of the same host, keep down.
pub(super) fn name_others_still_down(
    context: Context<'_>,
    job: &Job,
    checked: &CheckedFailover<'_>,
) {
    let started = checked.domu_in_fleet();
    let lost = if checked.relies_on_dead_hosts() {
        checked.plan.dead_hosts.clone()
    } else {
        let mut hosts = started.hosts.iter();
        let failed = hosts.find(|on| on.disks.iter().any(DiskOnHost::has_failed));
        Vec::from_iter(failed.map(|on| on.host.clone()))
    };
    if lost.is_empty() || context.should_stop() {
        return;
    }
    let silent = Vec::from_iter(checked.fleet.missing_hosts().map(|(host, _)| host.clone()));
    let Ok(fleet) = survey::look_again(context, job, &checked.fleet, &silent) else {
        return;
    };
    let mut domus = fleet.domus();
    domus.retain(|domu| domu.name != started.name);
    let orphans = Orphans::of(&domus, &lost);
    let on_failed_disks = domus.iter().filter(|it| it.is_down_for_disks_of(&lost[0]));
    let down = unique(
        orphans
            .down_domus()
            .chain(on_failed_disks.map(|it| &it.name)),
    );
    if down.is_empty() {
        return;
    }
    let text = msg!("Still down: {}", join(&down, ", "));
    let except = fleet.domus_left_down(&domus, &lost);
    let advice = if down.iter().all(|domu| except.contains(domu)) {
        OwnCommand::StatusOfFleet.as_see()
    } else {
        let command = failover_all_command(&Job {
            work: Work::AllInFleet,
            dead: lost,
            except,
            ..job.clone()
        });
        Advice::If(msg!("they should run"), command)
    };
    context.print_with_advice(To::Warning, &text, &[advice]);
}

/// Says that the domU runs here already. Any state entry but that of a visitor is left to
/// `recover`, so the operator is reminded of that.
pub(super) fn print_already_running(context: Context<'_>, here: &DomuSnapshot) {
    let text = msg!("{} is already running on {}.", here.domu, here.host);
    context.out(text);
    if let Some(entry) = &here.state_entry
        && entry.state != MigrationState::Visiting
    {
        context.err(recover_reminder(entry));
    }
}

pub(super) fn recover_reminder(entry: &StateEntry) -> Message {
    msg!(
        "When {} is back: {}",
        entry.host,
        OwnCommand::Recover(&entry.domu)
    )
}
