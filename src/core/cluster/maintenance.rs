//! Maintenance of the cluster: Pacemaker is stopped on all hosts, while Corosync runs on.
//!
//! So nobody fences, no fence is remembered, and sbd resets nothing. The end is safe without a
//! network too: a Pacemaker that starts fences no host that it has not seen, and sbd does not miss a
//! quorum that it has not had.

use crate::core::report::message::Message;
use crate::core::stored::state_file::Moment;
use crate::msg;
use serde::{Deserialize, Serialize};

/// The action of our resource agent that a timer runs each minute.
pub(crate) const END_IF_DUE: &str = "end-maintenance-if-due";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterMaintenance {
    pub until: Moment,
    pub reason: String,
    /// Its file cannot be read, so only the operator ends it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_end_unknown: bool,
}

impl ClusterMaintenance {
    pub(crate) fn is_over(&self, now: Moment) -> bool {
        !self.is_end_unknown && self.until.0 <= now.0
    }

    pub(crate) fn description(&self) -> Message {
        if self.is_end_unknown {
            return msg!(
                "in maintenance without a known end: no host is fenced or reset, and nothing fails over"
            );
        }
        msg!(
            "in maintenance until {} ({}): no host is fenced or reset, and nothing fails over",
            self.until.to_string(),
            self.reason
        )
    }
}
