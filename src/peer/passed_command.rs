//! Has the peer run a command that was typed here, and shows its output as if it ran here.
//!
//! The peer sends each [`OutputLine`] as JSON on standard error, and the exit code as its answer.

use std::collections::BTreeMap;

use indicatif::{MultiProgress, ProgressBar};
use serde::{Deserialize, Serialize};

use super::{Answer, PeerError, RemoteHost, printable, retry};
use crate::core::protocol::{PassedCommand, RequestKind};
use crate::core::report::names::{DomuName, join};
use crate::system::{Call, CallResult, Console, Flow, Input, ProgramEvent, To, progress_bar};

/// How long a peer may take for a command that only reads. It may have to wait for silent hosts.
const READING_SECONDS: u64 = 600;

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
        let command = self.passed_command(console, words, user);
        let id = command.id;
        let request = self.request(RequestKind::Run(command));
        let call = self.ssh_call(&request).without_time_limit();

        let mut screen = PassedOutput::new(console);
        let mut is_cancelled = false;
        let mut on_event = |event: ProgramEvent<'_>| {
            if let ProgramEvent::Line(line) = event {
                screen.show(line);
            }
            if self.system.is_stop_requested() && !is_cancelled {
                is_cancelled = self.cancel_command(id);
            }
            Flow::Continue
        };
        let output = retry::watch(self.system, &call, &mut on_event);
        screen.clear_bars();
        self.exit_code_in(output)
    }

    /// The call for a command that only reads, so that several hosts can run theirs side by side.
    /// `survey` has inventories as JSON. [`Self::show_finished_command`] takes the result.
    pub(crate) fn reading_command_call(
        &self,
        console: &dyn Console,
        words: Vec<String>,
        user: Option<String>,
        survey: Option<&[u8]>,
    ) -> Call {
        let command = PassedCommand {
            has_survey: survey.is_some(),
            ..self.passed_command(console, words, user)
        };
        let mut call = self.build_call(RequestKind::Run(command), READING_SECONDS);
        if let Some(survey) = survey {
            call.stdin = Input::Bytes(survey.to_vec());
        }
        call
    }

    /// Shows what a command has printed on the peer, and returns its exit code.
    pub(crate) fn show_finished_command(
        &self,
        console: &dyn Console,
        output: CallResult,
    ) -> Result<i32, PeerError> {
        let mut screen = PassedOutput::new(console);
        for line in output.iter().flat_map(|output| output.stderr.lines()) {
            screen.show(line);
        }
        self.exit_code_in(output)
    }

    fn passed_command(
        &self,
        console: &dyn Console,
        words: Vec<String>,
        user: Option<String>,
    ) -> PassedCommand {
        PassedCommand {
            id: self.system.random_below(u64::MAX),
            words,
            user,
            is_french: !console.language().is_english(),
            has_survey: false,
        }
    }

    fn exit_code_in(&self, mut output: CallResult) -> Result<i32, PeerError> {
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
        let answer = self.ask(RequestKind::Cancel(id), 30);
        matches!(answer, Ok(Answer::Ended(0)))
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

    /// A line that is no [`OutputLine`] is ssh's or the answer, and is not shown.
    fn show(&mut self, line: &str) {
        let Ok(line) = serde_json::from_str(line) else {
            return;
        };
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
