//! Detects that the operator has moved the table entry of a domU that is away.
//!
//! The tables then name the new home, but the state files still name the former one. `recover` ends
//! that visit where the domU is.

use super::{DomuProblem, Problem};
use crate::core::fleet::model::{Domu, DomuOnHost, Fleet};
use crate::core::placement::is_own_entry;
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::state_file::MigrationState;

impl<'a> Domu<'a> {
    /// Reports the first host that has to end the visit.
    pub(super) fn rehomed_while_away(&self) -> Option<DomuProblem> {
        let first = *self.hosts_with_obsolete_visit().first()?;
        let problem = Problem::RehomedWhileAway {
            former: first.home()?.clone(),
            new: (*self.hosts_with_own_entry().first()?).clone(),
        };
        Some(self.problem_on(first, problem))
    }

    /// The hosts whose state files name a home that has given the domU's only entry to another.
    /// That home comes last, because its `away` shows that it has not merely lost its files.
    pub(crate) fn hosts_with_obsolete_visit(&self) -> Vec<&DomuOnHost<'a>> {
        let mut hosts = Vec::from_iter(self.hosts.iter().filter(|it| it.state_entry.is_some()));
        hosts.sort_by_key(|it| (it.is_home(), it.host));
        let is_obsolete = |on: &&DomuOnHost<'a>| {
            on.state_entry.is_some_and(|it| !it.is_unfinished())
                && on.home().is_some_and(|home| self.has_given_up_entry(home))
        };
        let is_away = self
            .current_host()
            .is_some_and(|it| !it.has_state(MigrationState::Away));
        if is_away && self.hosts_with_own_entry().len() == 1 && hosts.iter().all(is_obsolete) {
            hosts
        } else {
            Vec::new()
        }
    }

    /// Whether a host that has sent the domU away has no table entry for it any more. If that host
    /// has not answered, the list that it last sent here decides.
    fn has_given_up_entry(&self, home: &HostName) -> bool {
        if let Some(on_host) = self.on(home) {
            return on_host.has_state(MigrationState::Away) && on_host.table_hosts.is_none();
        }
        let list = self.fleet.and_then(|it| it.here.received_lists.get(home));
        let listed = list.and_then(|list| list.current_record(&self.name));
        listed.is_some_and(|listed| !listed.is_from_home() && !listed.is_visitor)
    }
}

impl Fleet {
    /// Another host that has answered, and whose table has the domU as its own.
    pub(crate) fn other_host_with_own_entry(&self, domu: &DomuName) -> Option<&HostName> {
        for other in self.inventories().into_iter().skip(1) {
            let hosts = other.table_hosts(domu);
            if hosts.is_some_and(|hosts| is_own_entry(&other.host, hosts)) {
                return Some(&other.host);
            }
        }
        None
    }
}
