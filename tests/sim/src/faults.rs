//! Failures and other actions on the simulated hosts, and when they happen.

use crate::model::xen::Stage;
use crate::model::{Millis, Quirk};
use serde::{Deserialize, Serialize};
use std::fmt;

/// When an action happens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum When {
    /// The event with this number, before or after its effect.
    Event(u64, Phase),
    /// The n-th event (from 1) on this host whose text contains these words, counted from now.
    Call {
        host: String,
        /// A part of the event's text, `drbdadm primary web`.
        words: String,
        nth: u32,
        phase: Phase,
    },
    /// A stage of the migration of this guest.
    Stage(String, Stage),
    /// This time on the simulated clock.
    At(Millis),
}

/// Before or after the effect of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The event has had no effect yet.
    Before,
    /// The event has had its effect; its caller does not know yet.
    After,
}

/// A failure, or an action of an operator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// `kill -9` for the process that caused the event (at a stage of a migration: the caller of
    /// xl).
    KillCaller,
    /// `kill -9` for every xen-drbd process on a host.
    KillTools(String),
    /// SIGTERM for every xen-drbd process on a host.
    Terminate(String),
    /// SIGINT (Ctrl-C) for every xen-drbd process on a host.
    Interrupt(String),
    /// `kill -9` for the `xl migrate` of a guest.
    KillSender(String),
    /// `kill -9` for the `xl migrate-receive` of a guest.
    KillReceiver(String),
    /// The ssh process that carries a guest's migration is killed.
    EndTransport(String),
    PowerOff(String),
    Boot(String),
    /// A host loses its power together with its BMC.
    Unplug(String),
    /// Its BMC answers again. The host stays off.
    Plug(String),
    /// The cluster shows a node in this state.
    Node(String, String),
    /// The cluster runs its fence agent: the target, and the host that runs it.
    Fence(String, String),
    /// A new machine with blank disks takes the place of a host.
    Replace(String),
    /// A host gets another ssh host key than the one that the others know.
    NewHostKey(String),
    /// The disk below a resource breaks: host, resource.
    FailDisk(String, String),
    /// DRBD 9: a resync of this resource, from this host to that one, is stuck on the target.
    StuckTarget(String, String, String),
    /// The same, but the source goes on after the target has finished.
    StuckSource(String, String, String),
    /// A blank disk takes its place.
    ReplaceDisk(String, String),
    /// Whether the backing device is absent, as it can be at a boot: host, resource.
    LateDisk(String, String, bool),
    /// A program of the host, such as udev, reads from the resource.
    ReadDisk(String, String),
    /// Writes a file: host, path, text.
    Write(String, String, String),
    /// Another process takes a free lock, and keeps it: host, name, purpose.
    Lock(String, String, String),
    /// The process that has taken a lock ends: host, name.
    Unlock(String, String),
    /// Drops all packets between two hosts, for a time or until [`Action::Mend`].
    Cut(String, String, Option<Millis>),
    /// The same for DRBD's packets only.
    CutDrbd(String, String, Option<Millis>),
    /// The same for ssh only.
    CutSsh(String, String, Option<Millis>),
    /// Restores the network between two hosts.
    Mend(String, String),
    /// An operator runs a command on a host; the result is in [`crate::Lab::ran`].
    Run(String, Vec<String>),
    Arm(Quirk),
    Disarm(Quirk),
    /// The guest ends wherever it runs: `-` power off, `r` reboot, `c` crash.
    GuestEnds(String, char),
    /// The guest reboots wherever it runs, and the toolstack creates its domain anew
    /// (`on_reboot=restart`).
    GuestReboots(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Planned {
    pub when: When,
    pub action: Action,
}

#[derive(Debug)]
pub(crate) struct CurrentEvent<'a> {
    pub number: u64,
    pub host: &'a str,
    pub what: &'a str,
    pub stage: Option<(&'a str, Stage)>,
    pub phase: Phase,
}

impl Planned {
    /// Whether the action happens now. Counts [`When::Call`] down.
    pub(crate) fn is_due(&mut self, now: &CurrentEvent<'_>) -> bool {
        match &mut self.when {
            When::Event(number, phase) => *number == now.number && *phase == now.phase,
            When::Stage(guest, stage) => {
                now.phase == Phase::Before && now.stage == Some((guest.as_str(), *stage))
            }
            When::Call {
                host,
                words,
                nth,
                phase,
            } => {
                if *phase != now.phase
                    || host != now.host
                    || !now.what.contains(words.as_str())
                    || !is_meant(now.what, words)
                {
                    return false;
                }
                *nth = nth.saturating_sub(1);
                *nth == 0
            }
            When::At(_) => false,
        }
    }
}

/// The words `xl create` do not match `xl create -n`, which only reads a config. Likewise
/// for LVM's `--test`.
pub(crate) fn is_meant(command: &str, words: &str) -> bool {
    let only_reads = |text: &str| text.contains(" create -n") || text.contains(" --test");
    !only_reads(command) || only_reads(words)
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Action::Run(host, argv) => write!(f, "{host}# {}", argv.join(" ")),
            other => write!(f, "{other:?}"),
        }
    }
}
