//! `xen-migrate recover DOMU… --keep HOST`: ends split brains in favour of one host.
//!
//! The hosts are inspected with the migration key, but changed only through root's own login, with
//! plain commands. So a migration key can discard no changes, and the peers may have any release.

use super::choice;
use crate::cli::common::Verbosity;
use crate::cli::migrate::DomuArgument;
use crate::cli::xen_migrate::KeepArgs;
use crate::core::fleet::model::{Domu, Fleet, is_resyncing};
use crate::core::inventory::unfinished_move;
use crate::core::migration::split_brain::keep::{self, Discard, DrbdStep, KeepPlan};
use crate::core::report::advice::{Advice, Note, keep_command};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure, combined_exit, failed};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join, unique};
use crate::core::stored::stale_generations::{Entry, EntryCause, StaleGenerations};
use crate::core::view::DomuView;
use crate::drbd::messages;
use crate::host::act::connections::stuck;
use crate::host::context::Context;
use crate::host::observe::inspect::{self, ViewPurpose};
use crate::host::peers::Peers;
use crate::host::remember::inspect_host;
use crate::host::stale_generations::own_entries;
use crate::migration::replicas::LONGEST_RESYNC;
use crate::migration::{self, session, verbosity};
use crate::peer::printable;
use crate::peer::root_login::RootLogin;
use crate::system::{Call, quoted};
use crate::{fleet, msg};
use std::time::Duration;

/// DRBD tries to connect every ten seconds.
const LONGEST_CONNECT: Duration = Duration::from_secs(45);

pub(crate) fn run(
    context: Context<'_>,
    first: &DomuArgument,
    args: &KeepArgs,
    keeper: &HostName,
    verbosity: Verbosity,
) -> CommandResult {
    verbosity::run_with(context, verbosity, &|context| {
        let fleet = &fleet::ask_all(context, &[])?;
        fleet::check_host_name(fleet, keeper)?;
        let domus = select(context, fleet, first, &args.more)?;
        let mut locks = Vec::new();
        for domu in &domus {
            let purpose = keep_command(domu.name.as_str(), keeper);
            locks.push(session::lock_domu(context, &domu.name, &purpose)?);
        }
        let repair = SplitRepair {
            context,
            fleet,
            keeper,
            logins: Vec::new(),
        };
        repair.run(&domus, args)
    })
}

/// The named domUs, or with `ALL` those with a StandAlone disk.
fn select<'a>(
    context: Context<'_>,
    fleet: &'a Fleet,
    first: &DomuArgument,
    more: &[DomuName],
) -> CommandResult<Vec<Domu<'a>>> {
    let DomuArgument::Domu(first) = first else {
        if !more.is_empty() {
            let text = msg!("name domUs, or ALL, but not both");
            return Err(Failure::new(Exit::Usage, text));
        }
        let all = fleet.domus().into_iter();
        return Ok(all.filter(Domu::has_standalone_disk).collect());
    };
    let names = unique([first].into_iter().chain(more).cloned());
    if let Some(unknown) = fleet.unknown_domus(&names).first() {
        let host_state = inspect_host(context)?;
        return Err(fleet::domu_not_found(context, &host_state, unknown));
    }
    Ok(fleet.domus_named(&names))
}

/// A domU for which there is something to do, with the plan that the operator is shown.
struct ChosenDomu<'a> {
    domu: &'a Domu<'a>,
    plan: KeepPlan,
}

struct SplitRepair<'a> {
    context: Context<'a>,
    fleet: &'a Fleet,
    keeper: &'a HostName,
    logins: Vec<(HostName, RootLogin<'a>)>,
}

impl SplitRepair<'_> {
    /// Plans each domU, shows the choice, logs in to the hosts, asks, and only then changes DRBD.
    fn run(mut self, domus: &[Domu<'_>], args: &KeepArgs) -> CommandResult {
        let context = self.context;
        let mut exits = Vec::new();
        let chosen = self.plan_each(domus, &mut exits)?;
        if chosen.is_empty() {
            context.out(if exits.is_empty() {
                msg!("Nothing to recover.")
            } else {
                msg!("No changes made.")
            });
            return Ok(combined_exit(&exits));
        }

        let plans = Vec::from_iter(chosen.iter().map(|it| &it.plan));
        let mut steps: Vec<&DrbdStep> = plans.iter().flat_map(|plan| &plan.steps).collect();
        let condition = if steps.is_empty() {
            steps.extend(plans.iter().flat_map(|plan| &plan.last_steps));
            msg!("the resync is over")
        } else {
            let domus = Vec::from_iter(chosen.iter().map(|it| it.domu));
            choice::print_sides(context, &domus);
            msg!("{} has the data to keep", self.keeper)
        };
        for warning in unique(plans.iter().flat_map(|plan| &plan.warnings)) {
            context.err(warning.clone());
        }
        if args.dry_run {
            for (host, commands) in by_hand(&steps) {
                context.out(msg!("On {}: {}", host, Message::command(commands)));
            }
            context.out(msg!("No changes made (dry run)."));
            return Ok(combined_exit(&exits));
        }
        for step in &steps {
            self.log_in(&step.host)
                .map_err(|why| self.refusal_without_login(why, &condition, &steps))?;
        }
        if !args.yes {
            self.confirm_discards(&plans)?;
        }
        exits.extend(self.carry_out(chosen));
        if exits.contains(&Exit::Done) {
            context.out(msg!(
                "To clean up, and bring every domU home: {}",
                OwnCommand::Rebalance
            ));
        }
        Ok(combined_exit(&exits))
    }

    /// Plans each domU, and returns those with steps to run. A refusal is printed, and added to
    /// `exits`.
    fn plan_each<'d>(
        &self,
        domus: &'d [Domu<'d>],
        exits: &mut Vec<Exit>,
    ) -> CommandResult<Vec<ChosenDomu<'d>>> {
        let context = self.context;
        let mut chosen = Vec::new();
        for domu in domus {
            match self.plan(domu, &self.inspect(domu)?) {
                Ok(plan) if plan.steps.is_empty() && plan.last_steps.is_empty() => {
                    context.warn(keep::describe_no_choice(&domu.name));
                }
                Ok(plan) => chosen.push(ChosenDomu { domu, plan }),
                Err(why) => {
                    session::print_note(context, &domu.name, &why);
                    exits.push(Exit::Refused);
                }
            }
        }
        Ok(chosen)
    }

    /// Asks the operator, unless no host has to give up its changes.
    fn confirm_discards(&self, plans: &[&KeepPlan]) -> CommandResult<()> {
        let discards = plans.iter().flat_map(|plan| &plan.discards);
        let losers = unique(discards.map(|it| &it.loser));
        if !losers.is_empty() {
            self.context.confirm(&msg!(
                "Keep {}, and discard the changes of {} for good? [y/N]",
                self.keeper,
                join(losers, ", ")
            ))?;
        }
        Ok(())
    }

    /// Runs the plans, and prints how each has ended. Returns an exit code for each domU.
    fn carry_out(&mut self, chosen: Vec<ChosenDomu<'_>>) -> Vec<Exit> {
        // All discards are begun before any is waited for, so that the resyncs run side by side.
        let mut begun = Vec::new();
        for ChosenDomu { domu, plan } in chosen {
            begun.push((domu, self.begin(domu, &plan).map(|()| plan)));
        }
        let mut exits = Vec::new();
        for (domu, begun) in begun {
            let finished = begun.and_then(|plan| {
                self.finish(domu, &plan)?;
                plan.loss.map_or(Ok(()), |loss| Err(failed(loss)))
            });
            if let Err(failure) = finished {
                self.context.err(msg!("{}: {}", domu.name, failure.text()));
                exits.push(Exit::Failed);
            } else {
                self.print_success(domu);
                exits.push(Exit::Done);
            }
        }
        exits
    }

    /// Says that the split brain is over, and how to make the domU run if it does not.
    fn print_success(&self, domu: &Domu<'_>) {
        let context = self.context;
        context.out(msg!(
            "{}: all replicas get the data of {}.",
            domu.name,
            self.keeper
        ));
        let print_for_keeper = |advice: Advice| {
            let advice = context.advice(&advice.on(self.keeper), &self.fleet.here.host);
            context.out(msg!("  {}", advice));
        };
        // `rebalance` starts nothing.
        if domu.current_host().is_none() {
            print_for_keeper(Advice::start_if_wanted(&domu.name));
        }
        // The operator may have paused it while it ran twice.
        if let Some(kept) = domu.on(self.keeper)
            && kept.domains.iter().any(|it| it.domain.state.paused)
        {
            let unpause = format!("{} unpause {}", kept.toolstack, domu.name);
            print_for_keeper(Advice::If(msg!("{} should run", domu.name), unpause));
        }
    }

    /// The views of this host, and of the other hosts of the disks that answer.
    fn inspect(&self, domu: &Domu<'_>) -> CommandResult<Vec<DomuView>> {
        let (system, us) = (self.context.system, &self.fleet.here.host);
        let own = domu.disks().filter(|disk| disk.is_exclusive());
        let resources: Vec<ResourceName> = unique(own.map(|disk| disk.name().clone()));
        let mut hosts = Vec::new();
        for there in domu.on_other_answering_hosts() {
            hosts.push(self.fleet.contact_name_of(there.host).clone());
        }
        let links = domu.disks().flat_map(|disk| &disk.links);
        for host in links.flat_map(|link| &link.hosts) {
            if self.fleet.has_answered(host) && domu.on(host).is_none() {
                hosts.push(host.clone());
            }
        }
        let host_state = inspect::host_state(system, self.context.toolstack)?;
        let here = host_state.view(system, &domu.name, &resources, ViewPurpose::Sending)?;
        let domus = [(domu.name.clone(), resources)];
        let others = Peers::new(system, us).ask_all(system, &unique(hosts), &domus);
        Ok([here].into_iter().chain(others).collect())
    }

    fn plan(&self, domu: &Domu<'_>, ends: &[DomuView]) -> Result<KeepPlan, Note> {
        let is_keeper =
            |end: &&DomuView| end.host == *self.keeper && end.all_replicas().next().is_some();
        let Some(keeper) = ends.iter().find(is_keeper) else {
            let what = msg!("{} has not answered, or lacks its disks", self.keeper);
            return Err(Note::new(what, [OwnCommand::Where(&domu.name).as_see()]));
        };
        let mut record = StaleGenerations::default();
        for end in ends {
            record.merge(&end.left_behind);
        }
        let plan = keep::plan(keeper, ends, &record)?;
        // A move disconnects the only current copy on purpose.
        for discard in plan.discards.iter().filter(|it| it.written_kib != Some(0)) {
            for inventory in self.fleet.inventories() {
                if let Some(job) = unfinished_move(&inventory.unfinished_disks, &discard.resource) {
                    return Err(job.note());
                }
            }
        }
        Ok(plan)
    }

    /// Runs the steps of the plan that was shown, unless the hosts now lead to another one.
    fn begin(&mut self, domu: &Domu<'_>, shown: &KeepPlan) -> CommandResult<()> {
        migration::fail_if_cancelled(self.context)?;
        let plan = self.plan(domu, &self.inspect(domu)?);
        let plan = plan.map_err(|why| Failure::of_note(Exit::Failed, why))?;
        if plan.discards != shown.discards {
            return Err(failed(msg!("DRBD has changed meanwhile")).with_advice(self.again(domu)));
        }
        for discard in &plan.discards {
            let (name, loser, keeper) = (&discard.resource, &discard.loser, self.keeper);
            self.context.system.log(&format!(
                "recover {}: discarding {name} on {loser}, keeping {keeper}",
                domu.name
            ));
        }
        self.perform(domu, &plan.steps)
    }

    /// Waits until the losers are connected to the keeper, and then connects what is left.
    fn finish(&mut self, domu: &Domu<'_>, plan: &KeepPlan) -> CommandResult<()> {
        let keeper = self.keeper;
        let are_joined =
            |ends: &[DomuView]| plan.discards.iter().all(|it| it.has_worked(keeper, ends));
        let mut ends = self.wait_until(domu, LONGEST_CONNECT, are_joined)?;
        self.check_data_was_kept(plan, &ends)?;
        if !are_joined(&ends) {
            let mut left = plan.discards.clone();
            left.retain(|it| !it.has_worked(keeper, &ends));
            let disconnect = |it: &Discard| DrbdStep::disconnect(&it.loser, &it.resource);
            self.perform(domu, &Vec::from_iter(left.iter().map(disconnect)))?;
            let see = Advice::See("dmesg | grep drbd".to_string());
            let what = msg!("DRBD {} has not connected.", left[0].resource);
            return Err(failed(what).with_advice(see).with_advice(self.again(domu)));
        }
        // From now on, equal disks have the keeper's data.
        if plan.loss.is_none() {
            let left = plan.left_by_failovers.iter().cloned();
            let accepted = left.map(|it| Entry::new(EntryCause::Accepted, it));
            own_entries::record_all(self.context.system, accepted.collect()).map_err(failed)?;
        }
        let is_idle = |ends: &[DomuView]| {
            let mut resources = ends.iter().flat_map(|end| &end.replicas);
            !resources.any(|it| is_resyncing(&it.replica))
        };
        if keep::remaining_connects(&ends).is_ok_and(|steps| steps.is_empty()) {
            return Ok(());
        }
        if !is_idle(&ends) {
            let minutes = LONGEST_RESYNC.as_secs() / 60;
            self.context
                .warn(msg!("Waiting up to {} min for the resync ...", minutes));
            ends = self.wait_until(domu, LONGEST_RESYNC, is_idle)?;
            self.check_data_was_kept(plan, &ends)?;
        }
        if !is_idle(&ends) || !are_joined(&ends) {
            let what = msg!("The resync of {} is still running.", domu.name);
            return Err(failed(what).with_advice(self.again(domu)));
        }
        self.perform(domu, &keep::remaining_connects(&ends).map_err(failed)?)
    }

    /// DRBD has the last word on the direction of a resync.
    fn check_data_was_kept(&self, plan: &KeepPlan, ends: &[DomuView]) -> CommandResult<()> {
        let mut discards = plan.discards.iter();
        match discards.find(|it| it.is_reversed(self.keeper, ends)) {
            Some(discard) => Err(failed(keep::describe_loss(self.keeper, &discard.resource))),
            None => Ok(()),
        }
    }

    /// Returns the last views, also if the time is over or the wait is interrupted.
    fn wait_until(
        &self,
        domu: &Domu<'_>,
        limit: Duration,
        is_done: impl Fn(&[DomuView]) -> bool,
    ) -> CommandResult<Vec<DomuView>> {
        let poll = self.context.poll(limit, Duration::from_secs(3));
        loop {
            let ends = self.inspect(domu)?;
            let resources = ends.iter().flat_map(DomuView::all_replicas);
            let replicas = Vec::from_iter(resources.map(|it| &it.replica));
            if is_done(&ends)
                || poll.is_over()
                || stuck::end(self.context, &ends[0].host, &domu.name, replicas).is_any_left
                || !poll.pause()
            {
                return Ok(ends);
            }
        }
    }

    fn again(&self, domu: &Domu<'_>) -> Advice {
        let command = keep_command(domu.name.as_str(), self.keeper);
        Advice::If(msg!("that is resolved"), command)
    }

    fn perform(&mut self, domu: &Domu<'_>, steps: &[DrbdStep]) -> CommandResult<()> {
        for step in steps {
            self.context
                .step(msg!("  {}: {}", step.host, command_of(step)));
            let done = self.log_in(&step.host).and_then(|()| self.run_step(step));
            done.map_err(|why| failed(why).with_advice(self.again(domu)))?;
        }
        Ok(())
    }

    fn run_step(&self, step: &DrbdStep) -> Result<(), Message> {
        let call = match self.logins.iter().find(|(host, _)| *host == step.host) {
            Some((_, login)) => login.call_with_input(&command_of(step), Vec::new()),
            None => {
                let below_root = |word: &String| {
                    if word.starts_with('/') {
                        self.context.system.real_path(word)
                    } else {
                        word.clone()
                    }
                };
                Call::new(step.program, step.words.iter().map(below_root))
            }
        };
        let output = self.context.system.run(&call.marked_as_change())?;
        let has_ssh_failed = matches!(output.code(), Some(255) | None);
        if output.is_success() || (step.may_fail && !has_ssh_failed) {
            return Ok(());
        }
        let why = messages::lines(&printable(&output.stderr)).join("; ");
        Err(msg!("{}: {}: {}", step.host, command_of(step), why))
    }

    /// Makes sure that root's own ssh leads to that very host. This one needs no login.
    fn log_in(&mut self, host: &HostName) -> Result<(), Message> {
        if *host == self.fleet.here.host || self.logins.iter().any(|(known, _)| known == host) {
            return Ok(());
        }
        let mut login =
            RootLogin::find_route(self.context.system, self.fleet.contact_name_of(host));
        let may_ask = self.context.console.is_interactive();
        let call = |login: &RootLogin<'_>| login.call_with_input("uname -n", Vec::new());
        let output = self.context.system.run(&call(&login));
        let output = login.repeat_if_refused(output, may_ask, call);
        if !output.is_ok_and(|it| it.stdout.lines().last() == Some(host.as_str())) {
            return Err(msg!("Root cannot log in to {} from here.", host));
        }
        self.logins.push((host.clone(), login));
        Ok(())
    }

    fn refusal_without_login(
        &self,
        why: Message,
        condition: &Message,
        steps: &[&DrbdStep],
    ) -> Failure {
        let mut advice = Vec::new();
        for (host, commands) in by_hand(steps) {
            let step = if advice.is_empty() {
                Advice::If(condition.clone(), commands)
            } else {
                Advice::Then(commands)
            };
            advice.push(step.on(&host).as_seen_from(&self.fleet.here.host));
        }
        let note = Note::new(msg!("{}\nNo changes made.", why), advice);
        Failure::of_note(Exit::Refused, note)
    }
}

fn command_of(step: &DrbdStep) -> String {
    let words = step.words.iter().map(|word| quoted(word));
    format!("{} {}", step.program, join(words, " "))
}

/// The steps as a person would type them, a line for each visit to a host.
fn by_hand(steps: &[&DrbdStep]) -> Vec<(HostName, String)> {
    let mut lines: Vec<(HostName, String)> = Vec::new();
    for step in steps.iter().filter(|step| !step.is_precaution) {
        match lines.last_mut() {
            Some((host, line)) if *host == step.host => *line += &format!("; {}", command_of(step)),
            _ => lines.push((step.host.clone(), command_of(step))),
        }
    }
    lines
}
