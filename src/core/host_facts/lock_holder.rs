//! Describes the process that holds a lock, and its purpose. A command that finds a domU locked
//! names the holder, and some decisions depend on what the holder is doing.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The process that holds a lock. Peers exchange it as a sentence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct LockHolder {
    /// What the process has written into the lock file: `xen-migrate recover web`.
    pub purpose: String,
    pub pid: Option<u32>,
    /// When it took the lock, as the lock file has it: `2026-01-01T03:00:00Z`.
    pub since: Option<String>,
    pub state: LockHolderState,
}

/// Whether the process that has taken a lock still runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockHolderState {
    /// The process is working or waiting.
    Running,
    /// The process is suspended until it receives SIGCONT (by SIGSTOP, or Ctrl-Z at a terminal).
    Suspended,
    /// The process has ended, but a program that it started still runs and holds the lock.
    Exited,
    /// The lock could not be read, so it may be held or free.
    Unknown,
}

/// The end of the purpose of a process that evacuates this host for its shutdown. Peers look for it.
pub(crate) const SHUTDOWN_PURPOSE_SUFFIX: &str = "for the shutdown of this Dom0";

/// The end of the sentence for [`LockHolderState::Exited`].
const EXITED_SUFFIX: &str = ", gone); a program it started still runs";

impl LockHolder {
    /// A holder that runs, and of which only the purpose is known.
    pub fn running(purpose: impl Into<String>) -> LockHolder {
        LockHolder {
            purpose: purpose.into(),
            pid: None,
            since: None,
            state: LockHolderState::Running,
        }
    }

    /// Whether the process evacuates this host because the host shuts down. This is for a lock of
    /// this host: in the sentence of a peer, the pid follows the purpose.
    pub(crate) fn evacuates_for_shutdown(&self) -> bool {
        self.purpose.ends_with(SHUTDOWN_PURPOSE_SUFFIX)
    }

    /// Whether `xen-migrate` was killed, and the `xl migrate` that it started continues.
    pub(crate) fn was_killed_while_migrating(&self) -> bool {
        let verbs = ["xen-migrate migrate ", "xen-migrate reverse "];
        self.state == LockHolderState::Exited
            && verbs.iter().any(|verb| self.purpose.starts_with(verb))
    }

    /// Whether it is a `recover` that is at work, and will end by itself.
    pub(crate) fn is_recovering(&self) -> bool {
        self.state == LockHolderState::Running && self.purpose.starts_with("xen-migrate recover ")
    }

    pub(crate) fn is_restart(&self) -> bool {
        self.purpose.starts_with("xen-migrate restart ")
    }

    /// Whether the process is a `reverse` or a `recover`. These hold the domU's lock while a peer
    /// works for them, so the lock must not keep out that peer's requests.
    pub(crate) fn waits_for_peer(&self) -> bool {
        ["xen-migrate reverse ", "xen-migrate recover "]
            .iter()
            .any(|verb| self.purpose.starts_with(verb))
    }
}

impl fmt::Display for LockHolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.purpose)?;
        let Some(pid) = self.pid else { return Ok(()) };
        write!(f, " (pid {pid}")?;
        match self.state {
            LockHolderState::Exited => return f.write_str(EXITED_SUFFIX),
            LockHolderState::Suspended => write!(f, ", stopped, state T")?,
            LockHolderState::Running | LockHolderState::Unknown => {}
        }
        if let Some(since) = &self.since {
            write!(f, ", since {since}")?;
        }
        write!(f, ")")
    }
}

/// Reads the sentence of a peer. Only that of an exited holder is taken apart. Any other becomes
/// the purpose as a whole, with its pid and time, and so is printed as it came.
impl From<String> for LockHolder {
    fn from(text: String) -> LockHolder {
        let without_suffix = text.strip_suffix(EXITED_SUFFIX);
        match without_suffix.and_then(|text| text.rsplit_once(" (pid ")) {
            Some((purpose, pid)) => LockHolder {
                pid: pid.parse().ok(),
                state: LockHolderState::Exited,
                ..LockHolder::running(purpose)
            },
            None => LockHolder::running(text),
        }
    }
}

impl From<LockHolder> for String {
    fn from(holder: LockHolder) -> String {
        holder.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holder_is_written_as_in_released_versions() {
        let holder = |state| LockHolder {
            pid: Some(7),
            since: Some("T".into()),
            state,
            ..LockHolder::running("xen-migrate recover web")
        };
        for (state, text) in [
            (LockHolderState::Running, "(pid 7, since T)"),
            (
                LockHolderState::Suspended,
                "(pid 7, stopped, state T, since T)",
            ),
            (
                LockHolderState::Exited,
                "(pid 7, gone); a program it started still runs",
            ),
        ] {
            let text = format!("xen-migrate recover web {text}");
            assert_eq!(holder(state).to_string(), text);
            // As a peer sends it.
            let heard = LockHolder::from(text.clone());
            assert!(heard.waits_for_peer());
            assert_eq!(
                heard.state == LockHolderState::Exited,
                state == LockHolderState::Exited
            );
            assert_eq!(heard.to_string(), text);
        }
        assert_eq!(LockHolder::running("x").to_string(), "x");
    }
}
