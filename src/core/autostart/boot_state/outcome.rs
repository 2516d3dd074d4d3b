//! The result of checking one domU, and how it is shown.
//!
//! Either the domU was started, or the gate's [`Decision`] says why not. The *evidence* of an outcome
//! is the message with its reason.

use crate::core::report::advice::Note;
use crate::core::report::finding::Severity;
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::stored_note::as_lines;
use crate::core::report::table_cell::TableCell;
use crate::core::start::Decision;
use crate::msg;
use serde::{Deserialize, Serialize};

/// The result of checking a domU.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StartOutcome {
    /// Nothing was done.
    Decided(Decision),
    /// The domU was started. The text is the evidence from before the start.
    Started(Message),
    /// The start was rolled back for this reason, and is tried again later.
    #[serde(rename = "steppedback", with = "as_lines")]
    RolledBack(Note),
    /// `xen-migrate failover` has started the domU, for this reason.
    Forced(Message),
}

impl StartOutcome {
    /// The name in `status --json` and in the metrics.
    pub fn json_name(&self) -> &'static str {
        match self {
            StartOutcome::Decided(decision) => decision.json_name(),
            StartOutcome::Started(_) => "started",
            StartOutcome::RolledBack(_) => "wait",
            StartOutcome::Forced(_) => "forced",
        }
    }

    /// Whether this host has started the domU, in a failover or otherwise.
    pub(crate) fn is_start(&self) -> bool {
        matches!(self, StartOutcome::Started(_) | StartOutcome::Forced(_))
    }

    /// Fails with the evidence, unless the domU was started.
    pub(crate) fn check_is_start(&self) -> Result<(), Message> {
        if self.is_start() {
            return Ok(());
        }
        Err(self.evidence().to_message())
    }

    /// Whether the gate has decided to wait.
    pub(crate) fn is_wait(&self) -> bool {
        matches!(self, StartOutcome::Decided(Decision::Wait(_)))
    }

    /// Whether the domU needs no admin: as far as this host knows, it runs or is meant to be down.
    pub fn is_healthy(&self) -> bool {
        match self {
            StartOutcome::Decided(decision) => decision.is_healthy(),
            StartOutcome::Started(_) | StartOutcome::Forced(_) => true,
            StartOutcome::RolledBack(_) => false,
        }
    }

    pub(in crate::core::autostart) fn set_evidence(&mut self, note: Note) {
        match self {
            StartOutcome::Decided(decision) => decision.set_evidence(note),
            StartOutcome::Started(reason) | StartOutcome::Forced(reason) => *reason = note.what,
            StartOutcome::RolledBack(evidence) => *evidence = note,
        }
    }

    pub fn evidence(&self) -> Note {
        match self {
            StartOutcome::Decided(decision) => decision.evidence(),
            StartOutcome::Started(reason) | StartOutcome::Forced(reason) => reason.clone().into(),
            StartOutcome::RolledBack(evidence) => evidence.clone(),
        }
    }

    /// Whether the domU runs on this host in the ordinary way, so that `status` needs to show no
    /// reason. `Forced` is left out: the reason for a failover is shown.
    pub(crate) fn runs_here_unforced(&self) -> bool {
        let exists =
            matches!(self, StartOutcome::Decided(Decision::Exists(reason)) if reason.is_healthy);
        exists || matches!(self, StartOutcome::Started(_))
    }

    fn severity(&self) -> Severity {
        match self {
            _ if self.is_healthy() => Severity::Ok,
            StartOutcome::RolledBack(_)
            | StartOutcome::Decided(Decision::MayStart(_) | Decision::Wait(_)) => Severity::Warning,
            _ => Severity::Critical,
        }
    }

    /// The STATE column of `status`.
    pub fn state_cell(&self) -> TableCell {
        self.severity().color().cell(self.describe_state())
    }

    fn describe_state(&self) -> Message {
        let decision = match self {
            StartOutcome::Started(_) => return msg!("running"),
            StartOutcome::Forced(_) => return msg!("force-started"),
            StartOutcome::RolledBack(_) => return msg!("waiting"),
            StartOutcome::Decided(decision) => decision,
        };
        match decision {
            Decision::Fault(_) => msg!("config error"),
            Decision::MayStart(_) | Decision::Wait(_) => msg!("waiting"),
            _ if !self.is_healthy() => msg!("not running"),
            Decision::Exists(_) => msg!("running"),
            Decision::Migrated(_) => msg!("away"),
            Decision::LeftAlone(reason) if reason.is_stopped_on_purpose => msg!("off"),
            Decision::LeftAlone(_) => msg!("running on peer"),
        }
    }

    /// The text that `start` prints and logs.
    pub fn describe(&self) -> Message {
        let (state, evidence) = (self.state_cell().text, self.evidence());
        match self {
            StartOutcome::Started(_) => msg!("started"),
            StartOutcome::Decided(Decision::Exists(reason)) if reason.is_healthy => {
                msg!("already running")
            }
            StartOutcome::Decided(Decision::LeftAlone(reason)) if reason.is_healthy => {
                msg!("not started: {}", evidence)
            }
            // This evidence is only a place, so the text is "away on beta".
            StartOutcome::Decided(Decision::Migrated(reason)) if reason.is_healthy => {
                msg!("{} {}", state, evidence)
            }
            _ => msg!("{}: {}", state, evidence),
        }
    }
}
