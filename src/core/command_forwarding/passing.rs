//! Decides whether a command for a domU acts on this host, or is passed to another.
//!
//! What a command can do here, it does here. That is decided first, by this host alone, so the
//! usual command asks no other host for it.

use super::{CommandIntent, right_host_for};

use crate::core::fleet::model::{DiskOnHost, Domu, DomuOnHost, Fleet};
use crate::core::report::names::HostName;
use crate::core::stored::state_file::{MigrationState, StateEntry};

/// A command about named domUs, which can be typed on any host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GuestVerb {
    Start,
    Stop,
    Restart,
    Migrate { is_cold: bool },
    Reverse,
    Check,
    History,
    Status,
    Recover,
}

/// Where the part of a command that concerns one domU is carried out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CommandPlace {
    Here,
    /// The name is the one by which that host is reached.
    On(HostName),
    /// Nowhere, because the domU runs on this host already, as the command wants.
    AlreadyRunningOn(HostName),
}

/// What this host has of a domU, apart from its table and its state file.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LocalTraces {
    pub has_domain: bool,
    /// It has a config, or anything else that `knows_domu` counts.
    pub is_known: bool,
    pub is_off: bool,
    /// Its config here is a copy, from a host that keeps it without having an entry for it.
    pub is_new_elsewhere: bool,
}

impl GuestVerb {
    /// Whether the table and the state file settle where the command acts: `Some(true)` for here.
    /// `to` is the target that `migrate` was given.
    pub(crate) fn acts_here_by_files(
        self,
        has_own_entry: bool,
        entry: Option<&StateEntry>,
        to: Option<&HostName>,
    ) -> Option<bool> {
        let Some(entry) = entry else {
            return has_own_entry.then_some(true);
        };
        let has_left = matches!(entry.state, MigrationState::Away | MigrationState::Passed);
        Some(match self {
            _ if entry.is_unfinished() => true,
            GuestVerb::Reverse | GuestVerb::Restart => entry.state != MigrationState::Visiting,
            // Repeating the `migrate` that has sent it away is a success here. With a target, only
            // the other hosts can tell whether the domU is still there.
            GuestVerb::Migrate { .. } if has_left => to.is_none(),
            GuestVerb::Stop if has_left => has_own_entry,
            _ => true,
        })
    }

    /// Whether the command acts here, if the files do not settle that.
    pub(crate) fn acts_here_by(self, traces: LocalTraces) -> bool {
        match self {
            // It goes by way of the home, whose config may have been edited.
            GuestVerb::Restart => false,
            // Only the home can fetch it, and this host has no entry that makes it the home.
            GuestVerb::Reverse => false,
            _ if traces.has_domain => true,
            // A standby may start a domU. But `init` would then make it the home of a new one.
            GuestVerb::Start => traces.is_known && !traces.is_new_elsewhere,
            // A standby has a replica of its own to show or to repair.
            GuestVerb::Status | GuestVerb::Recover => traces.is_known,
            // Any of its hosts may repeat a `stop`.
            GuestVerb::Stop => traces.is_known && traces.is_off,
            GuestVerb::Migrate { .. } | GuestVerb::Check | GuestVerb::History => false,
        }
    }

    /// Where the command is carried out, by the answers of all hosts. If no other host can take it,
    /// that is here, and its refusal then says where to type it.
    pub(crate) fn place(
        self,
        fleet: &Fleet,
        domu: &Domu<'_>,
        to: Option<&HostName>,
    ) -> CommandPlace {
        let runner = undisturbed_runner(domu);
        let right_host = right_host_for(self.intent(domu, to), domu);
        // The host that has sent the domU judges a repeated `migrate` by itself.
        if to.is_some() && right_host == to && domu.here().sent_to() == to {
            return CommandPlace::Here;
        }
        if let Some(host) = runner.filter(|_| runner == to) {
            return CommandPlace::AlreadyRunningOn(host.clone());
        }
        if let Some(there) = right_host.and_then(|host| domu.on(host))
            && fleet.accepts_commands(there.host)
        {
            return CommandPlace::On(fleet.contact_name_of(there.host).clone());
        }
        match runner {
            Some(host) if self == GuestVerb::Start && !domu.is_kept_off() => {
                CommandPlace::AlreadyRunningOn(host.clone())
            }
            _ => CommandPlace::Here,
        }
    }

    /// Whether the domUs are taken one after the other, in the order in which they were named.
    pub(crate) fn keeps_order(self) -> bool {
        matches!(
            self,
            GuestVerb::Start | GuestVerb::Stop | GuestVerb::Restart
        )
    }

    fn intent(self, domu: &Domu<'_>, to: Option<&HostName>) -> CommandIntent {
        match self {
            GuestVerb::Start => CommandIntent::Start,
            // This repeats the `migrate` with which the home has sent the domU away.
            GuestVerb::Migrate { is_cold: false }
                if to.is_none() && domu.current_host().is_some_and(leaves_only_for_a_target) =>
            {
                CommandIntent::NeedsTableEntry
            }
            GuestVerb::Stop | GuestVerb::Migrate { .. } | GuestVerb::Status => {
                CommandIntent::NeedsRunningDomain
            }
            GuestVerb::Reverse => CommandIntent::Reverse,
            GuestVerb::Check | GuestVerb::History | GuestVerb::Recover | GuestVerb::Restart => {
                CommandIntent::NeedsTableEntry
            }
        }
    }
}

/// The host that runs the domU, unless a command or a migration is at work on it.
fn undisturbed_runner<'d>(domu: &'d Domu<'_>) -> Option<&'d HostName> {
    let runner = domu.current_host()?;
    runner.running_domain()?;
    (!domu.is_busy() && !domu.is_in_migration()).then_some(runner.host)
}

/// Whether the domU is a visitor that a `migrate` without a target would not move from there.
fn leaves_only_for_a_target(runner: &DomuOnHost<'_>) -> bool {
    runner.has_state(MigrationState::Visiting)
        && runner.table_hosts.is_none()
        && runner.takeover.is_none()
        && !runner.disks.iter().any(DiskOnHost::has_failed)
}
