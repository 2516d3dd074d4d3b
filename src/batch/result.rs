//! How the migrations of one run have ended.

use crate::batch::remaining::Here;
use crate::batch::setbacks::Setbacks;
use crate::core::batch::Left;
use crate::core::event::{Done, Event};
use crate::core::exit::Exit;
use crate::core::fleet::Dependent;
use crate::core::names::{DomuName, HostName};
use crate::migration::checks::exit_of_refusal;
use crate::migration::recover;
use std::collections::BTreeSet;

/// How a run has ended.
pub(crate) struct BatchEnd {
    pub exit: Exit,
    /// Some domUs have failed for a reason that can pass without a person.
    pub may_succeed_later: bool,
}

impl BatchEnd {
    /// The end of a command for a single domU.
    pub(crate) fn of_one(exit: Exit) -> BatchEnd {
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
    pub not_tried: Vec<Left>,
    /// The exit code for each domU, in the order in which they ended.
    pub ends: Vec<(DomuName, Exit)>,
    /// What was planned and not begun.
    pub not_begun: Vec<DomuName>,
    /// The domUs to plan again for another host: those whose target refused them or was
    /// unreachable, and those that were not begun.
    pub again: Vec<DomuName>,
    /// The domUs that crashed when they arrived, with their targets.
    pub crashes: Vec<(HostName, DomuName)>,
    /// A cold move has failed and may have left its guest down, so no other is begun.
    pub is_given_up: bool,
    /// The domUs whose migration was cancelled, by a limit or on request.
    pub cancelled: BTreeSet<DomuName>,
}

impl BatchResult {
    /// A result in which only the domUs that cannot migrate have ended, as failed.
    pub(super) fn new(not_tried: Vec<Left>) -> BatchResult {
        let ends = not_tried.iter();
        let ends = ends.map(|left| (left.domu.clone(), exit_of_refusal(left)));
        BatchResult {
            ends: ends.collect(),
            not_tried,
            ..BatchResult::default()
        }
    }

    /// Forgets how a domU has ended, because it is tried again.
    pub(super) fn forget(&mut self, domu: &DomuName) {
        self.ends.retain(|(name, _)| name != domu);
        self.not_tried.retain(|left| left.domu != *domu);
        self.not_begun.retain(|name| name != domu);
        self.again.retain(|name| name != domu);
    }

    /// Forgets that a domU has failed, because it no longer has to migrate.
    pub(crate) fn forget_failure(&mut self, domu: &DomuName) {
        self.not_tried.retain(|left| left.domu != *domu);
        self.ends
            .retain(|(name, exit)| name != domu || *exit == Exit::Done);
    }

    /// The exit code for a domU. `None` if its migration was not begun.
    pub(crate) fn exit_of(&self, domu: &DomuName) -> Option<Exit> {
        let (_, exit) = self.ends.iter().find(|(name, _)| name == domu)?;
        Some(*exit)
    }

    /// Notes why these domUs cannot migrate now, unless a failed migration has said it.
    pub(crate) fn update_reasons(&mut self, refused: &[Left]) {
        for left in refused {
            if let Some(older) = self
                .not_tried
                .iter_mut()
                .find(|earlier| earlier.domu == left.domu)
            {
                *older = left.clone();
            } else if self.exit_of(&left.domu).is_none() {
                self.not_tried.push(left.clone());
            }
        }
    }

    /// Adds the ends of this run to what `--wait` remembers for its next attempt.
    pub(super) fn add_to_setbacks(&self, setbacks: &mut Setbacks) {
        for (domu, exit) in &self.ends {
            setbacks.note_end(domu, *exit);
            if *exit == Exit::Failed {
                let has_crashed = self.crashes.iter().any(|(_, it)| it == domu);
                setbacks.add(domu, has_crashed || self.cancelled.contains(domu));
            }
        }
    }

    /// Whether a domU has failed for a reason that can pass without a person.
    pub(crate) fn may_succeed_later(&self, hopeless: &[DomuName]) -> bool {
        let can_pass = |(domu, exit): &(DomuName, Exit)| {
            !matches!(exit, Exit::Done | Exit::Undecided) && !hopeless.contains(domu)
        };
        self.crashes.is_empty() && (!self.not_begun.is_empty() || self.ends.iter().any(can_pass))
    }

    /// Whether any domU may have moved. One can arrive although its migration has failed, as when
    /// the cleanup is pending.
    pub(super) fn may_have_moved_any(&self, still_here: &[Here]) -> bool {
        let unmoved = self.failed_in_place(still_here);
        self.ends.iter().any(|(domu, exit)| {
            matches!(exit, Exit::Done | Exit::Failed | Exit::Undecided) && !unmoved.contains(&domu)
        })
    }

    /// The domUs whose migration has failed, and that are known to run where they were.
    pub(super) fn failed_in_place(&self, still_here: &[Here]) -> Vec<&DomuName> {
        let mut domus = Vec::new();
        for (domu, exit) in &self.ends {
            let is_it = |here: &Here| {
                here.name == domu.as_str() && here.state.is_none() && !here.is_arriving
            };
            if *exit == Exit::Failed
                && (self.cancelled.contains(domu) || still_here.iter().any(is_it))
            {
                domus.push(domu);
            }
        }
        domus
    }

    /// The exit code of the run.
    pub(super) fn exit(&self) -> Exit {
        let mut ends: Vec<Exit> = self.ends.iter().map(|(_, exit)| *exit).collect();
        ends.extend(self.not_begun.iter().map(|_| Exit::Failed));
        match recover::of_several(&ends) {
            // A domU that crashed on its target has left this host all the same. So if there were
            // other domUs too, the run counts as partly done.
            Exit::Failed if ends.len() > self.crashes.len() && !self.crashes.is_empty() => {
                Exit::Partly
            }
            exit => exit,
        }
    }

    /// The last event of `--json`.
    pub(super) fn event(&self, exit: Exit, still_here: &[Here], dependents: &[Dependent]) -> Event {
        let (moved, failed): (Vec<_>, Vec<_>) =
            self.ends.iter().partition(|(_, exit)| *exit == Exit::Done);
        let names =
            |ends: Vec<&(DomuName, Exit)>| ends.iter().map(|(domu, _)| domu.clone()).collect();
        Event::Done(Done {
            exit: exit.code(),
            moved: names(moved),
            failed: names(failed),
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
            ends: vec![(domu("a"), Exit::Done)],
            ..BatchResult::default()
        };
        assert_eq!(result.exit(), Exit::Done);
        result.not_begun.push(domu("b"));
        assert_eq!(result.exit(), Exit::Partly);
        result.ends.clear();
        assert_eq!(result.exit(), Exit::Failed);
        result.forget(&domu("b"));
        assert_eq!(result.exit(), Exit::Done);
    }
}
