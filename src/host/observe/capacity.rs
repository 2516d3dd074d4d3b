//! Finds out this host's [`StartCapacity`]: its free memory, and what each domU would need to start
//! here. It runs `xl info`, and `xl cpupool-list` if a config names a pool.
//!
//! With that, other code can tell whether this host could take over the domUs of a host that dies.
//! An **obstacle** is a reason why a domU could not start here, however much memory is free.

use crate::core::config::settings::SettingsFile;
use crate::core::domu_config::DrbdUse;
use crate::core::domu_config::settings::Settings;
use crate::core::host_facts::needs::Needs;
use crate::core::inventory::Inventory;
use crate::core::inventory::capacity::{DomuStartNeeds, StartCapacity};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::report::xen::{DEFAULT_BRIDGE, Domain};
use crate::core::start::forecast;
use crate::core::storage::{DiskView, Promoter, volumes, why_unmanaged};
use crate::core::view::{ConfigRequirements, ConfigView};
use crate::host::observe::inspect::HostState;
use crate::host::observe::inventory::BLOCK_DRBD;
use crate::host::observe::{details, pci};
use crate::host::store::settings;
use crate::msg;
use crate::system::Look;
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The names of the CPU pools, read when they are first needed. `None`: they cannot be read.
type CpuPools = OnceCell<Option<Vec<String>>>;

impl HostState {
    /// What this host can offer the domUs of its inventory, and what each would need to start here.
    pub(crate) fn capacity(&self, system: &dyn Look, inventory: &Inventory) -> StartCapacity {
        let mut domus = known_domus(inventory);
        // A host that knows of no domU does not look up its free memory.
        let memory = (!domus.is_empty()).then(|| self.memory_available(system));
        let views = BTreeMap::from_iter(inventory.views.iter().map(|it| (&it.domu, it)));
        domus.extend(views.keys());
        let pools = OnceCell::new();
        let mut configs = BTreeMap::new();
        for domu in domus {
            // A view has its config already. For the remaining domUs it has to be looked up.
            let config = match views.get(domu) {
                Some(view) => view.config.found().cloned(),
                None => self.find_config(system, domu).0,
            };
            let needs = config.map(|config| self.start_needs(system, domu, &config, &pools));
            configs.extend(needs.map(|needs| (domu.clone(), needs)));
        }
        // Memory that cannot be seen must not count as enough.
        if let Some(Err(why)) = &memory {
            let unknown = msg!("the free memory is unknown: {}", why);
            for needs in configs.values_mut() {
                needs.obstacle.get_or_insert_with(|| unknown.clone());
            }
        }
        StartCapacity {
            free_memory: memory.and_then(Result::ok),
            total_memory: self.info.get().and_then(|info| info.total_memory_mib),
            accepts_low_memory: settings::read_without_warnings(system, SettingsFile::Migrate)
                .accepts_low_memory,
            interfaces: self.interfaces.clone(),
            configs,
            ..StartCapacity::default()
        }
    }

    /// Adds what `hosts` shows, and the memory of a host that is still empty.
    pub(crate) fn add_overview(&self, system: &dyn Look, capacity: &mut StartCapacity) {
        capacity.free_memory = self.memory_available(system).ok();
        capacity.xen_version = self.info.get().map(|info| info.xen_version.clone());
        capacity.drbd_version = crate::drbd::module_version(system);
    }

    /// Why the domU would not come up from this config now, whatever the gate says.
    pub(crate) fn boot_obstacle(
        &self,
        system: &dyn Look,
        domu: &DomuName,
        config: &ConfigView,
    ) -> Option<Note> {
        let (host, free) = (&self.host, self.memory_available(system));
        let needs = self.start_needs(system, domu, config, &OnceCell::new());
        if let Some(why) = needs.obstacle {
            let correct = Advice::Do(msg!("Correct it on {}.", host));
            return Some(Note::new(why, [correct]));
        }
        // A card without `bridge=` is listed with the default bridge, and may be on another.
        let is_missing = |it: &&String| *it != DEFAULT_BRIDGE && !self.interfaces.contains(it);
        if let Some(bridge) = needs.bridges.iter().find(is_missing) {
            let create = Advice::Do(msg!("Create {} on {}.", bridge, host));
            let what = msg!("{} has no bridge {}", host, bridge);
            return Some(Note::new(what, [create]));
        }
        // A start waits for that memory.
        if self.domains.iter().any(Domain::is_being_freed) {
            return None;
        }
        forecast::lack_of_memory(host, free.ok()?, domu, needs.memory?)
    }

    /// What a start from the config at `path` would need, once this host has its disks on DRBD.
    pub(crate) fn needs_without_drbd_disks(
        &self,
        system: &dyn Look,
        domu: &DomuName,
        path: &str,
    ) -> DomuStartNeeds {
        let Some(mut config) = self.read_config(system, path) else {
            return DomuStartNeeds {
                obstacle: Some(msg!("the config of {} has an error", domu)),
                ..DomuStartNeeds::default()
            };
        };
        let uses = Vec::from_iter(config.disks.iter().flat_map(|disk| disk.drbd_use()));
        config
            .disks
            .retain(|disk| matches!(disk.drbd_use(), Ok(DrbdUse::Plain(_))));
        let view = ConfigView {
            path: path.to_string(),
            requirements: Some(self.requirements_of_config(system, &config)),
            settings: Some(config.settings),
            ..ConfigView::default()
        };
        let mut needs = self.start_needs(system, domu, &view, &OnceCell::new());
        let by_script =
            |it: &DrbdUse| matches!(it, DrbdUse::Resource(_) | DrbdUse::ResourceVolume(..));
        if uses.iter().any(by_script) {
            needs.obstacle = needs.obstacle.or(missing_script(system));
        }
        needs
    }

    /// `pv`, `pvh` or `hvm`, for a domU that runs here.
    pub(crate) fn guest_type(&self, system: &dyn Look, domu: &DomuName) -> Option<String> {
        let domain = self.domains.iter().find(|it| it.name == domu.as_str())?;
        self.stored_config(system, domain.id)?.kind.clone()
    }

    /// The bridges of a domU that runs here.
    pub(crate) fn running_bridges(&self, system: &dyn Look, domu: &DomuName) -> Vec<String> {
        let domain = self.domains.iter().find(|it| it.name == domu.as_str());
        let stored = domain.and_then(|it| self.stored_config(system, it.id));
        stored.map_or(Vec::new(), |it| it.bridges.clone())
    }

    /// What a start from this config would need here, and what would be in its way.
    fn start_needs(
        &self,
        system: &dyn Look,
        domu: &DomuName,
        config: &ConfigView,
        pools: &CpuPools,
    ) -> DomuStartNeeds {
        let Some(requirements) = &config.requirements else {
            return DomuStartNeeds {
                obstacle: Some(msg!("{} has an error", config.path)),
                ..DomuStartNeeds::default()
            };
        };
        let (disks, needs) = (&requirements.disks, &requirements.needs);
        let pci_models = pci::models(system, &needs.pci);
        let obstacle = why_start_would_fail(system, requirements).or(pci_models.clone().err());
        let xen_version = self.info.get().map_or("", |info| &info.xen_version);
        let settings = config.settings.as_ref();
        let memory = settings.and_then(|settings| settings.memory());
        DomuStartNeeds {
            memory: memory.map(|memory| needs.memory_with_overhead(memory, xen_version)),
            bridges: requirements.bridges.clone(),
            volumes: volumes::written_shared_volumes(disks),
            obstacle: obstacle.or_else(|| self.why_no_usable_cpu(system, needs, pools)),
            start_refusal: None,
            local_disk_refusal: self.local_disk_refusal(system, domu, config, disks),
            ignores_disks: self.entry_ignores_disks(domu),
            // qemu is looked for only if the domU needs it.
            has_qemu: needs.qemu.then(|| details::has_qemu(system)),
            has_uefi_firmware: needs.uefi.then(|| details::has_uefi_firmware(system)),
            pci_models: pci_models.unwrap_or_default(),
            cards: Vec::from_iter(settings.into_iter().flat_map(Settings::cards_with_mac)),
            console_ports: needs.console_ports.clone(),
            stays_on_its_host: why_unmanaged(disks).is_some(),
        }
    }

    /// Why a failover would refuse the domU: it writes to a disk whose data no other host can use,
    /// and its placement does not allow a failover onto such disks.
    fn local_disk_refusal(
        &self,
        system: &dyn Look,
        domu: &DomuName,
        config: &ConfigView,
        disks: &[DiskView],
    ) -> Option<Message> {
        // A disk whose path is not there does not count if it may yet appear on a shared resource.
        let local_disk = disks.iter().find(|it| it.is_local() && !it.is_missing())?;
        let placement = self.placement(system, domu, Some(&config.path));
        (!placement.may_fail_over_onto_local_disks()).then(|| local_disk.why_unusable_elsewhere())
    }

    /// Why Xen would find no CPU for the domU.
    fn why_no_usable_cpu(
        &self,
        system: &dyn Look,
        needs: &Needs,
        pools: &CpuPools,
    ) -> Option<Message> {
        if let Some(pool) = &needs.pool {
            let Some(pools) = pools.get_or_init(|| details::cpu_pool_names(system)) else {
                return Some(msg!("the CPU pools cannot be read"));
            };
            if !pools.contains(pool) {
                return Some(msg!("there is no CPU pool {}", pool));
            }
        }
        // If the number of CPUs is unknown, the pinning is not checked.
        let highest_cpu = self.info.get()?.highest_cpu?;
        if highest_cpu < needs.needed_cpu_number {
            return Some(msg!(
                "it is pinned to CPU {}, which is not there",
                needs.needed_cpu_number
            ));
        }
        None
    }
}

/// Why a start from a config would fail here, apart from memory and CPUs. A missing `block-drbd` is
/// named before any obstacle that was found when the config was read.
fn why_start_would_fail(system: &dyn Look, requirements: &ConfigRequirements) -> Option<Message> {
    let mut disks = requirements.disks.iter();
    if disks.any(|disk| disk.promoter == Promoter::HotplugScript)
        && let Some(why) = missing_script(system)
    {
        return Some(why);
    }
    requirements.obstacle.as_ref().map(Message::plain)
}

fn missing_script(system: &dyn Look) -> Option<Message> {
    let is_missing = system.access(Path::new(BLOCK_DRBD)).is_err();
    is_missing.then(|| msg!("there is no {}", BLOCK_DRBD))
}

/// The domUs that have a config here, or are in a list that another host has sent.
fn known_domus(inventory: &Inventory) -> BTreeSet<&DomuName> {
    let mut domus = BTreeSet::from_iter(inventory.configs.iter().map(|config| &config.domu));
    // The inventory leaves out a config with an error, so the domUs of the lists are added.
    for list in inventory.received_lists.values() {
        domus.extend(list.current_records().map(|(domu, _)| domu));
    }
    domus
}
