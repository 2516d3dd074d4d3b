//! Checks the option `fencing` in drbd.conf, and the `fence-peer` handler that it calls.
//!
//! * With `resource-only`, a host that cannot reach its peer cannot become Primary. That is enough
//!   for a domU's own resource, which has one Primary.
//! * With `resource-and-stonith` (`Fencing::Stonith`), a Primary that loses its peer also freezes
//!   until the handler succeeds. A shared resource needs that or a quorum, because both of its
//!   hosts are Primary already.
//!
//! The checks for `resource-and-stonith` report a resource only while it is connected. Their advice
//! ends with `drbdadm adjust`, which could otherwise reconnect a split brain.

use super::names_where;
use super::safe_advice::change_drbd_conf;
use crate::check::decide::{CheckedHost, Findings};
use crate::core::drbd::{ConfiguredPeer, DrbdVersion, Fencing, ResourceConfig};
use crate::core::view::ResourceView;
use crate::msg;

/// Runs all checks of fencing on one host.
pub(super) fn check(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    check_own_resources_are_fenced(dom0, findings);
    check_shared_resources_have_stonith(dom0, findings);
    check_handler_of_shared_resources(dom0, findings);
    check_stonith_has_handler(dom0, findings);
}

/// Warns of a domU's own resources that a host could promote while it is cut off.
fn check_own_resources_are_fenced(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    let Some(names) = names_where(dom0.own_resources(), |resource| {
        can_promote_when_cut_off(&resource.configured)
    }) else {
        return;
    };
    let what = msg!("no fencing (split brain): {}", names);
    // The advice names the existing section, because drbdadm rejects a second one of that name.
    let section = fencing_section(dom0);
    let instruction = msg!("Add fencing resource-only; to the {} section", section);
    let advice = change_drbd_conf(dom0, instruction);
    findings.warn(dom0.host, "fencing", what, [advice]);
}

/// Whether nothing keeps a host that is cut off from promoting its replica: neither fencing nor a
/// quorum among three or more hosts. A peer without a disk needs no fencing.
fn can_promote_when_cut_off(configured: &ResourceConfig) -> bool {
    if configured.has_exclusive_quorum() && configured.peers.len() > 1 {
        return false;
    }
    // With no connections to go by, the option of the whole resource decides.
    if configured.peers.is_empty() {
        return !configured.options.fencing.prevents_lone_promotion();
    }
    let is_unfenced = |peer: &ConfiguredPeer| {
        let options = peer.options.as_ref().unwrap_or(&configured.options);
        !peer.diskless && !options.fencing.prevents_lone_promotion()
    };
    configured.peers.iter().any(is_unfenced)
}

/// Warns of shared resources whose two Primaries would both go on writing if their link failed.
fn check_shared_resources_have_stonith(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    let Some(names) = names_where(dom0.shared_resources(), |resource| {
        resource.replica.is_connected() && would_both_go_on_writing(&resource.configured)
    }) else {
        return;
    };
    let what = msg!("two Primaries without fencing (split brain): {}", names);
    let instruction = msg!(
        "Add a fence-peer handler that switches the peer off, and set fencing resource-and-stonith; in the {} section",
        fencing_section(dom0)
    );
    let advice = change_drbd_conf(dom0, instruction);
    findings.warn(dom0.host, "fencing", what, [advice]);
}

/// Whether two Primaries both write on when their link fails. `resource-only` prevents no more than
/// a promotion. A quorum stops at least one of them, even if there are only two hosts.
fn would_both_go_on_writing(configured: &ResourceConfig) -> bool {
    let is_unfenced = |peer: &ConfiguredPeer| {
        let options = peer.options.as_ref().unwrap_or(&configured.options);
        !peer.diskless && options.two_primaries && options.fencing != Fencing::Stonith
    };
    !configured.has_exclusive_quorum() && configured.peers.iter().any(is_unfenced)
}

/// Warns of shared resources with our `fence-peer` handler. Our handler switches no host off, so
/// two Primaries that lose each other both wait.
fn check_handler_of_shared_resources(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    let with_our_handler = &dom0.health.with_our_handler;
    let Some(names) = names_where(dom0.shared_resources(), |resource| {
        is_connected_with_stonith(resource) && with_our_handler.contains(&resource.replica.resource)
    }) else {
        return;
    };
    let what = msg!(
        "a cut link freezes all domUs on {} on both hosts: the fence-peer handler of xen-drbd switches no host off",
        names
    );
    let instruction = msg!("Replace it by a handler that does,");
    let advice = change_drbd_conf(dom0, instruction);
    findings.warn(dom0.host, "fencing", what, [advice]);
}

/// Warns of `resource-and-stonith` without a handler. A Primary that loses its peer would wait in
/// vain for the handler to succeed.
fn check_stonith_has_handler(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    let without_handler = &dom0.health.without_handler;
    let Some(names) = names_where(&dom0.health.resources, |resource| {
        is_connected_with_stonith(resource) && without_handler.contains(&resource.replica.resource)
    }) else {
        return;
    };
    let what = msg!(
        "the death of a standby freezes the domUs on {}: fencing resource-and-stonith has no fence-peer handler",
        names
    );
    let instruction = msg!("Add a handler, or set fencing resource-only;");
    let advice = change_drbd_conf(dom0, instruction);
    findings.warn(dom0.host, "fencing", what, [advice]);
}

fn is_connected_with_stonith(resource: &ResourceView) -> bool {
    resource.replica.is_connected() && resource.configured.options.fencing == Fencing::Stonith
}

/// The section of drbd.conf that has the option `fencing`.
fn fencing_section(dom0: &CheckedHost<'_>) -> &'static str {
    match dom0.health.major_version {
        Some(DrbdVersion::V9) => "net",
        _ => "disk",
    }
}
