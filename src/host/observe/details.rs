//! Finds out what a host offers a domU, for the checks before a migration.
//!
//! Facts that are cheap to read are in every view, as [`Offers`]. The others, such as CPUID
//! policies or whether some file exists, are looked up only when an [`Inquiry`] asks for them. This
//! file answers inquiries about this host. `host/peers/inquiries.rs` has the side that asks.

use crate::core::host_facts::cpu::{Cpuid, HostCpuid};
use crate::core::protocol::hex;
use crate::core::report::names::{DomuName, HostName};
use crate::core::report::xen::{Toolstack, is_older_xen};
use crate::core::storage::DiskAtPath;
use crate::core::view::{Details, Inquiry, Offers};
use crate::host::observe::inspect::DrbdState;
use crate::host::observe::lvm::MappingCheck;
use crate::host::observe::{block_layers, hostname, inspect};
use crate::peer::ssh;
use crate::system::{CallError, Look, Query};
use crate::xen::{self, parse::cpuid::policy};
use sha2::{Digest, Sha256};
use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

/// Where distributions and `make install` put the qemu that xl starts.
const QEMU: [&str; 7] = [
    "/usr/libexec/xen-qemu-system-i386",
    "/usr/bin/qemu-system-i386",
    "/usr/lib/xen/bin/qemu-system-i386",
    "/usr/lib64/xen/bin/qemu-system-i386",
    "/usr/libexec/xen/bin/qemu-system-i386",
    "/usr/local/lib/xen/bin/qemu-system-i386",
    "/usr/local/libexec/xen/bin/qemu-system-i386",
];

/// Where distributions and `make install` put the firmware for `bios = "ovmf"`.
const UEFI_FIRMWARE: [&str; 7] = [
    "/usr/share/ovmf/OVMF.fd",
    "/usr/share/ovmf/OVMF.xen.fd",
    "/usr/share/qemu/ovmf-x86_64-xen-4m.bin",
    "/usr/lib/xen/boot/ovmf.bin",
    "/usr/libexec/xen/boot/ovmf.bin",
    "/usr/local/lib/xen/boot/ovmf.bin",
    "/usr/local/libexec/xen/boot/ovmf.bin",
];

/// How many `xen-cpuid` run at the same time.
const MAX_PARALLEL_CALLS: usize = 8;

/// The part of [`Offers`] that can be read from files, without running a program.
pub(super) fn offers(system: &dyn Look) -> Offers {
    Offers {
        cpu_digest: cpu_digest(system),
        is_arm: xen::is_arm(system),
        qemu: has_qemu(system),
        ..Offers::default()
    }
}

/// Whether the qemu that xl starts is installed.
pub(super) fn has_qemu(system: &dyn Look) -> bool {
    QEMU.iter().any(|it| exists(system, it) == Some(true))
}

pub(super) fn has_uefi_firmware(system: &dyn Look) -> bool {
    UEFI_FIRMWARE
        .iter()
        .any(|path| exists(system, path) == Some(true))
}

/// A short hash of the model and the features of the first processor. It is equal on two hosts with
/// the same CPU and microcode.
fn cpu_digest(system: &dyn Look) -> Option<String> {
    const KEYS: [&str; 6] = [
        "vendor_id",
        "cpu family",
        "model",
        "stepping",
        "microcode",
        "flags",
    ];
    let text = system.read_text("/proc/cpuinfo").ok()?;
    let mut digest = Sha256::new();
    for line in text.lines().take_while(|line| !line.is_empty()) {
        if let Some((key, _)) = line.split_once(':')
            && KEYS.contains(&key.trim())
        {
            digest.update(line);
        }
    }
    Some(hex(&digest.finalize()[..8]))
}

/// Whether a file exists. `None` if that cannot be found out.
fn exists(system: &dyn Look, path: &str) -> Option<bool> {
    match system.access(Path::new(path)) {
        Ok(_) => Some(true),
        Err(why) if matches!(why.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Some(false)
        }
        Err(_) => None,
    }
}

/// Answers an inquiry about this host. `asker` is the other host of the migration.
pub(crate) fn answer_inquiry(system: &dyn Look, inquiry: &Inquiry, asker: &HostName) -> Details {
    let mut details = Details::default();
    for path in &inquiry.files {
        if let Some(exists) = exists(system, path) {
            details.files.insert(path.clone(), exists);
        }
    }
    add_disks(system, inquiry, &mut details);
    if inquiry.cpuid {
        // `xen-cpuid -p` prints Xen's CPUID policies, from which `policy` picks one by its name.
        // The `Max` policies have the most that a guest of each type can get on this host.
        let shown = Query::new("xen-cpuid", ["-p"]).stdout_on(system);
        let text = shown.unwrap_or_default();
        details.cpuid = HostCpuid {
            pv: policy(&text, "PV Max"),
            hvm: policy(&text, "HVM Max"),
        };
    }
    if inquiry.pools {
        details.pools = cpu_pool_names(system);
    }
    if inquiry.root_ssh {
        details.root_ssh = can_log_in(system, asker);
    }
    if !inquiry.guest_cpuids.is_empty() {
        details.guest_cpuids = cpuid_of_domus(system, inquiry);
    }
    details
}

/// Adds each disk of an inquiry, with the devices and DRBD resources below it. A disk that cannot
/// be inspected is left out.
fn add_disks(system: &dyn Look, inquiry: &Inquiry, details: &mut Details) {
    // DRBD's state is read only when a disk needs it. `None`: it could not be read completely.
    let drbd = LazyCell::new(|| {
        let us = hostname::host(system).ok()?;
        Some(inspect::drbd_state(system, &us)).filter(|drbd| drbd.read_errors.is_empty())
    });
    let mut mappings = MappingCheck::new(system);
    for path in &inquiry.disks {
        // `top` is the device at the path, with all layers below it.
        let Ok(top) = block_layers::layers_below(system, path) else {
            // A disk that is known to be missing is reported, with `exists` false.
            if exists(system, path) == Some(false) {
                details.disks.insert(path.clone(), DiskAtPath::default());
            }
            continue;
        };
        let mut disk = DiskAtPath {
            exists: true,
            is_on_network: top.is_on_network(),
            lvm_uuid: top.lvm_uuid().map(str::to_string),
            ..DiskAtPath::default()
        };
        if top.has_drbd() {
            // Without DRBD's state the disk cannot be inspected.
            let Some(drbd) = &*drbd else { continue };
            disk.stack = top.stack(&drbd.conf.resources);
            if needs_mapping_check(&disk, drbd) {
                disk.mapping_fault = mappings.first_fault(&top);
            }
            add_replicas_below(&disk, drbd, details);
        } else {
            disk.is_swap = block_layers::is_swap(system, path);
        }
        details.disks.insert(path.clone(), disk);
    }
}

/// Whether to compare the kernel's mapping of the disk's logical volumes with LVM's metadata. If
/// several hosts can use a volume, another one may have changed it.
fn needs_mapping_check(disk: &DiskAtPath, drbd: &DrbdState) -> bool {
    disk.stack.as_ref().is_some_and(|stack| {
        let is_for_several_hosts = stack.exclusive.is_none();
        // Reading the metadata would hang while DRBD has suspended its I/O.
        is_for_several_hosts && !drbd.is_suspended(stack)
    })
}

/// Adds the replica of each resource below `disk`, unless an earlier disk has added it.
fn add_replicas_below(disk: &DiskAtPath, drbd: &DrbdState, details: &mut Details) {
    for name in disk.stack.iter().flat_map(|stack| &stack.resources) {
        let mut listed = details.replicas.iter();
        if !listed.any(|it| it.replica.resource == *name) {
            details.replicas.extend(drbd.resource_without_options(name));
        }
    }
}

/// Whether root's own ssh gets to that host, as `xl migrate` would use it. `None`: one of the hosts
/// was too busy to tell.
pub(crate) fn can_log_in(system: &dyn Look, host: &HostName) -> Option<bool> {
    let options = ["-o", "BatchMode=yes", "-o", "ConnectTimeout=10"];
    let words = options.into_iter().chain(["--", host.as_str(), "true"]);
    match system.query(&Query::new("ssh", words).with_time_limit(Duration::from_secs(20))) {
        Ok(output) if output.is_success() => Some(true),
        Ok(output) if ssh::may_be_overload(&output.stderr) => None,
        Ok(_) | Err(CallError::NotFound(_)) => Some(false),
        Err(_) => None,
    }
}

/// The first column of `xl cpupool-list`, without its heading.
pub(super) fn cpu_pool_names(system: &dyn Look) -> Option<Vec<String>> {
    let text = Query::new("xl", ["cpupool-list"]).stdout_on(system)?;
    let rows = text.lines().skip(1);
    let names = rows.filter_map(|line| line.split_whitespace().next());
    Some(names.map(String::from).collect())
}

/// The CPUID of the running domUs that an inquiry names. Xen before 4.14 does not show it.
fn cpuid_of_domus(system: &dyn Look, inquiry: &Inquiry) -> BTreeMap<DomuName, Cpuid> {
    // Older versions make a domU's CPUID anew on each host, so it does not tell what the guest saw
    // when it booted.
    if xen::version(system).is_none_or(|version| is_older_xen(&version, "4.14")) {
        return BTreeMap::new();
    }
    let (mut running, mut calls) = (Vec::new(), Vec::new());
    for domain in xen::domains(system, Toolstack::Xl).unwrap_or_default() {
        if let Ok(domu) = domain.name.parse()
            && inquiry.guest_cpuids.contains(&domu)
        {
            running.push((domu, domain.id));
            calls.push(Query::new("xen-cpuid", ["-p", &domain.id.to_string()]));
        }
    }
    let answers = system.query_all(&calls, MAX_PARALLEL_CALLS);
    let mut found = BTreeMap::new();
    for ((domu, id), answer) in running.into_iter().zip(answers) {
        let text = answer.map(|output| output.stdout).unwrap_or_default();
        found.extend(policy(&text, &format!("Domain {id}")).map(|cpuid| (domu, cpuid)));
    }
    found
}
