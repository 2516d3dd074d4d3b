//! Makes a [`DiskStack`] of the devices and files that the kernel shows below a disk.
//!
//! The input is a tree of [`Layer`]s, such as a logical volume on a LUKS device on `/dev/drbd1`.
//! The stack says which DRBD resources are at the bottom, which part of them the disk takes up (its
//! *extent*), and whether the disk is *exclusive*: only one host at a time can use it. It also has
//! the disk's *identity*, a text that describes all layers and is equal on all hosts.

use super::{DiskExtent, DiskStack, SingleHostReason};
use crate::core::drbd::ResourceConfig;
use crate::core::report::names::{ResourceName, join, unique};

/// The file systems that two hosts can have mounted at the same time.
const CLUSTER_FILE_SYSTEMS: [&str; 2] = ["ocfs2", "gfs2"];

/// The uuid of a logical volume is this prefix, the id of its group, and its own id.
pub(super) const LVM_UUID_PREFIX: &str = "LVM-";

/// The number of letters in each of those two ids.
const LVM_ID_LENGTH: usize = 32;

/// How the uuids of LVM, kpartx, LUKS and multipath begin. Any other device could be a cache or a
/// snapshot that was made with `dmsetup`, or have a key that only this host knows.
const KNOWN_MAPPINGS: [&str; 4] = [LVM_UUID_PREFIX, "part", "CRYPT-LUKS", "mpath-"];

/// How the types of network file systems begin.
const NETWORK_FILE_SYSTEMS: [&str; 6] = ["nfs", "cifs", "smb", "ceph", "fuse.", "autofs"];

/// A device or a file, and what it is made of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Layer {
    pub kind: LayerKind,
    pub sectors: Option<u64>,
    pub lower: Vec<Layer>,
}

/// The kind of a device or file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LayerKind {
    Drbd {
        minor: u32,
    },
    /// A device of device-mapper.
    Mapped {
        uuid: String,
        name: String,
    },
    Partition {
        number: u32,
    },
    Loop,
    /// A file. Its `path` is from the root of its file system.
    File {
        file_system: String,
        path: String,
    },
    /// Any other device, by its name in the kernel.
    Other(String),
}

impl Layer {
    pub(crate) fn has_drbd(&self) -> bool {
        matches!(self.kind, LayerKind::Drbd { .. }) || self.lower.iter().any(Layer::has_drbd)
    }

    pub(crate) fn has_minor(&self, minor: u32) -> bool {
        self.kind == LayerKind::Drbd { minor }
            || self.lower.iter().any(|layer| layer.has_minor(minor))
    }

    /// Whether this is a file on a network file system. The type alone does not tell: a `fuse.`
    /// file system may also be on a device of this host, which is then the layer below it.
    pub(crate) fn is_on_network(&self) -> bool {
        let LayerKind::File { file_system, .. } = &self.kind else {
            return false;
        };
        let mut types = NETWORK_FILE_SYSTEMS.iter();
        self.lower.is_empty() && types.any(|name| file_system.starts_with(name))
    }

    pub(crate) fn lvm_uuid(&self) -> Option<&str> {
        match &self.kind {
            LayerKind::Mapped { uuid, .. } if uuid.starts_with(LVM_UUID_PREFIX) => Some(uuid),
            _ => None,
        }
    }

    /// The stack of the disk that is this layer. `None`: no resource of drbd.conf is below it.
    pub(crate) fn stack(&self, configured: &[ResourceConfig]) -> Option<DiskStack> {
        let mut found = LayerFindings::default();
        let identity = found.visit(self, configured);
        if found.resources.is_empty() {
            return None;
        }
        let has_one_primary = |config: &&ResourceConfig| !config.options.two_primaries;
        let exclusive = match found.exclusive {
            None if found.is_partly_outside => Some(SingleHostReason::PartlyOutside),
            None if found.resources.iter().any(has_one_primary) => {
                Some(SingleHostReason::OnePrimary)
            }
            reason => reason,
        };
        Some(DiskStack {
            resources: unique(found.resources.iter().map(|config| config.resource.clone())),
            identity,
            extent: self.extent(configured),
            sectors: self.sectors,
            exclusive,
        })
    }

    /// The resource, if this layer is itself one of its DRBD devices.
    pub(crate) fn resource<'a>(
        &self,
        configured: &'a [ResourceConfig],
    ) -> Option<&'a ResourceName> {
        Some(&self.drbd_volume(configured)?.0.resource)
    }

    /// The resource and the number of its volume, if this layer is a DRBD device of drbd.conf.
    fn drbd_volume<'a>(
        &self,
        configured: &'a [ResourceConfig],
    ) -> Option<(&'a ResourceConfig, u32)> {
        let LayerKind::Drbd { minor } = self.kind else {
            return None;
        };
        configured.iter().find_map(|config| {
            let volume = config.volumes.iter().find(|volume| volume.minor == minor)?;
            Some((config, volume.number))
        })
    }

    /// The part of DRBD that this layer takes up. Its name is built like the identity, except that
    /// a logical volume is named by its uuid alone.
    pub(crate) fn extent(&self, configured: &[ResourceConfig]) -> DiskExtent {
        if let Some((config, number)) = self.drbd_volume(configured) {
            return DiskExtent::of_volume(&config.resource, number);
        }
        let mut lower: Vec<DiskExtent> = self
            .lower
            .iter()
            .map(|layer| layer.extent(configured))
            .collect();
        // Sorted, so that the name is the same on all hosts.
        lower.sort_by(|a, b| a.name.cmp(&b.name));
        let name = match self.lvm_uuid() {
            // The layers below a logical volume change when it gets a snapshot. Its name must not.
            Some(uuid) => uuid.to_string(),
            None => {
                let names = lower.iter().map(|layer| &layer.name);
                format!("{} on ({})", self.kind.name(), join(names, ", "))
            }
        };
        DiskExtent::on_top_of(name, lower)
    }

    /// The uuid of the volume group, if this is a logical volume.
    fn volume_group(&self) -> Option<&str> {
        self.lvm_uuid()?
            .strip_prefix(LVM_UUID_PREFIX)?
            .get(..LVM_ID_LENGTH)
    }

    /// Why only one host at a time can use this layer, if that is so.
    fn exclusive_reason(&self) -> Option<SingleHostReason> {
        match &self.kind {
            LayerKind::File { file_system, .. } => {
                let name = file_system.clone();
                let is_shared = CLUSTER_FILE_SYSTEMS.contains(&name.as_str());
                (!is_shared).then_some(SingleHostReason::FileSystem { name })
            }
            LayerKind::Mapped { uuid, .. }
                if !KNOWN_MAPPINGS.iter().any(|prefix| uuid.starts_with(prefix)) =>
            {
                let name = "device-mapper".to_string();
                Some(SingleHostReason::Device { name })
            }
            // A plain logical volume lies directly on the disks of its group. A snapshot, thin
            // volume, cache or mirror lies on hidden volumes of the same group.
            LayerKind::Mapped { .. } => {
                let group = self.volume_group()?;
                let mut lower = self.lower.iter();
                let is_layered = lower.any(|layer| layer.volume_group() == Some(group));
                is_layered.then_some(SingleHostReason::LvmPool)
            }
            // A device such as md or bcache on top of DRBD. One without DRBD below it counts as
            // `PartlyOutside` instead.
            LayerKind::Other(name) if self.has_drbd() => {
                Some(SingleHostReason::Device { name: name.clone() })
            }
            LayerKind::Other(_)
            | LayerKind::Drbd { .. }
            | LayerKind::Partition { .. }
            | LayerKind::Loop => None,
        }
    }
}

/// What a walk through the layers has found so far.
#[derive(Default)]
struct LayerFindings<'a> {
    resources: Vec<&'a ResourceConfig>,
    /// The uppermost reason why only one host can use the disk.
    exclusive: Option<SingleHostReason>,
    /// Some branch of the tree ends in something other than a resource of drbd.conf.
    is_partly_outside: bool,
}

impl<'a> LayerFindings<'a> {
    /// Walks down from this layer, records what it finds, and returns the layer's identity. That
    /// has no name or number that a host chooses by itself, so it is equal on all hosts.
    fn visit(&mut self, layer: &Layer, configured: &'a [ResourceConfig]) -> String {
        if let Some((config, number)) = layer.drbd_volume(configured) {
            self.resources.push(config);
            return format!("drbd {}/{number}", config.resource);
        }
        self.is_partly_outside |= layer.lower.is_empty();
        self.exclusive = self.exclusive.take().or_else(|| layer.exclusive_reason());
        let mut lower = Vec::new();
        for below in &layer.lower {
            lower.push(self.visit(below, configured));
        }
        lower.sort_unstable();
        format!("{} on ({})", layer.kind.name(), lower.join(", "))
    }
}

impl LayerKind {
    /// The name of the layer in identities and extents. It is the same on all hosts.
    fn name(&self) -> String {
        match self {
            // Only `partN` is kept. kpartx appends the uuid of the device below, or else its number
            // on this host.
            LayerKind::Mapped { uuid, .. } if uuid.starts_with("part") => {
                uuid.split('-').next().unwrap_or_default().to_string()
            }
            LayerKind::Mapped { uuid, .. } => uuid.clone(),
            LayerKind::Partition { number } => format!("part{number}"),
            LayerKind::Loop => "loop".to_string(),
            LayerKind::File { file_system, path } => format!("{file_system} {path:?}"),
            LayerKind::Drbd { .. } | LayerKind::Other(_) => "other".to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::testing;
    use crate::core::storage::{DiskUse, DiskUser};

    const GROUP: &str = "LVM-aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";

    fn layer(kind: LayerKind, lower: &[Layer]) -> Layer {
        Layer {
            kind,
            sectors: None,
            lower: lower.to_vec(),
        }
    }

    fn drbd(minor: u32) -> Layer {
        layer(LayerKind::Drbd { minor }, &[])
    }

    fn mapped(uuid: &str, lower: &[Layer]) -> Layer {
        let uuid = uuid.to_string();
        let name = String::new();
        layer(LayerKind::Mapped { uuid, name }, lower)
    }

    fn volume(name: &str, lower: &[Layer]) -> Layer {
        mapped(&format!("{GROUP}{name}"), lower)
    }

    fn file(file_system: &str, path: &str, lower: Layer) -> Layer {
        let (file_system, path) = (file_system.to_string(), path.to_string());
        layer(LayerKind::File { file_system, path }, &[lower])
    }

    fn other(name: &str, lower: &[Layer]) -> Layer {
        layer(LayerKind::Other(name.to_string()), lower)
    }

    fn resource(name: &str, minor: u32, two_primaries: bool) -> ResourceConfig {
        let mut config = testing::configured(name, &[]);
        config.volumes[0].minor = minor;
        config.options.two_primaries = two_primaries;
        config
    }

    fn stack(top: &Layer) -> Option<DiskStack> {
        top.stack(&[
            resource("big", 0, true),
            resource("more", 1, true),
            resource("single", 2, false),
        ])
    }

    #[test]
    fn plain_volumes_and_cluster_file_systems_are_shared() {
        let image = file("ocfs2", "/web.img", volume("images", &[drbd(0)]));
        for top in [
            volume("web", &[drbd(0)]),
            volume("web", &[drbd(0), drbd(1)]),
            volume("web", &[mapped("CRYPT-LUKS2-1-pv", &[drbd(0)])]),
            mapped("part1-LVM-a", &[volume("web", &[drbd(0)])]),
            file("gfs2", "/web.img", drbd(0)),
            layer(LayerKind::Loop, &[image]),
        ] {
            assert_eq!(stack(&top).unwrap().exclusive, None, "{top:?}");
        }
    }

    #[test]
    fn what_keeps_its_state_in_one_host_is_not_shared() {
        let device = |name: &str| SingleHostReason::Device { name: name.into() };
        let ext4 = SingleHostReason::FileSystem {
            name: "ext4".into(),
        };
        let real = volume("web-real", &[drbd(0)]);
        for (top, why) in [
            (file("ext4", "/web.img", drbd(0)), ext4.clone()),
            (file("ext4", "/web.img", drbd(2)), ext4),
            (volume("web", &[real]), SingleHostReason::LvmPool),
            (volume("web", &[drbd(2)]), SingleHostReason::OnePrimary),
            (
                volume("web", &[drbd(0), drbd(2)]),
                SingleHostReason::OnePrimary,
            ),
            (volume("web", &[other("md0", &[drbd(0)])]), device("md0")),
            (mapped("", &[drbd(0)]), device("device-mapper")),
            (
                volume("web", &[drbd(0), other("sdc", &[])]),
                SingleHostReason::PartlyOutside,
            ),
        ] {
            assert_eq!(stack(&top).unwrap().exclusive, Some(why), "{top:?}");
        }
    }

    #[test]
    fn a_disk_excludes_what_it_lies_in_and_what_lies_in_it() {
        let configured = [resource("big", 0, true), resource("more", 1, true)];
        let excludes = |used: &Layer, wanted: &Layer, is_first: bool| {
            let user = DiskUser {
                domu: "web".parse().unwrap(),
                extent: used.extent(&configured),
                is_first_disk: is_first,
                is_own_resource: false,
                usage: DiskUse::Running,
            };
            user.blocks_writing_to(&wanted.extent(&configured), is_first)
        };
        let part = |number, of: Layer| layer(LayerKind::Partition { number }, &[of]);
        let web = || volume("web", &[drbd(0)]);
        let real = || volume("web-real", &[drbd(0)]);
        let origin = || volume("web", &[real()]);
        let image = |path| file("ocfs2", path, drbd(0));
        let looped = layer(LayerKind::Loop, &[image("/a")]);
        // Whether they exclude each other as first disks, and as further ones.
        for (one, other, expected) in [
            (web(), web(), [true, false]),
            (web(), origin(), [true, false]),
            (part(1, web()), part(1, origin()), [true, false]),
            (web(), drbd(0), [true, true]),
            (web(), part(1, origin()), [true, true]),
            (image("/a"), looped, [true, true]),
            (web(), drbd(1), [false, false]),
            (web(), volume("mail", &[drbd(0)]), [false, false]),
            (web(), volume("backup", &[real()]), [false, false]),
            (part(1, web()), part(2, web()), [false, false]),
            (part(1, drbd(0)), part(1, drbd(1)), [false, false]),
            (image("/a"), image("/b"), [false, false]),
        ] {
            for (used, wanted) in [(&one, &other), (&other, &one)] {
                let found = [true, false].map(|is_first| excludes(used, wanted, is_first));
                assert_eq!(found, expected, "{used:?} {wanted:?}");
            }
        }
    }

    #[test]
    fn without_a_resource_of_drbd_conf_there_is_no_stack() {
        assert_eq!(stack(&volume("web", &[other("sda", &[])])), None);
        assert_eq!(stack(&volume("web", &[drbd(9)])), None);
    }

    #[test]
    fn the_identity_follows_the_data_and_not_the_numbers_of_a_host() {
        let identity = |top: Layer| stack(&top).unwrap().identity;
        let web = identity(volume("web", &[drbd(0)]));
        assert_ne!(web, identity(volume("mail", &[drbd(0)])));
        assert_ne!(web, identity(volume("web", &[drbd(1)])));
        assert_ne!(
            identity(file("ocfs2", "/a/web.img", drbd(0))),
            identity(file("ocfs2", "/b/web.img", drbd(0)))
        );

        let here = mapped("part1-devnode_147:0_x", &[drbd(0)]);
        let there = mapped("part1-devnode_147:7_x", &[drbd(7)]);
        let there = there.stack(&[resource("big", 7, true)]).unwrap();
        assert_eq!(identity(here), there.identity);
    }
}
