//! Checks of what the domU itself needs: that it can migrate at all, and that the target has the
//! memory, CPU, files and bridges for it to arrive and to reboot there.
//!
//! `here` is the domU on the source, and `there` is the domU on the target. A check that fails adds
//! an [`Objection`], which prevents the migration. [`cautions`] only warns.
//!
//! Most checks compare `here.needs`, what the domU requires of a host, with `there.offers`, what
//! the target has.

use crate::core::host_facts::cpu::{CpuMismatch, Cpuid, abridged_list};
use crate::core::migration::precheck::{Checks, Objection};
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::message::Message;
use crate::core::report::names::join;
use crate::core::report::xen::{DEFAULT_BRIDGE, Toolstack, is_older_xen};
use crate::core::view::{DomainNameKind, DomuView, network};
use crate::msg;

impl Checks<'_> {
    /// Checks what keeps the domU from migrating to any host.
    pub(super) fn check_guest_can_migrate(&mut self) {
        let (here, domu) = (self.here, &self.here.domu);
        if here.offers.as_ref().is_some_and(|offers| offers.is_arm) {
            let what = msg!("Xen on ARM cannot migrate a running domU");
            let cold = Advice::Do(msg!("Move it with --cold."));
            self.add_unignorable(Check::Versions, what, cold);
        }
        if guest_type(here) == Some("pv") && here.can_live_migrate_pv == Some(false) {
            let what = msg!("this Xen cannot migrate PV domUs (no shadow paging)");
            let set = msg!(
                "Set type=\"pvh\" in the config of {}, and restart it.",
                domu
            );
            self.add_unignorable(Check::Versions, what, Advice::Do(set));
        }
        if !here.needs.pci.is_empty() {
            let devices = join(&here.needs.pci, ", ");
            let what = msg!("{} owns a PCI device of {} ({})", domu, here.host, devices);
            let tool = here.toolstack;
            let detach = format!("{tool} pci-detach {domu} {}", here.needs.pci[0]);
            let advice = Advice::If(msg!("it can do without"), detach).on(&here.host);
            self.add_objection(Check::Devices, what, advice);
        }
        if here.needs.vnuma {
            let what = msg!("Xen cannot migrate a domU with vNUMA");
            let remove = msg!("Remove vnuma from the config of {}, and restart it.", domu);
            self.add_objection(Check::Devices, what, Advice::Do(remove));
        }
        self.check_cached_disks();
    }

    /// Checks for disks with a write cache in qemu. The source flushes that cache only when the
    /// guest already runs on the target.
    fn check_cached_disks(&mut self) {
        let here = self.here;
        if here.running_domain().is_none() {
            return;
        }
        for path in here.needs.cached_disks.iter().flatten() {
            let what = msg!(
                "qemu caches {}, so a live migration of a PV or PVH domU can corrupt it",
                path
            );
            let advice = msg!("For live migrations, give it a raw disk without backendtype=qdisk.");
            self.add_unignorable(Check::Disks, what, Advice::Do(advice));
        }
    }

    /// Checks that the target has all that the domU needs.
    pub(super) fn check_guest_fits_target(&mut self, there: &DomuView) {
        self.check_memory(there);
        self.check_xen_version(there);
        self.check_cpu(there);
        self.check_cpu_pool(there);
        self.check_cpu_pinning(there);
        self.check_bridges(there);
        self.check_files(there);
    }

    fn check_memory(&mut self, there: &DomuView) {
        let (here, to) = (self.here, &there.host);
        let (needed, free) = (here.memory_needed(), there.memory_available());
        let has_domain_to_send = here.domain_named(DomainNameKind::Plain).is_some();
        if has_domain_to_send && free < needed {
            let what = msg!(
                "{} has {} MiB free, {} needs {} MiB",
                to,
                free,
                here.domu,
                needed
            );
            let advice = Advice::Do(msg!("Free memory on {}.", to));
            self.add_objection(Check::Memory, what, advice);
        }
    }

    fn check_xen_version(&mut self, there: &DomuView) {
        let (here, to) = (self.here, &there.host);
        if is_older_xen(&there.xen_version, &here.xen_version) {
            let what = msg!(
                "{} has an older Xen ({}, here {})",
                to,
                there.xen_version,
                here.xen_version
            );
            let upgrade = Advice::Do(msg!("Upgrade Xen on {}.", to));
            self.add_objection(Check::Versions, what, upgrade);
        }
    }

    /// Checks that the target's CPU has all that the domU booted with.
    fn check_cpu(&mut self, there: &DomuView) {
        let (domu, to) = (&self.here.domu, &there.host);
        let Some(mismatch) =
            cpuids(self.here, there).and_then(|(of_domu, offered)| of_domu.mismatch(offered))
        else {
            return;
        };
        let advice = match mismatch {
            CpuMismatch::SpeculationControls(_) => {
                msg!("Update the microcode of {}, or boot {} there.", to, domu)
            }
            _ => msg!(
                "Boot {} on {}, or limit its CPU with cpuid= in its config.",
                domu,
                to
            ),
        };
        let what = mismatch.describe(domu, to);
        self.add_objection(Check::Cpu, what, Advice::Do(advice));
    }

    fn check_cpu_pool(&mut self, there: &DomuView) {
        let (here, to) = (self.here, &there.host);
        let Some(offers) = &there.offers else { return };
        if let (Some(pool), Some(pools)) = (&here.needs.pool, &offers.details.pools)
            && !pools.contains(pool)
        {
            let what = msg!("{} has no CPU pool {}", to, pool);
            let create = Advice::Do(msg!("Create {} on {}.", pool, to));
            self.add_objection(Check::Devices, what, create);
        }
    }

    /// Checks that the target has the CPUs to which the domU is pinned. Xen cannot build a domain
    /// with a vCPU that has no CPU to run on (`libxl__build_pre`).
    fn check_cpu_pinning(&mut self, there: &DomuView) {
        let (domu, to) = (&self.here.domu, &there.host);
        // Each vCPU needs the lowest of its CPUs. With one pinned to 2-3 and one to 6-7, this is 6.
        let needed_cpu = self.here.needs.needed_cpu_number;
        let highest = there.offers.as_ref().and_then(|offers| offers.highest_cpu);
        if highest.is_some_and(|highest| highest < needed_cpu) {
            let what = msg!(
                "{} is pinned to CPU {}, which {} lacks",
                domu,
                needed_cpu,
                to
            );
            let change = msg!("Change cpus= in the config of {}, and restart it.", domu);
            self.add_objection(Check::Devices, what, Advice::Do(change));
        }
    }

    /// Checks that the target has the domU's bridges, with their uplinks.
    fn check_bridges(&mut self, there: &DomuView) {
        let (here, to) = (self.here, &there.host);
        for bridge in &here.bridges_used {
            // A card without `bridge=` is listed with the default bridge. If this host lacks that
            // one, the card is really on another, so the target does not need it either.
            let is_unused = bridge == DEFAULT_BRIDGE && !here.interfaces.contains(bridge);
            if !is_unused && !there.interfaces.contains(bridge) {
                let what = msg!("{} has no bridge {}", to, bridge);
                let create = Advice::Do(msg!("Create {} on {}.", bridge, to));
                self.add_objection(Check::Bridges, what, create);
            }
        }
        // An evacuation at shutdown accepts a lost uplink, and recognises it by `is_lost_uplink`.
        for lost in network::uplinks_lost_by_move(here, there) {
            self.objections.push(Objection {
                is_lost_uplink: true,
                ..Objection::new(Check::Bridges, lost.describe(to), lost.advice().on(to))
            });
        }
    }

    /// Checks that the target has the files and programs that the domU needs, to arrive and to
    /// reboot.
    fn check_files(&mut self, there: &DomuView) {
        let (here, domu, to) = (self.here, &self.here.domu, &there.host);
        let Some(offers) = &there.offers else { return };
        let is_missing = |path: &&String| offers.details.files.get(*path) == Some(&false);
        for path in here.needs.files.iter().filter(is_missing) {
            // A disk that the guest writes to has checks of its own. The advice to create or copy
            // the file would be wrong for it.
            let mut disks = here.disks.iter();
            if disks.any(|disk| disk.is_writable_disk() && disk.target == *path) {
                continue;
            }
            let what = msg!("{} has no {}", to, path);
            self.add_objection(Check::Files, what, how_to_provide(here, there, path));
        }
        // Files for a reboot count as `Check::Config`, which an evacuation at shutdown ignores: a
        // domU that cannot reboot is better than one that is stopped.
        for path in here.needs.boot_files.iter().filter(is_missing) {
            let what = msg!("{} could not reboot on {}, which has no {}", domu, to, path);
            let copy = Advice::Do(msg!("Copy {} to {}.", path, to));
            self.add_objection(Check::Config, what, copy);
        }
        // If qemu is not found here either, it is in a place that we do not know, and may be there
        // on the target too.
        let has_qemu_here = here.offers.as_ref().is_some_and(|offers| offers.qemu);
        if here.needs.qemu && has_qemu_here && !offers.qemu {
            let what = msg!("{} has no qemu, which an HVM domU needs", to);
            let install = msg!("Install it on {} (Debian: qemu-system-xen).", to);
            self.add_objection(Check::Config, what, Advice::Do(install));
        }
    }
}

/// What is unwise about a migration, but will not make it fail.
pub(crate) fn cautions(here: &DomuView, there: &DomuView) -> Vec<Message> {
    let (domu, to) = (&here.domu, &there.host);
    let mut warnings = Vec::new();
    if let Some((of_domu, offered)) = cpuids(here, there)
        && of_domu.mismatch(offered).is_none()
    {
        let missing = of_domu.missing_mitigations(offered);
        if !missing.is_empty() {
            let names = abridged_list(&missing);
            warnings.push(msg!(
                "the CPU of {} lacks mitigations that {} uses: {}",
                to,
                domu,
                names
            ));
        }
    }
    if here.toolstack == Toolstack::Xm
        && here.config.found().is_some()
        && there.config.is_known_absent()
    {
        warnings.push(msg!(
            "without its config {} cannot start {} in an emergency",
            to,
            domu
        ));
    }
    if here.needs.usb {
        warnings.push(msg!(
            "{} has a USB device of {}, which stays there",
            domu,
            here.host
        ));
    }
    warnings
}

/// The CPUID of the domU, and the most that the target can give it.
fn cpuids<'a>(here: &'a DomuView, there: &'a DomuView) -> Option<(&'a Cpuid, &'a Cpuid)> {
    let offered = there.details()?.cpuid.for_kind(guest_type(here)?)?;
    Some((here.needs.cpuid.as_ref()?, offered))
}

/// `pv`, `pvh` or `hvm`, if it is known.
fn guest_type(here: &DomuView) -> Option<&str> {
    here.domain_named(DomainNameKind::Plain)?
        .guest_type
        .as_deref()
}

/// The advice for a file or device of the domU that the target lacks.
fn how_to_provide(here: &DomuView, there: &DomuView, path: &str) -> Advice {
    let drive = here
        .disks
        .iter()
        .find(|disk| disk.cdrom && disk.target == path);
    match drive {
        // Only an emulated drive can be emptied.
        Some(drive) if guest_type(here) == Some("hvm") && here.toolstack == Toolstack::Xl => {
            let eject = format!("xl cd-eject {} {}", here.domu, drive.vdev);
            Advice::If(msg!("the CD is not needed"), eject).on(&here.host)
        }
        _ if path.starts_with("/dev/") => Advice::Do(msg!("Create {} on {}.", path, there.host)),
        _ => Advice::Do(msg!("Copy {} to {}.", path, there.host)),
    }
}
