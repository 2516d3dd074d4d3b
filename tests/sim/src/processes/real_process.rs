//! Real processes, identified by pid and start time (proc(5)).

use rustix::process::{Pid, Signal};
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::Path;
use std::process::Command;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RealProcess {
    pub pid: u32,
    /// In clock ticks since the boot of this machine.
    pub started: u64,
}

impl RealProcess {
    /// The running process with this pid.
    pub fn of(pid: u32) -> Option<RealProcess> {
        let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat).into_owned();
        let fields: Vec<&str> = stat.rsplit_once(") ")?.1.split_ascii_whitespace().collect();
        // A zombie has ended; its parent has not waited for it yet.
        let living = !matches!(fields.first(), None | Some(&("Z" | "X")));
        living.then_some(RealProcess {
            pid,
            started: fields.get(19)?.parse().ok()?,
        })
    }

    pub fn this() -> Option<RealProcess> {
        RealProcess::of(std::process::id())
    }

    pub fn parent() -> Option<RealProcess> {
        RealProcess::of(std::os::unix::process::parent_id())
    }

    /// Its parent.
    pub fn started_by(self) -> Option<RealProcess> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid)).ok()?;
        let pid = status.lines().find_map(|line| line.strip_prefix("PPid:"))?;
        RealProcess::of(pid.trim().parse().ok()?)
    }

    pub fn lives(self) -> bool {
        RealProcess::of(self.pid) == Some(self)
    }

    pub fn words(self) -> Vec<String> {
        let bytes = fs::read(format!("/proc/{}/cmdline", self.pid)).unwrap_or_default();
        let words = bytes
            .split(|b| *b == 0)
            .map(|word| String::from_utf8_lossy(word).into_owned());
        let mut words: Vec<String> = words.collect();
        words.pop();
        words
    }

    /// The base name of the program as it was called.
    pub fn name(self) -> String {
        let first = self.words().into_iter().next().unwrap_or_default();
        first.rsplit('/').next().unwrap_or_default().to_string()
    }

    pub fn signal(self, signal: Signal) {
        if let Some(pid) =
            Pid::from_raw(self.pid.try_into().unwrap_or_default()).filter(|_| self.lives())
        {
            let _ = rustix::process::kill_process(pid, signal);
        }
    }
}

/// A command that inherits only the standard streams. Otherwise a program of another host, or xend,
/// would hold the lock that `xl` keeps for its caller.
///
/// Without `unsafe`, only a shell can close a file descriptor by number: `sh` up to 9, bash all.
#[expect(clippy::disallowed_methods, reason = "sshd and xend start commands")]
pub(crate) fn without_inherited_files(program: &Path) -> Command {
    let bash = ["/bin/bash", "/usr/bin/bash"]
        .into_iter()
        .find(|path| Path::new(path).is_file());
    let open = fs::read_dir("/proc/self/fd")
        .into_iter()
        .flatten()
        .flatten();
    let open = open.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let last = if bash.is_some() { u32::MAX } else { 9 };
    let closed: String = open
        .filter(|fd| (3..=last).contains(fd))
        .map(|fd| format!(" {fd}>&-"))
        .collect();
    let mut command = Command::new(bash.unwrap_or("/bin/sh"));
    command
        .arg("-c")
        .arg(format!("exec \"$0\" \"$@\"{closed}"))
        .arg(program);
    command
}

/// Ends this process with the signal that ended the simulated one.
pub(crate) fn end_by_signal(signal: i32) -> ! {
    let named = match signal {
        2 => Signal::INT,
        9 => Signal::KILL,
        _ => Signal::TERM,
    };
    let _ = rustix::process::kill_process(rustix::process::getpid(), named);
    std::process::exit(128 + signal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_lives_and_another_of_its_number_would_not_be_it() {
        let this = RealProcess::this().unwrap();
        assert!(this.lives());
        assert!(
            !RealProcess {
                started: this.started + 1,
                ..this
            }
            .lives()
        );
        assert!(!this.words().is_empty());
        assert_eq!(RealProcess::of(u32::MAX), None);
    }
}
