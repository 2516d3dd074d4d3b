//! A domU whose entry was moved to the host that it visits.

use super::location::Domu;
use super::problem::{DomuProblem, Problem};
use crate::core::names::HostName;
use crate::core::status_file::MigrationState;

impl Domu<'_> {
    /// The problem that the state files still have the former home, so that the domU would be
    /// brought back there.
    pub(super) fn rehomed_while_away(&self) -> Option<DomuProblem> {
        let runner = self.runner().filter(|on| on.lists_as_own())?;
        let visit = runner.state_entry?;
        let former = visit.home_for(runner.host);
        if visit.state != MigrationState::Visiting
            || self.claimants().len() > 1
            || !self.has_given_up_entry(former)
        {
            return None;
        }
        Some(self.seen_on(runner, Problem::RehomedWhileAway(former.clone())))
    }

    /// Whether a host that has sent the domU away has no entry for it any more. If it has not
    /// answered, its list tells.
    fn has_given_up_entry(&self, home: &HostName) -> bool {
        if let Some(on) = self.on(home) {
            return on.has_state(MigrationState::Away) && on.listed.is_none();
        }
        let list = self.fleet.and_then(|fleet| fleet.here.lists.get(home));
        let listed = list.and_then(|list| list.kept(&self.name));
        listed.is_some_and(|listed| listed.entry.is_none() && !listed.is_visitor)
    }
}
