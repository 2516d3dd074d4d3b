//! The problems below the table of `status`, which are also those of `--exit-code` and `--notify`.
//!
//! In this file, "the table" is the one that `status` prints, and `reader` is the host on which the
//! advice is read: a command for any other host has to name that host.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::cli::status::StatusArgs;
use crate::core::fleet::diagnosis::{
    Cause, CausedProblem, DomuProblem, DomuState, DrbdHealth, Trait, Verdict, join_by_cause,
};
use crate::core::fleet::model::Domu;
use crate::core::inventory::ProblemKind;
use crate::core::inventory::notifier::Notifier;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::exit::Exit;
use crate::core::report::finding::{Finding, Severity, Subject};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::report::table_cell::Color;
use crate::host::context::Context;
use crate::msg;
use crate::system::To;
use crate::system::console::ADVICE_INDENT;

/// The code for a host that has not answered.
pub(super) const HOST_MISSING: &str = "host-missing";

/// The code for a host to which only this one has no link.
pub(super) const HOST_CUT_OFF: &str = "host-cut-off";

/// The problems that `status` has found, and the domUs of its table.
#[derive(Default)]
pub(super) struct ProblemReport {
    /// The problems that are printed below the table.
    pub problems: Vec<CausedProblem>,
    /// The domUs of which a problem has a command.
    domus_with_command: BTreeSet<DomuName>,
    /// `None` until the problems of domUs have been added.
    reader: Option<HostName>,
    /// The hosts that were asked. `None` without `--fleet`.
    pub fleet: Option<ReportedFleet>,
    /// Each guest once, with its verdict.
    pub domus: Vec<DomuSummary>,
}

/// The hosts of a report on the whole fleet.
pub(super) struct ReportedFleet {
    pub reader: HostName,
    /// Each other host that has answered, and what its `--notify` has done.
    pub others: Vec<(HostName, Option<Notifier>)>,
}

/// One guest, for monitoring and the summary.
pub(super) struct DomuSummary {
    pub name: DomuName,
    pub verdict: Verdict,
    pub state: DomuState,
    pub drbd: DrbdHealth,
    /// A host that has the domU's disks was asked, and has not answered.
    pub has_unanswered_disk_host: bool,
    /// `false`: only the records of a missing host have it, so the table has no line for it.
    pub is_listed: bool,
    /// One of its problems says that it is down.
    is_outage_told: bool,
}

impl ProblemReport {
    /// Adds a problem as a warning, which is the severity for one that keeps no domU down.
    pub(super) fn add(&mut self, subject: impl Into<Subject>, code: &'static str, note: Note) {
        self.extend([Finding::warning(subject, code, note)]);
    }

    /// Adds problems that have no cause in common with others.
    pub(super) fn extend(&mut self, findings: impl IntoIterator<Item = Finding>) {
        self.problems
            .extend(findings.into_iter().map(CausedProblem::from));
    }

    pub(super) fn findings(&self) -> impl Iterator<Item = &Finding> + Clone {
        self.problems.iter().map(|problem| &problem.finding)
    }

    /// Like `add`, for a risk whose cause other domUs may have too. It comes after the domU's
    /// problems, so it gets no command if one of those has one.
    pub(super) fn add_with_cause(&mut self, domu: &DomuName, mut note: Note, cause: Cause) {
        let mut cause = Some((cause, None));
        if self.domus_with_command.contains(domu) && note.advice.iter().any(Advice::is_action) {
            note.advice.clear();
            cause = None;
        }
        let finding = Finding::warning(domu, "failover-risk", note);
        self.problems.push(CausedProblem { finding, cause });
    }

    /// Like `add`, for a host that has lost its replicas.
    pub(super) fn add_blank_host(&mut self, host: &HostName, note: Note) {
        let finding = Finding::warning(host, "host-blank", note);
        let cause = Some((Cause::Blank(host.clone()), None));
        self.problems.push(CausedProblem { finding, cause });
    }

    /// The hosts that are reported as not having answered.
    pub(super) fn missing_hosts(&self) -> Vec<HostName> {
        let mut hosts = Vec::new();
        for entry in self.findings().filter(|it| it.code == HOST_MISSING) {
            if let Subject::Host(host) = &entry.subject {
                hosts.push(host.clone());
            }
        }
        hosts
    }

    /// The ends of the link whose failure causes this problem, in the order of their names. Each
    /// end and the other hosts see that failure differently.
    pub(super) fn failed_link<'a>(
        &'a self,
        problem: &'a CausedProblem,
    ) -> Option<[&'a HostName; 2]> {
        let mut ends = match (&problem.cause, &problem.finding.subject) {
            (Some((Cause::LostLink(ends), _)), _) => ends.each_ref(),
            (_, Subject::Host(host)) if problem.finding.code == HOST_CUT_OFF => {
                [&self.fleet.as_ref()?.reader, host]
            }
            _ => return None,
        };
        ends.sort();
        Some(ends)
    }

    /// For monitoring: the alarms and problems that `is_wanted` accepts, joined by their causes.
    pub(super) fn with_alarms(&self, is_wanted: impl Fn(&Finding) -> bool) -> Vec<Finding> {
        let alarms = Vec::from_iter(self.alarms().into_iter().map(CausedProblem::from));
        let all = alarms.iter().chain(&self.problems);
        let wanted = all.filter(|it| is_wanted(&it.finding));
        join_by_cause(wanted, self.reader.as_ref())
    }

    /// Whether the domU does what it should, on disks that are replicated.
    pub(super) fn is_well(&self, domu: &Domu<'_>) -> bool {
        let is_at_rest = matches!(
            domu.verdict(),
            Verdict::Running | Verdict::NotAsked | Verdict::Off
        );
        let mut subjects = self.findings().map(|found| found.subject.domu());
        let has_problem = subjects.any(|it| it == Some(&domu.name));
        is_at_rest && !has_problem && domu.drbd_health().cell().color == Color::Green
    }

    pub(crate) fn add_read_errors(&mut self, host: &HostName, read_errors: &[String]) {
        for what in read_errors {
            let what = Message::plain(what);
            self.extend([Finding::new(host, "read-error", Severity::Unknown, what)]);
        }
    }

    /// Adds problems of domUs. Call `add_domus` first, because each entry needs its domU's verdict.
    pub(crate) fn add_problems(&mut self, problems: &[DomuProblem], reader: &HostName) {
        self.reader = Some(reader.clone());
        for found in problems {
            let mut verdict = Verdict::Down;
            if let Some(domu) = self.domus.iter_mut().find(|it| it.name == found.domu) {
                domu.is_outage_told |= found.problem.has(Trait::Outage);
                verdict = domu.verdict;
            }
            let finding = found.finding(verdict, reader);
            // Several domUs can have the same problem of DRBD. It is reported once.
            if finding.subject == Subject::Drbd && self.findings().any(|it| it.note == finding.note)
            {
                continue;
            }
            if found.has_command() {
                self.domus_with_command.insert(found.domu.clone());
            }
            let cause = found.cause.clone();
            self.problems.push(CausedProblem { finding, cause });
        }
    }

    pub(super) fn add_domus<'a>(&mut self, domus: impl IntoIterator<Item = &'a Domu<'a>>) {
        for domu in domus {
            self.domus.push(DomuSummary {
                name: domu.name.clone(),
                verdict: domu.verdict(),
                state: domu.state(),
                drbd: domu.drbd_health(),
                has_unanswered_disk_host: domu.has_unanswered_disk_host(),
                is_listed: true,
                is_outage_told: false,
            });
        }
    }

    /// Adds guests that are down, and that only the records of missing hosts have.
    pub(super) fn add_unlisted_down_guests(&mut self, names: &[DomuName]) {
        for name in names {
            self.domus.push(DomuSummary {
                name: name.clone(),
                verdict: Verdict::Down,
                state: DomuState::Unreachable,
                drbd: DrbdHealth::NoDisks,
                has_unanswered_disk_host: true,
                is_listed: false,
                is_outage_told: false,
            });
        }
    }

    /// The domUs of the table.
    pub(super) fn listed_domus(&self) -> impl Iterator<Item = &DomuSummary> {
        self.domus.iter().filter(|domu| domu.is_listed)
    }

    /// The verdict on each guest that is down, unless a problem has said so. A person reads that in
    /// the table and the summary, so these lines are for monitoring.
    pub(super) fn alarms(&self) -> Vec<Finding> {
        let down = self.domus.iter().filter(|it| it.verdict == Verdict::Down);
        down.filter(|domu| !domu.is_outage_told)
            .map(|domu| domu.state.alarm(&domu.name))
            .collect()
    }

    /// If nothing at all is wrong but that guests are down, makes problems of their alarms, so that
    /// a person and `--exit-code` are told too.
    pub(super) fn add_unexplained_alarms(&mut self) {
        if self.problems.is_empty() {
            self.extend(self.alarms());
            for domu in &mut self.domus {
                domu.is_outage_told = true;
            }
        }
    }

    /// The state of a domU. `None`: no guest has this name.
    pub(super) fn state_of(&self, name: &str) -> Option<&DomuState> {
        let domu = self.domus.iter().find(|domu| domu.name == *name)?;
        Some(&domu.state)
    }

    /// A missing host is only a warning, but its line has the advice for the guests that are down.
    fn urgency(&self, entry: &Finding) -> Severity {
        let is_missing =
            matches!(&entry.subject, Subject::Host(it) if self.missing_hosts().contains(it));
        if is_missing && self.domus.iter().any(|it| it.verdict == Verdict::Down) {
            return Severity::Critical;
        }
        entry.severity
    }

    /// Prints the problems, the most urgent first.
    pub(super) fn print(&self, context: Context<'_>) {
        let console = context.console;
        if self.problems.is_empty() {
            return;
        }
        console.say(To::Err, "");
        let mut problems = join_by_cause(self.problems.iter(), self.reader.as_ref());
        // Until a rename is finished, the advice for any other problem may be refused.
        let is_rename = |it: &Finding| it.code == ProblemKind::Rename.code();
        problems.sort_by_cached_key(|it| Reverse((is_rename(it), self.urgency(it))));
        for (n, entry) in problems.iter().enumerate() {
            // The same advice for several problems is printed below the last of them.
            let next = problems.get(n + 1);
            let is_repeated = next.is_some_and(|next| {
                next.subject == entry.subject && next.note.advice == entry.note.advice
            });
            let advice: &[Advice] = if is_repeated { &[] } else { &entry.note.advice };
            // The advice lines up with the text after "SUBJECT: ".
            let indent = match entry.subject {
                Subject::Domus(_) => ADVICE_INDENT,
                _ => entry.subject.to_string().chars().count() + 2,
            };
            console.print_with_advice(To::Err, &entry.headline(), advice, indent);
        }
        let count = match problems.len() {
            1 => msg!("1 problem"),
            n => msg!("{} problems", n),
        };
        console.print_message(To::Err, &count);
    }

    pub(super) fn exit_code(&self, args: &StatusArgs) -> Exit {
        if args.exit_code && !self.problems.is_empty() {
            Exit::Failed
        } else {
            Exit::Done
        }
    }
}
