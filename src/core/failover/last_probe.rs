//! How long it counts that a dead host was silent, while `failover ALL` starts one domU after the
//! other.

use crate::core::names::{HostName, ResourceName};
use serde::{Deserialize, Serialize};
use std::time::{Duration, SystemTime};

/// No domU is promoted or created if the last probe is older than this. DRBD would be slower to
/// show that the host is back: it tries to connect only every ten seconds.
const OLDEST_PROBE: Duration = Duration::from_secs(5);

/// Whether a probe that ended at this time still counts. It does not if the clock was set back.
pub(crate) fn is_recent_probe(ended: SystemTime, now: SystemTime) -> bool {
    now.duration_since(ended)
        .is_ok_and(|age| age <= OLDEST_PROBE)
}

/// What the processes of one `failover ALL` last saw of a host that is declared dead.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastProbe {
    pub host: HostName,
    /// When the failover of a domU last found the host silent, here and to the witnesses.
    pub ended: Option<SystemTime>,
    /// The host has shown a sign of life. No later probe takes that back.
    pub has_responded: bool,
    /// The resources that were Primary here before the `failover ALL`.
    pub own_resources: Vec<ResourceName>,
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
