//! Runs a command such as `recover` on another host, and prints its messages here.

use crate::core::words::advice::Advice;
use crate::core::words::exit::{CommandResult, Exit, Failure};
use crate::core::words::names::HostName;
use crate::host::context::Context;
use crate::msg;
use crate::peer::PeerError;
use crate::system::console::RedirectedConsole;
use crate::system::{Console, To};
use std::cell::RefCell;

/// Has `host` run a command, and returns its exit code.
///
/// `request` sends the request, and writes what the host prints to the console that it is given.
/// Progress is shown at once. The other lines are held back until the exit code tells whether they
/// are output or errors. `by_hand` is the same command for a person to type there, which is advised
/// if the host's release does not know the request.
pub(crate) fn run_on(
    context: Context<'_>,
    host: &HostName,
    by_hand: Advice,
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
        Err(error) if error.is_unknown_request() => {
            let text = msg!("{} has an older xen-migrate.", host);
            Err(Failure::new(Exit::Refused, text).with_advice(by_hand.on(host)))
        }
        Err(error) => Err(error.into_failure_of_change()),
    }
}
