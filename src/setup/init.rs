//! `xen-migrate init`: proposes entries of migrate-tab.txt for the domUs that run here, with the
//! hosts that have their disks. A host that has lost its files gets them back from its standbys.
//!
//! There are two sources of entries. The *restoration* has those that this host once had, and that
//! its standbys still know. Every other domU on DRBD gets a new entry if it runs here and nothing
//! points to another home. Files are only written with `--write`.

use crate::admin::engine::serve::kept::kept_generations;
use crate::cli::xen_migrate::InitArgs;
use crate::core::command_forwarding::future_home;
use crate::core::config::migrate_tab;
use crate::core::domu_config::BOOT_FOLDER;
use crate::core::fleet::model::{Fleet, NoAnswer};
use crate::core::inventory::InventoryScope;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{DomuName, HostName, add_missing, join, unique};
use crate::core::stored::lost_replicas::LostReplicas;
use crate::fleet::{self, FleetRequest, WithoutKey, own_inventory};
use crate::host::act::add_lines::add_lines;
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, ViewPurpose};
use crate::host::remember::inspect_host;
use crate::host::store::{domu_lists, record};
use crate::msg;
use crate::peer::ssh;
use crate::standby::restore::{self, Restoration};
use crate::standby::send::sync_after_command;
use crate::system::{System, To};

const TABLE_HEADER: &str =
    "# <domu>     <host>[,<host>...]  <options of xl migrate or xm migrate>\n";

const NEW_ENTRY_OPTIONS: &str = "--live";

/// Prints the entries that the table lacks, and adds them with `--write`.
pub(crate) fn run(context: Context<'_>, args: &InitArgs) -> CommandResult {
    let exit = restore_and_propose(context, args)?;
    // After a success the caller sends the list. What was restored belongs into it here too.
    if exit == Exit::Undecided {
        sync_after_command(context);
    }
    Ok(exit)
}

fn restore_and_propose(context: Context<'_>, args: &InitArgs) -> CommandResult {
    let (system, console) = (context.system, context.console);
    if args.write {
        record::begin_anew_if_lost(system).map_err(failed)?;
    }
    let host_state = inspect_host(context)?;
    if let Some(why) = host_state.drbd.conf_read_error() {
        return Err(failed(Message::plain(why)));
    }
    let mut domus = candidate_domus(context, &host_state);
    let all_domus = InventoryScope::default();
    let here = own_inventory::from_host_state(context, host_state.clone(), &all_domus)?;
    // Ask the other hosts about all domUs too.
    let request = FleetRequest::about(&here, &[], WithoutKey::AskNobody);
    let mut fleet = fleet::ask(system, here, &request, &[]);
    find_lost_replicas(system, &mut fleet);
    let mut exit = Exit::Done;
    if args.write {
        restore::save_lost_replicas(system, &fleet).map_err(failed)?;
        exit = restore::lost_record::take_back(context, &fleet).map_err(failed)?;
    }
    let us = host_state.host.clone();
    let host_state = host_state.prefetch_for_many_domus(system);
    let restoration = restore::plan_restoration(system, &host_state, &fleet);
    for (domu, home) in &restoration.new_homes {
        context.err(msg!(
            "{} is not restored: {} has an entry for it.",
            domu,
            home
        ));
    }
    // Entries that this host has lost, and that its standbys still know, come first.
    let mut lines = restored_lines(&restoration);
    domus.retain(|domu| !restoration.entries.contains_key(domu));
    for domu in &domus {
        let Some(hosts) = hosts_for_new_entry(context, &host_state, &fleet, domu)? else {
            continue;
        };
        lines.push(table_line(domu, &hosts, NEW_ENTRY_OPTIONS));
    }
    let exit = exit.combined_with(restore_configs(context, args, &restoration)?);
    for warning in unrestored(&restoration) {
        context.err(warning);
    }
    if lines.is_empty() {
        context.out(msg!("Nothing to add to {}.", migrate_tab::PATH));
        return Ok(exit);
    }
    lines.iter().for_each(|line| console.say(To::Out, line));
    if !args.write {
        let write = OwnCommand::InitWrite.as_fix();
        let text = msg!("These entries are missing in {}.", migrate_tab::PATH);
        context.print_with_advice(To::Err, &text, &[write]);
        return Ok(exit);
    }
    add_lines(system, migrate_tab::PATH, TABLE_HEADER, &lines)
        .map_err(|why| failed(msg!("{}: {}", migrate_tab::PATH, why)))?;
    context.out(msg!("Added to {}.", migrate_tab::PATH));
    print_next_steps(context, &us);
    Ok(exit)
}

/// The part of `init --write` that `setup ALL` does on a blank host. Returns what to tell the
/// operator. A table that has entries is left to `init`, and so are the records that go with it.
pub(super) fn restore_if_blank(
    context: Context<'_>,
    fleet: &mut Fleet,
) -> Result<Vec<Message>, Message> {
    let system = context.system;
    find_lost_replicas(system, fleet);
    if fleet.blank(&fleet.here).is_none() {
        return Ok(Vec::new());
    }
    restore::save_lost_replicas(system, fleet)?;
    let host_state = inspect_host(context)?.prefetch_for_many_domus(system);
    let restoration = restore::plan_restoration(system, &host_state, fleet);
    let lines = restored_lines(&restoration);
    let mut notes = Vec::new();
    if lines.is_empty() || host_state.table.is_missing_or_empty() {
        // The own list comes last, so that the host stays blank if this is interrupted.
        add_lines(system, migrate_tab::PATH, TABLE_HEADER, &lines)
            .map_err(|why| msg!("{}: {}", migrate_tab::PATH, why))?;
        if let Some(why) = restoration.write_configs(context)?.pop() {
            return Err(why);
        }
        if !lines.is_empty() {
            let domus = join(restoration.entries.keys(), ", ");
            notes.push(msg!("has got back the records of its domUs: {}", domus));
        }
        notes.extend(unrestored(&restoration));
    }
    if let Some(mut note) = fleet.lost_replicas_note(&fleet.here, &[]) {
        if !fleet.here.lost_replicas.may_have_volumes() {
            let rebuild = OwnCommand::RebuildDisk("ALL", &fleet.here.host);
            note.advice = vec![Advice::Then(rebuild.to_string())];
        }
        notes.push(note.to_message());
    }
    Ok(notes)
}

/// If this host is new in the place of another, adds to its inventory which replicas it has lost.
fn find_lost_replicas(system: &dyn System, fleet: &mut Fleet) {
    let found = fleet.replicas_of_predecessor();
    if found.is_empty() || !domu_lists::has_never_sent(system) {
        return;
    }
    let names = unique([found, fleet.here.lost_replicas.names.clone()].concat());
    let mut paths = Vec::new();
    for there in fleet.inventories() {
        let configured = there.configured.iter();
        let lost = configured.filter(|it| names.contains(&it.resource));
        paths.extend(lost.flat_map(|it| &it.volumes).map(|it| it.disk.as_str()));
    }
    let kept_generations = kept_generations(system, &paths);
    fleet.here.lost_replicas = LostReplicas {
        names,
        kept_generations,
    };
}

fn restored_lines(restoration: &Restoration) -> Vec<String> {
    let entries = restoration.entries.iter();
    let lines = entries.map(|(domu, lost)| table_line(domu, &lost.hosts, &lost.options.join(" ")));
    lines.collect()
}

/// The domUs that may need an entry. It also prints which domains are left out, and why.
fn candidate_domus(context: Context<'_>, host_state: &HostState) -> Vec<DomuName> {
    let system = context.system;
    let mut domus = fleet::known_domus(context, host_state);
    for left_out in fleet::unmanaged_domains(system, host_state, &domus) {
        context.err(msg!("{} is left out: {}", left_out.name, left_out.why));
    }
    // Add every domU whose config has a disk on DRBD, on its own resource or on a shared one.
    let owners = host_state
        .resource_owners(system)
        .into_iter()
        .map(|(_, domu)| domu);
    let sharing = host_state.domus_on_shared_resources(system).cloned();
    add_missing(&mut domus, owners.chain(sharing));
    // A domU whose line in the table has a fault must not get a second one.
    domus.retain(|domu| host_state.table.faulty_line(domu).is_none());
    domus
}

/// The hosts for a new entry of the domU, or `None` if it gets none. If only the operator can tell
/// whether its home is here, this prints the line for them to add, and returns `None`.
fn hosts_for_new_entry(
    context: Context<'_>,
    host_state: &HostState,
    fleet: &Fleet,
    domu: &DomuName,
) -> CommandResult<Option<Vec<HostName>>> {
    let system = context.system;
    let view = host_state.view(system, domu, &[], ViewPurpose::General)?;
    // It has an entry already, or the state file knows it, as it does a visitor.
    if view.table_hosts.is_some() || view.state_entry.is_some() {
        return Ok(None);
    }
    // An entry needs a host that the domU can go to.
    let hosts = view.hosts_with_all_disks();
    if hosts.is_empty() {
        return Ok(None);
    }
    // The home is where the operator edits the config. This host has only a copy then.
    let in_fleet = fleet.domu(domu);
    if let Some(home) = future_home(&in_fleet).filter(|home| **home != host_state.host) {
        let text = msg!(
            "{} has its config on {}, so its entry belongs there.",
            domu,
            home
        );
        let mut standbys = vec![host_state.host.clone()];
        standbys.extend(hosts.into_iter().filter(|host| host != home));
        let line = table_line(domu, &standbys, NEW_ENTRY_OPTIONS);
        let add = msg!("Add this to {} on {}: {}", migrate_tab::PATH, home, line);
        context.print_with_advice(To::Err, &text, &[Advice::Do(add)]);
        return Ok(None);
    }
    // A domU that is in use on another host is left to `init` there. DRBD shows that for the
    // domU's own resources, and the answers of the fleet for shared ones too.
    let is_primary_on_peer = view
        .replicas
        .iter()
        .any(|resource| resource.replica.peer_is_primary());
    let is_elsewhere =
        is_primary_on_peer || (view.domains.is_empty() && in_fleet.current_host().is_some());
    if is_elsewhere {
        return Ok(None);
    }
    let runs_here = view.running_domain().is_some();
    // A domU has only one home.
    if let Some(home) = fleet.other_host_with_own_entry(domu) {
        if runs_here {
            let text = msg!("{} is visiting; its home is {}.", domu, home);
            let bring_home = OwnCommand::Rebalance.as_fix_if(msg!("it should go home"));
            context.print_with_advice(To::Err, &text, &[bring_home]);
        }
        return Ok(None);
    }
    let line = table_line(domu, &hosts, NEW_ENTRY_OPTIONS);
    // Propose no entry while one of its hosts is silent. The domU may be here after a failover,
    // and a second home would keep it from going back.
    let is_silent = |host: &&HostName| fleet.no_answer(host).is_some_and(NoAnswer::is_silence);
    if let Some(host) = hosts.iter().find(is_silent) {
        context.err(msg!(
            "{}: {} is unreachable, and may be its home. If its home is here, add: {}",
            domu,
            host,
            line
        ));
        return Ok(None);
    }
    if runs_here {
        return Ok(Some(hosts));
    }
    // The domU runs on no host that is known. Its disks and its config do not show that its home is
    // here, because a standby has them too. So the operator has to decide.
    context.err(msg!(
        "{} does not run here. If its home is here, add: {}",
        domu,
        line
    ));
    Ok(None)
}

/// Tells the operator what to run now that the table has new entries.
fn print_next_steps(context: Context<'_>, us: &HostName) {
    let step = |command: OwnCommand<'_>| Advice::Do(Message::plain(command.to_string()));
    // With a key, this command sends the list of domUs to the standbys when it ends. Without one,
    // the operator has to send it with `check --sync` after `setup`.
    let steps = if ssh::has_key(context.system, us) {
        vec![step(OwnCommand::Check)]
    } else {
        vec![step(OwnCommand::SetupAll), step(OwnCommand::CheckSync)]
    };
    context.print_with_advice(To::Err, &msg!("Next:"), &steps);
}

/// Creates the configs that the standbys have sent back, or without `--write` says that it could.
fn restore_configs(
    context: Context<'_>,
    args: &InitArgs,
    restoration: &Restoration,
) -> CommandResult {
    if args.write {
        let failures = restoration.write_configs(context).map_err(failed)?;
        let again = [OwnCommand::InitWrite.as_fix_if(msg!("that is resolved"))];
        for why in &failures {
            context.print_with_advice(To::Err, why, &again);
        }
        if !failures.is_empty() {
            return Ok(Exit::PartlyFailed);
        }
    } else if !restoration.configs.is_empty() {
        let domus = join(restoration.configs.keys(), ", ");
        let text = msg!("These domUs have their current config elsewhere: {}", domus);
        context.print_with_advice(To::Err, &text, &[OwnCommand::InitWrite.as_fix()]);
    }
    Ok(Exit::Done)
}

/// Names the domUs whose entry or start at boot only the operator can restore.
fn unrestored(restoration: &Restoration) -> Vec<Message> {
    let mut warnings = Vec::new();
    for (domu, path) in &restoration.outside_boot_folder {
        warnings.push(msg!(
            "{} used to start at boot. For that, move {} into {}.",
            domu,
            path,
            BOOT_FOLDER
        ));
    }
    for (domu, standby) in &restoration.unfetched_entries {
        warnings.push(msg!(
            "{} has the entry of {}, but it could not be fetched. Make sure that drbd.conf here has its disks, and try again.",
            standby,
            domu
        ));
    }
    for domu in &restoration.entries_without_list {
        warnings.push(msg!(
            "No standby knows whether {} started at boot. For that, put its config into {}.",
            domu,
            BOOT_FOLDER
        ));
    }
    warnings
}

fn table_line(domu: &DomuName, hosts: &[HostName], options: &str) -> String {
    let line = format!("{domu:<12} {}  {options}", join(hosts, ","));
    line.trim_end().to_string()
}
