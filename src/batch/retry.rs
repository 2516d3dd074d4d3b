//! `--wait TIME`: retries every minute until the command succeeds or the time is over.

use crate::batch::request::BatchRequest;
use crate::batch::result::BatchEnd;
use crate::core::advice::Advice;
use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::fleet::Location;
use crate::core::names::{DomuName, join};
use crate::fleet;
use crate::host::context::Context;
use crate::host::store::maintenance;
use crate::messages::Language;
use crate::migration::session;
use crate::msg;
use crate::system::console::Redirected;
use crate::system::{Console, SleepEnd, To};
use indicatif::ProgressDrawTarget;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const PAUSE: Duration = Duration::from_secs(60);

/// How often a domU's migration may fail. Each attempt can slow and suspend the guest.
const ATTEMPTS: u32 = 3;

/// What has gone wrong in the attempts so far. A refusal does not count.
#[derive(Default)]
pub(crate) struct Setbacks {
    failures: BTreeMap<DomuName, u32>,
    /// The domUs whose last migration has ended badly. Later attempts skip those that have left.
    bad_ends: BTreeMap<DomuName, Exit>,
}

impl Setbacks {
    /// `is_final`: another attempt would be cancelled too, or would hide that the guest has crashed.
    pub(super) fn add(&mut self, domu: &DomuName, is_final: bool) {
        *self.failures.entry(domu.clone()).or_default() += if is_final { ATTEMPTS } else { 1 };
    }

    pub(super) fn note_end(&mut self, domu: &DomuName, exit: Exit) {
        if exit == Exit::Done {
            self.bad_ends.remove(domu);
        } else if matches!(exit, Exit::Failed | Exit::Undecided) {
            self.bad_ends.insert(domu.clone(), exit);
        }
    }

    /// After an attempt that has succeeded: fails if an earlier one has left a domU with a problem.
    fn check_healed(mut self, context: Context<'_>) -> CommandResult {
        let domus: Vec<DomuName> = self.bad_ends.keys().cloned().collect();
        if !domus.is_empty()
            && let Ok(fleet) = fleet::ask_all(context, &domus)
        {
            for domu in fleet.named(&domus) {
                let is_in_use = matches!(domu.location, Location::On(..) | Location::Primary(_));
                if is_in_use && !domu.has_silent_host() && domu.problems().is_empty() {
                    self.bad_ends.remove(&domu.name);
                }
            }
        }
        let Some(exit) = self.bad_ends.values().max() else {
            return Ok(Exit::Done);
        };
        let domus = join(self.bad_ends.keys(), ", ");
        let text = msg!("Not in order since an earlier attempt: {}", domus);
        let see = Advice::See("xen-migrate status --fleet".to_string());
        Err(Failure::new(*exit, text).advise(see))
    }

    pub(super) fn given_up(&self) -> Vec<DomuName> {
        let spent = self
            .failures
            .iter()
            .filter(|(_, count)| **count >= ATTEMPTS);
        spent.map(|(domu, _)| domu.clone()).collect()
    }
}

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
/// during the pauses. A line that was printed once is not printed again.
pub(crate) fn retry_for(
    context: Context<'_>,
    request: &BatchRequest<'_>,
    attempt: impl Fn(Context<'_>, &mut Setbacks) -> CommandResult<BatchEnd>,
) -> CommandResult {
    let mut setbacks = Setbacks::default();
    let Some(time) = request.wait() else {
        return attempt(context, &mut setbacks).map(|end| end.exit);
    };
    let until = context.system.clock() + time;
    let console = PrintOnce::new(context.console);
    let context = Context {
        console: &console,
        ..context
    };
    loop {
        let end = attempt(context, &mut setbacks);
        if end.as_ref().is_ok_and(|end| end.exit == Exit::Done) {
            return setbacks.check_healed(context);
        }
        let left = until.saturating_sub(context.system.clock());
        if !is_worth_a_retry(&end, &setbacks) || left.is_zero() || context.stopping() {
            return end.map(|end| end.exit);
        }
        if let Err(failure) = &end {
            context.err(failure.text.clone());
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
    request: &BatchRequest<'_>,
    domu: &DomuName,
    setbacks: &mut Setbacks,
    migrate: impl Fn(Context<'_>) -> CommandResult,
) -> CommandResult<BatchEnd> {
    let is_cancelled = Cell::new(false);
    let say = |to, line: &str| {
        is_cancelled.set(is_cancelled.get() || to == To::Cancelled);
        context.console.say(to, line);
    };
    let console = &Redirected::new(context.console, &say);
    let result = migrate(Context { console, ..context });
    let exit = result.as_ref().map_or_else(|it| it.exit, |exit| *exit);
    if exit != Exit::Failed || request.wait().is_none() {
        return result.map(BatchEnd::of_one);
    }
    let is_wanted_here = matches!(request, BatchRequest::Reverse(_));
    let here = session::host_state(context);
    let has_moved = here.is_ok_and(|here| here.has_domain(domu) == is_wanted_here);
    match result {
        // Nothing was begun.
        Err(failure) if !has_moved => return Err(failure),
        Err(failure) => context.err(failure.text),
        Ok(_) => {}
    }
    setbacks.add(domu, is_cancelled.get() || has_moved);
    Ok(BatchEnd::of_one(exit))
}

/// An error in a file, and what a person must decide, stay as they are until a person acts.
fn is_worth_a_retry(end: &CommandResult<BatchEnd>, setbacks: &Setbacks) -> bool {
    let may_succeed_later = end.as_ref().is_ok_and(|end| end.may_succeed_later);
    let exit = end
        .as_ref()
        .map_or_else(|failure| failure.exit, |end| end.exit);
    match exit {
        Exit::Done | Exit::Usage => false,
        Exit::Undecided | Exit::Partly => may_succeed_later,
        _ if end.is_ok() && !setbacks.given_up().is_empty() => may_succeed_later,
        _ => true,
    }
}
