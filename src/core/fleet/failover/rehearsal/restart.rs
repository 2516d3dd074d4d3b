//! Rehearses a start of each domU on its own host: would it come up after the next boot, and beside
//! the other domUs?

use super::guest::{RehearsedGuest, stays_on_its_host};
use super::hosts::RehearsedHosts;
use crate::core::fleet::failover::FailoverObstacle;
use crate::core::fleet::model::{Domu, DomuOnHost, Fleet, Location};
use crate::core::inventory::ConfigSummary;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::finding::Finding;
use crate::core::report::names::{DomuName, HostName, join, unique};
use crate::msg;
use std::collections::BTreeMap;

const RESTART_RISK: &str = "restart-risk";

/// The domUs that would not start on their own hosts.
pub(super) fn failing_starts(fleet: &Fleet, domus: &[&Domu<'_>]) -> Vec<Finding> {
    let mut risks = Vec::new();
    for domu in domus {
        let Some(on) = own_host(domu).filter(|on| !is_reported_otherwise(on)) else {
            continue;
        };
        let guest = RehearsedGuest {
            fleet,
            domu,
            dead: on.host,
        };
        let obstacle = if guest.config(on.host).is_none() {
            missing_config(fleet, on)
        } else if stays_on_its_host(domu, on.host) {
            None
        } else {
            guest.restart_obstacle()
        };
        if let Some(FailoverObstacle { why, advice, .. }) = obstacle {
            let note = Note::new(msg!("would not start again: {}", why), advice);
            risks.push(Finding::warning(&domu.name, RESTART_RISK, note));
        }
    }
    risks
}

/// The obstacle for a running domU without a config. If the config with its disk has got another
/// name, that file would start at boot in its place.
fn missing_config(fleet: &Fleet, on: &DomuOnHost<'_>) -> Option<FailoverObstacle> {
    on.running_domain()?;
    let has_its_disk = |config: &&ConfigSummary| {
        on.exclusive_disks()
            .any(|disk| disk.is_primary() && config.resources.contains(disk.name()))
    };
    let why = match fleet
        .inventory_of(on.host)?
        .configs
        .iter()
        .find(has_its_disk)
    {
        Some(config) => msg!("{} is the config of {}", config.path, config.domu),
        // A config with an error is a problem of its own, and a visitor starts again at home.
        None if on.is_home() && on.view.is_none_or(|it| it.config.found().is_none()) => {
            msg!("it has no config")
        }
        None => return None,
    };
    Some(FailoverObstacle::cannot_boot(on.host, &why))
}

/// The domUs whose configs have the same MAC address on one bridge. Bridges of one name count as
/// one, because a domU may migrate between them.
pub(super) fn shared_macs(domus: &[&Domu<'_>]) -> Vec<Finding> {
    let mut users: BTreeMap<&(String, String), Vec<&DomuName>> = BTreeMap::new();
    for domu in domus {
        let needs = own_host(domu).and_then(|on| domu.start_needs_on(on.host));
        for card in needs.into_iter().flat_map(|needs| &needs.cards) {
            users.entry(card).or_default().push(&domu.name);
        }
    }
    let mut risks = Vec::new();
    for ((bridge, mac), mut names) in users {
        names.dedup();
        if names.len() < 2 {
            continue;
        }
        let what = msg!(
            "MAC address {} is used more than once on {}: {}",
            mac,
            bridge,
            join(&names, ", ")
        );
        let advice = Advice::Do(msg!("Give each its own mac=, and restart it."));
        let note = Note::new(what, [advice]);
        for name in names {
            risks.push(Finding::warning(name, RESTART_RISK, note.clone()));
        }
    }
    risks
}

/// The domUs that insist on one console port, and that some host could both run.
pub(super) fn shared_ports(hosts: &RehearsedHosts<'_>, domus: &[&Domu<'_>]) -> Vec<Finding> {
    let mut risks = Vec::new();
    for inventory in &hosts.inventories {
        let mut listeners = Vec::new();
        for domu in domus {
            let is_possible = domu
                .on(&inventory.host)
                .is_some_and(|on| on.can_start() || on.running_domain().is_some());
            if is_possible && let Some(needs) = domu.start_needs_on(&inventory.host) {
                listeners.extend(needs.console_ports.iter().map(|port| (&domu.name, port)));
            }
        }
        for (domu, port) in &listeners {
            let mut others = listeners.iter().filter(|(other, _)| other != domu);
            let Some((other, _)) = others.find(|(_, other)| other.clashes_with(port)) else {
                continue;
            };
            let what = msg!(
                "it cannot run on one host with {}, because both insist on the console port {}",
                other,
                port.port
            );
            let advice = msg!("Give it vncunused=1 or a port of its own, and restart it.");
            let note = Note::new(what, [Advice::Do(advice)]);
            risks.push(Finding::warning(*domu, RESTART_RISK, note));
        }
    }
    unique(risks)
}

/// The host that runs the domU, or its home if it is down and should run.
fn own_host<'d, 'a>(domu: &'d Domu<'a>) -> Option<&'d DomuOnHost<'a>> {
    let host: &HostName = match domu.location {
        Location::On(host, _) => host,
        Location::Stopped if !domu.is_kept_off() => domu.home()?,
        _ => return None,
    };
    domu.on(host)
}

/// Whether what keeps the domU from starting there is a problem of its own.
fn is_reported_otherwise(on: &DomuOnHost<'_>) -> bool {
    let config = on.view.and_then(|view| view.config.found());
    !on.read_errors.is_empty()
        || on.missing_disk.is_some()
        || on.start_refusal().is_some()
        || config.is_some_and(|config| config.read_error.is_some())
}
