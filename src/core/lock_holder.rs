//! The process that holds a lock, and its purpose.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The process that holds a lock. Peers exchange it as a sentence, as released versions do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Holder {
    /// What the process has written into the lock file: `xen-migrate recover web`.
    pub purpose: String,
    pub pid: Option<u32>,
    pub since: Option<String>,
    pub state: HolderState,
}

/// Whether the process that has taken a lock still runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HolderState {
    /// The process is working or waiting.
    Awake,
    /// The process is suspended until it receives SIGCONT (by SIGSTOP, or Ctrl-Z at a terminal).
    Stopped,
    /// The process has ended, but a program that it started still runs and holds the lock.
    Gone,
    /// The lock could not be read, so it may be held or free.
    Unknown,
}

/// The end of the purpose of a process that evacuates this host for its shutdown. Released versions
/// write it and look for it.
pub(crate) const SHUTDOWN: &str = "for the shutdown of this Dom0";

/// The end of the sentence for [`HolderState::Gone`]. Released versions write it.
const GONE: &str = ", gone); a program it started still runs";

impl Holder {
    /// A holder that runs, and of which only the purpose is known.
    pub fn awake(purpose: impl Into<String>) -> Holder {
        Holder {
            purpose: purpose.into(),
            pid: None,
            since: None,
            state: HolderState::Awake,
        }
    }

    /// Whether the process evacuates this host because the host shuts down.
    pub(crate) fn shuts_down(&self) -> bool {
        self.purpose.ends_with(SHUTDOWN)
    }

    /// Whether `xen-migrate` was killed, and the `xl migrate` that it started continues.
    pub(crate) fn was_killed_while_migrating(&self) -> bool {
        let verbs = ["xen-migrate migrate ", "xen-migrate reverse "];
        self.state == HolderState::Gone && verbs.iter().any(|verb| self.purpose.starts_with(verb))
    }

    /// Whether the process holds the domU's lock while it waits for a peer, which in turn asks this
    /// host for steps. Released versions write the same purposes.
    pub(crate) fn waits_for_peer(&self) -> bool {
        ["xen-migrate reverse ", "xen-migrate recover "]
            .iter()
            .any(|verb| self.purpose.starts_with(verb))
    }
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.purpose)?;
        let Some(pid) = self.pid else { return Ok(()) };
        write!(f, " (pid {pid}")?;
        match self.state {
            HolderState::Gone => return f.write_str(GONE),
            HolderState::Stopped => write!(f, ", stopped, state T")?,
            HolderState::Awake | HolderState::Unknown => {}
        }
        if let Some(since) = &self.since {
            write!(f, ", since {since}")?;
        }
        write!(f, ")")
    }
}

impl From<String> for Holder {
    fn from(text: String) -> Holder {
        let gone = text.strip_suffix(GONE);
        match gone.and_then(|text| text.rsplit_once(" (pid ")) {
            Some((purpose, pid)) => Holder {
                pid: pid.parse().ok(),
                state: HolderState::Gone,
                ..Holder::awake(purpose)
            },
            None => Holder::awake(text),
        }
    }
}

impl From<Holder> for String {
    fn from(holder: Holder) -> String {
        holder.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holder_is_written_as_in_released_versions() {
        let holder = |state| Holder {
            pid: Some(7),
            since: Some("T".into()),
            state,
            ..Holder::awake("xen-migrate recover web")
        };
        for (state, text) in [
            (HolderState::Awake, "(pid 7, since T)"),
            (HolderState::Stopped, "(pid 7, stopped, state T, since T)"),
            (
                HolderState::Gone,
                "(pid 7, gone); a program it started still runs",
            ),
        ] {
            let text = format!("xen-migrate recover web {text}");
            assert_eq!(holder(state).to_string(), text);
            // As a peer sends it.
            let heard = Holder::from(text.clone());
            assert!(heard.waits_for_peer());
            assert_eq!(heard.state == HolderState::Gone, state == HolderState::Gone);
            assert_eq!(heard.to_string(), text);
        }
        assert_eq!(Holder::awake("x").to_string(), "x");
    }
}
