//! The files that xen-drbd keeps for itself, and what it means if one cannot be read.
//!
//! `status` reports such a file as a [`DamagedFile`]: what is wrong, what is lost meanwhile, and
//! how to mend it. `docs/architecture.md` lists the files under "Stored files".

use crate::core::inventory::HostProblem;
use crate::core::stored::status_file;
use crate::core::words::advice::Advice;
use crate::core::words::command::OwnCommand;
use crate::core::words::message::Message;
use crate::core::words::names::{DomuName, HostName};
use crate::msg;
use serde::{Deserialize, Serialize};

/// A file on which a decision depends. Caches are not among them: they are written anew.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum OwnFile {
    /// The domU's own cap, saved while a migration slows it.
    Cap(DomuName),
    CancelledDiskJobs,
    ClusterMaintenance,
    DeadHosts,
    BootState,
    DiskJob,
    FormerReplicas,
    History,
    LastPrimaries,
    Maintenance,
    /// What this host keeps about the domU, such as its stop mark and its takeover.
    DomuNotes(DomuName),
    OutdatedData,
    OwnList,
    ReceivedList(HostName),
    /// The original bitmap UUIDs for absent hosts, saved when a resync has replaced them.
    RewrittenUuids,
    SentAtShutdown,
    /// The duplicate of the state file.
    StateFileCopy,
}

/// A file that exists, and cannot be read or understood.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamagedFile {
    pub path: String,
    #[serde(flatten)]
    pub problem: HostProblem,
}

impl DamagedFile {
    /// Whether `status` reports the damage with a domU instead of with the host. That is so for the
    /// notes of a domU that has a config here. They are the only file that gets no advice, because
    /// only `start` or `stop` may replace them.
    pub(crate) fn is_problem_of_domu(&self) -> bool {
        self.problem.fix.is_none()
    }
}

impl OwnFile {
    /// Describes the damage, with its consequence and advice. `has_config` says whether a domU has
    /// a config on this host.
    pub(crate) fn describe_damage(
        &self,
        path: String,
        why: &Message,
        has_config: impl Fn(&DomuName) -> bool,
    ) -> DamagedFile {
        let what = msg!("{} is damaged ({}): {}", path, why, self.consequence());
        // No other case may be without advice: `is_problem_of_domu` goes by that.
        let is_of_domu = matches!(self, OwnFile::DomuNotes(domu) if has_config(domu));
        let problem = HostProblem::new(what, (!is_of_domu).then(|| self.advice(&path)));
        DamagedFile { path, problem }
    }

    /// How to get rid of the damaged file. If it was a safeguard, the condition takes its place.
    pub(crate) fn advice(&self, path: &str) -> Advice {
        let move_away = Advice::Fix(format!("mv {path} {path}.damaged"));
        match self {
            OwnFile::DomuNotes(domu) => move_away.when(msg!("{} no longer exists", domu)),
            OwnFile::FormerReplicas => {
                move_away.when(msg!("no disk was moved away from this host"))
            }
            OwnFile::LastPrimaries => {
                move_away.when(msg!("no missing host was using a disk of this one"))
            }
            OwnFile::OutdatedData => move_away.when(msg!("the disks there have the newest data")),
            OwnFile::CancelledDiskJobs => move_away.when(msg!("no host has missed a disk cancel")),
            OwnFile::Maintenance => OwnCommand::EndMaintenance.as_fix_if(msg!("it is over")),
            OwnFile::ClusterMaintenance => {
                OwnCommand::EndClusterMaintenance.as_fix_if(msg!("the work is done"))
            }
            OwnFile::StateFileCopy => Advice::Fix(format!("cp {} {path}", status_file::PATH)),
            _ => move_away,
        }
    }

    /// What is lost while this file is damaged.
    fn consequence(&self) -> Message {
        match self {
            OwnFile::Cap(domu) => msg!("{} may still be slowed by a migration", domu),
            OwnFile::ClusterMaintenance => msg!("the cluster's maintenance does not end here"),
            OwnFile::DeadHosts => msg!("no host counts as dead until the next failover"),
            OwnFile::BootState => msg!("the decisions of xen-drbd-auto since the boot are lost"),
            OwnFile::DiskJob => msg!("only the other hosts know of this work on a disk"),
            OwnFile::FormerReplicas => {
                msg!("a domU starts here only while its disks are connected")
            }
            OwnFile::CancelledDiskJobs | OwnFile::LastPrimaries => {
                msg!("no work on a disk can be done here")
            }
            OwnFile::History => msg!("the history is incomplete"),
            OwnFile::Maintenance => msg!("this host stays in maintenance"),
            OwnFile::DomuNotes(domu) => msg!("it is not known whether {} should be off", domu),
            OwnFile::OutdatedData => msg!("no domU starts here"),
            OwnFile::OwnList => msg!("it is not known what the standbys have"),
            OwnFile::ReceivedList(host) => {
                msg!("a failover guesses until {} sends its list again", host)
            }
            OwnFile::RewrittenUuids => msg!("a start without a dead host may be refused"),
            OwnFile::SentAtShutdown => msg!("domUs may not return after an evacuation"),
            OwnFile::StateFileCopy => msg!("the state file has no duplicate"),
        }
    }
}
