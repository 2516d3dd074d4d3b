//! Checks that DRBD runs as drbd.conf says: the resources are up, and have the options of the file.
//!
//! A migration changes the options for a while, for example to allow two Primaries. So a difference
//! is reported only if no migration or other command accounts for it.

use super::names_where;
use super::safe_advice::{if_safe_to_connect, may_connect_all};
use crate::check::decide::{CheckedHost, Findings};
use crate::core::fleet::diagnosis::how_to_bring_up;
use crate::core::report::advice::Advice;
use crate::core::report::names::{ResourceName, join, unique};
use crate::core::view::ResourceView;
use crate::msg;

/// The name in `--json` of the check of the options in force.
const OPTIONS_CHECK: &str = "window";

/// Warns of options that differ from drbd.conf or cannot be read, with one warning for each kind of
/// problem.
pub(super) fn check_options(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    let names_with = |has_problem: fn(&ResourceView) -> bool| {
        names_where(&dom0.health.resources, |resource| {
            resource.replica.is_up()
                && !is_change_expected(dom0, &resource.replica.resource)
                && has_problem(resource)
        })
    };
    let adjust = |names: &str| {
        let fix = dom0.fix(format!("drbdadm adjust {names}"));
        if_safe_to_connect(dom0, fix)
    };
    if let Some(names) = names_with(ResourceView::is_temporarily_dual_primary) {
        let what = msg!("dual-primary mode of {} was left enabled", names);
        findings.warn(dom0.host, OPTIONS_CHECK, what, [adjust(&names)]);
    }
    let is_otherwise_changed = |it: &ResourceView| {
        it.options.is_some() && it.has_changed_options() && !it.is_temporarily_dual_primary()
    };
    if let Some(names) = names_with(is_otherwise_changed) {
        let what = msg!("the options of {} are not those of drbd.conf", names);
        findings.warn(dom0.host, OPTIONS_CHECK, what, [adjust(&names)]);
    }
    if let Some(names) = names_with(|it| it.options.is_none()) {
        let show = dom0.advice(Advice::See(format!("drbdsetup show {names}")));
        let what = msg!("cannot read the DRBD options of {}", names);
        findings.warn(dom0.host, OPTIONS_CHECK, what, [show]);
    }
}

/// Whether changed options of this resource have an explanation: a command holds the lock of its
/// domU, or the state file says that they are still to be restored. The latter is reported with the
/// domU.
fn is_change_expected(dom0: &CheckedHost<'_>, name: &ResourceName) -> bool {
    let mut views = dom0.health.views.iter();
    let its_domu = views.find(|view| view.replica(name).is_some());
    let is_locked = its_domu.is_some_and(|view| view.lock_holder().is_some());
    let mut entries = dom0.inventory.state_entries.iter();
    is_locked || entries.any(|entry| entry.resources_to_restore.contains(name))
}

/// Whether every resource that is up is known to have the options of drbd.conf.
pub(super) fn are_as_in_drbd_conf(dom0: &CheckedHost<'_>) -> bool {
    let mut resources = dom0.health.resources.iter();
    !resources.any(|resource| resource.replica.is_up() && resource.has_changed_options())
}

/// Reports the resources that are down, with the advice to bring them up.
pub(super) fn check_resources_are_up(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    let resources = dom0.health.resources.iter();
    let down = resources.filter(|resource| !resource.replica.is_up());
    let down = unique(down.map(|resource| &resource.replica.resource));
    if down.is_empty() {
        return;
    }
    let ways = how_to_bring_up(&down, dom0.host).map(|it| it.as_seen_from(dom0.us));
    let advice = match may_connect_all(dom0) {
        Ok(()) => ways.to_vec(),
        // The advice for new disks is left out, because it runs `drbdadm up` too.
        Err(refusal) => vec![refusal.advice_instead_of(ways[0].clone())],
    };
    let what = msg!("DRBD is down for {}", join(&down, " "));
    findings.fault(dom0.host, "drbd", what, advice);
}
