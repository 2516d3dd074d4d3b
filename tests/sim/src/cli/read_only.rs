//! Makes mounts of this mount namespace read-only.

use rustix::io::Errno;
use rustix::mount::{MountFlags, mount_remount};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Makes every mount below a directory read-only, but not the directory's own.
pub fn mounts_below(directory: &Path) -> io::Result<()> {
    for point in mount_points(&fs::read("/proc/self/mountinfo")?) {
        if point == directory || !point.starts_with(directory) {
            continue;
        }
        match remount(&point) {
            // No path leads to this mount: another one hides it, or a directory above it is closed.
            Ok(()) | Err(Errno::NOENT | Errno::INVAL | Errno::ACCESS) => {}
            Err(why) => return Err(failure(&point, why)),
        }
    }
    Ok(())
}

/// Makes one mount read-only.
pub fn mount_at(point: &Path) -> io::Result<()> {
    remount(point).map_err(|why| failure(point, why))
}

/// A user namespace may not clear a restriction that a mount came with, so they are added until
/// Linux agrees. Asking statvfs(2) for them would trigger an automount.
fn remount(point: &Path) -> Result<(), Errno> {
    let flags = MountFlags::BIND | MountFlags::RDONLY | MountFlags::NOSUID;
    let (nodev, noexec) = (MountFlags::NODEV, MountFlags::NOEXEC);
    for more in [MountFlags::empty(), nodev, noexec, nodev | noexec] {
        match mount_remount(point, flags | more, "") {
            Err(Errno::PERM) => {}
            result => return result,
        }
    }
    Err(Errno::PERM)
}

fn failure(point: &Path, why: Errno) -> io::Error {
    io::Error::other(format!("cannot make {} read-only: {why}", point.display()))
}

/// The fifth field of each line of proc_pid_mountinfo(5).
fn mount_points(mountinfo: &[u8]) -> BTreeSet<PathBuf> {
    let mut points = BTreeSet::new();
    for line in mountinfo.split(|byte| *byte == b'\n') {
        if let Some(field) = line.split(|byte| *byte == b' ').nth(4) {
            points.insert(unescaped(field));
        }
    }
    points
}

/// Decodes the octal escapes of a path, such as `\040` for a space.
fn unescaped(mut field: &[u8]) -> PathBuf {
    let mut path = Vec::new();
    loop {
        match field {
            [b'\\', high, middle, low, rest @ ..] => {
                path.push((high & 3) << 6 | (middle & 7) << 3 | (low & 7));
                field = rest;
            }
            [byte, rest @ ..] => {
                path.push(*byte);
                field = rest;
            }
            [] => return OsString::from_vec(path).into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_point_may_have_spaces_and_backslashes() {
        let mountinfo = b"32 2 254:0 / / rw - ext4 /dev/vda rw\n\
                          33 32 0:29 / /a\\040b/c\\134d rw - tmpfs none rw\n";
        let expected = ["/", "/a b/c\\d"].map(PathBuf::from);
        assert_eq!(mount_points(mountinfo), BTreeSet::from(expected));
    }
}
