//! Replaces the defaults of a stock host that endanger a domU on DRBD. A value that the operator has
//! set stays as it is, and each file that is edited is kept beside the new one.

use super::resources::misplaced_fencing;
use crate::core::config::plain_text::FileText;
use crate::core::config::settings::shell_value;
use crate::core::inventory::xendomains::SAVE_SETTING;
use crate::core::report::message::Message;
use crate::host::act::services::{keep_copy, read, run, write};
use crate::host::observe::health::{DISABLE_SENDPAGE_PARAMETER, foreign_helper};
use crate::host::observe::inspect::DrbdState;
use crate::host::observe::inventory::BLOCK_DRBD;
use crate::host::observe::xendomains::{SETTINGS_FILES, USUAL_SAVE_FOLDER};
use crate::host::observe::{conflicts, hotplug_script};
use crate::system::{Call, System};
use crate::{drbd, msg};
use std::path::Path;

const MODULE_OPTIONS_FOLDER: &str = "/etc/modprobe.d";
const PACKAGES_OPTIONS_FOLDER: &str = "/usr/lib/modprobe.d";
const SENDPAGE_FILE: &str = "/etc/modprobe.d/xen-drbd-sendpage.conf";

/// What the name of a file gets that is kept. `symlinks.sh` does the same for `block-drbd`.
const KEPT_SUFFIX: &str = ".before-xen-drbd";

#[derive(PartialEq)]
pub(super) enum DefaultChange {
    BlockScript,
    DrbdAtBoot,
    Sendpage,
    /// The settings file of xendomains.
    NoSaving(&'static str),
    Helper,
    MisplacedFencing,
}

/// The changes that this host still needs.
pub(super) fn pending(system: &dyn System, drbd: &DrbdState) -> Vec<DefaultChange> {
    let mut changes = Vec::new();
    if has_stock_block_script(system) {
        changes.push(DefaultChange::BlockScript);
    }
    if lacks_sendpage_option(system) {
        changes.push(DefaultChange::Sendpage);
    }
    if conflicts::is_drbd_left_down(system) {
        changes.push(DefaultChange::DrbdAtBoot);
    }
    for file in SETTINGS_FILES {
        if shell_value(&system.read_text_or_empty(file), SAVE_SETTING) == Some(USUAL_SAVE_FOLDER) {
            changes.push(DefaultChange::NoSaving(file));
        }
    }
    if lacks_helper(system) {
        changes.push(DefaultChange::Helper);
    }
    if drbd.conf_read_error().is_some() && drbd::file_with_misplaced_fencing(system).is_some() {
        changes.push(DefaultChange::MisplacedFencing);
    }
    changes
}

/// dpkg knows whether the operator has edited the script of drbd-utils.
fn has_stock_block_script(system: &dyn System) -> bool {
    let may_be_edited = || {
        system
            .run(&Call::new("dpkg", ["--verify", "drbd-utils"]))
            .is_ok_and(|output| output.stdout.contains(BLOCK_DRBD) || !output.stderr.is_empty())
    };
    hotplug_script::is_from_xen_drbd(system) == Some(false) && !may_be_edited()
}

fn lacks_sendpage_option(system: &dyn System) -> bool {
    module_options(system, MODULE_OPTIONS_FOLDER)
        .is_some_and(|lines| !lines.iter().any(|it| it.contains("disable_sendpage")))
}

/// The lines `options …` in a folder of modprobe. `None` if there is no such folder.
fn module_options(system: &dyn System, folder: &str) -> Option<Vec<String>> {
    let mut options = Vec::new();
    for file in system.list(Path::new(folder)).ok()? {
        if file.ends_with(".conf") {
            let text = system.read_text_or_empty(&format!("{folder}/{file}"));
            let lines = text.lines().map(str::trim_start);
            options.extend(
                lines
                    .filter(|it| it.starts_with("options"))
                    .map(String::from),
            );
        }
    }
    Some(options)
}

/// A helper that the operator has chosen stays, whether for the next boot or in the kernel.
fn lacks_helper(system: &dyn System) -> bool {
    let is_ours = |text: &str| text.contains("xen-drbd/drbd-helper");
    let folders = [MODULE_OPTIONS_FOLDER, PACKAGES_OPTIONS_FOLDER];
    let folders = folders.map(|folder| module_options(system, folder));
    let mut chosen = Vec::from_iter(folders.iter().flatten().flatten());
    chosen.retain(|line| line.contains("usermode_helper"));
    if !chosen.iter().all(|line| is_ours(line)) {
        return false;
    }
    match foreign_helper(system) {
        Some(helper) => helper.ends_with("sbin/drbdadm") || is_ours(&helper),
        None => chosen.is_empty() && folders.iter().any(Option::is_some),
    }
}

impl DefaultChange {
    pub(super) fn describe(&self) -> Message {
        match self {
            DefaultChange::BlockScript => msg!("replace {} with that of xen-drbd", BLOCK_DRBD),
            DefaultChange::DrbdAtBoot => msg!("start DRBD at boot (drbd.service)"),
            DefaultChange::Sendpage => msg!("set {} in {}", "disable_sendpage=1", SENDPAGE_FILE),
            DefaultChange::NoSaving(file) => {
                msg!("set {} in {}", format!("{SAVE_SETTING}=\"\""), file)
            }
            DefaultChange::Helper => msg!("have DRBD call xen-drbd (usermode_helper)"),
            DefaultChange::MisplacedFencing => {
                msg!("move fencing in drbd.conf to where this version of DRBD reads it")
            }
        }
    }

    /// Returns the path under which the old file is kept, if there is one.
    pub(super) fn make(&self, system: &dyn System) -> Result<Option<String>, Message> {
        match self {
            DefaultChange::BlockScript => {
                run_installer(system, "replace-block-drbd")?;
                Ok(Some(format!("{BLOCK_DRBD}{KEPT_SUFFIX}")))
            }
            DefaultChange::DrbdAtBoot => {
                // The service is not started, which would connect even a link that has to stay down.
                run(system, "modprobe", &["drbd"])?;
                run(system, "systemctl", &["enable", "drbd"]).map(|()| None)
            }
            DefaultChange::Sendpage => disable_sendpage(system).map(|()| None),
            DefaultChange::NoSaving(file) => {
                let before = FileText::of_bytes(&read(system, file)?.unwrap_or_default());
                let added = format!(
                    "\n# Old memory would ruin a disk that another host has written to.\n{SAVE_SETTING}=\"\"\n"
                );
                let after = [before.as_bytes(), added.as_bytes()].concat();
                edit(system, file, &before, &FileText::from(after)).map(Some)
            }
            DefaultChange::Helper => add_helper(system).map(|()| None),
            DefaultChange::MisplacedFencing => misplaced_fencing::move_all(system).map(Some),
        }
    }
}

fn run_installer(system: &dyn System, verb: &str) -> Result<(), Message> {
    let root = format!("DESTDIR={}", system.real_path("/"));
    run(system, "env", &[&root, &system.own_executable(), verb])
}

fn add_helper(system: &dyn System) -> Result<(), Message> {
    run_installer(system, "add-drbd-helper")?;
    if lacks_helper(system) {
        return Err(msg!(
            "{} does not show the new {}",
            "DRBD",
            "usermode_helper"
        ));
    }
    Ok(())
}

/// Without the option, a link that fails during a write can keep a disk Primary until a reboot.
fn disable_sendpage(system: &dyn System) -> Result<(), Message> {
    write(system, SENDPAGE_FILE, b"options drbd disable_sendpage=1\n")?;
    if system.exists(DISABLE_SENDPAGE_PARAMETER) {
        // A file in sysfs cannot be replaced, only written to.
        let tee = Call::new("tee", [system.real_path(DISABLE_SENDPAGE_PARAMETER)]);
        if !system.run(&tee.with_input(b"1".to_vec()))?.is_success() {
            return Err(msg!("cannot write {}", DISABLE_SENDPAGE_PARAMETER));
        }
    }
    Ok(())
}

/// Replaces a file, and returns the path under which its old text is kept.
pub(super) fn edit(
    system: &dyn System,
    path: &str,
    before: &FileText,
    after: &FileText,
) -> Result<String, Message> {
    let kept = keep_copy(system, format!("{path}{KEPT_SUFFIX}"), &before.to_bytes())?;
    write(system, path, &after.to_bytes())?;
    Ok(kept)
}
