//! The result of a failover for others than the operator: the log, a script, and the failover that
//! this process is a part of.

use super::job::Job;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{DomuName, HostName, join, unique};
use crate::core::stored::failover_result::{DomuOutcome, FailoverResult};
use crate::peer::{make_printable, one_line};
use crate::system::System;
use serde::Serialize;

/// Begins a line of standard output that is a result, and no text.
const RESULT_MARK: &str = "xen-migrate-result ";

pub(crate) fn log_result(system: &dyn System, dead: &HostName, result: &FailoverResult) {
    let mut sentences = Vec::new();
    for (domu, outcome) in &result.domus {
        let why = outcome.why_down().map(|note| note.to_message().english());
        let sentence = why.unwrap_or_else(|| format!("{domu} was started"));
        sentences.push(match outcome.host() {
            Some(host) => format!("on {host}: {sentence}"),
            None => sentence,
        });
    }
    sentences.extend(result.problems.iter().map(|it| it.text().english()));
    for sentence in unique(sentences) {
        let sentence = sentence.replace(":\n", ": ").replace(".\n", ". ");
        let line = join(one_line(&sentence).split_whitespace(), " ");
        system.log(&format!("failover of {dead}: {line}"));
    }
}

/// One line for each domU and each problem, so that none gets too long.
pub(super) fn lines_for_parent(result: &FailoverResult) -> Vec<String> {
    let mut pieces = vec![FailoverResult {
        responders: result.responders.clone(),
        ..FailoverResult::default()
    }];
    for entry in result.domus.clone() {
        pieces.push(FailoverResult {
            domus: [entry].into(),
            ..FailoverResult::default()
        });
    }
    for problem in result.problems.clone() {
        pieces.push(FailoverResult {
            problems: vec![problem],
            ..FailoverResult::default()
        });
    }
    let texts = pieces.iter().flat_map(serde_json::to_string);
    texts.map(|json| format!("{RESULT_MARK}{json}")).collect()
}

/// Reads one of [`lines_for_parent`]. `None` for any other line.
pub(super) fn result_in_line(line: &str) -> Option<FailoverResult> {
    let mut value = serde_json::from_str(line.strip_prefix(RESULT_MARK)?).ok()?;
    make_printable(&mut value);
    serde_json::from_value(value).ok()
}

#[derive(Serialize)]
struct ResultJson<'a> {
    version: u32,
    exit: i32,
    dry_run: bool,
    domus: Vec<DomuJson<'a>>,
    problems: Vec<ReasonJson>,
}

#[derive(Serialize)]
struct DomuJson<'a> {
    domu: &'a DomuName,
    result: &'static str,
    host: Option<&'a HostName>,
    #[serde(flatten)]
    why_down: Option<ReasonJson>,
}

#[derive(Serialize)]
struct ReasonJson {
    what: Message,
    advice: Vec<Advice>,
}

impl From<Note> for ReasonJson {
    fn from(note: Note) -> ReasonJson {
        ReasonJson {
            what: note.what,
            advice: note.advice,
        }
    }
}

pub(super) fn json(job: &Job, result: &FailoverResult) -> String {
    let mut domus = Vec::new();
    for (domu, outcome) in &result.domus {
        domus.push(DomuJson {
            domu,
            result: match outcome {
                DomuOutcome::Started(_) => "started",
                DomuOutcome::LeftOff(_) => "left_off",
                DomuOutcome::Refused { .. } => "refused",
            },
            host: outcome.host(),
            why_down: outcome.why_down().map(ReasonJson::from),
        });
    }
    let problems = result.problems.iter().map(|it| it.to_note().into());
    let json = ResultJson {
        version: 1,
        exit: result.exit().code(),
        dry_run: job.is_dry_run,
        domus,
        problems: problems.collect(),
    };
    serde_json::to_string_pretty(&json).unwrap_or_default()
}
