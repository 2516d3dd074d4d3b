//! The last probe of a dead host, and how long its result stays valid.
//!
//! A *probe* tests whether a host that was declared dead is still silent. `failover ALL` starts the
//! domUs one after the other, and the host may come back meanwhile. So their starts share a
//! [`LastProbe`], and a start needs a recent one.

use crate::core::report::names::{HostName, ResourceName};
use serde::{Deserialize, Serialize};
use std::time::{Duration, SystemTime};

/// No domU is promoted or created if the last probe is older than this. DRBD would be slower to
/// show that the host is back: it tries to connect only every ten seconds.
const MAX_PROBE_AGE: Duration = Duration::from_secs(5);

/// Whether a probe that ended at this time still counts. It does not if the clock was set back.
pub(crate) fn is_recent_probe(ended: SystemTime, now: SystemTime) -> bool {
    now.duration_since(ended)
        .is_ok_and(|age| age <= MAX_PROBE_AGE)
}

/// What the starts of one `failover ALL` last saw of a host that is declared dead.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastProbe {
    pub host: HostName,
    /// When a probe last found that neither this host nor a witness gets an answer from it.
    /// `None`: no start has shared a result yet.
    #[serde(rename = "ended")]
    pub last_silent_at: Option<SystemTime>,
    /// The host has shown a sign of life. No later probe takes that back.
    pub has_responded: bool,
    /// DRBD's handler has found it silent too.
    #[serde(default)]
    pub was_silent_to_handler: bool,
    /// The resources that were Primary here before the `failover ALL`. If another Primary becomes
    /// StandAlone towards the host, `failover/silence.rs` takes that for a sign of life. These
    /// prove nothing, because a migration or the operator may have disconnected them.
    #[serde(rename = "own_resources")]
    pub already_primary_resources: Vec<ResourceName>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_counts_for_five_seconds_and_not_before_it_was_made() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        assert!(is_recent_probe(at(100), at(105)));
        assert!(!is_recent_probe(at(100), at(106)));
        assert!(!is_recent_probe(at(100), at(99)));
    }
}
