//! What has come of a failover, for each domU. The exit code, the summary, the log, `--json` and
//! what `status` says of a fenced host are views of it.
//!
//! Each process of a failover has a result of its own, and sends it to the one that has started it.

use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{Exit, Failure, combined_exit};
use crate::core::report::names::{DomuName, HostName};
use crate::core::report::stored_note::StoredNote;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailoverResult {
    pub(crate) domus: BTreeMap<DomuName, DomuOutcome>,
    /// What else has gone wrong, such as a host that cannot say whether a domU is down.
    pub(crate) problems: Vec<Failure>,
    /// The "dead" hosts that have shown life during the starts. No later silence takes that back.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) responders: Vec<HostName>,
    /// Something has changed even if no domU was started: a stall was ended, or a death saved.
    #[serde(skip)]
    pub(crate) has_changed: bool,
    /// A domU is left off that the operator may have typed the failover for. It is then no success
    /// to have started nothing.
    #[serde(skip)]
    pub(crate) may_have_missed_its_aim: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DomuOutcome {
    /// It runs on this host. In a dry run, it would.
    Started(HostName),
    /// It stays down on purpose.
    LeftOff(StoredNote),
    /// It may have been running, and is down. Only such a domU is *open*.
    Refused {
        why: Failure,
        /// `None`: it was not even tried.
        tried_on: Option<HostName>,
    },
}

impl DomuOutcome {
    pub(crate) fn is_started(&self) -> bool {
        matches!(self, DomuOutcome::Started(_))
    }

    pub(crate) fn is_open(&self) -> bool {
        matches!(self, DomuOutcome::Refused { .. })
    }

    /// The host that has started it, or has tried to.
    pub(crate) fn host(&self) -> Option<&HostName> {
        match self {
            DomuOutcome::Started(host) => Some(host),
            DomuOutcome::LeftOff(_) => None,
            DomuOutcome::Refused { tried_on, .. } => tried_on.as_ref(),
        }
    }

    /// Why it is down, in a sentence that names it.
    pub(crate) fn why_down(&self) -> Option<Note> {
        match self {
            DomuOutcome::Started(_) => None,
            DomuOutcome::LeftOff(note) => Some(note.to_note()),
            DomuOutcome::Refused { why, .. } => Some(why.to_note()),
        }
    }
}

pub(crate) fn why_excepted(domu: &DomuName) -> Note {
    let why = msg!("--except has left it out");
    let failover = OwnCommand::failover(domu).as_fix_if(msg!("it should run"));
    Note::new(msg!("{} is not started: {}", domu, why), [failover])
}

impl FailoverResult {
    fn set(&mut self, domu: &DomuName, outcome: DomuOutcome) {
        self.domus.insert(domu.clone(), outcome);
    }

    pub(crate) fn started(&mut self, domu: &DomuName, host: &HostName) {
        self.set(domu, DomuOutcome::Started(host.clone()));
    }

    pub(crate) fn left_off(&mut self, domu: &DomuName, why: &Note) {
        self.set(domu, DomuOutcome::LeftOff(StoredNote::of(why)));
    }

    pub(crate) fn not_tried(&mut self, domu: &DomuName, why: Note) {
        let (why, tried_on) = (Failure::of_note(Exit::PartlyFailed, why), None);
        self.set(domu, DomuOutcome::Refused { why, tried_on });
    }

    pub(crate) fn tried_in_vain(&mut self, domu: &DomuName, host: &HostName, why: Failure) {
        let tried_on = Some(host.clone());
        self.set(domu, DomuOutcome::Refused { why, tried_on });
    }

    /// Adds a later result, whose outcomes replace the earlier ones.
    pub(crate) fn merge(&mut self, later: FailoverResult) {
        self.domus.extend(later.domus);
        self.problems.extend(later.problems);
        self.responders.extend(later.responders);
    }

    pub(crate) fn started_domus(&self) -> Vec<DomuName> {
        let started = self.domus.iter().filter(|(_, it)| it.is_started());
        started.map(|(domu, _)| domu.clone()).collect()
    }

    pub(crate) fn open_count(&self) -> usize {
        self.domus.values().filter(|it| it.is_open()).count()
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.open_count() == 0 && self.problems.is_empty()
    }

    /// Why it is not complete.
    pub(crate) fn obstacles(&self) -> Vec<Note> {
        let open = self.domus.values().filter(|outcome| outcome.is_open());
        let problems = self.problems.iter().map(Failure::to_note);
        open.filter_map(DomuOutcome::why_down)
            .chain(problems)
            .collect()
    }

    /// The exit code of the starts that were tried.
    pub(crate) fn exit_of_starts(&self) -> Exit {
        let mut exits = Vec::new();
        for outcome in self.domus.values() {
            match outcome {
                DomuOutcome::Started(_) => exits.push(Exit::Done),
                DomuOutcome::Refused {
                    why,
                    tried_on: Some(_),
                } => exits.push(why.exit),
                DomuOutcome::Refused { .. } | DomuOutcome::LeftOff(_) => {}
            }
        }
        combined_exit(&exits)
    }

    pub(crate) fn exit(&self) -> Exit {
        let mut exit = self.exit_of_starts();
        let is_in_vain = self.may_have_missed_its_aim && self.started_domus().is_empty();
        if exit == Exit::Done && (is_in_vain || !self.is_complete()) {
            // Any other code says more than this one.
            let mut exits = self.problems.iter().map(|problem| problem.exit);
            exit = exits
                .rfind(|exit| *exit != Exit::PartlyFailed)
                .unwrap_or(Exit::PartlyFailed);
        }
        match exit {
            // A refusal would promise that nothing has changed.
            Exit::Refused if self.has_changed => Exit::PartlyFailed,
            exit => exit,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exit_code_follows_from_the_outcomes() {
        let [web, mail, idle] = ["web", "mail", "idle"].map(|name| name.parse().unwrap());
        let beta = "beta".parse().unwrap();
        let mut result = FailoverResult::default();
        result.left_off(&idle, &Note::default());
        assert_eq!(result.exit(), Exit::Done);
        result.not_tried(&mail, Note::default());
        assert_eq!(result.exit(), Exit::PartlyFailed);
        result.tried_in_vain(&web, &beta, Failure::new(Exit::Refused, "locked"));
        assert_eq!(result.exit(), Exit::Refused);
        result.has_changed = true;
        assert_eq!(result.exit(), Exit::PartlyFailed);
        result.started(&web, &beta);
        result.started(&mail, &beta);
        assert_eq!(result.exit(), Exit::Done);
        result
            .problems
            .push(Failure::new(Exit::Failed, "disk full"));
        assert_eq!(result.exit(), Exit::Failed);
    }
}
