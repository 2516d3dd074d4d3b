//! The part of `check` that examines the script which attaches `drbd:` disks, and the settings of
//! xendomains.

use crate::core::advice::Note;
use crate::core::command::OwnCommand;
use crate::core::health::{Finding, HostFacts};
use crate::core::inventory::{ConfigSummary, Health, Inventory};
use crate::core::message::Message;
use crate::core::names::{HostName, ResourceName, join};
use crate::core::snapshot::{DomuSnapshot, Promoter};
use crate::core::xendomains::{NoShutdownReason, SAVE_SETTING, XendomainsSnapshot, clear_setting};
use crate::msg;

/// Checks `block-drbd` on a host on which a domU has a `drbd:` disk.
pub(super) fn check_block_drbd(
    facts: &HostFacts<'_>,
    inventory: &Inventory,
    health: &Health,
    findings: &mut Vec<Finding>,
) {
    let host = &inventory.host;
    let has_script = |snapshot: &&DomuSnapshot| attached_by_script(snapshot).next().is_some();
    let users: Vec<&DomuSnapshot> = health.snapshots.iter().filter(has_script).collect();
    if users.is_empty() {
        return;
    }
    let fix = facts.fix_on(host, OwnCommand::ReplaceBlockDrbd.to_string());
    if !health.block_drbd {
        let what = msg!(
            "/etc/xen/scripts/block-drbd is missing, {} cannot start",
            join(users.iter().map(|snapshot| &snapshot.domu), ", ")
        );
        findings.push(Finding::fault(host, "block-drbd", Note::new(what, [fix])));
    } else if health.block_drbd_is_ours == Some(false) {
        for what in risks_of_another_script(&users) {
            findings.push(Finding::warning(
                host,
                "block-drbd",
                Note::new(what, [fix.clone()]),
            ));
        }
    }
}

fn attached_by_script(snapshot: &DomuSnapshot) -> impl Iterator<Item = &ResourceName> {
    let disks = snapshot
        .disks
        .iter()
        .filter(|disk| disk.promoter == Promoter::HotplugScript);
    disks.filter_map(|disk| disk.resource.as_ref())
}

/// What can go wrong with the `block-drbd` of drbd-utils. It promotes whenever DRBD lets it, and
/// demotes at each reboot, so the risks depend on drbd.conf.
fn risks_of_another_script(users: &[&DomuSnapshot]) -> Vec<Message> {
    let (mut stay_down, mut run_twice) = (Vec::new(), Vec::new());
    for snapshot in users {
        let replicas = attached_by_script(snapshot).filter_map(|name| snapshot.replica(name));
        let options: Vec<_> = replicas
            .map(|resource| &resource.configured.options)
            .collect();
        if options
            .iter()
            .any(|options| options.fencing.prevents_lone_promotion())
        {
            stay_down.push(&snapshot.domu);
        }
        if options
            .iter()
            .all(|options| options.two_primaries || !options.fencing.prevents_lone_promotion())
        {
            run_twice.push(&snapshot.domu);
        }
    }
    let mut risks = Vec::new();
    if !stay_down.is_empty() {
        risks.push(msg!(
            "with the old block-drbd, {} cannot reboot while a peer is down",
            join(stay_down, ", ")
        ));
    }
    if !run_twice.is_empty() {
        risks.push(msg!(
            "with the old block-drbd, xl create can start {} a second time",
            join(run_twice, ", ")
        ));
    }
    risks
}

/// Warns if xendomains saves domUs, starts those on DRBD, or does not shut them down.
pub(super) fn check_xendomains(
    facts: &HostFacts<'_>,
    inventory: &Inventory,
    health: &Health,
    findings: &mut Vec<Finding>,
) {
    let host = &inventory.host;
    let by_configs = XendomainsSnapshot::inferred_from_configs(&inventory.configs);
    let observed = health.xendomains.as_ref().unwrap_or(&by_configs);
    if let Some(file) = &observed.saving_set_in {
        let what = msg!("xendomains saves domUs at shutdown; restoring one can ruin its disks");
        let fix = clear_setting(SAVE_SETTING, file);
        findings.push(Finding::warning(host, "xendomains", Note::new(what, [fix])));
    }
    findings.extend(no_shutdown(facts, host, observed));
    let is_on_drbd = |config: &&ConfigSummary| config.all_resources().next().is_some();
    for config in inventory.configs.iter().filter(is_on_drbd) {
        let Some(fix) = observed.starts.get(&config.domu) else {
            continue;
        };
        let domu = &config.domu;
        let mut snapshots = health
            .snapshots
            .iter()
            .filter(|snapshot| snapshot.domu == *domu);
        let has_script = snapshots.any(|snapshot| attached_by_script(snapshot).next().is_some());
        let what = if has_script && health.block_drbd_is_ours == Some(true) {
            msg!("xendomains does not start {} if a peer boots later", domu)
        } else {
            msg!(
                "xendomains starts {} at boot, even if a peer is running it",
                domu
            )
        };
        let fix = fix.advice().on(host).as_seen_from(&facts.here.host);
        findings.push(Finding::warning(host, "auto", Note::new(what, [fix])));
    }
}

fn no_shutdown(
    facts: &HostFacts<'_>,
    host: &HostName,
    observed: &XendomainsSnapshot,
) -> Option<Finding> {
    let why = observed.no_shutdown.as_ref()?;
    // Do not advise to enable xendomains while it would save or start domUs. That has a warning of
    // its own.
    let would_harm = observed.saving_set_in.is_some() || !observed.starts.is_empty();
    if would_harm && matches!(why, NoShutdownReason::Disabled(_)) {
        return None;
    }
    let (what, advice) = why.describe();
    let advice = advice.on(host).as_seen_from(&facts.here.host);
    Some(Finding::warning(
        host,
        "xendomains",
        Note::new(what, [advice]),
    ))
}
