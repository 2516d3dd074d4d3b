//! Where a domU belongs, and whether it should run. This is only what the files say: before a
//! start, DRBD must still prove that no other host runs the domU.
//!
//! The files of one host are its [`HostRecords`]: the table, the state file, the config, the stop
//! mark, the takeover, and the lists that hosts send to their standbys. [`Placement::resolve`]
//! derives the placement from the records of one or more hosts: [`home`] whose domU it is, [`boot`]
//! whether it starts at boot, and [`takeover`] who keeps it in place of its home.
//! `core::lifecycle::events` says what an event changes in the files, and `host/placement` writes
//! these changes.

mod boot;
mod guess;
mod home;
mod records;
mod takeover;
#[cfg(test)]
mod tests;

pub(crate) use guess::{is_home_dead, runner_passes_for_home};
pub use home::Home;
pub(crate) use home::{home_in_migration, is_own_entry};
pub(crate) use records::HostRecords;
pub(crate) use takeover::needed_takeover;

use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::stored::domu_list::ListedDomu;
use crate::core::stored::domu_record::{self, StopMark};
use crate::core::stored::state_file::MigrationState;

/// What the files of the hosts that were asked say about a domU. "Here" is the host that has asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placement {
    // Where it belongs.
    pub home: Home,
    /// The list of a host that has not answered, or was not asked, has the domU as its own.
    pub is_claimed_by_unseen_host: bool,
    pub keeper: Keeper,
    pub whereabouts: Whereabouts,
    /// The list of another host shows that it keeps the domU, or once did. A visit that is over
    /// does not count.
    pub is_known_elsewhere: bool,

    // Whether it should run.
    pub desired_state: DesiredState,
    /// The last `stop` or `start` that a host knows of.
    pub mark: Option<StopMark>,
    pub at_boot: AtBoot,
    /// The name of its config file at its home.
    pub config_file_name: Option<String>,

    // Its disks outside DRBD.
    /// A failover has started the domU on the disks that this host has outside DRBD.
    pub has_accepted_local_disks: bool,
    /// The domU's entry has `--ignore disks`: its hosts see the same data on its disks outside
    /// DRBD.
    pub ignores_disks: bool,
}

/// Which host keeps a domU now, that is, runs it or is the one to start it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Keeper {
    Home,
    /// Migrations have taken the domU to this host.
    VisitedHost(HostName),
    /// This host keeps the domU in place of its home, since a failover.
    TakeoverHost(HostName),
}

/// Whether the operator wants a domU to run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DesiredState {
    Running,
    /// `xen-migrate stop` has stopped it, and no `start` has followed.
    Off(StopMark),
    /// This host may have the newest mark, and cannot read it or does not answer.
    Unknown {
        host: HostName,
        why: Message,
    },
}

/// Whether this host starts a domU at boot, unless it was stopped or is away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AtBoot {
    No,
    Yes,
    /// The domU starts only because it is visiting, or was started here for its home. That may have
    /// ended while this host was down, so the home has to confirm it.
    IfStillVisiting,
}

/// Where migrations have taken a domU, seen from this host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Whereabouts {
    /// The state file does not have it.
    Unmoved,
    /// This host is the domU's home, and has a state entry for it. The domU is leaving, is away or
    /// is on its way back, or only a cleanup is still pending.
    Away,
    /// The domU has come here from its home.
    Visitor,
    /// The domU's home is elsewhere, and it is arriving, leaving, or was forwarded.
    PassingThrough,
}

impl Placement {
    /// A domU at its home.
    pub const AT_HOME: Placement = Placement::without_files(Home::Here);

    /// The placement for a start that reads none of these files.
    pub const UNKNOWN: Placement = Placement::without_files(Home::Unknown);

    const fn without_files(home: Home) -> Placement {
        Placement {
            home,
            is_claimed_by_unseen_host: false,
            keeper: Keeper::Home,
            desired_state: DesiredState::Running,
            mark: None,
            whereabouts: Whereabouts::Unmoved,
            at_boot: AtBoot::No,
            has_accepted_local_disks: false,
            ignores_disks: false,
            is_known_elsewhere: false,
            config_file_name: None,
        }
    }

    /// Derives the placement from the records of these hosts. The first is this host.
    pub(crate) fn resolve(hosts: &[HostRecords<'_>]) -> Placement {
        let Some(here) = hosts.first() else {
            return Placement::UNKNOWN;
        };
        let mark = domu_record::newest(hosts.iter().filter_map(|records| records.stop_mark));
        let whereabouts = whereabouts_of(here);
        let (at_boot, config_file_name) = boot::settings(here, whereabouts);
        let mut in_other_lists = here.in_received_lists.iter();
        Placement {
            home: home::home_of(here, hosts),
            is_claimed_by_unseen_host: !home::unseen_listed_homes(hosts).is_empty(),
            keeper: keeper_of(hosts),
            desired_state: desired_state_of(mark),
            mark: mark.cloned(),
            whereabouts,
            at_boot,
            // The disks are accepted only for as long as the takeover lasts.
            has_accepted_local_disks: here.takeover.is_some() && here.has_accepted_local_disks,
            ignores_disks: here.ignores_disks,
            is_known_elsewhere: in_other_lists.any(|listed| !is_past_visit(listed)),
            config_file_name,
        }
    }

    /// The home, if something names it. `here` is the host that has asked.
    pub(crate) fn home_name<'a>(&'a self, here: &'a HostName) -> Option<&'a HostName> {
        match &self.home {
            Home::Here => Some(here),
            Home::On(host) => Some(host),
            Home::Unnamed | Home::Unknown => None,
        }
    }

    pub(crate) fn is_taken_over(&self) -> bool {
        matches!(self.keeper, Keeper::TakeoverHost(_))
    }

    pub(crate) fn is_kept_off(&self) -> bool {
        matches!(self.desired_state, DesiredState::Off(_))
    }

    /// Whether this host is the domU's home, or the domU has migrated here.
    pub(crate) fn is_own_or_visitor(&self) -> bool {
        self.home == Home::Here || self.whereabouts == Whereabouts::Visitor
    }

    /// Whether this host keeps the domU neither as its home, nor for a visit, nor after a failover.
    pub(crate) fn is_mere_standby(&self) -> bool {
        !self.is_own_or_visitor() && !self.is_taken_over()
    }

    /// Whether no other host has a reason to run the domU, or to have given it other disks.
    pub(crate) fn is_only_here(&self) -> bool {
        self.home == Home::Here
            && self.whereabouts == Whereabouts::Unmoved
            && !self.is_known_elsewhere
    }

    /// Whether the disks that this host has outside DRBD hold the domU's data.
    pub(crate) fn has_local_data(&self) -> bool {
        self.is_own_or_visitor() || self.has_accepted_local_disks
    }

    /// Whether `failover ALL` starts the domU on the disks that this host has outside DRBD.
    pub(crate) fn may_fail_over_onto_local_disks(&self) -> bool {
        self.has_local_data() || self.ignores_disks
    }
}

/// Whether a list has the domU only because it once visited the sender of that list.
fn is_past_visit(listed: &ListedDomu) -> bool {
    listed.is_visitor && listed.is_removed
}

/// A takeover decides which host keeps the domU. Without one, the state files do.
fn keeper_of(hosts: &[HostRecords<'_>]) -> Keeper {
    if let Some(records) = hosts.iter().find(|records| records.takeover.is_some()) {
        return Keeper::TakeoverHost(records.host.clone());
    }
    let mut keeper = Keeper::Home;
    for records in hosts {
        let Some(entry) = records.state_entry else {
            continue;
        };
        match entry.state {
            // This entry names the host that got the domU. That host may have forwarded it since,
            // so the search goes on. The last such entry counts only if no host shows a visit.
            MigrationState::Away | MigrationState::Passed | MigrationState::Returning => {
                keeper = Keeper::VisitedHost(entry.host.clone());
            }
            // A host other than the home that has such an entry is being visited, also while the
            // domU leaves or arrives. `Cleanup` is treated alike, although a host without the domU can have it too.
            MigrationState::Leaving
            | MigrationState::Arriving
            | MigrationState::Visiting
            | MigrationState::Cleanup => {
                if !records.is_home() {
                    return Keeper::VisitedHost(records.host.clone());
                }
            }
        }
    }
    keeper
}

/// `newest` is the newest stop mark of all hosts.
fn desired_state_of(newest: Option<&StopMark>) -> DesiredState {
    match newest {
        Some(mark) if mark.off => DesiredState::Off(mark.clone()),
        _ => DesiredState::Running,
    }
}

fn whereabouts_of(here: &HostRecords<'_>) -> Whereabouts {
    match here.state_entry {
        None => Whereabouts::Unmoved,
        Some(entry) if entry.state == MigrationState::Visiting => Whereabouts::Visitor,
        Some(_) if here.is_home() => Whereabouts::Away,
        Some(_) => Whereabouts::PassingThrough,
    }
}
