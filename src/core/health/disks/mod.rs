//! The part of `check` that examines DRBD, mostly its options. [`check_drbd_options`] runs the
//! checks, each of which adds to `findings`. They are in these modules:
//!
//! * [`in_force`]: options in the kernel that differ from drbd.conf, and resources that are down.
//! * [`drbd_conf`]: settings in drbd.conf that get in the way of starts or migrations.
//! * [`fencing`]: fencing that is missing, or that would freeze a domU or prevent a failover.
//! * [`after_sb`]: the policies for a split brain.
//! * [`agreement`]: addresses, algorithms and secrets that differ between two hosts.
//! * [`out_of_sync`]: blocks that differ between two disks that are both UpToDate.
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
mod out_of_sync;
mod safe_advice;
mod sectors;

use crate::core::health::{HostFacts, Level};
use crate::core::inventory::{Health, Inventory};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::finding::Finding;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, join, unique};
use crate::core::snapshot::ResourceSnapshot;
use crate::msg;

/// Runs all checks of DRBD: first on each host that has answered, then those that compare hosts.
pub(crate) fn check_drbd_options(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
    for (inventory, health) in facts.answered_hosts() {
        check_host(facts, &DrbdOnHost::new(inventory, health), findings);
    }
    after_sb::check_same_on_all_hosts(facts, findings);
    agreement::check_connection_terms(facts, findings);
    sectors::check_are_alike(facts, findings);
    out_of_sync::check_third_hosts(facts, findings);
}

/// Runs the checks that look at one host, and adds an "ok" if nothing is wrong there.
fn check_host(facts: &HostFacts<'_>, drbd: &DrbdOnHost<'_>, findings: &mut Vec<Finding>) {
    let before = findings.len();
    in_force::check_options(facts, drbd, findings);
    in_force::check_resources_are_up(facts, drbd, findings);
    drbd_conf::check_promotion_at_boot(drbd, findings);
    drbd_conf::check_two_primaries(drbd, findings);
    fencing::check(drbd, findings);
    after_sb::check_policies(drbd, findings);
    drbd_conf::check_linstor(drbd, findings);
    drbd_conf::check_hosts_are_named(drbd, findings);

    let has_only_ok_findings = findings[before..]
        .iter()
        .all(|finding| finding.level() == Level::Ok);
    // While a migration has changed the options, there is no warning about them. But they must not
    // be called "ok" either.
    if has_only_ok_findings && !drbd.resources.is_empty() && in_force::are_as_in_drbd_conf(drbd) {
        let resources = drbd.resources.iter();
        let names = join(resources.map(|resource| &resource.replica.resource), ", ");
        let what = msg!("DRBD options of {}", names);
        findings.push(Finding::ok(drbd.host, "options", what));
    }
}

/// What one host shows of DRBD, for the domUs that are checked.
struct DrbdOnHost<'a> {
    host: &'a HostName,
    inventory: &'a Inventory,
    /// The part of the inventory with the further facts that `check` needs.
    health: &'a Health,
    /// The resources that are themselves a disk of a domU. A shared resource can be among them, if
    /// a config names its DRBD device directly; [`Self::own_resources`] leaves that out.
    resources: &'a [ResourceSnapshot],
    /// The shared resources below the domUs' disks. Each appears once for every domU on it.
    shared_resources: Vec<&'a ResourceSnapshot>,
}

impl<'a> DrbdOnHost<'a> {
    fn new(inventory: &'a Inventory, health: &'a Health) -> Self {
        let snapshots = health.snapshots.iter();
        let shared = snapshots.flat_map(|snapshot| &snapshot.shared_replicas);
        DrbdOnHost {
            host: &inventory.host,
            inventory,
            health,
            resources: &health.resources,
            shared_resources: shared.collect(),
        }
    }

    /// `resources` and `shared_resources` together.
    fn all_resources(&self) -> Vec<&'a ResourceSnapshot> {
        let shared = self.shared_resources.iter().copied();
        self.resources.iter().chain(shared).collect()
    }

    /// Those of `resources` that no config shows to be shared.
    fn own_resources(&self) -> Vec<&'a ResourceSnapshot> {
        let mut own: Vec<&'a ResourceSnapshot> = self.resources.iter().collect();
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

    /// Like [`names_where`] for the shared resources, but with each name only once.
    fn shared_names_where(&self, matches: impl Fn(&ResourceSnapshot) -> bool) -> Option<String> {
        let shared = self.shared_resources.iter().copied();
        let matching = shared.filter(|&resource| matches(resource));
        let names = unique(matching.map(|resource| &resource.replica.resource));
        (!names.is_empty()).then(|| join(names, " "))
    }

    /// A warning about this host.
    fn warning(&self, check: &'static str, what: Message, advice: Advice) -> Finding {
        Finding::warning(self.host, check, Note::new(what, [advice]))
    }
}

/// The names of the resources that match, separated by spaces. `None`: none does.
fn names_where<'a>(
    resources: impl IntoIterator<Item = &'a ResourceSnapshot>,
    matches: impl Fn(&ResourceSnapshot) -> bool,
) -> Option<String> {
    let matching = resources.into_iter().filter(|&resource| matches(resource));
    let names = join(matching.map(|resource| &resource.replica.resource), " ");
    (!names.is_empty()).then_some(names)
}
