//! What is decided about the start of a domU: to start it, to wait, or to leave it alone.
//!
//! The gate returns a [`Decision`] when it refuses a start. `xen-drbd-auto` stores one for each
//! domU in the boot state, and its `status` and `explain` show them. The *evidence* of a decision
//! is the text that tells the operator why, with any advice. The `serde` attributes store
//! the evidence as plain text.

use crate::core::report::advice::Note;
use crate::core::report::message::Message;
use crate::core::report::stored_note::as_lines;
use serde::{Deserialize, Serialize};

/// What to do with a domU, with the evidence for it.
///
/// In three of the variants there is nothing to start. Each of them can be *healthy*, or need an
/// admin ([`NoStartReason::is_healthy`]).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "decision", content = "evidence", rename_all = "lowercase")]
pub enum Decision {
    /// The config is invalid or has no DRBD disk. An admin must fix it.
    Fault(Message),
    /// The domU has a domain on this host. That is healthy if it runs under the domU's own name,
    /// and not under one such as `web--incoming`.
    Exists(NoStartReason),
    /// According to the state file the domU is on another host. That is healthy unless DRBD
    /// contradicts it.
    Migrated(NoStartReason),
    /// This host leaves the domU alone, for one of two reasons:
    ///
    /// * Another host has it, as a disk that is Primary there or that host's answer shows. That is
    ///   not healthy if the disk is Primary here as well.
    /// * It is not to be started, although it may run nowhere
    ///   ([`NoStartReason::is_stopped_on_purpose`]).
    #[serde(rename = "ignored")]
    LeftAlone(NoStartReason),
    /// DRBD proves that no other host runs the domU, so it may be started.
    #[serde(rename = "claim")]
    MayStart(Message),
    /// The state is not certain, or another process works on the domU. It is checked again later.
    #[serde(with = "as_lines")]
    Wait(Note),
}

/// Why a domU is not started, and whether an admin has to do something.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoStartReason {
    #[serde(with = "as_lines")]
    pub evidence: Note,
    /// As far as this host knows, the domU runs or is meant to be down, and nothing needs to be
    /// repaired.
    #[serde(rename = "well")]
    pub is_healthy: bool,
    /// The domU is left alone even if it runs nowhere: it is off, was shut down at its home, or is
    /// a visitor that its home does not want started here. This is a flag of
    /// [`Decision::LeftAlone`] and not a variant, because the boot state has it so.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(rename = "stopped")]
    pub is_stopped_on_purpose: bool,
}

impl NoStartReason {
    pub(crate) fn healthy(evidence: impl Into<Note>) -> NoStartReason {
        NoStartReason {
            evidence: evidence.into(),
            is_healthy: true,
            is_stopped_on_purpose: false,
        }
    }

    pub(crate) fn unhealthy(evidence: impl Into<Note>) -> NoStartReason {
        NoStartReason {
            is_healthy: false,
            ..NoStartReason::healthy(evidence)
        }
    }

    /// The decision to leave the domU alone for this reason, even if it runs nowhere.
    pub(super) fn keep_stopped(mut self) -> Decision {
        self.is_stopped_on_purpose = true;
        Decision::LeftAlone(self)
    }
}

impl Decision {
    /// The decision to wait, without advice.
    pub fn wait(reason: Message) -> Decision {
        Decision::Wait(reason.into())
    }

    /// Whether the gate reports a domU that `xen-migrate stop` has stopped as off, instead of
    /// reporting this decision. "Off" must not hide a fault, or a sign that the domU runs
    /// somewhere.
    pub(crate) fn yields_to_stop_mark(&self) -> bool {
        match self {
            Decision::MayStart(_) | Decision::Wait(_) => true,
            // The state file says that the domU is on another host. That is a sign that it runs,
            // but only as long as DRBD does not contradict it.
            Decision::Migrated(no_start) => !no_start.is_healthy,
            Decision::Fault(_) | Decision::Exists(_) | Decision::LeftAlone(_) => false,
        }
    }

    /// The name in `status --json` and in the metrics.
    pub fn json_name(&self) -> &'static str {
        match self {
            Decision::Fault(_) => "fault",
            Decision::Exists(_) => "exists",
            Decision::Migrated(_) => "migrated",
            Decision::LeftAlone(_) => "ignored",
            Decision::MayStart(_) => "claim",
            Decision::Wait(_) => "wait",
        }
    }

    /// Whether the domU needs no admin: as far as this host knows, it runs somewhere or is meant to
    /// be down.
    pub fn is_healthy(&self) -> bool {
        match self {
            Decision::Exists(no_start)
            | Decision::Migrated(no_start)
            | Decision::LeftAlone(no_start) => no_start.is_healthy,
            Decision::Fault(_) | Decision::MayStart(_) | Decision::Wait(_) => false,
        }
    }

    /// Replaces the evidence. `Fault` and `MayStart` have no advice, so they take only the text.
    pub(crate) fn set_evidence(&mut self, note: Note) {
        match self {
            Decision::Exists(no_start)
            | Decision::Migrated(no_start)
            | Decision::LeftAlone(no_start) => {
                no_start.evidence = note;
            }
            Decision::Wait(evidence) => *evidence = note,
            Decision::Fault(reason) | Decision::MayStart(reason) => *reason = note.what,
        }
    }

    pub fn evidence(&self) -> Note {
        match self {
            Decision::Exists(no_start)
            | Decision::Migrated(no_start)
            | Decision::LeftAlone(no_start) => no_start.evidence.clone(),
            Decision::Wait(evidence) => evidence.clone(),
            Decision::Fault(reason) | Decision::MayStart(reason) => reason.clone().into(),
        }
    }
}
