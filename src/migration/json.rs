//! `--json` for `migrate` and `reverse`: standard output gets one event on each line.
//!
//! The command reports events of its own, such as `plan` and `begin`. Each line that it would print
//! for a person is wrapped in a text event.
//!
//! The last event is always `done`, and there is only one. The command itself does not ensure that:
//! only a batch reports `end` and `done`, and with `--wait` it reports a `done` for each attempt.
//! So this file remembers the events in [`EventsSoFar`], and makes the last ones from them.

use crate::cli::migrate::DomuSelection;
use crate::core::report::event::{Event, RunSummary};
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::names::{DomuName, HostName};
use crate::host::context::Context;
use crate::messages::Language;
use crate::system::To;
use crate::system::console::RedirectedConsole;
use std::cell::RefCell;

/// Runs `body` with a console and an event handler that print JSON.
pub(crate) fn run(
    context: Context<'_>,
    selection: &DomuSelection,
    body: &dyn Fn(Context<'_>) -> CommandResult,
) -> CommandResult {
    let console = context.console;
    let so_far: RefCell<EventsSoFar> = RefCell::default();
    let print = |event: &Event| console.say(To::Machine, &event.to_json_line());
    let on_event = |event: &Event| {
        let is_held_back = so_far.borrow_mut().record_and_hold_back(event);
        if !is_held_back {
            print(event);
        }
    };
    let print_line = |to: To, line: &str| match to {
        // This line is for a program already.
        To::Machine => console.say(to, line),
        _ => print(&line_event(selection.single_domu(), to, line)),
    };
    let language = Language::english_or_french(selection.french)
        .read_elsewhere(console.language().remote_host());
    let exit = body(Context {
        console: &RedirectedConsole {
            console,
            say: &print_line,
            language: &language,
        },
        events: Some(&on_event),
        ..context
    })
    .unwrap_or_else(|failure| {
        print_line(To::Err, &language.text(&failure.text()));
        failure.exit
    });
    for event in so_far.take().final_events(selection, exit) {
        print(&event);
    }
    Ok(exit)
}

/// Wraps a line of output in a text event. `to` says where the line would have been printed.
pub(crate) fn line_event(domu: Option<&DomuName>, to: To, line: &str) -> Event {
    Event::Text {
        domu: domu.cloned(),
        stream: if to == To::Out { "out" } else { "err" }.to_string(),
        text: line.to_string(),
        warning: matches!(to, To::Warning | To::Notice),
        step: matches!(to, To::Step | To::CopyTotals { .. }),
        cancelled: to == To::Cancelled,
    }
}

/// Unwraps a text event into its line, and where that is printed. `None` for any other event.
/// A batch reads the output of its migrations with this. Only four kinds of line are told apart: a
/// notice comes back as a warning, the totals of a copy as a step, and a cancellation as an error.
pub(crate) fn line_of_event(event: Event) -> Option<(To, String)> {
    let Event::Text {
        stream: to,
        text,
        warning,
        step,
        ..
    } = event
    else {
        return None;
    };
    let to = match to.as_str() {
        "out" => To::Out,
        _ if warning => To::Warning,
        _ if step => To::Step,
        _ => To::Err,
    };
    Some((to, text))
}

/// What has to be remembered of earlier events, to make the final `done` event.
#[derive(Default)]
struct EventsSoFar {
    /// What the last plan wanted to migrate.
    planned_domus: Vec<DomuName>,
    /// What the last plan could not migrate.
    refused_domus: Vec<DomuName>,
    /// The last migration that began, and its target.
    last_begun: Option<(DomuName, HostName)>,
    /// The `done` that was held back. Those of several attempts are merged.
    done: Option<RunSummary>,
}

impl EventsSoFar {
    /// Records an event, and returns whether it must not be printed yet. That is so for `done`, which
    /// `final_events` returns.
    fn record_and_hold_back(&mut self, event: &Event) -> bool {
        match event {
            Event::Plan { moves, refused, .. } => {
                self.planned_domus = moves.iter().map(|m| m.domu.clone()).collect();
                self.refused_domus = refused.iter().map(|refusal| refusal.domu.clone()).collect();
            }
            Event::Begin { domu, to, .. } => self.last_begun = Some((domu.clone(), to.clone())),
            Event::Done(done) => {
                // `moved` is that of all attempts, the rest that of the last one.
                let before = self.done.take().unwrap_or_default().moved;
                self.done = Some(RunSummary {
                    moved: [before, done.moved.clone()].concat(),
                    ..done.clone()
                });
                return true;
            }
            _ => {}
        }
        false
    }

    /// The events that are still to be printed at the end. If the command has reported no `done`,
    /// one is made from the other events.
    fn final_events(self, selection: &DomuSelection, exit: Exit) -> Vec<Event> {
        let code = exit.code();
        if let Some(done) = self.done {
            return vec![Event::Done(RunSummary { exit: code, ..done })];
        }
        let mut done = RunSummary {
            exit: code,
            ..RunSummary::default()
        };
        let single_domu = selection.single_domu();
        // The migration of a single domU has begun. It is no batch, so it has reported no `end`.
        if let Some((domu, to)) = self.last_begun
            && single_domu == Some(&domu)
        {
            match exit {
                Exit::Done => done.moved.push(domu.clone()),
                _ => done.failed.push(domu.clone()),
            }
            let end = Event::End {
                domu,
                to,
                exit: code,
            };
            return vec![end, Event::Done(done)];
        }
        // Otherwise, as after a dry run or a refusal, `done` repeats the plan.
        let has_no_plan = self.planned_domus.is_empty() && self.refused_domus.is_empty();
        done.failed = self.refused_domus;
        if exit != Exit::Done && has_no_plan {
            // A single domU was refused before there was a plan.
            done.failed.extend(single_domu.cloned());
        }
        done.not_begun = self.planned_domus;
        vec![Event::Done(done)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::migrate::DomuArgument;
    use crate::core::report::event::PlannedMove;

    fn which(words: &[&str]) -> DomuSelection {
        let word = |w: &&str| match *w {
            "ALL" => DomuArgument::All,
            name => DomuArgument::Domu(name.parse().unwrap()),
        };
        let words = words.iter().map(word).collect();
        DomuSelection {
            words,
            json: true,
            ..DomuSelection::default()
        }
    }

    fn ends(so_far: EventsSoFar, words: &[&str], exit: Exit) -> String {
        so_far
            .final_events(&which(words), exit)
            .iter()
            .map(|event| event.to_json_line() + "\n")
            .collect()
    }

    #[test]
    fn the_last_event_is_done_whatever_happened() {
        let done = |exit: i32, moved: &str, failed: &str, not_begun: &str| {
            format!(
                r#"{{"event":"done","exit":{exit},"moved":[{moved}],"failed":[{failed}],"not_begun":[{not_begun}],"still_here":[]}}"#
            ) + "\n"
        };
        assert_eq!(
            ends(EventsSoFar::default(), &["web"], Exit::Refused),
            done(3, "", "\"web\"", "")
        );
        assert_eq!(
            ends(EventsSoFar::default(), &["web"], Exit::Done),
            done(0, "", "", ""),
            "it was there already"
        );
        let mut so_far = EventsSoFar::default();
        let (web, beta): (DomuName, HostName) = ("web".parse().unwrap(), "beta".parse().unwrap());
        assert!(!so_far.record_and_hold_back(&Event::Begin {
            domu: web.clone(),
            from: beta.clone(),
            to: beta.clone()
        }));
        let end = r#"{"event":"end","domu":"web","to":"beta","exit":1}"#.to_string() + "\n";
        assert_eq!(
            ends(so_far, &["web"], Exit::Failed),
            end + &done(1, "", "\"web\"", "")
        );

        let planned = PlannedMove {
            domu: web.clone(),
            from: beta.clone(),
            to: beta.clone(),
            memory_mib: 1,
            passed_over: vec![],
        };
        let plan = Event::Plan {
            moves: vec![planned],
            refused: vec![],
            skipped: vec![],
            staying_domains: vec![],
            jobs: 1,
        };
        let mut dry = EventsSoFar::default();
        dry.record_and_hold_back(&plan);
        assert_eq!(ends(dry, &["ALL"], Exit::Done), done(0, "", "", "\"web\""));

        let mut rounds = EventsSoFar::default();
        for moved in [vec![web.clone()], vec![]] {
            assert!(rounds.record_and_hold_back(&Event::Done(RunSummary {
                exit: 6,
                moved,
                ..RunSummary::default()
            })));
        }
        assert_eq!(
            ends(rounds, &["ALL"], Exit::Done),
            done(0, "\"web\"", "", ""),
            "two rounds have one end"
        );
    }
}
