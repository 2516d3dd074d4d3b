//! Runs a program while its caller goes on, see
//! [`System::start_in_background`](crate::system::System::start_in_background).
//!
//! No thread watches the program. The caller polls `try_result`, which reads the output and kills a
//! program that has broken a limit. Dropping the [`BackgroundProgram`] kills it too.

use crate::system::process;
use crate::system::real::RealSystem;
use crate::system::running::ChildProgram;
use crate::system::{Background, Call, CallError, CallResult};
use rustix::process::Signal;

/// A program that runs in the background.
pub(crate) struct BackgroundProgram<'a> {
    system: &'a RealSystem,
    /// The program, or why it did not start. `None` once its answer has been given.
    program: Option<Result<ChildProgram, CallError>>,
}

impl<'a> BackgroundProgram<'a> {
    pub(crate) fn start(system: &'a RealSystem, call: &Call) -> Self {
        let command = process::command(system, call);
        BackgroundProgram {
            system,
            program: Some(command.and_then(|command| ChildProgram::start(system, call, command))),
        }
    }
}

impl Background for BackgroundProgram<'_> {
    fn try_result(&mut self) -> Option<CallResult> {
        // The program is put back at the end only if it is still running. So the result is given
        // once, and later calls return `None`.
        let mut program = match self.program.take()? {
            Ok(program) => program,
            Err(why) => return Some(Err(why)),
        };
        program.read();
        match program.status() {
            Err(why) => return Some(Err(why)),
            Ok(Some(status)) => return Some(program.complete_output(self.system, status)),
            Ok(None) => {}
        }
        if program.has_broken_a_limit() {
            program.send_signal(Signal::KILL);
            return Some(Err(program.limit_error()));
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
