//! The problems with stop marks. A host that has missed the last `stop` or
//! `start` would do the wrong thing at its boot or in a failover.
//!
//! The advice is to repeat that command, which tells all hosts again. A domU is *kept off* after
//! `xen-migrate stop`, until the next `start`.

use crate::core::fleet::diagnosis::{DomuProblem, Problem};
use crate::core::fleet::model::Domu;
use crate::core::placement::{DesiredState, Home};
use crate::core::report::names::HostName;

impl Domu<'_> {
    /// The problems of the hosts whose marks are stale.
    pub(super) fn stop_mark_problems(&self) -> Vec<DomuProblem> {
        let mut found = Vec::new();
        // No host claims a domU that was removed or renamed, and no list makes a failover start it.
        let is_removed = self.placement.home == Home::Unknown
            && self.current_host().is_none()
            && self.hosts.iter().all(|on| on.table_hosts.is_none())
            && !self.here().has_config;
        for on in self.hosts_with_stale_stop_mark() {
            if is_removed && !on.has_config_for_boot {
                continue;
            }
            let problem = self.missed_command_problem();
            found.extend(problem.map(|problem| self.problem_on(on, problem)));
        }
        found
    }

    /// The problem of a host that has missed the last `stop` or `start`.
    fn missed_command_problem(&self) -> Option<Problem> {
        match self.current_host() {
            // The domU runs although it is marked as off. `RunningButKeptOff` reports that.
            Some(current) if current.is_kept_off() || self.is_kept_off() => None,
            // A missing host may have started it, but no host has the mark of that.
            None if !self.is_kept_off() && self.stop_mark().is_some_and(|mark| mark.off) => None,
            None if self.is_kept_off() => Some(Problem::MissedStop),
            _ => Some(Problem::MissedStart),
        }
    }

    /// Where to repeat a command that may really stop or start the domU: on the host that has it,
    /// else on its home, else on one with its config, else on the host that runs this command.
    pub(in crate::core::fleet) fn host_to_stop_or_start_on(&self) -> &HostName {
        let current = self.current_host().map(|on| on.host);
        let with_config = self.hosts.iter().find(|on| on.has_config).map(|on| on.host);
        current
            .or(self.home())
            .or(with_config)
            .unwrap_or(self.here().host)
    }

    /// Where to repeat a command that has nothing to stop or start, and only tells the other hosts.
    /// The host that runs this command is preferred, because another may have no migration key.
    pub(in crate::core::fleet) fn host_to_tell_others_from(&self) -> &HostName {
        let here = self.here();
        if here.has_config {
            here.host
        } else {
            self.host_to_stop_or_start_on()
        }
    }

    /// Whether the domU is kept off, or a host cannot read its mark, which may be that of a `stop`.
    pub(in crate::core::fleet) fn may_be_kept_off(&self) -> bool {
        self.placement.desired_state != DesiredState::Running
    }
}
