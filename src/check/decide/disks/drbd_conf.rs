//! Checks for settings in drbd.conf that get in the way of starts or migrations. Fencing and the
//! `after-sb` options have modules of their own.

use super::names_where;
use super::safe_advice::change_drbd_conf;
use crate::check::decide::{CheckedHost, Findings};
use crate::core::drbd::DrbdVersion;
use crate::core::replication::shared::unnamed_hosts_problem;
use crate::core::report::advice::Advice;
use crate::core::report::names::{ResourceName, join, unique};
use crate::msg;

/// Warns of `become-primary-on` for a domU's own resource.
pub(super) fn check_promotion_at_boot(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    let promoted = &dom0.health.promoted_at_boot;
    let Some(names) = names_where(dom0.own_resources(), |resource| {
        promoted.contains(&resource.replica.resource)
    }) else {
        return;
    };
    let what = msg!(
        "DRBD promotes {} at boot, so xen-drbd-auto starts no domU on it",
        names
    );
    let advice = change_drbd_conf(dom0, msg!("Remove become-primary-on"));
    findings.warn(dom0.host, "boot", what, [advice]);
}

/// Warns of `allow-two-primaries` for a domU's own resource, which needs it only during a
/// migration. A shared resource always needs it.
pub(super) fn check_two_primaries(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    // DRBD 8.3 cannot change the option at run time, so its drbd.conf must have it.
    if dom0.health.major_version == Some(DrbdVersion::V83) {
        return;
    }
    let Some(names) = names_where(dom0.own_resources(), |resource| {
        resource.configured.options.two_primaries
    }) else {
        return;
    };
    let what = msg!("two Primaries are always allowed for {}", names);
    // drbdadm rejects a file that has `become-primary-on both` without `allow-two-primaries`.
    let instruction = if dom0.health.promoted_at_boot.is_empty() {
        msg!("Remove allow-two-primaries")
    } else {
        msg!("Remove become-primary-on and allow-two-primaries")
    };
    let advice = change_drbd_conf(dom0, instruction);
    findings.warn(dom0.host, "two-primaries", what, [advice]);
}

/// Warns of resources that LINSTOR manages. It runs `drbdadm adjust` whenever it checks a resource,
/// and so takes back the options of a migration.
pub(super) fn check_linstor(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    let mut used: Vec<&ResourceName> = Vec::new();
    for resource in dom0.all_resources() {
        used.push(&resource.replica.resource);
    }
    // The resources that lie below a disk through other layers, such as LVM, count too.
    let views = dom0.health.views.iter();
    for disk in views.flat_map(|view| &view.disks) {
        if let Some(stack) = &disk.stack {
            used.extend(&stack.resources);
        }
    }
    let mut names = unique(used);
    names.retain(|name| dom0.health.managed_by_linstor.contains(name));
    if names.is_empty() {
        return;
    }
    let what = msg!(
        "LINSTOR manages {}: it may reset the DRBD options during a migration, which then fails",
        join(names, " ")
    );
    let advice = Advice::Do(msg!(
        "Do not change the resource, its snapshots or its nodes in LINSTOR while a domU migrates or starts."
    ));
    findings.warn(dom0.host, "linstor", what, [advice]);
}

/// Reports the shared resources whose hosts drbd.conf does not name, as with `floating`. A start on
/// such a resource has to ask each of them.
pub(super) fn check_hosts_are_named(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    let shared = dom0.shared_resources();
    for configured in unique(shared.map(|resource| &resource.configured)) {
        if let Some((what, advice)) = unnamed_hosts_problem(configured) {
            findings.fault(dom0.host, "drbd", what, [advice]);
        }
    }
}
