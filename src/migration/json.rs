//! `--json`: every line is printed as an event on standard output. The last event is always `done`.

use crate::cli::migrate::DomuSelection;
use crate::core::event::{Done, Event};
use crate::core::exit::{CommandResult, Exit};
use crate::core::names::{DomuName, HostName};
use crate::host::context::Context;
use crate::messages::Language;
use crate::system::To;
use crate::system::console::Redirected;
use std::cell::RefCell;

/// Runs `body` with a console and an event handler that print JSON.
pub(crate) fn run(
    context: Context<'_>,
    which: &DomuSelection,
    body: &dyn Fn(Context<'_>) -> CommandResult,
) -> CommandResult {
    let console = context.console;
    let so_far: RefCell<SoFar> = RefCell::default();
    let print = |event: &Event| console.say(To::Machine, &event.line());
    let events = |event: &Event| {
        // With `--wait` each attempt has its own `done`; one is printed, after the last.
        if !so_far.borrow_mut().holds_back(event) {
            print(event);
        }
    };
    let printed = |to: To, line: &str| match to {
        To::Machine => console.say(to, line),
        _ => print(&line_event(which.one(), to, line)),
    };
    let language = if which.french {
        Language::french()
    } else {
        Language::english()
    };
    let exit = body(Context {
        console: &Redirected {
            console,
            say: &printed,
            language: &language,
        },
        events: Some(&events),
        ..context
    })
    .unwrap_or_else(|failure| {
        printed(To::Err, &language.text(&failure.text()));
        failure.exit
    });
    so_far.take().end(which, exit).iter().for_each(print);
    Ok(exit)
}

pub(crate) fn line_event(domu: Option<&DomuName>, to: To, line: &str) -> Event {
    Event::Text {
        domu: domu.cloned(),
        to: if to == To::Out { "out" } else { "err" }.to_string(),
        text: line.to_string(),
        warning: matches!(to, To::Warning | To::Notice),
        step: matches!(to, To::Step | To::Copied { .. }),
        cancelled: to == To::Cancelled,
    }
}

/// The line of a text event, and where it goes.
pub(crate) fn printed(event: Event) -> Option<(To, String)> {
    let Event::Text {
        to,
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

/// What the last event depends on.
#[derive(Default)]
struct SoFar {
    /// What the last plan wanted to migrate.
    planned: Vec<DomuName>,
    /// What the last plan could not migrate.
    left: Vec<DomuName>,
    /// The last migration that began, and its target.
    begun: Option<(DomuName, HostName)>,
    done: Option<Done>,
}

impl SoFar {
    /// Notes an event, and returns whether it must not be printed yet. That is so for `done`, which
    /// `end` returns.
    fn holds_back(&mut self, event: &Event) -> bool {
        match event {
            Event::Plan { moves, left, .. } => {
                self.planned = moves.iter().map(|m| m.domu.clone()).collect();
                self.left = left.iter().map(|l| l.domu.clone()).collect();
            }
            Event::Begin { domu, to, .. } => self.begun = Some((domu.clone(), to.clone())),
            Event::Done(done) => {
                // `moved` is that of all attempts, the rest that of the last one.
                let before = self.done.take().unwrap_or_default().moved;
                self.done = Some(Done {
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
    fn end(self, which: &DomuSelection, exit: Exit) -> Vec<Event> {
        let code = exit.code();
        if let Some(done) = self.done {
            return vec![Event::Done(Done { exit: code, ..done })];
        }
        let mut done = Done {
            exit: code,
            ..Done::default()
        };
        let one = which.one();
        if let Some((domu, to)) = self.begun.filter(|(domu, _)| one == Some(domu)) {
            match exit {
                Exit::Done => done.moved.push(domu.clone()),
                _ => done.failed.push(domu.clone()),
            }
            let exit = code;
            return vec![Event::End { domu, to, exit }, Event::Done(done)];
        }
        // A named domU that was refused before there was a plan.
        let is_refused = exit != Exit::Done && self.planned.is_empty() && self.left.is_empty();
        let refused = one.filter(|_| is_refused).cloned();
        done.failed = self.left.into_iter().chain(refused).collect();
        done.not_begun = self.planned;
        vec![Event::Done(done)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::migrate::DomuArgument;
    use crate::core::event::PlannedMove;

    fn which(words: &[&str]) -> DomuSelection {
        let word = |w: &&str| {
            if *w == "ALL" {
                DomuArgument::All
            } else {
                DomuArgument::Domu(w.parse().unwrap())
            }
        };
        let words = words.iter().map(word).collect();
        DomuSelection {
            words,
            except: vec![],
            partial: false,
            jobs: None,
            deadline: None,
            as_service: false,
            wire: Default::default(),
            json: true,
            french: false,
            verbosity: Default::default(),
        }
    }

    fn ends(so_far: SoFar, words: &[&str], exit: Exit) -> String {
        so_far
            .end(&which(words), exit)
            .iter()
            .map(|event| event.line() + "\n")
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
            ends(SoFar::default(), &["web"], Exit::Refused),
            done(3, "", "\"web\"", "")
        );
        assert_eq!(
            ends(SoFar::default(), &["web"], Exit::Done),
            done(0, "", "", ""),
            "it was there already"
        );
        let mut so_far = SoFar::default();
        let (web, beta): (DomuName, HostName) = ("web".parse().unwrap(), "beta".parse().unwrap());
        assert!(!so_far.holds_back(&Event::Begin {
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
            left: vec![],
            skipped: vec![],
            stays: vec![],
            jobs: 1,
        };
        let mut dry = SoFar::default();
        dry.holds_back(&plan);
        assert_eq!(ends(dry, &["ALL"], Exit::Done), done(0, "", "", "\"web\""));

        let mut rounds = SoFar::default();
        for moved in [vec![web.clone()], vec![]] {
            assert!(rounds.holds_back(&Event::Done(Done {
                exit: 6,
                moved,
                ..Done::default()
            })));
        }
        assert_eq!(
            ends(rounds, &["ALL"], Exit::Done),
            done(0, "\"web\"", "", ""),
            "two rounds have one end"
        );
    }
}
