//! Which host tells of a problem, when `status --fleet --notify` runs on several.
//!
//! The hosts have no leader, and only read each other's [`Notifier`]. The first by name tells at
//! once. The others wait for their next run, and then tell what nobody has told. So the death of a
//! host, a broken mailer or a problem that only one host sees delays a mail, but does not lose it.

use std::collections::BTreeMap;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::core::report::names::HostName;

/// For how many runs a problem is left to other hosts that wait with it too. Their cron job may
/// have been removed.
const MAX_WAITED_RUNS: u8 = 3;

/// What `--notify` on one host has done about the current problems, by keys that are the same on
/// all hosts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notifier {
    /// This host has told of these.
    pub told: BTreeSet<String>,
    /// Another host has told of these, and will tell of their end.
    pub told_by_others: BTreeSet<String>,
    /// These were left to other hosts, for so many runs.
    pub waiting: BTreeMap<String, u8>,
}

/// What a host does about a problem that is new to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NotifyTurn {
    Tell,
    Wait,
    ToldByOther,
}

impl Notifier {
    /// `others` are the hosts that answer, with their notifiers if those have run lately.
    pub(crate) fn turn(
        &self,
        key: &str,
        us: &HostName,
        others: &[(HostName, Option<Notifier>)],
    ) -> NotifyTurn {
        let active = others
            .iter()
            .filter_map(|(host, notifier)| Some((host, notifier.as_ref()?)));
        if active.clone().any(|(_, other)| other.told.contains(key)) {
            return NotifyTurn::ToldByOther;
        }
        // Every release orders the hosts by the bytes of their names.
        let mut ahead = active.filter(|(host, _)| host.as_str() < us.as_str());
        let must_wait = match self.waiting.get(key) {
            None => ahead.next().is_some(),
            Some(runs) => {
                *runs < MAX_WAITED_RUNS && ahead.any(|(_, other)| other.waiting.contains_key(key))
            }
        };
        if must_wait {
            NotifyTurn::Wait
        } else {
            NotifyTurn::Tell
        }
    }

    /// Like `turn`, on a host that cannot read the one that is ahead of it. What that one has told
    /// is known only to third hosts.
    pub(crate) fn turn_behind_failed_link(
        &self,
        key: &str,
        others: &[(HostName, Option<Notifier>)],
    ) -> NotifyTurn {
        let mut active = others.iter().filter_map(|(_, notifier)| notifier.as_ref());
        let has_active = active.clone().next().is_some();
        let waited_runs = self.waiting.get(key).copied().unwrap_or(0);
        if active.any(|other| other.told.contains(key) || other.told_by_others.contains(key)) {
            NotifyTurn::ToldByOther
        } else if has_active && waited_runs < MAX_WAITED_RUNS {
            NotifyTurn::Wait
        } else {
            NotifyTurn::Tell
        }
    }
}
