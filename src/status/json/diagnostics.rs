//! The keys `severity` and `diagnostics` of `status --json`: all that a person or Nagios is told.

use serde::Serialize;

use crate::core::advice::Advice;
use crate::core::diagnostic::{Diagnostic, Severity};
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName};
use crate::status::report::ProblemReport;

#[derive(Serialize)]
pub(super) struct DiagnosticsJson<'a> {
    /// That of the worst diagnostic.
    severity: Severity,
    diagnostics: Vec<DiagnosticJson<'a>>,
}

#[derive(Serialize)]
struct DiagnosticJson<'a> {
    severity: Severity,
    about: String,
    domu: Option<&'a DomuName>,
    what: &'a Message,
    advice: Vec<AdviceJson<'a>>,
}

#[derive(Serialize)]
struct AdviceJson<'a> {
    kind: &'static str,
    text: &'a Advice,
    command: Option<&'a str>,
    /// Where the command is to be typed.
    host: &'a HostName,
}

impl<'a> DiagnosticsJson<'a> {
    /// `reader` is the host for which the advice of the report is worded.
    pub(super) fn of(report: &'a ProblemReport, reader: &'a HostName) -> Self {
        let all = report.outages.iter().chain(&report.problems);
        let worst = all.clone().map(|found| found.severity).max();
        DiagnosticsJson {
            severity: worst.unwrap_or(Severity::Ok),
            diagnostics: all.map(|found| diagnostic_json(found, reader)).collect(),
        }
    }
}

fn diagnostic_json<'a>(found: &'a Diagnostic, reader: &'a HostName) -> DiagnosticJson<'a> {
    let advice = found.note.advice.iter().map(|advice| AdviceJson {
        kind: kind_of(advice),
        text: advice,
        command: advice.command(),
        host: match advice {
            Advice::On(host, _) => host,
            _ => reader,
        },
    });
    DiagnosticJson {
        severity: found.severity,
        about: found.subject.to_string(),
        domu: found.subject.domu(),
        what: &found.note.what,
        advice: advice.collect(),
    }
}

fn kind_of(advice: &Advice) -> &'static str {
    match advice {
        Advice::Fix(_) => "fix",
        Advice::See(_) => "see",
        Advice::If(..) => "if",
        Advice::Then(_) => "then",
        Advice::Do(_) => "text",
        Advice::On(_, advice) => kind_of(advice),
    }
}
