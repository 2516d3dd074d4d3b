//! Reads and replaces files with the care that root needs: symbolic links are not followed where
//! this program writes, and nothing endless is read.
//!
//! Errors of the kernel are passed on (`ENOSPC`, `EROFS`, `EACCES`…) without the path, which the
//! caller knows.

use crate::system::FileAccess;
use crate::system::real::RealSystem;
use rustix::fs::{AtFlags, FallocateFlags, FileType, Gid, MemfdFlags, Mode, OFlags, Stat, Uid};
use rustix::io::Errno;
use std::ffi::{OsStr, OsString};
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt};
use std::path::Path;
use std::process;
use std::sync::atomic::{AtomicU32, Ordering};

/// The size of the largest file that is read. Configs, tables and `/proc` files have a few KiB.
pub(crate) const MAX_FILE_SIZE: u64 = 8 * 1024 * 1024;

const IS_LINK: &str =
    "a symbolic link stands in its place, and is not followed: put a plain file there";
const NOT_REGULAR: &str = "something that is no plain file stands in its place";

/// Reads a whole file. Symbolic links are followed: `/etc/xen/drbd-auto/web.cfg` may be one. Only
/// regular files are read, because a fifo could block and `/dev/zero` never ends.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    // Without NONBLOCK, opening a fifo would wait for a writer.
    let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NONBLOCK | OFlags::NOCTTY;
    let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
    if !file.metadata()?.is_file() {
        return Err(refused("not a plain file, not read"));
    }
    read_limited(file, MAX_FILE_SIZE)
}

/// Reads to the end. More than `limit` bytes are an error.
pub(crate) fn read_limited(source: impl Read, limit: u64) -> io::Result<Vec<u8>> {
    // Most files fit, and then take one read instead of several small ones.
    let mut bytes = Vec::with_capacity(4096);
    source.take(limit + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > limit {
        return Err(io::Error::new(
            ErrorKind::FileTooLarge,
            format!("larger than {} MiB, not read", limit / 1024 / 1024),
        ));
    }
    Ok(bytes)
}

/// A file without a name that holds these bytes. Unlike a pipe, it needs no writer that waits.
pub(crate) fn memfd_with(bytes: &[u8]) -> io::Result<File> {
    let file = File::from(rustix::fs::memfd_create("input", MemfdFlags::CLOEXEC)?);
    file.write_all_at(bytes, 0)?;
    Ok(file)
}

/// The path without symbolic links. `root` is a folder that stands for `/`, as in tests. It is
/// taken off the front of the result.
pub(crate) fn resolve(path: &Path, root: Option<&Path>) -> io::Result<String> {
    let mut path = fs::canonicalize(path)?;
    if let Some(root) = root
        && let Ok(inside) = path.strip_prefix(fs::canonicalize(root)?)
    {
        path = Path::new("/").join(inside);
    }
    Ok(path.to_string_lossy().into_owned())
}

/// A file's permissions, and whether its owner is somebody other than root and this user.
pub(crate) fn access(path: &Path) -> io::Result<FileAccess> {
    let file = fs::metadata(path)?;
    let own_uid = rustix::process::geteuid().as_raw();
    Ok(FileAccess {
        mode: file.mode() & 0o7777,
        has_foreign_owner: file.uid() != 0 && file.uid() != own_uid,
    })
}

/// Lists a folder. A name that is not UTF-8 gets replacement characters. So it is not hidden, and
/// reading the file fails with an error.
pub(crate) fn list(folder: &Path) -> io::Result<Vec<String>> {
    let mut names = fs::read_dir(folder)?
        .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
        .collect::<io::Result<Vec<_>>>()?;
    names.sort_unstable();
    Ok(names)
}

/// A file, given by its open folder and its name. Because the folder stays open, nobody can
/// exchange it between a check and a write.
pub(crate) struct FileInFolder {
    folder: OwnedFd,
    name: OsString,
}

impl FileInFolder {
    /// Opens the folder of a path. Below `/run` and `/var` the folder must not be a symbolic link.
    /// Elsewhere the operator may have made it one.
    pub(crate) fn new(real: &RealSystem, path: &Path) -> io::Result<FileInFolder> {
        let real_path = real.below_root(path);
        let (Some(parent), Some(name)) = (real_path.parent(), real_path.file_name()) else {
            return Err(refused("not the path of a file"));
        };
        let is_program_folder = is_program_folder(path);
        let mut flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        flags.set(OFlags::NOFOLLOW, is_program_folder);
        let folder = rustix::fs::open(parent, flags, Mode::empty()).map_err(|why| match why {
            // For a link, Linux returns ENOTDIR if DIRECTORY is set with NOFOLLOW; POSIX has ELOOP.
            Errno::NOTDIR | Errno::LOOP if is_program_folder => {
                refused("its folder is a symbolic link or no folder, not followed")
            }
            other => other.into(),
        })?;
        Ok(FileInFolder {
            folder,
            name: name.to_owned(),
        })
    }

    /// Like `new`, but creates a missing folder (mode 0700) below `/run` and `/var`.
    pub(crate) fn creating_folder(real: &RealSystem, path: &Path) -> io::Result<FileInFolder> {
        if is_program_folder(path)
            && let Some(parent) = real.below_root(path).parent()
        {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(parent)?;
        }
        FileInFolder::new(real, path)
    }

    /// The file's metadata, if it exists. Anything but a regular file is an error, because this
    /// program cannot have created it.
    fn stat(&self) -> io::Result<Option<Stat>> {
        let stat = match rustix::fs::statat(&self.folder, &self.name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(stat) => stat,
            Err(Errno::NOENT) => return Ok(None),
            Err(why) => return Err(why.into()),
        };
        match FileType::from_raw_mode(stat.st_mode) {
            FileType::RegularFile => Ok(Some(stat)),
            FileType::Symlink => Err(refused(IS_LINK)),
            _ => Err(refused(NOT_REGULAR)),
        }
    }

    /// Opens the file. It is an error if it is not a regular file.
    pub(crate) fn open(&self, flags: OFlags) -> io::Result<File> {
        self.open_as(&self.name, flags)
    }

    fn open_as(&self, name: &OsStr, flags: OFlags) -> io::Result<File> {
        let flags = flags | OFlags::NOFOLLOW | OFlags::CLOEXEC | OFlags::NONBLOCK | OFlags::NOCTTY;
        let file = match rustix::fs::openat(&self.folder, name, flags, Mode::from(0o600)) {
            Ok(fd) => File::from(fd),
            Err(Errno::LOOP) => return Err(refused(IS_LINK)),
            Err(why) => return Err(why.into()),
        };
        if !file.metadata()?.is_file() {
            return Err(refused(NOT_REGULAR));
        }
        Ok(file)
    }

    /// Creates an empty file (mode 0600). An old one is deleted, so a process that still writes to
    /// it does not write to the new one.
    pub(crate) fn recreate(&self) -> io::Result<File> {
        self.remove()?;
        self.create(&self.name)
    }

    /// Deletes the file, if it exists. It is an error if it is not a regular file.
    pub(crate) fn remove(&self) -> io::Result<()> {
        if self.stat()?.is_some() {
            rustix::fs::unlinkat(&self.folder, &self.name, AtFlags::empty())?;
        }
        Ok(())
    }

    /// Creates a file. It is an error if the file exists.
    fn create(&self, name: &OsStr) -> io::Result<File> {
        let flags = OFlags::RDWR | OFlags::APPEND | OFlags::CREATE | OFlags::EXCL;
        self.open_as(name, flags)
    }
}

/// Replaces the text of a file. A crash at any time leaves either the old text or the new one.
pub(crate) fn replace(file: &FileInFolder, text: &[u8]) -> io::Result<()> {
    let folder = &file.folder;
    let old = file.stat()?;
    let new_name = temporary_name(&file.name);
    // One may be left by a dead process with the same pid, or put there by somebody else.
    let _ = rustix::fs::unlinkat(folder, &new_name, AtFlags::empty());
    let new = file.create(&new_name)?;
    let written = write(&new, text, old.as_ref())
        .and_then(|()| Ok(rustix::fs::renameat(folder, &new_name, folder, &file.name)?));
    if let Err(why) = written {
        let _ = rustix::fs::unlinkat(folder, &new_name, AtFlags::empty());
        return Err(why);
    }
    match rustix::fs::fsync(folder) {
        // fsync(2): some file systems cannot sync a folder.
        Ok(()) | Err(Errno::INVAL) => Ok(()),
        Err(why) => Err(why.into()),
    }
}

/// See [`crate::system::System::overwrite`].
pub(crate) fn overwrite(file: &FileInFolder, text: &[u8]) -> io::Result<()> {
    const SPARE_ROOM: u64 = 256 * 1024;
    let is_too_large = |old: Stat| old.st_size as u64 > MAX_FILE_SIZE;
    if file.stat()?.is_none_or(is_too_large) {
        replace(file, text)?;
    }
    let file = file.open(OFlags::WRONLY)?;
    // A disk that is full already has the room of the last time.
    let room = 2 * text.len() as u64 + SPARE_ROOM;
    let _ = rustix::fs::fallocate(&file, FallocateFlags::KEEP_SIZE, 0, room);

    // The file grows before its text is touched, so that a lack of room leaves the old one.
    let length = file.metadata()?.len() as usize;
    let growth = vec![b'\n'; text.len().saturating_sub(length)];
    file.write_all_at(&growth, length as u64)?;
    // Truncating it would give up the reserved room.
    let mut padded = text.to_vec();
    padded.resize(length.max(text.len()), b'\n');
    file.write_all_at(&padded, 0)?;
    file.sync_data()
}

/// Writes and syncs the text. The file gets the mode and owner of the old one that it will replace.
fn write(mut file: &File, text: &[u8], old: Option<&Stat>) -> io::Result<()> {
    file.write_all(text)?;
    if let Some(old) = old {
        // Only root can change the owner. For any other user this fails, and the file stays theirs.
        let (uid, gid) = (Uid::from_raw(old.st_uid), Gid::from_raw(old.st_gid));
        let _ = rustix::fs::fchown(file, Some(uid), Some(gid));
        rustix::fs::fchmod(file, Mode::from(old.st_mode & 0o777))?;
    }
    file.sync_all()
}

/// The name of the new file until it replaces the old one. Each writer has its own.
fn temporary_name(name: &OsStr) -> OsString {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    let mut new_name = OsString::from(".");
    new_name.push(name);
    new_name.push(format!(".{}-{count}.new", process::id()));
    new_name
}

/// Whether a path is below `/run` or `/var`. Those folders belong to programs, and those in `/etc`
/// to the operator.
fn is_program_folder(path: &Path) -> bool {
    ["/run", "/var"].iter().any(|top| path.starts_with(top))
}

/// The error for a file that this program refuses. Its kind `InvalidInput` tells it from the errors
/// of the kernel.
pub(super) fn refused(why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, why)
}

/// Refuses a name that could lead to another folder.
pub(crate) fn checked_file_name(name: &str) -> io::Result<&str> {
    let plain = !name.is_empty()
        && !name.starts_with('.')
        && !name.as_bytes().iter().any(|&b| b == b'/' || b == 0);
    if plain {
        Ok(name)
    } else {
        Err(refused("not a name for a file"))
    }
}
