//! Finds out this host's [`StartCapacity`]. It takes no program but `xl info`.

use crate::core::capacity::{BootOutlook, StartCapacity};
use crate::core::inventory::Inventory;
use crate::core::message::Message;
use crate::core::migration::precheck::{Check, ignored_checks};
use crate::core::names::DomuName;
use crate::core::settings::SettingsFile;
use crate::core::snapshot::{ConfigSnapshot, DiskSnapshot, Promoter};
use crate::core::standby::volumes;
use crate::core::storage::why_left_out;
use crate::host::observe::inspect::HostState;
use crate::host::observe::inventory::BLOCK_DRBD;
use crate::host::store::settings;
use crate::msg;
use crate::system::System;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

impl HostState {
    /// What this host has for the domUs of its inventory.
    pub(crate) fn capacity(&self, system: &dyn System, inventory: &Inventory) -> StartCapacity {
        let mut domus: BTreeSet<&DomuName> = inventory.configs.iter().map(|it| &it.domu).collect();
        // The inventory leaves out a config with an error.
        for list in inventory.lists.values() {
            domus.extend(list.all_kept().map(|(domu, _)| domu));
        }
        let memory = (!domus.is_empty()).then(|| self.memory_available(system));
        let mut configs = BTreeMap::new();
        for snapshot in &inventory.ends {
            if let Some(config) = snapshot.config.found() {
                let outlook = BootOutlook {
                    ignores_disks: ignored_checks(snapshot, None, &[]).contains(&Check::Disks),
                    ..self.boot_outlook(system, &snapshot.domu, config)
                };
                configs.insert(snapshot.domu.clone(), outlook);
            }
            domus.remove(&snapshot.domu);
        }
        for domu in domus {
            if let (Some(config), _) = self.config(system, domu) {
                configs.insert(domu.clone(), self.boot_outlook(system, domu, &config));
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

    fn boot_outlook(
        &self,
        system: &dyn System,
        domu: &DomuName,
        config: &ConfigSnapshot,
    ) -> BootOutlook {
        let Some(boot) = &config.boot else {
            return BootOutlook {
                obstacle: Some(msg!("{} has an error", config.path)),
                ..BootOutlook::default()
            };
        };
        let mut obstacle = boot.obstacle.as_ref().map(Message::plain);
        let needs_script = boot.disks.iter().any(|it| it.promoter == Promoter::Script);
        if needs_script && system.access(Path::new(BLOCK_DRBD)).is_err() {
            obstacle = Some(msg!("there is no {}", BLOCK_DRBD));
        }
        let mut disks = boot.disks.iter();
        let local_disk = disks.find(|it| it.is_local() && !it.is_missing());
        let has_local_data = || {
            self.placement(system, domu, Some(&config.path))
                .has_local_data()
        };
        let xen = self.info.get().map_or("", |info| &info.xen);
        let memory = config.settings.as_ref().and_then(|it| it.memory());
        BootOutlook {
            memory: memory.map(|memory| boot.needs.with_overhead(memory, xen)),
            bridges: boot.bridges.clone(),
            volumes: volumes::of_disks(&boot.disks),
            obstacle,
            local_disk: local_disk
                .filter(|_| !has_local_data())
                .map(DiskSnapshot::why_local),
            ignores_disks: false,
            is_left_out: why_left_out(&boot.disks).is_some(),
        }
    }
}
