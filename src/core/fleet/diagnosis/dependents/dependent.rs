//! A domU that depends on this host: what it needs, how certain that is, and how it is reported.

use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::msg;

/// A domU on another host that needs this one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Dependent {
    /// The domU; or the resource, if no config names it.
    pub name: String,
    /// Where it runs.
    pub host: String,
    pub need: Dependency,
    pub certainty: Certainty,
    /// For each third host that cannot stand in for this one, why not.
    pub(super) unavailable_thirds: Vec<Note>,
}

/// What a domU on another host needs this one for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dependency {
    OnlyDisk,
    /// The domU needs the disk here until the one on its own host has been filled.
    Resync,
    Quorum,
    /// The domU's host cannot be seen, over DRBD or ssh.
    Unknown,
}

/// Whether a dependency is certain, or else why it is in doubt. The most certain comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Certainty {
    Certain,
    /// It turns on a host with a disk that could not be inspected. Either a third host could stand
    /// in, but there is no key to ask whether it stays up. Or a host is up, and it is unknown
    /// whether the domU runs there.
    HostNotInspected,
    /// A tiebreaker could stand in, but there is no key to ask whether it stays up.
    TiebreakerNotInspected,
    /// The domU may run on a host of which nothing shows that it is up.
    HostMayBeDown,
}

impl Dependent {
    /// Whether the dependency is certain enough that this host must stay up for it.
    pub(crate) fn keeps_host_up(&self) -> bool {
        match self.certainty {
            Certainty::Certain | Certainty::HostNotInspected => true,
            // A tiebreaker need not be a Dom0, so it is normal that it cannot be asked.
            Certainty::TiebreakerNotInspected => false,
            // The domU's host may be dead.
            Certainty::HostMayBeDown => false,
        }
    }

    /// What the domU needs this host for, with advice.
    pub(crate) fn note(&self) -> Note {
        let host = &self.host;
        let mut what = match self.need {
            Dependency::Unknown => msg!(
                "may need this host: {} is not connected, and cannot be asked",
                host
            ),
            _ if self.certainty != Certainty::Certain => {
                msg!("runs on {}, and may need this host", host)
            }
            Dependency::OnlyDisk => msg!(
                "runs on {}, and needs this host for its only good disk",
                host
            ),
            Dependency::Resync => msg!(
                "runs on {}, and needs this host until its resync has finished",
                host
            ),
            Dependency::Quorum => msg!("runs on {}, and needs this host for its quorum", host),
        };
        let mut advice = Vec::new();
        for third in &self.unavailable_thirds {
            what += msg!("; {}", third.what);
            advice.extend(third.advice.clone());
        }
        if advice.is_empty() {
            advice.push(OwnCommand::StatusOfFleet.as_see());
        }
        Note::new(what, advice)
    }
}
