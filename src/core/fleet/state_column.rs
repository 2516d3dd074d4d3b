//! Sums up the state of a domU in one word, for the column STATE of `status` and the label `state`
//! of the metrics.
//!
//! The state follows mostly from the domU's [`Location`]. If no host that has answered has the
//! domU, it also matters whether the host that may have it was asked at all: a host that was not
//! asked is no reason for alarm, and one that stays silent is.

use super::hosts::AnswerStatus;
use super::location::{Domu, Location};
use crate::core::names::{HostName, has_host};
use crate::core::table_cell::{Color, TableCell};
use crate::core::xen::DomainState;
use crate::msg;

/// The state of a domU in one word.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DomuState {
    Running,
    /// The domU is running, and `recover` has something left to do.
    RunningAfterInterruption,
    /// The domU's domain exists, and is paused, crashed or shut down.
    Halted(DomainState),
    Rebooting,
    /// The domU has left this host for one that was not asked.
    Away,
    Migrating,
    /// A migration has ended halfway, and the domU is not known to run.
    Interrupted,
    Stopped,
    /// Stopped on purpose.
    Off,
    RunningTwice,
    /// The domU's host does not answer.
    Unreachable,
    /// The domU's host does not answer here, but another host reaches it.
    ReachedOnlyByOthers,
    Unknown,
    NotFound,
}

impl Domu<'_> {
    pub fn state(&self) -> DomuState {
        match &self.location {
            Location::RunningTwice(_) => DomuState::RunningTwice,
            _ if self.is_in_migration() => self.state_in_migration(),
            _ if self.is_rebooting() => DomuState::Rebooting,
            Location::On(_, domain) if domain.state.is_executing() => DomuState::Running,
            Location::On(_, domain) => DomuState::Halted(domain.state.clone()),
            Location::PrimaryOn(host) => self.state_on_primary(host.as_ref()),
            // Only a state file says where the domU is, so it depends on why that host is unseen.
            Location::ByStateFile(host) => match self.answer_status(host) {
                AnswerStatus::NotAsked => DomuState::Away,
                AnswerStatus::ReachedBy(_) => DomuState::ReachedOnlyByOthers,
                // `Answered` does not occur: this location never names a host that has answered.
                AnswerStatus::Unanswered | AnswerStatus::Answered => DomuState::Unreachable,
            },
            // A domU that was stopped on purpose is off, even if not every host has been seen.
            Location::Unknown(_) | Location::Stopped | Location::NotFound if self.is_kept_off() => {
                DomuState::Off
            }
            Location::Unknown(_) if self.misses_only_tiebreakers() => DomuState::Unknown,
            Location::Unknown(hosts) => self.state_on_one_of(hosts),
            Location::Stopped => DomuState::Stopped,
            Location::NotFound => DomuState::NotFound,
            Location::OnlyLeftoverDomain(_) => DomuState::Interrupted,
        }
    }

    /// The state of a domU whose migration has not ended. It is still going on if a process works
    /// on the domU, and was interrupted otherwise.
    fn state_in_migration(&self) -> DomuState {
        if self.is_busy() {
            return DomuState::Migrating;
        }
        match &self.location {
            Location::On(_, domain) if domain.state.is_executing() => {
                DomuState::RunningAfterInterruption
            }
            // If no host that has answered is receiving the domU, the unseen Primary is the target.
            // It runs the domU, because a source gives up its domain only when the target runs.
            // Otherwise that Primary is the source, which may have no more than a frozen domain.
            Location::PrimaryOn(host)
                if !self.state_entries().any(|entry| entry.state.is_incoming()) =>
            {
                self.state_on_primary(host.as_ref())
            }
            _ => DomuState::Interrupted,
        }
    }

    /// The state of a domU whose disks are Primary on an unseen host. `host` is `None` if nothing
    /// names that host, which then cannot have been asked.
    fn state_on_primary(&self, host: Option<&HostName>) -> DomuState {
        let was_asked = host.is_some_and(|host| self.answer_status(host) != AnswerStatus::NotAsked);
        if was_asked {
            // The host has not answered, but counts as running the domU while DRBD is connected.
            return if self.is_shown_by_drbd() {
                DomuState::Running
            } else {
                DomuState::Unreachable
            };
        }
        // Nothing speaks against what DRBD shows. The domU is away only for a host that it has
        // left: its home, or one that has sent it on. For a mere standby it is running.
        let here = self.here();
        let has_left_this_host = !self.is_at_home() && (here.is_home() || here.sent_to().is_some());
        if has_left_this_host {
            DomuState::Away
        } else {
            DomuState::Running
        }
    }

    /// The state of a domU that may be on any of these hosts, none of which has answered.
    fn state_on_one_of(&self, hosts: &[HostName]) -> DomuState {
        let reaches: Vec<AnswerStatus<'_>> =
            hosts.iter().map(|host| self.answer_status(host)).collect();
        if reaches.contains(&AnswerStatus::Unanswered) {
            DomuState::Unreachable
        } else if reaches
            .iter()
            .any(|reach| matches!(reach, AnswerStatus::ReachedBy(_)))
        {
            DomuState::ReachedOnlyByOthers
        } else {
            DomuState::Unknown
        }
    }

    /// Whether the only hosts that could be running the domU unnoticed are tiebreakers, and neither
    /// its table entry nor a state file names one of them. Such a missing host keeps the domU from
    /// starting, but the domU is not shown as being there.
    pub(crate) fn misses_only_tiebreakers(&self) -> bool {
        // Without the home's table entry, it is not known which hosts the domU may go to.
        let Some(table_hosts) = self.home().and_then(|home| self.on(home)?.table_hosts) else {
            return false;
        };
        let is_named = |host: &HostName| {
            has_host(table_hosts, host)
                || self
                    .state_entries()
                    .any(|state_entry| state_entry.host.same_host(host))
        };
        let links = self.links_to_possible_hosts();
        !links.is_empty()
            && links.iter().all(|link| link.is_diskless)
            && !self.possible_unseen_hosts().iter().any(is_named)
    }

    /// The hosts that `status` shows in the column HOST. There are none if it would have to guess.
    pub(crate) fn host_column(&self) -> Vec<&HostName> {
        match &self.location {
            Location::RunningTwice(hosts) => hosts.clone(),
            _ if self.is_rebooting() => self
                .current_host()
                .iter()
                .map(|on_host| on_host.host)
                .collect(),
            // A host that was not asked is no more than a guess.
            Location::ByStateFile(host) if self.is_in_migration() => match self.answer_status(host)
            {
                AnswerStatus::NotAsked => Vec::new(),
                _ => vec![host],
            },
            Location::Unknown(_) if matches!(self.state(), DomuState::Unknown | DomuState::Off) => {
                Vec::new()
            }
            location => location.likely_host().into_iter().collect(),
        }
    }
}

impl DomuState {
    /// The text in the table. Alerts and scripts depend on the English words.
    pub fn cell(&self) -> TableCell {
        match self {
            DomuState::Running => Color::Green.cell(msg!("running")),
            DomuState::RunningAfterInterruption => Color::Yellow.cell(msg!("running")),
            DomuState::Halted(state) => Color::Yellow.cell(state.to_message()),
            DomuState::Rebooting => Color::Yellow.cell(msg!("rebooting")),
            DomuState::Away => Color::Green.cell(msg!("away")),
            DomuState::Migrating => Color::Yellow.cell(msg!("migrating")),
            DomuState::Interrupted => Color::Red.cell(msg!("interrupted")),
            DomuState::Stopped => Color::Yellow.cell(msg!("stopped")),
            DomuState::Off => Color::Green.cell(msg!("off")),
            DomuState::RunningTwice => Color::Red.cell(msg!("RUNNING TWICE")),
            DomuState::Unreachable => Color::Red.cell(msg!("unreachable")),
            DomuState::ReachedOnlyByOthers => Color::Yellow.cell(msg!("cut off")),
            DomuState::Unknown => Color::Red.cell(msg!("unknown")),
            DomuState::NotFound => Color::Red.cell(msg!("not found")),
        }
    }

    /// The label in the metrics. It stays the same if the table is worded differently one day.
    pub fn label(&self) -> &'static str {
        match self {
            DomuState::Running | DomuState::RunningAfterInterruption => "running",
            DomuState::Halted(state) => state.describe(),
            DomuState::Rebooting => "rebooting",
            DomuState::Away => "away",
            DomuState::Migrating => "migrating",
            DomuState::Interrupted => "interrupted",
            DomuState::Stopped => "stopped",
            DomuState::Off => "off",
            DomuState::RunningTwice => "RUNNING TWICE",
            DomuState::Unreachable => "unreachable",
            DomuState::ReachedOnlyByOthers => "cut off",
            DomuState::Unknown => "unknown",
            DomuState::NotFound => "not found",
        }
    }
}
