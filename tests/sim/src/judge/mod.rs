//! The rules that hold whatever has happened, judged against the truth of the simulated hosts.
//!
//! * [`harm`]: no guest runs twice, or on old data without consent.
//! * [`alarms`]: a guest that should run and does not is CRITICAL, and a healthy fleet is not.
//! * [`advice`]: a `Fix:` works. Other advice works, or is refused as [`refusals`] demands.
//! * [`copies`]: no advised `lvremove` costs the last whole or the newest copy of a disk.
//!
//! The fourth rule, that any host may die after OK, needs Pacemaker's part, which the table
//! and the histories play. Commands are tried on a copy of the hosts, so judging changes nothing.

pub mod advice;
pub mod alarms;
mod answers;
pub mod conditions;
pub mod copies;
pub mod guests;
pub mod harm;
pub mod refusals;
pub mod truth;

use crate::{Fleet, Lab, Ran, script};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    Harm,
    /// A guest is down, and that is not CRITICAL.
    MissingAlarm,
    FalseAlarm,
    /// A `Fix:` is refused, or the refusal of other advice changes something or names no step.
    RefusedAdvice,
    /// Advice is not refused, and yet does not succeed: it exits with 1 or 6, or a tool fails.
    FailedAdvice,
    /// The advice of a refusal leads back to that refusal.
    Circle,
    /// The table of [`conditions`] lacks one.
    UnknownCondition,
    /// An advised `lvremove` would cost the last whole or the newest copy of a disk.
    LostCopy,
}

#[derive(Debug, Clone)]
pub struct Breach {
    pub rule: Rule,
    /// The commands of the advice that breaks it, if it is a rule for advice.
    pub advice: Option<String>,
    /// One line.
    pub what: String,
    /// The lines of a scenario that show it.
    pub lines: Vec<String>,
    pub evidence: Vec<Ran>,
}

/// Hosts, and the lines of a scenario that were played on them.
pub struct Recording {
    pub lab: Lab,
    pub lines: Vec<String>,
}

impl Recording {
    /// A copy on which nothing happens by itself: no daemon acts, and no link comes back.
    pub fn copy_of(lab: &Lab) -> Recording {
        let mut fleet = lab.with(copy_without_journal);
        for link in fleet.links.values_mut() {
            link.mend_at = None;
        }
        Recording {
            lab: Lab::from_fleet(fleet),
            lines: Vec::new(),
        }
    }

    /// Such a copy after up to two minutes, for as long as something is going on.
    fn copy_after(lab: &Lab, goes_on: impl Fn(&Fleet) -> bool) -> Recording {
        let mut copy = Recording::copy_of(lab);
        let mut seconds = 0;
        while seconds < 120 && copy.lab.with(|fleet| goes_on(fleet)) {
            copy.lab.with(|fleet| fleet.pass(5000));
            seconds += 5;
        }
        if seconds > 0 {
            copy.lines.push(format!("pass {seconds}s"));
        }
        copy
    }

    /// Returns the result if the line is a command.
    pub fn play(&mut self, line: impl Into<String>) -> Option<Ran> {
        let line = line.into();
        let ran = script::perform(&self.lab, &line).unwrap_or_else(|why| panic!("{line}: {why}"));
        self.lines.push(line);
        ran
    }

    pub fn run(&mut self, host: &str, command: &str) -> Ran {
        let ran = self.play(format!("{host}$ {command}"));
        ran.expect("a command has a result")
    }

    /// Runs a command, and says yes if it asks.
    pub fn run_and_agree(&mut self, host: &str, command: &str) -> Ran {
        self.lab.answer(true);
        let ran = self.run(host, command);
        if self.lab.take_answer().is_none() {
            self.lines.insert(self.lines.len() - 1, "answer y".into());
        }
        ran
    }

    /// `expectation` is what the last command should have done, as a line of a scenario.
    fn breach(&self, rule: Rule, what: String, expectation: &str, evidence: &[&Ran]) -> Breach {
        Breach {
            rule,
            advice: None,
            what,
            lines: [&self.lines[..], &[expectation.to_string()]].concat(),
            evidence: evidence.iter().copied().cloned().collect(),
        }
    }
}

fn copy_without_journal(fleet: &mut Fleet) -> Fleet {
    let journal = std::mem::take(&mut fleet.journal);
    let copy = fleet.clone();
    fleet.journal = journal;
    copy
}

/// It has changed nothing, and says so by its exit code.
pub fn is_refused(ran: &Ran) -> bool {
    !ran.killed && [2, 3, 4].contains(&ran.code)
}
