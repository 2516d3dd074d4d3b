//! Writes the simulated files of `/proc` and `/sys` as real files below each host's root.

use crate::Lab;
use crate::model::lvm::disk_of_group;
use crate::processes::session::put;
use crate::programs::drbd_size::describe_bitmap;
use crate::programs::{net_files, virtual_file};
use rustix::fs::{SeekFrom, seek};
use std::os::unix::fs::{FileExt, symlink};
use std::path::{Path, PathBuf};
use std::{fs, io};

const FILES: [&str; 10] = [
    "/proc/cpuinfo",
    "/proc/meminfo",
    "/proc/drbd",
    "/proc/net/tcp",
    "/sys/module/drbd/version",
    "/proc/sys/kernel/hostname",
    "/proc/sys/kernel/random/boot_id",
    "/sys/hypervisor/version/major",
    "/sys/hypervisor/version/minor",
    "/sys/hypervisor/version/extra",
];

/// Updates them for every host that is on.
pub(crate) fn write(lab: &Lab, dir: &Path) -> io::Result<()> {
    let hosts: Vec<String> = lab.with(|f| {
        f.hosts
            .values()
            .filter(|h| h.powered)
            .map(|h| h.name.clone())
            .collect()
    });
    for host in hosts {
        let root = dir.join("hosts").join(&host).join("root");
        for path in FILES {
            if let Some(text) = virtual_file(lab, &host, path) {
                write_if_changed(&root.join(&path[1..]), &text)?;
            }
        }
        for (path, text) in lab.with(|f| f.size_files(&host)) {
            write_if_changed(&root.join(&path[1..]), &text)?;
        }
        disks_of_groups(lab, &host, &root)?;
        backing_devices(lab, &host, &root)?;
        interfaces(lab, &host, &root)?;
        volumes(lab, &host, &root)?;
        snapshots(lab, &host, &root)?;
    }
    Ok(())
}

/// `disk` makes no volume on a disk whose sector size it cannot read.
fn disks_of_groups(lab: &Lab, host: &str, root: &Path) -> io::Result<()> {
    let sizes = lab.with(|f| Vec::from_iter(f.host(host).groups.iter().map(|it| it.sector_bytes)));
    for (position, bytes) in sizes.into_iter().enumerate() {
        let name = disk_of_group(position);
        let folder = root.join("sys/class/block").join(&name);
        write_if_changed(&root.join("dev").join(&name), "")?;
        write_if_changed(&folder.join("size"), "2048\n")?;
        write_if_changed(
            &folder.join("queue/logical_block_size"),
            &format!("{bytes}\n"),
        )?;
    }
    Ok(())
}

/// The volumes below DRBD, with their superblocks, and the links to them. A device has the number
/// of its volume's uuid, so it keeps its content through a rename.
fn backing_devices(lab: &Lab, host: &str, root: &Path) -> io::Result<()> {
    let (groups, volumes) =
        lab.with(|f| (f.host(host).groups.clone(), f.host(host).volumes.clone()));
    for group in &groups {
        let folder = root.join("dev").join(&group.name);
        fs::create_dir_all(&folder)?;
        let own = volumes
            .iter()
            .filter(|it| it.group == group.name && it.device_bytes == 0);
        let mut links = Vec::new();
        for volume in own {
            let name = format!("dm-{}", volume.uuid);
            let in_sysfs = root.join("sys/class/block").join(&name);
            write_if_changed(&in_sysfs.join("size"), &format!("{}\n", volume.bytes / 512))?;
            let sector_size = format!("{}\n", group.sector_bytes);
            write_if_changed(&in_sysfs.join("queue/logical_block_size"), &sector_size)?;

            let device = sparse_file(&root.join("dev").join(&name), volume.bytes)?;
            let (path, offset) = (volume.path(), volume.bytes - 4096);
            if volume.metadata_end.is_none() {
                note_real_writes(lab, host, &path, &device);
            }
            if let Some(mut block) = lab.with(|f| f.superblock_part(host, &path, offset)) {
                lab.with(|f| describe_bitmap(f, host, &path, &mut block));
                device.write_all_at(&block, offset)?;
            }
            links.push((folder.join(&volume.name), Path::new("..").join(name)));
        }
        for entry in fs::read_dir(&folder)? {
            let link = entry?.path();
            if fs::read_link(&link).is_ok_and(|target| !links.contains(&(link.clone(), target))) {
                fs::remove_file(link)?;
            }
        }
        for (link, target) in links.iter().filter(|(link, _)| !link.exists()) {
            symlink(target, link)?;
        }
    }
    Ok(())
}

/// The real `qemu-img` converts an image into the device's file, which is sparse until then.
fn note_real_writes(lab: &Lab, host: &str, path: &str, device: &fs::File) {
    let mut position = 0;
    while let Ok(start) = seek(device, SeekFrom::Data(position))
        && let Ok(end) = seek(device, SeekFrom::Hole(start))
    {
        lab.with(|f| {
            if let Some(volume) = f.logical_volume(host, path)
                && !volume.is_overwritten(start, end)
            {
                volume.overwritten.push((start, end));
            }
        });
        position = end;
    }
}

/// A rollback reads a snapshot, and like an image it is written to a DRBD device.
fn snapshots(lab: &Lab, host: &str, root: &Path) -> io::Result<()> {
    let devices = lab.with(|f| {
        let volumes = f.host(host).volumes.iter().filter(|it| it.device_bytes > 0);
        let mut devices = Vec::from_iter(volumes.map(|it| (it.path(), it.device_bytes)));
        for resource in f
            .resources
            .iter()
            .filter(|it| f.has_storage && it.stacked.is_empty())
        {
            for volume in resource.volumes_on(host) {
                devices.push((format!("/dev/drbd{}", volume.minor), resource.bytes));
            }
        }
        devices
    });
    for (path, bytes) in devices {
        sparse_file(&root.join(&path[1..]), bytes)?;
    }
    Ok(())
}

/// A file of zeros that takes no room.
fn sparse_file(path: &Path, bytes: u64) -> io::Result<fs::File> {
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    let file = fs::File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    file.set_len(bytes)?;
    Ok(file)
}

/// The devices of the logical volumes that are active, and the links to them.
fn volumes(lab: &Lab, host: &str, root: &Path) -> io::Result<()> {
    let (links, files) = lab.with(|f| {
        let all = f.resources.iter().flat_map(|resource| &resource.stacked);
        let links: Vec<(String, Option<String>)> = all
            .map(|it| (it.path.clone(), f.resolve_stacked(host, &it.path)))
            .collect();
        let files = (!links.is_empty()).then(|| f.block_files(host, None));
        (links, files)
    });
    for (path, text) in files.into_iter().flatten() {
        write_if_changed(&root.join(&path[1..]), &text)?;
    }
    for (path, device) in links {
        let link = root.join(&path[1..]);
        let target = device.as_ref().map(|it| it.replacen("/dev", "..", 1));
        if fs::read_link(&link).ok() == target.as_ref().map(PathBuf::from) {
            continue;
        }
        let _ = fs::remove_file(&link);
        if let (Some(device), Some(target), Some(group)) = (device, target, link.parent()) {
            write_if_changed(&root.join(&device[1..]), "")?;
            fs::create_dir_all(group)?;
            symlink(target, &link)?;
        }
    }
    Ok(())
}

fn write_if_changed(path: &Path, text: &str) -> io::Result<()> {
    if fs::read_to_string(path).is_ok_and(|now| now == text) {
        return Ok(());
    }
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)?;
    }
    put(path, text)
}

fn interfaces(lab: &Lab, host: &str, root: &Path) -> io::Result<()> {
    let files = lab.with(|f| net_files::all(f, host));
    // Every simulated program comes here, and they rarely change. So one file tells what is there.
    let (summary_path, summary) = (
        root.join("sys/class/.net.json"),
        serde_json::to_string(&files)?,
    );
    if fs::read_to_string(&summary_path).is_ok_and(|written| written == summary) {
        return Ok(());
    }
    for (path, text) in files {
        write_if_changed(&root.join(&path[1..]), &text)?;
    }
    for name in remove_what_is_gone(lab, host, root, net_files::FOLDER)? {
        remove_what_is_gone(lab, host, root, &format!("{}/{name}", net_files::FOLDER))?;
    }
    put(&summary_path, &summary)
}

/// Returns the names that are left in the folder.
fn remove_what_is_gone(
    lab: &Lab,
    host: &str,
    root: &Path,
    folder: &str,
) -> io::Result<Vec<String>> {
    let wanted = lab.with(|f| net_files::list(f, host, folder));
    let wanted = wanted.unwrap_or_default();
    for entry in fs::read_dir(root.join(&folder[1..]))? {
        let entry = entry?;
        if wanted.iter().any(|name| entry.file_name() == name.as_str()) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(wanted)
}
