//! Finds out this host's [`StartCapacity`]. It runs `xl info`, and `xl cpupool-list` if a config
//! names a pool.

use crate::core::capacity::{BootOutlook, StartCapacity};
use crate::core::inventory::Inventory;
use crate::core::message::Message;
use crate::core::names::DomuName;
use crate::core::needs::Needs;
use crate::core::settings::SettingsFile;
use crate::core::snapshot::{ConfigSnapshot, DiskSnapshot, Promoter};
use crate::core::standby::volumes;
use crate::core::storage::why_left_out;
use crate::host::observe::details;
use crate::host::observe::inspect::HostState;
use crate::host::observe::inventory::BLOCK_DRBD;
use crate::host::store::settings;
use crate::msg;
use crate::system::System;
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The names of the CPU pools, read when they are first needed. `None`: they cannot be read.
type CpuPools = OnceCell<Option<Vec<String>>>;

impl HostState {
    /// What this host can offer the domUs of its inventory, and what each would need to start here.
    pub(crate) fn capacity(&self, system: &dyn System, inventory: &Inventory) -> StartCapacity {
        let mut domus: BTreeSet<&DomuName> = inventory
            .configs
            .iter()
            .map(|config| &config.domu)
            .collect();
        // The inventory leaves out a config with an error, so the domUs of the lists are added.
        for list in inventory.lists.values() {
            domus.extend(list.all_kept().map(|(domu, _)| domu));
        }
        let memory = (!domus.is_empty()).then(|| self.memory_available(system));
        let pools = OnceCell::new();
        let mut configs = BTreeMap::new();
        for snapshot in &inventory.ends {
            if let Some(config) = snapshot.config.found() {
                let outlook = self.boot_outlook(system, &snapshot.domu, config, &pools);
                configs.insert(snapshot.domu.clone(), outlook);
            }
            domus.remove(&snapshot.domu);
        }
        for domu in domus {
            if let (Some(config), _) = self.config(system, domu) {
                let outlook = self.boot_outlook(system, domu, &config, &pools);
                configs.insert(domu.clone(), outlook);
            }
        }
        // Memory that cannot be seen must not count as enough.
        if let Some(Err(why)) = &memory {
            for outlook in configs.values_mut() {
                outlook
                    .obstacle
                    .get_or_insert(msg!("the free memory is unknown: {}", why));
            }
        }
        StartCapacity {
            free_memory: memory.and_then(Result::ok),
            accepts_low_memory: settings::peek(system, SettingsFile::Migrate).accepts_low_memory,
            interfaces: self.interfaces.clone(),
            configs,
        }
    }

    /// What a start from this config would need here, and what would be in its way.
    fn boot_outlook(
        &self,
        system: &dyn System,
        domu: &DomuName,
        config: &ConfigSnapshot,
        pools: &CpuPools,
    ) -> BootOutlook {
        let Some(boot) = &config.boot else {
            return BootOutlook {
                obstacle: Some(msg!("{} has an error", config.path)),
                ..BootOutlook::default()
            };
        };
        let mut obstacle = boot.obstacle.as_ref().map(Message::plain);
        let needs_script = boot
            .disks
            .iter()
            .any(|disk| disk.promoter == Promoter::Script);
        if needs_script && system.access(Path::new(BLOCK_DRBD)).is_err() {
            obstacle = Some(msg!("there is no {}", BLOCK_DRBD));
        }
        let mut disks = boot.disks.iter();
        let local_disk = disks.find(|disk| disk.is_local() && !disk.is_missing());
        let may_fail_over = || {
            self.placement(system, domu, Some(&config.path))
                .may_fail_over_onto_local_disks()
        };
        let xen = self.info.get().map_or("", |info| &info.xen);
        let memory = config
            .settings
            .as_ref()
            .and_then(|settings| settings.memory());
        BootOutlook {
            memory: memory.map(|memory| boot.needs.with_overhead(memory, xen)),
            bridges: boot.bridges.clone(),
            volumes: volumes::of_disks(&boot.disks),
            obstacle: obstacle.or_else(|| self.missing_cpus(system, &boot.needs, pools)),
            local_disk: local_disk
                .filter(|_| !may_fail_over())
                .map(DiskSnapshot::why_local),
            ignores_disks: self.entry_ignores_disks(domu),
            has_qemu: boot.needs.qemu.then(|| details::has_qemu(system)),
            is_left_out: why_left_out(&boot.disks).is_some(),
        }
    }

    /// Why Xen would find no CPU for the domU.
    fn missing_cpus(
        &self,
        system: &dyn System,
        needs: &Needs,
        pools: &CpuPools,
    ) -> Option<Message> {
        if let Some(pool) = &needs.pool {
            let Some(pools) = pools.get_or_init(|| details::pools(system)) else {
                return Some(msg!("the CPU pools cannot be read"));
            };
            if !pools.contains(pool) {
                return Some(msg!("there is no CPU pool {}", pool));
            }
        }
        let (highest, first) = (self.info.get()?.highest_cpu?, needs.pinned_from);
        (highest < first).then(|| msg!("it is pinned to CPU {}, which is not there", first))
    }
}
