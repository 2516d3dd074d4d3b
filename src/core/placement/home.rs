//! Whose domU is it? Every test for a domU's home is in this folder.
//!
//! [`home_of`] has the answer, from all that the hosts know. The other questions are narrower on
//! purpose:
//!
//! | question | test | for |
//! | --- | --- | --- |
//! | is this table entry a host's own, and no copy | [`is_own_entry`] | all the others |
//! | does a host take itself for the home | [`HostRecords::is_home`] | what it may do and permit without asking |
//! | does its table confirm that | [`HostRecords::is_home_by_table`] | what a guessed home must not cause |
//! | which home is recorded when it migrates | [`home_in_migration`] | the state files |
//!
//! `guess.rs` has what stands in if no file names a home.
//!
//! `takeover.rs` asks for more before it ends a takeover, because a replaced host has the name of
//! the home and none of its files.

use super::HostRecords;
use crate::core::report::names::{HostName, unique};
use crate::core::stored::state_file::{MigrationState, StateEntry};

/// Which host is a domU's home.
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

/// Whether an entry with these `targets` in the table of `host` is that host's own. A home lists
/// only other hosts, so an entry that names `host` was copied from the home.
pub(crate) fn is_own_entry(host: &HostName, targets: &[HostName]) -> bool {
    !targets.contains(host)
}

impl<'a> HostRecords<'a> {
    pub(crate) fn has_own_entry(&self) -> bool {
        self.table_hosts
            .is_some_and(|targets| is_own_entry(self.host, targets))
    }

    /// The domU's home by this host's state file, else by its table.
    pub(crate) fn home(&self) -> Option<&'a HostName> {
        match self.state_entry {
            Some(entry) => Some(entry.home_for(self.host)),
            None => self.has_own_entry().then_some(self.host),
        }
    }

    /// Whether this host takes itself for the home, by [`Self::home`].
    pub(crate) fn is_home(&self) -> bool {
        self.home() == Some(self.host)
    }

    /// Whether this host is the home, and its table confirms that with an own entry.
    ///
    /// Neither test is enough alone. A table entry may serve only to forward a visitor. And a state
    /// file cannot say that a home is unknown, so a domU without a known home is recorded on its
    /// target as if it had come home.
    pub(crate) fn is_home_by_table(&self) -> bool {
        self.has_own_entry() && self.is_home()
    }
}

/// The home by the records of these hosts, of which `here` is the first.
pub(super) fn home_of(here: &HostRecords<'_>, hosts: &[HostRecords<'_>]) -> Home {
    match claimed_homes(hosts)[..] {
        [home] if home == here.host => Home::Here,
        [home] => Home::On(home.clone()),
        // Nobody claims it, but this host has a table entry or a config that is a copy.
        [] if here.table_hosts.is_some() || here.has_received_config() => Home::Unnamed,
        [] | [_, _, ..] => Home::Unknown,
    }
}

/// The hosts that the best evidence names as the home. Normally that is one.
fn claimed_homes<'a>(hosts: &[HostRecords<'a>]) -> Vec<&'a HostName> {
    let mut with_state_entry = hosts.iter().filter(|records| records.state_entry.is_some());
    let tells_home = |records: &&HostRecords<'_>| !records.state_entry.is_some_and(is_only_cleanup);
    if let Some(records) = with_state_entry.clone().find(tells_home) {
        return Vec::from_iter(records.home());
    }
    let mut by_table: Vec<&HostName> = homes_by_table(hosts).collect();
    // A host with a pending cleanup counts as the home, unless a table speaks against that.
    if let Some(records) = with_state_entry.next()
        && (by_table.is_empty() || records.has_own_entry())
    {
        return vec![records.host];
    }
    if by_table.is_empty() {
        by_table.extend(unseen_home(hosts));
    }
    by_table
}

/// Whether the entry only tracks a cleanup, and records no home. Releases before 0.5.0 also leave
/// such an entry on a host whose visitor has ended.
fn is_only_cleanup(entry: &StateEntry) -> bool {
    entry.state == MigrationState::Cleanup && entry.home.is_none()
}

/// The home among the hosts that have not answered or were not asked: by the lists that they have
/// sent, else by a takeover. A host that has answered speaks for itself, since its list may be old.
fn unseen_home<'a>(hosts: &[HostRecords<'a>]) -> Option<&'a HostName> {
    match unseen_listed_homes(hosts)[..] {
        [home] => Some(home),
        _ => homes_named_by_takeovers(hosts).find(|home| !has_answered(hosts, home)),
    }
}

/// The hosts that have not answered, and whose lists have the domU as their own.
pub(super) fn unseen_listed_homes<'a>(hosts: &[HostRecords<'a>]) -> Vec<&'a HostName> {
    let listed = hosts.iter().flat_map(|records| &records.listed_homes);
    unique(listed.copied().filter(|home| !has_answered(hosts, home)))
}

fn has_answered(hosts: &[HostRecords<'_>], host: &HostName) -> bool {
    hosts.iter().any(|records| records.host == host)
}

/// The hosts whose tables have the domU as their own.
pub(super) fn homes_by_table<'a>(hosts: &[HostRecords<'a>]) -> impl Iterator<Item = &'a HostName> {
    let homes = hosts.iter().filter(|records| records.is_home_by_table());
    homes.map(|records| records.host)
}

pub(super) fn homes_named_by_takeovers<'a>(
    hosts: &[HostRecords<'a>],
) -> impl Iterator<Item = &'a HostName> {
    let takeovers = hosts.iter().filter_map(|records| records.takeover);
    takeovers.filter_map(|takeover| takeover.home.as_ref())
}

/// The home that the state files record when the domU migrates from `source` to `to`. `None`: it
/// is the source. `is_reverse`: `to` has asked for the domU. `target` is what `to` shows, if known.
pub(crate) fn home_in_migration<'a>(
    source: &HostRecords<'a>,
    to: &'a HostName,
    target: Option<&HostRecords<'_>>,
    is_reverse: bool,
) -> Option<&'a HostName> {
    if let Some(entry) = source.state_entry
        && entry.state == MigrationState::Visiting
    {
        return Some(entry.home_for(source.host));
    }
    // The host that asks is the home, even if the state file here does not say so: the domU may
    // have been started here at boot or by hand.
    if is_reverse {
        return Some(to);
    }
    if source.is_home() {
        return None;
    }
    let remembered = match source.takeover {
        // A state entry cannot say that the home is unknown. So the target then counts as the
        // home, and the domU arrives without leaving an entry.
        Some(takeover) => takeover.home.as_ref().unwrap_or(to),
        None => unseen_home(std::slice::from_ref(source))?,
    };
    // The target's table is newer than what the source remembers.
    if target.is_some_and(HostRecords::is_home_by_table) {
        return Some(to);
    }
    Some(remembered)
}
