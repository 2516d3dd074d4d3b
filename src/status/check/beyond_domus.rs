//! The findings that are not about the checked domUs, but about other domUs and about the files of
//! the hosts. They are looked for only in a check of all domUs.

use crate::core::config::settings::SettingsFile;
use crate::host::observe::readiness;
use std::borrow::Cow;
use std::collections::BTreeMap;

use super::snapshots::snapshots_in;
use crate::core::batch::planner::PlanRules;
use crate::core::drbd::Replica;
use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::{Dependent, Fleet, failed_disk_problem};
use crate::core::health::HostFacts;
use crate::core::health::power::{PowerFacts, table_finding};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::exit::CommandResult;
use crate::core::report::finding::{Finding, Subject};
use crate::core::report::names::{DomuName, HostName, ResourceName, unique};
use crate::fleet::{self, LocalStatus};
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::store::switch_checks::SwitchChecks;
use crate::host::store::{power_tab, settings};
use crate::msg;
use crate::power;
use crate::system::System;

/// All of these findings. `whole_fleet` is `None` with `--peer`, which asks only one host.
pub(super) fn findings(
    context: Context<'_>,
    facts: &HostFacts<'_>,
    host_state: HostState,
    whole_fleet: Option<&Fleet>,
    checked: &[DomuName],
) -> CommandResult<Vec<Finding>> {
    let mut found = Vec::new();
    if let Some(fleet) = whole_fleet {
        found.extend(dependents(facts, &host_state, fleet));
        found.extend(lost_files(fleet));
        found.extend(gaps(facts, fleet));
        found.extend(power_switches(context, fleet));
        found.extend(cluster(context.system, fleet));
    }
    found.extend(failed_disks(facts, &host_state));
    let managed = fleet::known_domus(context, &host_state);
    let unmanaged = fleet::unmanaged_domains(context.system, &host_state, &managed);
    found.extend(unmanaged.iter().map(Finding::of_unmanaged_domain));
    found.extend(stray_replicas(context, host_state, checked)?);
    Ok(found)
}

/// Asks every switch of power-tab.txt, unless a peer has passed the command: no migration key may
/// use a switch. A host without that file has no finding.
fn power_switches(context: Context<'_>, fleet: &Fleet) -> Vec<Finding> {
    let system = context.system;
    let table = match power_tab::read(system) {
        Ok(table) if table.ways.is_empty() => return Vec::new(),
        Ok(table) => table,
        Err(note) => return vec![table_finding(note)],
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
        return facts.findings();
    }

    let switches = table.ways.iter().flat_map(|way| &way.switches);
    for agent in unique(switches.map(|switch| switch.agent.as_str())) {
        if let Some(options) = power::known_options(system, agent) {
            facts.known_options.insert(agent, options);
        }
    }
    facts.readings = power::read(system, &Vec::from_iter(&table.ways));
    let mut found = facts.findings();
    let mut readings = facts.readings;
    readings.retain(|reading| fleet.has_answered(&reading.way.host));
    let recorded = power::checks::record(system, &fleet.here.host, &table, readings);
    found.extend(recorded.err().map(|why| table_finding(why.into())));
    found
}

/// Judges the cluster by what the switches have just answered.
fn cluster(system: &dyn System, fleet: &Fleet) -> Vec<Finding> {
    let mut fleet = Cow::Borrowed(fleet);
    if let Some(mut report) = fleet.here.cluster.clone() {
        report.readiness = readiness::read(system, &fleet.here.host, &report.members);
        fleet.to_mut().here.cluster = Some(report);
    }
    Finding::of_cluster(&fleet)
}

/// The lost peers and disks of the resources that belong to no checked domU, as on a standby.
fn gaps(facts: &HostFacts<'_>, fleet: &Fleet) -> Vec<Finding> {
    let checked = snapshots_in(facts.here);
    let notes = fleet.gaps_here(&[], |name| {
        checked.iter().all(|it| it.any_replica(name).is_none())
    });
    notes.into_iter().map(Finding::of_gap).collect()
}

/// The failed disks here that belong to no checked domU, as on a standby. The check of a domU names
/// only the failed disk of its peer, if both have failed.
fn failed_disks(facts: &HostFacts<'_>, host_state: &HostState) -> Vec<Finding> {
    let checked = snapshots_in(facts.here);
    let mut found = Vec::new();
    for replica in &host_state.drbd.replicas {
        let name = &replica.resource;
        if let Some(configured) = host_state.drbd.configured_resource(name)
            && let Some(problem) = failed_disk_problem(replica, configured)
            && (!replica.peers_are_up_to_date()
                || checked
                    .iter()
                    .all(|snapshot| snapshot.any_replica(name).is_none()))
        {
            found.push(Finding::of_failed_disk(&host_state.host, &problem));
        }
    }
    found
}

/// The problems of replicas whose domUs were not `checked`, as on a host that is only their
/// standby. They are looked for only if some replica here is StandAlone.
fn stray_replicas(
    context: Context<'_>,
    host_state: HostState,
    checked: &[DomuName],
) -> CommandResult<Vec<Finding>> {
    if !host_state.drbd.replicas.iter().any(Replica::is_standalone) {
        return Ok(Vec::new());
    }
    let status = LocalStatus::from_host_state(context, host_state, &[])?;
    let mut found = Vec::new();
    // The replicas that belong to no domU that `status` would list here.
    for problem in status.stray_replica_problems(context.system) {
        let note = problem.note_for(&status.host_state.host);
        found.push(Finding::of_stray_replica(Subject::Drbd, note));
    }
    // Those of the domUs that `status` would list, but `check` has left out.
    for domu in status.domus() {
        let is_disconnected = domu.here().links().any(DrbdLink::is_standalone);
        if is_disconnected && !checked.contains(&domu.name) {
            let what = msg!("DRBD is StandAlone");
            let note = Note::new(what, [Advice::compare_sides()]);
            found.push(Finding::of_stray_replica(&domu.name, note));
        }
    }
    Ok(found)
}

/// The table entries and configs that a host has lost, as when its machine was replaced.
fn lost_files(fleet: &Fleet) -> Vec<Finding> {
    let this_host = &fleet.here.host;
    let mut found = Vec::new();
    for inventory in fleet.inventories() {
        // A host may report such a loss itself, with the advice to run `init`. Or the loss shows
        // only when its files are compared with what the others know.
        let found_by_comparing = fleet.lost_entries_problem(inventory);
        let reported_by_host = inventory
            .problems
            .iter()
            .filter(|problem| problem.is_fixed_by_init());
        for problem in reported_by_host.chain(&found_by_comparing) {
            found.push(Finding::of_lost_files(&inventory.host, problem, this_host));
        }
    }
    found
}

/// The domUs on other hosts for which this host must stay up, for example because it has their only
/// good disk. Also those for which it would have to after `migrate ALL`.
fn dependents(facts: &HostFacts<'_>, host_state: &HostState, fleet: &Fleet) -> Vec<Finding> {
    // `planned` has the hosts on which resources are assumed to be in use, beyond those of now.
    let dependents_with = |planned: &[(ResourceName, HostName)]| {
        let mut dependents = fleet::dependents_in(fleet, host_state, planned);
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
    let mut foreseen = dependents_with(&planned);
    foreseen.retain(|dependent| present.iter().all(|other| other.name != dependent.name));
    let mut found: Vec<Finding> = present.iter().map(Finding::of_dependent).collect();
    found.extend(foreseen.iter().map(Finding::of_foreseen_dependent));
    found
}
