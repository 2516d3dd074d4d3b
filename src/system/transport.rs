//! Finds the transport of a watched program, the child that its bytes go through, in `/proc`
//! (proc(5)).
//!
//! `xl migrate` runs `sh -c "exec ssh HOST xl migrate-receive"` (`xl_migrate.c`), one process whose
//! name becomes `ssh`, or [`SENDER_PROCESS_NAME`] if the stream passes through this program. It has
//! other children at the same time: `libxl-save-helper`, and hotplug scripts at the end.
//!
//! A program is *watched* while `System::watch` runs it. Its transport shows how far a migration
//! has come, and ending the transport cancels the migration. The functions that read `/proc` and
//! signal processes also serve other callers.

use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal};
use std::ffi::CStr;
use std::fs;

/// The name that this program takes when it runs between xl and its ssh. It is not `xen-migrate`,
/// so that `killall xen-migrate` does not cut the stream. That signal then reaches only the
/// migrating command, which decides whether it is safe to cancel.
pub(crate) const SENDER_PROCESS_NAME: &CStr = c"xen-drbd-send";

/// The transport of one watched program, once it has been found.
pub(crate) struct Transport {
    /// The pid of the program.
    program: u32,
    found: Option<Process>,
}

impl Transport {
    pub(crate) fn of(program: u32) -> Transport {
        Transport {
            program,
            found: None,
        }
    }

    /// Looks for the child with the name of a transport, or else for the eldest child: with `xl -s`
    /// in the domU's entry, the transport can be any program.
    ///
    /// Once a child is found, only one with the name of a transport replaces it. After the memory
    /// has been copied, a new child may be a hotplug script that releases the disks.
    pub(crate) fn find_process(&mut self) {
        if !self.found.as_ref().is_some_and(Process::is_transport) {
            let new = pick_transport(children(self.program));
            if self.found.is_none() || new.as_ref().is_some_and(Process::is_transport) {
                self.found = new;
            }
        }
    }

    /// How many bytes the transport has read so far. Nearly all come from the watched program, and
    /// a few are the peer's answers.
    /// `None`: there is no transport, or the kernel does not count (`CONFIG_TASK_IO_ACCOUNTING`).
    pub(crate) fn bytes_read(&self) -> Option<u64> {
        let transport = self.found.as_ref().filter(|found| found.still_exists())?;
        let text = fs::read_to_string(format!("/proc/{}/io", transport.pid)).ok()?;
        text.lines()
            .find_map(|line| line.strip_prefix("rchar: "))?
            .trim()
            .parse()
            .ok()
    }

    pub(crate) fn was_found(&self) -> bool {
        self.found.is_some()
    }

    pub(crate) fn send_signal(&self, signal: Signal) {
        if let Some(transport) = &self.found {
            transport.send_signal(signal);
        }
    }
}

/// Sends SIGTERM to every process that passes the test. False if there is none.
pub(crate) fn terminate_matching(is_wanted: impl Fn(&Process) -> bool) -> bool {
    let mut wanted = processes();
    wanted.retain(is_wanted);
    for process in &wanted {
        process.send_signal(Signal::TERM);
    }
    !wanted.is_empty()
}

/// One line of `/proc/PID/stat`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) pid: u32,
    /// The name of the program: up to 15 characters, which may be spaces and brackets.
    pub(crate) name: String,
    /// The state letter: `R`, `S`, `T`, `Z`…
    pub(crate) state: char,
    pub(crate) parent: u32,
    /// When it was started, in clock ticks since the boot. Two processes with the same pid differ
    /// in that.
    pub(crate) started: u64,
}

impl Process {
    pub(crate) fn read(pid: u32) -> Option<Process> {
        let line = fs::read(format!("/proc/{pid}/stat")).ok()?;
        // The name need not be UTF-8.
        Process::parse(&String::from_utf8_lossy(&line))
    }

    /// Parses a line as in proc(5): `pid (comm) state ppid …`, where `starttime` is the 22nd field.
    /// The name ends at the last bracket.
    pub(crate) fn parse(line: &str) -> Option<Process> {
        let (pid, rest) = line.split_once(" (")?;
        let (name, rest) = rest.rsplit_once(") ")?;
        let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
        // proc(5) numbers the fields from 1, and `fields` begins with the third.
        let field = |number: usize| fields.get(number - 3);
        Some(Process {
            pid: pid.parse().ok()?,
            name: name.to_string(),
            state: field(3)?.chars().next()?,
            parent: field(4)?.parse().ok()?,
            started: field(22)?.parse().ok()?,
        })
    }

    fn is_transport(&self) -> bool {
        self.name == "ssh" || self.name.as_bytes() == SENDER_PROCESS_NAME.to_bytes()
    }

    /// Whether the process still runs, and has the same parent.
    fn still_exists(&self) -> bool {
        Process::read(self.pid)
            .is_some_and(|now| now.parent == self.parent && now.started == self.started)
    }

    /// Sends a signal, if the process is still there.
    fn send_signal(&self, signal: Signal) {
        let Some(pid) = self.pid.try_into().ok().and_then(Pid::from_raw) else {
            return;
        };
        // With a pidfd (Linux 5.3) the signal reaches exactly the process that was checked. Without
        // one, it reaches another only if the pid is used again between the check and the kill.
        match rustix::process::pidfd_open(pid, PidfdFlags::empty()) {
            Ok(pidfd) if self.still_exists() => {
                let _ = rustix::process::pidfd_send_signal(pidfd, signal);
            }
            Err(Errno::NOSYS) if self.still_exists() => {
                let _ = rustix::process::kill_process(pid, signal);
            }
            _ => {}
        }
    }
}

/// The children of a process, zombies included. This reads all of `/proc`, because not every kernel
/// has `/proc/PID/task/TID/children`, and that file can miss a child while another one ends.
fn children(parent: u32) -> Vec<Process> {
    // This saves reading `/proc` for a program such as the ssh of `reverse`, which is watched every
    // second on a host that is busy receiving.
    if is_childless(parent) {
        return Vec::new();
    }
    let mut children = processes();
    children.retain(|process| process.parent == parent);
    children
}

/// Whether the kernel says that a process has no children. Its list skips a child only after it has
/// shown another, so an empty one can be trusted.
fn is_childless(pid: u32) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else {
        return false;
    };
    let mut lists = threads.map(|thread| fs::read(thread?.path().join("children")));
    lists.all(|list| list.is_ok_and(|list| list.is_empty()))
}

fn processes() -> Vec<Process> {
    let Ok(entries) = fs::read_dir("/proc") else {
        return Vec::new();
    };
    let pids = entries
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter_map(Process::read).collect()
}

/// The child with the name of a transport, or else the one that was started first and can be one.
fn pick_transport(children: Vec<Process>) -> Option<Process> {
    // `libxl-save-helper` is never the transport. The kernel cuts its name after 15 characters.
    let children = children.into_iter();
    let children = children.filter(|child| child.name != "libxl-save-help");
    children.min_by_key(|child| (!child.is_transport(), child.started, child.pid))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_with_brackets_do_not_move_the_fields() {
        let fields = "S 4 12 12 0 -1 4194560 107 0 0 0 0 0 0 0 20 0 1 0 4711 2617344 132";
        let process = |name: &str| Process {
            pid: 12,
            name: name.to_string(),
            state: 'S',
            parent: 4,
            started: 4711,
        };
        for name in ["ssh", "a b", ") S 1 (", "((", "x) R 1"] {
            assert_eq!(
                Process::parse(&format!("12 ({name}) {fields}")),
                Some(process(name)),
                "{name}"
            );
        }
        for bad in [
            "",
            "12",
            "12 (ssh)",
            "12 (ssh) S",
            "12 (ssh) S 4 12",
            "x (ssh) S 4",
        ] {
            assert_eq!(Process::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn the_eldest_is_no_save_helper() {
        let child = |pid, name: &str, started| Process {
            pid,
            name: name.to_string(),
            state: 'S',
            parent: 1,
            started,
        };
        let mut children = vec![
            child(9, "block", 30),
            child(8, "libxl-save-help", 10),
            child(7, "rsh", 20),
            child(6, "block", 20),
        ];
        let pid = |children: &[Process]| pick_transport(children.to_vec()).map(|child| child.pid);
        assert_eq!(pid(&children), Some(6));
        assert_eq!(pid(&children[1..2]), None);
        children.push(child(10, "ssh", 40));
        assert_eq!(pid(&children), Some(10));
        children[4].name = SENDER_PROCESS_NAME.to_string_lossy().into_owned();
        assert_eq!(pid(&children), Some(10));
    }
}
