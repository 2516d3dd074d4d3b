//! The problems of a host that belong to none of its domUs. Code tells them apart by their
//! [`ProblemKind`], so their words are free to change.

use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::finding::{Finding, Severity};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::stored::former_replica::FormerReplica;
use crate::core::stored::stale_generations::OldGeneration;
use crate::msg;
use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantNames};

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

/// The name of a variant is its code in JSON, and between hosts.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantNames,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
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
    /// Like `FailedDisk`, but a new disk could join two sides, or the old one may yet appear.
    DetachedDisk,
    /// This host has a replica that `disk move` has replaced.
    OldCopy,
    /// The disks of one domU have different standbys.
    SplitDisks,
    ResyncRefused,
    VerifyOwed,
    VerifyRefused,
    /// A domU writes to the volume below DRBD.
    WriteBelowDrbd,
    VolumeRenamed,
    /// A snapshot was merged into the volume below DRBD.
    VolumeMerged,
    /// A rollback has not ended.
    HalfWritten,
    SnapshotFull,
    /// A snapshot has overflowed, or was not completed.
    SnapshotLost,
    DrbdConf,
    DrbdNotAtBoot,
    UnreadableGeneration,
    /// Not every domU of a dead host is known.
    UnknownGuests,
    /// A standby lacks this host's list, or could not use it.
    StandbyNotReady,
    Timer,
    ConfigFault,
    TableFault,
    SettingFault,
    DamagedFile,
    /// The host cannot read its record, so it permits no start.
    RecordLost,
    /// A file system is full or read-only.
    Unwritable,
    LoginSession,
    Xendomains,
    /// A kind that the host's release, or this one, has no name for.
    #[serde(other)]
    Other,
}

impl ProblemKind {
    pub(crate) fn code(self) -> &'static str {
        self.into()
    }
}

impl HostProblem {
    /// A problem that concerns no resource, and for which no domU is down.
    pub(crate) fn new(kind: ProblemKind, what: Message, advice: Option<Advice>) -> HostProblem {
        HostProblem {
            kind,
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

    pub(crate) fn of_lost_files(what: Message) -> HostProblem {
        let init = OwnCommand::InitWrite.as_fix();
        HostProblem::new(ProblemKind::LostFiles, what, Some(init))
    }

    /// The problem of a domU that was started in a login session. `start` takes its processes out
    /// of that session.
    pub(crate) fn of_login_session(domu: &DomuName) -> HostProblem {
        let what = msg!(
            "{} was started in a login session: a shutdown of the host kills its qemu before it can migrate or shut down",
            domu
        );
        let start = OwnCommand::Start(domu).as_fix();
        HostProblem::new(ProblemKind::LoginSession, what, Some(start))
    }

    /// The problem of a host that has this record about itself. `abandoned` is what its failovers
    /// have left behind on other hosts.
    pub(crate) fn of_old_copy(record: &FormerReplica, abandoned: &[OldGeneration]) -> HostProblem {
        let mut note = record.note();
        let is_written = abandoned
            .iter()
            .any(|it| it.resource == record.resource && record.now_on.contains(&it.host));
        if !is_written {
            return HostProblem::new(ProblemKind::OldCopy, note.what, note.advice.pop());
        }
        let what = msg!(
            "{}; a failover has written to it, and the others lack those writes",
            note.what
        );
        HostProblem::new(ProblemKind::OldCopy, what, Some(record.cleanup_with_loss()))
    }

    pub(crate) fn is_fixed_by_init(&self) -> bool {
        self.kind == ProblemKind::LostFiles
    }

    /// This problem of `host`, for a person who reads it on `reader`.
    pub(crate) fn finding(&self, host: &HostName, reader: &HostName) -> Finding {
        let advice = self.all_advice(host).into_iter();
        let advice = advice.map(|it| it.on(host).as_seen_from(reader));
        let severity = if self.is_critical {
            Severity::Critical
        } else {
            Severity::Warning
        };
        let note = Note::new(self.what.clone(), advice);
        Finding::new(host, self.kind.code(), severity, note)
    }

    /// Like `advice`, with the alternatives that `host` has no field to send.
    fn all_advice(&self, host: &HostName) -> Vec<Advice> {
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
