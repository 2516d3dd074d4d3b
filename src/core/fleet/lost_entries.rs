//! The entries that a host has lost, because it was replaced after a failover.

use super::hosts::Fleet;
use crate::core::command::OwnCommand;
use crate::core::inventory::{HostProblem, Inventory};
use crate::core::names::{DomuName, join};
use crate::msg;

impl Fleet {
    /// The problem of a host that is back without the entries of the domUs that were taken over
    /// from it.
    pub(crate) fn lost_entries(&self, home: &Inventory) -> Option<HostProblem> {
        let init = OwnCommand::Init;
        // The host finds that out itself when it sends its list.
        let mut fixes = home.problems.iter().flat_map(|problem| &problem.fix);
        if fixes.any(|fix| *fix == init.to_string()) {
            return None;
        }
        let mut lost: Vec<&DomuName> = Vec::new();
        for survivor in self.inventories() {
            if let Some(list) = survivor.lists.get(&home.host) {
                lost.extend(survivor.taken_over.keys().filter(|it| list.has_entry(it)));
            }
        }
        lost.retain(|domu| self.domu(domu).claimants().is_empty());
        if lost.is_empty() {
            return None;
        }
        let what = msg!(
            "no longer has the entries of its domUs: {}",
            join(lost, ", ")
        );
        Some(HostProblem::new(what, Some(init.fix())))
    }
}
