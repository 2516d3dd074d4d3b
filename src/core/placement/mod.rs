//! Where a domU belongs, and whether it should run. This is only what the files say: before a
//! start, DRBD must still prove that no other host runs the domU.
//!
//! The files of one host are its [`HostRecords`]: the table, the state file, the config, the mark,
//! the takeover, and the lists that hosts send to their standbys. [`Placement::resolve`] derives
//! the placement from the records of one or more hosts. [`events::changes`] says what an event
//! changes in the files, and `host/placement` writes these changes.

pub(crate) mod events;
mod records;
mod takeover;
#[cfg(test)]
mod tests;

pub(crate) use records::HostRecords;

use crate::core::lifecycle::notes::{self, StopMark};
use crate::core::names::HostName;
use crate::core::standby::list::ListedDomu;
use crate::core::status_file::MigrationState;

/// What the files of the hosts that were asked say about a domU. "Here" is the host that has asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placement {
    pub home: Home,
    pub keeper: Keeper,
    pub desired_state: DesiredState,
    /// The last `stop` or `start` that a host knows of.
    pub mark: Option<StopMark>,
    pub whereabouts: Whereabouts,
    pub at_boot: AtBoot,
    /// A failover has started the domU on the disks that this host has outside DRBD.
    pub has_accepted_local_disks: bool,
    /// The domU's entry has `--ignore disks`: its hosts see the same data on its disks outside
    /// DRBD.
    pub ignores_disks: bool,
    /// The list of another host shows that it keeps the domU, or once did. A visit that is over
    /// does not count.
    pub is_known_elsewhere: bool,
    /// The name of its config file at its home.
    pub config_file_name: Option<String>,
}

/// Which host is a domU's home: by a state file, else the only one whose table has it as its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Home {
    Here,
    On(HostName),
    /// The home is another host, from which the config or the entry here was copied, but no file
    /// gives its name.
    Unnamed,
    /// No host claims the domU, or several do.
    Unknown,
}

/// Which host keeps a domU now.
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
    /// A host cannot read its mark, which may be that of a `stop`.
    Unreadable {
        host: HostName,
        why: String,
    },
}

/// Whether this host starts a domU at boot, unless it was stopped or is away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AtBoot {
    No,
    Yes,
    /// The domU starts only because it is visiting. The visit may have ended while this host was
    /// down, so the home has to confirm it.
    IfStillVisiting,
}

/// Where migrations have taken a domU, seen from this host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Whereabouts {
    /// The state file does not have it.
    Unmoved,
    /// The domU has left its home, which is this host, or is on its way back.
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

    /// Derives the placement from the records of this host, and of any others after it.
    pub(crate) fn resolve(hosts: &[HostRecords<'_>]) -> Placement {
        let Some(here) = hosts.first() else {
            return Placement::UNKNOWN;
        };
        let mark = notes::newest(hosts.iter().filter_map(|records| records.stop_mark));
        let whereabouts = whereabouts_of(here);
        // The list of the domU's home, or of its former home, tells how the domU boots there.
        let listed = match whereabouts {
            Whereabouts::Visitor => listed_by_home(here),
            _ => listed_by_former_home(here),
        };
        let config_file_name = match listed {
            Some(listed) => Some(listed.config_file_name.as_str()),
            None => here.config_path.and_then(|path| path.rsplit('/').next()),
        };
        let is_past_visit = |listed: &&ListedDomu| listed.is_visitor && listed.is_removed;
        Placement {
            home: home_of(here, hosts),
            keeper: keeper_of(hosts),
            desired_state: desired_state_of(mark, hosts),
            mark: mark.cloned(),
            whereabouts,
            at_boot: at_boot(here, whereabouts, listed),
            // The disks are accepted only for as long as the takeover lasts.
            has_accepted_local_disks: here.takeover.is_some() && here.has_accepted_local_disks,
            ignores_disks: here.ignores_disks,
            is_known_elsewhere: !here.in_received_lists.iter().all(is_past_visit),
            config_file_name: config_file_name.map(str::to_string),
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

fn home_of(here: &HostRecords<'_>, hosts: &[HostRecords<'_>]) -> Home {
    // The first host with an entry in its state file decides. Without one, the tables do.
    let homes: Vec<&HostName> = match hosts.iter().find(|records| records.state_entry.is_some()) {
        Some(with_state_entry) => with_state_entry.home().into_iter().collect(),
        None => hosts
            .iter()
            .filter(|records| records.has_own_table_entry())
            .filter_map(|records| records.home())
            .collect(),
    };
    match homes[..] {
        [home] if home.same_host(here.host) => Home::Here,
        [home] => Home::On(home.clone()),
        [] if here.table_hosts.is_some() || here.has_received_config() => Home::Unnamed,
        [] | [_, _, ..] => Home::Unknown,
    }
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
            // so the search goes on.
            MigrationState::Away | MigrationState::Passed | MigrationState::Returning => {
                keeper = Keeper::VisitedHost(entry.host.clone());
            }
            // The domU counts as on the host with this entry, also while it leaves or arrives.
            // With `Here` that is not certain: a host without the domU can have such an entry.
            MigrationState::Leaving
            | MigrationState::Arriving
            | MigrationState::Visiting
            | MigrationState::Here => {
                if !records.is_home() {
                    return Keeper::VisitedHost(records.host.clone());
                }
            }
        }
    }
    keeper
}

fn desired_state_of(newest: Option<&StopMark>, hosts: &[HostRecords<'_>]) -> DesiredState {
    if let Some(mark) = newest.filter(|mark| mark.off) {
        return DesiredState::Off(mark.clone());
    }
    for records in hosts {
        if let Some(why) = records.notes_read_error {
            return DesiredState::Unreadable {
                host: records.host.clone(),
                why: why.to_string(),
            };
        }
    }
    DesiredState::Running
}

fn whereabouts_of(here: &HostRecords<'_>) -> Whereabouts {
    match here.state_entry {
        None => Whereabouts::Unmoved,
        Some(entry) if entry.state == MigrationState::Visiting => Whereabouts::Visitor,
        Some(_) if here.is_home() => Whereabouts::Away,
        Some(_) => Whereabouts::PassingThrough,
    }
}

/// Whether this host starts the domU at boot. `listed` is the domU in the list of its home, or of
/// its former home.
fn at_boot(
    here: &HostRecords<'_>,
    whereabouts: Whereabouts,
    listed: Option<&ListedDomu>,
) -> AtBoot {
    // This host's own files come first. A domU that it has taken over is started in place of the
    // home, wherever its config is.
    if here.takeover.is_some() || here.has_config_in_boot_folder() {
        return AtBoot::Yes;
    }
    // Otherwise the domU starts here only if that list says that it starts at boot.
    if !listed.is_some_and(|listed| listed.starts_at_boot) {
        return AtBoot::No;
    }
    if whereabouts == Whereabouts::Visitor {
        AtBoot::IfStillVisiting
    } else {
        // The list is that of the former home, and this host is the new one.
        AtBoot::Yes
    }
}

/// The domU in the list that its home has sent. A list shows its sender to be the home by having a
/// table entry for the domU.
fn listed_by_home<'a>(here: &HostRecords<'a>) -> Option<&'a ListedDomu> {
    let mut listed = here.in_received_lists.iter().copied();
    listed.find(|listed| !listed.is_removed && listed.entry.is_some())
}

/// This host's own record of the domU, if the operator has made this host its home. A table entry
/// here does not prove that, because it may only serve to forward a visitor. So the domU must also
/// have run here, and no other host may list an entry for it.
fn own_record_as_home<'a>(here: &HostRecords<'a>) -> Option<&'a ListedDomu> {
    if !here.has_own_table_entry() || listed_by_home(here).is_some() {
        return None;
    }
    let own = here.in_own_list.filter(|own| own.entry.is_some())?;
    // The disks in use are forgotten once the domU has run elsewhere. That this host starts it at
    // boot counts as well.
    let has_run_here = own.starts_at_boot || !own.resources_in_use.is_empty();
    has_run_here.then_some(own)
}

/// The domU in the list of its former home, if this host is its new home and still follows that
/// list in whether the domU starts at boot.
fn listed_by_former_home<'a>(here: &HostRecords<'a>) -> Option<&'a ListedDomu> {
    // A config in the boot folder here decides that by itself.
    if here.has_config_in_boot_folder() {
        return None;
    }
    let own = own_record_as_home(here)?;
    let in_lists = here.in_received_lists.iter().copied();
    // If the config here is a copy, or there is none, only the lists tell how the domU boots. One
    // with a config is preferred.
    if here.config_path.is_none() || here.has_received_config() {
        return in_lists.max_by_key(|listed| listed.config.is_some());
    }
    // Otherwise the config is the operator's own, outside the boot folder. If it has been in there,
    // the operator has moved it so that the domU no longer starts at boot.
    if own.was_in_boot_folder {
        return None;
    }
    // A former home kept the domU as its own, and either still lists it or gave it up while it ran
    // here.
    let is_former_home = |listed: &&ListedDomu| {
        !listed.is_visitor && !listed.is_taken_over && (listed.is_handed_over || !listed.is_removed)
    };
    // It is unknown which of several former homes was the last. So the domU starts at boot only if
    // all of them say so.
    let most_cautious = in_lists
        .filter(is_former_home)
        .min_by_key(|listed| listed.starts_at_boot);
    // If the domU does not start at boot, no list is followed, not even for the config's file name.
    most_cautious.filter(|listed| listed.starts_at_boot)
}
