//! What attaches `drbd:` disks on a host, and what xendomains does there.

use crate::core::advice::Note;
use crate::core::command::OwnCommand;
use crate::core::health::{Finding, HostFacts};
use crate::core::inventory::{Config, Health, Inventory};
use crate::core::message::Message;
use crate::core::names::{HostName, ResourceName, join};
use crate::core::snapshot::{DomuSnapshot, Promoter};
use crate::core::xendomains::{NoShutdown, SAVE, XendomainsSnapshot, clear_setting};
use crate::msg;

/// Checks `block-drbd` on a host on which a domU has a `drbd:` disk.
pub(super) fn script(
    facts: &HostFacts<'_>,
    inventory: &Inventory,
    health: &Health,
    found: &mut Vec<Finding>,
) {
    let host = &inventory.host;
    let has_script = |end: &&DomuSnapshot| attached_by_script(end).next().is_some();
    let users: Vec<&DomuSnapshot> = health.ends.iter().filter(has_script).collect();
    if users.is_empty() {
        return;
    }
    let fix = facts.fix(host, OwnCommand::ReplaceBlockDrbd.to_string());
    if !health.block_drbd {
        let what = msg!(
            "/etc/xen/scripts/block-drbd is missing, {} cannot start",
            join(users.iter().map(|end| &end.domu), ", ")
        );
        found.push(Finding::fault(host, "block-drbd", Note::new(what, [fix])));
    } else if health.block_drbd_is_ours == Some(false) {
        for what in risks_of_another_script(&users) {
            found.push(Finding::warning(
                host,
                "block-drbd",
                Note::new(what, [fix.clone()]),
            ));
        }
    }
}

fn attached_by_script(end: &DomuSnapshot) -> impl Iterator<Item = &ResourceName> {
    let disks = end.disks.iter().filter(|d| d.promoter == Promoter::Script);
    disks.filter_map(|disk| disk.resource.as_ref())
}

/// What can go wrong with the `block-drbd` of drbd-utils. It promotes whenever DRBD lets it, and
/// demotes at each reboot, so the risks depend on drbd.conf.
fn risks_of_another_script(users: &[&DomuSnapshot]) -> Vec<Message> {
    let (mut stay_down, mut run_twice) = (Vec::new(), Vec::new());
    for end in users {
        let replicas = attached_by_script(end).filter_map(|name| end.replica(name));
        let options: Vec<_> = replicas
            .map(|resource| &resource.configured.options)
            .collect();
        if options.iter().any(|o| o.fencing.guards()) {
            stay_down.push(&end.domu);
        }
        if options
            .iter()
            .all(|o| o.two_primaries || !o.fencing.guards())
        {
            run_twice.push(&end.domu);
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
pub(super) fn xendomains(
    facts: &HostFacts<'_>,
    inventory: &Inventory,
    health: &Health,
    found: &mut Vec<Finding>,
) {
    let host = &inventory.host;
    let by_configs = XendomainsSnapshot::by_configs(&inventory.configs);
    let observed = health.xendomains.as_ref().unwrap_or(&by_configs);
    if let Some(file) = &observed.saving_set_in {
        let what = msg!("xendomains saves domUs at shutdown; restoring one can ruin its disks");
        let fix = clear_setting(SAVE, file);
        found.push(Finding::warning(host, "xendomains", Note::new(what, [fix])));
    }
    found.extend(no_shutdown(facts, host, observed));
    let is_on_drbd = |config: &&Config| config.all_resources().next().is_some();
    for config in inventory.configs.iter().filter(is_on_drbd) {
        let Some(fix) = observed.starts.get(&config.domu) else {
            continue;
        };
        let domu = &config.domu;
        let mut ends = health.ends.iter().filter(|end| end.domu == *domu);
        let has_script = ends.any(|end| attached_by_script(end).next().is_some());
        let what = if has_script && health.block_drbd_is_ours == Some(true) {
            msg!("xendomains does not start {} if a peer boots later", domu)
        } else {
            msg!(
                "xendomains starts {} at boot, even if a peer is running it",
                domu
            )
        };
        let fix = fix.advice().on(host).as_seen_from(&facts.here.host);
        found.push(Finding::warning(host, "auto", Note::new(what, [fix])));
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
    if would_harm && matches!(why, NoShutdown::Disabled(_)) {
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
