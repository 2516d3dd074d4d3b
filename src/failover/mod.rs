//! `xen-migrate failover DOMU --reason TEXT`: starts the domU here after the operator has confirmed
//! that its host is dead. `xen-drbd-auto force-start` is its older name.
//!
//! The confirmation counts only for hosts that do not respond. All other hosts are asked first
//! ([`crate::failover::evidence`]), and the failover is refused if one of them has the domU, or if
//! DRBD shows a Primary.

mod checks;
mod evidence;
mod unfinished;
mod whole_host;

use crate::autostart::claim::Claim;
use crate::autostart::{service, single};
use crate::cli::common;
use crate::cli::common::Verbosity;
use crate::cli::migrate::DomuWord;
use crate::cli::xen_migrate::FailoverArgs;
use crate::core::action::{Action, Step};
use crate::core::advice::{self, Advice};
use crate::core::autostart::claim::Proof;
use crate::core::autostart::history::LookResult;
use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::core::message::{Message, ToMessage};
use crate::core::names::{DomuName, HostName, ResourceName, join};
use crate::core::orphans::is_left_over;
use crate::core::snapshot::{CopySeen, DomuSnapshot, resources_of};
use crate::core::status_file::{MigrationState, Moment, StatusRow};
use crate::failover::evidence::Evidence;
use crate::host::autostart_files::{self, PlannedStart};
use crate::host::context::Context;
use crate::host::{cluster_status, conflicts, hostname};
use crate::migration::session::{self, Session};
use crate::migration::verbosity::{self, Chosen};
use crate::msg;
use crate::status::fleet;
use crate::system::To;

/// Printed commands have this as the reason, for the operator to replace.
const PLACEHOLDER: &str = "...";

pub fn run(context: Context<'_>, args: &FailoverArgs) -> CommandResult {
    verbosity::with(context, args.verbosity, &|context| dispatch(context, args))
}

fn dispatch(context: Context<'_>, args: &FailoverArgs) -> CommandResult {
    let reason = args.reason.trim();
    let usage = |text: Message| Err(Failure::new(Exit::Usage, text));
    if reason.is_empty() {
        return usage(msg!(
            "--reason: say in a few words how you know that its host is dead"
        ));
    }
    if let Err(why) = common::reason(reason) {
        return usage(msg!("--reason: {}", why));
    }
    if reason == PLACEHOLDER {
        return usage(msg!(
            "--reason: instead of '...', say how you know that its host is off"
        ));
    }
    match (&args.which, &args.host) {
        (DomuWord::All, Some(dead)) => whole_host::run(context, args, dead),
        (DomuWord::All, None) => usage(msg!("which host is dead? Add: --host HOST")),
        (DomuWord::Domu(_), Some(_)) => usage(msg!(
            "--host goes with ALL: xen-migrate failover ALL --host HOST"
        )),
        (DomuWord::Domu(domu), None) => {
            refuse_if_clustered(context, domu)?;
            one(context, domu, args)
        }
    }
}

/// Pacemaker starts the domU elsewhere when its host was fenced. While Pacemaker is down, only the
/// operator can start it.
fn refuse_if_clustered(context: Context<'_>, domu: &DomuName) -> Result<(), Failure> {
    let system = context.system;
    let is_clustered = conflicts::cluster_resource(system, domu).is_some();
    if !is_clustered || !cluster_status::is_running(system) {
        return Ok(());
    }
    let text = msg!(
        "Pacemaker runs {}, and starts it when its host was fenced.",
        domu
    );
    let advice = Advice::If(
        msg!("that host is off and cannot be fenced"),
        "stonith_admin --confirm HOST".to_string(),
    );
    Err(Failure::new(Exit::Refused, text).advise(advice))
}

/// Starts a domU of a cluster. That its hosts were fenced replaces the operator's confirmation.
pub(crate) fn after_fencing(
    context: Context<'_>,
    domu: &DomuName,
    fenced: Vec<HostName>,
) -> CommandResult {
    let console = Chosen {
        console: context.console,
        verbosity: Verbosity {
            verbose: false,
            quiet: true,
        },
    };
    let context = Context {
        console: &console,
        ..context
    };
    let args = FailoverArgs {
        which: DomuWord::Domu(domu.clone()),
        reason: "the cluster has fenced its host".to_string(),
        host: None,
        except: vec![],
        yes: true,
        dead: fenced,
        dry_run: false,
        only_up_to_date: true,
        verbosity: console.verbosity,
    };
    one(context, domu, &args)
}

/// No lock is held while the operator answers, so all checks are repeated afterwards.
fn one(context: Context<'_>, domu: &DomuName, args: &FailoverArgs) -> CommandResult {
    if let Some(dead) = attempt(context, domu, args, false)? {
        context.confirm(&match &dead[..] {
            [] => msg!("Is its host switched off? [y/N]"),
            [host] => msg!("Is {} switched off? [y/N]", host),
            hosts => msg!(
                "Are all of these switched off: {}? [y/N]",
                join(hosts, ", ")
            ),
        })?;
        attempt(context, domu, args, true)?;
    }
    Ok(Exit::Done)
}

/// Returns hosts if all checks have passed, and the operator must confirm that these are off.
fn attempt(
    context: Context<'_>,
    domu: &DomuName,
    args: &FailoverArgs,
    is_confirmed: bool,
) -> CommandResult<Option<Vec<HostName>>> {
    let (system, console) = (context.system, context.console);
    let us = hostname::host(system)?;
    let purpose = format!("xen-migrate failover {domu}");
    let mut session = Session::start(context, &us, domu, &purpose)?;
    let host_state = session::host_state(context)?;
    let here = host_state.end(system, domu, &[], true)?;
    if is_running_here(context, &here)? {
        return Ok(None);
    }
    let planned = single::find_config(context, &host_state, domu);
    let planned =
        &planned.map_err(|failure| on_another_host(context, &us, domu).unwrap_or(failure))?;

    let evidence = Evidence::ask(context, &host_state, &here, &args.dead)?;
    evidence.check_not_elsewhere()?;
    let by_force = checks::check_drbd(context, &host_state, planned, args.only_up_to_date)?;
    // At the domU's home, an entry stays in the state file until the dead host is back and `recover`
    // has removed what is left there.
    let entry = match (is_at_home(&here), evidence.last_host()) {
        (true, Some(dead)) => {
            let now = Moment::from(system.now());
            Some(StatusRow::new(domu, MigrationState::Returning, &dead, now))
        }
        (true, None) => {
            let text = msg!("which host is dead? Add: --dead HOST\nNo changes made.");
            return Err(Failure::new(Exit::Usage, text));
        }
        (false, _) => None,
    };
    let row = here.row.as_ref().filter(|_| entry.is_none());
    let home = row.map(|row| row.home_seen_from(&us));
    if let Some(home) = home.filter(|home| evidence.is_up(home)) {
        let command = evidence.command_with_dead(&[]);
        let advice = Advice::If(msg!("its host is dead"), command).on(home);
        let why = msg!("its home {} is up", home);
        return Err(refused(domu, why, &[advice]));
    }
    let mut dead = evidence.dead_hosts(&by_force);
    evidence.check_dead(&by_force, &dead)?;
    let silent = evidence.silent_hosts(&by_force);
    silent
        .iter()
        .for_each(|host| fleet::add(&mut dead, &us, host));

    if !is_confirmed {
        let losses = checks::losses(&host_state, planned, &by_force, &dead);
        let lines = evidence.unanswered().chain(losses);
        lines.for_each(|line| console.tell(To::Warning, &line));
    }
    if args.dry_run {
        let text = msg!("Dry run: no changes made. {} could be started here.", domu);
        console.tell(To::Out, &text);
        return Ok(None);
    }
    let may_ask = !args.yes && console.is_attended();
    if may_ask && !is_confirmed && !by_force.is_empty() {
        return Ok(Some(dead));
    }

    let (result, left) = start(
        context,
        args,
        &session,
        &evidence,
        planned,
        &by_force,
        entry.as_ref(),
    )?;
    // What is left for `recover`.
    let kept = |entry: &StatusRow| StatusRow {
        state: MigrationState::Here,
        open: left.clone(),
        ..entry.clone()
    };
    let LookResult::Started(warning) = &result else {
        let failure = single::not_started(domu, Exit::Failed, result.evidence().clone());
        let Some(entry) = &entry else {
            return Err(failure);
        };
        let mut row = here.row.clone();
        if !left.is_empty() {
            row.get_or_insert_with(|| kept(entry)).open = left.clone();
        }
        save(&session, entry, write_or_clear(row))?;
        return Err(match left.is_empty() {
            true => failure,
            false => failure.advise(Advice::recover(domu)),
        });
    };
    let later = if let Some(entry) = &entry {
        // If the host does not answer, the entry stays as a reminder.
        let is_settled = release(&mut session, entry, &evidence) && left.is_empty();
        let row = (!is_settled).then(|| kept(entry));
        save(&session, entry, write_or_clear(row))?;
        let recover = msg!("When {} is back: xen-migrate recover {}", entry.host, domu);
        (!is_settled).then_some(recover)
    } else {
        let row = here.row.as_ref();
        if let Some((row, action)) = row.and_then(|row| Some((row, as_guest(row)?))) {
            save(&session, row, action)?;
        }
        let rebalance = msg!("When {} is back: xen-migrate rebalance", join(&dead, ", "));
        (!by_force.is_empty() && !dead.is_empty()).then_some(rebalance)
    };
    if !warning.is_empty() {
        console.tell(To::Err, &msg!("{}: {}", domu, warning));
    }
    console.tell(To::Out, &msg!("{} is now running on {}.", domu, us));
    let later = later.iter();
    later.for_each(|later| console.tell(To::Warning, later));
    Ok(None)
}

/// Starts the domU, unless DRBD has changed since the checks. Returns the result, and the resources
/// that are still to be restored.
fn start(
    context: Context<'_>,
    args: &FailoverArgs,
    session: &Session<'_>,
    evidence: &Evidence<'_>,
    planned: &PlannedStart,
    by_force: &[ResourceName],
    entry: Option<&StatusRow>,
) -> CommandResult<(LookResult, Vec<ResourceName>)> {
    let (system, domu) = (context.system, &session.domu);
    checks::wait_for_reboot(context, evidence.host_state, planned, by_force)?;
    // Held until the disks are Primary. From then on, other starts see that the disks are in use,
    // and the domU's own lock is enough.
    let round = service::lock_round(context, &format!("xen-migrate failover {domu}"))?;
    // Waiting for silent hosts takes long.
    let now = session::host_state(context)?;
    let connections = |host_state| checks::connections(host_state, planned);
    if checks::check_drbd(context, &now, planned, args.only_up_to_date)? != by_force
        || connections(&now) != connections(evidence.host_state)
    {
        let why = msg!("DRBD has changed while the other hosts were asked; try again");
        return Err(refused(domu, why, &[]));
    }
    system.log(&format!("failover {domu}: {}", args.reason));
    unfinished::remove(context, &now, domu)?;
    let disks: Vec<ResourceName> = resources_of(&planned.disks).into_iter().cloned().collect();
    if let Some(entry) = entry {
        let row = StatusRow {
            open: disks.clone(),
            ..entry.clone()
        };
        save(session, entry, Action::WriteStatus(row))?;
    }
    let proof = |name: ResourceName| match by_force.contains(&name) {
        true => (name, Proof::DeadPeers),
        false => (name, Proof::EveryPeer),
    };
    let proofs = disks.into_iter().map(proof).collect();
    let mut history = autostart_files::history_to_continue(system, context.console);
    history.version = 1;
    let claim = Claim::new(system, now, planned, proofs).promote(&mut history);
    drop(round);
    let result = claim.map_or_else(|ended| ended, |claim| claim.finish(&mut history));
    let left = history.guarded_for(domu);
    update_history(context, args, planned, &left, &result);
    Ok((result, left))
}

pub(crate) fn refused(domu: &DomuName, why: Message, advice: &[Advice]) -> Failure {
    Failure::new(
        Exit::Refused,
        msg!(
            "{} was not started (no changes made):\n  {}{}",
            domu,
            why,
            advice::lines(advice)
        ),
    )
}

fn if_writes_may_be_lost(command: String) -> Advice {
    Advice::If(msg!("its last writes may be lost"), command)
}

/// The failure for a domU that has no config or disk here, if another host has them.
fn on_another_host(context: Context<'_>, us: &HostName, domu: &DomuName) -> Option<Failure> {
    let (_, fleet) = fleet::look(context, std::slice::from_ref(domu)).ok()?;
    let mut lines = fleet.domus.iter();
    let line = lines.find(|line| &line.domu == domu && line.copies.is_empty())?;
    let mut disks = line.resources.iter().map(|resource| &resource.seen_on);
    let host = disks.find(|host| *host != us)?;
    let command = format!("xen-migrate failover {domu} --reason '...'");
    let text = msg!("{} cannot start here, but {} has its disks.", domu, host);
    Some(Failure::new(Exit::Usage, text).advise(Advice::Fix(command).on(host)))
}

/// migrate-tab.txt or the state file here has the domU, and its home is not another host.
fn is_at_home(here: &DomuSnapshot) -> bool {
    match &here.row {
        Some(row) => row.home_seen_from(&here.host).same_host(&here.host),
        None => here.is_at_home(),
    }
}

fn write_or_clear(row: Option<StatusRow>) -> Action {
    row.map_or(Action::ClearStatus, Action::WriteStatus)
}

/// What the state file says after an interrupted migration of a guest to or from this host, which
/// only a failover can end if the other host is dead.
fn as_guest(row: &StatusRow) -> Option<Action> {
    match row.state {
        MigrationState::Passed => Some(Action::WriteStatus(row.here_again())),
        MigrationState::Arriving | MigrationState::Leaving => Some(Action::Arrived),
        _ => None,
    }
}

fn save(session: &Session<'_>, entry: &StatusRow, action: Action) -> Result<(), Failure> {
    let saved = session.execute(&entry.host, &[Step::here(action)]);
    saved.map_err(|why| failed(why).advise(Advice::recover(&entry.domu)))
}

/// Refuses if a copy of the domU is here that neither runs nor is left over from a migration.
fn is_running_here(context: Context<'_>, here: &DomuSnapshot) -> Result<bool, Failure> {
    let (console, domu) = (context.console, &here.domu);
    let row = here.row.as_ref();
    if here.running().is_some() && here.copies.len() == 1 {
        let text = msg!("{} is already running on {}.", domu, here.host);
        console.tell(To::Out, &text);
        if let Some(row) = row.filter(|row| row.state != MigrationState::Visiting) {
            let text = msg!("When {} is back: xen-migrate recover {}", row.host, domu);
            console.tell(To::Err, &text);
        }
        return Ok(true);
    }
    // A copy left over from a migration is removed later, when all checks have passed.
    let is_left = |copy: &CopySeen| row.is_some_and(|row| is_left_over(&copy.domain, row));
    match &here.copies[..] {
        [] => Ok(false),
        [only] if is_left(only) => Ok(false),
        _ => {
            let why = here.copies_in_words().to_message();
            Err(refused(domu, why, &[Advice::recover(domu)]))
        }
    }
}

/// Removes the entry of the domU on every host that answers and still has it as a guest from here.
/// Returns whether the host of `entry` answers and has no such entry any more.
fn release(session: &mut Session<'_>, entry: &StatusRow, evidence: &Evidence<'_>) -> bool {
    let us = session.us.clone();
    let mut is_released = false;
    for inventory in evidence.inventories() {
        let is_guest = |row: &StatusRow| {
            matches!(row.state, MigrationState::Visiting | MigrationState::Passed)
                && (row.host.same_host(&us) || row.home.as_ref().is_some_and(|h| h.same_host(&us)))
        };
        if inventory.row(&session.domu).is_some_and(is_guest) {
            session.connect_peer(&inventory.host);
            let steps = [Step::there(Action::CancelIncoming)];
            if let Err(why) = session.execute(&inventory.host, &steps) {
                session.context.err(msg!("  failed: {}", why));
                continue;
            }
        }
        is_released |= inventory.host.same_host(&entry.host);
    }
    is_released
}

/// Notes in the history of `xen-drbd-auto` that the domU was started, so that the daemon no longer
/// waits for it, and that all its resources but those in `left` need no more cleanup.
fn update_history(
    context: Context<'_>,
    args: &FailoverArgs,
    planned: &PlannedStart,
    left: &[ResourceName],
    result: &LookResult,
) {
    let (system, domu) = (context.system, &planned.domu);
    let Ok(_round) = service::lock_round(context, &format!("xen-migrate failover {domu}")) else {
        return;
    };
    let mut history = autostart_files::history(system, context.console);
    let restored = resources_of(&planned.disks).into_iter();
    restored
        .filter(|name| !left.contains(name))
        .for_each(|name| history.release(name));
    // The history has only configs from the folder of `xen-drbd-auto`.
    if let (LookResult::Started(_), Some(file)) = (result, planned.file()) {
        let forced = LookResult::Forced(msg!("failover: {}", args.reason));
        let now = Moment::from(system.now());
        history.note(file, Some(domu.as_str()), now, forced);
    }
    let _ = autostart_files::save(system, &history);
}
