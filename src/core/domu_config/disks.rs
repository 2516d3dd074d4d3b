//! Finds the DRBD resource of a disk.
//!
//! A disk names DRBD by a resource (`drbd:web`, `script=block-drbd`), by a device (`/dev/drbd1`,
//! `/dev/drbd_web`) or by a link that udev makes (`/dev/drbd/by-res/…`, `/dev/drbd/by-disk/…`).
//! [`DrbdUse`] is what the name alone tells; [`resolve_resource`] finds the resource in drbd.conf.
//! Links are not followed, because they do not exist while the resource is down.
//!
//! A name that looks like DRBD and is not understood is an error, and never counts as "no
//! DRBD": the domU could then be started twice. Any other path may still lie on DRBD, as a logical
//! volume can. [`crate::core::storage`] finds that out.

use crate::core::config::file_error::quoted;
use crate::core::drbd::{ConfiguredVolume, DrbdVersion, ResourceConfig, UnusableResource};
use crate::core::paths::file_name;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::ResourceName;
use crate::core::report::xen::DomainDisk;

/// How a disk uses DRBD, by its name alone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DrbdUse {
    /// `drbd:RES`, or a target with `script=block-drbd`.
    Resource(ResourceName),
    /// `drbd:RES/VOL`: only drbdadm 8.4 accepts it; see [`DrbdUse::old_script_failure`].
    ResourceVolume(ResourceName, u32),
    /// `/dev/drbdN`.
    Minor(u32),
    /// `/dev/drbd_NAME`: a name that is defined in drbd.conf.
    Device(String),
    /// `/dev/drbd/by-res/RES` or `/dev/drbd/by-res/RES/VOL`.
    ByRes {
        resource: ResourceName,
        /// Without a volume, the link exists only for an implicit volume, and only before
        /// drbd-utils 9.28.
        volume: Option<u32>,
    },
    /// `/dev/drbd/by-disk/VG/LV`, as the lower disk that it stands for: `/dev/VG/LV`.
    ByDisk(String),
    /// A path that does not look like DRBD. [`resolve_resource`] still checks whether it is a
    /// device or the lower disk of a resource.
    Plain(String),
    /// An empty drive, a cdrom image, or a script of another kind.
    None,
}

impl DrbdUse {
    pub(crate) fn is_drbd(&self) -> bool {
        !matches!(self, DrbdUse::Plain(_) | DrbdUse::None)
    }

    /// Why the old `block-drbd` fails with this version of DRBD although the resource exists. That
    /// is the hotplug script of drbd-utils, which this program can replace with its own.
    ///
    /// It passes the name to `drbdadm role|primary`: 8.3 has no volumes, and 9 refuses them there.
    pub(crate) fn old_script_failure(&self, version: DrbdVersion) -> Option<String> {
        match (self, version) {
            (DrbdUse::ResourceVolume(..), DrbdVersion::V83) => {
                Some("DRBD 8.3 knows no volumes".to_string())
            }
            (DrbdUse::ResourceVolume(..), DrbdVersion::V9) => Some(format!(
                "the old block-drbd fails with RES/VOLUME on DRBD 9; run: {}",
                OwnCommand::ReplaceBlockDrbd
            )),
            _ => None,
        }
    }
}

impl DomainDisk {
    /// How this disk uses DRBD, by its name. The error says why the disk cannot be used.
    pub fn drbd_use(&self) -> Result<DrbdUse, String> {
        let usage = classify(&self.target, self.script.as_deref(), self.cdrom)?;
        // This host cannot see or promote a resource of a driver domain.
        match (self.backend_domain.as_deref(), usage) {
            (None | Some("" | "0" | "Domain-0"), usage) => Ok(usage),
            (_, DrbdUse::Plain(_) | DrbdUse::None) => Ok(DrbdUse::None),
            (Some(domain), _) => Err(format!(
                "the DRBD resource is in the domain {}, where it cannot be seen",
                quoted(domain)
            )),
        }
    }

    /// Whether the disk uses the hotplug script `block-drbd`, which promotes the resource, in one
    /// attempt, and demotes it when the domU ends. Without the script it must be promoted before
    /// the domU starts, unless DRBD 9 does that itself (`auto-promote`).
    pub fn has_block_drbd(&self) -> bool {
        self.script.as_deref().map(file_name) == Some(BLOCK_DRBD)
    }
}

/// The base name of the hotplug script. Its directory varies, because drbd-utils has not shipped it
/// since 9.31.
const BLOCK_DRBD: &str = "block-drbd";

/// How a disk uses DRBD, by its target and its hotplug script.
fn classify(target: &str, script: Option<&str>, cdrom: bool) -> Result<DrbdUse, String> {
    let usage = match script.map(file_name) {
        Some(BLOCK_DRBD) => match parse_script_target(target)? {
            (resource, Some(volume)) => DrbdUse::ResourceVolume(resource, volume),
            (resource, None) => DrbdUse::Resource(resource),
        },
        None | Some("" | "block") => classify_path(target)?,
        Some(other) if other.to_ascii_lowercase().contains("drbd") => {
            let other = quoted(other);
            return Err(format!(
                "the script {other} looks like DRBD and is not known"
            ));
        }
        // The target of another script need not be a path. But if it is a DRBD device, it counts as
        // one whatever the script is.
        Some(_) => match classify_path(target)? {
            DrbdUse::Plain(path) if !path.starts_with('/') => DrbdUse::None,
            usage => usage,
        },
    };
    match usage {
        DrbdUse::Plain(_) if cdrom => Ok(DrbdUse::None),
        usage => Ok(usage),
    }
}

/// The resource and the volume in a target of `block-drbd`: `RES` or `RES/VOL`, with or without
/// `drbd:`.
pub(crate) fn parse_script_target(target: &str) -> Result<(ResourceName, Option<u32>), String> {
    let words = target.strip_prefix("drbd:").unwrap_or(target);
    match words.split_once('/') {
        Some((name, volume)) => {
            let resource = resource_name(name)?;
            let volume = number(volume).ok_or_else(|| not_understood(words))?;
            Ok((resource, Some(volume)))
        }
        None => Ok((resource_name(words)?, None)),
    }
}

/// How a disk uses DRBD, by its path alone.
fn classify_path(target: &str) -> Result<DrbdUse, String> {
    if target.is_empty() {
        return Ok(DrbdUse::None);
    }
    let unknown = || Err(not_understood(target));
    let parts = target.split('/').filter(|p| !p.is_empty() && *p != ".");
    let parts: Vec<&str> = parts.collect();
    // Where such a path leads cannot be told from its text, so it is refused if it hints at DRBD.
    if !target.starts_with('/') || parts.contains(&"..") {
        let is_relative_drbd = !target.starts_with('/') && target.starts_with("drbd");
        let is_hidden_drbd = parts.contains(&"..") && parts.iter().any(|p| p.contains("drbd"));
        return if is_relative_drbd || is_hidden_drbd {
            unknown()
        } else {
            Ok(DrbdUse::Plain(target.to_string()))
        };
    }
    let path = format!("/{}", parts.join("/"));
    match parts.as_slice() {
        ["dev", "drbd", "by-res", name] => Ok(DrbdUse::ByRes {
            resource: resource_name(name)?,
            volume: None,
        }),
        ["dev", "drbd", "by-res", name, volume] => Ok(DrbdUse::ByRes {
            resource: resource_name(name)?,
            volume: Some(number(volume).ok_or_else(|| not_understood(target))?),
        }),
        ["dev", "drbd", "by-disk", lower @ ..] if !lower.is_empty() => {
            Ok(DrbdUse::ByDisk(format!("/dev/{}", lower.join("/"))))
        }
        ["dev", device] if device.starts_with("drbd") => match &device["drbd".len()..] {
            suffix if suffix.len() > 1 && suffix.starts_with('_') => Ok(DrbdUse::Device(path)),
            minor => number(minor).map_or_else(unknown, |minor| Ok(DrbdUse::Minor(minor))),
        },
        // The next two arms refuse paths such as `/dev/drbd/by-x/…`, `/dev/drbd/0` and
        // `/dev/drbd0/…`. Any other `/dev/drbd…/…` is a logical volume in a group of that name.
        ["dev", "drbd", entry, ..] if entry.starts_with("by-") || starts_with_digit(entry) => {
            unknown()
        }
        ["dev", device, ..] if device.strip_prefix("drbd").is_some_and(starts_with_digit) => {
            unknown()
        }
        // DRBD's major number is 147.
        ["dev", "block", number] if number.starts_with("147:") => unknown(),
        // A link of udev may lead to DRBD. `dm-name-drbd…` is a device of device-mapper, though.
        ["dev", "disk", .., link] if link.contains("drbd") && !link.starts_with("dm-name-drbd") => {
            unknown()
        }
        _ => Ok(DrbdUse::Plain(path)),
    }
}

fn starts_with_digit(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_digit())
}

/// Whether the path is a DRBD device, or may be one.
pub(crate) fn is_drbd_device(path: &str) -> bool {
    classify_path(path).map_or(true, |usage| usage.is_drbd())
}

fn not_understood(name: &str) -> String {
    format!(
        "{} looks like DRBD and is not understood, expected /dev/drbdN, /dev/drbd_NAME, \
         /dev/drbd/by-res/RES/VOLUME or drbd:RES",
        quoted(name)
    )
}

fn resource_name(name: &str) -> Result<ResourceName, String> {
    name.parse::<ResourceName>().map_err(|bad| bad.to_string())
}

/// Parses a volume or minor number, which must have no leading zeros. The limit for both is that of
/// a minor, which has 20 bits in DRBD. A volume has only 16.
fn number(text: &str) -> Option<u32> {
    let number = text.parse::<u32>().ok().filter(|number| *number < 1 << 20);
    number.filter(|number| number.to_string() == text)
}

/// The resource of a disk, if it is among the `unusable` ones of drbd.conf.
pub(crate) fn find_unusable_resource<'a>(
    usage: &DrbdUse,
    unusable: &'a [UnusableResource],
) -> Option<&'a UnusableResource> {
    unusable.iter().find(|entry| match usage {
        DrbdUse::Resource(resource)
        | DrbdUse::ResourceVolume(resource, _)
        | DrbdUse::ByRes { resource, .. } => entry.resource == resource.as_str(),
        DrbdUse::Minor(minor) => entry.devices.contains(&format!("/dev/drbd{minor}")),
        DrbdUse::Device(path) => entry.devices.contains(path),
        DrbdUse::ByDisk(_) | DrbdUse::Plain(_) | DrbdUse::None => false,
    })
}

/// Finds the resource of a disk; `None`: the disk has nothing to do with DRBD. After an error the
/// domU must not be started or migrated.
pub fn resolve_resource(
    usage: &DrbdUse,
    configured: &[ResourceConfig],
) -> Result<Option<ResourceName>, String> {
    let by_name = |name: &ResourceName| {
        let mut configured = configured.iter();
        let found = configured.find(|config| config.resource == *name);
        found.ok_or_else(|| not_configured(&format!("the resource {name}")))
    };
    let with_volume = |name: &ResourceName, volume: u32| {
        if by_name(name)?.volumes.iter().any(|v| v.number == volume) {
            Ok(Some(name.clone()))
        } else {
            Err(format!(
                "the resource {name} has no volume {volume} on this host"
            ))
        }
    };
    // `block-drbd` and the link `by-res/RES` stand for one volume.
    let needs_volume_error = |name: &ResourceName, count: usize| {
        Err(format!(
            "the resource {name} has {count} volumes; a disk that names it without a volume cannot work"
        ))
    };
    match usage {
        DrbdUse::None => Ok(None),
        DrbdUse::Resource(name) => match by_name(name)?.volumes.len() {
            1 => Ok(Some(name.clone())),
            count => needs_volume_error(name, count),
        },
        DrbdUse::ResourceVolume(name, volume) => with_volume(name, *volume),
        DrbdUse::ByRes {
            resource,
            volume: Some(volume),
        } => with_volume(resource, *volume),
        DrbdUse::ByRes {
            resource,
            volume: None,
        } => match by_name(resource)?.volumes.as_slice() {
            // A volume is implicit if drbd.conf has no `volume` section for it. Whether the path is
            // a link then depends on drbd-utils, so `host/observe/domu_disks.rs` looks at it.
            [only] if only.implicit => Ok(Some(resource.clone())),
            [_] => Err(by_res_directory_error(resource)),
            volumes => needs_volume_error(resource, volumes.len()),
        },
        DrbdUse::Minor(minor) => {
            let path = format!("/dev/drbd{minor}");
            required_owner(configured, &path, |v| v.minor == *minor || v.device == path)
        }
        DrbdUse::Device(path) => required_owner(configured, path, |v| v.device == *path),
        DrbdUse::ByDisk(lower) => required_owner(configured, lower, |v| v.disk == *lower),
        DrbdUse::Plain(path) => {
            if let Some(owner) = owner(configured, path, |v| v.device == *path)? {
                return Ok(Some(owner));
            }
            // DRBD keeps its data on this disk. A domU that uses it directly destroys the
            // replication.
            match owner(configured, path, |v| same_disk(&v.disk, path))? {
                Some(name) => Err(format!(
                    "{path} is the lower disk of the resource {name}; the domU would go around DRBD, and if it has written there, the other replicas need a full resync"
                )),
                None => Ok(None),
            }
        }
    }
}

/// The error for a link that is no disk. `by-res/RES` is a directory if the volumes are explicit,
/// and always since drbd-utils 9.28.
pub(crate) fn by_res_directory_error(name: &ResourceName) -> String {
    format!("/dev/drbd/by-res/{name} is a directory; the disk in it is /dev/drbd/by-res/{name}/0")
}

fn not_configured(what: &str) -> String {
    format!("{what} is not in this host's DRBD configuration")
}

/// Like [`owner`], but it is an error if no resource has such a volume.
fn required_owner(
    configured: &[ResourceConfig],
    what: &str,
    is_wanted: impl Fn(&ConfiguredVolume) -> bool,
) -> Result<Option<ResourceName>, String> {
    match owner(configured, what, is_wanted)? {
        Some(resource) => Ok(Some(resource)),
        None => Err(not_configured(what)),
    }
}

/// The resource that has a volume for which `is_wanted` holds. It is an error if several have one.
/// `what` names the disk in the error.
fn owner(
    configured: &[ResourceConfig],
    what: &str,
    is_wanted: impl Fn(&ConfiguredVolume) -> bool,
) -> Result<Option<ResourceName>, String> {
    let owners = configured
        .iter()
        .filter(|c| c.volumes.iter().any(&is_wanted));
    let owners: Vec<&ResourceName> = owners.map(|c| &c.resource).collect();
    match owners[..] {
        [first, second, ..] => Err(format!(
            "{what} belongs to {first} and to {second} in this host's DRBD configuration"
        )),
        _ => Ok(owners.first().copied().cloned()),
    }
}

/// Whether two paths are the same disk: they are equal, or they are `/dev/VG/LV` and
/// `/dev/mapper/VG-LV`.
fn same_disk(a: &str, b: &str) -> bool {
    fn mapper_path(path: &str) -> Option<String> {
        let (group, volume) = path.strip_prefix("/dev/")?.split_once('/')?;
        (!volume.contains('/') && group != "mapper").then(|| {
            format!(
                "/dev/mapper/{}-{}",
                group.replace('-', "--"),
                volume.replace('-', "--")
            )
        })
    }
    a == b || mapper_path(a).as_deref() == Some(b) || mapper_path(b).as_deref() == Some(a)
}

#[cfg(test)]
#[path = "disks_tests.rs"]
mod tests;
