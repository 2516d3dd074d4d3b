//! The part of `check` that examines DRBD, mostly its options. [`check_drbd_options`] runs the
//! checks, each of which adds to `findings`. They are in these modules:
//!
//! * [`in_force`]: options in the kernel that differ from drbd.conf, and resources that are down.
//! * [`drbd_conf`]: settings in drbd.conf that get in the way of starts or migrations.
//! * [`fencing`]: fencing that is missing, or that would freeze a domU or prevent a failover.
//! * [`after_sb`]: the policies for a split brain.
//! * [`agreement`]: addresses, algorithms and secrets that differ between two hosts.
//! * [`sectors`]: replicas on disks with different sector sizes.
//!
//! Most advice ends with `drbdadm adjust`, which also connects. [`safe_advice`] guards it.
//!
//! Each finding has a fixed word, such as `"fencing"`, that names its check in `--json`.

mod after_sb;
mod agreement;
mod drbd_conf;
mod fencing;
mod in_force;
mod safe_advice;
mod sectors;

use crate::check::decide::{CheckedHost, Findings, HostFacts};
use crate::core::report::names::{join, unique};
use crate::core::view::ResourceView;
use crate::msg;

/// Runs all checks of DRBD: first on each host that has answered, then those that compare hosts.
pub(crate) fn check_drbd_options(facts: &HostFacts<'_>, findings: &mut Findings) {
    let hosts = facts.answered_hosts();
    for dom0 in &hosts {
        check_host(dom0, findings);
    }
    if let [here, peers @ ..] = hosts.as_slice() {
        for compare in [after_sb::compare, agreement::compare, sectors::compare] {
            for peer in peers {
                compare(here, peer, findings);
            }
        }
    }
}

/// Runs the checks that look at one host, and adds an "ok" if nothing is wrong there.
fn check_host(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    let before = findings.problem_count();
    in_force::check_options(dom0, findings);
    in_force::check_resources_are_up(dom0, findings);
    drbd_conf::check_promotion_at_boot(dom0, findings);
    drbd_conf::check_two_primaries(dom0, findings);
    fencing::check(dom0, findings);
    after_sb::check_policies(dom0, findings);
    drbd_conf::check_linstor(dom0, findings);
    drbd_conf::check_hosts_are_named(dom0, findings);

    let is_well = findings.problem_count() == before;
    // While a migration has changed the options, there is no warning about them. But they must not
    // be called "ok" either.
    if is_well && !dom0.health.resources.is_empty() && in_force::are_as_in_drbd_conf(dom0) {
        let resources = dom0.health.resources.iter();
        let names = join(resources.map(|resource| &resource.replica.resource), ", ");
        let what = msg!("DRBD options of {}", names);
        findings.ok(dom0.host, "options", what);
    }
}

impl<'a> CheckedHost<'a> {
    /// The shared resources below the domUs' disks. Each appears once for every domU on it.
    fn shared_resources(&self) -> impl Iterator<Item = &'a ResourceView> {
        let views = self.health.views.iter();
        views.flat_map(|view| &view.shared_replicas)
    }

    /// The resources that are themselves a disk of a domU, and the shared ones.
    fn all_resources(&self) -> impl Iterator<Item = &'a ResourceView> {
        self.health.resources.iter().chain(self.shared_resources())
    }

    /// The resources that are themselves a disk of a domU. A config may name the DRBD device of a
    /// shared resource directly, so those that any config shows to be shared are left out.
    fn own_resources(&self) -> Vec<&'a ResourceView> {
        let mut own: Vec<&'a ResourceView> = self.health.resources.iter().collect();
        for config in &self.inventory.configs {
            // If the path of a disk does not exist, `shared_resources` also has the resources on
            // which that disk may yet appear. It is not certain that those are shared.
            if config.missing_disk.is_none() {
                own.retain(|resource| {
                    !config.shared_resources.contains(&resource.replica.resource)
                });
            }
        }
        own
    }
}

/// The names of the resources that match, each once, separated by spaces. `None`: none does.
fn names_where<'a>(
    resources: impl IntoIterator<Item = &'a ResourceView>,
    matches: impl Fn(&ResourceView) -> bool,
) -> Option<String> {
    let matching = resources.into_iter().filter(|&resource| matches(resource));
    let names = unique(matching.map(|resource| &resource.replica.resource));
    (!names.is_empty()).then(|| join(names, " "))
}
