//! The edits of `setup` in drbd.conf: the options of `common`, and the secrets of our own disks.

use super::defaults::edit;
use crate::core::config::plain_text::FileText;
use crate::core::drbd::conf_text::{Statement, head_of_our_resource, statements, with_option};
use crate::core::drbd::terms::{HMAC_ALGORITHM, HMAC_OPTION, SECRET_OPTION};
use crate::core::drbd::{DrbdVersion, Fencing, Replica, ResourceConfig};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::snapshot::OptionChange;
use crate::host::act::services::{read, run, write};
use crate::host::observe::conflicts;
use crate::host::observe::inspect::{DrbdState, drbd_state, read_drbd_conf};
use crate::system::System;
use crate::{drbd, msg};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

pub(super) const COMMON_FILE: &str = "/etc/drbd.d/global_common.conf";

pub(super) struct DrbdOption {
    section: &'static str,
    name: &'static str,
    value: String,
}

impl DrbdOption {
    fn new(section: &'static str, name: &'static str, value: &str) -> DrbdOption {
        DrbdOption {
            section,
            name,
            value: value.to_string(),
        }
    }
}

impl fmt::Display for DrbdOption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.value)
    }
}

/// A resource that `disk add` has made, as one of its hosts has it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct OwnDisk {
    pub resource: ResourceName,
    pub hosts: BTreeSet<String>,
    pub has_secret: bool,
}

/// The options for a `common` that is still as drbd-utils ship it, without any option.
pub(super) fn missing_common_options(system: &dyn System, us: &HostName) -> Vec<DrbdOption> {
    let text = system.read_text_or_empty(COMMON_FILE);
    let is_empty_section = |it: &Statement<'_>| it.inner.is_empty() && it.words.len() == 1;
    if !outermost(&text, "common").is_some_and(|it| it.inner.iter().all(is_empty_section)) {
        return Vec::new();
    }
    let drbd = read_drbd_conf(system, us);
    let fencing_section = match drbd::major_version(system) {
        // Without a module the version is unknown. The change itself loads one, and asks again.
        Ok(Some(DrbdVersion::V84) | None) => "disk",
        Ok(Some(DrbdVersion::V9)) => "net",
        _ => return Vec::new(),
    };
    let mut options = vec![
        DrbdOption::new("startup", "wfc-timeout", "60"),
        DrbdOption::new("net", "protocol", "C"),
    ];
    // Fencing would keep another manager, or a second Primary, from promoting without the peer.
    let is_promoted_by_others = conflicts::has_other_manager(system)
        || conflicts::starts_at_boot(system, &["drbd-reactor", "heartbeat"]) == Some(true)
        || !drbd.conf.promoted_at_boot.is_empty()
        || drbd
            .conf
            .resources
            .iter()
            .any(|it| it.options.two_primaries);
    if !is_promoted_by_others {
        options.push(DrbdOption::new(fencing_section, "fencing", "resource-only"));
    }
    options
}

/// Returns the path under which the old file is kept.
pub(super) fn add_common_options(system: &dyn System, us: &HostName) -> Result<String, Message> {
    if drbd::loaded_version(system).is_none() {
        run(system, "modprobe", &["drbd"])?;
    }
    let options = missing_common_options(system, us);
    let before = drbd_state(system, us);
    before.check_was_read()?;
    let apply_fencing = || {
        let after = read_drbd_conf(system, us);
        for configured in &before.conf.resources {
            let now = after.configured_resource(&configured.resource);
            if now.is_some_and(|it| it.options.fencing != configured.options.fencing) {
                start_fencing(system, &before, configured)?;
            }
        }
        Ok(())
    };
    set_options(system, us, COMMON_FILE, "common", &options, apply_fencing)
}

pub(super) fn own_disks(system: &dyn System, us: &HostName, drbd: &DrbdState) -> Vec<OwnDisk> {
    let mut disks = Vec::new();
    for configured in &drbd.conf.resources {
        let name = &configured.resource;
        let text = system.read_text_or_empty(&path_of(name));
        if configured
            .volumes
            .first()
            .is_some_and(|it| text.starts_with(&head_of_our_resource(name, &it.device)))
        {
            let mut terms = drbd
                .conf
                .connection_terms
                .iter()
                .filter(|it| it.resource == *name);
            disks.push(OwnDisk {
                resource: name.clone(),
                hosts: configured
                    .hosts()
                    .cloned()
                    .chain([us.to_string()])
                    .collect(),
                has_secret: terms.all(|it| it.secret_checksum.is_some()),
            });
        }
    }
    disks
}

/// DRBD checks a secret only when it connects, so a link that is up is not disturbed. Returns the
/// path under which the old file is kept.
pub(super) fn set_secret(
    system: &dyn System,
    us: &HostName,
    resource: &ResourceName,
    secret: &str,
) -> Result<String, Message> {
    let drbd = drbd_state(system, us);
    drbd.check_was_read()?;
    let path = path_of(resource);
    run(system, "chmod", &["600", &system.real_path(&path)])?;
    let options = [
        DrbdOption::new("net", HMAC_OPTION, HMAC_ALGORITHM),
        DrbdOption::new("net", SECRET_OPTION, &format!("\"{secret}\"")),
    ];
    // DRBD 8.4 has no net options without a connection, and reads them when it connects.
    let has_net_options = |it: &Replica| {
        it.is_up()
            && (drbd.major_version == Some(DrbdVersion::V9)
                || !(it.is_standalone() || it.has_given_up))
    };
    let apply = || {
        if drbd.kernel_replica(resource).is_some_and(has_net_options) {
            drbd::set_secret(system, resource, secret)?;
        }
        Ok(())
    };
    set_options(system, us, &path, "resource", &options, apply)
}

fn path_of(resource: &ResourceName) -> String {
    format!("/etc/drbd.d/{resource}.res")
}

fn outermost<'a>(text: &'a str, word: &str) -> Option<Statement<'a>> {
    statements(text)?.into_iter().find(|it| it.word(0) == word)
}

/// Sets options in the first statement `outer` of a file. The change is taken back unless `drbdadm`
/// can read it and `apply` succeeds, so that the next `setup` tries again.
fn set_options(
    system: &dyn System,
    us: &HostName,
    path: &str,
    outer: &str,
    options: &[DrbdOption],
    apply: impl FnOnce() -> Result<(), Message>,
) -> Result<String, Message> {
    let before = FileText::of_bytes(&read(system, path)?.unwrap_or_default());
    let mut text = before.0.clone();
    for option in options {
        let outer = outermost(&text, outer).ok_or_else(|| msg!("{} has an error", path))?;
        text = with_option(&text, &outer, option.section, option.name, &option.value);
    }
    let kept = edit(system, path, &before, &FileText(text))?;
    if let Err(why) = read_drbd_conf(system, us)
        .check_was_read()
        .and_then(|()| apply())
    {
        write(system, path, &before.to_bytes())?;
        return Err(msg!("the change to {} was taken back: {}", path, why));
    }
    Ok(kept)
}

/// Puts `fencing resource-only` in force for a resource that is up.
fn start_fencing(
    system: &dyn System,
    drbd: &DrbdState,
    configured: &ResourceConfig,
) -> Result<(), Message> {
    let Some(version) = drbd.major_version else {
        return Ok(());
    };
    let name = &configured.resource;
    if !drbd.kernel_replica(name).is_some_and(|it| it.is_up()) {
        return Ok(());
    }
    let running = drbd::running_options(system, version, configured, None);
    let running = running.ok_or_else(|| msg!("cannot read {}: {}", name, "drbdsetup show"))?;
    let mut wanted = running.options.clone();
    wanted.fencing = Fencing::ResourceOnly;
    let change = OptionChange {
        connection: None,
        wanted,
        current: running.options,
    };
    Ok(drbd::change_options(
        system,
        version,
        configured,
        &[change],
    )?)
}
