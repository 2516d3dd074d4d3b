//! Checks the `after-sb` options, by which DRBD resolves a split brain without asking anybody.
//!
//! A host reports only those that are not the default, `disconnect` (`Health::after_split_brain`).

use super::DrbdOnHost;
use super::safe_advice::change_drbd_conf;
use crate::core::drbd::policies::SplitBrainPolicies;
use crate::core::health::HostFacts;
use crate::core::inventory::{AfterSplitBrain, Health};
use crate::core::report::advice::Note;
use crate::core::report::finding::Finding;
use crate::core::report::names::ResourceName;
use crate::msg;

/// Reports each `after-sb` option of the checked resources, with a warning if it can discard data.
pub(super) fn check_policies(drbd: &DrbdOnHost<'_>, findings: &mut Vec<Finding>) {
    let checked = drbd.all_resources();
    for setting in &drbd.health.after_split_brain {
        let (name, option, policy) = (&setting.resource, &setting.option, &setting.policy);
        let mut resources = checked.iter();
        if !resources.any(|resource| resource.replica.resource == *name) {
            continue;
        }
        // A policy such as `consensus` follows that of `after-sb-0pri`, so all options of the
        // resource are needed to judge one.
        let settings = settings_of(drbd.health, name);
        let policies = SplitBrainPolicies::read(|wanted| {
            let found = settings.iter().find(|other| other.option == wanted)?;
            Some(found.policy.as_str())
        });
        if policies.can_discard_changes(option) {
            let what = msg!("{} of {} can discard data", policy, name);
            let advice = change_drbd_conf(drbd, msg!("Set {} disconnect;", option));
            findings.push(drbd.warning("after-sb", what, advice));
        } else {
            let what = msg!("{}: {} {}", name, option, policy);
            findings.push(Finding::ok(drbd.host, "after-sb", what));
        }
    }
}

/// Reports `after-sb` options that differ between this host and a peer, because DRBD then refuses
/// to connect (`drbd_receiver.c`, `receive_protocol`).
pub(super) fn check_same_on_all_hosts(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
    let Some(here) = facts.here.health.as_deref() else {
        return;
    };
    // The first host that has answered is this one.
    for (inventory, there) in facts.answered_hosts().into_iter().skip(1) {
        let peer = DrbdOnHost::new(inventory, there);
        for resource in &here.resources {
            let name = &resource.replica.resource;
            let mut on_peer = peer.resources.iter();
            let is_on_peer = on_peer.any(|resource| resource.replica.resource == *name);
            if is_on_peer && settings_of(here, name) != settings_of(there, name) {
                let what = msg!(
                    "after-sb options of {} differ, DRBD will not reconnect",
                    name
                );
                let advice = change_drbd_conf(&peer, msg!("Set the same after-sb options"));
                let note = Note::new(what, [advice]);
                findings.push(Finding::fault(peer.host, "after-sb", note));
            }
        }
    }
}

/// The `after-sb` options of one resource on one host.
fn settings_of<'a>(health: &'a Health, name: &ResourceName) -> Vec<&'a AfterSplitBrain> {
    let all = health.after_split_brain.iter();
    all.filter(|setting| setting.resource == *name).collect()
}
