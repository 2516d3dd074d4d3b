//! Runs a program while its caller goes on, see
//! [`System::start_in_background`](crate::system::System::start_in_background).
//!
//! No thread watches the program. The caller polls `try_result`, which reads the output and kills a
//! program that has broken a limit. Dropping the [`BackgroundProgram`] kills it too.

use crate::system::real::RealSystem;
use crate::system::running::ChildProgram;
use crate::system::{Background, Call, CallResult};
use rustix::process::Signal;

/// A program that runs in the background.
struct BackgroundProgram<'a> {
    system: &'a RealSystem,
    /// `None` once its answer has been given.
    program: Option<ChildProgram>,
}

pub(crate) fn start<'a>(system: &'a RealSystem, call: &Call) -> Box<dyn Background + 'a> {
    match ChildProgram::start(system, call) {
        Ok(program) => {
            let program = Some(program);
            Box::new(BackgroundProgram { system, program })
        }
        Err(why) => Box::new(Some(Err(why))),
    }
}

impl Background for BackgroundProgram<'_> {
    fn try_result(&mut self) -> Option<CallResult> {
        // The program is put back at the end only if it is still running. So the result is given
        // once, and later calls return `None`.
        let mut program = self.program.take()?;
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
        self.program = Some(program);
        None
    }
}

impl Drop for BackgroundProgram<'_> {
    fn drop(&mut self) {
        if let Some(program) = &self.program {
            program.send_signal(Signal::KILL);
        }
    }
}
