//! Sums up the state of a domU in one word, for the column STATE of `status` and the label `state`
//! of the metrics.
//!
//! The state follows mostly from the domU's [`Location`]. That is plain if a host that has answered
//! has its domain (`On`). Otherwise the domU may be on an *unseen* host: one that has not answered,
//! or was not asked. `status` without `--fleet` asks none. The location then tells what is known:
//!
//! * `PrimaryOn`: DRBD shows the domU's disks Primary on an unseen host.
//! * `ByStateFile`: a state file has the domU on an unseen host, and DRBD cannot tell.
//! * `Unknown`: nothing points to a host, but some unseen ones cannot be ruled out.
//!
//! In these cases the state also depends on why the host is unseen ([`AnswerStatus`]). A domU that
//! has gone to a host which was not asked is just away. If that host fails to answer, the domU is
//! unreachable, unless DRBD shows that it runs.

use crate::core::fleet::model::{AnswerStatus, Domu, Location};
use crate::core::report::names::HostName;
use crate::core::report::table_cell::{Color, TableCell};
use crate::core::report::xen::DomainState;
use crate::msg;
use std::slice;

/// The state of a domU in one word.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DomuState {
    Running,
    /// The domU is running, and `recover` has something left to do.
    RunningAfterInterruption,
    /// The domU's domain runs, and its writes wait or fail.
    Frozen,
    /// The domU's domain exists, and is paused, crashed or shut down.
    Halted(DomainState),
    Rebooting,
    /// The domU has left this host for one that was not asked.
    Away,
    Migrating,
    /// A migration has ended halfway, and the domU is not known to run.
    Interrupted,
    /// The domU runs on no host, and was not stopped on purpose.
    Stopped,
    /// Stopped on purpose.
    Off,
    RunningTwice,
    /// The domU's host does not answer.
    Unreachable,
    /// The domU's host does not answer here, but another host reaches it.
    ReachedOnlyByOthers,
    /// The domU is on no host that has answered. It may be on one that was not asked, on one that
    /// nothing names, or on one that seems to be only a tiebreaker.
    Unknown,
    /// No host has more of the domU than an entry in its table.
    NotFound,
}

impl Domu<'_> {
    /// The state of the domU. The order of the arms matters: running twice outranks a migration,
    /// and a migration or a reboot outranks every other location.
    pub fn state(&self) -> DomuState {
        match &self.location {
            Location::RunningTwice(_) => DomuState::RunningTwice,
            _ if self.cannot_write() => DomuState::Frozen,
            _ if self.is_in_migration() => self.state_in_migration(),
            _ if self.is_rebooting() => DomuState::Rebooting,
            Location::On(_, domain) if domain.state.is_executing() => DomuState::Running,
            Location::On(_, domain) => DomuState::Halted(domain.state.clone()),
            Location::PrimaryOn(host) => self.state_on_primary(host.as_ref()),
            Location::ByStateFile(host) if !self.was_asked(host) => DomuState::Away,
            Location::ByStateFile(_) if self.is_kept_off() => DomuState::Off,
            Location::ByStateFile(host) => self.state_on_one_of(slice::from_ref(host)),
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
            Location::PrimaryOn(host) => {
                let is_target_seen = self.state_entries().any(|entry| entry.state.is_incoming());
                if is_target_seen {
                    // The target has answered without a domain, so the unseen Primary is the
                    // source. That may have no more than a frozen domain.
                    DomuState::Interrupted
                } else {
                    // The source has answered without a domain, so the unseen Primary is the
                    // target. A source gives up its domain only when the target runs the domU, so
                    // the state is the same as after a finished migration.
                    self.state_on_primary(host.as_ref())
                }
            }
            _ => DomuState::Interrupted,
        }
    }

    /// The state of a domU whose disks are Primary on an unseen host. `host` is `None` if nothing
    /// names that host, which then cannot have been asked.
    fn state_on_primary(&self, host: Option<&HostName>) -> DomuState {
        if host.is_some_and(|host| self.was_asked(host)) {
            // The host has not answered. Its role shows that it runs the domU only as long as DRBD
            // is connected to it.
            if self.is_shown_running_by_drbd() {
                DomuState::Running
            } else {
                DomuState::Unreachable
            }
        } else if self.has_left_this_host() {
            DomuState::Away
        } else {
            // The domU is at its home, or this host is only its standby.
            DomuState::Running
        }
    }

    /// Whether the domU is away from its home, and the host that runs this command is either that
    /// home or has forwarded the domU.
    fn has_left_this_host(&self) -> bool {
        if self.is_seen_on_home() {
            return false;
        }
        let here = self.here();
        here.is_home() || here.sent_to().is_some()
    }

    /// The state of a domU that may be on any of these unseen hosts.
    fn state_on_one_of(&self, hosts: &[HostName]) -> DomuState {
        let statuses: Vec<AnswerStatus<'_>> =
            hosts.iter().map(|host| self.answer_status(host)).collect();
        let is_reached = |status: &AnswerStatus<'_>| matches!(status, AnswerStatus::ReachedBy(_));
        if statuses.contains(&AnswerStatus::Unanswered) {
            DomuState::Unreachable
        } else if statuses.iter().any(is_reached) {
            DomuState::ReachedOnlyByOthers
        } else {
            // None of them was asked.
            DomuState::Unknown
        }
    }

    /// Whether all unseen hosts that could have the domU seem to be tiebreakers.
    ///
    /// DRBD lets a host without a disk use a resource over the network, so it cannot rule out that
    /// such a host runs the domU. Here it counts as a tiebreaker if neither the domU's table entry
    /// nor a state file names it. While it is missing, the domU cannot start, but is not shown as
    /// being there.
    pub(crate) fn misses_only_tiebreakers(&self) -> bool {
        // Without the home's table entry, it is not known which hosts the domU may go to.
        let Some(table_hosts) = self.home_if_answered().and_then(|home| home.table_hosts) else {
            return false;
        };
        let is_named = |host: &HostName| {
            table_hosts.contains(host) || self.state_entries().any(|entry| entry.host == *host)
        };
        // The links to the unseen hosts that may be using the domU's disks, and those hosts.
        let links = self.links_to_possible_hosts();
        let hosts = self.possible_unseen_hosts();
        let are_all_diskless = !links.is_empty() && links.iter().all(|link| link.is_diskless);
        are_all_diskless && !hosts.iter().any(is_named)
    }

    /// The hosts that `status` shows in the column HOST. There are none if it would have to guess.
    pub(crate) fn host_column(&self) -> Vec<&HostName> {
        match &self.location {
            Location::RunningTwice(hosts) => hosts.clone(),
            _ if self.is_rebooting() => Vec::from_iter(self.current_host().map(|it| it.host)),
            // During a migration the state file names the other end, whether or not the domU is
            // there. If that host was not even asked, it is no more than a guess.
            Location::ByStateFile(host) if self.is_in_migration() && !self.was_asked(host) => {
                Vec::new()
            }
            // `likely_host` would give the only host that is not ruled out. But in these two states
            // nothing suggests that the domU is there.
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
        self.label_and_cell().1
    }

    /// The label in the metrics. It stays the same if the table is worded differently one day.
    pub fn label(&self) -> &'static str {
        self.label_and_cell().0
    }

    fn label_and_cell(&self) -> (&'static str, TableCell) {
        match self {
            DomuState::Running => ("running", Color::Green.cell(msg!("running"))),
            DomuState::RunningAfterInterruption => ("running", Color::Yellow.cell(msg!("running"))),
            DomuState::Frozen => ("frozen", Color::Red.cell(msg!("frozen"))),
            DomuState::Halted(state) => {
                (state.in_english(), Color::Yellow.cell(state.to_message()))
            }
            DomuState::Rebooting => ("rebooting", Color::Yellow.cell(msg!("rebooting"))),
            DomuState::Away => ("away", Color::Green.cell(msg!("away"))),
            DomuState::Migrating => ("migrating", Color::Yellow.cell(msg!("migrating"))),
            DomuState::Interrupted => ("interrupted", Color::Red.cell(msg!("interrupted"))),
            DomuState::Stopped => ("stopped", Color::Yellow.cell(msg!("stopped"))),
            DomuState::Off => ("off", Color::Green.cell(msg!("off"))),
            DomuState::RunningTwice => ("RUNNING TWICE", Color::Red.cell(msg!("RUNNING TWICE"))),
            DomuState::Unreachable => ("unreachable", Color::Red.cell(msg!("unreachable"))),
            DomuState::ReachedOnlyByOthers => ("cut off", Color::Yellow.cell(msg!("cut off"))),
            DomuState::Unknown => ("unknown", Color::Red.cell(msg!("unknown"))),
            DomuState::NotFound => ("not found", Color::Red.cell(msg!("not found"))),
        }
    }
}
