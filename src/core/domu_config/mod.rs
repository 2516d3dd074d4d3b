//! What a domU's config file defines, as its toolstack reads it, and which files count as configs.
//!
//! * [`disks`] tells which DRBD resources its disks use, and why they could not be started.
//! * [`rivals`] chooses between files that define the same domU.
//! * [`settings`] makes two configs comparable.

pub(crate) mod disks;
pub(crate) mod rivals;
pub(crate) mod settings;

pub use crate::core::domu_config::disks::{DrbdUse, resolve_resource};
pub(crate) use crate::core::domu_config::disks::{
    by_res_directory_error, find_unusable_resource, is_drbd_device,
};

use crate::core::domu_config::settings::Settings;
use crate::core::host_facts::needs::Needs;
use crate::core::report::xen::DomainDisk;
use serde::{Deserialize, Serialize};

/// The configs of the domUs that are started at boot.
pub(crate) const BOOT_FOLDER: &str = "/etc/xen/drbd-auto";

/// The configs that peers have sent.
pub(crate) const CONFIG_COPIES_FOLDER: &str = "/var/lib/xen-migrate/configs";

/// A domU's config, as its toolstack has parsed it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DomuConfig {
    /// The domU's name. It is not checked, and need not be a valid `DomuName`.
    pub name: String,
    /// The disks, in the order of the file.
    pub disks: Vec<DomainDisk>,
    /// What the config means, key by key, to compare it with another.
    pub settings: Settings,
    /// The bridges of the network cards. Only `xl` reports them.
    pub bridges: Vec<String>,
    /// What else the domU needs on a host. Only `xl` reports it.
    pub needs: Needs,
}

impl DomuConfig {
    /// Whether a disk is meant to be on DRBD, even if there is no such resource.
    pub(crate) fn names_drbd(&self) -> bool {
        let mut uses = self.disks.iter().map(DomainDisk::drbd_use);
        uses.any(|it| !matches!(it, Ok(DrbdUse::Plain(_) | DrbdUse::None)))
    }
}

/// Whether a file in a directory of configs is a config, by its name.
///
/// Editors and package managers leave copies next to the original, and such a copy would start an
/// old version of the domU. These are refused: hidden files, backups (`web~`, `#web#`, `web.bak`,
/// `web.orig`, `web.old`, `web.save`), what `dpkg`, `ucf` and `rpm` leave, swap files, unfinished
/// files, archives, disabled configs (`web.disabled`), xend's formats (`.sxp`, `.xml`), a `README`,
/// and a name that continues after the extension (`web.cfg.hidden`, `web.cfg.1`, `web.conf-2026`).
///
/// xendomains takes every file of its directory, so a domU is disabled there by moving its file
/// away. Here renaming it is enough.
pub(crate) fn is_config_file_name(name: &str) -> bool {
    const REFUSED_EXTENSIONS: &[&str] = &[
        "bak", "backup", "bck", "bkp", "orig", "old", "prev", "copy", "new", "rej", "save", "sav",
        "swp", "swo", "swn", "swx", "tmp", "temp", "part", "disabled", "disable", "hidden", "off",
        "sxp", "xml", "lock", "pid", "gz", "bz2", "xz", "zst", "zip", "tar",
    ];
    let lower = name.to_ascii_lowercase();
    let is_plain_name = !name.is_empty()
        && !name.starts_with(['.', '#', '~'])
        && !name.contains('/')
        && !name.chars().any(char::is_control);
    let has_refused_ending = lower.ends_with(['~', '#'])
        || lower
            .rsplit_once('.')
            .is_some_and(|(_, extension)| REFUSED_EXTENSIONS.contains(&extension));
    let is_readme = lower == "readme" || lower.starts_with("readme.");
    is_plain_name
        && !has_refused_ending
        && !is_left_by_package_manager(&lower)
        && !continues_after_extension(&lower)
        && !is_readme
}

/// Whether the name ends like `web.dpkg-old`, `web.ucf-dist` or `web.rpmsave`.
fn is_left_by_package_manager(name: &str) -> bool {
    [".dpkg-", ".ucf-", ".rpm"].iter().any(|marker| {
        name.rsplit_once(marker).is_some_and(|(_, rest)| {
            !rest.is_empty() && rest.bytes().all(|b| b.is_ascii_lowercase())
        })
    })
}

/// Whether the name continues after `.cfg` or `.conf`, as `web.cfg.1` does. A longer word
/// (`web.config`) does not count, and neither does a second extension (`web.conf.cfg`), or a label of
/// the guest's full name (`meet.conf.example.org.cfg`).
fn continues_after_extension(name: &str) -> bool {
    const EXTENSIONS: [&str; 2] = [".cfg", ".conf"];
    for extension in EXTENSIONS {
        for (at, _) in name.match_indices(extension) {
            let rest = &name[at + extension.len()..];
            let is_label = extension == ".conf" && rest.starts_with('.') && rest.ends_with(".cfg");
            if rest.starts_with(|c: char| !c.is_alphanumeric())
                && !EXTENSIONS.contains(&rest)
                && !is_label
            {
                return true;
            }
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configs_are_told_from_what_editors_and_packages_leave_behind() {
        for good in [
            "web",
            "web.cfg",
            "db-1.conf",
            "01-web",
            "a.b.c",
            "web.hvm",
            "web.xl",
            "rpmserver",
            "web.rpm-mirror.cfg",
            "my file",
            "web.config",
            "web.example.no",
            "web.cfg.cfg",
            "web.cfgs",
        ] {
            assert!(is_config_file_name(good), "{good}");
        }
        for bad in [
            "",
            ".",
            "..",
            ".web",
            ".web.cfg.swp",
            "web~",
            "web.cfg~",
            "#web#",
            "#web",
            "web.dpkg-old",
            "web.dpkg-dist",
            "web.dpkg-new",
            "web.dpkg-tmp",
            "web.cfg.dpkg-bak",
            "web.ucf-dist",
            "web.rpmsave",
            "web.rpmnew",
            "web.bak",
            "web.BAK",
            "web.orig",
            "web.old",
            "web.rej",
            "web.swp",
            "web.swo",
            "web.tmp",
            "web.save",
            "web.disabled",
            "web.sxp",
            "web.xml",
            "README",
            "README.txt",
            "a/b",
            "a\nb",
            "~web",
            "web.cfg.hidden",
            "web.cfg.1",
            "web.cfg.2026-01-01",
            "web.cfg_",
            "web.cfg-",
            "web.cfg (copy)",
            "web.conf.x",
            "web.cfg.cfg.old",
            "web.cfg.before-upgrade.cfg",
            "web.hidden",
            "web.copy",
            "web.tar.gz",
            "web.CFG.HIDDEN",
        ] {
            assert!(!is_config_file_name(bad), "{bad:?}");
        }
    }
}
