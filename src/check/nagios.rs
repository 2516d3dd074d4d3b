//! `check -o nagios`: its findings as the output of a monitoring plugin.

use super::collect::run_checks;
use crate::cli::status::CheckArgs;
use crate::core::report::finding::{Finding, Severity};
use crate::host::context::Context;
use crate::status::nagios::{PluginOutput, count_of_domus};
use std::collections::BTreeSet;

/// Runs `check`, and returns its warnings and errors as alerts.
pub(crate) fn run(context: Context<'_>, args: &CheckArgs) -> PluginOutput {
    let (_host, findings, domu_count) = match run_checks(context, args) {
        Ok(inspected) => inspected,
        Err(failure) => return PluginOutput::of_failure(failure),
    };
    let count = |level| findings.iter().filter(|it| it.severity == level).count();
    let problems = findings.iter().filter(|it| it.severity != Severity::Ok);
    // The domUs that are ready to migrate, or to return home.
    let ready: BTreeSet<_> = findings.iter().filter_map(Finding::ready_domu).collect();
    PluginOutput {
        ok_summary: format!("{} checked, no problems", count_of_domus(domu_count)),
        alerts: problems.cloned().collect(),
        performance_data: vec![
            ("domus", domu_count),
            ("ready", ready.len()),
            ("errors", count(Severity::Critical)),
            ("warnings", count(Severity::Warning)),
        ],
    }
}
