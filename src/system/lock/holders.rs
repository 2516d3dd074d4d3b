//! Finds out who holds a lock: from the text in its file, or else from the kernel.

use super::open_if_held;
use crate::system::real::RealSystem;
use crate::system::transport::Process;
use crate::system::{LockHolder, LockHolderState};
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::MetadataExt;

/// Who holds a lock. `None` if it is free. See
/// [`Look::lock_holder`](crate::system::Look::lock_holder).
pub(crate) fn holder(real: &RealSystem, name: &str) -> Option<LockHolder> {
    match open_if_held(real, name) {
        Ok(file) => file.as_ref().map(read_holder),
        // It is unknown whether the lock is held, so it counts as held.
        Err(why) => Some(LockHolder {
            state: LockHolderState::Unknown,
            ..LockHolder::running(format!("unknown, the lock file cannot be read ({why})"))
        }),
    }
}

/// The holder of a lock that is held, given its file.
pub(super) fn read_holder(file: &File) -> LockHolder {
    let written = holder_by_text(file);
    let has_exited = |holder: &LockHolder| holder.state == LockHolderState::Exited;
    // If the file names no living process, the text may be that of an earlier holder: the present
    // one was stopped before it wrote its own, or `/run` is full. Then the kernel is asked.
    if written.as_ref().is_none_or(has_exited)
        && let Some(holder) = holder_by_kernel(file)
    {
        return holder;
    }
    // A written holder counts even if it has exited: a program that it has started has the lock.
    written.unwrap_or_else(unnamed_holder)
}

/// The process that has written `pid PID PURPOSE since TIME` into the file. It may have exited.
fn holder_by_text(file: &File) -> Option<LockHolder> {
    let mut text = String::new();
    file.take(4096).read_to_string(&mut text).ok()?;
    let (pid, purpose, since) = parse_holder(&text)?;
    Some(LockHolder {
        purpose: purpose.to_string(),
        pid: Some(pid),
        since: Some(since.to_string()),
        state: process_state(pid),
    })
}

/// The process that has taken the lock according to the kernel, unless it has exited.
fn holder_by_kernel(file: &File) -> Option<LockHolder> {
    let pid = pid_in_proc_locks(file).filter(|pid| !has_exited(*pid))?;
    Some(LockHolder {
        pid: Some(pid),
        state: process_state(pid),
        ..unnamed_holder()
    })
}

fn unnamed_holder() -> LockHolder {
    LockHolder::running("somebody who has not written who it is")
}

/// The pid that `/proc/locks` has for a lock file. A line of it is
/// `1: FLOCK  ADVISORY  WRITE 1234 fd:01:5678 0 EOF`, with the device in hexadecimal; see
/// proc_locks(5).
fn pid_in_proc_locks(lock: &File) -> Option<u32> {
    let lock = lock.metadata().ok()?;
    let (major, minor) = (rustix::fs::major(lock.dev()), rustix::fs::minor(lock.dev()));
    let wanted = format!("{major:02x}:{minor:02x}:{}", lock.ino());
    let locks = fs::read_to_string("/proc/locks").ok()?;
    locks.lines().find_map(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [_, "FLOCK", _, "WRITE", pid, file_id, ..] = words[..] else {
            return None;
        };
        pid.parse().ok().filter(|_| file_id == wanted)
    })
}

/// Splits the text of a lock file into the pid, the purpose and the time.
fn parse_holder(text: &str) -> Option<(u32, &str, &str)> {
    // The end of an older, longer text may follow on the next line.
    let (pid, rest) = text.lines().next()?.strip_prefix("pid ")?.split_once(' ')?;
    let (purpose, since) = rest.rsplit_once(" since ")?;
    Some((pid.parse().ok()?, purpose, since))
}

pub(crate) fn has_exited(pid: u32) -> bool {
    process_state(pid) == LockHolderState::Exited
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
