//! Decides to which hosts a domU may migrate from here, with which options, and where its home is
//! then.
//!
//! A domU normally goes to the hosts of its entry in the table. One that is not at home, because it
//! is visiting, was taken over or was started here, also has a **way back**. That is its route if it has no entry
//! here, and it may always be sent there by name.

use crate::core::config::migrate_options::{self, BadOption, CheckedOptions};
use crate::core::config::migrate_tab::TableEntry;
use crate::core::migration::{Migration, Transfer, plan};
use crate::core::placement::{HostRecords, home_in_migration, is_own_entry};
use crate::core::report::names::{HostName, unique};
use crate::core::report::xen::Toolstack;
use crate::core::storage::own_resources_of;
use crate::core::stored::state_file::{MigrationState, Moment, StateEntry};
use crate::core::view::DomuView;

/// The hosts to which a domU may migrate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Route<'a> {
    /// The hosts in order of preference; at least one.
    pub hosts: Vec<HostName>,
    /// The domU's entry in the table. `None` for a visitor that can only go back.
    pub entry: Option<&'a TableEntry>,
    /// For a visitor: its home, the host that it came from, and those of its entry at home. For a domU that was taken over: its
    /// home, and the other hosts with its disks. Empty for a domU at home.
    way_back: Vec<HostName>,
}

impl<'a> Route<'a> {
    /// The route of a domU, from its entries in the table and in the state file. `None`: it has
    /// nowhere to go. `fallback_hosts` are for a domU that was taken over: its home, and then the
    /// other hosts with its disks. For a visitor they are those of its entry at home.
    pub(crate) fn of(
        us: &HostName,
        entry: Option<&'a TableEntry>,
        state_entry: Option<&StateEntry>,
        fallback_hosts: &[HostName],
    ) -> Option<Route<'a>> {
        let way_back = way_back(us, state_entry, fallback_hosts);
        // A visitor can have an entry that was copied from its home, and so names this host as a
        // target. The way back replaces such an entry. If there is no way back, the entry is kept,
        // and the precheck refuses a migration to this host.
        let is_replaced =
            entry.is_some_and(|entry| !is_own_entry(us, &entry.hosts) && !way_back.is_empty());
        let entry = if is_replaced { None } else { entry };
        let mut hosts = entry.map_or(&way_back, |entry| &entry.hosts).clone();
        // If the domU is away already, the host that it went to comes first, so that a repeated
        // `migrate` finds it running there.
        if let Some(away) =
            state_entry.filter(|state_entry| state_entry.state == MigrationState::Away)
        {
            hosts.sort_by_key(|host| *host != away.host);
        }
        (!hosts.is_empty()).then_some(Route {
            hosts,
            entry,
            way_back,
        })
    }

    /// Restricts the route to one host. `None`: the domU may not go there.
    pub(crate) fn restricted_to(&self, to: &HostName) -> Option<Route<'a>> {
        let mut allowed = self.hosts.iter().chain(&self.way_back);
        let host = allowed.find(|host| *host == to)?;
        Some(Route {
            hosts: vec![host.clone()],
            ..self.clone()
        })
    }

    /// The checked options for `xl migrate`: those of the entry, or else the defaults. A cold move
    /// does not run that command, so it gets the defaults instead of an error.
    pub(crate) fn options(
        &self,
        toolstack: Toolstack,
        transfer: Transfer,
    ) -> Result<CheckedOptions, BadOption> {
        let defaults =
            || migrate_options::check(toolstack, &migrate_options::default_options(toolstack));
        let Some(entry) = self.entry else {
            return defaults();
        };
        match migrate_options::check(toolstack, &entry.options) {
            Err(_) if transfer == Transfer::Cold => defaults(),
            checked => checked,
        }
    }
}

/// The hosts of [`Route::way_back`], in order of preference.
fn way_back(
    us: &HostName,
    state_entry: Option<&StateEntry>,
    fallback_hosts: &[HostName],
) -> Vec<HostName> {
    let mut hosts = Vec::new();
    if let Some(visit) = state_entry.filter(|entry| entry.state == MigrationState::Visiting) {
        // The host that it came from is also its home, unless it was forwarded from there.
        hosts = vec![visit.home_for(us), &visit.host];
    }
    unique(hosts.into_iter().chain(fallback_hosts).cloned())
}

impl Migration {
    /// The migration of the domU from `source` to `to`. `is_reverse`: that host wants it back.
    pub(crate) fn planned(
        source: &DomuView,
        to: &HostName,
        is_reverse: bool,
        transfer: Transfer,
        now: Moment,
    ) -> Migration {
        // The state entry of a visitor. Its `host` is the one that the domU came from.
        let visit = source.state_entry.as_ref().filter(|_| source.is_visiting());
        // A home whose `reverse` fails has the domU as away. So it is a visitor from then on, and
        // starts at boot like one, although no migration has brought it.
        let becomes_visitor = is_reverse
            && !source.has_no_key
            && !HostRecords::of(source).is_home()
            && source.takeover().is_none();
        let came_from = visit.map(|entry| &entry.host);
        Migration {
            transfer,
            is_reverse,
            home: home_in_migration(&HostRecords::of(source), to, None, is_reverse).cloned(),
            came_from: came_from.or(becomes_visitor.then_some(to)).cloned(),
            // The resources that the cleanup has to look after: those for which a live migration
            // allows two Primaries, or all that a cold move hands over.
            affected_resources: match transfer {
                Transfer::Live => plan::resources_needing_dual_primary(source),
                Transfer::Cold => own_resources_of(&source.disks)
                    .into_iter()
                    .cloned()
                    .collect(),
            },
            ..Migration::to(to, now)
        }
    }

    /// Corrects the home by what the target shows.
    pub(crate) fn with_target(mut self, source: &DomuView, target: &DomuView) -> Migration {
        let (source, target) = (HostRecords::of(source), HostRecords::of(target));
        self.home = home_in_migration(&source, &self.to, Some(&target), self.is_reverse).cloned();
        self
    }

    /// Adds the options of the domU's entry, which only a live migration follows.
    pub(crate) fn with_options(mut self, options: &CheckedOptions) -> Migration {
        if self.transfer == Transfer::Live {
            self.leave_paused = options.leave_paused;
            self.has_custom_transport = options.has_custom_transport;
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::migration::testing::entry_naming;
    use crate::core::report::names::{host, join};

    fn entry(hosts: &[&str]) -> TableEntry {
        TableEntry {
            domu: "web".parse().unwrap(),
            hosts: hosts.iter().map(|name| host(name)).collect(),
            options: vec![],
            option_columns: vec![],
            host_columns: vec![],
            line: 1,
        }
    }

    fn visit() -> StateEntry {
        StateEntry {
            home: Some(host("home")),
            ..entry_naming("from", MigrationState::Visiting)
        }
    }

    fn hosts(entry: Option<&TableEntry>, state_entry: Option<&StateEntry>) -> Option<String> {
        Route::of(&host("us"), entry, state_entry, &[]).map(|route| join(route.hosts, " "))
    }

    fn hosts_by_both(in_table: &[&str], state_entry: &StateEntry) -> String {
        hosts(Some(&entry(in_table)), Some(state_entry)).unwrap()
    }

    #[test]
    fn the_entry_counts_unless_it_is_a_copy_of_the_home() {
        assert_eq!(hosts(None, None), None);
        assert_eq!(hosts(None, Some(&visit())).unwrap(), "home from");
        assert_eq!(hosts_by_both(&["a", "b"], &visit()), "a b");
        assert_eq!(hosts_by_both(&["us"], &visit()), "home from");
    }

    #[test]
    fn the_host_that_has_it_comes_first() {
        let away = entry_naming("b", MigrationState::Away);
        assert_eq!(hosts_by_both(&["a", "b"], &away), "b a");
    }

    #[test]
    fn a_visitor_may_be_sent_back_although_its_entry_forwards_it() {
        let entry = entry(&["a"]);
        let route = Route::of(&host("us"), Some(&entry), Some(&visit()), &[]).unwrap();
        assert_eq!(
            route.restricted_to(&host("home")).unwrap().hosts,
            [host("home")]
        );
        assert_eq!(route.restricted_to(&host("other")), None);
    }
}
