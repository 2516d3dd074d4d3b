//! Adds to a view what the toolstack tells of the domU's domains. There are two sources:
//!
//! * The *block devices* (`xl block-list`) show whether a domain has its disks connected.
//! * The *stored config* (`xl list -l`) is the configuration that the toolstack keeps for a domain.
//!   It has the disks, bridges and guest type, and may differ from the domU's config file.

use super::ViewPurpose;
use crate::core::drbd::Role;
use crate::core::host_facts::asked::IfRequested;
use crate::core::report::xen::{BlockDevice, Domain, Toolstack};
use crate::core::storage::DiskView;
use crate::core::view::{DomainNameKind, DomainView, DomuView};
use crate::host::observe::inspect::HostState;
use crate::host::store::caps;
use crate::system::Look;
use crate::xen::{self, XenError};
use std::path::Path;

impl HostState {
    /// Completes each of `view.domains`. From their stored configs it also sets the `disks`,
    /// `bridges_used` and `needs` of the view.
    pub(super) fn add_domain_facts(
        &self,
        system: &dyn Look,
        purpose: ViewPurpose,
        view: &mut DomuView,
    ) {
        // The block devices are only needed to check a domU at the end of its migration, on its
        // target. Neither the source nor a report on many domUs does that.
        let wants_block_devices = purpose != ViewPurpose::Sending && !self.is_for_many_domus;

        // The domains are taken out, so that each can be changed together with the view.
        let mut domains = std::mem::take(&mut view.domains);
        for observed in &mut domains {
            if wants_block_devices {
                self.add_block_devices(system, observed, &mut view.read_errors);
            }
            observed.has_lost_xl_monitor =
                self.toolstack == Toolstack::Xl && xen::has_lost_monitor(system, &observed.domain);
            observed.has_migration_cap = caps::is_set(system, &view.domu, observed.domain.id);

            // After an arrival the stored config is read only if a disk seems to be missing. It may
            // show that this is harmless: an HVM guest need not connect its block devices, and the
            // domU may not use a resource that is Secondary.
            if purpose != ViewPurpose::Arrival || seems_to_miss_a_disk(observed, view) {
                self.add_stored_config(system, observed, view);
            }
        }
        view.domains = domains;
    }

    fn add_block_devices(
        &self,
        system: &dyn Look,
        observed: &mut DomainView,
        read_errors: &mut Vec<String>,
    ) {
        let blocks = xen::block_devices(system, self.toolstack, observed.domain.id);
        // It is no error if the domain has ended since it was listed, or if it is a temporary one
        // of a migration, such as `web--incoming`.
        if let Err(error) = &blocks
            && observed.name_kind == DomainNameKind::Plain
            && !matches!(error, XenError::UnknownDomain(_))
        {
            read_errors.push(error.to_string());
        }
        observed.block_devices = blocks.ok();
    }

    /// Adds the facts from the stored config of one domain, to that domain and to the view. Of
    /// several domains, the first that has disks gives the disks. The bridges and needs are those
    /// of the last one that can be read.
    fn add_stored_config(&self, system: &dyn Look, observed: &mut DomainView, view: &mut DomuView) {
        // `xl list -l` leaves out a domain that it cannot read. Asked for that one alone, it says
        // why.
        let id = observed.domain.id;
        let stored = self.stored_config(system, id).cloned();
        let stored = match stored.map_or_else(|| xen::stored_config(system, self.toolstack, id), Ok)
        {
            Ok(stored) => stored,
            Err(error) => {
                // Only the domain that runs the domU has to be readable. Any other may be in the
                // middle of its creation or its end.
                let runs_the_domu = observed.name_kind == DomainNameKind::Plain
                    && observed.domain.state.is_executing();
                if runs_the_domu {
                    view.read_errors.push(error.to_string());
                }
                return;
            }
        };
        observed.domain.uuid = xen::uuid(system, self.toolstack, &view.xen_version, &stored);
        observed.guest_type = stored.kind;
        if view.disks.known().is_none_or(Vec::is_empty) {
            let disks = self.running_disks(system, &stored.disks, &mut view.read_errors);
            view.disks = IfRequested::Known(disks);
        }
        view.bridges_used = IfRequested::Known(stored.bridges);
        view.needs = stored.needs;
        // A boot file that is missing here too is not required of another host.
        let exists = |path: &String| system.access(Path::new(path)).is_ok();
        view.needs.boot_files.retain(exists);
    }

    /// Each domain of this host with its disks. Unlike for the domU of a view, a disk that
    /// cannot be understood is no error here: it is left out, or counts as one outside DRBD.
    pub(crate) fn domains_with_disks(
        &self,
        system: &dyn Look,
    ) -> impl Iterator<Item = (&Domain, &[DiskView])> {
        let all = self.lazy.domain_disks.get_or_init(|| {
            let configs = self.stored_configs_of_all_domains(system).iter();
            configs
                .filter_map(|it| Some((it.id?, self.disks_without_guesses(system, &it.disks))))
                .collect()
        });
        // The disks are matched by id, because up to Xen 4.4 `xl list -l` prints the name that a
        // domain was created with.
        all.iter().filter_map(|(id, disks)| {
            let domain = self.domains.iter().find(|domain| domain.id == *id)?;
            Some((domain, disks.as_slice()))
        })
    }

    pub(in crate::host::observe) fn stored_config(
        &self,
        system: &dyn Look,
        id: u32,
    ) -> Option<&xen::StoredDomainConfig> {
        let mut all_domains = self.stored_configs_of_all_domains(system).iter();
        all_domains.find(|stored| stored.id == Some(id))
    }

    /// The stored configs of all domains. Empty if they cannot be read.
    pub(in crate::host::observe) fn stored_configs_of_all_domains(
        &self,
        system: &dyn Look,
    ) -> &[xen::StoredDomainConfig] {
        let call = xen::argv::list_long(self.toolstack, None);
        let read = || {
            xen::parse_all_stored_configs(self.toolstack, system.query(&call)).unwrap_or_default()
        };
        self.lazy.stored_configs.get_or_init(read)
    }
}

/// Whether a block device of the domain is missing or not connected, or a replica is not Primary.
/// At this step the view has only the replicas that the caller or the state entry has named.
fn seems_to_miss_a_disk(observed: &DomainView, view: &DomuView) -> bool {
    let mut replicas = view.replicas.iter();
    let lacks_one = |blocks: &[BlockDevice]| {
        blocks.len() < view.replicas.len() || blocks.iter().any(|block| !block.is_connected())
    };
    replicas.any(|resource| resource.replica.role != Role::Primary)
        || observed.block_devices.as_deref().is_some_and(lacks_one)
}
