//! The result of a run that migrates several domUs, such as `migrate ALL`.
//!
//! [`BatchResult`] collects an exit code for each domU while the run goes on. From those it derives
//! the exit code of the whole run, the summary for `--json`, and whether another attempt may help.
//! Several methods take `still_here`: the domains that remain on this host after the migrations.

use crate::core::batch::BlockedDomu;
use crate::core::fleet::diagnosis::Dependent;
use crate::core::report::event::{Event, RunSummary};
use crate::core::report::exit::{Exit, combined_exit};
use crate::core::report::names::{DomuName, HostName};
use crate::migration::batch::remaining::RemainingDomain;
use crate::migration::checks::exit_of_refusal;
use std::collections::BTreeSet;

/// How a run has ended.
pub(crate) struct BatchEnd {
    pub exit: Exit,
    /// Some domUs have failed for a reason that may go away by itself.
    pub may_succeed_later: bool,
}

impl BatchEnd {
    /// The end of a command for a single domU.
    pub(crate) fn from_exit(exit: Exit) -> BatchEnd {
        BatchEnd {
            exit,
            may_succeed_later: false,
        }
    }
}

/// How each domU of a run has ended so far.
#[derive(Default)]
pub(super) struct BatchResult {
    /// The domUs that were selected and cannot migrate.
    pub blocked_domus: Vec<BlockedDomu>,
    /// The exit code for each domU, in the order in which they ended.
    pub exits: Vec<(DomuName, Exit)>,
    /// The domUs that were planned and not begun. They have no exit code.
    pub not_begun: Vec<DomuName>,
    /// The domUs to plan again for another host: those whose target refused them or was
    /// unreachable, and those that were not begun.
    pub to_replan: Vec<DomuName>,
    /// The domUs that crashed when they arrived, with their targets.
    pub crashes: Vec<(HostName, DomuName)>,
    /// A cold move has failed and may have left its guest down, so no other is begun.
    pub is_aborted: bool,
    /// The domUs whose migration was cancelled, by a limit or on request.
    pub cancelled: BTreeSet<DomuName>,
}

impl BatchResult {
    /// A result in which only the domUs that cannot migrate have ended, as failed.
    pub(super) fn new(blocked_domus: Vec<BlockedDomu>) -> BatchResult {
        let exits = blocked_domus
            .iter()
            .map(|blocked| (blocked.domu.clone(), exit_of_refusal(blocked)))
            .collect();
        BatchResult {
            exits,
            blocked_domus,
            ..BatchResult::default()
        }
    }

    /// Forgets how a domU has ended, because it is tried again. `crashes` stays, so that nothing
    /// more migrates to those targets. `cancelled` stays too.
    pub(super) fn forget_for_retry(&mut self, domu: &DomuName) {
        self.exits.retain(|(name, _)| name != domu);
        self.blocked_domus.retain(|blocked| blocked.domu != *domu);
        self.not_begun.retain(|name| name != domu);
        self.to_replan.retain(|name| name != domu);
    }

    /// Forgets that a domU has failed, because it no longer has to migrate.
    pub(crate) fn forget_failure(&mut self, domu: &DomuName) {
        self.blocked_domus.retain(|blocked| blocked.domu != *domu);
        self.exits
            .retain(|(name, exit)| name != domu || *exit == Exit::Done);
    }

    /// The exit code for a domU. `None` if its migration was not begun.
    pub(crate) fn exit_of(&self, domu: &DomuName) -> Option<Exit> {
        let (_, exit) = self.exits.iter().find(|(name, _)| name == domu)?;
        Some(*exit)
    }

    pub(super) fn domus_where(&self, is_wanted: fn(Exit) -> bool) -> Vec<DomuName> {
        let wanted = self.exits.iter().filter(|(_, exit)| is_wanted(*exit));
        wanted.map(|(domu, _)| domu.clone()).collect()
    }

    /// Stores the newest reason why each of these domUs cannot migrate. A domU whose migration was
    /// tried is not added, because that migration has reported its own reason.
    pub(crate) fn update_reasons(&mut self, refused: &[BlockedDomu]) {
        for blocked in refused {
            if let Some(older) = self
                .blocked_domus
                .iter_mut()
                .find(|earlier| earlier.domu == blocked.domu)
            {
                *older = blocked.clone();
            } else if self.exit_of(&blocked.domu).is_none() {
                self.blocked_domus.push(blocked.clone());
            }
        }
    }

    /// Whether another attempt may move more domUs: some were not begun, or have failed for a
    /// reason that may go away by itself. The `hopeless` domUs, which the caller has given up, do
    /// not count as such failures.
    pub(crate) fn may_succeed_later(&self, hopeless: &[DomuName]) -> bool {
        // No more guests are to follow one that has crashed on arrival.
        if !self.crashes.is_empty() {
            return false;
        }
        // An `Undecided` domU waits for a person, so another attempt does not help it.
        let is_worth_retry = |(domu, exit): &(DomuName, Exit)| {
            !matches!(exit, Exit::Done | Exit::Undecided) && !hopeless.contains(domu)
        };
        !self.not_begun.is_empty() || self.exits.iter().any(is_worth_retry)
    }

    /// Whether any domU may have moved. One can arrive although its migration has failed, as when
    /// the cleanup is pending.
    pub(super) fn may_have_moved_any(&self, still_here: &[RemainingDomain]) -> bool {
        let unmoved = self.failed_in_place(still_here);
        // With any exit code but these three, the domU's migration has changed nothing.
        self.exits.iter().any(|(domu, exit)| {
            matches!(exit, Exit::Done | Exit::Failed | Exit::Undecided) && !unmoved.contains(&domu)
        })
    }

    /// The domUs whose migration has failed, and that are known to run where they were: it was
    /// cancelled before they arrived, or `still_here` shows them running.
    pub(super) fn failed_in_place(&self, still_here: &[RemainingDomain]) -> Vec<&DomuName> {
        let mut domus = Vec::new();
        for (domu, exit) in &self.exits {
            let runs_here = |here: &RemainingDomain| {
                here.name == domu.as_str() && here.abnormal_state.is_none() && !here.is_arriving
            };
            if *exit == Exit::Failed
                && (self.cancelled.contains(domu) || still_here.iter().any(runs_here))
            {
                domus.push(domu);
            }
        }
        domus
    }

    /// The exit code of the run.
    pub(super) fn exit(&self) -> Exit {
        let mut exits: Vec<Exit> = self.exits.iter().map(|(_, exit)| *exit).collect();
        exits.extend(self.not_begun.iter().map(|_| Exit::Failed));
        let has_crashes = !self.crashes.is_empty();
        // `exits` includes the domUs that have crashed.
        let has_other_domus = exits.len() > self.crashes.len();
        match combined_exit(&exits) {
            // A domU that crashed on its target has left this host all the same. So if there were
            // other domUs too, the run counts as partly done.
            Exit::Failed if has_crashes && has_other_domus => Exit::PartlyFailed,
            exit => exit,
        }
    }

    /// The last event of `--json`.
    pub(super) fn done_event(
        &self,
        exit: Exit,
        still_here: &[RemainingDomain],
        dependents: &[Dependent],
    ) -> Event {
        Event::Done(RunSummary {
            exit: exit.code(),
            moved: self.domus_where(|exit| exit == Exit::Done),
            failed: self.domus_where(|exit| exit != Exit::Done),
            not_begun: self.not_begun.clone(),
            still_here: still_here.iter().map(|here| here.name.clone()).collect(),
            dependents: dependents
                .iter()
                .map(|dependent| dependent.name.clone())
                .collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn domu(name: &str) -> DomuName {
        name.parse().unwrap()
    }

    #[test]
    fn what_was_not_begun_did_not_succeed() {
        let mut result = BatchResult {
            exits: vec![(domu("a"), Exit::Done)],
            ..BatchResult::default()
        };
        assert_eq!(result.exit(), Exit::Done);
        result.not_begun.push(domu("b"));
        assert_eq!(result.exit(), Exit::PartlyFailed);
        result.exits.clear();
        assert_eq!(result.exit(), Exit::Failed);
        result.forget_for_retry(&domu("b"));
        assert_eq!(result.exit(), Exit::Done);
    }
}
