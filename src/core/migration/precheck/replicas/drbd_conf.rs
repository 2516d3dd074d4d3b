//! Checks that DRBD is configured for a migration: the target has the resource with a disk, under
//! the device name that the domU uses, and both hosts can allow two Primaries.
//!
//! `on_source` and `on_target` are one resource as each host shows it, and `to` is the target.

use super::{DiskProblem, advice_to_use_hosts_with_disks};
use crate::core::drbd::DrbdVersion;
use crate::core::replication::connect;
use crate::core::report::advice::Advice;
use crate::core::report::names::HostName;
use crate::core::view::{DomuView, ResourceView};
use crate::msg;

/// The problem of a target that has no disk on purpose, by the drbd.conf of either host.
pub(super) fn diskless_target_problem(
    on_source: &ResourceView,
    on_target: Option<&ResourceView>,
    to: &HostName,
) -> Option<DiskProblem> {
    let target_section = on_source.configured.only_peer_or_peer_on(to);
    let is_diskless = target_section.is_some_and(|section| section.diskless)
        || on_target.is_some_and(|resource| resource.configured.has_diskless_volume());
    if !is_diskless {
        return None;
    }
    let name = on_source.name();
    let what = msg!("{} has no disk on {} (disk none)", name, to);
    Some((what, advice_to_use_hosts_with_disks()))
}

/// The problem of a resource that the target does not show. If drbd.conf of the source gives it to
/// other hosts only, the target is the wrong choice. Otherwise the target lacks the file, or is blank.
pub(super) fn missing_resource_problem(on_source: &ResourceView, there: &DomuView) -> DiskProblem {
    let to = &there.host;
    let (name, configured) = (on_source.name(), &on_source.configured);
    let what = msg!("drbd.conf on {} has no resource {} for that host", to, name);
    let advice = if configured.hosts().next().is_some() && !configured.has_host(to) {
        advice_to_use_hosts_with_disks()
    } else if there.lost_replicas.contains(name) {
        Advice::rebuild_disks(&[name], to)
    } else {
        Advice::Do(msg!(
            "Copy its file in /etc/drbd.d to {}, then run drbdadm up {} there.",
            to,
            name
        ))
    };
    (what, advice)
}

/// The problem of a disk that the domU's config names by its device, such as `/dev/drbd7`, if the
/// resource does not have that device on the target. drbd.conf can set another one for each host.
pub(super) fn device_problem(
    source: &DomuView,
    to: &HostName,
    on_target: &ResourceView,
) -> Option<DiskProblem> {
    let name = on_target.name();
    let is_wrong_on_target = |device: &str| {
        let Some(Ok(minor)) = device.strip_prefix("/dev/drbd").map(str::parse::<u32>) else {
            return false;
        };
        let mut volumes = on_target.configured.volumes.iter();
        !volumes.any(|volume| volume.device == device || volume.minor == minor)
    };
    let device = source
        .disks
        .iter()
        .filter(|disk| disk.resource.as_ref() == Some(name))
        .map(|disk| disk.target.strip_prefix("phy:").unwrap_or(&disk.target))
        .find(|device| is_wrong_on_target(device))?;
    let what = msg!("{} is not {} on {}", device, name, to);
    let by_name = msg!("Name the disk /dev/drbd/by-res/{}/... in the config.", name);
    Some((what, Advice::Do(by_name)))
}

/// The problem of `allow-two-primaries` in the drbd.conf of only one end. DRBD needs the same value
/// on both ends when they connect.
pub(super) fn differing_option_problem(
    on_source: &ResourceView,
    source: &HostName,
    on_target: &ResourceView,
    to: &HostName,
) -> Option<DiskProblem> {
    if always_allows_two(on_source, to) == always_allows_two(on_target, source) {
        return None;
    }
    let name = on_source.name();
    let what = msg!("allow-two-primaries of {} differs in drbd.conf", name);
    let advice = Advice::Do(msg!(
        "Define {} the same way on both hosts, then run drbdadm adjust {}.",
        name,
        name
    ));
    Some((what, guard_adjust_on_both(on_source, advice)))
}

/// Whether drbd.conf has `allow-two-primaries` for the connection to this host.
fn always_allows_two(resource: &ResourceView, host: &HostName) -> bool {
    let configured = &resource.configured;
    configured
        .peer_on(host)
        .and_then(|peer| peer.options.as_ref())
        .unwrap_or(&configured.options)
        .two_primaries
}

/// The problem of a connection with another protocol than C. DRBD allows two Primaries only with
/// protocol C, and `on-congestion` only with protocol A (`drbd_nl.c`, `_check_net_options`).
/// For the way back, the two hosts change places.
pub(super) fn protocol_problem(on_source: &ResourceView, to: &HostName) -> Option<DiskProblem> {
    // The field `protocol` is `None` for protocol C.
    let protocol = on_source
        .configured
        .only_peer_or_peer_on(to)?
        .protocol
        .as_ref()?;
    let name = on_source.name();
    let what = msg!(
        "{} uses protocol {}, but a live migration needs protocol C",
        name,
        protocol
    );
    let advice = msg!(
        "Change it to protocol C in drbd.conf on both hosts, remove on-congestion if it is set, then run drbdadm adjust {}.",
        name
    );
    Some((what, guard_adjust_on_both(on_source, Advice::Do(advice))))
}

/// Makes the advice to run `drbdadm adjust` on both hosts safe. That command also connects, so
/// [`connect::guard_adjust_advice`] replaces it with safer advice where a connect is not allowed.
fn guard_adjust_on_both(resource: &ResourceView, advice: Advice) -> Advice {
    // If the replica is not connected, the other host may be StandAlone, whatever this one shows.
    // So the state is left out then, and the guard assumes that every peer would be connected anew.
    let connected = Some(&resource.replica).filter(|replica| replica.is_connected());
    connect::guard_adjust_advice(advice, Some(&resource.configured), connected)
}

/// Why a host cannot enable dual-primary mode for this resource.
pub(super) fn dual_primary_problem(end: &DomuView, resource: &ResourceView) -> Option<DiskProblem> {
    let name = resource.name();
    Some(match (&resource.options, end.drbd_version) {
        (_, None) => (
            msg!("the version of DRBD is unknown"),
            Advice::See("cat /proc/drbd; drbdadm --version".to_string()).on(&end.host),
        ),
        (None, _) => (
            msg!("the DRBD options of {} are not readable", name),
            Advice::See(format!("drbdsetup show {name}")).on(&end.host),
        ),
        (Some(options), Some(DrbdVersion::V83)) if !options.two_primaries => (
            msg!("DRBD 8.3 needs allow-two-primaries for {}", name),
            Advice::Do(msg!(
                "Add it to the net section of drbd.conf on both hosts, and fencing resource-only; to the disk section."
            )),
        ),
        _ => return None,
    })
}
