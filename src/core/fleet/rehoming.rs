//! Detects that the operator has moved a domU's table entry to the host that the domU is visiting.
//!
//! That is how a domU gets a new home while it is away. The tables then name the new home, but the
//! state files still name the former one.

use super::Fleet;
use super::location::Domu;
use super::problem::{DomuProblem, Problem};
use crate::core::placement::is_own_entry;
use crate::core::stored::status_file::MigrationState;
use crate::core::words::names::DomuName;
use crate::core::words::names::HostName;

impl Domu<'_> {
    /// Reports a domU whose table entry is now only on the host that it is visiting. By the state
    /// files it would still be brought back to its former home.
    pub(super) fn rehomed_while_away(&self) -> Option<DomuProblem> {
        let current_host = self
            .current_host()
            .filter(|on_host| on_host.has_own_entry())?;
        let visit = current_host.state_entry?;
        let former_home = visit.home_for(current_host.host);
        if visit.state != MigrationState::Visiting
            || self.hosts_with_own_entry().len() > 1
            || !self.has_given_up_entry(former_home)
        {
            return None;
        }
        Some(self.problem_on(current_host, Problem::RehomedWhileAway(former_home.clone())))
    }

    /// Whether a host that has sent the domU away has no table entry for it any more. If that host
    /// has not answered, the list that it last sent here decides.
    fn has_given_up_entry(&self, home: &HostName) -> bool {
        if let Some(on_host) = self.on(home) {
            return on_host.has_state(MigrationState::Away) && on_host.table_hosts.is_none();
        }
        let list = self
            .fleet
            .and_then(|fleet| fleet.here.received_lists.get(home));
        let listed = list.and_then(|list| list.current_record(&self.name));
        listed.is_some_and(|listed| !listed.is_from_home() && !listed.is_visitor)
    }
}

impl Fleet {
    /// Another host that has answered, and whose table has the domU as its own.
    pub(crate) fn other_host_with_own_entry(&self, domu: &DomuName) -> Option<&HostName> {
        for other in self.inventories().into_iter().skip(1) {
            let entry = other.table_entries.iter().find(|entry| entry.domu == *domu);
            if entry.is_some_and(|entry| is_own_entry(&other.host, &entry.hosts)) {
                return Some(&other.host);
            }
        }
        None
    }
}
