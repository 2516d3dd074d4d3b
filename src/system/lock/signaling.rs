//! Sends a signal to the holder of a lock, or to the programs that it has started.
//!
//! The pid in a lock file may belong to an unrelated process by now. So `/proc` must first show
//! that the process has to do with the lock.

use super::holders::read_holder;
use super::open_if_held;
use crate::system::real::RealSystem;
use crate::system::{LockHolder, LockHolderState, LockSignal, transport};
use rustix::process::{Pid, Signal};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

/// Signals the holder of a lock or its programs. Returns false if there was nobody to signal. See
/// [`System::signal_lock_holder`](crate::system::System::signal_lock_holder).
pub(crate) fn send_signal(real: &RealSystem, name: &str, what: LockSignal) -> io::Result<bool> {
    let Some(file) = open_if_held(real, name)? else {
        return Ok(false);
    };
    let (holder, lock) = (read_holder(&file), file.metadata()?);
    // The programs of a killed holder are no longer its children, so they are found by the lock
    // that they have inherited.
    if what == LockSignal::StopPrograms && holder.state == LockHolderState::Exited {
        return Ok(transport::terminate_matching(|it| {
            process_holds_lock(it.pid, &lock)
        }));
    }
    let pid = checked_pid(&holder, &lock)?;
    let signal = match what {
        LockSignal::Reload => Signal::HUP,
        LockSignal::Stop => Signal::TERM,
        LockSignal::StopPrograms => {
            transport::terminate_matching(|it| it.parent == pid);
            return Ok(true);
        }
    };
    // Zero, or a number that is too large, is no pid.
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    let pid = pid.ok_or_else(|| invalid("the holder's pid is none"))?;
    rustix::process::kill_process(pid, signal)?;
    Ok(true)
}

/// The pid of a lock's holder. A pid is only a number in a file, so it is an error if that process
/// does not have the lock file open.
fn checked_pid(holder: &LockHolder, lock: &fs::Metadata) -> io::Result<u32> {
    let Some(pid) = holder.pid else {
        return Err(invalid("the holder has not written who it is"));
    };
    let mut open_files = fs::read_dir(format!("/proc/{pid}/fd"))?
        .flatten()
        .filter_map(|fd| fs::metadata(fd.path()).ok());
    if open_files.any(|file| is_same_file(&file, lock)) {
        Ok(pid)
    } else {
        Err(invalid(&format!("pid {pid} is another program")))
    }
}

/// Whether a process holds this lock: proc_pid_fdinfo(5). This test is applied to every process,
/// so an open file is not enough here: a process that only waits for the lock has that too.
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
