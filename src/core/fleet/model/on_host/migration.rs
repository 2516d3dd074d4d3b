//! What one host shows of a domU's migration: its entry in the state file, the third hosts that it
//! has disconnected, and the domains that it has left behind.
//!
//! A migration is *in flight* until the state file has its end. It is *unfinished* until DRBD's
//! options have been restored as well.

use super::{DiskOnHost, DomuOnHost};
use crate::core::report::names::{DomuName, HostName};
use crate::core::report::xen::Domain;
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::core::view::DomainNameKind;

impl<'a> DomuOnHost<'a> {
    pub(crate) fn has_state(&self, state: MigrationState) -> bool {
        self.state_entry.is_some_and(|entry| entry.state == state)
    }

    pub(crate) fn has_unfinished_migration(&self) -> bool {
        self.state_entry.is_some_and(|entry| entry.is_unfinished())
    }

    /// The host to which the domU went from here, by the state file.
    pub(crate) fn sent_to(&self) -> Option<&'a HostName> {
        let entry = self.state_entry?;
        matches!(entry.state, MigrationState::Away | MigrationState::Passed).then_some(&entry.host)
    }

    pub(crate) fn has_migration_in_flight(&self) -> bool {
        self.state_entry
            .is_some_and(|entry| entry.state.is_in_flight())
    }

    /// Whether a domain has one of the names that a migration gives, such as `web--incoming`.
    fn has_domain_of_migration(&self) -> bool {
        self.domains
            .iter()
            .any(|domain| domain.name_kind != DomainNameKind::Plain)
    }

    /// Whether a migration has not ended, or has left a domain.
    pub(crate) fn is_in_migration(&self) -> bool {
        self.has_migration_in_flight() || self.has_domain_of_migration()
    }

    /// The state entry that is left from a visit, if the domU has been shut down since. The entry
    /// may say `away` or `visiting`, but the domU seems to run on no host. The entry of an
    /// unfinished migration does not count, because `recover` has to end that.
    pub(crate) fn entry_of_ended_visit(&self) -> Option<&'a StateEntry> {
        self.state_entry
            .filter(|entry| !entry.is_unfinished() && self.seems_stopped_everywhere())
    }

    /// The state entry of a migration that this host can end alone, because it is clear without the
    /// other host that the domU belongs here.
    pub(crate) fn entry_recoverable_without_peer(&self) -> Option<&'a StateEntry> {
        let entry = self.state_entry?;
        let is_here = match entry.state {
            // Only the cleanup is left.
            MigrationState::Cleanup => true,
            // The domU has arrived. There is something to end only if options are to be restored.
            MigrationState::Visiting => entry.is_unfinished(),
            // The domU belongs on another host.
            MigrationState::Away | MigrationState::Passed => false,
            // The entry does not tell how the migration has ended, but a running domain does.
            MigrationState::Leaving | MigrationState::Returning | MigrationState::Arriving => {
                self.running_domain().is_some()
            }
        };
        // A domain of the migration shows that more than the entry has to be cleaned up.
        (is_here && !self.has_domain_of_migration()).then_some(entry)
    }

    /// Marks the disks that a migration in flight has disconnected from third hosts. No migration
    /// begins beside a third host that is StandAlone, so only the migration can have caused it.
    pub(in crate::core::fleet) fn mark_disconnected_for_migration(&mut self) {
        let Some(entry) = self.state_entry.filter(|entry| entry.state.is_in_flight()) else {
            return;
        };
        for disk in &mut self.disks {
            let is_changed_by_migration = entry.resources_to_restore.contains(disk.name());
            disk.is_disconnected_for_migration =
                is_changed_by_migration && is_standalone_only_to_thirds(disk, &entry.host);
        }
    }
}

/// Whether the disk has StandAlone links, and it is certain that none of them leads to `partner`.
fn is_standalone_only_to_thirds(disk: &DiskOnHost<'_>, partner: &HostName) -> bool {
    // If no link has the partner's name, drbd.conf knows it by another, and any link may be its.
    let is_partner_link_known = disk.link_to(partner).is_some();
    let mut standalone = disk.links.iter().filter(|link| link.is_standalone());
    disk.replica.is_standalone()
        && is_partner_link_known
        && standalone.all(|link| !link.may_lead_to(partner))
}

/// Whether a domain is useless once the other host of its migration is dead, so that `failover`
/// removes it. The caller must hold the domU's lock, so that no `xl migrate` continues with it.
pub(crate) fn is_useless_migration_domain(domain: &Domain, entry: &StateEntry) -> bool {
    let is_unused_incoming = entry.state.is_incoming() && has_never_run(&entry.domu, domain);
    is_unused_incoming || is_migrated_away_domain(domain, entry)
}

/// Whether this is an incoming domain that has never run. `xl` renames it and lets it run only when
/// its memory is complete and the sender has permitted it.
pub(crate) fn has_never_run(domu: &DomuName, domain: &Domain) -> bool {
    let state = &domain.state;
    domain.name == domu.incoming_name() && state.paused && state.shutdown.is_none() && !state.dying
}

/// Whether this is the suspended domain that the source still has after the handover.
///
/// `xl` gives it this name once the target has received everything, and then lets the guest run on
/// the target. If the target dies at that point, the domain is left behind. The guest may have
/// written to its disks on the target, so the memory in this domain is older than they are.
pub(crate) fn is_migrated_away_domain(domain: &Domain, entry: &StateEntry) -> bool {
    entry.state == MigrationState::Leaving
        && domain.name == entry.domu.migrated_away_name()
        && domain.state.is_suspended()
        && !domain.state.dying
}
