//! Has the peer run a command that was typed here, and shows its output as if it ran here.
//!
//! The peer sends each [`OutputLine`] as JSON on standard error, and the exit code as its answer.

use std::collections::BTreeMap;

use indicatif::{MultiProgress, ProgressBar};
use serde::{Deserialize, Serialize};

use super::{Answer, PeerError, RemoteHost, printable, retry};
use crate::core::names::{DomuName, join};
use crate::core::protocol::{PassedCommand, RequestKind};
use crate::system::{Console, Flow, ProgramEvent, To, progress_bar};

/// What a passed command shows. It is translated, and filtered by `-v` and `-q`, where it runs.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum OutputLine {
    Out(String),
    Machine(String),
    Err(String),
    Progress {
        domu: DomuName,
        sent_bytes: u64,
        memory_bytes: u64,
    },
}

impl RemoteHost<'_> {
    /// Runs `xen-migrate` with these words on the peer, and returns its exit code. SIGINT and
    /// SIGTERM are passed on. If this process is killed, the command goes on.
    pub(crate) fn run_command(
        &self,
        console: &dyn Console,
        words: Vec<String>,
        user: Option<String>,
    ) -> Result<i32, PeerError> {
        let id = self.system.random_below(u64::MAX);
        let command = PassedCommand {
            id,
            words,
            user,
            is_french: !console.language().is_english(),
        };
        let mut call = self.ssh_call(&self.request(RequestKind::Run(command)));
        call.limit = None;

        let mut screen = PassedOutput::new(console);
        let mut is_cancelled = false;
        let mut on_event = |event: ProgramEvent<'_>| {
            // Any other line is ssh's or the answer, and is read below.
            if let ProgramEvent::Line(line) = event
                && let Ok(line) = serde_json::from_str(line)
            {
                screen.show(line);
            }
            if self.system.is_stop_requested() && !is_cancelled {
                is_cancelled = self.cancel_command(id);
            }
            Flow::Continue
        };
        let mut output = retry::watch(self.system, &call, &mut on_event);
        screen.clear_bars();

        // An error quotes what ssh has printed, and must not repeat the command's output.
        if let Ok(output) = &mut output {
            let lines = output.stderr.lines();
            output.stderr = join(
                lines.filter(|line| !line.ends_with('}') || !line.starts_with('{')),
                "\n",
            );
        }
        match self.read_answer(output)? {
            Answer::Ended(code) => Ok(code),
            other => Err(self.unexpected(&other)),
        }
    }

    /// Returns whether the command was told to stop. It is not, if it has not begun yet.
    fn cancel_command(&self, id: u64) -> bool {
        matches!(
            self.ask(RequestKind::Cancel { id }, 30),
            Ok(Answer::Ended(0))
        )
    }
}

/// Prints the lines of a passed command, and draws its progress bars.
struct PassedOutput<'a> {
    console: &'a dyn Console,
    all_bars: MultiProgress,
    bars: BTreeMap<DomuName, ProgressBar>,
}

impl<'a> PassedOutput<'a> {
    fn new(console: &'a dyn Console) -> PassedOutput<'a> {
        PassedOutput {
            console,
            all_bars: MultiProgress::with_draw_target(console.draw_target()),
            bars: BTreeMap::new(),
        }
    }

    fn show(&mut self, line: OutputLine) {
        match line {
            OutputLine::Out(text) => {
                // This may be the end of a migration. The bars of the others come back.
                self.clear_bars();
                self.say(To::Out, &text);
            }
            OutputLine::Machine(text) => self.say(To::Machine, &text),
            OutputLine::Err(text) => self.say(To::Err, &text),
            OutputLine::Progress {
                domu,
                sent_bytes,
                memory_bytes,
            } => {
                let new_bar = |domu: &DomuName| {
                    self.all_bars
                        .add(progress_bar::migration_bar(domu.as_str(), memory_bytes))
                };
                self.bars
                    .entry(domu)
                    .or_insert_with_key(new_bar)
                    .set_position(sent_bytes);
            }
        }
    }

    fn say(&self, to: To, text: &str) {
        self.all_bars
            .suspend(|| self.console.say(to, &printable(text)));
    }

    fn clear_bars(&mut self) {
        while let Some((_, bar)) = self.bars.pop_first() {
            bar.finish_and_clear();
        }
    }
}
