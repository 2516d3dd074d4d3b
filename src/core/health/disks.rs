//! The part of `check` that examines DRBD's options: those in drbd.conf, those in force, and the
//! policies for a split brain.
//!
//! [`check_drbd_options`] runs the checks, each of which adds to `findings`. Most look at one host,
//! through its `inventory` and its `health`, the part of the inventory that only `check` asks for.
//! `health.resources` are the resources of single domUs; the shared resources come from
//! [`shared_replicas`].
//!
//! The word after the host in a finding, such as `"fencing"`, names the check in `--json`.
//! `"window"` stands for the options in force, which a migration changes for a while.

use crate::core::advice::{Advice, Note};
use crate::core::drbd::connect;
use crate::core::drbd::policies::SplitBrainPolicies;
use crate::core::drbd::{ConfiguredPeer, DrbdVersion, Fencing, ResourceConfig, Role, verify};
use crate::core::health::{Finding, HostFacts, Level};
use crate::core::inventory::{AfterSplitBrain, Health, Inventory};
use crate::core::message::Message;
use crate::core::names::{join, unique};
use crate::core::snapshot::ResourceSnapshot;
use crate::core::storage::shared::unnamed_hosts_problem;
use crate::msg;

/// Runs all checks of DRBD's options, on each host that has answered.
pub(crate) fn check_drbd_options(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
    for (inventory, health) in facts.answered_hosts() {
        let before = findings.len();
        options_in_force(facts, inventory, health, findings);
        options_in_drbd_conf(inventory, health, findings);
        shared_without_fencing(inventory, health, findings);
        shared_with_our_handler(inventory, health, findings);
        stonith_without_handler(inventory, health, findings);
        fencing_without_helper(inventory, health, findings);
        split_brain_policies(inventory, health, findings);
        linstor(inventory, health, findings);
        shared_with_unnamed_hosts(inventory, health, findings);
        let has_only_ok_findings = findings[before..]
            .iter()
            .all(|finding| finding.level() == Level::Ok);
        // Options that a migration may have changed have no finding, but they are not "ok" either.
        if has_only_ok_findings && !health.resources.is_empty() && !has_any_changed_options(health)
        {
            let names = health
                .resources
                .iter()
                .map(|resource| &resource.replica.resource);
            let what = msg!("DRBD options of {}", join(names, ", "));
            findings.push(Finding::ok(&inventory.host, "options", what));
        }
    }
    differing_policies(facts, findings);
    out_of_sync_third_replicas(facts, findings);
}

/// Whether a resource that is up has options that differ from drbd.conf, or cannot be read.
fn has_any_changed_options(health: &Health) -> bool {
    let mut resources = health.resources.iter();
    resources.any(|resource| resource.replica.is_up() && resource.has_changed_options())
}

/// Reports blocks that are out of sync with a third host. The hosts to which a domU migrates, its
/// partners, are left out: there such blocks prevent a migration, and are reported with the domU.
fn out_of_sync_third_replicas(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
    let host = &facts.here.host;
    let Some(health) = facts.here.health.as_deref() else {
        return;
    };
    for checked in &facts.domus {
        let Some(snapshot) = health.snapshot_of(&checked.domu) else {
            continue;
        };
        for resource in snapshot
            .replicas
            .iter()
            .filter(|resource| resource.replica.role == Role::Primary)
        {
            let partners: Vec<&ConfiguredPeer> = checked
                .partners
                .iter()
                .filter_map(|partner| resource.configured.peer_on_or_only_peer(partner))
                .collect();
            for peer in &resource.replica.peers {
                if let Some((what, advice)) =
                    verify::report_differing_blocks(snapshot, resource, peer)
                    && !partners
                        .iter()
                        .any(|partner| partner.matches_kernel_peer(peer))
                {
                    findings.push(Finding::warning(
                        host,
                        "drbd",
                        Note::new(what, [advice.as_seen_from(host)]),
                    ));
                }
            }
        }
    }
}

/// The shared resources below the checked domUs. Each appears once for every domU on it.
fn shared_replicas(health: &Health) -> impl Iterator<Item = &ResourceSnapshot> {
    let snapshots = health.snapshots.iter();
    snapshots.flat_map(|snapshot| &snapshot.shared_replicas)
}

/// The names of the resources that match, separated by spaces. `None`: none does.
fn names_where(
    resources: &[ResourceSnapshot],
    matches: impl Fn(&&ResourceSnapshot) -> bool,
) -> Option<String> {
    let names = join(
        resources
            .iter()
            .filter(matches)
            .map(|resource| &resource.replica.resource),
        " ",
    );
    (!names.is_empty()).then_some(names)
}

/// Whether the resource is up, and no migration or other command accounts for changed options.
fn is_up_and_idle(inventory: &Inventory, health: &Health, resource: &ResourceSnapshot) -> bool {
    let name = &resource.replica.resource;
    let mut snapshots = health.snapshots.iter();
    let its_domu = snapshots.find(|snapshot| snapshot.replica(name).is_some());
    let is_in_use_by_command = its_domu.is_some_and(|snapshot| snapshot.lock_holder().is_some());
    // What the state file mentions is reported with the domU.
    let mut entries = inventory.state_entries.iter();
    let is_in_state_file = entries.any(|entry| entry.resources_to_restore.contains(name));
    resource.replica.is_up() && !is_in_use_by_command && !is_in_state_file
}

/// What is wrong with the options in force of a resource.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OptionsProblem {
    LeftDualPrimary,
    Unreadable,
    OtherwiseChanged,
}

impl OptionsProblem {
    fn of(resource: &ResourceSnapshot) -> Option<OptionsProblem> {
        if resource.is_temporarily_dual_primary() {
            Some(OptionsProblem::LeftDualPrimary)
        } else if resource.options.is_none() {
            Some(OptionsProblem::Unreadable)
        } else if resource.has_changed_options() {
            Some(OptionsProblem::OtherwiseChanged)
        } else {
            None
        }
    }
}

/// Reports the options that differ from drbd.conf although no migration is running, those that
/// cannot be read, and the resources that are down.
fn options_in_force(
    facts: &HostFacts<'_>,
    inventory: &Inventory,
    health: &Health,
    findings: &mut Vec<Finding>,
) {
    let host = &inventory.host;
    let names_with = |problem: OptionsProblem| {
        names_where(&health.resources, |resource| {
            is_up_and_idle(inventory, health, resource)
                && OptionsProblem::of(resource) == Some(problem)
        })
    };
    let adjust = |names: &str| {
        if_safe_to_connect(
            health,
            facts.fix_on(host, format!("drbdadm adjust {names}")),
        )
    };
    if let Some(names) = names_with(OptionsProblem::LeftDualPrimary) {
        let what = msg!("dual-primary mode of {} was left enabled", names);
        findings.push(Finding::warning(
            host,
            "window",
            Note::new(what, [adjust(&names)]),
        ));
    }
    if let Some(names) = names_with(OptionsProblem::OtherwiseChanged) {
        let what = msg!("the options of {} are not those of drbd.conf", names);
        findings.push(Finding::warning(
            host,
            "window",
            Note::new(what, [adjust(&names)]),
        ));
    }
    if let Some(names) = names_with(OptionsProblem::Unreadable) {
        let show = facts.see_on(host, format!("drbdsetup show {names}"));
        let what = msg!("cannot read the DRBD options of {}", names);
        findings.push(Finding::warning(host, "window", Note::new(what, [show])));
    }
    if let Some(names) = names_where(&health.resources, |resource| !resource.replica.is_up()) {
        let advice = advice_for_down_resources(facts, inventory, health, &names);
        findings.push(Finding::fault(
            host,
            "drbd",
            Note::new(msg!("DRBD is down for {}", names), advice),
        ));
    }
}

/// The advice to bring up the resources that are down, which `names` lists.
fn advice_for_down_resources(
    facts: &HostFacts<'_>,
    inventory: &Inventory,
    health: &Health,
    names: &str,
) -> Vec<Advice> {
    let host = &inventory.host;
    let up = facts.fix_on(host, format!("drbdadm up {names}"));
    let mut advice = vec![if_safe_to_connect(health, up.clone())];
    // The guard returns `up` unchanged if it is safe. Only then is the advice for replaced disks
    // added, because that runs `drbdadm up` too.
    let is_safe_to_bring_up = advice.contains(&up);
    if is_safe_to_bring_up {
        let replicas = health.resources.iter().map(|resource| &resource.replica);
        let down = replicas
            .filter(|replica| !replica.is_up())
            .map(|replica| &replica.resource);
        let create = Advice::bring_up_on_new_disks(&unique(down));
        advice.push(create.on(host).as_seen_from(&facts.here.host));
    }
    advice
}

/// Guards advice such as `drbdadm adjust`, which also connects resources that are disconnected.
/// Returns `advice` if all of them may be connected, and otherwise what has to be done first.
fn if_safe_to_connect(health: &Health, advice: Advice) -> Advice {
    let shared = shared_replicas(health);
    for resource in health.resources.iter().chain(shared) {
        // The end that is StandAlone may be on the other host, whose state is not known here. So
        // the check is also made as for a resource that is down (`None`), which has to connect to
        // every peer in drbd.conf.
        if !resource.replica.is_connected()
            && let Err(refusal) = connect::may_adjust(&resource.configured, None).and(
                connect::may_adjust(&resource.configured, Some(&resource.replica)),
            )
        {
            return refusal.advice_instead_of(advice);
        }
    }
    advice
}

/// The advice to change drbd.conf on both hosts.
fn in_drbd_conf(health: &Health, what: Message) -> Advice {
    let advice = Advice::Do(msg!(
        "{} in drbd.conf on both hosts, then run: {}",
        what,
        "drbdadm adjust all"
    ));
    if_safe_to_connect(health, advice)
}

/// Warns of settings in drbd.conf that are wrong for a resource of a single domU.
fn options_in_drbd_conf(inventory: &Inventory, health: &Health, findings: &mut Vec<Finding>) {
    let host = &inventory.host;
    // Leave out the shared resources, which need their two Primaries. One can be in this list if a
    // config names its whole device. A config with a missing disk is no proof: it also lists the
    // resources on which that disk might only appear.
    let mut own = health.resources.clone();
    for config in inventory
        .configs
        .iter()
        .filter(|config| config.missing_disk.is_none())
    {
        for name in &config.shared_resources {
            own.retain(|resource| resource.replica.resource != *name);
        }
    }
    // DRBD 8.3 cannot change `allow-two-primaries` at run time, so its drbd.conf must have it.
    let is_drbd_83 = health.major_version == Some(DrbdVersion::V83);
    let allows_two_primaries =
        |resource: &&ResourceSnapshot| !is_drbd_83 && resource.configured.options.two_primaries;
    let promoted =
        |resource: &&ResourceSnapshot| health.promoted_at_boot.contains(&resource.replica.resource);
    if let Some(names) = names_where(&own, promoted) {
        let what = msg!(
            "DRBD promotes {} at boot, so xen-drbd-auto starts no domU on it",
            names
        );
        let advice = in_drbd_conf(health, msg!("Remove become-primary-on"));
        findings.push(Finding::warning(host, "boot", Note::new(what, [advice])));
    }
    if let Some(names) = names_where(&own, allows_two_primaries) {
        let what = msg!("two Primaries are always allowed for {}", names);
        // drbdadm rejects a file that has `become-primary-on both` without the permission.
        let advice = if health.promoted_at_boot.is_empty() {
            msg!("Remove allow-two-primaries")
        } else {
            msg!("Remove become-primary-on and allow-two-primaries")
        };
        let advice = in_drbd_conf(health, advice);
        findings.push(Finding::warning(
            host,
            "two-primaries",
            Note::new(what, [advice]),
        ));
    }
    if let Some(names) = names_where(&own, |resource| can_split(&resource.configured)) {
        let what = msg!("no fencing (split brain): {}", names);
        let section = fencing_section(health);
        // The advice names the existing section, because drbdadm rejects a second one of that name.
        let advice = in_drbd_conf(
            health,
            msg!("Add fencing resource-only; to the {} section", section),
        );
        findings.push(Finding::warning(host, "fencing", Note::new(what, [advice])));
    }
}

/// The section of drbd.conf that has the option `fencing`.
fn fencing_section(health: &Health) -> &'static str {
    match health.major_version {
        Some(DrbdVersion::V9) => "net",
        _ => "disk",
    }
}

/// Warns of shared resources whose two Primaries would both go on writing if their link failed.
fn shared_without_fencing(inventory: &Inventory, health: &Health, findings: &mut Vec<Finding>) {
    let shared = shared_replicas(health);
    // While the hosts are disconnected, the advice could reconnect a split brain.
    let connected = shared.filter(|resource| resource.replica.is_connected());
    let unfenced = connected.filter(|resource| both_go_on_writing(&resource.configured));
    let names = unique(unfenced.map(|resource| &resource.replica.resource));
    if names.is_empty() {
        return;
    }
    let what = msg!(
        "two Primaries without fencing (split brain): {}",
        join(names, " ")
    );
    let change = msg!(
        "Add a fence-peer handler that switches the peer off, and set fencing resource-and-stonith; in the {} section",
        fencing_section(health)
    );
    let advice = in_drbd_conf(health, change);
    findings.push(Finding::warning(
        &inventory.host,
        "fencing",
        Note::new(what, [advice]),
    ));
}

/// Warns of shared resources with our `fence-peer` handler. Our handler switches no host off, so
/// two Primaries that lose each other both wait.
fn shared_with_our_handler(inventory: &Inventory, health: &Health, findings: &mut Vec<Finding>) {
    let shared = shared_replicas(health);
    // While the hosts are disconnected, the advice could reconnect a split brain.
    let connected = shared.filter(|resource| resource.replica.is_connected());
    let waiting =
        connected.filter(|resource| resource.configured.options.fencing == Fencing::Stonith);
    let mut names = unique(waiting.map(|resource| &resource.replica.resource));
    names.retain(|name| health.with_our_handler.contains(name));
    if names.is_empty() {
        return;
    }
    let what = msg!(
        "a cut link freezes all domUs on {} on both hosts: the fence-peer handler of xen-drbd switches no host off",
        join(names, " ")
    );
    let change = msg!("Replace it by a handler that does,");
    let advice = in_drbd_conf(health, change);
    findings.push(Finding::warning(
        &inventory.host,
        "fencing",
        Note::new(what, [advice]),
    ));
}

/// Warns of `resource-and-stonith` without a handler. A Primary that loses its peer would wait in
/// vain for the handler to succeed.
fn stonith_without_handler(inventory: &Inventory, health: &Health, findings: &mut Vec<Finding>) {
    // Only connected resources are named, for which the advice cannot reconnect a split brain.
    let would_freeze = |resource: &&ResourceSnapshot| {
        resource.configured.options.fencing == Fencing::Stonith
            && resource.replica.is_connected()
            && health.without_handler.contains(&resource.replica.resource)
    };
    let Some(names) = names_where(&health.resources, would_freeze) else {
        return;
    };
    let what = msg!(
        "the death of a standby freezes the domUs on {}: fencing resource-and-stonith has no fence-peer handler",
        names
    );
    let advice = in_drbd_conf(health, msg!("Add a handler, or set fencing resource-only;"));
    findings.push(Finding::warning(
        &inventory.host,
        "fencing",
        Note::new(what, [advice]),
    ));
}

/// Whether two Primaries both write on when their link fails. `resource-only` prevents no more than
/// a promotion, and a quorum stops at least one of them.
fn both_go_on_writing(file: &ResourceConfig) -> bool {
    let is_unfenced = |peer: &ConfiguredPeer| {
        let options = peer.options.as_ref().unwrap_or(&file.options);
        !peer.diskless && options.two_primaries && options.fencing != Fencing::Stonith
    };
    !file.quorum && file.peers.iter().any(is_unfenced)
}

/// Warns of fencing on a host that calls no handlers. With `usermode_helper=disabled` DRBD 9 takes
/// the handler for successful, so `primary --force` never overrules fencing (`drbd_set_role`).
fn fencing_without_helper(inventory: &Inventory, health: &Health, findings: &mut Vec<Finding>) {
    if !health.has_no_helper || health.major_version != Some(DrbdVersion::V9) {
        return;
    }
    if let Some(names) = names_where(&health.resources, |resource| {
        has_fencing(&resource.configured)
    }) {
        let what = msg!(
            "failover cannot promote {} (usermode_helper=disabled)",
            names
        );
        let advice = Advice::Do(msg!(
            "Remove that option from /etc/modprobe.d on {}, then run there: {}",
            inventory.host,
            "printf /sbin/drbdadm > /sys/module/drbd/parameters/usermode_helper"
        ));
        findings.push(Finding::warning(
            &inventory.host,
            "fencing",
            Note::new(what, [advice]),
        ));
    }
}

/// Warns of resources that LINSTOR manages. It runs `drbdadm adjust` whenever it checks a resource,
/// and so takes back the options of a migration.
fn linstor(inventory: &Inventory, health: &Health, findings: &mut Vec<Finding>) {
    let shared = shared_replicas(health);
    let used = health.resources.iter().chain(shared);
    // The resources that lie below a disk through other layers, such as LVM, count too.
    let disks = health.snapshots.iter().flat_map(|snapshot| &snapshot.disks);
    let stacks = disks.filter_map(|disk| disk.stack.as_ref());
    let below = stacks.flat_map(|stack| &stack.resources);
    let mut names = unique(used.map(|resource| &resource.replica.resource).chain(below));
    names.retain(|name| health.managed_by_linstor.contains(name));
    if !names.is_empty() {
        let names = join(names, " ");
        let what = msg!(
            "LINSTOR manages {}: it may reset the DRBD options during a migration, which then fails",
            names
        );
        let advice = Advice::Do(msg!(
            "Do not change the resource, its snapshots or its nodes in LINSTOR while a domU migrates or starts."
        ));
        findings.push(Finding::warning(
            &inventory.host,
            "linstor",
            Note::new(what, [advice]),
        ));
    }
}

/// Reports the shared resources whose hosts drbd.conf does not name.
fn shared_with_unnamed_hosts(inventory: &Inventory, health: &Health, findings: &mut Vec<Finding>) {
    let shared = shared_replicas(health);
    for file in unique(shared.map(|resource| &resource.configured)) {
        if let Some((what, advice)) = unnamed_hosts_problem(file) {
            findings.push(Finding::fault(
                &inventory.host,
                "drbd",
                Note::new(what, [advice]),
            ));
        }
    }
}

/// Whether any connection of the resource has fencing.
fn has_fencing(file: &ResourceConfig) -> bool {
    let mut connections = file.peers.iter().filter_map(|peer| peer.options.as_ref());
    file.options.fencing.prevents_lone_promotion()
        || connections.any(|options| options.fencing.prevents_lone_promotion())
}

/// Whether nothing keeps a host that is cut off from promoting its replica: neither fencing nor a
/// quorum among three or more hosts. A peer without a disk needs no fencing.
fn can_split(file: &ResourceConfig) -> bool {
    if file.quorum && file.peers.len() > 1 {
        return false;
    }
    let is_fenced = |peer: &ConfiguredPeer| {
        let options = peer.options.as_ref().unwrap_or(&file.options);
        peer.diskless || options.fencing.prevents_lone_promotion()
    };
    // With no connections to go by, the option of the whole resource decides.
    if file.peers.is_empty() {
        return !file.options.fencing.prevents_lone_promotion();
    }
    !file.peers.iter().all(is_fenced)
}

/// Reports each `after-sb` option that is set, with a warning if it can discard data.
fn split_brain_policies(inventory: &Inventory, health: &Health, findings: &mut Vec<Finding>) {
    let settings = &health.after_split_brain;
    let is_of_checked_resource = |setting: &&AfterSplitBrain| {
        let shared = shared_replicas(health);
        let mut resources = health.resources.iter().chain(shared);
        resources.any(|resource| resource.replica.resource == setting.resource)
    };
    for setting in settings.iter().filter(is_of_checked_resource) {
        let (name, option, policy) = (&setting.resource, &setting.option, &setting.policy);
        // Whether one option can discard data is judged with all policies of its resource.
        let policies = SplitBrainPolicies::read(|wanted| {
            let found = settings
                .iter()
                .find(|other| other.resource == *name && other.option == wanted)?;
            Some(found.policy.as_str())
        });
        findings.push(if !policies.can_discard_changes(option) {
            Finding::ok(
                &inventory.host,
                "after-sb",
                msg!("{}: {} {}", name, option, policy),
            )
        } else {
            let what = msg!("{} of {} can discard data", policy, name);
            let advice = in_drbd_conf(health, msg!("Set {} disconnect;", option));
            Finding::warning(&inventory.host, "after-sb", Note::new(what, [advice]))
        });
    }
}

/// Reports `after-sb` options that differ between the hosts, because DRBD then refuses to connect
/// (`drbd_receiver.c`, `receive_protocol`).
fn differing_policies(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
    let policies_of = |health: &Health, resource: &ResourceSnapshot| -> Vec<AfterSplitBrain> {
        let all = health.after_split_brain.iter();
        all.filter(|setting| setting.resource == resource.replica.resource)
            .cloned()
            .collect()
    };
    let Some(own) = facts.here.health.as_deref() else {
        return;
    };
    // The first host is this one, with which the others are compared.
    for (inventory, health) in facts.answered_hosts().into_iter().skip(1) {
        for resource in &own.resources {
            let name = &resource.replica.resource;
            let is_on_peer = health
                .resources
                .iter()
                .any(|resource| resource.replica.resource == *name);
            if is_on_peer && policies_of(own, resource) != policies_of(health, resource) {
                let what = msg!(
                    "after-sb options of {} differ, DRBD will not reconnect",
                    name
                );
                let advice = in_drbd_conf(health, msg!("Set the same after-sb options"));
                findings.push(Finding::fault(
                    &inventory.host,
                    "after-sb",
                    Note::new(what, [advice]),
                ));
            }
        }
    }
}
