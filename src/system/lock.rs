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

use crate::system::files::{self, FileInFolder};
use crate::system::real::{RealSystem, now};
use crate::system::transport::{self, Process};
use crate::system::{Call, LockError, LockGuard, LockHolder, LockHolderState, LockSignal, System};
use fs2::FileExt;
use rustix::fs::OFlags;
use rustix::process::{Pid, Signal};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

/// The locks that this process holds, to hand them to children.
#[derive(Default)]
pub(crate) struct Locks {
    held: Mutex<BTreeMap<String, Weak<File>>>,
}

impl Locks {
    /// Duplicates the descriptors of the locks that a program is to inherit. They must be dropped
    /// as soon as it has been started. The program gets the lock that the call names. If it changes
    /// something, it gets all others too, except [`DAEMON_LOCK`], which tells that the daemon runs.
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

/// The lock that the daemon of `xen-drbd-auto` holds as long as it runs.
pub(crate) const DAEMON_LOCK: &str = "xen-drbd-auto-daemon";

/// The time between two attempts to take a lock.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Takes a lock, or tells who holds it. See [`System::lock`].
pub(crate) fn take(
    real: &RealSystem,
    name: &str,
    purpose: &str,
) -> Result<Box<dyn LockGuard>, LockError> {
    let location = FileInFolder::creating_folder(real, &lock_path(name)?)?;
    let mut file = location.open(OFlags::RDWR | OFlags::CREATE)?;
    // Retry for a moment: a process that only asks who holds the lock takes it briefly too.
    let until = now() + real.timeouts.lock;
    while !is_granted(FileExt::try_lock_exclusive(&file))? {
        if now() >= until {
            return Err(LockError::Held(read_holder(&mut file)));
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

/// Who holds a lock. `None` if it is free. See [`System::lock_holder`].
pub(crate) fn holder(real: &RealSystem, name: &str) -> Option<LockHolder> {
    match open_if_held(real, name) {
        Ok(file) => file.map(|mut file| read_holder(&mut file)),
        // It is unknown whether the lock is held, so it counts as held.
        Err(why) => Some(LockHolder {
            state: LockHolderState::Unknown,
            ..LockHolder::running(format!("unknown, the lock file cannot be read ({why})"))
        }),
    }
}

/// The pid of a lock's holder. A pid is only a number in a file, so it is an error if that process
/// does not have the lock file open.
fn holder_pid(real: &RealSystem, name: &str) -> io::Result<Option<u32>> {
    let Some(mut file) = open_if_held(real, name)? else {
        return Ok(None);
    };
    let Some(pid) = read_holder(&mut file).pid else {
        return Err(invalid("the holder has not written who it is"));
    };
    let lock = file.metadata()?;
    let mut open_files = fs::read_dir(format!("/proc/{pid}/fd"))?
        .flatten()
        .filter_map(|fd| fs::metadata(fd.path()).ok());
    if open_files.any(|file| is_same_file(&file, &lock)) {
        Ok(Some(pid))
    } else {
        Err(invalid(&format!("pid {pid} is another program")))
    }
}

/// Whether a process holds this lock, and does not merely have its file open: proc_pid_fdinfo(5).
fn process_holds_lock(pid: u32, lock: &fs::Metadata) -> bool {
    let Ok(descriptors) = fs::read_dir(format!("/proc/{pid}/fdinfo")) else {
        return false;
    };
    for descriptor in descriptors.flatten() {
        let info = fs::read_to_string(descriptor.path()).unwrap_or_default();
        if !info
            .lines()
            .any(|line| line.starts_with("lock:") && line.contains(" WRITE "))
        {
            continue;
        }
        let path = PathBuf::from(format!("/proc/{pid}/fd")).join(descriptor.file_name());
        if fs::metadata(path).is_ok_and(|file| is_same_file(&file, lock)) {
            return true;
        }
    }
    false
}

fn is_same_file(one: &fs::Metadata, other: &fs::Metadata) -> bool {
    (one.dev(), one.ino()) == (other.dev(), other.ino())
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

/// Signals the holder of a lock or its programs. Returns false if there was nobody to signal. See
/// [`System::signal_lock_holder`].
pub(crate) fn send_signal(real: &RealSystem, name: &str, what: LockSignal) -> io::Result<bool> {
    // The programs of a killed holder are no longer its children, so they are found by the lock
    // that they have inherited.
    if what == LockSignal::StopPrograms
        && let Some(mut file) = open_if_held(real, name)?
        && read_holder(&mut file).state == LockHolderState::Exited
    {
        let lock = file.metadata()?;
        return Ok(transport::terminate_matching(|pid| {
            process_holds_lock(pid, &lock)
        }));
    }
    let Some(pid) = holder_pid(real, name)? else {
        return Ok(false);
    };
    let signal = match what {
        LockSignal::Reload => Signal::HUP,
        LockSignal::Stop => Signal::TERM,
        LockSignal::StopPrograms => {
            transport::terminate_children(pid);
            return Ok(true);
        }
    };
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    let pid = pid.ok_or_else(|| invalid("the holder's pid is none"))?;
    rustix::process::kill_process(pid, signal)?;
    Ok(true)
}

fn lock_path(name: &str) -> io::Result<PathBuf> {
    let name = files::checked_file_name(name)?;
    Ok(PathBuf::from(format!("/run/xen-migrate/{name}.lock")))
}

/// Whether the lock was taken; an error says neither yes nor no.
fn is_granted(tried: io::Result<()>) -> io::Result<bool> {
    match tried {
        Ok(()) => Ok(true),
        Err(e) if e.raw_os_error() == fs2::lock_contended_error().raw_os_error() => Ok(false),
        Err(e) => Err(e),
    }
}

/// The holder of a lock, as it has written it into the file: `pid PID PURPOSE since TIME`.
fn read_holder(file: &mut File) -> LockHolder {
    let mut text = String::new();
    let read = Read::by_ref(file).take(4096).read_to_string(&mut text);
    let parsed = read.ok().and_then(|_| parse_holder(&text));
    let written = parsed.map(|(pid, purpose, since)| LockHolder {
        pid: Some(pid),
        since: Some(since.to_string()),
        state: process_state(pid),
        ..LockHolder::running(purpose)
    });
    // If the file names no living process, the text may be that of an earlier holder: the present
    // one was stopped before it wrote its own, or `/run` is full. Then the kernel is asked.
    let is_gone = |holder: &LockHolder| holder.state == LockHolderState::Exited;
    let unnamed = LockHolder::running("somebody who has not written who it is");
    if written.as_ref().is_none_or(is_gone)
        && let Some(pid) = pid_in_proc_locks(file)
        && process_state(pid) != LockHolderState::Exited
    {
        return LockHolder {
            pid: Some(pid),
            state: process_state(pid),
            ..unnamed
        };
    }
    written.unwrap_or(unnamed)
}

/// Which process took a lock according to the kernel, for a holder that could not write its pid
/// because `/run` was full. proc_locks(5): `1: FLOCK  ADVISORY  WRITE 1234 fd:01:5678 0 EOF`, with
/// the device in hexadecimal.
fn pid_in_proc_locks(lock: &File) -> Option<u32> {
    let lock = lock.metadata().ok()?;
    let (major, minor) = (rustix::fs::major(lock.dev()), rustix::fs::minor(lock.dev()));
    let locks = fs::read_to_string("/proc/locks").ok()?;
    locks.lines().find_map(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [_, "FLOCK", _, "WRITE", pid, file_id, ..] = words[..] else {
            return None;
        };
        // `file_id` is `MAJOR:MINOR:INODE`.
        let mut parts = file_id.split(':');
        let mut next_number = |radix| u64::from_str_radix(parts.next()?, radix).ok();
        let is_same = next_number(16)? == u64::from(major)
            && next_number(16)? == u64::from(minor)
            && next_number(10)? == lock.ino();
        if is_same { pid.parse().ok() } else { None }
    })
}

/// Splits the text of a lock file into the pid, the purpose and the time.
fn parse_holder(text: &str) -> Option<(u32, &str, &str)> {
    // The end of an older, longer text may follow on the next line.
    let (pid, rest) = text.lines().next()?.strip_prefix("pid ")?.split_once(' ')?;
    let (purpose, since) = rest.rsplit_once(" since ")?;
    Some((pid.parse().ok()?, purpose, since))
}

/// The state of the process that has taken a lock. A zombie holds no lock any more. A stopped
/// process (SIGSTOP, or Ctrl-Z at a terminal) keeps its lock, and does nothing until it gets
/// SIGCONT.
fn process_state(pid: u32) -> LockHolderState {
    match Process::read(pid).map(|process| process.state) {
        None | Some('Z' | 'X') => LockHolderState::Exited,
        Some('T') => LockHolderState::Suspended,
        Some(_) => LockHolderState::Running,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_holder_wrote_is_read_back() {
        assert_eq!(
            parse_holder("pid 12 xen-migrate migrate web since 2026-01-01T00:00:00Z\n"),
            Some((12, "xen-migrate migrate web", "2026-01-01T00:00:00Z"))
        );
        let over_an_older_one = "pid 12 xen-migrate where since 2026-01-01T00:00:00Z\npid 9 x since 2025-01-01T00:00:00Z\n";
        assert_eq!(
            parse_holder(over_an_older_one),
            Some((12, "xen-migrate where", "2026-01-01T00:00:00Z"))
        );
        for bad in [
            "",
            "pid",
            "pid 12",
            "pid x migrate since now",
            "12 migrate since now",
        ] {
            assert_eq!(parse_holder(bad), None, "{bad:?}");
        }
    }
}
