//! The keys `severity` and `diagnostics` of `status --json`: all that a person or Nagios is told.

use serde::Serialize;

use crate::core::report::advice::Advice;
use crate::core::report::finding::{Finding, Severity};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::status::report::ProblemReport;

#[derive(Serialize)]
pub(super) struct DiagnosticsJson {
    /// That of the worst diagnostic.
    severity: Severity,
    diagnostics: Vec<DiagnosticJson>,
}

#[derive(Serialize)]
struct DiagnosticJson {
    code: &'static str,
    severity: Severity,
    about: String,
    domu: Option<DomuName>,
    what: Message,
    advice: Vec<AdviceJson>,
}

#[derive(Serialize)]
struct AdviceJson {
    kind: &'static str,
    text: Advice,
    command: Option<String>,
    /// Where the command is to be typed.
    host: HostName,
}

impl DiagnosticsJson {
    /// `reader` is the host for which the advice of the report is worded.
    pub(super) fn of(report: &ProblemReport, reader: &HostName) -> Self {
        let alarms = report.alarms();
        let all = alarms.iter().chain(report.findings());
        let worst = all.clone().map(|found| found.severity).max();
        DiagnosticsJson {
            severity: worst.unwrap_or(Severity::Ok),
            diagnostics: all.map(|found| diagnostic_json(found, reader)).collect(),
        }
    }
}

fn diagnostic_json(found: &Finding, reader: &HostName) -> DiagnosticJson {
    let advice = found.note.advice.iter().map(|advice| AdviceJson {
        kind: kind_of(advice),
        text: advice.clone(),
        command: advice.command().map(String::from),
        host: match advice {
            Advice::On(host, _) => host.clone(),
            _ => reader.clone(),
        },
    });
    DiagnosticJson {
        code: found.code,
        severity: found.severity,
        about: found.subject.to_string(),
        domu: found.subject.domu().cloned(),
        what: found.note.what.clone(),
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
