//! `xen-drbd-auto keep`: holds the lock of a domU while its `xl create` runs.
//!
//! If the process that started `xl create` is killed, `xl create` goes on, perhaps for minutes, and
//! nothing else may start the domU meanwhile. `xl create` cannot hold the lock itself: its monitor
//! of the domU would inherit it, and hold it as long as the domU runs. So `keep` inherits the lock,
//! runs the program without it, and waits.
//!
//! If `keep` is killed as well, the kernel kills the program ([`run_bound_to_parent`]), so no domU
//! is ever created without its lock.

use crate::host::context::Context;
use crate::msg;
use crate::system::real::{EXIT_TIMED_OUT, exec_bound_to_parent};
use crate::system::{Call, CallError, To};
use std::time::Duration;

/// The exit code when the program could not be started, or its output not be read. Shells use the
/// same.
const NOT_RUN: i32 = 126;

/// Runs the program of the command line `words`, and returns its exit code, or 128 plus the number
/// of its signal. A `limit_ms` of 0 means no time limit. No lock is taken here: this process has
/// inherited it, and holds it until it exits.
///
/// The program's output is collected, and printed when it has ended. If it wrote to our own
/// streams, SIGPIPE would kill it once the process that reads them is gone.
pub(crate) fn run_holding_lock(context: Context<'_>, limit_ms: u64, words: &[String]) -> i32 {
    let Some((program, args)) = words.split_first() else {
        return NOT_RUN;
    };
    let mut call = Call::new(program, args.iter().cloned());
    call.dies_with_parent = true;
    call.limit = (limit_ms > 0).then(|| Duration::from_millis(limit_ms));
    let console = context.console;
    match context.system.run(&call) {
        Ok(output) => {
            // `To::Machine` is standard output, without translation.
            for (to, text) in [
                (To::Machine, output.stdout.trim_end()),
                (To::Err, output.stderr.trim_end()),
            ] {
                if !text.is_empty() {
                    console.say(to, text);
                }
            }
            output.status.shell_code()
        }
        // The caller turns this exit code into a [`CallError::TimedOut`] again.
        Err(CallError::TimedOut { detail, .. }) => {
            console.say(To::Err, detail.trim_end());
            EXIT_TIMED_OUT
        }
        Err(error) => {
            console.say(To::Err, &error.to_string());
            NOT_RUN
        }
    }
}

/// Replaces this process by the program, which the kernel kills when `parent` ends. Returns only if
/// that fails.
///
/// This is how `Call::dies_with_parent` works: such a call starts our own executable as a helper,
/// and the helper runs this function.
pub(crate) fn run_bound_to_parent(context: Context<'_>, parent: u32, words: &[String]) -> i32 {
    let Some((program, args)) = words.split_first() else {
        return NOT_RUN;
    };
    let error = exec_bound_to_parent(parent, program, args);
    context.err(msg!("{}: {}", program, error));
    NOT_RUN
}
