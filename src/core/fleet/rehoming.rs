//! Detects that the operator has moved a domU's table entry to the host that the domU is visiting.

use super::location::Domu;
use super::problem::{DomuProblem, Problem};
use crate::core::names::HostName;
use crate::core::status_file::MigrationState;

impl Domu<'_> {
    /// The problem that the state files still have the former home, so that the domU would be
    /// brought back there.
    pub(super) fn rehomed_while_away(&self) -> Option<DomuProblem> {
        let current_host = self
            .current_host()
            .filter(|on_host| on_host.has_own_entry())?;
        let visit = current_host.state_entry?;
        let former = visit.home_for(current_host.host);
        if visit.state != MigrationState::Visiting
            || self.hosts_with_own_entry().len() > 1
            || !self.has_given_up_entry(former)
        {
            return None;
        }
        Some(self.problem_on(current_host, Problem::RehomedWhileAway(former.clone())))
    }

    /// Whether a host that has sent the domU away has no entry for it any more. If it has not
    /// answered, its list tells.
    fn has_given_up_entry(&self, home: &HostName) -> bool {
        if let Some(on_host) = self.on(home) {
            return on_host.has_state(MigrationState::Away) && on_host.table_hosts.is_none();
        }
        let list = self
            .fleet
            .and_then(|fleet| fleet.here.received_lists.get(home));
        let list_item = list.and_then(|list| list.current_record(&self.name));
        list_item.is_some_and(|list_item| list_item.entry.is_none() && !list_item.is_visitor)
    }
}
