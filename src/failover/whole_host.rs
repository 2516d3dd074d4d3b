//! `failover ALL --host HOST`: starts every domU of a dead host that can start here, after one
//! question, and saves that the host is dead.

use super::by_lists;
use super::declare::declare;
use super::queue;
use super::silence::SharedProbes;
use crate::autostart::pause::StartPause;
use crate::cli::xen_migrate::FailoverArgs;
use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::drbd::{Connection, Disk};
use crate::core::exit::{CommandResult, Exit};
use crate::core::failover::{
    Declaration, asynchronous_loss, check_whole_host, doubts, mutual_warning, quorum_warning,
    unasked_tiebreakers,
};
use crate::core::fleet::{Domu, Fleet, Orphan, Orphans, Problem};
use crate::core::inventory::Scope;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, join, unique};
use crate::core::standby::selection::SkipReason;
use crate::failover::overlooked;
use crate::fleet::own_inventory;
use crate::fleet::{self, FleetRequest, KnownNames, WithoutKey};
use crate::host::context::Context;
use crate::host::observe::conflicts::ClusterDomus;
use crate::host::observe::inspect::HostState;
use crate::host::store::config_copies;
use crate::host::store::parsed_configs::{self, ConfigCache};
use crate::migration::recover;
use crate::migration::replicas;
use crate::migration::session;
use crate::msg;
use crate::standby;
use crate::system::{To, WorkerEvent, quoted};
use std::slice;

/// How many failovers run at the same time. Each failover logs in to every other host, and sshd
/// there refuses more than ten logins at once (`MaxStartups 10`).
const AT_ONCE: usize = 8;

pub(super) fn run(context: Context<'_>, args: &FailoverArgs, dead: &HostName) -> CommandResult {
    let mut host_state = session::host_state(context)?;
    if standby::copies::make_missing(context.system, &host_state) {
        host_state = host_state.known().inspect(context.system)?;
    }
    let known = host_state.known();
    // Later looks, also those of the workers, need not find out the toolstack again.
    let context = Context {
        toolstack: Some(host_state.toolstack),
        ..context
    };
    let exit = start_orphans(context, args, dead, host_state)?;
    Ok(
        if overlooked::report_broken_configs(context, args, known) && exit == Exit::Done {
            Exit::Partly
        } else {
            exit
        },
    )
}

fn start_orphans(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    host_state: HostState,
) -> CommandResult {
    let console = context.console;
    let all_dead = named_dead(args, dead);
    let configs = host_state.configs.clone();
    let fleet = ask_from(context, host_state, &all_dead)?;
    let us = &fleet.here.host;
    let cluster = ClusterDomus::started_after_fencing(context.system);
    let left_out = Orphans::of(&fleet.named(&args.except), &all_dead);
    let may_be_orphan = |domu: &DomuName| fleet.domu(domu).may_be_orphan_of(&all_dead);
    let has_left_out = !left_out.is_empty() || args.except.iter().any(may_be_orphan);
    fleet::check_except(context, &args.except, KnownNames::InFleet(&fleet), |domu| {
        left_out.names().any(|name| name == domu)
            || left_out.has_as_stopped(domu)
            || may_be_orphan(domu)
    })?;
    let mut domus = fleet.domus();
    domus.retain(|domu| !args.except.contains(&domu.name));
    let (clustered, ours): (Vec<_>, Vec<_>) =
        domus.iter().partition(|domu| cluster.has(&domu.name));
    let clustered = Orphans::of(clustered, &all_dead);
    let orphans = Orphans::of(ours.iter().copied(), &all_dead);
    let mut silent = Vec::new();
    for host in &all_dead {
        // One of `--dead` may be mistyped, or only known to the other dead hosts.
        if let Err(unknown) = fleet::check_host(&fleet, host) {
            context.warn(msg!("Warning: {}", unknown.text()));
        } else if fleet.may_be_dead(host) {
            silent.push(host.clone());
        }
    }
    let declaration = Declaration::of_whole_hosts(&fleet, silent, &ours, &orphans);
    print_kept_off(context, args, &orphans);
    print_skipped(context, args, us, &orphans);
    warn_of_stopped(context, &declaration);
    for doubt in unique(
        doubts(&fleet, &all_dead)
            .into_iter()
            .map(|(_, doubt)| doubt),
    ) {
        context.warn(doubt);
    }
    let is_overlooked = overlooked::print(context, args, &fleet, &all_dead, &domus)
        | by_lists::report_without_config(context, args, &fleet, &all_dead);
    let at_best = if is_overlooked {
        Exit::Partly
    } else {
        Exit::Done
    };
    if orphans.is_empty() && clustered.is_empty() {
        let text = if !has_left_out
            && orphans.kept_off.is_empty()
            && orphans.skipped.is_empty()
            && !is_overlooked
        {
            msg!(
                "Nothing to start: no domU of {} is down.",
                join(&all_dead, ", ")
            )
        } else {
            msg!(
                "Nothing to start: no other domU of {} is down.",
                join(&all_dead, ", ")
            )
        };
        console.print_message(To::Out, &text);
        let exit = declare_if_confirmed(context, args, us, &declaration);
        warn_of_absent(context, args, dead, &declaration);
        warn_of_survivors(context, args, dead, &declaration, &orphans);
        return Ok(if exit == Exit::Done { at_best } else { exit });
    }

    let uncertain = orphans
        .to_start
        .iter()
        .filter(|orphan| orphan.is_uncertain_on(us));
    let uncertain: Vec<DomuName> = uncertain.map(|orphan| orphan.domu.clone()).collect();
    // At a terminal, the one question is about these as well.
    let takes_uncertain = args.accept_old_data || console.is_attended() && !args.yes;
    let accepted = if takes_uncertain { &uncertain[..] } else { &[] };
    let mut ready = [&ready_on(&orphans, us), accepted].concat();
    let all = orphans.missed();
    by_lists::sort_as_at_boot(&mut ready, &fleet);
    let mut exit = Exit::Partly;
    if !ready.is_empty() {
        if let Some(text) = by_lists::guess_warning(&orphans, &ready, &all_dead) {
            context.warn(text);
        }
        confirm(context, args, dead, &fleet, &ready, accepted)?;
        let args = &FailoverArgs {
            accept_old_data: !accepted.is_empty(),
            ..args.clone()
        };
        parsed_configs::save(context.system, ConfigCache::Failover, &configs.parsed());
        let probes = if args.dry_run {
            None
        } else {
            SharedProbes::begin(context.system, &fleet, dead, &all_dead)
        };
        exit = start(context, args, dead, us, &ready, all);
        if let Some(probes) = probes {
            probes.end();
        }
        parsed_configs::remove(context.system, ConfigCache::Failover);
        // A start may have been refused because the host has answered.
        if exit == Exit::Done || args.dry_run || are_still_silent(context, &declaration.hosts) {
            let declared = declare_with_reason(context, args, us, &declaration);
            if exit == Exit::Done {
                exit = declared;
            } else if exit == Exit::Refused && !args.dry_run && !declaration.hosts.is_empty() {
                // A refusal would promise that nothing has changed.
                exit = Exit::Partly;
            }
        }
        if exit == Exit::Done && ready.len() < all {
            exit = Exit::Partly;
        }
    }
    if !clustered.is_empty() {
        let domus = join(clustered.names(), ", ");
        let text = msg!("Pacemaker starts these when {} is fenced: {}", dead, domus);
        let advice = Advice::If(
            msg!("{} is off and cannot be fenced", dead),
            format!("stonith_admin --confirm {dead}"),
        );
        console.advise(To::Out, &text, &[advice], 2);
    }
    let mut reported = accepted;
    if !takes_uncertain && uncertain.len() > 1 {
        print_uncertain(context, args, dead, us, &uncertain);
        reported = &uncertain;
    }
    report_the_rest(context, args, dead, &fleet, &orphans, reported);
    if ready.is_empty() && !ours.is_empty() {
        declare_if_confirmed(context, args, us, &declaration);
    }
    warn_of_absent(context, args, dead, &declaration);
    warn_of_survivors(context, args, dead, &declaration, &orphans);
    Ok(if exit == Exit::Done { at_best } else { exit })
}

/// The host of `--host`, and those of `--dead`.
fn named_dead(args: &FailoverArgs, dead: &HostName) -> Vec<HostName> {
    unique([dead].into_iter().chain(&args.dead).cloned())
}

fn warn_of_stopped(context: Context<'_>, declaration: &Declaration) {
    if declaration.maybe_behind.is_empty() {
        return;
    }
    context.warn(msg!(
        "Warning: the disks here become the newest of these stopped domUs: {}\n  If one has run on {} while DRBD was disconnected, those writes are lost. --except leaves it out.",
        join(&declaration.maybe_behind, ", "),
        join(&declaration.hosts, ", ")
    ));
}

/// Warns of further absent hosts for which starts will wait. Their declaration may have been lost
/// with the dead host.
fn warn_of_absent(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    declaration: &Declaration,
) {
    for host in &declaration.also_absent {
        let text = msg!(
            "Warning: {} is absent too, and does not count as dead here. Starts will wait for it.",
            host
        );
        let reason = quoted(args.reason.trim());
        let again = OwnCommand::FailoverAll {
            host: dead,
            dead: &[&args.dead[..], slice::from_ref(host)].concat(),
            except: &args.except,
            reason: Some(&reason),
        };
        let advice = again.when(msg!("{} is dead", host));
        context.console.advise(To::Warning, &text, &[advice], 2);
    }
}

/// Warns of survivors that need the declaration too. Those that have a domU to start were named by
/// [`report_the_rest`].
fn warn_of_survivors(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    declaration: &Declaration,
    orphans: &Orphans,
) {
    for host in &declaration.also_to_notify {
        if !ready_on(orphans, host).is_empty() {
            continue;
        }
        let text = msg!(
            "Warning: {} has other disks with {}. Starts there will wait for it.",
            host,
            join(&declaration.hosts, ", ")
        );
        let reason = quoted(args.reason.trim());
        let again = OwnCommand::FailoverAll {
            host: dead,
            dead: &args.dead,
            except: &args.except,
            reason: Some(&reason),
        };
        let advice = again.fix().on(host);
        context.console.advise(To::Warning, &text, &[advice], 2);
    }
}

/// Handles `failover DOMU` for a domU that runs here: its absent hosts are declared dead for all
/// domUs that run.
pub(super) fn declare_for_running(
    context: Context<'_>,
    args: &FailoverArgs,
    domu: &DomuName,
) -> CommandResult<()> {
    let here = Fleet::local(own_inventory::inspect(context, &Scope::default(), None)?);
    for dead in here.domu(domu).here().absent_and_not_dead() {
        let Ok(fleet) = ask_about(context, slice::from_ref(&dead)) else {
            continue;
        };
        if fleet.may_be_dead(&dead) {
            let domus = super::running::with_others(context, &fleet, domu);
            let domus = Vec::from_iter(&domus);
            let declaration =
                Declaration::of_whole_hosts(&fleet, vec![dead], &domus, &Orphans::default());
            declare_if_confirmed(context, args, &fleet.here.host, &declaration);
        }
    }
    Ok(())
}

/// Asks whether the hosts are dead, and saves the declaration. It is for a run with nothing to
/// start, which has asked no question yet.
fn declare_if_confirmed(
    context: Context<'_>,
    args: &FailoverArgs,
    us: &HostName,
    declaration: &Declaration,
) -> Exit {
    if declaration.hosts.is_empty() || args.dry_run {
        return Exit::Done;
    }
    let hosts = join(&declaration.hosts, ", ");
    let question = msg!("Is {} dead, and shall domUs start without it? [y/N]", hosts);
    if args.yes {
        return declare_with_reason(context, args, us, declaration);
    }
    if context.console.confirm(&question) == Some(true) {
        // The answer may have taken long.
        if are_still_silent(context, &declaration.hosts) {
            return declare_with_reason(context, args, us, declaration);
        }
    } else if !context.console.is_attended() {
        context.warn(msg!(
            "To start domUs without {} from now on, add: --yes",
            hosts
        ));
    }
    Exit::Done
}

fn declare_with_reason(
    context: Context<'_>,
    args: &FailoverArgs,
    us: &HostName,
    declaration: &Declaration,
) -> Exit {
    if args.dry_run {
        return Exit::Done;
    }
    if context.stopping() {
        return Exit::Partly;
    }
    let reason = Some(args.reason.trim());
    let mut exit = declare(Context { reason, ..context }, us, declaration);
    for (domu, host) in &declaration.interrupted {
        let recovered = recover::on_host(context, us, domu, host).unwrap_or_else(|failure| {
            context.err(failure.text());
            failure.exit
        });
        if recovered != Exit::Done {
            exit = Exit::Failed;
        }
    }
    let disks = [&declaration.disks[..], &declaration.doubtful].concat();
    exit.max(replicas::repair_generations(context, us, &disks))
}

fn are_still_silent(context: Context<'_>, hosts: &[HostName]) -> bool {
    for host in hosts {
        let asked = ask_about(context, slice::from_ref(host));
        if !asked.is_ok_and(|fleet| fleet.may_be_dead(host)) {
            context.warn(msg!(
                "{} has responded, so it does not count as dead.",
                host
            ));
            return false;
        }
    }
    true
}

/// Asks all hosts, and refuses if a dead one shows a sign of life.
pub(super) fn ask_about(context: Context<'_>, dead: &[HostName]) -> CommandResult<Fleet> {
    ask_from(context, session::host_state(context)?, dead)
}

/// Like `ask_about`, with the state of this host already read.
fn ask_from(
    context: Context<'_>,
    host_state: HostState,
    dead: &[HostName],
) -> CommandResult<Fleet> {
    let mut here = own_inventory::of(context, host_state.clone(), &Scope::default(), None)?;
    own_inventory::add_failover_refusals(context.system, &host_state, &mut here);
    let request = FleetRequest::about(&here, &[], WithoutKey::CallAnyway);
    let mut fleet = fleet::ask(context.system, here, &request, dead);
    if let Some(host) = dead.first() {
        fleet::check_host(&fleet, host)?;
    }
    let mut silent = dead.to_vec();
    silent.retain(|host| fleet.may_be_dead(host));
    fleet::ask_witnesses(context.system, &mut fleet, &silent);
    for host in dead {
        check_whole_host(&fleet, host).map_err(|refusal| refusal.failure_of_all(host))?;
    }
    Ok(fleet)
}

fn ready_on(orphans: &Orphans, host: &HostName) -> Vec<DomuName> {
    orphans
        .to_start
        .iter()
        .filter(|orphan| orphan.is_ready_on(host))
        .map(|orphan| orphan.domu.clone())
        .collect()
}

fn confirm(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    fleet: &Fleet,
    domus: &[DomuName],
    uncertain: &[DomuName],
) -> CommandResult<()> {
    let us = &fleet.here.host;
    let dead = join(named_dead(args, dead), ", ");
    let text = msg!("Can be started on {}: {}", us, join(domus, ", "));
    context.console.print_message(To::Out, &text);
    let text = msg!(
        "WARNING: if {} is still running, these domUs will run twice.\nWrites made there after the link was lost will be lost.",
        dead
    );
    context.console.print_message(To::Err, &text);
    let named = fleet.named(domus);
    let disks = named.iter().flat_map(|domu| &domu.here().disks);
    let unasked = named
        .iter()
        .flat_map(|it| unasked_tiebreakers(fleet, it.here()));
    for text in unique(unasked.chain(disks.clone().filter_map(asynchronous_loss))) {
        context.console.print_message(To::Err, &text);
    }
    if let Some(text) = quorum_warning(disks) {
        context.console.print_message(To::Err, &text);
    }
    if !uncertain.is_empty() {
        let text = msg!(
            "WARNING: the data here may be older than on {}: {}",
            dead,
            join(uncertain, ", ")
        );
        context.console.print_message(To::Err, &text);
        context.console.print_message(To::Err, &mutual_warning());
    }
    if args.dry_run || args.yes {
        return Ok(());
    }
    context.confirm(&msg!("Is {} dead, and shall they be started? [y/N]", dead))
}

fn print_kept_off(context: Context<'_>, args: &FailoverArgs, orphans: &Orphans) {
    for (domu, mark) in &orphans.kept_off {
        let text = overlooked::kept_off(context, domu, mark);
        let advice = failover_of(args, domu, msg!("it should run"));
        context.console.advise(To::Out, &text, &[advice], 2);
    }
}

fn print_skipped(context: Context<'_>, args: &FailoverArgs, us: &HostName, orphans: &Orphans) {
    for (Orphan { domu, start_on, .. }, reason) in &orphans.skipped {
        let host = start_on.as_ref().unwrap_or(us);
        let text = msg!("{} is not started: {}", domu, reason.describe());
        let mut advice = Vec::new();
        if let SkipReason::Refused(evidence) = reason {
            advice.clone_from(&evidence.advice);
        } else if !matches!(reason, SkipReason::OtherDisks(_)) {
            advice.push(failover_of(args, domu, msg!("it should run")));
        } else if host == us && config_copies::has_offer(context.system, domu) {
            advice.push(OwnCommand::ReplaceConfig(domu).fix());
            advice.push(Advice::Then(failover_command(args, domu)));
        } else {
            advice.push(Advice::Do(msg!(
                "Put a config with the right disks into /etc/xen."
            )));
            advice.push(Advice::Then(failover_command(args, domu)));
        }
        let advice: Vec<_> = advice
            .into_iter()
            .map(|advice| advice.on(host).read_on(us))
            .collect();
        context.console.advise(To::Out, &text, &advice, 2);
    }
}

fn failover_of(args: &FailoverArgs, domu: &DomuName, condition: Message) -> Advice {
    Advice::If(condition, failover_command(args, domu))
}

/// The failover of one domU, with the options that were typed.
fn failover_command(args: &FailoverArgs, domu: &DomuName) -> String {
    // Of several dead hosts, it must name each.
    let host = args.host.as_ref().filter(|_| !args.dead.is_empty());
    let reason = quoted(args.reason.trim());
    let command = OwnCommand::Failover {
        domu,
        dead: &host.map_or_else(Vec::new, |host| named_dead(args, host)),
        reason: Some(&reason),
    };
    command.to_string()
}

/// Names the domUs whose data may be old. They get one command together, because after a power
/// failure they are all domUs.
fn print_uncertain(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    us: &HostName,
    domus: &[DomuName],
) {
    let text = msg!(
        "Not started, because the data on {} may be old: {}",
        us,
        join(domus, ", ")
    );
    let reason = quoted(args.reason.trim());
    let again = OwnCommand::FailoverAll {
        host: dead,
        dead: &args.dead,
        except: &args.except,
        reason: Some(&reason),
    };
    let command = format!("{again} --accept-old-data");
    let advice = Advice::If(msg!("the last writes may be lost"), command);
    context.console.advise(To::Out, &text, &[advice], 2);
}

/// Prints what is left for a person: the domUs that other hosts can start, those whose data may be
/// old, those that no host can start, and those that may be stopped on purpose or running
/// elsewhere.
fn report_the_rest(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    fleet: &Fleet,
    orphans: &Orphans,
    reported: &[DomuName],
) {
    let (console, us) = (context.console, &fleet.here.host);
    let reason = quoted(args.reason.trim());
    let failover_all = OwnCommand::FailoverAll {
        host: dead,
        dead: &args.dead,
        except: &args.except,
        reason: Some(&reason),
    };
    for inventory in &fleet.inventories()[1..] {
        let (host, ready) = (&inventory.host, ready_on(orphans, &inventory.host));
        if !ready.is_empty() {
            let text = msg!("Can be started on {}: {}", host, join(ready, ", "));
            console.advise(To::Out, &text, &[failover_all.fix().on(host)], 2);
        }
    }
    let mut lost = Vec::new();
    for orphan in &orphans.to_start {
        match (&orphan.domu, &orphan.start_on, &orphan.disk) {
            (domu, None, _) => lost.push(domu),
            (domu, ..) if reported.contains(domu) => {}
            (domu, Some(host), Some(disk)) => {
                let disk = match disk {
                    Disk::UpToDate => Connection::StandAlone.to_string(),
                    disk => disk.to_string(),
                };
                let text = msg!(
                    "{} is not started: its data on {} may be old (DRBD {}).",
                    domu,
                    host,
                    disk
                );
                let advice = failover_of(args, domu, msg!("its last writes may be lost"));
                console.advise(To::Out, &text, &[advice.on(host).read_on(us)], 2);
            }
            (_, Some(_), None) => {}
        }
    }
    if !lost.is_empty() {
        let text = msg!(
            "No host that answers has the config and usable disks of: {}",
            join(&lost, ", ")
        );
        console.print_message(To::Err, &text);
        let mut splits = Vec::new();
        for found in fleet.named(lost).iter().flat_map(Domu::problems) {
            if let Problem::SharedSplit(split) = found.problem {
                splits.push(split.note());
            }
        }
        splits.dedup();
        for note in splits {
            console.advise(To::Err, &note.what, &note.advice, 2);
        }
    }
    for Orphan { domu, start_on, .. } in &orphans.stopped_at_home {
        let home = start_on.as_ref().unwrap_or(us);
        let advice = failover_of(args, domu, msg!("it should run")).on(home);
        let text = msg!("{} is stopped at its home, {}.", domu, home);
        console.advise(To::Out, &text, &[advice.read_on(us)], 2);
    }
    for (Orphan { domu, start_on, .. }, why) in &orphans.maybe_kept_off {
        let host = start_on.as_ref().unwrap_or(us);
        let advice = failover_of(args, domu, msg!("it should run")).on(host);
        let text = msg!(
            "{} is not started: cannot read whether it was stopped on purpose ({})",
            domu,
            why
        );
        console.advise(To::Out, &text, &[advice.read_on(us)], 2);
    }
    for (domu, hosts) in &orphans.elsewhere {
        let hosts = join(hosts, ", ");
        let text = msg!("{} is not started: it may be running on {}.", domu, hosts);
        console.advise(To::Out, &text, &[OwnCommand::Where(domu).see()], 2);
    }
}

/// Runs one `failover` for each domU, which makes all checks again. They run side by side, and
/// create their domUs in order (see [`queue`]); xl refuses those for which there is no memory.
/// `all`: the number of domUs that the dead host has left, also for other hosts.
fn start(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    us: &HostName,
    domus: &[DomuName],
    all: usize,
) -> Exit {
    let console = context.console;
    let mut pause = StartPause::read(context);
    // What a failover has found out must not grow old during the pauses of others.
    let at_once = if pause.is_set() && !args.dry_run {
        1
    } else {
        AT_ONCE
    };
    let mut waiting = domus.iter();
    let mut exits: Vec<Exit> = Vec::new();
    let mut running: Vec<&DomuName> = Vec::new();
    let mut just_begun: Option<&DomuName> = None;
    context.system.run_workers(&mut |event| match event {
        WorkerEvent::Free => {
            if let Some(domu) = just_begun.take().filter(|domu| running.contains(domu)) {
                queue::wait_until_joined(context.system, domu);
            }
            if running.len() == at_once || context.system.stopping() {
                return None;
            }
            let domu = waiting.next()?;
            pause.wait(context);
            if context.stopping() {
                return None;
            }
            let mut argv = argv(context, args, dead, domu);
            argv.extend(running.iter().map(|earlier| format!("--after={earlier}")));
            running.push(domu);
            just_begun = Some(domu);
            Some(argv)
        }
        WorkerEvent::Line { to, line, .. } => {
            console.say(to, line);
            None
        }
        WorkerEvent::Ended { who, code } => {
            let exit = code.map_or(Exit::Failed, Exit::of_code);
            let domu = &domus[who];
            running.retain(|other| *other != domu);
            if exit == Exit::Done && !args.dry_run {
                pause.note_start(context);
            }
            if exit == Exit::Done && !args.verbosity.verbose {
                let text = if args.dry_run {
                    msg!("Dry run: no changes made. {} could be started here.", domu)
                } else {
                    msg!("{} is now running on {}.", domu, us)
                };
                console.print_message(To::Out, &text);
            }
            exits.push(exit);
            None
        }
    });
    let started = exits.iter().filter(|exit| **exit == Exit::Done).count();
    if !args.dry_run {
        let dead = join(named_dead(args, dead), ", ");
        let text = msg!("{} of {} domUs of {} were started.", started, all, dead);
        console.print_message(To::Out, &text);
        if started > 0 {
            let later = msg!("When {} is back: {}", dead, OwnCommand::Rebalance);
            console.print_message(To::Err, &later);
        }
    }
    exits.resize(domus.len(), Exit::Failed);
    recover::of_several(&exits)
}

/// The command for one domU. `--quiet`, because the warnings were printed already.
fn argv(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    domu: &DomuName,
) -> Vec<String> {
    let verbosity = if args.verbosity.verbose {
        "--verbose"
    } else {
        "--quiet"
    };
    let reason = format!("--reason={}", args.reason);
    let words = [
        "xen-migrate",
        "failover",
        domu.as_str(),
        "--yes",
        "--only-up-to-date",
        verbosity,
        &reason,
    ];
    let mut argv: Vec<String> = words.map(String::from).into();
    argv.extend(args.dry_run.then(|| "--dry-run".to_string()));
    argv.extend(
        args.accept_old_data
            .then(|| "--accept-old-data".to_string()),
    );
    let all_dead = named_dead(args, dead).into_iter();
    argv.extend(all_dead.map(|host| format!("--dead={host}")));
    argv.extend(context.common_options());
    argv
}
