//! `--json` of `status` and `where`. Programs read its keys and words, so they must never change.
//! That is why the output has structs of its own, which are filled from those of `core::fleet`.
//!
//! There are two formats, each with its own words for the state of a domU. The first half of the
//! file has that of `status` ([`print_local`]), and the second that of `status --fleet` and `where`
//! ([`print_fleet`]).

use super::dead_hosts::{self, DeadHostJson};
use super::missing_hosts::MissingHosts;
use super::rehearsal::FailoverRiskJson;
use crate::core::advice::{Advice, Note};
use crate::core::drbd::{Replica, Role};
use crate::core::exit::{Failure, failed};
use crate::core::file_error;
use crate::core::fleet::{AnswerStatus, Domu, DomuState, Fleet, Location, Orphan};
use crate::core::inventory::{HostProblem, Inventory, UnmanagedDomain};
use crate::core::message::Message;
use crate::core::migrate_tab;
use crate::core::names::{DomuName, HostName, ResourceName};
use crate::core::status_file::MigrationState;
use crate::fleet::{LocalStatus, table_faults};
use crate::host::context::Context;
use crate::msg;
use crate::system::To;
use serde::Serialize;
use std::collections::HashSet;

pub(super) fn print(context: Context<'_>, report: &impl Serialize) -> Result<(), Failure> {
    let text = serde_json::to_string_pretty(report).map_err(|e| failed(e.to_string()))?;
    context.console.say(To::Machine, &text);
    Ok(())
}

/// The output of `status --json`.
#[derive(Serialize)]
struct StatusJson<'a> {
    version: u32,
    host: &'a HostName,
    toolstack: &'a str,
    domus: Vec<LocalDomuJson<'a>>,
    /// The errors in migrate-tab.txt.
    faults: Vec<Message>,
    #[serde(rename = "unseen")]
    read_errors: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    maintenance: Option<&'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    dead_hosts: Vec<DeadHostJson<'a>>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    left_out: &'a [UnmanagedDomain],
    #[serde(skip_serializing_if = "Vec::is_empty")]
    problems: Vec<HostProblem>,
}

/// One domU in `status --json`.
#[derive(Serialize)]
struct LocalDomuJson<'a> {
    domu: &'a DomuName,
    host: Option<&'a HostName>,
    state: String,
    /// The hosts of its entry in the table.
    partners: &'a [HostName],
    resources: Vec<ResourceJson<'a>>,
    since: Option<String>,
    /// The state of its entry in the state file, which has had it `since` that time.
    record: Option<MigrationState>,
    notes: Vec<Note>,
    /// Where the domU runs, if this host is its standby.
    standby: Option<Message>,
    shown: TableLineJson<'a>,
}

/// What the domU's line shows when `status` prints for a person. It is included because the other
/// keys cannot tell a stopped domU from one that runs on a peer.
#[derive(Serialize)]
struct TableLineJson<'a> {
    state: &'static str,
    hosts: Vec<&'a HostName>,
    home: Option<&'a HostName>,
    drbd: &'static str,
}

fn table_line_json<'a>(domu: &'a Domu<'a>) -> TableLineJson<'a> {
    TableLineJson {
        state: domu.state().label(),
        hosts: domu.host_column(),
        home: domu.home(),
        drbd: domu.drbd_health().label(),
    }
}

/// One DRBD resource of a domU in `status --json`.
#[derive(Serialize)]
struct ResourceJson<'a> {
    name: &'a ResourceName,
    role: &'a Role,
    peers: Vec<PeerJson<'a>>,
    disks: Vec<String>,
}

/// One peer of a resource in `status --json`.
#[derive(Serialize)]
struct PeerJson<'a> {
    name: &'a str,
    role: &'a Role,
    connection: String,
    disks: Vec<String>,
}

pub(super) fn print_local(
    context: Context<'_>,
    status: &LocalStatus,
    domus: &[Domu<'_>],
    problems: Vec<HostProblem>,
) -> Result<(), Failure> {
    let (here, table) = (&status.fleet.here, &status.host_state.table);
    let faults = table_faults(context.system, &status.host_state, None);
    let faulty_lines: HashSet<u32> = faults.iter().map(|fault| fault.line).collect();
    let report = StatusJson {
        version: 1,
        host: &here.host,
        toolstack: here.toolstack.program(),
        domus: domus
            .iter()
            .map(|domu| local_domu(status, domu, &faulty_lines))
            .collect(),
        faults: file_error::render_all(&faults, migrate_tab::PATH, &table.text),
        read_errors: &here.read_errors,
        maintenance: here.maintenance.as_deref(),
        dead_hosts: dead_hosts::json(here),
        left_out: &here.unmanaged_domains,
        problems,
    };
    print(context, &report)
}

fn local_domu<'a>(
    status: &LocalStatus,
    domu: &'a Domu<'a>,
    faulty_lines: &HashSet<u32>,
) -> LocalDomuJson<'a> {
    let here = domu.here();
    let (state, host) = local_state_and_host(status, domu);
    let mut notes = notes(domu);
    for fact in local_facts(status, domu, faulty_lines) {
        notes.push(Note::new(fact, None));
    }
    LocalDomuJson {
        domu: &domu.name,
        host,
        state,
        partners: here.table_hosts.unwrap_or_default(),
        resources: here
            .disks
            .iter()
            .map(|disk| resource(disk.replica))
            .collect(),
        since: here.state_entry.map(|entry| entry.since.to_string()),
        record: here.state_entry.map(|entry| entry.state),
        notes,
        shown: table_line_json(domu),
        standby: domu
            .primary_host_if_standby()
            .map(|host| msg!("running on {}", host)),
    }
}

/// The keys `state` and `host` of a domU in `status --json`.
fn local_state_and_host<'a>(
    status: &LocalStatus,
    domu: &'a Domu<'a>,
) -> (String, Option<&'a HostName>) {
    let here = domu.here();
    match (&domu.location, here.state_entry) {
        (Location::On(host, domain), _) => (domain.state.describe().to_string(), Some(*host)),
        // No domain shows where it is, and it is on its way: the word is that of the state file.
        (_, Some(entry)) if entry.state.is_in_flight() => (entry.state.to_string(), None),
        // It has migrated from here to a host that was not asked.
        _ if here.sent_to().is_some() && domu.state() == DomuState::Away => {
            ("away".to_string(), domu.location.host())
        }
        // A domain is here all the same, such as a `web--incoming` that a migration has left.
        _ if !here.domains.is_empty() => ("left over".to_string(), None),
        // It has no domain here, but something else, such as an entry in the table.
        _ if status.knows(domu) => ("absent".to_string(), None),
        // This host has nothing under that name, which may be a typing error.
        _ => ("unknown".to_string(), None),
    }
}

fn notes(domu: &Domu<'_>) -> Vec<Note> {
    let reader = domu.here().host;
    domu.problems()
        .iter()
        .map(|found| found.note(reader))
        .collect()
}

/// The notes about a domU beside its problems: who has locked it, which disks are not replicated,
/// where its home is, and whether its entry in the table is faulty or missing.
fn local_facts(status: &LocalStatus, domu: &Domu<'_>, faulty_lines: &HashSet<u32>) -> Vec<Message> {
    let (here, table) = (domu.here(), &status.host_state.table);
    let mut facts = Vec::new();
    if let Some(snapshot) = here.snapshot {
        facts.extend(
            snapshot
                .active_lock_holder()
                .map(|holder| msg!("locked by {}", holder)),
        );
        for disk in snapshot.disks.iter().filter(|disk| disk.is_local()) {
            let (vdev, target) = (&disk.vdev, &disk.target);
            facts.push(msg!("disk {} ({}) is not replicated by DRBD", vdev, target));
        }
    }
    if here.has_state(MigrationState::Visiting) && here.running_domain().is_some() {
        facts.extend(here.home().map(|home| msg!("its home is {}", home)));
    }
    let line_of_entry = table.entry(&domu.name).map(|entry| entry.line);
    match table.faulty_line(&domu.name).or(line_of_entry) {
        Some(line) if faulty_lines.contains(&line) => {
            let path = migrate_tab::PATH;
            facts.push(msg!("{} line {}: error, entry ignored", path, line));
        }
        None if here.state_entry.is_none() && here.domain().is_some() => {
            facts.push(msg!("no entry in {}", migrate_tab::PATH));
        }
        _ => {}
    }
    facts
}

fn resource(replica: &Replica) -> ResourceJson<'_> {
    let peers = replica.peers.iter().map(|peer| PeerJson {
        name: &peer.name,
        role: &peer.role,
        connection: peer.connection.to_string(),
        disks: peer
            .volumes
            .iter()
            .map(|volume| volume.disk.to_string())
            .collect(),
    });
    ResourceJson {
        name: &replica.resource,
        role: &replica.role,
        peers: peers.collect(),
        disks: replica
            .volumes
            .iter()
            .map(|volume| volume.disk.to_string())
            .collect(),
    }
}

/// The output of `status --fleet --json` and `where --json`.
#[derive(Serialize)]
struct FleetJson<'a> {
    version: u32,
    host: &'a HostName,
    hosts: Vec<HostJson<'a>>,
    domus: Vec<FleetDomuJson<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    failover_risks: Vec<FailoverRiskJson<'a>>,
}

/// One host in `status --fleet --json`.
#[derive(Serialize)]
struct HostJson<'a> {
    host: &'a HostName,
    answered: bool,
    /// Why it has not answered.
    why: Option<String>,
    version: Option<&'a str>,
    /// How many domains run on it.
    running: usize,
    #[serde(rename = "unseen")]
    read_errors: &'a [String],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    problems: &'a [HostProblem],
    /// The orphans of a host that has not answered.
    #[serde(rename = "domus", skip_serializing_if = "Vec::is_empty")]
    orphans: Vec<Orphan>,
    #[serde(skip_serializing_if = "Option::is_none")]
    maintenance: Option<&'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    dead_hosts: Vec<DeadHostJson<'a>>,
}

/// One domU in `status --fleet --json`.
#[derive(Serialize)]
struct FleetDomuJson<'a> {
    domu: &'a DomuName,
    host: Option<&'a HostName>,
    state: &'static str,
    #[serde(rename = "copies")]
    domains: Vec<DomainJson<'a>>,
    resources: Vec<ResourceOnHostJson<'a>>,
    home: Option<&'a HostName>,
    since: Option<String>,
    notes: Vec<Note>,
    shown: TableLineJson<'a>,
}

/// One domain of a domU in `status --fleet --json`.
#[derive(Serialize)]
struct DomainJson<'a> {
    host: &'a HostName,
    name: &'a str,
    id: u32,
    state: &'static str,
}

/// One resource of a domU on one host, in `status --fleet --json`.
#[derive(Serialize)]
struct ResourceOnHostJson<'a> {
    name: &'a ResourceName,
    seen_on: &'a HostName,
    /// The state of the replica, as text for a person.
    words: String,
    role: &'a Role,
}

pub(super) fn print_fleet(
    context: Context<'_>,
    fleet: &Fleet,
    domus: &[Domu<'_>],
    missing: &MissingHosts<'_>,
    failover_risks: Vec<FailoverRiskJson<'_>>,
) -> Result<(), Failure> {
    let mut hosts: Vec<HostJson<'_>> = fleet
        .inventories()
        .into_iter()
        .map(answering_host)
        .collect();
    for (host, no_answer) in fleet.unanswered_hosts() {
        hosts.push(HostJson {
            host,
            answered: false,
            why: Some(no_answer.to_string()),
            version: None,
            running: 0,
            read_errors: &[],
            problems: &[],
            orphans: missing.orphans(host),
            maintenance: None,
            dead_hosts: Vec::new(),
        });
    }
    let report = FleetJson {
        version: 1,
        host: &fleet.here.host,
        hosts,
        domus: domus.iter().map(fleet_domu).collect(),
        failover_risks,
    };
    print(context, &report)
}

fn answering_host(inventory: &Inventory) -> HostJson<'_> {
    let domains = &inventory.domains;
    HostJson {
        host: &inventory.host,
        answered: true,
        why: None,
        version: Some(&inventory.version),
        running: domains
            .iter()
            .filter(|domain| domain.state.is_executing())
            .count(),
        read_errors: &inventory.read_errors,
        problems: &inventory.problems,
        orphans: Vec::new(),
        maintenance: inventory.maintenance.as_deref(),
        dead_hosts: dead_hosts::json(inventory),
    }
}

fn fleet_domu<'a>(domu: &'a Domu<'a>) -> FleetDomuJson<'a> {
    let location = &domu.location;
    let (state, host) = match location {
        Location::On(host, domain) => (domain.state.describe(), Some(*host)),
        Location::RunningTwice(_) => ("twice", None),
        Location::OnlyLeftoverDomain(host) => ("left over", Some(*host)),
        // "unseen": there is a sign of where it is, but no answer from that host.
        Location::PrimaryOn(_) | Location::ByStateFile(_) => ("unseen", location.host()),
        Location::Unknown(_) if domu.state() == DomuState::ReachedOnlyByOthers => {
            ("unseen", location.likely_host())
        }
        // It is on no host that has answered, and may or may not be on another.
        Location::Unknown(_) => ("unknown", None),
        Location::Stopped | Location::NotFound => ("absent", None),
    };
    let mut domains = Vec::new();
    for on_host in &domu.hosts {
        domains.extend(on_host.domains.iter().map(|found| DomainJson {
            host: on_host.host,
            name: &found.domain.name,
            id: found.domain.id,
            state: found.domain.state.describe(),
        }));
    }
    let resources = domu
        .disks_to_display()
        .into_iter()
        .filter(|(_, disk)| disk.replica.is_up())
        .map(|(on_host, disk)| ResourceOnHostJson {
            name: disk.name(),
            seen_on: on_host.host,
            words: disk.replica.describe(),
            role: &disk.replica.role,
        });
    FleetDomuJson {
        domu: &domu.name,
        host,
        state,
        domains,
        resources: resources.collect(),
        shown: table_line_json(domu),
        home: domu.home(),
        since: domu.state_entry().map(|entry| entry.since.to_string()),
        notes: missing_host_note(domu)
            .into_iter()
            .chain(notes(domu))
            .collect(),
    }
}

/// The note for a domU on a host that does not answer. The output for a person says this once for
/// the host, but JSON has it with each domU.
fn missing_host_note(domu: &Domu<'_>) -> Option<Note> {
    if !matches!(
        domu.location,
        Location::PrimaryOn(_) | Location::ByStateFile(_) | Location::Unknown(_)
    ) {
        return None;
    }
    let Some(host) = domu.location.likely_host() else {
        return Some(Note::new(msg!("its host is unreachable"), None));
    };
    let failover = || [Advice::failover_if_dead(host, &domu.name)];
    if domu.state() == DomuState::Unknown && domu.misses_only_tiebreakers() {
        let what = msg!("its tiebreaker {} is unreachable", host);
        return Some(Note::new(what, failover()));
    }
    if domu.is_shown_by_drbd() {
        return Some(Note::new(msg!("running on {}, as DRBD shows", host), None));
    }
    Some(match domu.answer_status(host) {
        AnswerStatus::ReachedBy(other) => {
            Note::new(msg!("on {}, which {} can reach", host, other), None)
        }
        _ => Note::new(msg!("on {}, which is unreachable", host), failover()),
    })
}
