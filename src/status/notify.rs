//! `status --notify PROGRAM`: runs the program once with the text of all new problems. With
//! `--resolved`, the text also names the problems that are over.
//!
//! To report each problem only once, a file keeps the *keys* of those that were reported. A key is
//! `SUBJECT: TEXT` without its figures, and the *subject* is what the problem is about, such as a
//! domU or a host.
//!
//! With `--fleet`, the hosts also agree on which of them tells ([`Notifier`]).

use super::report::ReportedFleet;
use crate::cli::status::StatusArgs;
use crate::core::fleet::diagnosis::{DomuState, DrbdHealth};
use crate::core::inventory::notifier::{Notifier, NotifyTurn};
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::finding::{Finding, Severity};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::HostName;
use crate::host::context::Context;
use crate::host::store::notifier;
use crate::msg;
use crate::status::report::{DomuSummary, ProblemReport};
use crate::system::Call;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// The file with the keys of the problems that were reported, one on each line.
const NOTIFIED_FILE: &str = "/var/lib/xen-migrate/notified";

/// Marks the key of a problem that was not found any more, but in a run that might have missed it.
/// The key stays in the file, so that a later run can report the problem as resolved. If the
/// problem is found again instead, it is reported again.
const MAYBE_RESOLVED_PREFIX: &str = "? ";

/// The problems of this run, beside what earlier runs have reported.
struct NotifyRun<'a> {
    report: &'a ProblemReport,
    /// The hosts with which this one agrees on who tells. `None`: it tells of everything.
    fleet: Option<&'a ReportedFleet>,
    /// What this host had agreed with them after its last run.
    earlier: &'a Notifier,
    /// The text of [`NOTIFIED_FILE`].
    before: &'a str,
    /// The keys of the problems that are found now. Those of `report.problems` come first.
    current: &'a [String],
}

/// What this host does about the problems that are found now.
#[derive(Default)]
struct NotifyDecision {
    /// For the other hosts to read.
    notifier: Notifier,
    /// The keys of the problems that this run tells of.
    new_keys: BTreeSet<String>,
    /// The lines for [`NOTIFIED_FILE`]. A problem that waits for another host gets none, so that it
    /// is still new in the next run.
    unresolved: Vec<String>,
}

/// Runs `program` if there is something to report, and then saves which problems have been
/// reported.
pub(super) fn notify(
    context: Context<'_>,
    program: &str,
    args: &StatusArgs,
    report: &ProblemReport,
    result: &CommandResult,
) {
    let system = context.system;
    let before = system.read_text_or_empty(NOTIFIED_FILE);
    let alarms = report.alarms();
    let problems = report.findings().chain(&alarms);
    let current: Vec<String> = problems.map(key_of).collect();
    // Without `--fleet`, or for named domUs, this host has nobody to agree with.
    let is_of_all = args.domus.iter().all(|word| word == "ALL");
    let fleet = report.fleet.as_ref().filter(|_| is_of_all);
    let earlier = fleet.map(|_| notifier::read(system)).unwrap_or_default();
    let run = NotifyRun {
        report,
        fleet,
        earlier: &earlier,
        before: &before,
        current: &current,
    };
    let NotifyDecision {
        notifier: current_notifier,
        new_keys,
        mut unresolved,
    } = run.decide_who_tells();
    let is_news = |problem: &Finding| new_keys.contains(&key_of(problem));
    let mut news = Vec::from_iter(report.with_alarms(is_news).iter().map(text_of));
    if args.resolved {
        for key in run.vanished_keys() {
            if would_be_found(subject_of_key(key), args, report, result) {
                news.push(format!("Resolved: {key}"));
            } else {
                unresolved.push(format!("{MAYBE_RESOLVED_PREFIX}{key}"));
            }
        }
    }

    let save = |notifier| {
        if fleet.is_some()
            && let Err(why) = notifier::save(system, notifier)
        {
            context.err(why);
        }
    };
    // If the program fails, the file stays as it is, so that the next run reports the same problems
    // again.
    if !news.is_empty()
        && let Err(why) = run_program(context, program, &news)
    {
        context.err(why);
        // The other hosts must not rely on what was told of a problem that has been over since.
        let mut unchanged = earlier;
        unchanged
            .told
            .retain(|key| current_notifier.told.contains(key));
        save(unchanged);
        return;
    }
    save(current_notifier);
    let notified: String = unresolved.iter().map(|key| format!("{key}\n")).collect();
    if notified != before
        && let Err(why) = system.replace(Path::new(NOTIFIED_FILE), notified.as_bytes())
    {
        context.err(msg!("{}: {}", NOTIFIED_FILE, why));
    }
}

impl NotifyRun<'_> {
    /// Decides for each current problem whether this host tells of it, waits for another host, or
    /// relies on one that has told.
    fn decide_who_tells(&self) -> NotifyDecision {
        let reported_keys: BTreeSet<&str> = self.before.lines().collect();
        let mut decision = NotifyDecision::default();
        for (index, key) in self.current.iter().enumerate() {
            let problem = self.report.problems.get(index);
            let link = problem.and_then(|it| self.report.failed_link(it));
            let shared = match link {
                Some([one, other]) => format!("the link between {one} and {other}"),
                None => shared_key(key, self.fleet),
            };
            let is_new = !reported_keys.contains(key.as_str());
            match self.turn(&shared, link, is_new) {
                NotifyTurn::Wait => {
                    let runs = self.earlier.waiting.get(&shared);
                    let runs = runs.map_or(1, |runs| runs.saturating_add(1));
                    decision.notifier.waiting.insert(shared, runs);
                    continue;
                }
                NotifyTurn::ToldByOther => {
                    // The end of the problem is recognised by its own key, when its cause is gone.
                    let keys = [shared, shared_key(key, self.fleet)];
                    decision.notifier.told_by_others.extend(keys);
                }
                NotifyTurn::Tell => {
                    decision.notifier.told.insert(shared);
                    if is_new {
                        decision.new_keys.insert(key.clone());
                    }
                }
            }
            decision.unresolved.push(key.clone());
        }
        decision
    }

    /// Whose turn it is to tell of the problem with the key `shared`. `link` has the two ends of
    /// the failed link that causes it, if one does.
    fn turn(&self, shared: &str, link: Option<[&HostName; 2]>, is_new: bool) -> NotifyTurn {
        let earlier = self.earlier;
        match self.fleet {
            Some(fleet) if is_new && link.is_some_and(|[_, later]| *later == fleet.reader) => {
                earlier.turn_behind_failed_link(shared, &fleet.others)
            }
            Some(fleet) if is_new => earlier.turn(shared, &fleet.reader, &fleet.others),
            _ if earlier.told_by_others.contains(shared) => NotifyTurn::ToldByOther,
            _ => NotifyTurn::Tell,
        }
    }

    /// The keys of the problems that this host has reported before, and that are not found now.
    fn vanished_keys(&self) -> Vec<&str> {
        let mut vanished = Vec::new();
        for line in self.before.lines() {
            let key = line.strip_prefix(MAYBE_RESOLVED_PREFIX).unwrap_or(line);
            // The host that has told of a problem also tells of its end.
            let shared = shared_key(key, self.fleet);
            if self.earlier.told_by_others.contains(&shared) {
                continue;
            }
            // A problem that has turned into another one is not over.
            let subject = subject_of_key(key);
            if self.current.iter().any(|it| subject_of_key(it) == subject) {
                continue;
            }
            vanished.push(key);
        }
        vanished
    }
}

/// Runs the operator's program with all news as its one argument.
fn run_program(context: Context<'_>, program: &str, news: &[String]) -> Result<(), Message> {
    let call = Call::new(program, [news.join("\n")]).with_time_limit(Duration::from_secs(60));
    match context.system.run(&call) {
        Ok(output) if output.is_success() => Ok(()),
        Ok(output) => Err(msg!("{}: {}", program, output.status)),
        Err(why) => Err(why.to_string().to_message()),
    }
}

/// The domU or host of a key.
fn subject_of_key(key: &str) -> &str {
    key.split_once(": ").map_or(key, |(subject, _)| subject)
}

/// Whether this run would have found a problem of this domU or host, if there were one. Only then
/// does a problem that is no longer found count as resolved.
fn would_be_found(
    subject: &str,
    args: &StatusArgs,
    report: &ProblemReport,
    result: &CommandResult,
) -> bool {
    let Ok(exit) = result else {
        return false;
    };
    if report.findings().any(|it| it.severity == Severity::Unknown) {
        return false;
    }
    // If a domU runs twice, the exit code is `Undecided`, whether or not all hosts have answered.
    if matches!(exit, Exit::Unreachable | Exit::Undecided) {
        return false;
    }
    match report.state_of(subject) {
        Some(state) => !matches!(
            state,
            DomuState::Migrating
                | DomuState::Unreachable
                | DomuState::ReachedOnlyByOthers
                | DomuState::Unknown
        ),
        // The problems of shared resources have the subject "DRBD", and so do those of a resource
        // whose domU is not known. If that domU has become known since, the same problem now shows
        // under its name. So it is not taken to be over while any domU lacks a peer.
        None if subject == "DRBD" && report.domus.iter().any(lacks_a_peer) => false,
        // Any other subject is sure to be looked at only if no domUs were named.
        None => args.domus.iter().all(|word| word == "ALL"),
    }
}

fn lacks_a_peer(domu: &DomuSummary) -> bool {
    matches!(
        domu.drbd,
        DrbdHealth::Degraded | DrbdHealth::NotConnected | DrbdHealth::StandAlone
    )
}

/// The key of a problem. It has no times and figures, because they change while the problem stays
/// the same.
fn key_of(problem: &Finding) -> String {
    let what = without_figures(&one_line(&problem.note.what));
    format!("{}: {what}", problem.subject)
}

/// The key as every host has it. One host says where a problem is that another calls its own, and
/// each quotes its own error in brackets.
fn shared_key(key: &str, fleet: Option<&ReportedFleet>) -> String {
    let (subject, mut what) = key.split_once(": ").unwrap_or((key, ""));
    for (host, _) in fleet.iter().flat_map(|fleet| &fleet.others) {
        what = what.strip_prefix(&format!("{host}: ")).unwrap_or(what);
    }
    let what = what.split_once(" (").map_or(what, |(before, _)| before);
    format!("{subject}: {what}")
}

fn text_of(problem: &Finding) -> String {
    let mut text = format!("{}: {}", problem.subject, one_line(&problem.note.what));
    for advice in &problem.note.advice {
        text += &format!("\n  {}", one_line(&advice.to_message()));
    }
    text
}

fn one_line(message: &Message) -> String {
    message.english().replace(|c: char| c.is_control(), " ")
}

/// Removes the digits of numbers and times, and keeps those of names such as `xen1`.
fn without_figures(text: &str) -> String {
    let mut key = String::new();
    for word in text.split_inclusive(' ') {
        if is_figure(word) {
            key.extend(word.chars().filter(|c| !c.is_ascii_digit()));
        } else {
            key.push_str(word);
        }
    }
    key
}

/// Whether a word is a number or a time, like `12,`, `(53%)`, `30s` or `2026-01-01T03:00:00Z`.
fn is_figure(word: &str) -> bool {
    let word = word.trim_matches(|c: char| !c.is_alphanumeric());
    // `T` and `Z` are the letters of a timestamp, and `s` stands for seconds.
    word.starts_with(|c: char| c.is_ascii_digit())
        && word
            .chars()
            .all(|c| !c.is_alphabetic() || "TZs".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::report::advice::Note;
    use crate::core::report::finding::Subject;
    use crate::core::report::message::Message;

    fn key(what: &str) -> String {
        let mut report = ProblemReport::default();
        report.add(Subject::Drbd, "drbd", Note::new(Message::plain(what), None));
        key_of(&report.problems[0].finding)
    }

    #[test]
    fn another_name_is_another_problem_and_another_figure_is_not() {
        assert_ne!(key("my-domu-1 is Primary"), key("my-domu-2 is Primary"));
        assert_ne!(
            key("not connected to xen1: r0"),
            key("not connected to xen2: r0")
        );
        assert_ne!(key("101-web is Primary"), key("102-web is Primary"));
        assert_eq!(
            key("r0 at 9% (pid 12, since 2026-01-01T03:00:00Z)"),
            key("r0 at 53% (pid 4711, since 2026-01-02T04:10:00Z)")
        );
    }
}
