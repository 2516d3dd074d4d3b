//! What the failover of one domU asks and tells the operator.

use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, join, unique};
use crate::core::start::DiskDoubt;
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::core::view::DomuView;
use crate::failover::facts::CheckedFailover;
use crate::failover::job::Job;
use crate::host::context::Context;
use crate::host::store::config_copies;
use crate::msg;
use crate::system::To;

/// The one question of the failover of a domU.
pub(super) fn question(checked: &CheckedFailover<'_>) -> Message {
    let (domu, plan) = (&checked.view.domu, &checked.plan);
    let dead = join(checked.hosts_relied_on(), ", ");
    match (!dead.is_empty(), plan.needs_consent_for.is_empty()) {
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

pub(in crate::failover) fn success_text(job: &Job, domu: &DomuName, us: &HostName) -> Message {
    if job.is_dry_run {
        msg!(
            "Dry run: no changes made. {} could be started on {}.",
            domu,
            us
        )
    } else {
        msg!("{} is now running on {}.", domu, us)
    }
}

/// Says that the domU runs here already. Any state entry but that of a visitor is left to
/// `recover`, so the operator is reminded of that.
pub(super) fn print_already_running(context: Context<'_>, here: &DomuView) {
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
