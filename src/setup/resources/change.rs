//! Changes the options of one resource on this host: in its file, and then in the kernel.

use crate::core::config::plain_text::FileText;
use crate::core::drbd::completion::{OptionSetting, ResourceChange, busy, is_shown_as};
use crate::core::drbd::conf_text::{statements, with_option, without_option};
use crate::core::drbd::own_options::value_in_file;
use crate::core::drbd::terms::SECRET_OPTION;
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::drbd::kernel_options::KernelOptions;
use crate::host::act::services::{read, run, write};
use crate::host::start_facts::domu_lock_holder;
use crate::setup::defaults::edit;
use crate::system::System;
use crate::{drbd, msg};
use std::collections::BTreeSet;
use std::path::Path;

/// A start or a migration sets options itself, and puts back those that it has found.
pub(super) fn is_busy(system: &dyn System, guests: &BTreeSet<DomuName>) -> bool {
    let mut guests = guests.iter();
    guests.any(|domu| domu_lock_holder(system, domu).is_some())
}

pub(super) fn why_uneditable(system: &dyn System, path: &str, text: &FileText) -> Option<Message> {
    if system.resolve(Path::new(path)).is_ok_and(|it| it != path) {
        return Some(msg!("it is a symbolic link"));
    }
    let comment = text.mark_of_tool()?;
    Some(msg!(
        "this comment says that a tool writes it ({})",
        comment
    ))
}

/// Makes the whole change, or takes it back. Returns the path under which the old file is kept.
pub(in crate::setup) fn make(
    system: &dyn System,
    change: &ResourceChange,
) -> Result<Option<String>, Message> {
    let path = &change.path;
    if is_busy(system, &change.guests) {
        return Err(busy(&change.resource));
    }
    let before = FileText::of_bytes(&read(system, path)?.unwrap_or_default());
    let after = edited(&before, change).ok_or_else(|| msg!("{} has an error", path))?;
    if after == before {
        return put_in_force(system, change).map(|()| None);
    }
    if after.contains(SECRET_OPTION) {
        run(system, "chmod", &["600", &system.real_path(path)])?;
    }
    let kept = edit(system, path, &before, &after)?;
    if let Err(why) = check_dump(system, change).and_then(|()| put_in_force(system, change)) {
        write(system, path, &before.to_bytes())?;
        return Err(msg!("the change to {} was taken back: {}", path, why));
    }
    Ok(Some(kept))
}

fn edited(before: &FileText, change: &ResourceChange) -> Option<FileText> {
    let mut text = before.to_bytes();
    for setting in &change.in_file {
        let mut all = statements(&text)?.into_iter();
        let resource =
            all.find(|it| it.word(0) == "resource" && it.word(1) == change.resource.as_str())?;
        let (section, name) = (&setting.section, &setting.name);
        text = match &setting.value {
            Some(value) => {
                let value = value_in_file(name, value);
                with_option(&text, &resource, section, name, value.as_bytes())
            }
            None => without_option(&text, &resource, name),
        };
    }
    Some(FileText::from(text))
}

/// Only `drbdadm` knows what the files mean. An option that is taken away may still be inherited.
fn check_dump(system: &dyn System, change: &ResourceChange) -> Result<(), Message> {
    let options = drbd::file_options(system, &change.resource)?;
    for OptionSetting { name, value, .. } in &change.in_file {
        let is_shown = options.values.get(name) == value.as_ref() && !options.uneven.contains(name);
        if value.is_some() && !is_shown {
            return Err(not_shown("drbdadm dump-xml", name));
        }
    }
    Ok(())
}

fn put_in_force(system: &dyn System, change: &ResourceChange) -> Result<(), Message> {
    let version = drbd::loaded_version(system);
    let Some(version) = version.filter(|_| !change.in_kernel.is_empty()) else {
        return Ok(());
    };
    let resource = &change.resource;
    let before = KernelOptions::read(system, version)?;
    if check_kernel(&before, change).is_ok() {
        return Ok(());
    }
    let set_and_check = || {
        before.set(system, resource, &change.in_kernel)?;
        check_kernel(&KernelOptions::read(system, version)?, change)
    };
    let result = set_and_check();
    if result.is_err() {
        let sections = before.of(resource);
        let settings = change.in_kernel.iter();
        let earlier = Vec::from_iter(settings.filter_map(|it| it.earlier(&sections)));
        system.log_error(before.set(system, resource, &earlier).map_err(Into::into));
    }
    result
}

fn check_kernel(kernel: &KernelOptions, change: &ResourceChange) -> Result<(), Message> {
    let sections = kernel.of(&change.resource);
    for setting in &change.in_kernel {
        let Some(options) = sections.get(&setting.section) else {
            continue;
        };
        let is_in_force = match (&setting.value, options.get(&setting.name)) {
            (Some(value), Some(shown)) => is_shown_as(&setting.name, value, shown),
            (value, shown) => value.is_none() && shown.is_none(),
        };
        if !is_in_force {
            return Err(not_shown("drbdsetup show", &setting.name));
        }
    }
    Ok(())
}

fn not_shown(command: &str, option: &str) -> Message {
    msg!("{} does not show the new {}", command, option)
}
