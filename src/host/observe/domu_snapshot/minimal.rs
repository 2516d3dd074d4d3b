//! The *minimal* snapshot of a domU, with which every other snapshot begins. It is made of what the
//! [`HostState`] has read already, and of small files such as the locks and the domU's notes.

use crate::core::config::migrate_options;
use crate::core::host_facts::asked::IfRequested;
use crate::core::host_facts::needs::Needs;
use crate::core::memory_stream::WireAbilities;
use crate::core::report::names::{DomuName, ResourceName};
use crate::core::report::xen::Domain;
use crate::core::report::xen::NO_DOMAIN_NAME;
use crate::core::snapshot::{DomainSnapshot, DomuSnapshot, PROTOCOL, domain_name_kind};
use crate::core::storage::{DiskSnapshot, own_resources_of};
use crate::host::observe::inspect::HostState;
use crate::host::observe::{hostname, inventory};
use crate::host::store::domu_lock::{lock_name, receive_lock_name};
use crate::host::store::{domu_records, maintenance, shutdown_mark};
use crate::peer::ssh;
use crate::system::System;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

impl HostState {
    /// A snapshot without disks, DRBD's options and the config, for which neither Xen's nor DRBD's
    /// tools are run. It is enough for [`crate::core::migration::authorize`] to judge the request
    /// of a peer.
    ///
    /// Its replicas are those of `known_resources`, and those whose options a migration has changed
    /// according to the state entry.
    pub(crate) fn minimal_snapshot(
        &self,
        system: &dyn System,
        domu: &DomuName,
        known_resources: &[ResourceName],
    ) -> DomuSnapshot {
        let state_entry = self.state_file.state_entry(domu).cloned();
        let with_changed_options = state_entry.iter().flat_map(|it| &it.resources_to_restore);
        let names: BTreeSet<&ResourceName> = with_changed_options.chain(known_resources).collect();
        let replica = |name| self.drbd.resource_without_options(name);
        let replicas = names.into_iter().filter_map(replica).collect();
        let entry = self.table.entry(domu);
        // An entry with an error has no options.
        let options = entry.and_then(|it| migrate_options::check(self.toolstack, &it.options).ok());
        let max_pause = entry.and_then(|it| migrate_options::written_max_pause(&it.options));
        let fqdn = self
            .lazy
            .fqdn
            .get_or_init(|| hostname::fqdn(system, &self.host));
        let ignored = options.iter().flat_map(|options| &options.ignored_checks);
        let domains = self.domains.iter();
        let nameless_domains = domains.clone().filter(|it| it.name == NO_DOMAIN_NAME);
        let has_no_key = !ssh::has_key(system, &self.host);
        DomuSnapshot {
            // This program and this host.
            protocol: PROTOCOL,
            version: env!("CARGO_PKG_VERSION").to_string(),
            host: self.host.clone(),
            fqdn: fqdn.clone(),
            toolstack: self.toolstack,
            drbd_version: self.drbd.major_version,
            nameless_domain_count: nameless_domains.count() as u32,
            interfaces: self.interfaces.clone(),
            no_block_drbd: system.access(Path::new(inventory::BLOCK_DRBD)).is_err(),
            shutting_down: shutdown_mark::why_shutting_down(system).is_some(),
            may_go_down: shutdown_mark::may_go_down(system),
            was_just_emptied: shutdown_mark::was_just_emptied(system),
            lost_replicas: self.drbd.lost_replicas(system),

            // The domU.
            domu: domu.clone(),
            domains: Vec::from_iter(domains.filter_map(|it| minimal_domain_snapshot(domu, it))),
            replicas,
            read_errors: self.drbd.read_errors.clone(),
            state_entry,
            table_hosts: entry.map(|entry| entry.hosts.clone()),
            listed_homes: self.listed_homes_of_domain(system, domu),
            ignored_checks: ignored.map(ToString::to_string).collect(),
            max_pause: max_pause.map(str::to_string),
            domu_lock_holder: system.lock_holder(&lock_name(domu)),
            receive_lock_holder: system.lock_holder(&receive_lock_name(domu)),

            // Whether and how this host takes part in migrations, and its notes on the domU.
            maintenance: maintenance::description(system),
            notes: domu_records::read(system, domu),
            has_no_key,
            has_narrow_keys: has_no_key && ssh::has_narrow_keys(system),
            wire_abilities: WireAbilities {
                frames: true,
                aes: system.has_aes(),
                zstd: true,
            },

            // Not read for a minimal snapshot.
            xen_version: String::new(),
            can_live_migrate_pv: None,
            free_memory: 0,
            offers: None,
            config: IfRequested::NotRequested,
            bridges_used: IfRequested::NotRequested,
            needs: Needs::default(),
            disks: IfRequested::NotRequested,
            shared_replicas: Vec::new(),
            guests_while_disconnected: BTreeMap::new(),
            disk_users: Vec::new(),
            has_unread_disks: false,
            differing_replicas: Vec::new(),
            resources_used_by_others: IfRequested::NotRequested,
            dead_hosts: Vec::new(),
            ahead_of_absent_hosts: Vec::new(),
            old_data: Vec::new(),
            left_behind: Default::default(),
            kept_config: None,
            lost_notes: None,
            start_refusal: None,
            was_shut_down: false,
            crash: None,
            is_rebooting: false,
        }
    }

    /// Like `minimal_snapshot`, with the resources of these disks.
    pub(crate) fn minimal_snapshot_for_disks(
        &self,
        system: &dyn System,
        domu: &DomuName,
        disks: &[DiskSnapshot],
    ) -> DomuSnapshot {
        let own: Vec<_> = own_resources_of(disks).into_iter().cloned().collect();
        DomuSnapshot {
            shared_replicas: self.shared_replicas(disks),
            ..self.minimal_snapshot(system, domu, &own)
        }
    }
}

/// What `xl list` shows of a domain. `None` if it is not a domain of this domU.
fn minimal_domain_snapshot(domu: &DomuName, domain: &Domain) -> Option<DomainSnapshot> {
    Some(DomainSnapshot {
        name_kind: domain_name_kind(domu, &domain.name)?,
        domain: domain.clone(),
        block_devices: None,
        guest_type: None,
        has_lost_xl_monitor: false,
        has_migration_cap: false,
    })
}
