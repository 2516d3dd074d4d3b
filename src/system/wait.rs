//! Waits for a line of a program, a time or a signal, whichever comes first.

use super::Look;
use crate::system::real::RealSystem;
use crate::system::running::{self, ChildProgram};
use crate::system::{Call, CallError, Flow};
use std::time::Duration;

/// Implements [`System::wait`]: waits until the clock reaches `until`, a signal arrives, or
/// `on_line` returns [`Flow::Stop`] for a line of the standard output of `call`.
///
/// `call` is a program that reports events and never ends, such as `drbdsetup events2`. It is ended
/// after the wait, and it is an error if it ends before. Without a `call`, this only sleeps.
pub(crate) fn wait(
    real: &RealSystem,
    call: Option<&Call>,
    until: Duration,
    on_line: &mut dyn FnMut(&str) -> Flow,
) -> Result<(), CallError> {
    let start = |call| ChildProgram::start(real, call);
    let mut program = call.map(start).transpose()?;
    let result = loop {
        let time_left = until.saturating_sub(real.clock());
        if real.signals.has_received_any() || time_left.is_zero() {
            break Ok(());
        }
        running::wait_for(real, program.iter(), time_left);
        let Some(program) = &mut program else {
            continue;
        };
        let has_ended = !matches!(program.status(), Ok(None));
        program.read();
        // The wait can be long, so no output is kept.
        program.err.text.clear();
        let lines = program.out.take_new_lines(has_ended, 0);
        let mut answers = lines.iter().map(|line| on_line(line.trim_end()));
        if answers.any(|it| it == Flow::Stop) {
            break Ok(());
        }
        if has_ended {
            let why = "it should not have ended".to_string();
            let call = call.map_or(String::new(), Call::to_string);
            break Err(CallError::ExitUnknown { call, why });
        }
    };
    if let Some(program) = &mut program {
        // It only reports changes: if it cannot be ended, it does no harm.
        program.terminate(real);
    }
    result
}
