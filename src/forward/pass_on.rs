//! Passes a command for named domUs to the hosts on which it works, if that is not this one.
//!
//! [`GuestVerb`] decides where each domU's part belongs. A host that does not accept commands from
//! here gets none: the command then runs here, and its refusal says where to type it. No part runs
//! before all names were looked up.

use std::cell::LazyCell;

use clap::{ArgAction, CommandFactory, Parser, parser::ValueSource};

use super::{RunVerb, run_here};
use crate::cli::xen_migrate::{XenMigrateCli, XenMigrateVerb};
use crate::core::command_forwarding::{CommandPlace, GuestVerb, LocalTraces};
use crate::core::fleet::model::Fleet;
use crate::core::placement::is_own_entry;
use crate::core::report::exit::{CommandResult, Exit, combined_exit, failed};
use crate::core::report::names::{DomuName, HostName, join, unique};
use crate::core::stored::domu_list::ListedDomu;
use crate::fleet;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::observe::{hostname, inspect};
use crate::host::placement;
use crate::host::store::{domu_lists, domu_records, history, migrate_tab, state_file};
use crate::migration::{command, json};
use crate::msg;
use crate::peer::ssh;
use crate::system::System;

/// The part of a command that one host carries out.
struct HostPart {
    place: CommandPlace,
    domus: Vec<DomuName>,
}

/// The domUs of a command, and the target of `migrate` if it names one.
struct NamedDomus {
    domus: Vec<DomuName>,
    to: Option<HostName>,
    is_json: bool,
}

/// Runs the command where it belongs, and returns its exit code. `None`: all of it belongs here.
pub(crate) fn run(
    context: Context<'_>,
    verb: &XenMigrateVerb,
    argv: &[String],
    run_verb: RunVerb,
) -> Option<Exit> {
    if let Some(exit) = reverse_all_with_takeovers(context, verb, argv, run_verb) {
        return Some(exit);
    }
    let guest_verb = verb.guest_verb().filter(|_| context.requester.is_none())?;
    let named = named_domus(context, verb)?;
    let foreign = domus_of_other_hosts(context, guest_verb, &named)?;
    if foreign.is_empty() {
        return None;
    }
    let fleet = fleet::ask_all(context, &foreign).ok()?;
    // Scripts rely on `start` and `stop` to go on with the other domUs.
    if !matches!(guest_verb, GuestVerb::Start | GuestVerb::Stop)
        && let Some(unknown) = fleet::first_unknown_domu(&fleet, &foreign)
    {
        // A command that plans its domUs together checks their names itself, and has more to say.
        let is_refused_here = !guest_verb.keeps_order() && foreign.len() == 1;
        if named.domus.len() == 1 || is_refused_here || guest_verb == GuestVerb::Status {
            return None;
        }
        return Some(end_here(context, verb, &|context| {
            let host_state = inspect::host_state(context.system, context.toolstack)?;
            Err(fleet::domu_not_found(context, &host_state, unknown))
        }));
    }
    let parts = split_by_place(&fleet, guest_verb, &named, &foreign);
    if parts.iter().all(|part| part.place == CommandPlace::Here) {
        return None;
    }
    // The JSON of a command is one document, or has one end.
    if named.is_json && parts.len() > 1 {
        if parts.iter().any(|part| part.place == CommandPlace::Here) {
            return None;
        }
        context.err(msg!("--json takes the domUs of one host at a time."));
        return Some(Exit::Usage);
    }

    let mut command = verb_and_options(argv)?;
    command.extend(named.to.iter().map(|to| format!("--to={to}")));
    let mut exits = Vec::new();
    for part in &parts {
        exits.push(run_part(
            context,
            verb,
            &fleet.here.host,
            &command,
            part,
            run_verb,
        ));
    }
    // `status` has no code for a partial result.
    if guest_verb == GuestVerb::Status {
        exits.retain(|exit| *exit != Exit::Done);
    }
    Some(combined_exit(&exits))
}

/// `reverse ALL` on a host that runs domUs in place of homes which are back: each is reversed as if
/// it were named. `None` for any other command, and if there is no such domU.
fn reverse_all_with_takeovers(
    context: Context<'_>,
    verb: &XenMigrateVerb,
    argv: &[String],
    run_verb: RunVerb,
) -> Option<Exit> {
    let XenMigrateVerb::Reverse(args) = verb else {
        return None;
    };
    if !args.which.is_all() || args.evacuated || args.which.json {
        return None;
    }
    let mut names = Vec::from_iter(domu_records::takeovers(context.system).into_keys());
    names.retain(|name| !args.which.except.contains(name));
    if names.is_empty() {
        return None;
    }
    let fleet = fleet::ask_all(context, &names).ok()?;
    let us = &fleet.here.host;
    let mut parts = Vec::new();
    for domu in fleet.domus_named(&names) {
        let home = domu.home().and_then(|home| domu.on(home));
        if home.is_some_and(|it| !it.is_in_maintenance && domu.here().runs_in_place_of(it.host)) {
            parts.push(HostPart {
                place: GuestVerb::Reverse.place(&fleet, &domu, None),
                domus: vec![domu.name],
            });
        }
    }
    if parts.is_empty() {
        return None;
    }
    let mut command = verb_and_options(argv)?;
    let here = HostPart {
        place: CommandPlace::Here,
        domus: Vec::new(),
    };
    let all = [&command[..], &["ALL".to_string()]].concat();
    let mut exits = vec![run_part(context, verb, us, &all, &here, run_verb)];
    command.retain(|word| !word.starts_with("--except="));
    for part in &parts {
        exits.push(run_part(context, verb, us, &command, part, run_verb));
    }
    Some(combined_exit(&exits))
}

/// Runs `command`, which has the verb and its options, for the domUs of one part.
fn run_part(
    context: Context<'_>,
    verb: &XenMigrateVerb,
    us: &HostName,
    command: &[String],
    part: &HostPart,
    run_verb: RunVerb,
) -> Exit {
    if context.should_stop() {
        context.err(msg!("{}: cancelled", join(&part.domus, ", ")));
        return Exit::Failed;
    }
    let is_quiet = command.iter().any(|word| word == "--quiet");
    let host = match &part.place {
        CommandPlace::Here => us,
        CommandPlace::On(host) => host,
        CommandPlace::AlreadyRunningOn(host) => {
            return end_here(context, verb, &|context| {
                if !is_quiet {
                    for domu in &part.domus {
                        context.out(msg!("{} is already running on {}.", domu, host));
                    }
                }
                Ok(Exit::Done)
            });
        }
    };
    if !is_quiet {
        context.err(msg!("On {}:", host));
    }
    let mut words = command.to_vec();
    words.extend(part.domus.iter().map(DomuName::to_string));
    let result = if part.place == CommandPlace::Here {
        run_here(context, &words, run_verb)
    } else {
        fleet::pass_command(context, us, host, words)
    };
    context.exit_of(result)
}

/// Ends a command that no host has to run with the output of `report`, as events if it wants those.
fn end_here(
    context: Context<'_>,
    verb: &XenMigrateVerb,
    report: &dyn Fn(Context<'_>) -> CommandResult,
) -> Exit {
    let result = match verb {
        XenMigrateVerb::Migrate(args) if args.which.json => {
            let args = command::with_last_word_as_target(context, args);
            json::run(context, &args.which, report)
        }
        XenMigrateVerb::Reverse(args) if args.which.json => json::run(context, &args.which, report),
        _ => report(context),
    };
    context.exit_of(result)
}

/// Runs a command as if it had been typed here.
pub(crate) fn run_anywhere(
    context: Context<'_>,
    words: &[String],
    run_verb: RunVerb,
) -> CommandResult {
    let argv = [&["xen-migrate".to_string()], words].concat();
    let cli = XenMigrateCli::try_parse_from(&argv).map_err(failed)?;
    match run(context, &cli.verb, &argv, run_verb) {
        Some(exit) => Ok(exit),
        None => run_here(context, words, run_verb),
    }
}

fn named_domus(context: Context<'_>, verb: &XenMigrateVerb) -> Option<NamedDomus> {
    let mut to = None;
    let (domus, is_json) = match verb {
        XenMigrateVerb::Start(args) => (args.domus.clone(), false),
        XenMigrateVerb::Stop(args) => (args.domus.clone(), false),
        XenMigrateVerb::Restart(args) => (args.stop.domus.clone(), false),
        XenMigrateVerb::Migrate(args) => {
            let args = command::with_last_word_as_target(context, args);
            to = args.to;
            (args.which.selected_domus([]), args.which.json)
        }
        XenMigrateVerb::Reverse(args) => (args.which.selected_domus([]), args.which.json),
        XenMigrateVerb::Check(args) => (parse_all(&args.domus)?, args.json),
        XenMigrateVerb::Status(args) => (parse_all(&args.domus)?, args.json),
        XenMigrateVerb::Recover(args) => (vec![args.named_domu()?.clone()], false),
        XenMigrateVerb::History(args) => (Vec::from_iter(args.domu.clone()), args.json),
        _ => return None,
    };
    Some(NamedDomus {
        domus: unique(domus),
        to,
        is_json,
    })
}

fn parse_all(words: &[String]) -> Option<Vec<DomuName>> {
    words.iter().map(|word| word.parse().ok()).collect()
}

/// The parts of the command, in the order in which they are to run.
fn split_by_place(
    fleet: &Fleet,
    verb: GuestVerb,
    named: &NamedDomus,
    foreign: &[DomuName],
) -> Vec<HostPart> {
    let mut parts: Vec<HostPart> = Vec::new();
    for name in &named.domus {
        let place = if foreign.contains(name) {
            verb.place(fleet, &fleet.domu(name), named.to.as_ref())
        } else {
            CommandPlace::Here
        };
        // `start db web` means that order. Other commands plan the domUs of one host together.
        let first_open = if verb.keeps_order() {
            parts.len().saturating_sub(1)
        } else {
            0
        };
        match parts[first_open..]
            .iter_mut()
            .find(|part| part.place == place)
        {
            Some(part) => part.domus.push(name.clone()),
            None => parts.push(HostPart {
                place,
                domus: vec![name.clone()],
            }),
        }
    }
    parts
}

/// The domUs for which the command does nothing on this host. `None` if that cannot be told: the
/// command itself then reports why.
fn domus_of_other_hosts(
    context: Context<'_>,
    verb: GuestVerb,
    named: &NamedDomus,
) -> Option<Vec<DomuName>> {
    let system = context.system;
    let mut domus = named.domus.clone();
    if verb == GuestVerb::History {
        let (records, _) = crate::core::stored::history::parse(&history::read(system).ok()?);
        domus.retain(|domu| records.iter().all(|record| record.domu != *domu));
    }
    let us = hostname::host(system).ok()?;
    // Without a key nothing can be passed on.
    if !ssh::has_key(system, &us) {
        return None;
    }
    // No host sends a domU to itself.
    if named.to.as_ref() == Some(&us) {
        return Some(domus);
    }
    let table = migrate_tab::read(system).ok()?;
    let state_file = state_file::read(system, &us).ok()?;
    let host_state = LazyCell::new(|| inspect::host_state_without_drbd(system, context.toolstack));

    let mut foreign = Vec::new();
    for domu in domus {
        let has_own_entry = table.faulty_line(&domu).is_some()
            || table
                .entry(&domu)
                .is_some_and(|entry| is_own_entry(&us, &entry.hosts));
        let entry = state_file.state_entry(&domu);
        let acts_here = match verb.acts_here_by_files(has_own_entry, entry, named.to.as_ref()) {
            Some(acts_here) => acts_here,
            None => verb.acts_here_by(local_traces(system, host_state.as_ref().ok()?, &domu)),
        };
        if !acts_here {
            foreign.push(domu);
        }
    }
    Some(foreign)
}

fn local_traces(system: &dyn System, host_state: &HostState, domu: &DomuName) -> LocalTraces {
    LocalTraces {
        has_domain: host_state.has_domain(domu),
        is_known: host_state.knows_domu(system, domu),
        is_off: placement::marks(system)
            .get(domu)
            .is_some_and(|mark| mark.off),
        is_new_elsewhere: is_new_elsewhere(system, host_state, domu),
    }
}

fn is_new_elsewhere(system: &dyn System, host_state: &HostState, domu: &DomuName) -> bool {
    let lists = domu_lists::all_received(system);
    let records = Vec::from_iter(lists.values().filter_map(|list| list.current_record(domu)));
    let has_no_home = |record: &&ListedDomu| {
        record.entry.is_none() && record.home.is_none() && !record.is_taken_over
    };
    if records.is_empty() || !records.iter().all(has_no_home) {
        return false;
    }
    let (config, _disks) = host_state.find_config(system, domu);
    config.is_some_and(|config| config.is_copy())
}

/// The verb and the options that were typed, each as one word. Those that are about this host or
/// its terminal are left out, and so is `--to`, which may have been typed without its name.
fn verb_and_options(argv: &[String]) -> Option<Vec<String>> {
    let definition = XenMigrateCli::command();
    let matches = definition.clone().try_get_matches_from(argv).ok()?;
    let (verb, typed) = matches.subcommand()?;
    let mut words = vec![verb.to_string()];
    for option in definition.find_subcommand(verb)?.get_arguments() {
        let id = option.get_id().as_str();
        let Some(name) = option
            .get_long()
            .filter(|name| !["color", "to"].contains(name))
        else {
            continue;
        };
        if typed.value_source(id) != Some(ValueSource::CommandLine) {
            continue;
        }
        if matches!(option.get_action(), ArgAction::SetTrue) {
            words.push(format!("--{name}"));
            continue;
        }
        for value in typed.get_raw(id)? {
            words.push(format!("--{name}={}", value.to_str()?.trim()));
        }
    }
    Some(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_typed_options_are_passed_without_those_of_this_host() {
        let typed =
            "xen-migrate --root /x migrate web -v --ignore cpu,memory --path /y --reason=-a --to b";
        let argv: Vec<String> = typed.split(' ').map(String::from).collect();
        let words = verb_and_options(&argv).unwrap().join(" ");
        assert_eq!(
            words,
            "migrate --verbose --ignore=cpu --ignore=memory --reason=-a"
        );
    }
}
