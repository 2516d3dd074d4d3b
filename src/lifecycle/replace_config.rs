//! `xen-migrate check DOMU --replace-config`: replaces the operator's config on this host by the
//! one that the domU's home has sent. Nothing else ever writes such a file.
//!
//! A config from a peer is stored apart from one that the operator has written here, and waits
//! until the operator accepts it with this command. The old files are kept as backups.

use crate::core::command::OwnCommand;
use crate::core::domu_config::settings::describe_differences;
use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::core::history::Operation;
use crate::core::message::Message;
use crate::core::names::DomuName;
use crate::core::status_file::Moment;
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

fn replace_config(context: Context<'_>, domu: &DomuName) -> CommandResult {
    let system = context.system;
    let locked = LockedDomu::lock(context, domu, "check --replace-config")?;
    let (host_state, here) = (&locked.host_state, &locked.here);
    if !host_state.knows_domu(system, domu) {
        return Err(fleet::domu_not_found(context, host_state, domu));
    }
    let refused = |why: Message| Failure::new(Exit::Refused, msg!("No changes made: {}", why));
    let received = here.notes.as_ref().and_then(|notes| notes.config.as_ref());
    let own_config = here.config.found().filter(|config| !config.is_copy());
    let received_path = config_copies::received_path(system, domu);
    let (Some(received), Some(own_config), Some(received_path)) =
        (received, own_config, received_path)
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
    // Any peer can send a config, so only one from a host with all disks of the domU is accepted.
    // Which hosts those are is unknown if the config here is faulty, and then the check is skipped.
    let sender_has_disks = here
        .hosts_with_all_disks()
        .iter()
        .any(|host| host.same_host(&received.from));
    if !sender_has_disks && own_config.read_error.is_none() {
        return Err(refused(msg!("{} is not a peer of {}", received.from, domu)));
    }
    let paths = host_state.config_files(system, domu);
    // The new config is checked as for a start, but nothing is started.
    let new = autostart_files::plan_start(system, host_state, &received_path)
        .map_err(|why| refused(why.into()))?;
    if new.domu != *domu {
        return Err(refused(msg!(
            "{} is the config of {}",
            received_path,
            new.domu
        )));
    }

    let recording = HistoryRecorder::begin(context, Operation::ReplaceConfig, domu)
        .with_source(&received.from)
        .with_target(&here.host);
    let date = context.console.format_time(received.since);
    context.out(msg!(
        "Using the config that {} sent at {}.",
        received.from,
        date
    ));
    if let Some(old) = own_config
        .settings
        .as_ref()
        .filter(|old| **old != new.config.settings)
    {
        let (theirs, ours) = ((&received.from, &new.config.settings), (&here.host, old));
        context.out(msg!("  {}", describe_differences(theirs, ours)));
    }
    let replaced = replace_all(context, &paths, &new.bytes)
        .and_then(|()| config_copies::remove_all(system, domu));
    recording.end_with(replaced.map(|()| Exit::Done).map_err(failed))
}

/// Replaces each of the domU's config files. Writing fails for one that is a symbolic link, but
/// it may point to another of these files. So an error counts only if the file does not have the
/// new text at the end.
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
        // This error means that the file was not touched, so its backup is not needed. After any
        // other error the file may have been replaced.
        if why.kind() == std::io::ErrorKind::InvalidInput {
            let _ = system.remove(Path::new(&backup));
        }
        return Err(why.into());
    }
    Ok(Some(backup))
}
