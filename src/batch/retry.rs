//! `--wait TIME`: retries every minute until the command succeeds or the time is over.

use crate::batch::request::BatchRequest;
use crate::batch::result::BatchEnd;
use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::names::DomuName;
use crate::host::context::Context;
use crate::host::store::maintenance;
use crate::messages::Language;
use crate::msg;
use crate::system::console::Redirected;
use crate::system::{Console, SleepEnd, To};
use indicatif::ProgressDrawTarget;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

const PAUSE: Duration = Duration::from_secs(60);

/// A console for repeated attempts: it prints no text twice.
pub(super) struct PrintOnce<'a> {
    console: &'a dyn Console,
    printed: RefCell<BTreeSet<String>>,
}

impl<'a> PrintOnce<'a> {
    pub(super) fn new(console: &'a dyn Console) -> PrintOnce<'a> {
        PrintOnce {
            console,
            printed: RefCell::default(),
        }
    }
}

impl Console for PrintOnce<'_> {
    fn say(&self, to: To, text: &str) {
        if self.printed.borrow_mut().insert(text.to_string()) {
            self.console.say(to, text);
        }
    }

    fn language(&self) -> &Language {
        self.console.language()
    }

    fn draw_target(&self) -> ProgressDrawTarget {
        self.console.draw_target()
    }
}

/// Calls `attempt` until it succeeds, a retry is pointless, or the time of `--wait` has passed. No lock is held
/// during the pauses. A line that was printed once is not printed again. Each attempt is given the domUs
/// whose migrations were cancelled before.
pub(crate) fn retry_for(
    context: Context<'_>,
    request: &BatchRequest<'_>,
    attempt: impl Fn(Context<'_>, &BTreeSet<DomuName>) -> CommandResult<BatchEnd>,
) -> CommandResult {
    let mut cancelled = BTreeSet::new();
    let Some(time) = request.wait() else {
        return attempt(context, &cancelled).map(|end| end.exit);
    };
    let until = context.system.clock() + time;
    let console = PrintOnce::new(context.console);
    let context = Context {
        console: &console,
        ..context
    };
    loop {
        let end = attempt(context, &cancelled);
        let left = until.saturating_sub(context.system.clock());
        if !is_worth_a_retry(&end) || left.is_zero() || context.stopping() {
            return end.map(|end| end.exit);
        }
        match &end {
            Ok(end) => cancelled.clone_from(&end.cancelled),
            Err(failure) => context.err(failure.text.clone()),
        }
        let time = humantime::format_duration(time);
        context.warn(msg!("Retrying every minute for {} ...", time));
        let is_reverse = matches!(request, BatchRequest::Reverse(_));
        if is_reverse && maintenance::outlasts(context.system, left) {
            context.warn(msg!("The maintenance of this host lasts longer than that."));
        }
        if context.sleep(PAUSE.min(left)) == SleepEnd::Stopped {
            let cancelled = |failure: Failure| Failure::new(failure.exit, msg!("Cancelled."));
            return end.map(|end| end.exit).map_err(cancelled);
        }
    }
}

/// An attempt for a single domU, which migrates in this process.
pub(crate) fn attempt_one(
    context: Context<'_>,
    domu: &DomuName,
    migrate: impl Fn(Context<'_>) -> CommandResult,
) -> CommandResult<BatchEnd> {
    let cancelled = RefCell::new(BTreeSet::new());
    let say = |to, line: &str| {
        if to == To::Cancelled {
            cancelled.borrow_mut().insert(domu.clone());
        }
        context.console.say(to, line);
    };
    let console = &Redirected::new(context.console, &say);
    let exit = migrate(Context { console, ..context })?;
    Ok(BatchEnd {
        cancelled: cancelled.take(),
        ..BatchEnd::of_one(exit)
    })
}

/// An error in a file, and what a person must decide, stay as they are until a person acts.
fn is_worth_a_retry(end: &CommandResult<BatchEnd>) -> bool {
    let may_succeed_later = end.as_ref().is_ok_and(|end| end.may_succeed_later);
    let exit = end
        .as_ref()
        .map_or_else(|failure| failure.exit, |end| end.exit);
    match exit {
        Exit::Done | Exit::Usage => false,
        Exit::Undecided | Exit::Partly => may_succeed_later,
        _ if end.as_ref().is_ok_and(|end| !end.cancelled.is_empty()) => may_succeed_later,
        _ => true,
    }
}
