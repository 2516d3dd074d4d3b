//! Starts one domU by its name, with the same checks as at boot. If they fail, the start is not
//! left to the daemon to try again.
//!
//! The steps are: find the config, ask the gate, claim the disks, create the domain, and record
//! where the domU now runs.

use crate::core::autostart::boot_state::{BootState, REBOOT_GRACE_SECONDS, StartOutcome};
use crate::core::domu_config::BOOT_FOLDER;
use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::model::Domu;
use crate::core::host_facts::asked::IfRequested;
use crate::core::lifecycle::events::PlacementEvent;
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, add_missing};
use crate::core::report::xen::Toolstack;
use crate::core::start::{Decision, StartCause};
use crate::core::storage;
use crate::core::storage::own_resources_of;
use crate::core::stored::dead_host::DeadHost;
use crate::core::stored::state_file::Moment;
use crate::core::view::DomuView;
use crate::fleet;
use crate::host::context::Context;
use crate::host::observe::inspect::{self, HostState};
use crate::host::placement;
use crate::host::start_facts::WantedStart;
use crate::host::store::autostart_files::{self, PlannedStart};
use crate::msg;
use crate::start::claim::Claim;
use crate::start::inquiry::PeerQuery;
use crate::start::procedure::Starter;
use crate::start::{better_replica, memory};
use crate::system::{SleepEnd, System};
use crate::xen::ConfigError;
use std::time::Duration;

/// The claim on a domU's disks, or else the outcome of a start that has not got that far.
type ClaimResult<'a> = Result<Claim<'a>, StartOutcome>;

/// Starts the domU, and returns the exit code. It is no error if it is running here already.
/// `trust_quorum`: DRBD's quorum counts as proof that the missing peers do not run it.
pub(crate) fn start(
    context: Context<'_>,
    domu: &DomuName,
    cause: StartCause,
    trust_quorum: bool,
) -> CommandResult<i32> {
    start_with_answered_hosts(context, domu, cause, trust_quorum, None)
}

/// Like `start`, for `xen-migrate start`, to which the hosts have just answered. One of them may be up
/// and yet not connected in DRBD. The start then asks that host about the domU before it gives up, so
/// that the operator is told that the host is up, and is not advised to fail over.
pub(crate) fn start_for_operator(context: Context<'_>, domu: &Domu<'_>) -> CommandResult<i32> {
    let (cause, trust_quorum) = (StartCause::Operator, false);
    start_with_answered_hosts(context, &domu.name, cause, trust_quorum, Some(domu))
}

fn start_with_answered_hosts(
    context: Context<'_>,
    domu: &DomuName,
    cause: StartCause,
    trust_quorum: bool,
    in_fleet: Option<&Domu<'_>>,
) -> CommandResult<i32> {
    let system = context.system;
    // This waits for other starts on this host. Later ones are shown the text while they wait.
    let purpose = "xen-drbd-auto start";
    let mut starter = Starter::begin(context, purpose)?;
    let host_state = inspect::host_state(system, context.toolstack)
        .map_err(|why| not_started(domu, Exit::Failed, Message::from(why)))?;
    let planned = &find_config(context, &host_state, domu)?;
    // Outside the boot folder, a second config for a disk may be meant, such as a rescue system.
    if planned.path.starts_with(BOOT_FOLDER)
        && !host_state.has_domain(domu)
        && let Some(why) =
            host_state.why_disks_are_foreign(system, domu, &planned.path, &planned.disks)
    {
        return Err(not_started(domu, Exit::Usage, why));
    }
    let host_state = better_replica::await_data(context, host_state, planned)?;
    if !host_state.has_domain(domu)
        && memory::must_wait(system, host_state.toolstack, &host_state.domains, planned)
    {
        // Other domUs may fit meanwhile. The claim inspects this host again.
        drop(starter);
        memory::wait(system, host_state.toolstack, || system.is_stop_requested());
        starter = Starter::begin(context, purpose)?;
    }

    let mut inquiry = PeerQuery::new(system, &host_state);
    if let Some(in_fleet) = in_fleet {
        inquiry = inquiry.with_answered_hosts(in_fleet);
    }

    let wanted = WantedStart {
        planned,
        cause,
        trust_quorum,
    };
    let claim =
        claim_after_possible_reboot(context, wanted, &mut starter.boot_state, &mut inquiry)?;
    // Only a start that has claimed its disks goes into the history.
    let history_entry = claim
        .as_ref()
        .ok()
        .map(|claim| claim.begin_history_entry(context));
    // This creates the domain if the claim has succeeded, and saves the boot state.
    let result = starter.finish(wanted, claim, None);
    let is_started = result.outcome.is_start();
    if let Some(history_entry) = history_entry {
        history_entry.end(if is_started { Exit::Done } else { Exit::Failed });
    }
    // A start by Pacemaker records no takeover: it has its own rules for absent hosts.
    if is_started && !cause.is_for_cluster() {
        record_start(context, &host_state, planned, &inquiry.last_views);
    }
    if let Some(why) = result.save_error {
        return Err(failed(why));
    }
    report_outcome(context, &host_state.host, domu, result.outcome)
}

/// Prints that the domU runs on `host`, or returns why it was not started.
fn report_outcome(
    context: Context<'_>,
    host: &HostName,
    domu: &DomuName,
    outcome: StartOutcome,
) -> CommandResult<i32> {
    let text = match outcome {
        StartOutcome::Started(_) => msg!("{} is now running on {}.", domu, host),
        StartOutcome::Decided(Decision::Exists(evidence)) if evidence.is_healthy => {
            msg!("{} is already running on {}.", domu, host)
        }
        other => {
            let exit = match other {
                StartOutcome::Decided(_) => Exit::Refused,
                _ => Exit::Failed,
            };
            return Err(not_started(domu, exit, other.evidence()));
        }
    };
    context.out(text);
    Ok(0)
}

pub(crate) fn not_started(domu: &DomuName, exit: Exit, why: impl Into<Note>) -> Failure {
    let Note { what, advice } = why.into();
    let text = msg!("{} was not started: {}", domu, what);
    Failure::of_note(exit, Note::new(text, advice))
}

/// Finds the domU's config on this host, and reads what a start needs from it.
pub(crate) fn find_config(
    context: Context<'_>,
    host_state: &HostState,
    domu: &DomuName,
) -> Result<PlannedStart, Failure> {
    let system = context.system;
    let (Some(config), _) = host_state.find_config(system, domu) else {
        if !host_state.knows_domu(system, domu) {
            return Err(fleet::domu_not_found(context, host_state, domu));
        }
        let find = OwnCommand::Where(domu).as_see();
        let why = msg!("no config for it on this host");
        return Err(not_started(domu, Exit::Usage, why).with_advice(find));
    };
    let planned = autostart_files::plan_start_of_found(system, host_state, &config);
    let planned = planned.map_err(|why| {
        let exit = match why {
            ConfigError::Refused(_) => Exit::Usage,
            ConfigError::ReadError(_) => Exit::Failed,
        };
        not_started(domu, exit, Message::from(why))
    })?;
    if planned.domu != *domu {
        let why = msg!("{} is the config of {}", planned.path, planned.domu);
        return Err(not_started(domu, Exit::Usage, why));
    }
    if let Some(rivals) = config.rivals.filter(|rivals| !rivals.are_equal) {
        // As an error, so that it gets past the `--quiet` of the workers of `failover ALL`.
        context.err(msg!("Warning: {}", rivals.describe()));
    }
    Ok(planned)
}

/// Claims the domU's disks if that is safe. If the domU may be rebooting on another host, this
/// waits a minute and decides again. It fails only if that wait is cancelled.
fn claim_after_possible_reboot<'a>(
    context: Context<'a>,
    wanted: WantedStart<'a>,
    boot_state: &mut BootState,
    inquiry: &mut PeerQuery<'a>,
) -> Result<ClaimResult<'a>, Failure> {
    let planned = wanted.planned;
    let first_try = decide_and_claim(wanted, boot_state, inquiry);
    let Err(StartOutcome::Decided(Decision::Wait(why))) = &first_try else {
        return Ok(first_try);
    };
    // If a possible reboot is the reason to wait, `decide_and_claim` has recorded that in the boot
    // state. The record is taken out again, because this process does the waiting itself.
    let may_be_rebooting = boot_state.maybe_rebooting.remove(planned.boot_state_key());
    if !may_be_rebooting {
        // Any other reason to wait ends this start.
        return Ok(first_try);
    }
    context.warn(msg!("Waiting a minute ({}) ...", why));
    if context.sleep(Duration::from_secs(REBOOT_GRACE_SECONDS)) == SleepEnd::Interrupted {
        let why = msg!("cancelled");
        return Err(not_started(&planned.domu, Exit::Failed, why));
    }
    // This asks the gate again under the domU's lock, without another delay.
    Ok(Claim::begin(wanted, boot_state, inquiry))
}

/// Asks the gate about one domU, and claims its disks if it may be started now. The daemon uses
/// this too.
///
/// A domU that reboots on another host has no domain for a moment, and its disks look free. If that
/// may be the case, the result is `Decision::Wait`, and `boot_state.maybe_rebooting` has the
/// config.
pub(crate) fn decide_and_claim<'a>(
    wanted: WantedStart<'a>,
    boot_state: &mut BootState,
    inquiry: &mut PeerQuery<'a>,
) -> ClaimResult<'a> {
    let file = wanted.planned.boot_state_key();
    let decided = inquiry.first_decision(wanted, boot_state);
    let could_miss_reboot = could_miss_reboot(inquiry.host_state, wanted.planned);
    let now = Moment::from(inquiry.system.now());
    match boot_state.delay_claim_if_maybe_rebooting(file, now, decided, could_miss_reboot) {
        Decision::MayStart(_) => Claim::begin(wanted, boot_state, inquiry),
        decision => Err(StartOutcome::Decided(decision)),
    }
}

/// Whether a start here could overlap with a reboot of the domU on another host, without DRBD
/// preventing it.
fn could_miss_reboot(host_state: &HostState, planned: &PlannedStart) -> bool {
    let mut resources = own_resources_of(&planned.disks).into_iter();
    // With two Primaries, the other host can promote the disk again while this one uses it.
    if resources.any(|name| host_state.allows_two_primaries(name)) {
        return true;
    }
    // A start on a shared resource relies on the other hosts to say that they do not have the domU.
    // xend does not tell of a guest that is between the two domains of a reboot.
    host_state.toolstack == Toolstack::Xm && storage::start_needs_all_sharing_hosts(&planned.disks)
}

/// Records that the domU runs here. If its home is among the `lost_hosts`, that begins a takeover.
/// `host_state` and the views of the `others` are from before the start.
fn record_start(
    context: Context<'_>,
    host_state: &HostState,
    planned: &PlannedStart,
    others: &[DomuView],
) {
    let (system, domu) = (context.system, &planned.domu);
    let mut here = host_state.minimal_view_for_disks(system, domu, &planned.disks);
    let (config, _) = host_state.find_config(system, domu);
    here.config = IfRequested::Known(config);
    let event = PlacementEvent::RunsOn {
        host: &here.host,
        lost_hosts: &absent_hosts_not_declared_dead(system, host_state, planned, others),
    };
    placement::record(context, &Domu::from_views(&here, others), event);
}

/// The hosts that have a disk of the domU, and are neither connected nor have answered.
///
/// Hosts that were declared dead for the disk are left out. If the domU was theirs, the failover
/// that declared them has recorded its takeover already. If it was not, a restart must not make it
/// look taken over.
fn absent_hosts_not_declared_dead(
    system: &dyn System,
    host_state: &HostState,
    planned: &PlannedStart,
    others: &[DomuView],
) -> Vec<HostName> {
    let mut declared_dead = host_state.drbd.declared_dead_hosts(system);
    declared_dead.extend(others.iter().flat_map(|there| there.dead_hosts.clone()));
    let mut hosts = Vec::new();
    for name in storage::all_resources_of(&planned.disks) {
        let links = host_state.drbd.absent_links(name);
        for host in links.iter().filter_map(DrbdLink::host) {
            let declares_it_dead =
                |dead: &DeadHost| dead.host == *host && dead.disks.contains_key(name);
            let has_answered = others.iter().any(|there| there.host == *host);
            if !has_answered && !declared_dead.iter().any(declares_it_dead) {
                add_missing(&mut hosts, [host.clone()]);
            }
        }
    }
    hosts
}
