//! The files that xen-drbd keeps beside the record, and what it means if one cannot be read.
//!
//! `status` reports such a file as a [`DamagedFile`]: what is wrong, what is lost meanwhile, and
//! how to mend it.

use crate::core::inventory::{HostProblem, ProblemKind};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::state_file;
use crate::msg;
use serde::{Deserialize, Serialize};

/// A file on which a decision depends. Caches are not among them: they are written anew.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum OwnFile {
    /// The domU's own cap, saved while a migration slows it.
    Cap(DomuName),
    ClusterMaintenance,
    BootState,
    History,
    Maintenance,
    OwnList,
    ReceivedList(HostName),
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

impl OwnFile {
    /// Describes the damage, with its consequence and advice.
    pub(crate) fn describe_damage(&self, path: &str, why: &Message) -> DamagedFile {
        let what = msg!("{} is damaged ({}): {}", path, why, self.consequence());
        DamagedFile {
            path: path.to_string(),
            problem: HostProblem::new(ProblemKind::DamagedFile, what, Some(self.advice(path))),
        }
    }

    /// How to get rid of the damaged file. If it was a safeguard, the condition takes its place.
    pub(crate) fn advice(&self, path: &str) -> Advice {
        match self {
            OwnFile::Maintenance => OwnCommand::EndMaintenance.as_fix_if(msg!("it is over")),
            OwnFile::ClusterMaintenance => {
                OwnCommand::EndClusterMaintenance.as_fix_if(msg!("the work is done"))
            }
            OwnFile::StateFileCopy => Advice::Fix(format!("cp {} {path}", state_file::PATH)),
            _ => Advice::Fix(format!("mv {path} {path}.damaged")),
        }
    }

    /// What is lost while this file is damaged.
    fn consequence(&self) -> Message {
        match self {
            OwnFile::Cap(domu) => msg!("{} may still be slowed by a migration", domu),
            OwnFile::ClusterMaintenance => msg!("the cluster's maintenance does not end here"),
            OwnFile::BootState => msg!("the decisions of xen-drbd-auto since the boot are lost"),
            OwnFile::History => msg!("the history is incomplete"),
            OwnFile::Maintenance => msg!("this host stays in maintenance"),
            OwnFile::OwnList => msg!("it is not known what the standbys have"),
            OwnFile::ReceivedList(host) => {
                msg!("a failover guesses until {} sends its list again", host)
            }
            OwnFile::SentAtShutdown => msg!("domUs may not return after an evacuation"),
            OwnFile::StateFileCopy => msg!("the state file has no duplicate"),
        }
    }
}
