//! `failover ALL --host HOST`: starts every domU of a dead host that can start here, after one
//! question, and saves that the host is dead.
//!
//! 1. Ask all hosts, and refuse if a dead one shows a sign of life.
//! 2. Select the *orphans*, the domUs that the dead hosts leave down ([`select_orphans`]).
//! 3. Ask the operator, and run a `failover DOMU` process for each orphan that is *ready* to start
//!    here ([`start_selected`]). An orphan is *uncertain* instead if its data here may be old. The
//!    *chosen* orphans are the ready ones, and the uncertain ones if the operator accepts old data.
//! 4. Save the *declaration* that the hosts are dead, and report the orphans that are left.
//!
//! Where a function has both `args` and `dead`, `dead` is the host of `--host`. `all_dead` also has
//! those of `--dead`. A host *may be dead* if it does not answer, and neither DRBD nor another host
//! shows that it is up ([`Fleet::may_be_dead`]).

use super::by_lists;
use super::declare::save_declaration;
use super::queue;
use super::report;
use super::silence::SharedProbes;
use crate::autostart::pause::StartPause;
use crate::cli::xen_migrate::FailoverArgs;
use crate::core::command::OwnCommand;
use crate::core::exit::{CommandResult, Exit};
use crate::core::failover::{Declaration, check_host_is_down};
use crate::core::fleet::{Domu, Fleet, Orphans};
use crate::core::inventory::InventoryScope;
use crate::core::names::{DomuName, HostName, join, unique};
use crate::failover::overlooked;
use crate::fleet::own_inventory;
use crate::fleet::{self, FleetRequest, KnownNames, WithoutKey};
use crate::host::context::Context;
use crate::host::observe::conflicts::ExternallyManagedDomus;
use crate::host::observe::domu_configs::ConfigReader;
use crate::host::observe::inspect::HostState;
use crate::host::store::parsed_configs::{self, ConfigCache};
use crate::migration::recover;
use crate::migration::replicas;
use crate::migration::session;
use crate::msg;
use crate::standby;
use crate::system::{To, WorkerEvent};
use std::slice;
use std::time::Duration;

/// How many failovers run at the same time. Each failover logs in to every other host, and sshd
/// there refuses more than ten logins at once (`MaxStartups 10`).
const MAX_PARALLEL_FAILOVERS: usize = 8;

/// The domUs that are down because of the dead hosts, according to the answers of all other hosts.
pub(super) struct OrphanSelection<'a> {
    pub fleet: &'a Fleet,
    /// The host of `--host`, and those of `--dead`.
    pub all_dead: &'a [HostName],
    /// All domUs of the fleet, without those of `--except`.
    pub domus: Vec<Domu<'a>>,
    /// Those of `domus` that the dead hosts leave down, without Pacemaker's.
    pub orphans: Orphans,
    /// The orphans that Pacemaker starts.
    pub pacemaker_orphans: Orphans,
    /// At least one of `domus` is not Pacemaker's.
    pub has_non_pacemaker_domus: bool,
    /// `--except` names a domU that is an orphan, or may be one.
    pub has_excepted_orphans: bool,
    /// What is saved if the operator confirms that the hosts are dead.
    pub declaration: Declaration,
}

pub(super) fn run(context: Context<'_>, args: &FailoverArgs, dead: &HostName) -> CommandResult {
    let mut host_state = session::host_state(context)?;
    // If missing copies of configs could be made, this host is inspected again to see them.
    if standby::copies::make_missing(context.system, &host_state) {
        host_state = host_state.to_cache().inspect(context.system)?;
    }
    let this_host = host_state.to_cache();
    // Later inspections, also those of the child processes, need not detect the toolstack again.
    let context = Context {
        toolstack: Some(host_state.toolstack),
        ..context
    };
    let exit = start_orphans(context, args, dead, host_state)?;
    let has_broken_configs = overlooked::report_broken_configs(context, args, this_host);
    if has_broken_configs && exit == Exit::Done {
        return Ok(Exit::PartlyFailed);
    }
    Ok(exit)
}

/// Asks all hosts, selects the domUs that the dead ones leave down, starts them, and declares those
/// hosts dead.
fn start_orphans(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    host_state: HostState,
) -> CommandResult {
    let all_dead = named_dead_hosts(args, dead);
    let configs = host_state.config_reader.clone();
    let fleet = ask_fleet_with_host_state(context, host_state, &all_dead)?;
    let selection = select_orphans(context, args, &fleet, &all_dead)?;
    let (orphans, declaration) = (&selection.orphans, &selection.declaration);
    // Whether a domU may be down that is not in the selection.
    let has_overlooked = report::print_findings(context, args, &selection);
    let exit = if orphans.is_empty() && selection.pacemaker_orphans.is_empty() {
        report::print_nothing_to_start(context, &selection, has_overlooked);
        declare_if_confirmed(context, args, &fleet.here.host, declaration)
    } else {
        start_selected(context, args, dead, &selection, &configs)?
    };
    report::warn_of_other_absent_hosts(context, args, dead, declaration);
    report::warn_of_survivors_to_notify(context, args, dead, declaration, orphans);
    Ok(if exit == Exit::Done && has_overlooked {
        Exit::PartlyFailed
    } else {
        exit
    })
}

/// Finds the orphans of the dead hosts. Refuses an `--except` that names no domU, and warns of a
/// dead host that no host knows.
fn select_orphans<'a>(
    context: Context<'_>,
    args: &FailoverArgs,
    fleet: &'a Fleet,
    all_dead: &'a [HostName],
) -> CommandResult<OrphanSelection<'a>> {
    let managed_by_pacemaker = ExternallyManagedDomus::started_after_fencing(context.system);
    let excepted = Orphans::of(&fleet.domus_named(&args.except), all_dead);
    let may_be_orphan = |domu: &DomuName| fleet.domu(domu).may_be_orphan_of(all_dead);
    let has_excepted_orphans = !excepted.is_empty() || args.except.iter().any(may_be_orphan);
    // `--except` of any other domU gets a warning that it has no effect.
    let is_affected = |domu: &DomuName| {
        excepted.names().any(|name| name == domu)
            || excepted.counts_as_stopped_on_purpose(domu)
            || may_be_orphan(domu)
    };
    fleet::check_except_option(
        context,
        &args.except,
        KnownNames::InFleet(fleet),
        is_affected,
    )?;

    let mut domus = fleet.domus();
    domus.retain(|domu| !args.except.contains(&domu.name));
    let (pacemaker_domus, other_domus): (Vec<_>, Vec<_>) = domus
        .iter()
        .partition(|domu| managed_by_pacemaker.contains(&domu.name));
    let pacemaker_orphans = Orphans::of(pacemaker_domus, all_dead);
    let orphans = Orphans::of(other_domus.iter().copied(), all_dead);
    let has_non_pacemaker_domus = !other_domus.is_empty();

    let hosts = hosts_to_declare(context, fleet, all_dead);
    let declaration = Declaration::for_failover_all(fleet, hosts, &other_domus, &orphans);
    Ok(OrphanSelection {
        fleet,
        all_dead,
        domus,
        orphans,
        pacemaker_orphans,
        has_non_pacemaker_domus,
        has_excepted_orphans,
        declaration,
    })
}

/// Those of the named hosts that are known, and may be dead. A host that is clearly up has been
/// refused before. But one without an answer may still have responded, or was not contacted for
/// lack of a key. Such a host is left out.
fn hosts_to_declare(context: Context<'_>, fleet: &Fleet, all_dead: &[HostName]) -> Vec<HostName> {
    let mut hosts = Vec::new();
    for host in all_dead {
        // One of `--dead` may be mistyped, or only known to the other dead hosts. It is not
        // declared dead, but the failover goes on.
        if let Err(unknown) = fleet::check_host_name(fleet, host) {
            context.warn(msg!("Warning: {}", unknown.text()));
        } else if fleet.may_be_dead(host) {
            hosts.push(host.clone());
        }
    }
    hosts
}

/// Starts the orphans that can start here once the operator has confirmed, and reports the others.
/// The result is [`Exit::Done`] only if every domU that may have been running was started.
fn start_selected(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    selection: &OrphanSelection<'_>,
    configs: &ConfigReader,
) -> CommandResult {
    let (fleet, orphans) = (selection.fleet, &selection.orphans);
    let us = &fleet.here.host;
    // The uncertain orphans are started all or none: all with `--accept-old-data`, or if a person
    // is asked. The one question is then about them as well.
    let uncertain = orphans_uncertain_on(orphans, us);
    let accepts_old_data = args.accept_old_data || (context.console.is_interactive() && !args.yes);
    let (accepted, left_out): (&[DomuName], &[DomuName]) = if accepts_old_data {
        (&uncertain[..], &[])
    } else {
        (&[], &uncertain[..])
    };
    let mut chosen = [&orphans_ready_on(orphans, us), accepted].concat();
    by_lists::sort_as_at_boot(&mut chosen, fleet);

    // There are orphans, so starting none of them is no success.
    let exit = if chosen.is_empty() {
        Exit::PartlyFailed
    } else {
        print_risks_and_confirm(context, args, dead, selection, &chosen, accepted)?;
        // The processes ask no question, so they get the operator's consent as an option.
        let args = &FailoverArgs {
            accept_old_data: !accepted.is_empty(),
            ..args.clone()
        };
        let exit = start_chosen_domus(context, args, dead, selection, configs, &chosen);
        match declare_after_starts(context, args, us, &selection.declaration, exit) {
            // All starts have succeeded, but more domUs that may have been running were down than
            // were chosen.
            Exit::Done if chosen.len() < orphans.down_domu_count() => Exit::PartlyFailed,
            exit => exit,
        }
    };

    report::print_pacemaker_domus(context, dead, &selection.pacemaker_orphans);
    // The warning that a domU's data may be old is printed once for each uncertain orphan. The
    // report of the remaining orphans prints it for those that have not had it yet.
    let already_reported = if left_out.len() > 1 {
        // Several that are left out share one warning.
        report::print_possibly_stale_domus(context, args, dead, us, left_out);
        left_out
    } else {
        // The accepted ones were listed among the risks. A single one that is left out gets its
        // warning in the report.
        accepted
    };
    report::print_remaining_orphans(context, args, dead, fleet, orphans, already_reported);
    // Without a start, the operator has not been asked yet whether the hosts are dead. Pacemaker's
    // domUs need no declaration, as it fences hosts itself. The result stays `PartlyFailed`.
    if chosen.is_empty() && selection.has_non_pacemaker_domus {
        declare_if_confirmed(context, args, us, &selection.declaration);
    }
    Ok(exit)
}

/// Prints the risks of starting the `chosen` domUs, and fails unless the operator agrees.
/// `uncertain` has those of them whose data here may be old.
fn print_risks_and_confirm(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    selection: &OrphanSelection<'_>,
    chosen: &[DomuName],
    uncertain: &[DomuName],
) -> CommandResult<()> {
    if let Some(text) =
        by_lists::guessed_domus_warning(&selection.orphans, chosen, selection.all_dead)
    {
        context.warn(text);
    }
    report::print_risks(context, args, dead, selection.fleet, chosen, uncertain);
    if args.dry_run || args.yes {
        return Ok(());
    }
    let dead = join(selection.all_dead, ", ");
    context.confirm(&msg!("Is {} dead, and shall they be started? [y/N]", dead))
}

/// Starts the `chosen` domUs, each in a process of its own. While those run, they share the configs
/// that this process has parsed, and their probes of the dead hosts.
fn start_chosen_domus(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    selection: &OrphanSelection<'_>,
    configs: &ConfigReader,
    chosen: &[DomuName],
) -> Exit {
    let fleet = selection.fleet;
    parsed_configs::save(
        context.system,
        ConfigCache::Failover,
        &configs.export_cache(),
    );
    let probes = if args.dry_run {
        None
    } else {
        SharedProbes::begin(context.system, fleet, selection.all_dead)
    };
    let down_count = selection.orphans.down_domu_count();
    let exit = run_failovers(context, args, dead, &fleet.here.host, chosen, down_count);
    if let Some(probes) = probes {
        probes.end();
    }
    parsed_configs::remove(context.system, ConfigCache::Failover);
    exit
}

/// Saves the declaration after the starts, and returns one exit code for both. `starts_exit` is
/// that of the starts.
fn declare_after_starts(
    context: Context<'_>,
    args: &FailoverArgs,
    us: &HostName,
    declaration: &Declaration,
    starts_exit: Exit,
) -> Exit {
    // A start may have been refused because a host has answered. Then none is declared dead.
    if starts_exit != Exit::Done && !args.dry_run && !may_still_be_dead(context, &declaration.hosts)
    {
        return starts_exit;
    }
    let declared = declare_with_reason(context, args, us, declaration);
    match starts_exit {
        Exit::Done => declared,
        // A refusal would promise that nothing has changed, but the declaration is a change.
        Exit::Refused if !args.dry_run && !declaration.hosts.is_empty() => Exit::PartlyFailed,
        _ => starts_exit,
    }
}

/// The host of `--host`, and those of `--dead`.
pub(super) fn named_dead_hosts(args: &FailoverArgs, dead: &HostName) -> Vec<HostName> {
    unique([dead].into_iter().chain(&args.dead).cloned())
}

/// Handles `failover DOMU` for a domU that runs here already. If the operator confirms, its absent
/// hosts are declared dead for all running domUs.
pub(super) fn declare_dead_for_running_domu(
    context: Context<'_>,
    args: &FailoverArgs,
    domu: &DomuName,
) -> CommandResult {
    let mut exit = Exit::Done;
    let local_fleet = Fleet::local(own_inventory::inspect(
        context,
        &InventoryScope::default(),
        None,
    )?);
    for dead in local_fleet
        .domu(domu)
        .here()
        .absent_hosts_not_declared_dead()
    {
        // A host that shows a sign of life, or cannot be checked, is not declared dead. That is no
        // failure, because the domU runs.
        let Ok(fleet) = ask_fleet_about_dead_hosts(context, slice::from_ref(&dead)) else {
            continue;
        };
        if fleet.may_be_dead(&dead) {
            let domus = super::running::named_and_running_domus(context, &fleet, domu);
            let domus = Vec::from_iter(&domus);
            let declaration =
                Declaration::for_failover_all(&fleet, vec![dead], &domus, &Orphans::default());
            let us = &fleet.here.host;
            exit = exit.max(declare_if_confirmed(context, args, us, &declaration));
        }
    }
    Ok(exit)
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
        // The operator may have taken long to answer, and a host may be back by now.
        if may_still_be_dead(context, &declaration.hosts) {
            return declare_with_reason(context, args, us, declaration);
        }
    } else if !context.console.is_interactive() {
        context.warn(msg!(
            "To start domUs without {} from now on, add: --yes",
            hosts
        ));
    }
    Exit::Done
}

/// Saves the declaration with the text of `--reason`. Then it recovers the migrations that were
/// waiting for the dead hosts, and repairs the data generations of the disks.
fn declare_with_reason(
    context: Context<'_>,
    args: &FailoverArgs,
    us: &HostName,
    declaration: &Declaration,
) -> Exit {
    if args.dry_run {
        return Exit::Done;
    }
    // After a signal or the deadline nothing more is changed, so the declaration is left undone.
    if context.should_stop() {
        return Exit::PartlyFailed;
    }
    let reason = Some(args.reason.trim());
    let mut exit = save_declaration(Context { reason, ..context }, us, declaration);
    for (domu, host) in &declaration.interrupted_migrations {
        let recovered = recover::on_host(context, us, domu, host).unwrap_or_else(|failure| {
            context.err(failure.text());
            failure.exit
        });
        if recovered != Exit::Done {
            exit = Exit::Failed;
        }
    }
    let disks = [&declaration.disks[..], &declaration.possibly_stale_disks].concat();
    exit.max(replicas::repair_generations(context, us, &disks))
}

/// Asks the fleet again. Warns and returns false unless each of the hosts may still be dead.
fn may_still_be_dead(context: Context<'_>, hosts: &[HostName]) -> bool {
    for host in hosts {
        let asked = ask_fleet_about_dead_hosts(context, slice::from_ref(host));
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
pub(super) fn ask_fleet_about_dead_hosts(
    context: Context<'_>,
    dead: &[HostName],
) -> CommandResult<Fleet> {
    ask_fleet_with_host_state(context, session::host_state(context)?, dead)
}

/// Like `ask_fleet_about_dead_hosts`, with the state of this host already read.
fn ask_fleet_with_host_state(
    context: Context<'_>,
    host_state: HostState,
    dead: &[HostName],
) -> CommandResult<Fleet> {
    let mut here = own_inventory::of(
        context,
        host_state.clone(),
        &InventoryScope::default(),
        None,
    )?;
    own_inventory::add_failover_refusals(context.system, &host_state, &mut here);
    let request = FleetRequest::about(&here, &[], WithoutKey::ConnectAnyway);
    let mut fleet = fleet::ask(context.system, here, &request, dead);
    // Only the first host must be known. `select_orphans` warns of the others.
    if let Some(host) = dead.first() {
        fleet::check_host_name(&fleet, host)?;
    }
    let mut maybe_dead = dead.to_vec();
    maybe_dead.retain(|host| fleet.may_be_dead(host));
    fleet::ask_witnesses(context.system, &mut fleet, &maybe_dead);
    for host in dead {
        check_host_is_down(&fleet, host).map_err(|refusal| refusal.failure_of_all(host))?;
    }
    Ok(fleet)
}

/// The orphans that can start on this host without the risk of old data.
pub(super) fn orphans_ready_on(orphans: &Orphans, host: &HostName) -> Vec<DomuName> {
    orphans
        .to_start
        .iter()
        .filter(|orphan| orphan.is_ready_on(host))
        .map(|orphan| orphan.domu.clone())
        .collect()
}

/// The orphans that can start on this host, but whose data there may be old.
fn orphans_uncertain_on(orphans: &Orphans, host: &HostName) -> Vec<DomuName> {
    orphans
        .to_start
        .iter()
        .filter(|orphan| orphan.is_uncertain_on(host))
        .map(|orphan| orphan.domu.clone())
        .collect()
}

/// Runs one `failover` for each domU, which makes all checks again. They run side by side, and
/// create their domUs in order (see [`queue`]); xl refuses those for which there is no memory.
/// `down_count` is the number of domUs that the dead hosts leave down, including those that cannot
/// start here.
fn run_failovers(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
    us: &HostName,
    domus: &[DomuName],
    down_count: usize,
) -> Exit {
    let pause = StartPause::read(context);
    // With a pause between starts they run one at a time. Otherwise the checks of a failover would
    // be out of date by the end of the pauses before it.
    let at_once = if pause.is_set() && !args.dry_run {
        1
    } else {
        MAX_PARALLEL_FAILOVERS
    };
    let mut launcher = FailoverLauncher {
        context,
        args,
        dead,
        pause,
        at_once,
        waiting: domus.iter(),
        running: Vec::new(),
        just_begun: None,
        next_launch: Duration::ZERO,
    };
    let mut exits: Vec<Exit> = Vec::new();
    context.system.run_workers(&mut |event| match event {
        WorkerEvent::SlotFree => launcher.next_argv(),
        WorkerEvent::Line { to, line, .. } => {
            context.console.say(to, line);
            None
        }
        WorkerEvent::Ended { worker, code } => {
            let exit = code.map_or(Exit::Failed, Exit::from_code);
            // Workers are numbered in the order of their start, which is that of `domus`.
            let domu = &domus[worker];
            launcher.note_end(domu, exit);
            // With `--verbose` the process has printed its result itself.
            if exit == Exit::Done && !args.verbosity.verbose {
                let text = if args.dry_run {
                    msg!("Dry run: no changes made. {} could be started here.", domu)
                } else {
                    msg!("{} is now running on {}.", domu, us)
                };
                context.console.print_message(To::Out, &text);
            }
            exits.push(exit);
            None
        }
    });
    if !args.dry_run {
        let started = exits.iter().filter(|exit| **exit == Exit::Done).count();
        print_summary(context, &named_dead_hosts(args, dead), started, down_count);
    }
    // A domU whose failover has never begun counts as failed.
    exits.resize(domus.len(), Exit::Failed);
    recover::combined_exit(&exits)
}

/// Decides when the process for the next domU begins.
struct FailoverLauncher<'c, 'a> {
    context: Context<'c>,
    args: &'a FailoverArgs,
    dead: &'a HostName,
    pause: StartPause,
    /// How many processes may run at the same time.
    at_once: usize,
    /// The domUs whose processes have not begun.
    waiting: slice::Iter<'a, DomuName>,
    /// The domUs whose processes have begun, and not ended.
    running: Vec<&'a DomuName>,
    /// The domU of the latest process, which may not have joined the queue yet.
    just_begun: Option<&'a DomuName>,
    /// The earliest time for a process to begin beside others, by the clock of the system.
    next_launch: Duration,
}

impl FailoverLauncher<'_, '_> {
    /// Waits until the next process is due, and returns its command line. `None`: enough of them
    /// run, no domU is left, or this command has to stop.
    fn next_argv(&mut self) -> Option<Vec<String>> {
        let (context, args) = (self.context, self.args);
        // The previous process must be in the queue first, or the next could overtake it.
        if let Some(domu) = self.just_begun.take()
            && self.running.contains(&domu)
        {
            queue::wait_until_joined(context.system, domu);
        }
        if self.running.len() == self.at_once || context.system.is_stop_requested() {
            return None;
        }
        let domu = self.waiting.next()?;
        self.pause.wait(context);
        // Processes that run side by side begin apart, so that their probes of the dead hosts do
        // not all become too old together.
        let until_launch = self.next_launch.saturating_sub(context.system.clock());
        if !self.running.is_empty() && !args.dry_run && !until_launch.is_zero() {
            context.system.sleep_uninterrupted(until_launch);
        }
        self.next_launch = context.system.clock() + queue::LAUNCH_INTERVAL;
        // A signal or the deadline may have come during these waits.
        if context.should_stop() {
            return None;
        }
        let mut argv = failover_argv(context, args, self.dead, domu);
        // The process is told which earlier ones still run, to create its domU after them.
        argv.extend(
            self.running
                .iter()
                .map(|earlier| format!("--after={earlier}")),
        );
        self.running.push(domu);
        self.just_begun = Some(domu);
        Some(argv)
    }

    fn note_end(&mut self, domu: &DomuName, exit: Exit) {
        self.running.retain(|other| *other != domu);
        if exit == Exit::Done && !self.args.dry_run {
            self.pause.note_start(self.context);
        }
    }
}

/// Prints how many of the domUs that were down have been started, and how to bring them home later.
fn print_summary(context: Context<'_>, all_dead: &[HostName], started: usize, down_count: usize) {
    let dead = join(all_dead, ", ");
    context.out(msg!(
        "{} of {} domUs of {} were started.",
        started,
        down_count,
        dead
    ));
    if started > 0 {
        context.err(msg!("When {} is back: {}", dead, OwnCommand::Rebalance));
    }
}

/// The command line of the process that fails one domU over. Unless `--verbose` was given it has
/// `--quiet`, because the warnings were printed already.
///
/// `--only-up-to-date` marks the process as a part of `failover ALL`. Unlike a `failover DOMU` that
/// was typed, it then starts on old data only with `--accept-old-data`.
fn failover_argv(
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
    if args.dry_run {
        argv.push("--dry-run".to_string());
    }
    if args.accept_old_data {
        argv.push("--accept-old-data".to_string());
    }
    let all_dead = named_dead_hosts(args, dead).into_iter();
    argv.extend(all_dead.map(|host| format!("--dead={host}")));
    argv.extend(context.common_options());
    argv
}
