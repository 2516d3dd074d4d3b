//! Finds out what a host offers a domU, for the checks before a migration.
//!
//! Facts that are cheap to read are in every snapshot, as [`Offers`]. The others, such as CPUID
//! policies or whether some file exists, are looked up only when an [`Inquiry`] asks for them. This
//! module answers inquiries about this host, and sends them to peers.

use crate::core::cpu::{Cpuid, HostCpuid};
use crate::core::migration::is_older_xen;
use crate::core::names::{DomuName, HostName};
use crate::core::needs::{Details, Inquiry, Offers};
use crate::core::protocol::hex;
use crate::core::snapshot::DomuSnapshot;
use crate::core::storage::DiskAtPath;
use crate::core::xen::Toolstack;
use crate::host::observe::inspect::DrbdState;
use crate::host::observe::lvm::MappingCheck;
use crate::host::observe::{block_layers, hostname, inspect};
use crate::peer::{RemoteHost, ssh};
use crate::system::{Call, CallError, System};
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

/// How many `xen-cpuid` run at the same time.
const MAX_PARALLEL_CALLS: usize = 8;

/// The part of [`Offers`] that can be read from files, without running a program.
pub(super) fn offers(system: &dyn System) -> Offers {
    Offers {
        cpu_digest: cpu_digest(system),
        is_arm: xen::is_arm(system),
        qemu: has_qemu(system),
        ..Offers::default()
    }
}

pub(super) fn has_qemu(system: &dyn System) -> bool {
    QEMU.iter().any(|path| exists(system, path) == Some(true))
}

/// A short hash of the model and the features of the first processor.
fn cpu_digest(system: &dyn System) -> Option<String> {
    const KEYS: [&str; 6] = [
        "vendor_id",
        "cpu family",
        "model",
        "stepping",
        "microcode",
        "flags",
    ];
    let bytes = system.read(Path::new("/proc/cpuinfo")).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    let mut digest = Sha256::new();
    for line in text.lines().take_while(|line| !line.is_empty()) {
        if line
            .split_once(':')
            .is_some_and(|(key, _)| KEYS.contains(&key.trim()))
        {
            digest.update(line);
        }
    }
    Some(hex(&digest.finalize()[..8]))
}

/// Whether a file exists. `None` if that cannot be found out.
fn exists(system: &dyn System, path: &str) -> Option<bool> {
    match system.access(Path::new(path)) {
        Ok(_) => Some(true),
        Err(why) if matches!(why.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Some(false)
        }
        Err(_) => None,
    }
}

/// Answers an inquiry of `asker` about this host.
pub(crate) fn answer_inquiry(system: &dyn System, inquiry: &Inquiry, asker: &HostName) -> Details {
    let mut details = Details::default();
    for path in &inquiry.files {
        if let Some(exists) = exists(system, path) {
            details.files.insert(path.clone(), exists);
        }
    }
    add_disks(system, inquiry, &mut details);
    if inquiry.cpuid {
        let text = stdout_of(system, &Call::new("xen-cpuid", ["-p"])).unwrap_or_default();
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
    if !inquiry.domus.is_empty() {
        details.domus = cpuid_of_domus(system, inquiry);
    }
    details
}

/// Adds what lies below the disks of an inquiry. One that cannot be inspected is left out.
fn add_disks(system: &dyn System, inquiry: &Inquiry, details: &mut Details) {
    // DRBD's state is read only when a disk needs it. `None`: it could not be read completely.
    let drbd = LazyCell::new(|| {
        let us = hostname::host(system).ok()?;
        Some(inspect::drbd_state(system, &us)).filter(|drbd| drbd.read_errors.is_empty())
    });
    let mut mappings = MappingCheck::new(system);
    for path in &inquiry.disks {
        let mut disk = DiskAtPath::default();
        // `top` is the device at the path, with all layers below it.
        let found = block_layers::layers_below(system, path);
        if let Ok(top) = &found {
            disk.is_on_network = top.is_on_network();
            disk.lvm_uuid = top.lvm_uuid().map(str::to_string);
        }
        match found {
            Ok(top) if top.has_drbd() => {
                // Without DRBD's state the disk cannot be inspected.
                let Some(drbd) = &*drbd else { continue };
                disk.exists = true;
                disk.stack = top.stack(&drbd.conf.resources);
                // Another host may have changed a logical volume that several can use, so its
                // mapping is compared with LVM's metadata. Reading that would hang while DRBD has
                // suspended its I/O.
                if let Some(stack) = &disk.stack
                    && stack.exclusive.is_none()
                    && !drbd.is_suspended(stack)
                {
                    disk.mapping_fault = mappings.first_fault(&top);
                }
                add_replicas_below(&disk, drbd, details);
            }
            // A disk outside DRBD.
            Ok(_) => {
                disk.exists = true;
                disk.is_swap = block_layers::is_swap(system, path);
            }
            // A disk that is known to be missing is reported, with `exists` false.
            Err(_) if exists(system, path) == Some(false) => {}
            Err(_) => continue,
        }
        details.disks.insert(path.clone(), disk);
    }
}

/// Adds the replica of each resource below `disk`, unless an earlier disk has added it.
fn add_replicas_below(disk: &DiskAtPath, drbd: &DrbdState, details: &mut Details) {
    for name in disk.stack.iter().flat_map(|stack| &stack.resources) {
        let is_listed = details
            .replicas
            .iter()
            .any(|listed| listed.replica.resource == *name);
        if !is_listed {
            details.replicas.extend(drbd.replica_without_options(name));
        }
    }
}

/// Whether root's own ssh gets to that host, as `xl migrate` would use it. `None`: one of the hosts
/// was too busy to tell.
pub(super) fn can_log_in(system: &dyn System, host: &HostName) -> Option<bool> {
    let words = [
        "-o",
        "BatchMode=yes",
        "-o",
        "ConnectTimeout=10",
        "--",
        host.as_str(),
        "true",
    ];
    match system.run(&Call::new("ssh", words).with_time_limit(Duration::from_secs(20))) {
        Ok(output) if output.is_success() => Some(true),
        Ok(output) if ssh::may_be_overload(&output.stderr) => None,
        Ok(_) | Err(CallError::NotFound(_)) => Some(false),
        Err(_) => None,
    }
}

/// The first column of `xl cpupool-list`, without its heading.
pub(super) fn cpu_pool_names(system: &dyn System) -> Option<Vec<String>> {
    let text = stdout_of(system, &Call::new("xl", ["cpupool-list"]))?;
    let names = text
        .lines()
        .skip(1)
        .filter_map(|line| line.split_whitespace().next());
    Some(names.map(String::from).collect())
}

/// The CPUID of the running domUs that an inquiry names. Xen before 4.14 does not show it.
fn cpuid_of_domus(system: &dyn System, inquiry: &Inquiry) -> BTreeMap<DomuName, Cpuid> {
    // Older versions make a domU's CPUID anew on each host, so it does not tell what the guest saw
    // when it booted.
    if xen::version(system).is_none_or(|version| is_older_xen(&version, "4.14")) {
        return BTreeMap::new();
    }
    let mut running: Vec<(DomuName, u32)> = Vec::new();
    for domain in xen::domains(system, Toolstack::Xl).unwrap_or_default() {
        if let Ok(domu) = domain.name.parse()
            && inquiry.domus.contains(&domu)
        {
            running.push((domu, domain.id));
        }
    }
    let calls: Vec<Call> = running
        .iter()
        .map(|(_, id)| Call::new("xen-cpuid", ["-p", &id.to_string()]))
        .collect();
    let mut found = BTreeMap::new();
    for ((domu, id), answer) in running
        .into_iter()
        .zip(system.run_all(&calls, MAX_PARALLEL_CALLS))
    {
        let text = answer.map(|output| output.stdout).unwrap_or_default();
        found.extend(policy(&text, &format!("Domain {id}")).map(|cpuid| (domu, cpuid)));
    }
    found
}

/// The standard output of a call, if it has succeeded.
fn stdout_of(system: &dyn System, call: &Call) -> Option<String> {
    let output = system.run(call).ok().filter(|output| output.is_success())?;
    Some(output.stdout)
}

/// The inquiries for some migrations, collected so that each host is asked only once.
/// The key is the name that the host has for itself.
#[derive(Default)]
pub(crate) struct Inquiries(BTreeMap<HostName, InquiryForHost>);

/// What one host is to be asked.
struct InquiryForHost {
    /// The peer of the migration. If another host is asked, this is the name under which it is
    /// reached. If this host is asked, it is the peer on whose behalf it answers.
    peer: HostName,
    inquiry: Inquiry,
}

/// The answers of each host, by the name that it has for itself.
pub(crate) struct InquiryAnswers(BTreeMap<HostName, Details>);

impl Inquiries {
    /// Adds a migration between this host and `peer`, in either direction.
    pub(crate) fn add(&mut self, source: &DomuSnapshot, target: &DomuSnapshot, peer: &HostName) {
        self.inquiry_for(source, peer)
            .add_for_source(source, target);
        self.inquiry_for(target, peer)
            .add_for_target(source, target);
    }

    fn inquiry_for(&mut self, snapshot: &DomuSnapshot, peer: &HostName) -> &mut Inquiry {
        let entry = self.0.entry(snapshot.host.clone());
        let for_host = entry.or_insert_with(|| InquiryForHost {
            peer: peer.clone(),
            inquiry: Inquiry::default(),
        });
        &mut for_host.inquiry
    }

    /// Asks each host its inquiry. `connected` is a peer to which there is a connection already.
    pub(crate) fn ask(
        self,
        system: &dyn System,
        us: &HostName,
        connected: Option<&RemoteHost<'_>>,
    ) -> InquiryAnswers {
        let mut answers = BTreeMap::new();
        for (host, InquiryForHost { peer, inquiry }) in self.0 {
            if inquiry.is_empty() {
                continue;
            }
            let details = if host == *us {
                answer_inquiry(system, &inquiry, &peer)
            } else if let Some(connected) = connected.filter(|remote| remote.host == peer) {
                connected.details(&inquiry)
            } else {
                RemoteHost::new(system, us, &peer).details(&inquiry)
            };
            answers.insert(host, details);
        }
        InquiryAnswers(answers)
    }
}

impl InquiryAnswers {
    /// Adds the answers to the two snapshots of a migration. The source was asked only about the
    /// guest's CPUID, its local disks and root's ssh, and the target about all that the domU needs.
    pub(crate) fn add_to_snapshots(&self, source: &mut DomuSnapshot, target: &mut DomuSnapshot) {
        if let Some(details) = self.0.get(&source.host) {
            source.needs.cpuid = details.domus.get(&source.domu).cloned();
            let disks = details.disks_of(source);
            if let Some(offers) = &mut source.offers {
                offers.details.disks = disks;
                offers.details.root_ssh = details.root_ssh;
            }
        }
        if let (Some(details), Some(offers)) = (self.0.get(&target.host), &mut target.offers) {
            offers.details = details.for_migration_from(source);
        }
    }
}

/// Completes the snapshots of one migration between this host and `peer`.
pub(crate) fn add_to_snapshots(
    system: &dyn System,
    us: &HostName,
    peer: &RemoteHost<'_>,
    source: &mut DomuSnapshot,
    target: &mut DomuSnapshot,
) {
    let mut inquiries = Inquiries::default();
    inquiries.add(source, target, &peer.host);
    inquiries
        .ask(system, us, Some(peer))
        .add_to_snapshots(source, target);
}
