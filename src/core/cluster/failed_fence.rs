//! What the fence agent remembers of an attempt that has failed. Pacemaker keeps only the fact.

use crate::core::report::names::HostName;
use crate::core::report::stored_note::StoredMessage;
use crate::core::stored::state_file::Moment;
use serde::{Deserialize, Serialize};

/// Pacemaker tries again after a minute, and an attempt can take several.
const SAME_LOSS_SECONDS: u64 = 600;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedFence {
    pub host: HostName,
    pub at: Moment,
    pub why: StoredMessage,
}

impl FailedFence {
    pub(crate) fn is_recent(&self, now: Moment) -> bool {
        now.0.abs_diff(self.at.0) < SAME_LOSS_SECONDS
    }
}
