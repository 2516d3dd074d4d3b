//! `xen-migrate setup NEW --renamed-from OLD`: changes the name of a host in the files of this
//! program. It is typed on that host and on each of its peers, in any order, and may be repeated.
//!
//! Every host changes the name in its state file. The renamed host also renames the file of its
//! migration key, and a peer changes the name in `authorized_keys`. The table belongs to the
//! operator, so for that there is only advice.

use super::way_back::edit_authorized_keys;
use crate::core::config::migrate_tab;
use crate::core::login::AUTHORIZED_KEYS;
use crate::core::report::advice::{self, Advice};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::names::HostName;
use crate::core::stored::rename::HostRename;
use crate::core::stored::state_file::PATH as STATE_FILE;
use crate::host::act::services::{delete, read, write};
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::observe::inspect::read_drbd_conf;
use crate::host::observe::renames::{names_of_keys, peers_without_key};
use crate::host::store::{self, state_file};
use crate::msg;
use crate::peer::ssh;
use crate::system::{System, To};

pub(super) fn run(context: Context<'_>, rename: HostRename<'_>) -> CommandResult {
    let system = context.system;
    let us = hostname::host(system)?;
    refuse_if_two_hosts(system, rename, &us)?;
    let is_renamed_here = *rename.new == us;
    let mut is_changed = state_file::rename_host(system, rename)?;
    if is_changed {
        print_changed(context, STATE_FILE, rename);
    }
    if is_renamed_here {
        is_changed |= move_key(context, rename.old, &us)?;
    } else {
        let renamed = |file: &[u8]| rename.rename_in_authorized_keys(file);
        if edit_authorized_keys(system, renamed).map_err(failed)? {
            print_changed(context, AUTHORIZED_KEYS, rename);
            is_changed = true;
        }
    }
    // The old key is still there if the new name has one too. `move_key` has said so then.
    let has_old_key = is_renamed_here && key_path_of(system, rename.old).is_some();
    if !is_changed && !has_old_key {
        context.out(msg!("No file of xen-migrate here names {}.", rename.old));
    }
    print_table_advice(context, rename);
    Ok(Exit::Done)
}

/// Refuses if drbd.conf cannot be read, or shows that the two names belong to different hosts.
fn refuse_if_two_hosts(
    system: &dyn System,
    rename: HostRename<'_>,
    us: &HostName,
) -> CommandResult<()> {
    let drbd = read_drbd_conf(system, us);
    if let Some(what) = drbd.read_errors.first() {
        let text = msg!("{}\nNo changes made.", what);
        return Err(Failure::new(Exit::Refused, text));
    }
    let names = drbd.conf.hosts.iter();
    let configured: Vec<HostName> = names.filter_map(|name| name.parse().ok()).collect();
    // If drbd.conf already has a peer's new name, that peer seems to have no key, because its key
    // still has the old name. So each of these may be the renamed host.
    let keyless = peers_without_key(system, &drbd);
    let Some(note) = rename.objection(us, &configured, &keyless) else {
        return Ok(());
    };
    let mut text = msg!("{} No changes made.", note.what);
    text += advice::indented_lines(&note.advice);
    Err(Failure::new(Exit::Refused, text))
}

fn print_changed(context: Context<'_>, path: &str, rename: HostRename<'_>) {
    context.out(msg!("{}: {} is now {}.", path, rename.old, rename.new));
}

/// Renames the file of the migration key, which is named after its host. An existing key is never
/// replaced. Returns whether a key was moved.
fn move_key(context: Context<'_>, old: &HostName, us: &HostName) -> CommandResult<bool> {
    let system = context.system;
    let to = ssh::key_path(us);
    let Some(from) = key_path_of(system, old).filter(|from| *from != to) else {
        return Ok(false);
    };
    if ssh::has_key(system, us) {
        // The new name has a key already, so the operator has to choose between the two.
        let what = msg!(
            "There are two migration keys, and the older one is not used: {}",
            from
        );
        let replace_new_key = format!("rm {to} {to}.pub; {}", OwnCommand::Rename(old, us));
        let advice = Advice::If(msg!("the peers accept only that one"), replace_new_key);
        context.print_with_advice(To::Err, &what, &[advice]);
        return Ok(false);
    }
    // The private half comes last, so that a second run finishes an interrupted one.
    for ending in [".pub", ""] {
        let (from, to) = (format!("{from}{ending}"), format!("{to}{ending}"));
        if let Some(bytes) = read(system, &from).map_err(failed)? {
            write(system, &to, &bytes).map_err(failed)?;
            delete(system, &from).map_err(failed)?;
        }
    }
    context.out(msg!("The migration key is now {}.", to));
    Ok(true)
}

/// The path of a host's migration key. Its file may have the name with a domain, or without.
fn key_path_of(system: &dyn System, host: &HostName) -> Option<String> {
    let mut names = names_of_keys(system).into_iter();
    match names.find(|name| name == host) {
        Some(name) => Some(ssh::key_path(&name)),
        None => ssh::has_key(system, host).then(|| ssh::key_path(host)),
    }
}

/// Warns of the existing keys before a new one is made. The caller has found no key for `us`, so
/// all of them are named after another host. After a rename, the peers still accept the old one.
pub(super) fn warn_of_old_key(context: Context<'_>, us: &HostName) {
    for old in names_of_keys(context.system) {
        let what = msg!(
            "Warning: there is a migration key for the host name {}.",
            old
        );
        let advice = HostRename { old: &old, new: us }.advice();
        context.print_with_advice(To::Warning, &what, &[advice]);
    }
}

/// Advises to change the old name in the table, which only the operator edits.
fn print_table_advice(context: Context<'_>, rename: HostRename<'_>) {
    let Ok(table) = store::migrate_tab::read(context.system) else {
        return;
    };
    let has_old_name = |host: &HostName| host == rename.old && host != rename.new;
    for entry in &table.entries {
        if entry.hosts.iter().any(has_old_name) {
            let (path, line) = (migrate_tab::PATH, entry.line);
            let what = msg!("{}:{} still names {}.", path, line, rename.old);
            let advice = Advice::Do(msg!("Write {} there.", rename.new));
            context.print_with_advice(To::Err, &what, &[advice]);
        }
    }
}
