//! Runs a program while its caller goes on, see
//! [`System::start_in_background`](crate::system::System::start_in_background).
//!
//! No thread watches the program. The caller polls `try_result`, which reads the output and kills a
//! program that has broken a limit. Dropping the [`BackgroundProgram`] kills it too.

use crate::system::process;
use crate::system::real::{RealSystem, steady_now};
use crate::system::running::ChildProgram;
use crate::system::{Background, Call, CallError, Output};
use rustix::process::Signal;
use std::time::Instant;

/// A program that runs in the background.
pub(crate) struct BackgroundProgram<'a> {
    system: &'a RealSystem,
    call: Call,
    began: Instant,
    /// The program, or why it did not start. `None` once its answer has been given.
    program: Option<Result<ChildProgram, CallError>>,
}

impl<'a> BackgroundProgram<'a> {
    pub(crate) fn start(system: &'a RealSystem, call: &Call) -> Self {
        let command = process::command(system, call);
        BackgroundProgram {
            system,
            call: call.clone(),
            began: steady_now(),
            program: Some(command.and_then(|command| ChildProgram::start(system, call, command))),
        }
    }

    /// The error if the program has printed too much, or has run longer than the call allows.
    fn exceeded_limit_error(&self, program: &ChildProgram) -> Option<CallError> {
        if program.has_printed_too_much() {
            return Some(process::too_much_output_error(&self.call));
        }
        let took = steady_now().saturating_duration_since(self.began);
        let limit = self.call.limit.filter(|limit| took >= *limit)?;
        Some(CallError::TimedOut {
            call: self.call.to_string(),
            limit,
            detail: program.output_tail(),
        })
    }
}

impl Background for BackgroundProgram<'_> {
    fn try_result(&mut self) -> Option<Result<Output, CallError>> {
        // The program is put back at the end only if it is still running. So the result is given
        // once, and later calls return `None`.
        let mut program = match self.program.take()? {
            Ok(program) => program,
            Err(why) => return Some(Err(why)),
        };
        program.read();
        match program.status() {
            Err(why) => return Some(Err(why)),
            Ok(Some(status)) => {
                program.read_rest(self.system);
                if program.has_printed_too_much() {
                    return Some(Err(process::too_much_output_error(&self.call)));
                }
                return Some(Ok(program.output(status)));
            }
            Ok(None) => {}
        }
        if let Some(why) = self.exceeded_limit_error(&program) {
            program.send_signal(Signal::KILL);
            return Some(Err(why));
        }
        self.program = Some(Ok(program));
        None
    }
}

impl Drop for BackgroundProgram<'_> {
    fn drop(&mut self) {
        if let Some(Ok(program)) = &self.program {
            program.send_signal(Signal::KILL);
        }
    }
}
