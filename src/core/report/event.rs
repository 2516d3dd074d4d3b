//! The lines of `--json` while domUs migrate: one JSON object a line on standard output. Fields are
//! only ever added. So where the code has a plainer name, `#[serde(rename)]` keeps the one that
//! scripts know.
//!
//! `migrate ALL` reads the same lines from the processes that it starts.

use crate::core::report::names::{DomuName, HostName};
use serde::{Deserialize, Serialize};

/// One line of `--json`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Event {
    /// The plan, before anything is done.
    Plan {
        /// The migrations, in their order.
        moves: Vec<PlannedMove>,
        /// The domUs that cannot migrate.
        #[serde(rename = "left")]
        refused: Vec<RefusedDomu>,
        /// The domUs that need no migration, or are left alone without holding up the others.
        #[serde(rename = "apart")]
        skipped: Vec<SkippedDomu>,
        /// Domains that run here and are no domUs of the table.
        #[serde(rename = "stays")]
        staying_domains: Vec<StayingDomain>,
        /// The largest number of migrations at the same time.
        jobs: usize,
    },
    /// One migration begins.
    Begin {
        domu: DomuName,
        from: HostName,
        to: HostName,
    },
    /// The progress of one migration. Pages that the guest changes are sent again, so `sent_bytes`
    /// can exceed `memory_bytes`.
    Progress {
        domu: DomuName,
        sent_bytes: u64,
        memory_bytes: u64,
        /// The time since the migration began.
        seconds: f64,
    },
    /// All memory is sent: `sent_mib` before compression, and `wire_mib` after it.
    Copied {
        domu: DomuName,
        sent_mib: u64,
        wire_mib: u64,
    },
    /// The handover: the target has the whole memory, and both hosts have confirmed it. The rest of
    /// the migration needs no connection.
    #[serde(rename = "handed")]
    HandedOver {
        domu: DomuName,
    },
    /// The guest runs on the target, after it has stood still for `pause_ms`.
    #[serde(rename = "paused")]
    Resumed {
        domu: DomuName,
        pause_ms: u32,
    },
    /// The guest has crashed as soon as it ran on the target.
    Crashed {
        domu: DomuName,
        to: HostName,
    },
    /// A line that would be printed as text without `--json`.
    #[serde(rename = "said")]
    Text {
        /// `None`: it is about no domU, or about several.
        #[serde(skip_serializing_if = "Option::is_none")]
        domu: Option<DomuName>,
        /// The stream that it is meant for: `out` for the result, `err` for progress and errors.
        #[serde(rename = "to")]
        stream: String,
        text: String,
        /// Worth reading although the migration succeeded.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        warning: bool,
        /// The line only reports one of the many steps of a migration.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        step: bool,
        /// The migration was cancelled, by a limit or on request.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        cancelled: bool,
    },
    /// One migration has ended.
    End {
        domu: DomuName,
        to: HostName,
        /// The exit code of this migration alone.
        exit: i32,
    },
    Done(RunSummary),
}

/// The last event of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunSummary {
    pub exit: i32,
    pub moved: Vec<DomuName>,
    pub failed: Vec<DomuName>,
    pub not_begun: Vec<DomuName>,
    /// After `migrate ALL`: what still runs here or is just arriving, by its name in the toolstack.
    pub still_here: Vec<String>,
    /// After `migrate ALL`: the domUs on other hosts that need this one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dependents: Vec<String>,
}

/// A migration in the event `plan`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedMove {
    pub domu: DomuName,
    pub from: HostName,
    pub to: HostName,
    pub memory_mib: u64,
    /// The hosts that its entry prefers to `to`, each with the reason against it.
    pub passed_over: Vec<String>,
}

/// A domain that stays on this host, in the event `plan`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StayingDomain {
    /// Not always a valid name of a domU.
    pub name: String,
    pub why: String,
}

/// A domU that cannot migrate, in the event `plan`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedDomu {
    pub domu: DomuName,
    /// The checks that it has failed.
    pub objections: Vec<FailedCheck>,
}

/// A failed check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedCheck {
    /// The host to which the domU cannot migrate.
    pub host: HostName,
    /// The name of the check.
    pub check: String,
    /// What the check has found.
    #[serde(rename = "seen")]
    pub what: String,
    /// What the check requires, such as "no interrupted migration".
    pub expected: String,
    pub advice: String,
}

/// A domU that needs no migration or is left alone, in the event `plan`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedDomu {
    pub domu: DomuName,
    pub why: String,
}

impl Event {
    pub fn to_json_line(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Parses a line. `None` if it is no event.
    pub fn parse_line(line: &str) -> Option<Event> {
        serde_json::from_str(line).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_read_back() {
        let domu: DomuName = "web".parse().unwrap();
        let text = |domu, stream: &str, text: &str, is_marked| Event::Text {
            domu,
            stream: stream.into(),
            text: text.into(),
            warning: is_marked,
            step: is_marked,
            cancelled: false,
        };
        for event in [
            Event::Progress {
                domu: domu.clone(),
                sent_bytes: 1,
                memory_bytes: 2,
                seconds: 0.5,
            },
            Event::HandedOver { domu: domu.clone() },
            text(None, "err", "a \"b\"\n", false),
            text(Some(domu.clone()), "out", "", true),
        ] {
            assert_eq!(Event::parse_line(&event.to_json_line()), Some(event));
        }
        let line = text(None, "err", "x", false).to_json_line();
        assert!(line.starts_with(r#"{"event":"said","#));
        for other in [
            "",
            "web: 10 %",
            "{}",
            r#"{"event":"progress","domu":"-x","sent_bytes":1,"memory_bytes":1,"seconds":1}"#,
            r#"{"event":"progress","domu":"web","sent_bytes":1,"memory_bytes":1}"#,
            r#"{"event":"handed"}"#,
            r#"{"event":"moved","domu":"web"}"#,
        ] {
            assert_eq!(Event::parse_line(other), None, "{other}");
        }
    }
}
