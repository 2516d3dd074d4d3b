//! What the checks of a migration have in common, whether it leaves this host or returns to it.

use crate::check::decide::Findings;
use crate::core::lifecycle::configs;
use crate::core::migration::Migration;
use crate::core::migration::precheck::{self, Objection};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::check::Check;
use crate::core::report::command::OwnCommand;
use crate::core::report::finding::{Finding, Severity, Subject};
use crate::core::report::names::add_missing;
use crate::core::view::{DomuView, network};
use crate::msg;

/// The objections to a migration. `target` is `None` if that host did not answer.
///
/// A target that is in maintenance is checked as if it were not. The operator wants that
/// maintenance, so it gets one warning about the host, and is no fault of each domU.
pub(super) fn objections(
    source: &DomuView,
    target: Option<&DomuView>,
    migration: &Migration,
) -> Vec<Objection> {
    let target = target.map(|target| DomuView {
        maintenance: None,
        ..target.clone()
    });
    // The checks that `--ignore` would name. `check` adds none.
    let ignored: &[Check] = &[];
    let mut objections = precheck::objections(source, target.as_ref(), migration, ignored);
    if let Some(target) = &target {
        precheck::mark_if_cold_works(&mut objections, source, target, migration, ignored);
    }
    objections
}

/// The one objection to a target that has lost the domU's replicas. It lacks the config too, and the
/// rebuild brings it.
pub(super) fn blank_target(source: &DomuView, target: &DomuView) -> Option<Objection> {
    let lost = &target.lost_replicas;
    if lost.may_have_volumes() || !source.resources().any(|it| lost.contains(it)) {
        return None;
    }
    let rebuild = Advice::rebuild_disks(&Vec::from_iter(&lost.names), &target.host);
    let what = msg!("{} is blank, and has no replica yet", target.host);
    Some(Objection::new(Check::Drbd, what, rebuild))
}

/// Turns an objection to a migration into a finding.
pub(super) fn finding(about: impl Into<Subject>, objection: &Objection) -> Finding {
    let mut note = Note::new(objection.what.clone(), [objection.advice.clone()]);
    if objection.can_move_cold {
        note.what += msg!("; it can move with --cold");
    }
    let severity = match objection.check {
        // It will end by itself.
        Check::Busy => Severity::Warning,
        _ => Severity::Critical,
    };
    let code = match objection.check {
        Check::Host | Check::Toolstack => Check::Versions,
        check => check,
    };
    Finding::new(about, code.into(), severity, note)
}

/// Warns of the changes here of which `there` has not been told, and that a sync would send.
pub(super) fn warn_of_missed_changes(
    about: &Subject,
    here: &DomuView,
    there: &DomuView,
    findings: &mut Findings,
) {
    for what in configs::missed_changes(here, there) {
        let fix = OwnCommand::CheckSync.as_fix();
        findings.warn(about, "config", what, [fix]);
    }
}

/// Warns of the settings of bridges, each once, however many domUs are on it.
pub(super) fn warn_of_bridge_settings(
    source: &DomuView,
    target: &DomuView,
    findings: &mut Findings,
) {
    for note in network::bridge_warnings(source, target) {
        let warning = Finding::warning(&target.host, "bridges", note);
        add_missing(&mut findings.0, [warning]);
    }
}
