//! Finds what a domU's disk is made of, by sysfs and the table of mounts. No program is run for it.
//!
//! The result is a tree of [`Layer`]s, which ends at DRBD or at a device with nothing below it. For
//! example, `/dev/vg0/web` may be a device of device-mapper, on a partition, on `drbd1`. An image
//! is a file, with the device of its file system below it. [`layers_below`] builds that tree.
//!
//! A disk that is missing, as when its volume group is not active, has no layers. For such a disk,
//! [`may_contain_disk`] looks for the signatures of LVM and of cluster file systems below DRBD.

use crate::core::storage::{Layer, LayerKind};
use crate::system::Look;
use std::io;
use std::path::Path;
use std::str::FromStr;

const BLOCK: &str = "/sys/class/block";

/// How many layers are followed; real stacks have less than half as many. Without a limit, a loop
/// device whose image was replaced could lead in a circle. The parameter `depth` of a function is
/// the number of layers above the one that it builds.
const MAX_DEPTH: usize = 16;

/// An offset, and the bytes that are expected there.
type Signature<'a> = (u64, &'a [u8]);

/// Where `mkswap` puts its signature, with pages of 4 KiB.
const SWAP: Signature<'_> = (4086, b"SWAPSPACE2");

/// What `mkfs.ocfs2` and `mkfs.gfs2` write by default.
const CLUSTER_FILE_SYSTEMS: [Signature<'_>; 2] = [(8192, b"OCFSV2"), (65536, b"\x01\x16\x19\x70")];

/// What `pvcreate` writes by default.
const LVM_LABEL: Signature<'_> = (512, b"LABELONE");

/// Where LVM's metadata area begins. The metadata in it is a text.
const LVM_METADATA: u64 = 4096;

/// Where the header of that area says at which offset in the area the current text begins.
const LVM_TEXT_OFFSET: u64 = LVM_METADATA + 40;

/// The layers below a path. It is an error only if the path itself cannot be resolved. If something
/// further down cannot be read, that branch of the tree just ends there.
pub(super) fn layers_below(system: &dyn Look, path: &str) -> io::Result<Layer> {
    layer_at_path(system, path, 0)
}

/// Like `layers_below`, but without touching a file system that may never answer: one on the
/// network, or one on the DRBD devices whose minors are in `suspended`. On such a file system, the
/// links in the path are not resolved.
pub(super) fn layers_below_without_blocking(
    system: &dyn Look,
    path: &str,
    suspended: &[u32],
) -> io::Result<Layer> {
    if !path.starts_with("/dev/") {
        let as_written = file_layer(system, path, 0);
        if as_written.is_on_network() || suspended.iter().any(|minor| as_written.has_minor(*minor))
        {
            return Ok(as_written);
        }
    }
    layers_below(system, path)
}

/// The path of a volume that exists in the volume group of the missing disk `path`. `None` for an
/// image: the files beside it tell nothing, because they may lie in a mount point on which nothing
/// is mounted.
pub(super) fn other_volume_in_group(system: &dyn Look, path: &str) -> Option<String> {
    let (folder, name) = path.strip_prefix("/dev/")?.split_once('/')?;
    let mut names = system.list(&Path::new("/dev").join(folder)).ok()?;
    match folder {
        // `/dev/disk/by-…` is no volume group.
        "disk" => return None,
        "mapper" => {
            let group = mapped_group(name)?;
            names.retain(|other| mapped_group(other).as_ref() == Some(&group));
        }
        _ => {}
    }
    Some(format!("/dev/{folder}/{}", names.into_iter().min()?))
}

/// The volume group in the name of a mapping. In `/dev/mapper`, one hyphen ends the name of the
/// group, and two stand for a hyphen in it. Such a pair becomes `/`, which no file name contains,
/// so that it is not taken for the end. The result keeps that `/`.
fn mapped_group(name: &str) -> Option<String> {
    let name = name.replace("--", "/");
    Some(name.split_once('-')?.0.to_string())
}

/// Whether the tools of a cluster file system are installed. Without them this host has none that
/// could be mounted later.
pub(super) fn has_cluster_tools(system: &dyn Look) -> bool {
    let tools = ["/sbin/fsck.ocfs2", "/sbin/fsck.gfs2"];
    tools.iter().any(|it| system.access(Path::new(it)).is_ok())
}

/// Whether a volume on this DRBD device is active, or a file system on it is mounted.
pub(super) fn has_active_volume_or_mount(system: &dyn Look, minor: u32) -> bool {
    is_held_or_mounted(system, &format!("drbd{minor}"))
}

fn is_held_or_mounted(system: &dyn Look, name: &str) -> bool {
    let is_on_it = |mount: &Mount| {
        let device = mount.device().and_then(|path| device_at(system, path));
        device.as_deref() == Some(name)
    };
    !holders(system, name).is_empty() || mounts(system).iter().any(is_on_it)
}

/// Whether this host may write to the block device, or to one of its partitions. A peer can write
/// to a device on DRBD at any time.
pub(crate) fn is_claimed(system: &dyn Look, path: &str) -> bool {
    let Some(name) = device_at(system, path) else {
        return true;
    };
    let mut parts = entries(system, &name);
    parts.retain(|entry| entry.starts_with(&name));
    parts.push(name);
    lies_on_drbd(system, path) || parts.iter().any(|it| is_held_or_mounted(system, it))
}

/// The uuid and the name of each logical volume that is active on this DRBD device.
pub(super) fn logical_volumes_on(system: &dyn Look, minor: u32) -> Vec<(String, String)> {
    let mut volumes = Vec::new();
    for holder in holders(system, &format!("drbd{minor}")) {
        if let Some(uuid) = device_layer(system, &holder, 0).lvm_uuid() {
            let name = attribute(system, &holder, "dm/name");
            volumes.push((uuid.to_string(), name.unwrap_or(holder)));
        }
    }
    volumes
}

/// The kernel's names of the devices that lie directly on this one.
fn holders(system: &dyn Look, name: &str) -> Vec<String> {
    entries(system, &format!("{name}/holders"))
}

/// The names in a folder below [`BLOCK`].
fn entries(system: &dyn Look, folder: &str) -> Vec<String> {
    let path = Path::new(BLOCK).join(folder);
    system.list(&path).unwrap_or_default()
}

/// Whether a domU's disk `path` may lie on the DRBD device whose lower disk is `lower`. The lower
/// disk is read, because that is possible in any role. For a logical volume it must hold that
/// volume's group, and for an image any cluster file system.
pub(super) fn may_contain_disk(system: &dyn Look, lower: &str, path: &str) -> bool {
    // It is no path if drbd.conf has `disk none`.
    if !lower.starts_with('/') {
        return false;
    }
    let below_dev = path.strip_prefix("/dev/");
    let Some((folder, name)) = below_dev.and_then(|rest| rest.split_once('/')) else {
        // The disk is taken for an image.
        let mut signatures = CLUSTER_FILE_SYSTEMS.into_iter();
        return signatures.any(|signature| has_signature(system, lower, signature));
    };
    let group = match folder {
        "mapper" => mapped_group(name).unwrap_or_default().replace('/', "-"),
        group => group.to_string(),
    };
    has_signature(system, lower, LVM_LABEL) && has_volume_group(system, lower, &group)
}

/// Whether LVM's metadata on this disk is that of the group. Its text begins with the group's name.
fn has_volume_group(system: &dyn Look, lower: &str, group: &str) -> bool {
    let offset = system.read_part(Path::new(lower), LVM_TEXT_OFFSET, 8);
    let Some(offset) = offset.ok().and_then(|bytes| bytes.try_into().ok()) else {
        return false;
    };
    let text_start = LVM_METADATA.saturating_add(u64::from_le_bytes(offset));
    let beginning = format!("{group} {{");
    has_signature(system, lower, (text_start, beginning.as_bytes()))
}

/// The logical sector size of a block device, in bytes.
pub(crate) fn sector_size(system: &dyn Look, path: &str) -> Option<u32> {
    let mut name = device_at(system, path)?;
    if attribute(system, &name, "partition").is_some() {
        name = whole_device(system, &name)?;
    }
    number(system, &name, "queue/logical_block_size")
}

/// Whether a device zeroes blocks without being sent the zeros.
pub(crate) fn can_write_zeroes(system: &dyn Look, path: &str) -> bool {
    let limit_of = |name: String| attribute(system, &name, "queue/write_zeroes_max_bytes");
    let limit = device_at(system, path).and_then(limit_of);
    limit.is_some_and(|bytes| bytes != "0")
}

/// The size of a device, in sectors of 512 bytes.
pub(crate) fn sectors_of(system: &dyn Look, path: &str) -> Option<u64> {
    number(system, &device_at(system, path)?, "size")
}

/// How many sectors were written to a device since it appeared.
pub(crate) fn written_sectors(system: &dyn Look, path: &str) -> Option<u64> {
    let counters = attribute(system, &device_at(system, path)?, "stat")?;
    counters.split_whitespace().nth(6)?.parse().ok()
}

pub(crate) fn lies_on_drbd(system: &dyn Look, path: &str) -> bool {
    layers_below(system, path).is_ok_and(|layer| layer.has_drbd())
}

pub(super) fn is_swap(system: &dyn Look, path: &str) -> bool {
    has_signature(system, path, SWAP)
}

fn has_signature(system: &dyn Look, path: &str, (offset, signature): Signature<'_>) -> bool {
    let found = system.read_part(Path::new(path), offset, signature.len());
    found.is_ok_and(|bytes| bytes == signature)
}

fn layer_at_path(system: &dyn Look, path: &str, depth: usize) -> io::Result<Layer> {
    let path = system.resolve(Path::new(path))?;
    if depth > MAX_DEPTH {
        return Ok(unknown_layer(&path));
    }
    Ok(match device_name(system, &path) {
        Some(name) => device_layer(system, &name, depth),
        None => file_layer(system, &path, depth),
    })
}

/// The kernel's name for the device to which a path leads.
fn device_at(system: &dyn Look, path: &str) -> Option<String> {
    device_name(system, &system.resolve(Path::new(path)).ok()?)
}

/// The same for a `path` that has no links in it.
fn device_name(system: &dyn Look, path: &str) -> Option<String> {
    let name = path.strip_prefix("/dev/")?;
    // Without udev, LVM makes a device of its own there instead of a link.
    if let Some(mapped) = name.strip_prefix("mapper/") {
        let mut names = system.list(Path::new(BLOCK)).ok()?.into_iter();
        return names.find(|name| attribute(system, name, "dm/name").as_deref() == Some(mapped));
    }
    // sysfs writes `cciss/c0d0` as `cciss!c0d0`.
    let name = name.replace('/', "!");
    attribute(system, &name, "size").map(|_| name)
}

/// The layer of a block device, with all layers below it.
fn device_layer(system: &dyn Look, name: &str, depth: usize) -> Layer {
    let sectors = number(system, name, "size");
    let (kind, lower) = if let Some(minor) = drbd_minor(name) {
        (LayerKind::Drbd { minor }, Vec::new())
    } else if let Some(number) = number(system, name, "partition") {
        let whole = whole_device(system, name).map(|name| device_layer(system, &name, depth + 1));
        (LayerKind::Partition { number }, Vec::from_iter(whole))
    } else if let Some(image) = attribute(system, name, "loop/backing_file") {
        let image = layer_at_path(system, &image, depth + 1).ok();
        (LayerKind::Loop, Vec::from_iter(image))
    } else {
        let kind = match attribute(system, name, "dm/uuid") {
            Some(uuid) => LayerKind::Mapped {
                uuid,
                name: attribute(system, name, "dm/name").unwrap_or_default(),
            },
            None => LayerKind::Other(name.to_string()),
        };
        let slaves = entries(system, &format!("{name}/slaves")).into_iter();
        let lower = slaves.map(|name| device_layer(system, &name, depth + 1));
        (kind, lower.collect())
    };
    Layer {
        kind,
        sectors,
        lower,
    }
}

fn drbd_minor(name: &str) -> Option<u32> {
    name.strip_prefix("drbd")?.parse().ok()
}

/// The device that a partition belongs to. In sysfs, the partition is a folder of it.
fn whole_device(system: &dyn Look, partition: &str) -> Option<String> {
    let folder = system.resolve(&Path::new(BLOCK).join(partition)).ok()?;
    let whole = Path::new(&folder).parent()?.file_name()?;
    Some(whole.to_string_lossy().into_owned())
}

/// The text of a block device's file in sysfs, such as `size` or `dm/name`.
fn attribute(system: &dyn Look, device: &str, name: &str) -> Option<String> {
    let path = format!("{BLOCK}/{device}/{name}");
    let text = system.read_text(&path).ok()?;
    Some(text.trim_end_matches('\n').to_string())
}

fn number<N: FromStr>(system: &dyn Look, device: &str, name: &str) -> Option<N> {
    attribute(system, device, name)?.parse().ok()
}

fn mounts(system: &dyn Look) -> Vec<Mount> {
    let table = system.read_text_or_empty("/proc/self/mountinfo");
    table.lines().filter_map(Mount::of_line).collect()
}

/// The layer of a file, with the device of its file system below it.
fn file_layer(system: &dyn Look, path: &str, depth: usize) -> Layer {
    let mounts = mounts(system);
    let Some(mount) = mount_of(&mounts, Path::new(path)) else {
        return unknown_layer(path);
    };
    let inside = Path::new(path).strip_prefix(&mount.mount_point);
    let inside = inside.unwrap_or(Path::new(path));
    let lower = mount
        .device()
        .and_then(|device| layer_at_path(system, device, depth + 1).ok());
    let path_in_file_system = Path::new(&mount.root).join(inside);
    Layer {
        kind: LayerKind::File {
            file_system: mount.file_system.clone(),
            path: path_in_file_system.to_string_lossy().into_owned(),
        },
        sectors: None,
        lower: Vec::from_iter(lower),
    }
}

/// The mount that has this path. Follows the path from the root, as the kernel does. The order of
/// the table does not tell which mount hides another.
fn mount_of<'m>(mounts: &'m [Mount], path: &Path) -> Option<&'m Mount> {
    let mut mount = mounts.iter().find(|mount| mount.mount_point == "/")?;
    // Each step goes one mount deeper, so there are at most as many steps as mounts.
    for _ in mounts {
        let children = mounts.iter().filter(|child| {
            child.parent == mount.id && child.id != mount.id && path.starts_with(&child.mount_point)
        });
        // Of several mounts along the path, the kernel reaches the one nearest to the root first.
        match children.min_by_key(|child| child.mount_point.len()) {
            Some(child) => mount = child,
            None => break,
        }
    }
    Some(mount)
}

fn unknown_layer(path: &str) -> Layer {
    Layer {
        kind: LayerKind::Other(path.to_string()),
        sectors: None,
        lower: Vec::new(),
    }
}

/// A line of `/proc/self/mountinfo`; see proc_pid_mountinfo(5).
struct Mount {
    id: u64,
    parent: u64,
    /// The folder of the file system that is mounted: `/`, unless it is a bind mount.
    root: String,
    mount_point: String,
    file_system: String,
    source: String,
}

impl Mount {
    /// The path of the mounted device. `None` for a file system without one, such as NFS.
    fn device(&self) -> Option<&str> {
        self.source
            .starts_with("/dev/")
            .then_some(self.source.as_str())
    }

    /// Parses `ID PARENT MAJOR:MINOR ROOT MOUNT_POINT … - FILE_SYSTEM SOURCE …`.
    fn of_line(line: &str) -> Option<Mount> {
        let (before, after) = line.split_once(" - ")?;
        let (mut before, mut after) = (before.split(' '), after.split(' '));
        Some(Mount {
            id: before.next()?.parse().ok()?,
            parent: before.next()?.parse().ok()?,
            root: unescaped(before.nth(1)?),
            mount_point: unescaped(before.next()?),
            file_system: after.next()?.to_string(),
            source: unescaped(after.next()?),
        })
    }
}

/// Undoes the octal escapes of mountinfo.
fn unescaped(field: &str) -> String {
    field
        .replace("\\040", " ")
        .replace("\\011", "\t")
        .replace("\\012", "\n")
        .replace("\\134", "\\")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::real::RealSystem;
    use std::fs;
    use std::os::unix::fs::symlink;
    use tempfile::TempDir;

    const MOUNTS: &str = "\
31 22 147:0 /guests /srv rw,relatime shared:9 - ocfs2 /dev/drbd0 rw,heartbeat=local
22 1 254:0 / / rw,relatime shared:1 - ext4 /dev/vda rw
30 22 147:1 / /srv/old rw - ext4 /dev/drbd1 rw
32 31 147:1 / /srv/my\\040images rw - xfs /dev/drbd1 rw
33 22 0:51 / /nas rw - nfs4 nas:/images rw
";

    fn write(root: &TempDir, path: &str, content: impl AsRef<[u8]>) {
        let path = root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    fn host() -> (TempDir, RealSystem) {
        let root = tempfile::tempdir().unwrap();
        let put = |path: &str, text: &str| write(&root, path, text);
        let link = |path: &str, target: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            symlink(target, path).unwrap();
        };
        for folder in ["vda", "drbd0", "drbd1", "dm-3", "loop0", "loop0/loop0p2"] {
            let name = folder.rsplit('/').next().unwrap();
            put(&format!("dev/{name}"), "");
            put(&format!("sys/devices/{folder}/size"), "2048\n");
            let target = format!("../../devices/{folder}");
            link(&format!("sys/class/block/{name}"), &target);
        }
        put("sys/devices/dm-3/dm/uuid", "LVM-abc\n");
        put("sys/devices/dm-3/dm/name", "guests-web\n");
        link("sys/devices/dm-3/slaves/drbd0", "../../drbd0");
        put("sys/devices/loop0/loop/backing_file", "/srv/web.img\n");
        put("sys/devices/loop0/loop0p2/partition", "2\n");
        link("dev/guests/web", "../dm-3");
        link("dev/own", "drbd1");
        put("dev/mapper/guests-web", "");
        for image in ["srv/web.img", "srv/old/a", "srv/my images/a", "srvx/a"] {
            put(image, "");
        }
        put("proc/self/mountinfo", MOUNTS);
        let system = RealSystem::new(Some(root.path().to_path_buf()));
        (root, system)
    }

    fn describe(layer: &Layer) -> String {
        let own = match &layer.kind {
            LayerKind::Drbd { minor } => format!("drbd {minor}"),
            LayerKind::Mapped { uuid, .. } => uuid.clone(),
            LayerKind::Partition { number } => format!("partition {number}"),
            LayerKind::Loop => "loop".to_string(),
            LayerKind::File { file_system, path } => format!("{file_system} {path}"),
            LayerKind::Other(name) => name.clone(),
        };
        let lower = layer
            .lower
            .iter()
            .map(|layer| format!(" < {}", describe(layer)));
        own + &lower.collect::<String>()
    }

    #[test]
    fn links_partitions_mappings_loops_and_mounts_are_followed() {
        let (_root, system) = host();
        for (path, layers) in [
            ("/dev/own", "drbd 1"),
            ("/dev/guests/web", "LVM-abc < drbd 0"),
            ("/dev/mapper/guests-web", "LVM-abc < drbd 0"),
            ("/srv/web.img", "ocfs2 /guests/web.img < drbd 0"),
            ("/srv/old/a", "ocfs2 /guests/old/a < drbd 0"),
            ("/srv/my images/a", "xfs /a < drbd 1"),
            ("/srvx/a", "ext4 /srvx/a < vda"),
            (
                "/dev/loop0p2",
                "partition 2 < loop < ocfs2 /guests/web.img < drbd 0",
            ),
        ] {
            assert_eq!(describe(&layers_below(&system, path).unwrap()), layers);
        }
        let missing = layers_below(&system, "/dev/guests/mail").unwrap_err();
        assert_eq!(missing.kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn a_file_system_that_may_hang_is_not_touched() {
        let (_root, system) = host();
        // Only reading the file system could tell that these do not exist.
        let found = |path, suspended| layers_below_without_blocking(&system, path, suspended).ok();
        assert!(found("/nas/none.img", &[]).unwrap().is_on_network());
        assert!(found("/srv/none.img", &[0]).unwrap().has_drbd());
        assert_eq!(found("/srv/none.img", &[1]), None);
    }

    #[test]
    fn a_loop_device_on_itself_comes_to_an_end() {
        let (root, system) = host();
        write(&root, "sys/devices/loop0/loop/backing_file", "/dev/loop0\n");
        assert!(!layers_below(&system, "/dev/loop0").unwrap().has_drbd());
    }

    #[test]
    fn a_device_is_built_on_by_a_holder_or_a_mount() {
        let (root, system) = host();
        assert!(has_active_volume_or_mount(&system, 1));
        write(&root, "proc/self/mountinfo", "");
        fs::create_dir_all(root.path().join("sys/devices/drbd0/holders/dm-3")).unwrap();
        fs::create_dir_all(root.path().join("sys/devices/drbd1/holders")).unwrap();
        assert!(has_active_volume_or_mount(&system, 0));
        assert!(!has_active_volume_or_mount(&system, 1));
    }

    #[test]
    fn a_partition_has_the_sectors_of_its_disk() {
        let (root, system) = host();
        write(
            &root,
            "sys/devices/loop0/queue/logical_block_size",
            "4096\n",
        );
        assert_eq!(sector_size(&system, "/dev/loop0p2"), Some(4096));
        assert_eq!(sector_size(&system, "/dev/vda"), None);
    }

    #[test]
    fn swap_space_is_known_by_its_signature() {
        let (root, system) = host();
        assert!(!is_swap(&system, "/srv/web.img"));
        let bytes = [&[0; 4086][..], b"SWAPSPACE2", &[0; 100]].concat();
        write(&root, "srv/web.img", bytes);
        assert!(is_swap(&system, "/srv/web.img"));
        assert!(!is_swap(&system, "/srv"));
    }

    #[test]
    fn a_device_is_claimed_by_a_holder_of_its_partition() {
        let root = tempfile::tempdir().unwrap();
        let system = RealSystem::new(Some(root.path().to_path_buf()));
        let add = |name: &str| write(&root, name, "8\n");
        add("dev/zd0");
        add("sys/class/block/zd0/size");
        add("sys/class/block/zd0/zd0p1/size");
        assert!(!is_claimed(&system, "/dev/zd0"));
        add("sys/class/block/zd0p1/holders/dm-7");
        assert!(is_claimed(&system, "/dev/zd0"));
    }
}
