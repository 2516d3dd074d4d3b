//! Logical volumes and image files on top of a resource, and what the kernel shows of them.
//!
//! As recorded on real hosts (`tests/recorded/lab/layouts.md`): a volume is there only where it has been
//! activated, which needs a Primary and does not happen by itself. It then holds the device open. Each
//! host gives it a number of its own, and keeps the size and place that it had at the activation.

use crate::model::{Fleet, Resource};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use xen_drbd::core::drbd::Role;

/// 1 GiB.
pub const SECTORS: u64 = 2 * 1024 * 1024;

const BLOCK: &str = "/sys/class/block";

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Stacked {
    pub path: String,
    pub form: Form,
    pub layout: Layout,
    /// The hosts on which it is active or mounted, each with the layout that it knows.
    pub active: BTreeMap<String, Layout>,
}

/// The size of a volume, and where it lies on its resource.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Layout {
    pub sectors: u64,
    pub first_extent: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Form {
    Volume,
    ThinVolume,
    /// Its folder is where this file system is mounted.
    Image(String),
    /// A symbolic link to the device itself.
    Link,
}

/// A device of device-mapper.
pub struct Mapping {
    pub name: String,
    uuid: String,
    sectors: u64,
    lower: String,
}

impl Stacked {
    /// The names of its group and of itself.
    pub fn names(&self) -> (&str, &str) {
        let path = self.path.trim_start_matches("/dev/");
        path.split_once('/').unwrap_or((path, ""))
    }

    /// Its name in `/dev/mapper`.
    pub fn mapped_name(&self) -> String {
        let (group, volume) = self.names();
        format!("{}-{}", group.replace('-', "--"), volume.replace('-', "--"))
    }

    /// The folder of its group or of its file system.
    pub fn folder(&self) -> &str {
        self.path.rsplit_once('/').map_or("", |(folder, _)| folder)
    }
}

impl Resource {
    pub fn stacked_at(&self, path: &str) -> Option<&Stacked> {
        self.stacked.iter().find(|it| it.path == path)
    }

    /// Its guests have volumes or images, and it is meant to be Primary on two hosts.
    pub fn is_shared(&self) -> bool {
        self.stacked.iter().any(|it| it.form != Form::Link)
            && self.on.values().any(|it| it.configured.two_primaries)
    }

    pub(super) fn is_held_by_stacked(&self, host: &str) -> bool {
        let mut stacked = self.stacked.iter();
        stacked.any(|it| it.form != Form::Link && it.active.contains_key(host))
    }

    pub(super) fn deactivate_all(&mut self, host: &str) {
        for stacked in self.stacked.iter_mut().filter(|it| it.form != Form::Link) {
            stacked.active.remove(host);
        }
    }

    pub fn device_name(&self) -> String {
        format!("drbd{}", self.volumes[0].minor)
    }
}

/// 32 letters, as LVM has for a group and for a volume.
pub fn id_of(text: &str) -> String {
    let letters: String = text.chars().filter(char::is_ascii_alphanumeric).collect();
    format!("{letters:0>32}")
}

impl Fleet {
    /// Activates or deactivates the volume with this path, or all in this folder. The error is what
    /// went wrong.
    pub fn set_active(&mut self, host: &str, path: &str, is_active: bool) -> Result<(), String> {
        let domains = self.host(host).domains.iter();
        let in_use: Vec<String> = domains
            .flat_map(|domain| &domain.disks)
            .map(|disk| disk.target.clone())
            .collect();
        let mut result = Err("not found".to_string());
        for resource in &mut self.resources {
            let replica = resource.on.get(host);
            // A Secondary cannot be read.
            if !replica.is_some_and(|it| it.up && it.role == Role::Primary) {
                continue;
            }
            for stacked in &mut resource.stacked {
                if stacked.path != path && stacked.folder() != path {
                    continue;
                }
                if is_active {
                    stacked.active.insert(host.to_string(), stacked.layout);
                } else if in_use.contains(&stacked.path) {
                    return Err("in use".to_string());
                } else {
                    stacked.active.remove(host);
                }
                result = Ok(());
            }
        }
        result
    }

    /// Changes a volume in the metadata. Only this host learns of that.
    pub fn change_volume(
        &mut self,
        host: &str,
        path: &str,
        change: fn(&mut Layout),
    ) -> Result<(), String> {
        let mut all = self.resources.iter_mut().flat_map(|it| &mut it.stacked);
        let found = all.find(|it| it.path == path && it.active.contains_key(host));
        let stacked = found.ok_or("not found")?;
        change(&mut stacked.layout);
        stacked.active.insert(host.to_string(), stacked.layout);
        Ok(())
    }

    /// All that are active on this host.
    pub fn stacked_on<'a>(
        &'a self,
        host: &'a str,
    ) -> impl Iterator<Item = (&'a Resource, &'a Stacked)> {
        let all = self
            .resources
            .iter()
            .flat_map(|resource| resource.stacked.iter().map(move |it| (resource, it)));
        all.filter(move |(_, stacked)| stacked.active.contains_key(host))
    }

    /// The devices of each active volume, the uppermost first.
    fn mappings<'a>(&'a self, host: &'a str) -> Vec<(&'a Stacked, Mapping)> {
        let mut number = 10 * self.hosts.keys().take_while(|it| *it != host).count();
        let mut all = Vec::new();
        for (resource, stacked) in self.stacked_on(host) {
            let suffixes: &[&str] = match stacked.form {
                Form::Volume => &[""],
                Form::ThinVolume => &["", "-tpool", "-tdata"],
                Form::Image(_) | Form::Link => &[],
            };
            let (group, volume) = (id_of(&resource.name), id_of(&stacked.path));
            for (n, suffix) in suffixes.iter().enumerate() {
                let lower = if n + 1 < suffixes.len() {
                    format!("dm-{}", number + 1)
                } else {
                    resource.device_name()
                };
                let mapping = Mapping {
                    name: format!("dm-{number}"),
                    uuid: format!("LVM-{group}{volume}{suffix}"),
                    sectors: stacked.active[host].sectors,
                    lower,
                };
                all.push((stacked, mapping));
                number += 1;
            }
        }
        all
    }

    /// Where the path of a volume, an image or a link leads on this host.
    pub fn resolve_stacked(&self, host: &str, path: &str) -> Option<String> {
        for (resource, stacked) in self.stacked_on(host) {
            let device = format!("/dev/{}", resource.device_name());
            let mut minors = resource.volumes.iter().map(|volume| volume.minor);
            if minors.any(|minor| path == format!("/dev/drbd{minor}")) {
                return Some(path.to_string());
            }
            match stacked.form {
                _ if stacked.path != path => {}
                Form::Link => return Some(device),
                Form::Image(_) => return Some(path.to_string()),
                Form::Volume | Form::ThinVolume => {
                    let mut mappings = self.mappings(host).into_iter();
                    let (_, top) = mappings.find(|(it, _)| it.path == path)?;
                    return Some(format!("/dev/{}", top.name));
                }
            }
        }
        None
    }

    /// The beginning of the disk below a resource, with the metadata of LVM or the signature of OCFS2.
    pub fn first_blocks(&self, host: &str, path: &str) -> Option<String> {
        let mut resources = self.resources.iter();
        let resource =
            resources.find(|it| it.on.contains_key(host) && it.volumes[0].disk == path)?;
        let first = resource.stacked.first()?;
        match &first.form {
            Form::Volume | Form::ThinVolume => {
                // The header of the metadata area says that its text begins 512 bytes behind it.
                let header = format!("{:40}\0\x02\0\0\0\0\0\0", "");
                let group = first.folder().trim_start_matches("/dev/");
                Some(format!(
                    "{:512}{:3584}{header:512}{group} {{\n",
                    "", "LABELONE"
                ))
            }
            Form::Image(name) if name == "ocfs2" => Some(format!("{:8192}OCFSV2", "")),
            Form::Image(_) | Form::Link => None,
        }
    }

    /// The files of sysfs and `/proc` that tell of all this, by path. The entries in `slaves` and
    /// `holders` are links on a real host. With a `device`, those of other devices may be left out.
    pub fn block_files(&self, host: &str, device: Option<&str>) -> BTreeMap<String, String> {
        let mut files = BTreeMap::from_iter(self.size_files(host));
        files.extend(self.storage_files(host));
        let mut mounts = vec!["22 1 254:0 / / rw,noatime shared:1 - ext4 /dev/vda rw".to_string()];
        let mut mounted = Vec::new();
        for (resource, stacked) in self.stacked_on(host) {
            let (device, folder) = (resource.device_name(), stacked.folder());
            for volume in &resource.volumes {
                files.insert(
                    format!("{BLOCK}/drbd{}/size", volume.minor),
                    format!("{}\n", 64 * SECTORS),
                );
            }
            if let Form::Image(file_system) = &stacked.form
                && !mounted.contains(&folder)
            {
                let (id, minor) = (150 + mounted.len(), resource.volumes[0].minor);
                mounts.push(format!(
                    "{id} 22 147:{minor} / {folder} rw,relatime - {file_system} /dev/{device} rw"
                ));
                mounted.push(folder);
            }
        }
        for (stacked, mapping) in self.mappings(host) {
            if device.is_some_and(|it| it != mapping.name && it != mapping.lower) {
                continue;
            }
            let folder = format!("{BLOCK}/{}", mapping.name);
            let name = stacked.mapped_name();
            files.insert(format!("{folder}/dm/name"), format!("{name}\n"));
            files.insert(format!("{folder}/size"), format!("{}\n", mapping.sectors));
            files.insert(format!("{folder}/dm/uuid"), format!("{}\n", mapping.uuid));
            files.insert(format!("{folder}/slaves/{}", mapping.lower), String::new());
            let holder = format!("{BLOCK}/{}/holders/{}", mapping.lower, mapping.name);
            files.insert(holder, String::new());
        }
        files.insert("/proc/self/mountinfo".to_string(), mounts.join("\n") + "\n");
        files
    }
}
