//! The problems below the table of `status`, which are also those of `--exit-code` and `--notify`.

use crate::cli::status::StatusArgs;
use crate::core::advice::{Advice, Note};
use crate::core::command::OwnCommand;
use crate::core::exit::Exit;
use crate::core::fleet::{Domu, DomuProblem, DomuState, DrbdHealth, Problem, Severity};
use crate::core::inventory::HostProblem;
use crate::core::message::{Message, ToMessage};
use crate::core::names::{DomuName, HostName};
use crate::host::context::Context;
use crate::msg;
use crate::system::To;

#[derive(Default)]
pub(super) struct ProblemReport {
    pub entries: Vec<ReportEntry>,
    /// The domUs of the table.
    pub domus: Vec<DomuSummary>,
}

pub(super) struct DomuSummary {
    pub name: DomuName,
    pub state: DomuState,
    pub drbd: DrbdHealth,
    /// A host with its disks was asked in vain.
    pub has_silent_host: bool,
}

impl DomuSummary {
    /// For one of [`ProblemReport::down_without_entry`].
    pub(super) fn how_down(&self) -> &'static str {
        match self.state {
            DomuState::Unreachable => "host unreachable",
            _ => "stopped",
        }
    }
}

pub(super) struct ReportEntry {
    /// A host, a domU, or `DRBD`.
    pub about: String,
    pub note: Note,
    /// `None`: a problem of a host, or of the table.
    problem: Option<Problem>,
    /// One `rebalance` solves all of these.
    is_for_rebalance: bool,
}

impl ProblemReport {
    pub(super) fn add(&mut self, about: impl ToString, note: Note) {
        self.entries.push(ReportEntry {
            about: about.to_string(),
            note,
            problem: None,
            is_for_rebalance: false,
        });
    }

    pub(super) fn add_of_host(&mut self, host: &HostName, found: &HostProblem, reader: &HostName) {
        let fix = found.advice().map(|fix| fix.on(host).read_on(reader));
        self.entries.push(ReportEntry {
            about: host.to_string(),
            note: Note::new(found.what.clone(), fix),
            problem: found.is_critical.then_some(Problem::Stopped),
            is_for_rebalance: false,
        });
    }

    pub(crate) fn add_unseen(&mut self, host: &HostName, unseen: &[String]) {
        for what in unseen {
            self.entries.push(ReportEntry {
                about: host.to_string(),
                note: Note::new(Message::plain(what), None),
                problem: Some(Problem::Unseen(what.clone())),
                is_for_rebalance: false,
            });
        }
    }

    /// `reader`: the host on which they are printed.
    pub(crate) fn add_problems(&mut self, problems: &[DomuProblem], reader: &HostName) {
        for found in problems {
            let note = found.note(reader);
            // Every domU on a shared resource has this problem.
            let about = match found.problem {
                Problem::SharedSplit(_) if self.entries.iter().any(|it| it.note == note) => {
                    continue;
                }
                Problem::SharedSplit(_) => "DRBD".to_string(),
                _ => found.domu.to_string(),
            };
            self.entries.push(ReportEntry {
                about,
                note,
                problem: Some(found.problem.clone()),
                is_for_rebalance: found.problem == Problem::StartedElsewhere,
            });
        }
    }

    pub(super) fn add_domus<'a>(&mut self, domus: impl IntoIterator<Item = &'a Domu<'a>>) {
        for domu in domus {
            self.domus.push(DomuSummary {
                name: domu.name.clone(),
                state: domu.state(),
                drbd: domu.drbd_health(),
                has_silent_host: domu.has_silent_host(),
            });
        }
    }

    /// The domUs that are or may be down, and have no entry for that: a host that does not answer is
    /// reported once for all, and another problem may come first. Monitoring names them all the same.
    pub(super) fn down_without_entry(&self) -> impl Iterator<Item = &DomuSummary> {
        self.domus.iter().filter(|domu| {
            let own = self.entries.iter().filter(|it| domu.name == *it.about);
            let mut problems = own.filter_map(|it| it.problem.as_ref());
            let has_problem = problems.clone().next().is_some();
            let is_told = problems.any(Problem::is_only_a_stop);
            let misses_a_host = domu.has_silent_host
                || matches!(domu.drbd, DrbdHealth::NotConnected | DrbdHealth::Degraded);
            domu.state == DomuState::Unreachable
                || domu.state == DomuState::Stopped && (misses_a_host || has_problem) && !is_told
        })
    }

    /// `None`: no domU of the table has this name.
    pub(super) fn state_of(&self, name: &str) -> Option<&DomuState> {
        let domu = self.domus.iter().find(|domu| domu.name == *name)?;
        Some(&domu.state)
    }

    pub(super) fn severity(&self, entry: &ReportEntry) -> Severity {
        let state = self.state_of(&entry.about).unwrap_or(&DomuState::Unknown);
        match &entry.problem {
            Some(problem) => problem.severity(state),
            None => Severity::Warning,
        }
    }

    pub(super) fn print(&self, context: Context<'_>) {
        let console = context.console;
        if self.entries.is_empty() {
            return;
        }
        console.say(To::Err, "");
        let wants_rebalance = self.entries.iter().filter(|it| it.is_for_rebalance).count() > 1;
        for (n, entry) in self.entries.iter().enumerate() {
            // The same advice for several problems is printed below the last of them.
            let is_repeated = self.entries.get(n + 1).is_some_and(|next| {
                next.about == entry.about && next.note.advice == entry.note.advice
            });
            let advice: &[Advice] = if is_repeated || wants_rebalance && entry.is_for_rebalance {
                &[]
            } else {
                &entry.note.advice
            };
            let text = msg!("{}: {}", entry.about, entry.note.what);
            console.advise(To::Err, &text, advice, entry.about.chars().count() + 2);
        }
        if wants_rebalance {
            let advice = OwnCommand::Rebalance.when(msg!("they should run at home"));
            console.tell(To::Err, &advice.to_message());
        }
        let count = match self.entries.len() {
            1 => msg!("1 problem"),
            n => msg!("{} problems", n),
        };
        console.tell(To::Err, &count);
    }

    pub(super) fn exit(&self, args: &StatusArgs) -> Exit {
        if args.exit_code && !self.entries.is_empty() {
            Exit::Failed
        } else {
            Exit::Done
        }
    }
}
