//! Where a domU belongs, by the files of one host. A placement never replaces DRBD's proof.

use crate::core::domu_config::{BOOT_FOLDER, COPIES};
use crate::core::migrate_tab::TableEntry;
use crate::core::names::{DomuName, HostName};
use crate::core::standby::list::{ListedDomu, ReceivedLists};
use crate::core::status_file::{MigrationState, StatusRow};

/// What a host's files say about a domU.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placement {
    pub home: Home,
    pub stay: Stay,
    /// This host keeps the domU in place of its home.
    pub is_taken_over: bool,
    /// A failover by name has started it on the disks that this host has outside DRBD.
    pub has_accepted_local_disks: bool,
    /// By its list, another host keeps the domU or has kept it, other than for a visit that is over.
    pub is_known_elsewhere: bool,
    pub at_boot: AtBoot,
    /// The name of its config file at its home.
    pub file: Option<String>,
}

/// Whether this host starts a domU at boot, unless it was stopped or is away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AtBoot {
    No,
    Yes,
    /// Only because it is visiting. The visit may have ended while this host was down, so the home
    /// has to confirm it.
    IfStillVisiting,
}

/// Which host is a domU's home.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Home {
    /// The table here has it as its own.
    Here,
    /// The domU's config or its entry was copied from another host.
    Elsewhere,
    Unknown,
}

/// Where migrations have taken a domU, seen from this host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stay {
    /// The state file does not have it.
    Unmoved,
    /// The domU has left its home, which is this host, or is on its way back.
    Away,
    /// The domU has come here from its home.
    Visitor,
    /// The domU's home is elsewhere, and it is arriving, leaving, or was forwarded.
    PassedOn,
}

/// The files of one host that mention a domU.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HostRecords<'a> {
    pub host: &'a HostName,
    pub domu: &'a DomuName,
    pub entry: Option<&'a TableEntry>,
    pub row: Option<&'a StatusRow>,
    pub config_path: Option<&'a str>,
    pub is_taken_over: bool,
    pub has_accepted_local_disks: bool,
    pub lists: &'a ReceivedLists,
    /// The domU in this host's own list.
    pub own_record: Option<&'a ListedDomu>,
}

impl Placement {
    /// A domU at its home.
    pub const AT_HOME: Placement = Placement {
        home: Home::Here,
        ..Placement::UNKNOWN
    };

    /// For a start that reads none of these files.
    pub const UNKNOWN: Placement = Placement {
        home: Home::Unknown,
        stay: Stay::Unmoved,
        is_taken_over: false,
        has_accepted_local_disks: false,
        is_known_elsewhere: false,
        at_boot: AtBoot::No,
        file: None,
    };

    pub(crate) fn resolve(records: HostRecords<'_>) -> Placement {
        let (home, stay) = (home_of(records), stay_of(records));
        let own_path = records.config_path.filter(|it| !it.starts_with(COPIES));
        let listed = match (stay, home) {
            (Stay::Visitor, _) => listed_by_home(records),
            (_, Home::Here) if own_path.is_none() => listed_by_former_home(records),
            _ => None,
        };
        let file = match listed {
            Some(listed) => Some(listed.file.as_str()),
            None => records.config_path.and_then(|path| path.rsplit('/').next()),
        };
        let lists = records.lists.values();
        let mut listed_elsewhere = lists.filter_map(|list| list.domus.get(records.domu));
        let is_in_folder = own_path.is_some_and(|path| path.starts_with(BOOT_FOLDER));
        let at_boot = if records.is_taken_over || is_in_folder {
            AtBoot::Yes
        } else if !listed.is_some_and(|listed| listed.starts_at_boot) {
            AtBoot::No
        } else if stay == Stay::Visitor {
            AtBoot::IfStillVisiting
        } else {
            AtBoot::Yes
        };
        Placement {
            home,
            stay,
            is_taken_over: records.is_taken_over,
            has_accepted_local_disks: records.is_taken_over && records.has_accepted_local_disks,
            is_known_elsewhere: listed_elsewhere.any(|it| !(it.is_visitor && it.is_removed)),
            at_boot,
            file: file.map(str::to_string),
        }
    }

    /// Whether this host is the domU's home, or the domU has migrated here.
    pub(crate) fn is_own_or_visitor(&self) -> bool {
        self.home == Home::Here || self.stay == Stay::Visitor
    }

    /// Whether no other host has a reason to run the domU, or to have given it other disks.
    pub(crate) fn is_only_here(&self) -> bool {
        self.home == Home::Here && self.stay == Stay::Unmoved && !self.is_known_elsewhere
    }

    /// Whether the disks that this host has outside DRBD hold the domU's data.
    pub(crate) fn has_local_data(&self) -> bool {
        self.is_own_or_visitor() || self.has_accepted_local_disks
    }
}

fn home_of(records: HostRecords<'_>) -> Home {
    match records.entry {
        Some(entry) if entry.is_own(records.host) => Home::Here,
        Some(_) => Home::Elsewhere,
        None if records.config_path.is_some_and(|it| it.starts_with(COPIES)) => Home::Elsewhere,
        None => Home::Unknown,
    }
}

fn stay_of(records: HostRecords<'_>) -> Stay {
    match records.row {
        None => Stay::Unmoved,
        Some(row) if row.state == MigrationState::Visiting => Stay::Visitor,
        Some(row) if row.home_seen_from(records.host).same_host(records.host) => Stay::Away,
        Some(_) => Stay::PassedOn,
    }
}

fn listed_by_home(records: HostRecords<'_>) -> Option<&ListedDomu> {
    let mut lists = records.lists.values();
    let list = lists.find(|list| list.has_entry(records.domu))?;
    list.kept(records.domu)
}

/// The record of a host that has handed the domU over to this one. An entry here is not enough, because
/// it may only forward a visitor: the domU must have run here, and no other host may have an entry.
fn listed_by_former_home(records: HostRecords<'_>) -> Option<&ListedDomu> {
    let own = records.own_record.filter(|own| own.entry.is_some())?;
    let has_run_here = own.starts_at_boot || !own.in_use.is_empty();
    if !has_run_here || listed_by_home(records).is_some() {
        return None;
    }
    let lists = records.lists.values();
    let records = lists.filter_map(|list| list.domus.get(records.domu));
    records.max_by_key(|listed| listed.config.is_some())
}
