//! `failover HOST --power-off`: switches the dead hosts off, so that a switch's word takes the place
//! of the operator's.
//!
//! The failover that follows is the usual one. It still probes the hosts before each start.

use super::{driver, tell_cluster};
use crate::core::cluster::attributes::NodeAttributes;
use crate::core::fleet::failover::Consent;
use crate::core::fleet::model::Fleet;
use crate::core::power::{FencingLevel, LevelReading, Power, has_power};
use crate::core::report::advice::Advice;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::names::{DomuName, HostName, join};
use crate::core::stored::failover_result::{DomuOutcome, FailoverResult};
use crate::failover::FailoverRun;
use crate::failover::job::Job;
use crate::host::context::Context;
use crate::host::observe::cluster_status;
use crate::power::SwitchResult;
use crate::power::guard::{self, Guard};
use crate::{fleet, msg, power};
use std::slice;
use std::time::Duration;

/// How long DRBD may take to notice that a host is gone. By default it needs about ten seconds.
const SILENCE_LIMIT: Duration = Duration::from_mins(2);

/// If its switch was off before, a host that goes on responding has another one. Waiting longer
/// would only give a failing link the time to look like its death.
const SILENCE_LIMIT_IF_OFF_ALREADY: Duration = Duration::from_secs(30);

/// A dead host that is to be switched off.
struct Victim<'a> {
    host: &'a HostName,
    ways: Vec<&'a FencingLevel>,
    /// Its switch was off already, so the operator vouches for its death.
    is_vouched_for: bool,
}

/// Checks each dead host, asks once, switches them off, waits for their silence, and fails over.
pub(super) fn run(
    context: Context<'_>,
    job: &Job,
    result: &mut FailoverResult,
) -> CommandResult<()> {
    let dead = job.host();
    let by_hand = |failure: Failure| failure.with_advice(advice_with_reason(job));
    let table = power::read_table(context.system).map_err(by_hand)?;
    let mut ways_of_dead = Vec::new();
    for host in &job.dead {
        ways_of_dead.push((host, power::ways_of(&table, host).map_err(by_hand)?));
    }

    let (mut guard, fleet) = Guard::for_dead(context, &table, &job.dead)?;
    // An error in the command must come before the power is cut, not after it.
    fleet::check_except_option(&fleet, &job.except)?;
    let run = FailoverRun::new(context, job, &fleet, result);
    let mut victims = Vec::new();
    for (host, ways) in ways_of_dead {
        victims.push(run.check_victim(host, ways, &mut guard)?);
    }
    // The one question covers the failover that follows.
    let mut confirmed = job.clone();
    confirmed.is_confirmed = true;
    if job.reason.is_empty() {
        confirmed.reason = default_reason(&victims).to_string();
    }
    if job.is_dry_run {
        for Victim { host, ways, .. } in &victims {
            context.out(msg!("Would switch {} off: {}", host, join(ways, "; ")));
        }
        // There is no plan while a host still holds its disks.
        if job.dead.iter().all(|host| fleet.may_be_dead(host)) {
            return driver::run(context, &confirmed, result);
        }
        context.out(msg!("No changes made (dry run)."));
        return Ok(());
    }
    if !job.is_confirmed {
        confirmed.consent.add(&run.confirm_switching()?);
    }
    // The cluster finds the switch off too, and may be quicker to start the domUs.
    tell_cluster::keep_excepted_off(context.system, job, &fleet)?;

    switch_all_off(context, job, &victims, &mut guard)?;
    wait_for_silence(context, &fleet, &job.dead, silence_limit(&victims))?;
    driver::run(context, &confirmed, result)
        .map_err(|failure| power::after_switching(failure, dead))?;
    correct_exits_after_switching(result);
    Ok(())
}

/// The reason that is recorded if the operator has given none.
fn default_reason(victims: &[Victim<'_>]) -> &'static str {
    if victims.iter().all(|victim| victim.is_vouched_for) {
        "--power-off found it off already"
    } else {
        "switched off with --power-off"
    }
}

fn silence_limit(victims: &[Victim<'_>]) -> Duration {
    if victims.iter().any(|victim| victim.is_vouched_for) {
        SILENCE_LIMIT_IF_OFF_ALREADY
    } else {
        SILENCE_LIMIT
    }
}

/// Switches one host off after the other, and fails at the first that no switch confirms as off.
fn switch_all_off<'a>(
    context: Context<'_>,
    job: &Job,
    victims: &[Victim<'a>],
    guard: &mut Guard<'a>,
) -> CommandResult<()> {
    for (position, victim) in victims.iter().enumerate() {
        // The hosts before this one have lost their power, whatever becomes of it.
        let after_others = |failure| match position {
            0 => failure,
            _ => power::after_switching(failure, job.host()),
        };
        let outcome = power::switch_off(context, &victim.ways, victim.is_vouched_for, guard);
        if outcome.map_err(after_others)? != SwitchResult::Off {
            let text = msg!(
                "No switch confirms that {} is off. No domU was started.",
                victim.host
            );
            return Err(after_others(
                failed(text).with_advice(advice_with_reason(job)),
            ));
        }
    }
    Ok(())
}

/// Gives the refused domUs the exit codes that hold once a host has been switched off.
fn correct_exits_after_switching(result: &mut FailoverResult) {
    if power::exit_after_switching(result.exit()) != result.exit() {
        for outcome in result.domus.values_mut() {
            if let DomuOutcome::Refused { why, .. } = outcome {
                why.exit = power::exit_after_switching(why.exit);
            }
        }
    }
}

impl FailoverRun<'_> {
    /// Reads the switches of a dead host, prints the risks, and checks that it may be switched off.
    fn check_victim<'a>(
        &self,
        host: &'a HostName,
        ways: Vec<&'a FencingLevel>,
        guard: &mut Guard<'a>,
    ) -> CommandResult<Victim<'a>> {
        let readings = guard.read(&ways);
        self.print_risks_of_switching(host, &readings);
        let is_vouched_for = has_power(&readings) == Some(false);
        if is_vouched_for {
            self.check_operator_vouches(host)?;
        } else {
            self.check_domus_could_start(host)?;
            let by_hand = |failure: Failure| failure.with_advice(advice_with_reason(self.job));
            guard.check_no_switch_is_swapped(host).map_err(by_hand)?;
        }
        Ok(Victim {
            host,
            ways,
            is_vouched_for,
        })
    }

    /// Asks the one question. Returns the domUs whose old data the operator has accepted with it.
    fn confirm_switching(&self) -> CommandResult<Vec<DomuName>> {
        let job = self.job;
        let mut on_old_data = Vec::new();
        for domu in self.fleet.domus() {
            if domu.needs_consent(&job.dead) && !job.except.contains(&domu.name) {
                on_old_data.push(domu.name);
            }
        }
        self.warn_of_old_data(&on_old_data);
        let hosts = join(&job.dead, ", ");
        self.context.confirm(&if on_old_data.is_empty() {
            msg!("Switch {} off, and start its domUs elsewhere? [y/N]", hosts)
        } else {
            msg!(
                "Switch {} off, and start its domUs elsewhere, even on old data? [y/N]",
                hosts
            )
        })?;
        Ok(on_old_data)
    }

    /// For a switch that is off already. It has not been seen to cut anything, so the failover
    /// rests on the operator's word: the answer to the question, `--reason`, or an earlier
    /// failover.
    fn check_operator_vouches(&self, host: &HostName) -> CommandResult<()> {
        let job = self.job;
        let text = msg!(
            "WARNING: the switch of {} is off already. That is no proof: an unused outlet is off too.\nIf {} is still running, its domUs will run twice.",
            host,
            host
        );
        let has_word = !job.reason.is_empty() || self.fleet.has_been_absent_since_declared(host);
        if job.is_confirmed && !has_word && !job.is_dry_run {
            // With the same command, because another of its hosts may still have to be switched
            // off.
            let advice = Advice::Do(msg!(
                "If you have made sure that {} is off, add: --reason '...'",
                host
            ));
            return Err(Failure::new(Exit::Refused, text).with_advice(advice));
        }
        self.context.err(text);
        Ok(())
    }

    /// Does not let a script end a domU that may be running and could start nowhere else.
    fn check_domus_could_start(&self, host: &HostName) -> CommandResult<()> {
        let job = self.job;
        let system = self.context.system;
        let attributes = match cluster_status::our_config(system) {
            Some(_) => cluster_status::attributes(system)
                .ok()
                .or_else(|| cluster_status::stored_attributes(system)),
            None => Some(NodeAttributes::default()),
        };
        let text = match attributes
            .map(|attributes| self.fleet.resources_only_good_on(host, &attributes))
        {
            Some(resources) if resources.is_empty() => return Ok(()),
            Some(resources) => msg!(
                "WARNING: no other host has an UpToDate disk of DRBD {}. A domU on it would go down, and may not start elsewhere.",
                join(resources, ", ")
            ),
            None => msg!(
                "WARNING: the cluster's notes of old data cannot be read. The domUs of {} would go down, and may not start elsewhere.",
                host
            ),
        };
        if job.is_confirmed && job.consent != Consent::All && !job.is_dry_run {
            let advice = Advice::Do(msg!(
                "Nothing is switched off. To go on, leave out --yes, or add: --accept-old-data"
            ));
            return Err(Failure::new(Exit::Refused, text).with_advice(advice));
        }
        self.context.err(text);
        Ok(())
    }

    /// Says what the operator must know before the question.
    fn print_risks_of_switching(&self, host: &HostName, readings: &[LevelReading<'_>]) {
        let context = self.context;
        for (switch, power) in readings.iter().flat_map(LevelReading::switches) {
            if let Power::Unknown(why) = power {
                context.warn(msg!("Warning: {}: {}", switch.to_string(), why));
            }
        }
        for warning in self.fleet.unasked_host_warnings(slice::from_ref(host)) {
            context.err(warning);
        }
        if let Some(sign) = self.fleet.sign_of_life(host) {
            context.err(msg!(
            "WARNING: {} does not answer, but is not silent either ({}). Its domUs may still be running.",
            host,
            sign
        ));
        } else if has_power(readings) == Some(true) {
            context.err(msg!(
                "WARNING: {} has power. If it is only cut off, its domUs still run.",
                host
            ));
        }
        context.err(msg!(
            "Writes made on {} after the link was lost will be lost.",
            host
        ));
    }
}

/// The same failover on the operator's word.
fn advice_with_reason(job: &Job) -> Advice {
    let condition = if job.also_dead().is_empty() {
        msg!("you have made sure that it is off")
    } else {
        msg!("you have made sure that all of them are off")
    };
    Advice::If(condition, job.failover_all_command())
}

/// Waits until no host shows a sign of life of the dead ones.
fn wait_for_silence(
    context: Context<'_>,
    before: &Fleet,
    all_dead: &[HostName],
    limit: Duration,
) -> CommandResult<()> {
    let poll = context.poll(limit, Duration::from_secs(1));
    loop {
        let fleet = guard::ask_about_dead(context, all_dead)
            .map_err(|failure| power::after_switching(failure, &all_dead[0]))?;
        power::check_wiring(before, &fleet, all_dead)?;
        let Some(host) = all_dead.iter().find(|host| !fleet.may_be_dead(host)) else {
            return Ok(());
        };
        if poll.is_over() {
            return Err(power::wrong_switch(host));
        }
        if !poll.pause() {
            return Err(failed(msg!("Interrupted. No domU was started.")));
        }
    }
}
