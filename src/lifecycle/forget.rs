//! `xen-migrate forget DOMU`: removes what the hosts keep of a domU that no longer exists.
//!
//! That is its state entry, the copies of its config, its records (such as the mark of a `stop`) and
//! its records in the lists. What the operator has written stays, and is only named. Beside a
//! config of the operator, the mark of a `stop` stays too. Every host must first show that the domU
//! is not running, or be named with `--dead`.

use crate::cli::lifecycle::ForgetArgs;
use crate::core::autostart::boot_state::BootState;
use crate::core::config::migrate_tab;
use crate::core::fleet::model::{Domu, Fleet, Location};
use crate::core::protocol::lifecycle::LifecycleRequest;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::report::similar::did_you_mean;
use crate::core::stored::domu_record::DomuRecord;
use crate::core::stored::history::Operation;
use crate::core::view::{ConfigView, DomuView};
use crate::host::context::Context;
use crate::host::store::history::HistoryRecorder;
use crate::host::store::record;
use crate::host::store::{
    autostart_files, config_copies, domu_lists, domu_records, remembered_fleet, state_file,
};
use crate::lifecycle::{LockedDomu, peer, refuse_if_busy, unfinished_migration};
use crate::migration::{self, verbosity};
use crate::system::{System, quoted};
use crate::{fleet, msg};

pub(crate) fn run(context: Context<'_>, args: &ForgetArgs) -> CommandResult {
    let context = context.with_reason(args.reason.as_deref());
    verbosity::run_with(context, args.verbosity, &|context| forget(context, args))
}

fn forget(context: Context<'_>, args: &ForgetArgs) -> CommandResult {
    let domu = &args.domu;
    let locked = LockedDomu::lock(context, domu, "forget")?;
    fleet::refuse_host_as_domu(context, &locked.host_state, domu)?;
    let here = &locked.here;
    let mut fleet = fleet::ask_for_views(context, &locked.host_state, here)?;
    check_dead_hosts_are_known(&fleet, args)?;
    check_no_witness_reaches_dead_hosts(context, &mut fleet, args)?;
    let domu_in_fleet = fleet.domu(domu);
    check_answering_hosts_are_idle(&domu_in_fleet)?;
    check_unanswered_hosts_are_dead(&domu_in_fleet, args)?;
    check_not_running_elsewhere(&domu_in_fleet, args)?;
    migration::fail_if_cancelled(context)?;

    let views = Vec::from_iter(domu_in_fleet.hosts.iter().filter_map(|it| it.view));
    // If all its hosts are dead, the domU is only remembered.
    let is_remembered = fleet.here.remembered.host_with(domu.as_str()).is_some();
    let was_in_use = record::known(context.system)
        .last_primaries
        .keys()
        .any(|name| is_disk_of(here, name));
    let exit = if is_remembered || was_in_use || views.iter().copied().any(has_something_to_forget)
    {
        forget_everywhere(context, &fleet, here, &views, args)?
    } else {
        context.out(msg!("Nothing to forget of {}.", domu));
        let known = fleet::known_domus(context, &locked.host_state);
        if !known.contains(domu)
            && let Some(advice) = did_you_mean(domu.as_str(), &known)
        {
            context.out(advice.to_message());
        }
        Exit::Done
    };
    for view in views {
        print_operator_files(context, view);
    }
    Ok(exit)
}

/// Forgets the domU on the peers, and then here, even if a peer has failed. `views` are those
/// of all hosts that have answered, this host first.
fn forget_everywhere(
    context: Context<'_>,
    fleet: &Fleet,
    here: &DomuView,
    views: &[&DomuView],
    args: &ForgetArgs,
) -> CommandResult {
    let (system, domu) = (context.system, &args.domu);
    let recording = HistoryRecorder::begin(context, Operation::Forget, domu);
    let mut exit = Exit::Done;
    for there in views.iter().skip(1) {
        if !has_something_to_forget(there) && !is_in_list_of_dead_host(fleet, there, args) {
            continue;
        }
        let remote = peer(context, fleet, &there.host);
        if let Err(error) = remote.request_lifecycle(domu, &LifecycleRequest::Forget) {
            let advice = fleet.once_all_answer(OwnCommand::Forget(domu).as_fix());
            context.err(error.message());
            context.err(msg!("  {}", advice.on(&there.host)));
            exit = Exit::PartlyFailed;
        }
    }
    // A newer record on another host would bring the domU back.
    fleet::memory::take_records_of_others(system, fleet);
    if let Err(why) = forget_here(system, here, !args.dead.is_empty()) {
        return recording.end_with(Err(failed(why)));
    }
    recording.end(exit);
    if exit == Exit::Done {
        context.out(msg!("{} is forgotten.", domu));
    }
    Ok(exit)
}

/// This host's part of `remove`, which has seen that the domU runs nowhere.
pub(crate) fn forget_removed(
    context: Context<'_>,
    domu: &DomuName,
    has_dead_hosts: bool,
) -> Result<(), Message> {
    let locked = LockedDomu::lock(context, domu, "remove").map_err(|why| why.text())?;
    if !locked.here.domains.is_empty() {
        return Err(locked.here.describe_domains());
    }
    forget_here(context.system, &locked.here, has_dead_hosts)
}

/// Refuses a host in `--dead` that is not known here.
fn check_dead_hosts_are_known(fleet: &Fleet, args: &ForgetArgs) -> Result<(), Failure> {
    for host in &args.dead {
        // DRBD may have a peer that no file names.
        if !fleet.here.links().any(|link| link.may_lead_to(host)) {
            fleet::check_host_name(fleet, host)?;
        }
    }
    Ok(())
}

/// Refuses if another host can reach one that is named as dead. A host that only this one cannot
/// reach is not gone, and may be running the domU.
fn check_no_witness_reaches_dead_hosts(
    context: Context<'_>,
    fleet: &mut Fleet,
    args: &ForgetArgs,
) -> Result<(), Failure> {
    for host in &args.dead {
        fleet
            .check_is_supported(host)
            .map_err(|why| not_forgotten(&args.domu, Exit::Refused, why))?;
    }
    let mut silent = args.dead.clone();
    silent.retain(|host| !fleet.has_answered(host));
    fleet::ask_witnesses(context.system, fleet, &silent);
    for host in &silent {
        if let Some((witness, _)) = fleet.witness_that_reaches(host) {
            let why = msg!("{} is not gone: {} can reach it", host, witness);
            let advice = Advice::Do(msg!("Restore the network link between the hosts."));
            return Err(not_forgotten(&args.domu, Exit::Refused, why).with_advice(advice));
        }
    }
    Ok(())
}

fn not_forgotten(domu: &DomuName, exit: Exit, why: Message) -> Failure {
    let text = msg!("{} was not forgotten (no changes made):\n  {}", domu, why);
    Failure::new(exit, text)
}

/// Refuses if a host that has answered has the domU, still works on it, or cannot tell.
fn check_answering_hosts_are_idle(domu: &Domu<'_>) -> Result<(), Failure> {
    let name = &domu.name;
    for on_host in &domu.hosts {
        let Some(view) = on_host.view else {
            continue;
        };
        if !on_host.domains.is_empty() || on_host.is_rebooting() {
            let why = if on_host.is_rebooting() {
                msg!("it is rebooting on {}", on_host.host)
            } else {
                msg!("{}: {}", on_host.host, view.describe_domains())
            };
            let stop = OwnCommand::Stop(name).as_fix_if(msg!("it is no longer needed"));
            let stop = stop.on(on_host.host).as_seen_from(domu.here().host);
            return Err(not_forgotten(name, Exit::Refused, why).with_advice(stop));
        }
        refuse_if_busy(on_host)?;
        if let Some(entry) = on_host.state_entry
            && needs_recovery(view)
        {
            return Err(unfinished_migration(domu, entry));
        }
        if !view.read_errors.is_empty() {
            let why = msg!("{}: {}", on_host.host, view.read_errors.join("; "));
            return Err(not_forgotten(name, Exit::Refused, why));
        }
    }
    Ok(())
}

/// Refuses if a host has not answered and is not named with `--dead`. It may be running the domU.
fn check_unanswered_hosts_are_dead(domu: &Domu<'_>, args: &ForgetArgs) -> Result<(), Failure> {
    for (host, no_answer) in domu.relevant_unanswered_hosts() {
        if !args.dead.contains(host) {
            let command = command_with_dead_host(args, host);
            let advice = Advice::If(msg!("{} is gone", host), command);
            let why = no_answer.describe_with_host(host);
            return Err(not_forgotten(&domu.name, Exit::Unreachable, why).with_advice(advice));
        }
    }
    Ok(())
}

/// Refuses if the domU may be running although no host has shown a domain of it.
fn check_not_running_elsewhere(domu: &Domu<'_>, args: &ForgetArgs) -> Result<(), Failure> {
    let name = &domu.name;
    let why = if domu.is_used_elsewhere() || domu.has_primary_on_unseen_host() {
        msg!("its disks are in use on another host")
    } else if matches!(domu.location, Location::Unknown(_)) && args.dead.is_empty() {
        // The location is unknown if, for example, DRBD has a peer that no file names, and that was
        // therefore not asked. With `--dead` an unknown location is accepted, because a dead host
        // cannot show that the domU is not there.
        msg!("it is not known where it is")
    } else {
        return Ok(());
    };
    Err(not_forgotten(name, Exit::Refused, why).with_advice(OwnCommand::Where(name).as_see()))
}

/// The command that was typed, with `--dead` for one more host.
fn command_with_dead_host(args: &ForgetArgs, host: &HostName) -> String {
    let mut command = OwnCommand::Forget(&args.domu).to_string();
    for dead in args.dead.iter().chain([host]) {
        command += &format!(" --dead {dead}");
    }
    if let Some(reason) = &args.reason {
        command += &format!(" --reason {}", quoted(reason));
    }
    command
}

/// Whether an unfinished migration may have left DRBD options changed. Only the state file
/// remembers those.
fn needs_recovery(view: &DomuView) -> bool {
    let entry = view.state_entry.as_ref();
    let mut replicas = view.replicas.iter();
    entry.is_some_and(|entry| entry.is_unfinished())
        && replicas.any(|resource| resource.replica.is_up() && resource.has_changed_options())
}

/// The config that the operator has written on that host, as opposed to a copy.
fn operator_config(view: &DomuView) -> Option<&ConfigView> {
    view.config.found().filter(|config| !config.is_copy())
}

/// The records that outlast a `forget`. A `stop` stays if the operator's config would start the domU
/// again at the next boot, or if a host that was called dead may return with its config.
fn record_to_keep(view: &DomuView, has_dead_hosts: bool) -> DomuRecord {
    let has_config_left = has_dead_hosts || operator_config(view).is_some();
    let is_needed = view.is_kept_off() && has_config_left;
    DomuRecord {
        mark: view.mark().filter(|_| is_needed).cloned(),
        ..DomuRecord::default()
    }
}

/// A guest that no config names is known by the name of its disk.
fn is_disk_of(here: &DomuView, resource: &ResourceName) -> bool {
    resource.as_str() == here.domu.as_str() || here.resources().any(|own| own == resource)
}

/// A dead host sends no further list that would take the domU out.
fn is_in_list_of_dead_host(fleet: &Fleet, there: &DomuView, args: &ForgetArgs) -> bool {
    let inventory = fleet.inventory_of(&there.host);
    let mut lists = inventory.into_iter().flat_map(|it| &it.received_lists);
    lists.any(|(sender, list)| {
        args.dead.contains(sender) && list.current_record(&args.domu).is_some()
    })
}

fn has_something_to_forget(view: &DomuView) -> bool {
    let has_dead_hosts = false;
    view.state_entry.is_some()
        || !view.listed_homes.is_empty()
        || view.config.found().is_some_and(ConfigView::is_copy)
        || view.record != record_to_keep(view, has_dead_hosts)
}

/// Removes what this host keeps of a domU. The caller holds the domU's lock, and has seen that it
/// is not on this host.
pub(super) fn forget_here(
    system: &dyn System,
    here: &DomuView,
    has_dead_hosts: bool,
) -> Result<(), Message> {
    let domu = &here.domu;
    if needs_recovery(here) {
        return Err(msg!("its last migration is not recovered"));
    }
    domu_lists::forget(system, domu)?;
    remembered_fleet::update(system, &here.host, |fleet| fleet.forget_domu(domu));
    let _ = record::remember(system, |record| {
        record
            .last_primaries
            .retain(|name, _| !is_disk_of(here, name))
    });
    config_copies::remove_all(system, domu)?;
    state_file::remove_entry(system, domu)?;
    // Without a config of the operator nothing here can start the domU again.
    if operator_config(here).is_none() {
        autostart_files::forget_decision_if(system, domu, BootState::has_decision_about);
    }
    domu_records::replace_all(system, domu, record_to_keep(here, has_dead_hosts))
}

/// Names what the operator has written on that host, which `forget` does not remove.
fn print_operator_files(context: Context<'_>, view: &DomuView) {
    if view.table_hosts.is_some() {
        let path = migrate_tab::PATH;
        context.warn(msg!(
            "Left for you to remove on {}: its entry in {}",
            view.host,
            path
        ));
    }
    if let Some(config) = operator_config(view) {
        context.warn(msg!(
            "Left for you to remove on {}: {}",
            view.host,
            config.path
        ));
    }
}
