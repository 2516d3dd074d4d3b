//! `xen-migrate check [ALL|DOMU…] [--peer HOST]`: everything that would prevent a migration or a
//! failover.
//!
//! This file has the command, its JSON and its exit code. The modules do the rest:
//!
//! * [`decide`]: finds the problems in the facts, each as a [`Finding`]. It touches nothing.
//! * [`collect`]: gathers the facts and has them judged, also for Nagios. It uses the next four.
//! * [`domus`]: which domUs are checked.
//! * [`peers`]: which hosts are asked, and for what.
//! * [`views`]: completes the answers, and does `--sync`.
//! * [`beyond_domus`]: the further findings of a check of all domUs.
//! * [`text`]: shows the findings to a person.
//! * [`nagios`]: shows them as the output of a monitoring plugin.

mod beyond_domus;
mod collect;
pub(crate) mod decide;
mod domus;
pub(crate) mod nagios;
mod peers;
mod text;
mod views;

pub(super) use collect::run_checks;

use crate::cli::status::CheckArgs;
use crate::core::report::advice::Advice;
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::finding::{Finding, Severity};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::host::context::Context;
use crate::status::json;
use serde::Serialize;

/// Runs the checks, prints the findings, and returns the exit code.
pub(crate) fn run(context: Context<'_>, args: &CheckArgs) -> CommandResult {
    let (host, found, domu_count) = run_checks(context, args)?;
    if args.json {
        let report = CheckJson {
            version: 1,
            host: &host,
            findings: found.iter().map(FindingJson::of).collect(),
        };
        json::print(context, &report)?;
    } else {
        text::print(context, &host, &found, domu_count, args.verbose);
    }
    let has_warnings = found.iter().any(|f| f.severity == Severity::Warning);
    // An error ends `check` with the code of a refused migration. A warning counts only with
    // `--exit-code`, which promises the code 1.
    Ok(if decide::has_faults(&found) {
        Exit::Refused
    } else if decide::has_unreachable_peer(&found) {
        Exit::Unreachable
    } else if args.exit_code && has_warnings {
        Exit::Failed
    } else {
        Exit::Done
    })
}

/// The output of `check --json`.
#[derive(Serialize)]
struct CheckJson<'a> {
    version: u32,
    host: &'a HostName,
    findings: Vec<FindingJson<'a>>,
}

/// One finding in `check --json`.
#[derive(Serialize)]
struct FindingJson<'a> {
    level: &'static str,
    about: String,
    check: &'static str,
    what: &'a Message,
    advice: Option<&'a Advice>,
    unreachable: bool,
}

impl<'a> FindingJson<'a> {
    fn of(finding: &'a Finding) -> FindingJson<'a> {
        FindingJson {
            level: match finding.severity {
                Severity::Ok => "ok",
                Severity::Warning => "warning",
                Severity::Unknown | Severity::Critical => "fault",
            },
            about: finding.subject.to_string(),
            check: finding.check(),
            what: &finding.note.what,
            advice: finding.note.advice.first(),
            unreachable: finding.is_unreachable_peer(),
        }
    }
}
