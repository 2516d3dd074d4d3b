//! `status` and `check` with `-o nagios`, by the Monitoring Plugins Development Guidelines: a
//! summary with performance data in the first line, the details below it, and exit codes from 0 to
//! 3.
//!
//! All of it is English, and goes to standard output.

use super::report::{DomuSummary, ProblemReport};
use crate::cli::status::StatusArgs;
use crate::core::config::file_error::printable;
use crate::core::fleet::diagnosis::{DomuState, DrbdHealth};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::finding::{Finding, Severity};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::join;
use crate::host::context::Context;
use crate::system::console::RedirectedConsole;
use crate::system::{To, shortened};
use std::cmp::Reverse;

/// The longest text of the problem in the first line, in characters. The details have all of it.
const LONGEST_SUMMARY: usize = 120;

/// The result of `status` or `check` as a monitoring plugin.
pub(crate) struct PluginOutput {
    /// The summary if there is no alert.
    pub ok_summary: String,
    pub alerts: Vec<Finding>,
    /// The performance data. Its labels do not change.
    pub performance_data: Vec<(&'static str, usize)>,
}

/// Runs `status`, and returns its problems as alerts.
pub(crate) fn status(context: Context<'_>, args: &StatusArgs) -> PluginOutput {
    if args.watch || args.notify.is_some() {
        return PluginOutput::of_usage_error("-o nagios cannot be used with --watch or --notify");
    }
    // Only its problems are wanted, not its table.
    let silent = RedirectedConsole::new(context.console, &|_, _| {});
    let context = Context {
        console: &silent,
        ..context
    };
    let mut report = ProblemReport::default();
    let result = super::inspect(context, args, &mut report);
    let mut alerts = report.with_alarms(|_| true);
    alerts.extend(result.err().map(alert_of));
    PluginOutput {
        ok_summary: format!("{}, no problems", count_of_domus(report.domus.len())),
        alerts,
        performance_data: status_counts(&report),
    }
}

/// The performance data of `status`.
fn status_counts(report: &ProblemReport) -> Vec<(&'static str, usize)> {
    let count = |matches: fn(&DomuSummary) -> bool| {
        report.listed_domus().filter(|domu| matches(domu)).count()
    };
    vec![
        ("domus", count(|_| true)),
        ("running", count(is_running)),
        // An `Away` domU is on a host that was not asked, so it is not known to run.
        ("away", count(|domu| domu.state == DomuState::Away)),
        ("off", count(|domu| domu.state == DomuState::Off)),
        ("degraded", count(is_degraded)),
        ("problems", report.problems.len()),
    ]
}

fn is_running(domu: &DomuSummary) -> bool {
    matches!(
        domu.state,
        DomuState::Running | DomuState::RunningAfterInterruption | DomuState::Migrating
    )
}

/// Whether a domU's DRBD is not in order. Dual-primary mode does not count, because it is a part of
/// every migration.
fn is_degraded(domu: &DomuSummary) -> bool {
    !matches!(
        domu.drbd,
        DrbdHealth::NoDisks | DrbdHealth::Ok | DrbdHealth::DualPrimary
    )
}

pub(crate) fn count_of_domus(count: usize) -> String {
    match count {
        1 => "1 domU".to_string(),
        count => format!("{count} domUs"),
    }
}

/// Whether a command line asks for this output. It works without clap, so that wrong usage can be
/// reported in this format too.
pub(crate) fn is_nagios_output_requested(words: &[String]) -> bool {
    // `-o` may be combined with `-H` or `-v`.
    let is_output_option = |word: &str| matches!(word, "--output" | "-o" | "-Ho" | "-vo");
    // As in `-o nagios`.
    let has_separate_value = words
        .array_windows()
        .any(|[option, value]| is_output_option(option) && value == "nagios");
    // As in `-onagios` or `--output=nagios`.
    let has_attached_value = words
        .iter()
        .filter_map(|word| word.strip_suffix("nagios"))
        .any(|option| is_output_option(option.trim_end_matches('=')));
    has_separate_value || has_attached_value
}

/// Turns a failure into an alert. Only its first line becomes the alert's text, which the summary
/// shows. The other lines go before its advice.
fn alert_of(failure: Failure) -> Finding {
    let mut alert = *failure.finding;
    let text = alert.note.what.english();
    let lines = text.lines().map(str::trim);
    let mut lines = lines.filter(|line| !line.is_empty()).map(Message::plain);
    let first = lines.next().unwrap_or_default();
    alert.note = Note::new(first, lines.map(Advice::Do).chain(alert.note.advice));
    alert
}

impl PluginOutput {
    /// The result for wrong usage.
    pub(crate) fn of_usage_error(why: &str) -> PluginOutput {
        PluginOutput::of_failure(Failure::new(Exit::Usage, why))
    }

    /// The result of a command that could not do its work.
    pub(crate) fn of_failure(failure: Failure) -> PluginOutput {
        PluginOutput {
            ok_summary: String::new(),
            alerts: vec![alert_of(failure)],
            performance_data: Vec::new(),
        }
    }

    /// Prints the result, and returns the exit code.
    pub(crate) fn print(self, context: Context<'_>) -> i32 {
        let (text, exit_code) = self.text_and_exit_code();
        context.console.say(To::Machine, &text);
        exit_code
    }

    /// The lines to print, with the worst alert first, and the exit code for that alert.
    pub(crate) fn text_and_exit_code(mut self) -> (String, i32) {
        self.alerts.sort_by_key(|alert| Reverse(alert.severity));
        let worst = self.alerts.first().map_or(Severity::Ok, |it| it.severity);
        let (word, exit_code) = word_and_exit_code(worst);
        let mut text = format!("XEN-DRBD {word}: {}", sanitized_line(&self.summary()));
        // Zeros for a host that could not be inspected would be false.
        if !self.performance_data.is_empty() && worst != Severity::Unknown {
            text += " |";
            // The format is `label=value;warning;critical;minimum`, here without thresholds.
            for (label, count) in &self.performance_data {
                text += &format!(" {label}={count};;;0");
            }
        }
        for alert in &self.alerts {
            let (word, _) = word_and_exit_code(alert.severity);
            text += &format!("\n{word}: {}", sanitized_line(&alert.headline().english()));
            for advice in &alert.note.advice {
                text += &format!("\n  {}", sanitized_line(&advice.to_message().english()));
            }
        }
        (text, exit_code)
    }

    /// The text for the first line. The alerts must be sorted, with the worst first.
    fn summary(&self) -> String {
        let Some((worst, others)) = self.alerts.split_first() else {
            return self.ok_summary.clone();
        };
        let what = shortened(&worst.headline().english(), LONGEST_SUMMARY);
        if others.is_empty() {
            what
        } else {
            format!("{what} (and {} more)", others.len())
        }
    }
}

fn word_and_exit_code(severity: Severity) -> (&'static str, i32) {
    match severity {
        Severity::Ok => ("OK", 0),
        Severity::Warning => ("WARNING", 1),
        Severity::Critical => ("CRITICAL", 2),
        Severity::Unknown => ("UNKNOWN", 3),
    }
}

/// One line, without the `|` that begins the performance data.
fn sanitized_line(text: &str) -> String {
    printable(&join(text.lines().map(str::trim), " ")).replace('|', "¦")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::report::finding::Subject;

    #[test]
    fn the_option_is_found_in_each_of_its_forms() {
        for (line, is_asked) in [
            ("status -o nagios --flet", true),
            ("status -onagios", true),
            ("status -Ho nagios", true),
            ("chek --output=nagios", true),
            ("check --output nagios", true),
            ("status nagios --flet", false),
            ("status -o wide my-nagios", false),
        ] {
            let words: Vec<String> = line.split(' ').map(String::from).collect();
            assert_eq!(is_nagios_output_requested(&words), is_asked, "{line}");
        }
    }

    #[test]
    fn the_worst_comes_first_and_no_text_can_pass_for_performance_data() {
        let alert = |severity, what: &str| {
            Finding::new(Subject::Program, "failure", severity, Message::plain(what))
        };
        let output = PluginOutput {
            ok_summary: String::new(),
            alerts: vec![
                alert(Severity::Warning, "a"),
                alert(Severity::Unknown, "b"),
                alert(Severity::Critical, "c | x=1\nd\x1b"),
            ],
            performance_data: vec![("domus", 2)],
        };
        let expected = "XEN-DRBD CRITICAL: c ¦ x=1 d? (and 2 more) | domus=2;;;0\n\
                        CRITICAL: c ¦ x=1 d?\nUNKNOWN: b\nWARNING: a";
        assert_eq!(output.text_and_exit_code(), (expected.to_string(), 2));
    }
}
