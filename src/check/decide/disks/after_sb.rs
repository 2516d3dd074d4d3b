//! Checks the `after-sb` options, by which DRBD resolves a split brain without asking anybody.
//!
//! A host reports only those that are not the default, `disconnect` (`Health::after_split_brain`).

use super::safe_advice::change_drbd_conf;
use crate::check::decide::{CheckedHost, Findings};
use crate::core::drbd::policies::SplitBrainPolicies;
use crate::core::inventory::{AfterSplitBrain, Health};
use crate::core::report::names::ResourceName;
use crate::msg;

/// Reports each `after-sb` option of the checked resources, with a warning if it can discard data.
pub(super) fn check_policies(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    for setting in &dom0.health.after_split_brain {
        let (name, option, policy) = (&setting.resource, &setting.option, &setting.policy);
        let mut resources = dom0.all_resources();
        if !resources.any(|resource| resource.replica.resource == *name) {
            continue;
        }
        // A policy such as `consensus` follows that of `after-sb-0pri`, so all options of the
        // resource are needed to judge one.
        let settings = settings_of(dom0.health, name);
        let policies = SplitBrainPolicies::read(|wanted| {
            let found = settings.iter().find(|other| other.option == wanted)?;
            Some(found.policy.as_str())
        });
        if policies.can_discard_changes(option) {
            let what = msg!("{} of {} can discard data", policy, name);
            let advice = change_drbd_conf(dom0, msg!("Set {} disconnect;", option));
            findings.warn(dom0.host, "after-sb", what, [advice]);
        } else {
            let what = msg!("{}: {} {}", name, option, policy);
            findings.ok(dom0.host, "after-sb", what);
        }
    }
}

/// Reports `after-sb` options that differ between this host and a peer, because DRBD then refuses
/// to connect (`drbd_receiver.c`, `receive_protocol`).
pub(super) fn compare(here: &CheckedHost<'_>, peer: &CheckedHost<'_>, findings: &mut Findings) {
    for resource in &here.health.resources {
        let name = &resource.replica.resource;
        let mut on_peer = peer.health.resources.iter();
        let is_on_peer = on_peer.any(|resource| resource.replica.resource == *name);
        if is_on_peer && settings_of(here.health, name) != settings_of(peer.health, name) {
            let what = msg!(
                "after-sb options of {} differ, DRBD will not reconnect",
                name
            );
            let advice = change_drbd_conf(peer, msg!("Set the same after-sb options"));
            findings.fault(peer.host, "after-sb", what, [advice]);
        }
    }
}

/// The `after-sb` options of one resource on one host.
fn settings_of<'a>(health: &'a Health, name: &ResourceName) -> Vec<&'a AfterSplitBrain> {
    let all = health.after_split_brain.iter();
    all.filter(|setting| setting.resource == *name).collect()
}
