//! Prints what a `migrate` or `reverse` of several domUs has to say: the plan before it begins, and
//! the summary at the end.
//!
//! The plan has a *move* for each domU that will migrate. A domU that was selected but cannot
//! migrate is *blocked*, by *objections* against each of its hosts. If `context.events` is set, a
//! program reads the output: it gets the plan as an [`Event`], and no summary.
//!
//! Three groups in [`Candidates`] do not migrate either, but are no reason to refuse the run: the
//! selected domUs that need no migration (`nothing_to_do`), those that were moved by hand or that
//! Pacemaker runs (`skipped`), and the domains here that were not selected (`unselected_domains`).

use crate::core::batch::{BatchPlan, BlockedDomu, emptied_target_warning};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::event::{Event, PlannedMove, SkippedDomu};
use crate::core::report::exit::Exit;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, join, unique};
use crate::migration::batch::candidates::Candidates;
use crate::migration::batch::progress::BatchProgress;
use crate::migration::batch::remaining::RemainingDomain;
use crate::migration::batch::result::BatchResult;
use crate::migration::batch::run::BatchRun;
use crate::migration::events::describe_refused;
use crate::migration::{checks, progress, session};
use crate::msg;
use crate::system::To;

/// A number of domUs: `1 domU`, `4 domUs`.
fn domu_count(count: usize) -> Message {
    match count {
        1 => msg!("1 domU"),
        _ => msg!("{} domUs", count),
    }
}

impl BatchRun<'_> {
    /// Prints the plan in a few lines; each domU only with `--verbose` or `--dry-run`.
    pub(crate) fn print_plan(&self, candidates: &Candidates, plan: &BatchPlan) {
        let (context, request) = (self.context, self.request);
        // The queues decide how many migrations run at once.
        let queues = plan.queues(request.jobs());
        let jobs = queues.jobs().min(plan.moves.len().max(1));
        if let Some(events) = context.events {
            events(&plan_event(candidates, plan, jobs));
            return self.print_steps(plan);
        }
        self.print_totals(plan, jobs);
        // `To::Step` is shown only with `--verbose`.
        let detail = if request.is_dry_run() {
            To::Out
        } else {
            To::Step
        };
        let print = |line: Message| context.console.print_message(detail, &line);
        for planned in &plan.moves {
            print(msg!(
                "  {}: {} -> {}",
                planned.domu,
                planned.from,
                planned.to
            ));
            for (_, why) in &planned.rejected_hosts {
                print(msg!("    {}", why));
            }
        }
        for SkippedDomu { domu, why } in &candidates.nothing_to_do {
            context.console.say(detail, &format!("{domu} {why}."));
        }
        self.warn_of_unreachable_hosts(candidates, plan);
        // A target that `migrate ALL` has emptied may be about to be rebooted.
        let to_emptied = plan
            .moves
            .iter()
            .filter(|planned| planned.drawbacks.may_go_down);
        for host in unique(to_emptied.map(|planned| &planned.to)) {
            context.warn(emptied_target_warning(host));
        }
        let staying = candidates.unselected_domains.iter().map(|it| &it.why);
        for line in staying.chain(&candidates.notes) {
            context.console.say(detail, line);
        }
        self.print_steps(plan);
    }

    /// Prints the steps of each migration, with `--dry-run --verbose`.
    fn print_steps(&self, plan: &BatchPlan) {
        if !self.request.is_dry_run() {
            return;
        }
        for planned in &plan.moves {
            self.context.step(msg!("{}:", planned.domu));
            for step in &planned.steps {
                self.context
                    .step(session::step_line(step, &planned.from, &planned.to));
            }
        }
    }

    /// Prints how many domUs migrate, and the memory that they need on each target.
    fn print_totals(&self, plan: &BatchPlan, jobs: usize) {
        let (context, us, count) = (self.context, &self.here.host, domu_count(plan.moves.len()));
        let manner = match (plan.moves.len(), jobs) {
            (0, _) => return,
            _ if self.request.flags.cold => msg!(", cold: each is shut down and started again"),
            (1, _) => Message::default(),
            (_, 1) => msg!(", one at a time"),
            _ => msg!(", {} in parallel", jobs),
        };
        if self.request.is_reverse {
            return context.out(msg!("Migrating {} to {}{}", count, us, manner));
        }
        context.out(msg!("Migrating {} from {}{}", count, us, manner));
        for (target, count, memory) in plan.load_per_target() {
            if let Some(free) = target.free_mib {
                context.out(msg!(
                    "  {}: {}, {} MiB needed, {} MiB free",
                    target.host,
                    domu_count(count),
                    memory,
                    free
                ));
            }
        }
    }

    /// Warns once of each unreachable host, unless the objections to a blocked domU name it.
    fn warn_of_unreachable_hosts(&self, candidates: &Candidates, plan: &BatchPlan) {
        let objections = plan
            .blocked_domus
            .iter()
            .flat_map(|blocked| &blocked.objections);
        let mut reported: Vec<&HostName> = objections.map(|(host, _)| host).collect();
        let requests = &candidates.planner.requests;
        for choice in requests.iter().flat_map(|request| &request.target_options) {
            if let Some(objection) = choice.objections.iter().find(|o| o.unreachable)
                && !reported.contains(&&choice.host)
            {
                reported.push(&choice.host);
                let advice = self.context.advice(&objection.advice, &self.here.host);
                self.context
                    .warn(msg!("Warning: {}\n  {}", objection.what, advice));
            }
        }
    }

    /// Prints how many domUs have migrated, then what has failed, and last the domUs that are still
    /// here after `migrate ALL`.
    pub(super) fn print_summary(
        &self,
        progress: &BatchProgress<'_>,
        still_here: &[RemainingDomain],
    ) {
        let (context, us, result) = (self.context, &self.here.host, &progress.result);
        if context.events.is_some() {
            return;
        }
        let total = result.exits.len() + result.not_begun.len();
        let migrated = result.domus_where(|exit| exit == Exit::Done).len();
        let count = if migrated == total {
            domu_count(total)
        } else {
            msg!("{} of {}", migrated, domu_count(total))
        };
        let time =
            progress::format_duration(context.system.clock().saturating_sub(progress.started_at));
        context.out(match total {
            0 => msg!("Nothing to migrate."),
            // A domU can arrive although its migration fails, as when the cleanup is pending.
            _ if migrated == 0 && result.may_have_moved_any(still_here) => {
                msg!("No migration ended without an error.")
            }
            _ if migrated == 0 => msg!("No domU was migrated."),
            _ if self.request.is_reverse => msg!("{} migrated to {} in {}.", count, us, time),
            _ => msg!("{} migrated from {} in {}.", count, us, time),
        });
        for (_, line) in &progress.failure_lines {
            context.console.say(To::Err, line);
        }
        if !result.not_begun.is_empty() {
            let names = join(&result.not_begun, ", ");
            context.err(msg!("Not started: {}", names));
        }
        self.print_if_out_of_time(result, still_here);
        self.print_not_migrated(&result.blocked_domus);
        self.warn_of_remaining(progress, still_here);
    }

    /// Warns of the domains that are on this host at the end, or on their way to it.
    fn warn_of_remaining(&self, progress: &BatchProgress<'_>, still_here: &[RemainingDomain]) {
        let (context, us, result) = (self.context, &self.here.host, &progress.result);
        let (arriving, staying): (Vec<&RemainingDomain>, Vec<&RemainingDomain>) =
            still_here.iter().partition(|domain| domain.is_arriving);
        let names =
            |list: &[&RemainingDomain]| join(list.iter().map(|domain| domain.describe()), ", ");
        if !arriving.is_empty() {
            let names = names(&arriving);
            context.err(msg!("WARNING: migrating to {}: {}", us, names));
        }
        self.warn_of_excepted();
        if !staying.is_empty() {
            let names = names(&staying);
            context.err(msg!("WARNING: still on {}: {}", us, names));
            let is_explained = !result.blocked_domus.is_empty()
                || !result.not_begun.is_empty()
                || !progress.failure_lines.is_empty();
            if !is_explained {
                let see = OwnCommand::Check.as_see();
                context.err(msg!("  {}", see));
            }
        }
    }

    /// Names the domUs that are left when `--deadline` is over, and advises a longer one. That is
    /// left out at a shutdown, where nobody can repeat the command.
    fn print_if_out_of_time(&self, result: &BatchResult, still_here: &[RemainingDomain]) {
        let context = self.context;
        let is_over = context
            .deadline
            .is_some_and(|until| context.system.clock() >= until);
        let mut late = result.failed_in_place(still_here);
        late.extend(&result.not_begun);
        if is_over && !late.is_empty() && !self.request.is_shutdown {
            let text = msg!("Not migrated within the deadline: {}", join(late, ", "));
            let repeat = Advice::Do(msg!("Repeat the command with a longer --deadline."));
            context.print_with_advice(To::Err, &text, &[repeat]);
        }
    }

    /// Warns of the domUs of `--except` that still run here. The exit code does not count these
    /// domUs, so a script may go on to reboot this host.
    fn warn_of_excepted(&self) {
        let mut excepted = self.request.selection.except.clone();
        excepted.retain(|domu| self.here.has_domain(domu));
        if self.request.empties_host() && !excepted.is_empty() {
            self.context.warn(msg!(
                "WARNING: left on {} (--except), and would go down with it: {}",
                self.here.host,
                join(excepted, ", ")
            ));
        }
    }

    /// Prints these blocked domUs, each with its objections.
    pub(crate) fn print_not_migrated(&self, blocked: &[BlockedDomu]) {
        let (us, verb) = (&self.here.host, self.request.verb());
        let text = checks::describe_refusals(self.context, us, verb, blocked);
        if !text.is_empty() && self.context.events.is_none() {
            self.context.err(msg!("Not migrated:{}", text));
        }
    }
}

/// The plan as an event for programs, with its reasons in English.
pub(super) fn plan_event(candidates: &Candidates, plan: &BatchPlan, jobs: usize) -> Event {
    let moves = plan.moves.iter().map(|planned| PlannedMove {
        domu: planned.domu.clone(),
        from: planned.from.clone(),
        to: planned.to.clone(),
        memory_mib: planned.needed_mib,
        passed_over: planned
            .rejected_hosts
            .iter()
            .map(|(host, why)| format!("{host}: {}", why.english()))
            .collect(),
    });
    let refused = plan
        .blocked_domus
        .iter()
        .map(|blocked| describe_refused(&blocked.domu, &blocked.objections));
    // A domU is skipped if it needs no migration, or is left alone without holding up the others.
    let mut skipped = candidates.nothing_to_do.clone();
    for left_alone in &candidates.skipped {
        for objection in left_alone.objections.iter().flat_map(|(_, list)| list) {
            skipped.push(SkippedDomu {
                domu: left_alone.domu.clone(),
                why: objection.what.english(),
            });
        }
    }

    Event::Plan {
        moves: moves.collect(),
        refused: refused.collect(),
        skipped,
        staying_domains: candidates.unselected_domains.clone(),
        jobs,
    }
}
