//! Checks whether a guest would come up from the config that a standby has for it, with its data
//! and its network.
//!
//! Each host has checked its own configs for its inventory, with the result [`DomuStartNeeds`].
//! This file reads those results, and compares the standby's config with the running domU.

use super::guest::RehearsedGuest;
use crate::core::fleet::failover::FailoverObstacle;
use crate::core::fleet::model::DomuOnHost;
use crate::core::host_facts::network::{LostUplink, Uplink, lost_uplinks};
use crate::core::inventory::ConfigSummary;
use crate::core::inventory::capacity::{DomuStartNeeds, StartCapacity};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName, join};
use crate::core::report::xen::{DEFAULT_BRIDGE, Toolstack};
use crate::core::standby::selection::missing_disks;
use crate::core::storage::volumes::{SharedVolume, first_not_in};
use crate::core::stored::domu_list::{ListedDomu, volume_missing_from_config};
use crate::msg;

impl RehearsedGuest<'_, '_> {
    /// Why the domU would not come up from the config on that host, or not with its data.
    pub(super) fn config_obstacle(&self, host: &HostName) -> Option<FailoverObstacle> {
        let needs = self.start_needs(host);
        if let Some(why) = needs.and_then(|needs| needs.obstacle.as_ref()) {
            return Some(FailoverObstacle::cannot_boot(host, why));
        }
        if let Some(why) = needs.and_then(|needs| needs.local_disk_refusal.clone()) {
            return Some(self.local_disk_obstacle(host, why));
        }
        if let Some(lack) = self
            .missing_program(host)
            .or_else(|| self.pci_obstacle(host))
        {
            return Some(lack);
        }
        let missing = self.disks_missing_in_config(host);
        if !missing.is_empty() {
            let why = msg!("its config on {} lacks DRBD {}", host, join(missing, ", "));
            return Some(FailoverObstacle::of_config(host, why));
        }
        if let Some(SharedVolume { path, .. }) = self.differing_volume(host) {
            let why = msg!("its config on {} differs in the volume {}", host, path);
            return Some(FailoverObstacle::of_config(host, why));
        }
        self.network_obstacle(host, &needs?.bridges)
    }

    /// Why the domU would not come up again on its own host. A standby is compared with that host
    /// in more, such as the disks.
    pub(super) fn restart_obstacle(&self) -> Option<FailoverObstacle> {
        let host = self.dead;
        let needs = self.start_needs(host)?;
        if let Some(why) = &needs.obstacle {
            return Some(FailoverObstacle::cannot_boot(host, why));
        }
        if let (Some(needed), Some(total)) = (needs.memory, self.capacity(host)?.total_memory)
            && needed > total
        {
            let why = msg!(
                "it needs {} MiB, and the whole machine has {}",
                needed,
                total
            );
            return Some(FailoverObstacle::cannot_boot(host, &why));
        }
        self.missing_program(host)
            .or_else(|| self.network_obstacle(host, &needs.bridges))
    }

    /// The qemu or the firmware that the domU needs, and that host lacks.
    fn missing_program(&self, host: &HostName) -> Option<FailoverObstacle> {
        if self.lacks(host, |needs| needs.has_qemu) {
            Some(FailoverObstacle::no_qemu(host))
        } else if self.lacks(host, |needs| needs.has_uefi_firmware) {
            Some(FailoverObstacle::no_uefi_firmware(host))
        } else {
            None
        }
    }

    /// Whether that host lacks a file that is looked for in its usual places. If it is not found
    /// where the domU runs, nor on any other host, it is in a place that we do not know.
    fn lacks(&self, host: &HostName, has: fn(&DomuStartNeeds) -> Option<bool>) -> bool {
        let has_on = |host: &HostName| self.start_needs(host).and_then(has);
        let mut all = self.fleet.inventories().into_iter();
        let is_in_usual_place =
            has_on(self.dead) != Some(false) || all.any(|other| has_on(&other.host) == Some(true));
        has_on(host) == Some(false) && is_in_usual_place
    }

    /// The obstacle if the config on that host may give the domU another kind of PCI device than it
    /// has now. The same address may be the standby's own disk controller.
    fn pci_obstacle(&self, host: &HostName) -> Option<FailoverObstacle> {
        let present = &self.start_needs(self.dead)?.pci_models;
        if present.is_empty() {
            return None;
        }
        let mut devices = self.start_needs(host)?.pci_models.iter();
        let (address, _) = devices.find(|(_, model)| !present.values().any(|own| own == *model))?;
        let why = msg!("PCI device {} is of another kind", address);
        Some(FailoverObstacle::cannot_boot(host, &why))
    }

    /// The obstacle for a domU that writes to a disk outside DRBD, which the standby refuses for
    /// the reason `why`.
    ///
    /// With `--ignore disks` in the domU's table entry, the operator vouches that the hosts of that
    /// entry see the same data on such a disk. A standby learns of this from the list that the host
    /// with the entry sends. If it is one of those hosts and still refuses, it lacks that list.
    fn local_disk_obstacle(&self, standby: &HostName, why: Message) -> FailoverObstacle {
        let with_entry = self.host_whose_entry_ignores_disks();
        let Some(sender) = with_entry.filter(|it| entry_names_standby(it, standby)) else {
            let advice = msg!(
                "Give it a DRBD resource. If both hosts share the disk, add --ignore disks to the domU's entry."
            );
            return FailoverObstacle::new(why, Advice::Do(advice));
        };
        let why = msg!(
            "{} does not know that its entry has --ignore disks",
            standby
        );
        let advice = match sender.toolstack {
            Toolstack::Xl => OwnCommand::CheckSync.as_fix().on(sender.host),
            Toolstack::Xm => Advice::Do(msg!("With xm, only a failover by name starts it.")),
        };
        FailoverObstacle::new(why, advice)
    }

    /// Whether `failover ALL` on this standby leaves the domU to other hosts. It does so if it
    /// refuses a disk outside DRBD, and an entry with `--ignore disks` names only other hosts.
    pub(super) fn is_reserved_for_other_hosts(&self, standby: &HostName) -> bool {
        let needs = self.start_needs(standby);
        let with_entry = || self.host_whose_entry_ignores_disks();
        needs.is_some_and(|needs| needs.local_disk_refusal.is_some())
            && with_entry().is_some_and(|it| !entry_names_standby(it, standby))
    }

    /// The host whose table entry for the domU has `--ignore disks`.
    fn host_whose_entry_ignores_disks(&self) -> Option<&DomuOnHost<'_>> {
        self.domu.hosts.iter().find(|on_host| {
            self.start_needs(on_host.host)
                .is_some_and(|needs| needs.ignores_disks)
        })
    }

    /// A volume on a shared resource that the config on that host gets wrong.
    fn differing_volume(&self, host: &HostName) -> Option<&SharedVolume> {
        let standby_volumes = &self.start_needs(host)?.volumes;
        let lists = &self.fleet.inventory_of(host)?.received_lists;
        // The lists that the host has received show a volume in use, and its config lacks that one.
        let missing = volume_missing_from_config(lists, &self.domu.name, standby_volumes);
        if missing.is_some() {
            return missing;
        }
        // Otherwise, a volume that is only in this config, or only in that on the domU's host.
        let running = &self.start_needs(self.dead)?.volumes;
        first_not_in(running, standby_volumes).or(first_not_in(standby_volumes, running))
    }

    /// The resources that the domU uses, and that the config on that host lacks.
    ///
    /// A real failover takes those in use from the dead host's list. Here they come from the
    /// running domU, because the list would show a change only a minute later, and with `xm` there
    /// is no list.
    fn disks_missing_in_config(&self, host: &HostName) -> Vec<ResourceName> {
        let (Some(runner), Some(config)) = (self.domu.on(self.dead), self.config(host)) else {
            return Vec::new();
        };
        let in_use = runner.disks.iter().filter(|disk| disk.is_primary());
        let configured = self.config(runner.host).map(ConfigSummary::all_resources);
        // `missing_disks` has the failover's rule: a disk that was only attached by hand usually
        // does not count. It takes a record of a list, so one is made up for the running domU.
        let running = ListedDomu {
            resources_in_use: in_use.map(|disk| disk.name().clone()).collect(),
            resources: configured.into_iter().flatten().cloned().collect(),
            ..ListedDomu::default()
        };
        missing_disks(&running, &Vec::from_iter(config.all_resources().cloned()))
    }

    /// A bridge of the domU that is missing on that host, or has no uplink there.
    fn network_obstacle(&self, host: &HostName, bridges: &[String]) -> Option<FailoverObstacle> {
        let has_bridge = |host: &HostName, bridge: &String| {
            let capacity = self.capacity(host);
            capacity.is_some_and(|capacity| capacity.interfaces.contains(bridge))
        };
        for bridge in bridges {
            // A card without `bridge=` is listed with the default bridge. If the domU's present
            // host does not have that one, the card must be on another.
            let is_unused = bridge == DEFAULT_BRIDGE && !has_bridge(self.dead, bridge);
            if !is_unused && !has_bridge(host, bridge) {
                return Some(FailoverObstacle::no_bridge(host, bridge));
            }
        }
        let lost = self.first_lost_uplink(host, bridges)?;
        let advice = lost.advice().on(host);
        Some(FailoverObstacle::new(lost.describe(host), advice))
    }

    /// The first of the domU's bridges that would not reach other machines on that host.
    fn first_lost_uplink(&self, host: &HostName, bridges: &[String]) -> Option<LostUplink> {
        let standby_bridges = &self.fleet.inventory_of(host)?.bridges;
        let Some(running) = self.fleet.inventory_of(self.dead) else {
            // The domU's host has not answered, so there are no bridges to compare with. Each
            // uplink that is down counts: nothing shows that the domU does without it now.
            let lost = lost_uplinks(bridges, standby_bridges, &[]);
            return lost.into_iter().next();
        };
        // Given the bridges to compare with, this also finds one that has no network card on the
        // standby, but a live uplink on the domU's host.
        let lost = lost_uplinks(bridges, standby_bridges, &[&running.bridges]);
        // It finds every uplink that is down, too. One that the domU lacks already is no loss.
        lost.into_iter().find(|lost| {
            let now = running.bridges.get(&lost.bridge);
            now.is_some_and(|bridge| bridge.uplink == Uplink::Live)
        })
    }

    pub(super) fn config(&self, host: &HostName) -> Option<&ConfigSummary> {
        self.fleet.inventory_of(host)?.config(&self.domu.name)
    }

    fn start_needs(&self, host: &HostName) -> Option<&DomuStartNeeds> {
        self.domu.start_needs_on(host)
    }

    fn capacity(&self, host: &HostName) -> Option<&StartCapacity> {
        self.fleet.inventory_of(host)?.capacity.as_ref()
    }
}

/// Whether the domU's table entry on that host names the standby.
fn entry_names_standby(with_entry: &DomuOnHost<'_>, standby: &HostName) -> bool {
    with_entry.table_hosts.unwrap_or_default().contains(standby)
}
