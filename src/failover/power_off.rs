//! `failover HOST --power-off`: switches the dead hosts off, so that a switch's word takes the place
//! of the operator's.
//!
//! The failover that follows is the usual one. It still probes the hosts before each start.

use super::{driver, report, tell_cluster};
use crate::core::cluster::attributes::NodeAttributes;
use crate::core::fleet::{Consent, Fleet};
use crate::core::power::{FencingLevel, LevelReading, Power, TrustedLevels, has_power};
use crate::core::report::advice::Advice;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::names::{HostName, join};
use crate::core::stored::failover_result::DomuOutcome;
use crate::core::stored::failover_result::FailoverResult;
use crate::failover::job::Job;
use crate::fleet::KnownNames;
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

/// A host that is to be switched off.
struct Victim<'a> {
    host: &'a HostName,
    ways: Vec<&'a FencingLevel>,
    /// What they have said before any was switched.
    readings: Vec<LevelReading<'a>>,
}

impl<'a> Victim<'a> {
    fn was_off_already(&self) -> bool {
        has_power(&self.readings) == Some(false)
    }

    /// For a host that was off already, the operator has vouched.
    fn trusted_ways(&self) -> TrustedLevels<'a> {
        if self.was_off_already() {
            return TrustedLevels::all(&self.ways);
        }
        TrustedLevels::seen_on(&self.readings)
    }
}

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
    fleet::check_except_option(context, &job.except, KnownNames::InFleet(&fleet), |_| true)?;
    let mut silence_limit = SILENCE_LIMIT;
    let mut victims = Vec::new();
    for (host, ways) in ways_of_dead {
        let readings = guard.read(&ways);
        print_risks(context, &fleet, host, &readings);
        let victim = Victim {
            host,
            ways,
            readings,
        };
        if victim.was_off_already() {
            check_operator_vouches(context, job, &fleet, host)?;
            silence_limit = SILENCE_LIMIT_IF_OFF_ALREADY;
        } else {
            check_domus_could_start(context, job, &fleet, host)?;
            guard.check_no_switch_is_swapped(host).map_err(by_hand)?;
        }
        victims.push(victim);
    }
    if job.is_dry_run {
        return dry_run(context, job, &fleet, &victims, result);
    }
    let job = &confirm(context, job, &fleet)?;
    // The cluster finds the switch off too, and may be quicker to start the domUs.
    tell_cluster::keep_excepted_off(context.system, job, &fleet)?;

    for (position, victim) in victims.iter().enumerate() {
        let outcome = power::switch_off(context, &victim.ways, victim.trusted_ways(), &mut guard);
        let outcome = outcome.map_err(|failure| match position {
            0 => failure,
            _ => power::after_switching(failure, dead),
        })?;
        if outcome != SwitchResult::Off {
            let text = msg!(
                "No switch confirms that {} is off. No domU was started.",
                victim.host
            );
            return Err(by_hand(failed(text)));
        }
    }
    wait_for_silence(context, &fleet, &job.dead, silence_limit)?;
    driver::run(context, &confirmed(job, &victims), result)
        .map_err(|failure| power::after_switching(failure, dead))?;
    if power::exit_after_switching(result.exit()) != result.exit() {
        for outcome in result.domus.values_mut() {
            if let DomuOutcome::Refused { why, .. } = outcome {
                why.exit = power::exit_after_switching(why.exit);
            }
        }
    }
    Ok(())
}

/// Asks the one question. The job that is returned has the consent to old data, if that was asked.
fn confirm(context: Context<'_>, job: &Job, fleet: &Fleet) -> CommandResult<Job> {
    if job.is_confirmed {
        return Ok(job.clone());
    }
    let mut on_old_data = Vec::new();
    for domu in fleet.domus() {
        if domu.needs_consent(&job.dead) && !job.except.contains(&domu.name) {
            on_old_data.push(domu.name);
        }
    }
    report::warn_of_old_data(context, job, fleet, &on_old_data);
    let hosts = join(&job.dead, ", ");
    context.confirm(&if on_old_data.is_empty() {
        msg!("Switch {} off, and start its domUs elsewhere? [y/N]", hosts)
    } else {
        msg!(
            "Switch {} off, and start its domUs elsewhere, even on old data? [y/N]",
            hosts
        )
    })?;
    Ok(job.with_consent_for(&on_old_data))
}

/// The options of the failover that follows. The one question has covered it.
fn confirmed(job: &Job, victims: &[Victim<'_>]) -> Job {
    let reason = match job.reason.as_str() {
        "" if victims.iter().all(Victim::was_off_already) => "--power-off found it off already",
        "" => "switched off with --power-off",
        typed => typed,
    };
    Job {
        reason: reason.to_string(),
        is_confirmed: true,
        ..job.clone()
    }
}

/// The same failover on the operator's word.
fn advice_with_reason(job: &Job) -> Advice {
    let condition = if job.also_dead().is_empty() {
        msg!("you have made sure that it is off")
    } else {
        msg!("you have made sure that all of them are off")
    };
    Advice::If(condition, report::commands::failover_all_command(job))
}

/// For a switch that is off already. It has not been seen to cut anything, so the failover rests on
/// the operator's word: the answer to the question, `--reason`, or an earlier failover.
fn check_operator_vouches(
    context: Context<'_>,
    job: &Job,
    fleet: &Fleet,
    host: &HostName,
) -> CommandResult<()> {
    let text = msg!(
        "WARNING: the switch of {} is off already. That is no proof: an unused outlet is off too.\nIf {} is still running, its domUs will run twice.",
        host,
        host
    );
    let has_word = !job.reason.is_empty() || fleet.has_been_absent_since_declared(host);
    if job.is_confirmed && !has_word && !job.is_dry_run {
        // With the same command, because another of its hosts may still have to be switched off.
        let advice = Advice::Do(msg!(
            "If you have made sure that {} is off, add: --reason '...'",
            host
        ));
        return Err(Failure::new(Exit::Refused, text).with_advice(advice));
    }
    context.err(text);
    Ok(())
}

/// Does not let a script end a domU that may be running and could start nowhere else.
fn check_domus_could_start(
    context: Context<'_>,
    job: &Job,
    fleet: &Fleet,
    host: &HostName,
) -> CommandResult<()> {
    let system = context.system;
    let notes = match cluster_status::our_config(system) {
        Some(_) => cluster_status::attributes(system)
            .ok()
            .or_else(|| cluster_status::stored_attributes(system)),
        None => Some(NodeAttributes::default()),
    };
    let text = match notes.map(|notes| fleet.resources_only_good_on(host, &notes)) {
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
    context.err(text);
    Ok(())
}

/// Says what the operator must know before the question.
fn print_risks(
    context: Context<'_>,
    fleet: &Fleet,
    host: &HostName,
    readings: &[LevelReading<'_>],
) {
    for (switch, power) in readings.iter().flat_map(LevelReading::switches) {
        if let Power::Unknown(why) = power {
            context.warn(msg!("Warning: {}: {}", switch.to_string(), why));
        }
    }
    for warning in fleet.unasked_host_warnings(slice::from_ref(host)) {
        context.err(warning);
    }
    if let Some(sign) = fleet.sign_of_life(host) {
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

fn dry_run(
    context: Context<'_>,
    job: &Job,
    fleet: &Fleet,
    victims: &[Victim<'_>],
    result: &mut FailoverResult,
) -> CommandResult<()> {
    for victim in victims {
        let ways = join(&victim.ways, "; ");
        context.out(msg!("Would switch {} off: {}", victim.host, ways));
    }
    // There is no plan while a host still holds its disks.
    if victims.iter().all(|victim| fleet.may_be_dead(victim.host)) {
        return driver::run(context, &confirmed(job, victims), result);
    }
    context.out(msg!("No changes made (dry run)."));
    Ok(())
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
