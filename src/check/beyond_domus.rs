//! The findings that are not about the checked domUs, but about other domUs and about the files of
//! the hosts. They are looked for only in a check of all domUs.

use crate::check::decide::fleet::check_cluster;
use crate::check::decide::power::{CHECK, PowerFacts, TABLE};
use crate::check::decide::{Findings, HostFacts, LEFT_OUT};
use crate::core::config::settings::SettingsFile;
use crate::host::observe::readiness;
use std::borrow::Cow;
use std::collections::BTreeMap;

use super::views::views_in;
use crate::core::batch::planner::PlanRules;
use crate::core::fleet::diagnosis::{Dependent, failed_disk_problem};
use crate::core::fleet::model::Fleet;
use crate::core::report::advice::Advice;
use crate::core::report::finding::Subject;
use crate::core::report::names::{HostName, ResourceName, unique};
use crate::fleet;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::store::switch_checks::SwitchChecks;
use crate::host::store::{power_tab, settings};
use crate::msg;
use crate::power;
use crate::system::System;

/// Adds all of these findings. `whole_fleet` is `None` with `--peer`, which asks only one host.
pub(super) fn check(
    context: Context<'_>,
    facts: &HostFacts<'_>,
    host_state: &HostState,
    whole_fleet: Option<&Fleet>,
    findings: &mut Findings,
) {
    let checked = views_in(facts.here);
    // Whether a resource belongs to no checked domU, as on a standby.
    let is_unchecked =
        |name: &ResourceName| checked.iter().all(|it| it.any_replica(name).is_none());
    if let Some(fleet) = whole_fleet {
        dependents(facts, host_state, fleet, findings);
        lost_files(fleet, findings);
        for gap in fleet.gaps_here(&[], is_unchecked) {
            findings.warn(Subject::Drbd, "drbd", gap.what, gap.advice);
        }
        power_switches(context, fleet, findings);
        cluster(context.system, fleet, findings);
    }
    let us = &host_state.host;
    for replica in &host_state.drbd.replicas {
        if replica.is_standalone() && is_unchecked(&replica.resource) {
            let what = msg!("DRBD {} is StandAlone", replica.resource);
            findings.warn(us, "drbd", what, [Advice::compare_sides()]);
        }
        // The check of a domU names only the failed disk of its peer, if both have failed.
        if let Some(configured) = host_state.drbd.configured_resource(&replica.resource)
            && let Some(problem) = failed_disk_problem(replica, configured)
            && (!replica.peers_are_up_to_date() || is_unchecked(&replica.resource))
        {
            findings.warn_of(&problem, "drbd", us, us);
        }
    }
    let managed = fleet::known_domus(context, host_state);
    for domain in fleet::unmanaged_domains(context.system, host_state, &managed) {
        let what = msg!("left out: {}", domain.why);
        findings.ok(Subject::DomainOrResource(domain.name), LEFT_OUT, what);
    }
}

/// Asks every switch of power-tab.txt, unless a peer has passed the command: no migration key may
/// use a switch. A host without that file has no finding.
fn power_switches(context: Context<'_>, fleet: &Fleet, findings: &mut Findings) {
    let system = context.system;
    let table = match power_tab::read(system) {
        Ok(table) if table.ways.is_empty() => return,
        Ok(table) => table,
        Err(note) => return findings.warn(TABLE, CHECK, note.what, note.advice),
    };
    let mut facts = PowerFacts {
        table: &table,
        readings: Vec::new(),
        stored_checks: Vec::new(),
        known_options: BTreeMap::new(),
        accepts_bmc_only: settings::read_without_warnings(system, SettingsFile::Migrate)
            .accepts_bmc_only,
        fleet,
    };
    if context.requester.is_some() {
        let checks = SwitchChecks::read(system);
        let with_check = |way| (way, checks.of(way).cloned());
        facts.stored_checks = table.ways.iter().map(with_check).collect();
        return facts.check(findings);
    }

    let switches = table.ways.iter().flat_map(|way| &way.switches);
    for agent in unique(switches.map(|switch| switch.agent.as_str())) {
        if let Some(options) = power::known_options(system, agent) {
            facts.known_options.insert(agent, options);
        }
    }
    facts.readings = power::read(system, &Vec::from_iter(&table.ways));
    facts.check(findings);
    let mut readings = facts.readings;
    readings.retain(|reading| fleet.has_answered(&reading.way.host));
    if let Err(why) = power::checks::record(system, &fleet.here.host, &table, readings) {
        findings.warn(TABLE, CHECK, why, []);
    }
}

/// Judges the cluster by what the switches have just answered.
fn cluster(system: &dyn System, fleet: &Fleet, findings: &mut Findings) {
    let mut fleet = Cow::Borrowed(fleet);
    if let Some(mut report) = fleet.here.cluster.clone() {
        report.readiness = readiness::read(system, &fleet.here.host, &report.members);
        fleet.to_mut().here.cluster = Some(report);
    }
    check_cluster(&fleet, findings);
}

/// The table entries and configs that a host has lost, as when its machine was replaced.
fn lost_files(fleet: &Fleet, findings: &mut Findings) {
    let this_host = &fleet.here.host;
    for inventory in fleet.inventories() {
        // A host may report such a loss itself, with the advice to run `init`. Or the loss shows
        // only when its files are compared with what the others know.
        let found_by_comparing = fleet.lost_entries_problem(inventory);
        let reported_by_host = inventory
            .problems
            .iter()
            .filter(|problem| problem.is_fixed_by_init());
        for problem in reported_by_host.chain(&found_by_comparing) {
            findings.warn_of(problem, "table", &inventory.host, this_host);
        }
    }
}

/// The domUs on other hosts for which this host must stay up, for example because it has their only
/// good disk. Also those for which it would have to after `migrate ALL`.
fn dependents(
    facts: &HostFacts<'_>,
    host_state: &HostState,
    fleet: &Fleet,
    findings: &mut Findings,
) {
    // `planned` has the hosts on which resources are assumed to be in use, beyond those of now.
    let dependents_with = |planned: &[(ResourceName, HostName)]| {
        let mut dependents = fleet::dependency_facts(host_state, planned, Some(fleet)).dependents();
        dependents.retain(Dependent::keeps_host_up);
        dependents
    };
    let present = dependents_with(&[]);
    // Where each resource would be in use after `migrate ALL`.
    let mut planned = Vec::new();
    for planned_move in facts.plan_migrate_all(PlanRules::default()).moves {
        let config = facts.here.config(&planned_move.domu);
        for name in config.iter().flat_map(|config| &config.resources) {
            planned.push((name.clone(), planned_move.to.clone()));
        }
    }
    for dependent in &present {
        let about = Subject::DomainOrResource(dependent.name.clone());
        let note = dependent.note();
        findings.fault(about, "dependent", note.what, note.advice);
    }
    for foreseen in dependents_with(&planned) {
        if present.iter().all(|other| other.name != foreseen.name) {
            let note = foreseen.note();
            let what = msg!(
                "after migrate ALL, this host must stay up: {} {}",
                foreseen.name,
                note.what
            );
            let about = Subject::DomainOrResource(foreseen.name);
            findings.warn(about, "dependent", what, note.advice);
        }
    }
}
