//! The file system that a host's prompt sees: the real one read-only, with the host's own
//! directories in their usual places. It guards against mistakes, not against hostile programs.

use crate::cli::read_only;
use rustix::mount::{self, MountFlags, MountPropagationFlags, UnmountFlags};
use rustix::thread::{CapabilitiesSecureBits, set_capabilities_secure_bits};
use sim::processes::{Folder, Programs};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::{fs, io};

/// A file in the root of every sandbox, with the path of the lab's directory.
pub const MARKER: &str = ".xen-drbd-lab";

/// The directories that are the simulated host's.
const OWN_DIRECTORIES: [&str; 6] = ["etc/xen", "etc/drbd.d", "etc/default", "root", "tmp", "var"];

/// Directories of the host that each boot deletes, which a mount would not survive.
const OWN_LINKS: [&str; 2] = ["run/xen-migrate", "run/xen-drbd-auto"];

/// The only real devices in the sandbox. A read-only mount would not protect a disk.
const DEVICES: [&str; 7] = ["null", "zero", "full", "random", "urandom", "tty", "pts"];

const DEVICE_LINKS: [(&str, &str); 5] = [
    ("fd", "/proc/self/fd"),
    ("stdin", "/proc/self/fd/0"),
    ("stdout", "/proc/self/fd/1"),
    ("stderr", "/proc/self/fd/2"),
    ("ptmx", "pts/ptmx"),
];

/// Builds the sandbox of a host and makes it the root of this process, which must have a mount
/// namespace of its own.
pub fn enter(folder: &Folder, host: &str, programs: &Programs) -> io::Result<()> {
    let root = folder.dir().join("sandbox");
    fs::create_dir_all(&root)?;
    mount::mount("lab", &root, "tmpfs", MountFlags::empty(), c"mode=755")?;
    // The new root lies below a directory that is mounted into it, and must not be copied along.
    mount::mount_change(&root, MountPropagationFlags::UNBINDABLE)?;
    fs::write(root.join(MARKER), folder.dir().as_os_str().as_bytes())?;

    add_real_system(&root)?;
    read_only::mounts_below(&root)?;
    add_host(&root, &folder.root(host))?;
    // These may lie in a directory that the host's own has just hidden.
    bind_at_same_path(&root, folder.dir())?;
    for program in [&programs.lab, &programs.tool] {
        let program = program.canonicalize()?;
        bind_at_same_path(&root, &program)?;
        read_only::mount_at(&root.join(relative(&program)))?;
    }
    read_only::mount_at(&root)?;

    std::env::set_current_dir(&root)?;
    rustix::process::pivot_root(".", ".")?;
    mount::unmount(".", UnmountFlags::DETACH)?;
    // Programs that are started from here get no capabilities, and so cannot undo the mounts.
    let no_root = CapabilitiesSecureBits::NO_ROOT | CapabilitiesSecureBits::NO_ROOT_LOCKED;
    Ok(set_capabilities_secure_bits(no_root)?)
}

/// Mounts the real system, without its devices and without the sockets of its services in `/run`.
fn add_real_system(root: &Path) -> io::Result<()> {
    for directory in ["etc", "dev", "run"].iter().chain(&OWN_DIRECTORIES) {
        fs::create_dir(root.join(directory))?;
    }
    add_missing_entries(root, Path::new("/"))?;
    add_missing_entries(root, Path::new("/etc"))?;
    for name in DEVICES {
        let device = Path::new("/dev").join(name);
        if device.exists() {
            add_entry(root, &device)?;
        }
    }
    for (name, target) in DEVICE_LINKS {
        symlink(target, root.join("dev").join(name))?;
    }
    Ok(())
}

/// Adds those entries of a real directory that the sandbox does not have yet.
fn add_missing_entries(root: &Path, directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let real = entry?.path();
        if !root.join(relative(&real)).exists() {
            add_entry(root, &real)?;
        }
    }
    Ok(())
}

/// Copies a real link, or mounts a real file or directory with all that is mounted below it.
fn add_entry(root: &Path, real: &Path) -> io::Result<()> {
    let place = root.join(relative(real));
    if real.is_symlink() {
        return symlink(fs::read_link(real)?, place);
    }
    create_mount_point(&place, real)?;
    Ok(mount::mount_bind_recursive(real, &place)?)
}

fn add_host(root: &Path, host_root: &Path) -> io::Result<()> {
    for directory in OWN_DIRECTORIES {
        let own = host_root.join(directory);
        fs::create_dir_all(&own)?;
        // A link could lead to a real directory, which would be writable then.
        if own.canonicalize()? != own {
            return Err(io::Error::other(format!("{} is a link", own.display())));
        }
        mount::mount_bind(&own, root.join(directory))?;
    }
    for link in OWN_LINKS {
        symlink(host_root.join(link), root.join(link))?;
    }
    Ok(())
}

fn bind_at_same_path(root: &Path, real: &Path) -> io::Result<()> {
    let place = root.join(relative(real));
    create_mount_point(&place, real)?;
    Ok(mount::mount_bind(real, &place)?)
}

/// Creates an empty directory or file at `place`, whichever `source` is.
fn create_mount_point(place: &Path, source: &Path) -> io::Result<()> {
    if place.exists() {
        return Ok(());
    }
    if source.is_dir() {
        return fs::create_dir_all(place);
    }
    if let Some(parent) = place.parent() {
        fs::create_dir_all(parent)?;
    }
    fs::write(place, "")
}

fn relative(path: &Path) -> &Path {
    path.strip_prefix("/").unwrap_or(path)
}
