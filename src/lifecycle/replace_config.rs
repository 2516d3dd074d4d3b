//! `xen-migrate check DOMU --replace-config`: replaces the operator's config on this host by the
//! one that the domU's home has sent. No other command overwrites a config of the operator.
//!
//! A config from a peer is stored apart from one that the operator has written here, and waits
//! until the operator accepts it with this command. The old files are kept as backups.

use crate::core::domu_config::settings::describe_differences;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::stored::history::Operation;
use crate::core::stored::state_file::Moment;
use crate::host::context::Context;
use crate::host::store::history::HistoryRecorder;
use crate::host::store::{autostart_files, config_copies};
use crate::lifecycle::LockedDomu;
use crate::system::System;
use crate::{fleet, msg};
use std::path::Path;

/// The folder for the replaced configs. They are not kept beside the config, because `xendomains`
/// starts every file of its directory.
const BACKUPS: &str = "/var/lib/xen-migrate/replaced";

/// Replaces the configs of the named domUs, and stops at the first failure.
pub(crate) fn run(context: Context<'_>, names: &[String]) -> CommandResult {
    let domus: Result<Vec<DomuName>, _> = names.iter().map(|name| name.parse()).collect();
    let domus = domus.map_err(|_| {
        Failure::new(
            Exit::Usage,
            msg!("--replace-config needs the names of domUs"),
        )
    })?;
    for domu in &domus {
        replace_config(context, domu)?;
    }
    Ok(Exit::Done)
}

/// Checks the config that waits for this domU, and puts it in place of the operator's.
fn replace_config(context: Context<'_>, domu: &DomuName) -> CommandResult {
    let system = context.system;
    let locked = LockedDomu::lock(context, domu, "check --replace-config")?;
    let (host_state, here) = (&locked.host_state, &locked.here);
    if !host_state.knows_domu(system, domu) {
        return Err(fleet::domu_not_found(context, host_state, domu));
    }
    // A copy is not the operator's. It has come from a peer, and is kept up to date without asking.
    let own_config = here.config.found().filter(|config| !config.is_copy());
    let path = config_copies::received_path(system, domu);
    let (Some(received), Some(path), Some(own_config)) = (&here.record.config, path, own_config)
    else {
        context.out(msg!(
            "No new config of {} is waiting on {}.",
            domu,
            here.host
        ));
        context.warn(msg!(
            "To send one, run on its home: {}",
            OwnCommand::CheckSyncDomu(domu)
        ));
        return Ok(Exit::Done);
    };
    // Any peer can send a config, so only one from a host with all disks of the domU is accepted. If
    // the config here is faulty, the domU's disks are unknown, and any sender is accepted.
    let sender = &received.from;
    if !here.has_all_disks_on(sender) && own_config.read_error.is_none() {
        return Err(refused(msg!("{} is not a peer of {}", sender, domu)));
    }
    let own_paths = host_state.config_files_of_domu(system, domu);
    // The peer's config is checked as for a start of this domU. Nothing is started.
    let new = autostart_files::plan_start(system, host_state, &path)
        .map_err(|why| refused(why.into()))?;
    if new.domu != *domu {
        return Err(refused(msg!("{} is the config of {}", path, new.domu)));
    }

    let recording = HistoryRecorder::begin(context, Operation::ReplaceConfig, domu)
        .with_source(sender)
        .with_target(&here.host);
    let date = context.console.format_time(received.since);
    context.out(msg!("Using the config that {} sent at {}.", sender, date));
    if let Some(old) = &own_config.settings
        && *old != new.config.settings
    {
        let (theirs, ours) = ((sender, &new.config.settings), (&here.host, old));
        context.out(msg!("  {}", describe_differences(theirs, ours)));
    }
    // Once the operator's files have the new text, the peer's config no longer waits.
    let replaced = replace_all(context, &own_paths, &new.bytes)
        .and_then(|()| config_copies::remove_all(system, domu));
    recording.end_with(replaced.map(|()| Exit::Done).map_err(failed))
}

fn refused(why: Message) -> Failure {
    Failure::new(Exit::Refused, msg!("No changes made: {}", why))
}

/// Replaces each of the domU's config files.
///
/// One of them may be a symbolic link to another, as in `/etc/xen/auto`. A link is never replaced,
/// so writing it fails. But it shows the new text once its target has been replaced. So an error
/// counts only if the file does not have the new text at the end.
fn replace_all(context: Context<'_>, paths: &[String], text: &[u8]) -> Result<(), Message> {
    let system = context.system;
    let mut errors = Vec::new();
    for path in paths {
        match replace(system, path, text) {
            Ok(Some(backup)) => context.out(msg!("Replaced {}, the old one is {}", path, backup)),
            Ok(None) => {}
            Err(why) => errors.push((path, why)),
        }
    }
    errors.retain(|(path, _)| !system.read(Path::new(path)).is_ok_and(|now| now == text));
    match errors.first() {
        Some((path, why)) => Err(msg!("{}: {}", path, why)),
        None => Ok(()),
    }
}

/// Replaces one file. Returns the path of the backup; `None` if the file has this text already.
fn replace(system: &dyn System, path: &str, text: &[u8]) -> Result<Option<String>, Message> {
    let old = system.read(Path::new(path))?;
    if old == text {
        return Ok(None);
    }
    let name = path.trim_start_matches("/etc/xen/").replace('/', "_");
    let backup = format!("{BACKUPS}/{name}.{}", Moment::from(system.now()));
    system.replace(Path::new(&backup), &old)?;
    if let Err(why) = system.replace(Path::new(path), text) {
        // `InvalidInput` is the refusal to replace a symbolic link or a special file. The file was
        // not touched then, and needs no backup. After any other error it may have been replaced.
        if why.kind() == std::io::ErrorKind::InvalidInput {
            let _ = system.remove(Path::new(&backup));
        }
        return Err(why.into());
    }
    Ok(Some(backup))
}
