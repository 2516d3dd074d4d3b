//! The problems of a host that belong to none of its domUs. Code tells them apart by their
//! [`ProblemKind`], so their words are free to change.

use crate::core::stored::former_replica::FormerReplica;
use crate::core::stored::left_behind::OldGeneration;
use crate::core::words::advice::Advice;
use crate::core::words::command::OwnCommand;
use crate::core::words::message::Message;
use crate::core::words::names::{DomuName, HostName, ResourceName, has_host};
use crate::msg;
use serde::{Deserialize, Serialize};

/// A problem of a host that belongs to none of its domUs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostProblem {
    pub kind: ProblemKind,
    /// The problem is left out if a domU on this resource is reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resource: Option<ResourceName>,
    pub what: Message,
    /// The command that solves it, typed on that host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fix: Option<String>,
    /// The condition under which `fix` helps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<Message>,
    /// Whether a domU may be down because of the problem.
    #[serde(rename = "critical")]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_critical: bool,
}

/// The problems that are more than printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProblemKind {
    /// The host lacks files that `init` gets back from the others.
    LostFiles,
    /// A job of `disk` is not finished.
    DiskJob,
    /// Another host still has a replica that `disk move` has replaced.
    OldCopyElsewhere,
    /// Its disk of `resource` has failed, and may be replaced.
    FailedDisk,
    /// Its replica of `resource` is StandAlone or Primary, and belongs to no domU that it lists.
    StrayReplica,
    /// `setup --renamed-from` is missing, so other advice may be refused.
    Rename,
    /// Also a kind of a later release.
    #[serde(other)]
    Other,
}

impl HostProblem {
    /// A problem that concerns no resource, and for which no domU is down.
    pub(crate) fn new(what: Message, advice: Option<Advice>) -> HostProblem {
        HostProblem {
            kind: ProblemKind::Other,
            resource: None,
            what,
            fix: advice.as_ref().and_then(Advice::command).map(String::from),
            condition: match advice {
                Some(Advice::If(condition, _)) => Some(condition),
                _ => None,
            },
            is_critical: false,
        }
    }

    pub(crate) fn of_kind(kind: ProblemKind, what: Message, advice: Option<Advice>) -> HostProblem {
        HostProblem {
            kind,
            ..HostProblem::new(what, advice)
        }
    }

    pub(crate) fn of_lost_files(what: Message) -> HostProblem {
        let init = OwnCommand::InitWrite.as_fix();
        HostProblem::of_kind(ProblemKind::LostFiles, what, Some(init))
    }

    /// The problem of a domU that was started in a login session. `start` takes its processes out
    /// of that session.
    pub(crate) fn of_login_session(domu: &DomuName) -> HostProblem {
        let what = msg!(
            "{} was started in a login session: a shutdown of the host kills its qemu before it can migrate or shut down",
            domu
        );
        HostProblem::new(what, Some(OwnCommand::Start(domu).as_fix()))
    }

    /// The problem of a host that has this record about itself. `abandoned` is what its failovers
    /// have left behind on other hosts.
    pub(crate) fn of_old_copy(record: &FormerReplica, abandoned: &[OldGeneration]) -> HostProblem {
        let mut note = record.note();
        let is_written = abandoned
            .iter()
            .any(|it| it.resource == record.resource && has_host(&record.now_on, &it.host));
        if !is_written {
            return HostProblem::new(note.what, note.advice.pop());
        }
        let what = msg!(
            "{}; a failover has written to it, and the others lack those writes",
            note.what
        );
        HostProblem::new(what, Some(record.cleanup_with_loss()))
    }

    pub(crate) fn is_fixed_by_init(&self) -> bool {
        self.kind == ProblemKind::LostFiles
    }

    /// Like `advice`, with the alternatives that `host` has no field to send.
    pub(crate) fn all_advice(&self, host: &HostName) -> Vec<Advice> {
        match (&self.resource, self.kind) {
            (Some(name), ProblemKind::FailedDisk) => Advice::for_failed_disk(name, host),
            // The `recover` in `fix` only explains the problem.
            (_, ProblemKind::StrayReplica) => vec![OwnCommand::Status.as_see()],
            _ => Vec::from_iter(self.advice()),
        }
    }

    /// The advice, as it is typed on the host that has the problem.
    pub(crate) fn advice(&self) -> Option<Advice> {
        let command = self.fix.clone()?;
        Some(match &self.condition {
            Some(condition) => Advice::If(condition.clone(), command),
            None => Advice::Fix(command),
        })
    }
}

/// Puts `new` in the place of the problems of this kind, if there are any.
pub(super) fn replace_kind(
    problems: &mut Vec<HostProblem>,
    kind: ProblemKind,
    new: Vec<HostProblem>,
) {
    if let Some(position) = problems.iter().position(|it| it.kind == kind) {
        problems.retain(|it| it.kind != kind);
        problems.splice(position..position, new);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn read(sent: Value) -> HostProblem {
        serde_json::from_value(sent).unwrap()
    }

    #[test]
    fn the_kind_counts_and_the_words_do_not() {
        let init = "xen-migrate init --write";
        for (kind, expected) in [
            ("disk-job", ProblemKind::DiskJob),
            ("other", ProblemKind::Other),
            ("of-a-later-release", ProblemKind::Other),
        ] {
            let problem = read(json!({"what": "", "fix": init, "kind": kind}));
            assert_eq!(problem.kind, expected);
        }
    }
}
