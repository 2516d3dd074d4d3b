//! The *minimal* view of a domU, with which every other view begins. It is made of what the
//! [`HostState`] has read already, and of small files such as the locks and the domU's records.

use crate::core::config::migrate_options;
use crate::core::memory_stream::WireAbilities;
use crate::core::report::names::{DomuName, ResourceName};
use crate::core::report::stored_note::StoredNote;
use crate::core::report::xen::{Domain, NO_DOMAIN_NAME};
use crate::core::storage::{DiskView, own_resources_of};
use crate::core::view::{DomainView, DomuView, domain_name_kind};
use crate::host::observe::inspect::HostState;
use crate::host::observe::{hostname, inventory};
use crate::host::store::domu_lock::{lock_name, receive_lock_name};
use crate::host::store::{domu_records, maintenance, record, shutdown_mark};
use crate::peer::ssh;
use crate::system::Look;
use std::collections::BTreeSet;
use std::path::Path;

impl HostState {
    /// A view without disks, DRBD's options and the config, for which neither Xen's nor DRBD's
    /// tools are run. It is enough for [`crate::core::migration::authorize`] to judge the request
    /// of a peer.
    ///
    /// Its replicas are those of `known_resources`, and those whose options a migration has changed
    /// according to the state entry.
    pub(crate) fn minimal_view(
        &self,
        system: &dyn Look,
        domu: &DomuName,
        known_resources: &[ResourceName],
    ) -> DomuView {
        let state_entry = self.state_file.state_entry(domu).cloned();
        let with_changed_options = state_entry.iter().flat_map(|it| &it.resources_to_restore);
        let names: BTreeSet<&ResourceName> = with_changed_options.chain(known_resources).collect();
        let replica = |name| self.drbd.resource_without_options(name);
        let replicas = names.into_iter().filter_map(replica).collect();
        let entry = self.table.entry(domu);
        // An entry with an error has no options.
        let options = entry.and_then(|it| migrate_options::check(self.toolstack, &it.options).ok());
        let max_pause = entry.and_then(|it| migrate_options::written_max_pause(&it.options));
        let ignored = options.iter().flat_map(|options| &options.ignored_checks);
        let domains = self.domains.iter();
        let read_host = || self.view_of_host(system, domu);
        let of_host = if self.is_for_many_domus {
            self.lazy.view_of_host.get_or_init(read_host).clone()
        } else {
            read_host()
        };
        DomuView {
            domu: domu.clone(),
            domains: Vec::from_iter(domains.filter_map(|it| minimal_domain_view(domu, it))),
            replicas,
            state_entry,
            table_hosts: entry.map(|entry| entry.hosts.clone()),
            listed_homes: self.listed_homes_of_domain(system, domu),
            ignored_checks: ignored.map(ToString::to_string).collect(),
            max_pause: max_pause.map(str::to_string),
            domu_lock_holder: system.lock_holder(&lock_name(domu)),
            receive_lock_holder: system.lock_holder(&receive_lock_name(domu)),
            record: domu_records::read(system, domu),
            ..of_host
        }
    }

    /// What is the same in the minimal views of all domUs. Of `domu` it has only the name.
    fn view_of_host(&self, system: &dyn Look, domu: &DomuName) -> DomuView {
        let fqdn = self
            .lazy
            .fqdn
            .get_or_init(|| hostname::fqdn(system, &self.host));
        let nameless_domains = self.domains.iter().filter(|it| it.name == NO_DOMAIN_NAME);
        let has_no_key = !ssh::has_key(system, &self.host);
        let empty = DomuView::empty(self.host.clone(), domu.clone(), self.toolstack);
        DomuView {
            fqdn: fqdn.clone(),
            drbd_version: self.drbd.major_version,
            nameless_domain_count: nameless_domains.count() as u32,
            interfaces: self.interfaces.clone(),
            no_block_drbd: system.access(Path::new(inventory::BLOCK_DRBD)).is_err(),
            shutting_down: shutdown_mark::why_shutting_down(system).is_some(),
            may_go_down: shutdown_mark::may_go_down(system),
            was_just_emptied: shutdown_mark::was_just_emptied(system),
            lost_replicas: self.drbd.lost_replicas(system),
            lost_record: record::read(system).err().as_ref().map(StoredNote::of),
            read_errors: self.drbd.read_errors.clone(),
            maintenance: maintenance::description(system),
            has_no_key,
            has_narrow_keys: has_no_key && ssh::has_narrow_keys(system),
            wire_abilities: WireAbilities {
                aes: system.has_aes(),
                ..empty.wire_abilities
            },
            ..empty
        }
    }

    /// Like `minimal_view`, with the resources of these disks.
    pub(crate) fn minimal_view_for_disks(
        &self,
        system: &dyn Look,
        domu: &DomuName,
        disks: &[DiskView],
    ) -> DomuView {
        let own: Vec<_> = own_resources_of(disks).into_iter().cloned().collect();
        DomuView {
            shared_replicas: self.shared_replicas(disks),
            ..self.minimal_view(system, domu, &own)
        }
    }
}

/// What `xl list` shows of a domain. `None` if it is not a domain of this domU.
fn minimal_domain_view(domu: &DomuName, domain: &Domain) -> Option<DomainView> {
    Some(DomainView {
        name_kind: domain_name_kind(domu, &domain.name)?,
        domain: domain.clone(),
        block_devices: None,
        guest_type: None,
        has_lost_xl_monitor: false,
        has_migration_cap: false,
    })
}
