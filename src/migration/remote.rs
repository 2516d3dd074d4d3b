//! Runs a command such as `recover` on another host, and prints its messages here.

use crate::core::report::exit::{CommandResult, Exit};
use crate::host::context::Context;
use crate::peer::PeerError;
use crate::system::console::RedirectedConsole;
use crate::system::{Console, To};
use std::cell::RefCell;

/// Has another host run a command, and returns its exit code.
///
/// `request` sends the request, and writes what the host prints to the console that it is given.
/// Progress is shown at once. The other lines are held back until the exit code tells whether they
/// are output or errors.
pub(crate) fn run_on(
    context: Context<'_>,
    request: impl Fn(&dyn Console) -> Result<i32, PeerError>,
) -> CommandResult {
    let printed: RefCell<Vec<String>> = RefCell::default();
    let say = |to, line: &str| match to {
        To::Progress { .. } => context.console.say(to, line),
        _ => printed.borrow_mut().push(line.to_string()),
    };
    let console = RedirectedConsole::new(context.console, &say);
    match request(&console) {
        Ok(code) => {
            let to = if code == 0 { To::Out } else { To::Err };
            let printed = printed.borrow();
            for line in printed.iter() {
                context.console.say(to, line);
            }
            Ok(Exit::from_code(code))
        }
        Err(error) => Err(error.into_failure_of_change()),
    }
}
