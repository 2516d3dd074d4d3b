//! `--wait TIME`: retries every minute until the command succeeds or the time is over.
//!
//! It serves `migrate` and `reverse`. An *attempt* is one run of the whole command. The
//! [`RetryHistory`] remembers the failures of each domU from one attempt to the next, and gives up
//! a domU that has failed too often.

use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::DomuName;
use crate::host::context::Context;
use crate::host::remember::inspect_host;
use crate::host::store::maintenance;
use crate::migration::batch::command;
use crate::migration::batch::print_once::print_once;
use crate::migration::batch::request::BatchRequest;
use crate::migration::batch::result::BatchEnd;
use crate::migration::batch::setbacks::RetryHistory;
use crate::migration::{migrate, reverse};
use crate::msg;
use crate::system::console::RedirectedConsole;
use crate::system::{SleepEnd, To};
use std::cell::Cell;
use std::time::Duration;

const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Makes attempts until one succeeds, a retry is pointless, or the time of `--wait` has passed. No
/// lock is held during the pauses. A line that was printed once is not printed again.
pub(crate) fn run_with_retries(context: Context<'_>, request: &BatchRequest) -> CommandResult {
    let mut history = RetryHistory::default();
    let Some(retry_time) = request.retry_time else {
        return attempt(context, request, &mut history).map(|end| end.exit);
    };
    let until = context.system.clock() + retry_time;
    let say = print_once(context.console);
    let context = Context {
        console: &RedirectedConsole::new(context.console, &say),
        ..context
    };
    loop {
        let end = attempt(context, request, &mut history);
        if end.as_ref().is_ok_and(|end| end.exit == Exit::Done) {
            // This attempt has skipped the domUs that had left already, even if they failed on the
            // way in an earlier one. The command succeeds only if they are in order now.
            return history.check_earlier_failures(context);
        }
        let time_left = until.saturating_sub(context.system.clock());
        if !is_worth_a_retry(&end, &history) || time_left.is_zero() || context.should_stop() {
            return result_of_all_attempts(end, &history);
        }
        if let Err(failure) = &end {
            context.err(failure.text());
        }
        let time = humantime::format_duration(retry_time);
        context.warn(msg!("Retrying every minute for {} ...", time));
        if request.is_reverse && maintenance::lasts_longer_than(context.system, time_left) {
            context.warn(msg!("The maintenance of this host lasts longer than that."));
        }
        if context.sleep(RETRY_INTERVAL.min(time_left)) == SleepEnd::Interrupted {
            let cancelled = |failure: Failure| Failure::new(failure.exit, msg!("Cancelled."));
            return result_of_all_attempts(end, &history).map_err(cancelled);
        }
    }
}

/// The result of the last attempt, with an exit code that covers the earlier ones. "Refused" and
/// "unreachable" promise that nothing has changed, which is untrue once a domU has moved.
fn result_of_all_attempts(last: CommandResult<BatchEnd>, history: &RetryHistory) -> CommandResult {
    match last {
        Ok(end) => Ok(history.overall_exit(end.exit)),
        Err(failure) => Err(Failure::new(
            history.overall_exit(failure.exit),
            failure.text(),
        )),
    }
}

fn attempt(
    context: Context<'_>,
    request: &BatchRequest,
    history: &mut RetryHistory,
) -> CommandResult<BatchEnd> {
    if let Some(domu) = request.selection.single_domu()
        && !request.is_shutdown
        && !request.is_reverse_evacuated
    {
        return attempt_one(context, request, domu, history);
    }
    if request.is_reverse {
        reverse::refuse_in_maintenance_or_shutdown(context)?;
    }
    command::run(context, request, history)
}

/// Makes one attempt for a single domU, which migrates in this process. With `--wait`, a failed
/// migration is counted in `history`.
///
/// That can fail in two ways. A migration that was begun prints its own outcome, and returns
/// `Ok(Exit::Failed)`. An error that ends the command early is an `Err`, and is not printed yet.
fn attempt_one(
    context: Context<'_>,
    request: &BatchRequest,
    domu: &DomuName,
    history: &mut RetryHistory,
) -> CommandResult<BatchEnd> {
    // A cancelled migration shows only in how its lines are printed, so they are watched.
    let is_cancelled = Cell::new(false);
    let say = |to, line: &str| {
        is_cancelled.set(is_cancelled.get() || to == To::Cancelled);
        context.console.say(to, line);
    };
    let console = &RedirectedConsole::new(context.console, &say);
    let watched = Context { console, ..context };
    let result = if request.is_reverse {
        reverse::run(watched, domu)
    } else {
        migrate::run(watched, domu, request.to.as_ref())
    };
    let exit = result
        .as_ref()
        .map_or_else(|failure| failure.exit, |exit| *exit);
    if exit != Exit::Failed || request.retry_time.is_none() {
        return result.map(BatchEnd::from_exit);
    }
    // The attempt has failed, and `--wait` may repeat it. The domU may have moved all the same.
    let has_moved =
        inspect_host(context).is_ok_and(|here| here.has_domain(domu) == request.is_reverse);
    match result {
        // An error that has left the domU in place means that no migration was begun, so it does
        // not count as a failed attempt.
        Err(failure) if !has_moved => return Err(failure),
        Err(failure) => context.err(failure.text()),
        Ok(_) => {}
    }
    // The domU is given up at once if another attempt would be cancelled too, or would find it
    // moved and so hide this failure.
    let is_final = is_cancelled.get() || has_moved;
    history.count_failure(domu, is_final);
    Ok(BatchEnd::from_exit(exit))
}

/// Whether another attempt can end differently.
///
/// A run for several domUs sets `may_succeed_later` if one of them is still worth a try, apart from
/// those that were given up. A command for a single domU never sets it.
fn is_worth_a_retry(end: &CommandResult<BatchEnd>, history: &RetryHistory) -> bool {
    let end = match end {
        Ok(end) => end,
        // The command has ended early, and has not told what is left to try. These are the errors
        // that may go away without a person.
        Err(failure) => {
            return matches!(
                failure.exit,
                Exit::Failed | Exit::Refused | Exit::Unreachable
            );
        }
    };
    match end.exit {
        Exit::Done => false,
        // An error in the command line or in a file stays until a person corrects it.
        Exit::Usage => false,
        // An undecided domU waits for a person, but other domUs of the run may be worth a try.
        Exit::Undecided | Exit::PartlyFailed => end.may_succeed_later,
        // Once a domU was given up, a retry is only worth it for the sake of the others.
        Exit::Failed | Exit::Refused | Exit::Unreachable => {
            history.given_up_domus().is_empty() || end.may_succeed_later
        }
    }
}
