//! Replaces the defaults of a stock host that endanger a domU on DRBD. A value that the operator has
//! set stays as it is, and each file that is edited is kept beside the new one.

use super::drbd_files;
use crate::core::config::plain_text::FileText;
use crate::core::config::settings::shell_value;
use crate::core::inventory::xendomains::SAVE_SETTING;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, join};
use crate::host::act::services::{keep_copy, read, run, write};
use crate::host::observe::health::DISABLE_SENDPAGE_PARAMETER;
use crate::host::observe::inventory::BLOCK_DRBD;
use crate::host::observe::xendomains::{SETTINGS_FILES, USUAL_SAVE_FOLDER};
use crate::host::observe::{conflicts, hotplug_script};
use crate::msg;
use crate::system::{Call, System};
use std::path::Path;

const MODULE_OPTIONS_FOLDER: &str = "/etc/modprobe.d";
const SENDPAGE_FILE: &str = "/etc/modprobe.d/xen-drbd-sendpage.conf";

/// What the name of a file gets that is kept. `symlinks.sh` does the same for `block-drbd`.
const KEPT_SUFFIX: &str = ".before-xen-drbd";

pub(super) enum DefaultChange {
    BlockScript,
    DrbdAtBoot,
    Sendpage,
    /// The settings file of xendomains.
    NoSaving(&'static str),
    CommonOptions(Vec<drbd_files::DrbdOption>),
}

/// The changes that this host still needs.
pub(super) fn pending(system: &dyn System, us: &HostName) -> Vec<DefaultChange> {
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
    let options = drbd_files::missing_common_options(system, us);
    if !options.is_empty() {
        changes.push(DefaultChange::CommonOptions(options));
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
    let Ok(files) = system.list(Path::new(MODULE_OPTIONS_FOLDER)) else {
        return false;
    };
    let sets_it =
        |line: &str| line.trim_start().starts_with("options") && line.contains("disable_sendpage");
    let mut files = files.iter().filter(|it| it.ends_with(".conf"));
    !files.any(|file| {
        system
            .read_text_or_empty(&format!("{MODULE_OPTIONS_FOLDER}/{file}"))
            .lines()
            .any(sets_it)
    })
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
            DefaultChange::CommonOptions(options) => {
                msg!("set {} in {}", join(options, ", "), drbd_files::COMMON_FILE)
            }
        }
    }

    /// Returns the path under which the old file is kept, if there is one.
    pub(super) fn make(
        &self,
        system: &dyn System,
        us: &HostName,
    ) -> Result<Option<String>, Message> {
        match self {
            DefaultChange::BlockScript => {
                let root = format!("DESTDIR={}", system.real_path("/"));
                run(
                    system,
                    "env",
                    &[&root, &system.own_executable(), "replace-block-drbd"],
                )?;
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
                let after = format!(
                    "{}\n# Old memory would ruin a disk that another host has written to.\n{SAVE_SETTING}=\"\"\n",
                    before.0
                );
                edit(system, file, &before, &FileText(after)).map(Some)
            }
            DefaultChange::CommonOptions(_) => drbd_files::add_common_options(system, us).map(Some),
        }
    }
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
