//! Locks: flock(2) on files in `/run/xen-migrate`.
//!
//! The files are never deleted: a lock on a deleted file excludes nobody. A lock belongs to the
//! open file, not to a process, and is released when the last descriptor is closed. A child may
//! have one ([`Call::inherited_lock`](crate::system::Call::inherited_lock)), so after a crash the
//! lock is held as long as that child runs. There is no `LOCK_UN` here: it would release the
//! child's lock as well.
//!
//! The *holder* writes `pid PID PURPOSE since TIME` into the file. [`take`] takes a lock,
//! [`holder`] tells who has it, and [`send_signal`] signals that process or its programs.

mod holders;
mod signaling;

pub(crate) use holders::{has_exited, holder};
pub(crate) use signaling::send_signal;

use super::Look;
use crate::system::files::{self, FileInFolder};
use crate::system::real::{RealSystem, steady_now};
use crate::system::{Call, LockError, LockGuard};
use fs2::FileExt;
use holders::read_holder;
use rustix::fs::OFlags;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

/// The lock that the daemon of `xen-drbd-auto` holds as long as it runs.
pub(crate) const DAEMON_LOCK: &str = "xen-drbd-auto-daemon";

/// The time between two attempts to take a lock.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The locks that this process holds, to hand them to children.
#[derive(Default)]
pub(crate) struct Locks {
    /// The open lock files by name. They are weak, so that dropping the guard closes the file.
    held: Mutex<BTreeMap<String, Weak<File>>>,
}

impl Locks {
    /// Duplicates the descriptors of the locks that a program is to inherit. The caller must drop
    /// them as soon as the program has been started.
    ///
    /// The program gets the lock that the call names. A program that changes something gets all
    /// others too: if this process is killed, the next holder must not inspect the host before the
    /// change is done. The exception is [`DAEMON_LOCK`], which only tells that the daemon runs.
    pub(crate) fn descriptors_for(&self, call: &Call) -> io::Result<Vec<OwnedFd>> {
        let held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        let wanted = call.inherited_lock.as_ref();
        if let Some(name) = wanted
            && held.get(name).is_none_or(|file| file.strong_count() == 0)
        {
            let why = format!("the lock {name} is not ours to hand on");
            return Err(io::Error::new(ErrorKind::NotFound, why));
        }
        let is_inherited = |name| wanted == Some(name) || (call.is_change && name != DAEMON_LOCK);
        let inherited = held.iter().filter(|(name, _)| is_inherited(name));
        let files = inherited.filter_map(|(_, file)| file.upgrade());
        // dup(2) is called directly, because the copies that std makes have CLOEXEC.
        files.map(|file| Ok(rustix::io::dup(&file)?)).collect()
    }

    fn add(&self, name: &str, file: &Arc<File>) {
        let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        held.retain(|_, file| file.strong_count() > 0);
        held.insert(name.to_string(), Arc::downgrade(file));
    }
}

/// The lock is held as long as its file is open.
impl LockGuard for Arc<File> {}

/// Takes a lock, or tells who holds it. See [`System::lock`].
pub(crate) fn take(
    real: &RealSystem,
    name: &str,
    purpose: &str,
) -> Result<Box<dyn LockGuard>, LockError> {
    let location = FileInFolder::creating_folder(real, &lock_path(name)?)?;
    let mut file = location.open(OFlags::RDWR | OFlags::CREATE)?;
    // Retry for a moment: a process that only asks who holds the lock takes it briefly too.
    let until = steady_now() + real.timeouts.lock;
    while !is_granted(FileExt::try_lock_exclusive(&file))? {
        if steady_now() >= until {
            return Err(LockError::Held(read_holder(&file)));
        }
        real.signals.wait(RETRY_INTERVAL);
    }
    let purpose = purpose.replace(char::is_control, " ");
    let since = humantime::format_rfc3339_seconds(real.now());
    let text = format!("pid {} {purpose} since {since}\n", process::id());
    // The old text is cut only after the new one was written over it, so that the file names this
    // process even if it is stopped in between. On a full disk the lock is held all the same, and
    // others do not see the purpose.
    if file.write_all(text.as_bytes()).is_ok() {
        let _ = file.set_len(text.len() as u64);
    }
    let file = Arc::new(file);
    real.locks.add(name, &file);
    Ok(Box::new(file))
}

/// The file of a lock, if the lock is held.
fn open_if_held(real: &RealSystem, name: &str) -> io::Result<Option<File>> {
    let opened = FileInFolder::new(real, &lock_path(name)?)
        .and_then(|location| location.open(OFlags::RDONLY));
    match opened {
        // A shared lock, so that two processes that ask do not see each other. If it is granted,
        // closing the file releases it at once.
        Ok(file) => {
            let is_free = is_granted(FileExt::try_lock_shared(&file))?;
            Ok(if is_free { None } else { Some(file) })
        }
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}

fn lock_path(name: &str) -> io::Result<PathBuf> {
    let name = files::checked_file_name(name)?;
    Ok(PathBuf::from(format!("/run/xen-migrate/{name}.lock")))
}

/// Whether an attempt has got the lock. False: somebody else holds it. Any other error stays one.
fn is_granted(tried: io::Result<()>) -> io::Result<bool> {
    match tried {
        Ok(()) => Ok(true),
        Err(e) if e.raw_os_error() == fs2::lock_contended_error().raw_os_error() => Ok(false),
        Err(e) => Err(e),
    }
}
