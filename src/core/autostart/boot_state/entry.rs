//! One entry of the boot state, and when it is *final*: the daemon then stops checking the domU.

use super::StartOutcome;
use crate::core::autostart::stored_entry;
use crate::core::start::Decision;
use crate::core::stored::state_file::Moment;
use serde::{Deserialize, Serialize};

/// How many seconds a peer must have been Primary before this host assumes that it runs the domU.
/// Until then the peer may be in the middle of a claim that it rolls back. Afterwards the entry is
/// final, so the daemon does not start the domU here if somebody shuts it down there.
pub(crate) const PEER_PRIMARY_SETTLE_SECONDS: u64 = 60;

/// For how many seconds the daemon goes on checking a domU that is left to another host, but is not
/// known to run well there. That host may have just booted after a power failure, and may start it
/// in a moment.
const WATCH_UNCLEAR_DOMU_SECONDS: u64 = 600;

/// The shortest and the longest pause between two checks of the daemon, in seconds. The pause is
/// random, because two hosts that boot together would otherwise always check at the same time.
pub(crate) const MIN_CHECK_INTERVAL_SECONDS: u64 = 240;
pub(crate) const MAX_CHECK_INTERVAL_SECONDS: u64 = 360;

/// A decision, and how long it has stayed the same.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecisionEntry {
    /// When the decision was made first.
    pub since: Moment,
    /// When the same decision was made last.
    pub until: Moment,
    /// How often it was made.
    pub times: u32,
    /// How many seconds the decision has stayed the same. A pause between two checks counts for at
    /// most [`MAX_CHECK_INTERVAL_SECONDS`], because the clock may have been set forward.
    #[serde(default, rename = "stood")]
    pub unchanged_seconds: u64,
    #[serde(flatten, with = "stored_entry")]
    pub outcome: StartOutcome,
}

impl DecisionEntry {
    /// The value of `unchanged_seconds` if the same decision is made again now.
    pub(super) fn unchanged_seconds_at(&self, now: Moment) -> u64 {
        let since_last_check = now.0.saturating_sub(self.until.0);
        self.unchanged_seconds + since_last_check.min(MAX_CHECK_INTERVAL_SECONDS)
    }

    /// Whether the daemon can stop checking this domU. Only an admin or the next boot changes such
    /// a result.
    pub(crate) fn is_final(&self) -> bool {
        let decision = match &self.outcome {
            StartOutcome::Started(_) | StartOutcome::Forced(_) => return true,
            StartOutcome::RolledBack(_) => return false,
            StartOutcome::Decided(decision) => decision,
        };
        let has_lasted = |seconds: u64| self.unchanged_seconds >= seconds;
        match decision {
            Decision::Wait(_) | Decision::MayStart(_) => false,
            Decision::Fault(_) | Decision::Exists(_) => true,
            Decision::LeftAlone(reason) if reason.is_stopped_on_purpose => true,
            Decision::Migrated(reason) if reason.is_healthy => true,
            // A peer is Primary, and this host is not.
            Decision::LeftAlone(reason) if reason.is_healthy => {
                has_lasted(PEER_PRIMARY_SETTLE_SECONDS)
            }
            // The domU is left to another host, and is not known to run well there.
            Decision::LeftAlone(_) | Decision::Migrated(_) => {
                has_lasted(WATCH_UNCLEAR_DOMU_SECONDS)
            }
        }
    }
}
