//! The output of `status --json`: what this host alone shows of its domUs.

use super::diagnostics::DiagnosticsJson;
use super::{TableLineJson, print, problem_notes, table_line_json};
use crate::core::config::file_error::{self, Fault};
use crate::core::config::migrate_tab;
use crate::core::drbd::Role;
use crate::core::fleet::diagnosis::DomuState;
use crate::core::fleet::model::{DiskOnHost, Domu, Location};
use crate::core::inventory::{HostProblem, UnmanagedDomain};
use crate::core::report::advice::Note;
use crate::core::report::exit::Failure;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::stored::state_file::MigrationState;
use crate::fleet::{LocalStatus, table_faults};
use crate::host::context::Context;
use crate::msg;
use crate::status::dead_hosts::{self, DeadHostJson};
use crate::status::report::ProblemReport;
use serde::Serialize;

/// The output of `status --json`.
#[derive(Serialize)]
struct StatusJson<'a> {
    version: u32,
    host: &'a HostName,
    toolstack: &'a str,
    domus: Vec<LocalDomuJson<'a>>,
    #[serde(flatten)]
    diagnostics: DiagnosticsJson,
    /// The errors in migrate-tab.txt.
    faults: Vec<Message>,
    #[serde(rename = "unseen")]
    read_errors: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    maintenance: Option<&'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    dead_hosts: Vec<DeadHostJson<'a>>,
    /// The running domains for which this program does nothing.
    #[serde(rename = "left_out", skip_serializing_if = "<[_]>::is_empty")]
    unmanaged_domains: &'a [UnmanagedDomain],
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
    #[serde(rename = "partners")]
    table_hosts: &'a [HostName],
    resources: Vec<ResourceJson<'a>>,
    /// Since when its entry in the state file has had its state.
    since: Option<String>,
    /// The state of that entry.
    #[serde(rename = "record")]
    migration_state: Option<MigrationState>,
    notes: Vec<Note>,
    /// A text such as "running on beta", if this host is only the domU's standby.
    #[serde(rename = "standby")]
    standby_remark: Option<Message>,
    shown: TableLineJson<'a>,
}

/// One DRBD resource of a domU in `status --json`.
#[derive(Serialize)]
struct ResourceJson<'a> {
    name: &'a ResourceName,
    role: &'a Role,
    peers: Vec<PeerJson<'a>>,
    /// The disk state of each volume here, such as `UpToDate`.
    disks: Vec<String>,
}

/// One peer of a resource in `status --json`.
#[derive(Serialize)]
struct PeerJson<'a> {
    name: &'a str,
    role: &'a Role,
    connection: String,
    /// The disk state of each volume on the peer.
    disks: Vec<String>,
}

/// Prints `status --json`.
pub(in crate::status) fn print_local(
    context: Context<'_>,
    status: &LocalStatus,
    domus: &[Domu<'_>],
    problems: Vec<HostProblem>,
    all_problems: &ProblemReport,
) -> Result<(), Failure> {
    let (here, table) = (&status.fleet.here, &status.host_state.table);
    let faults = table_faults(context.system, &status.host_state, None);
    let report = StatusJson {
        version: 1,
        host: &here.host,
        toolstack: here.toolstack.program(),
        domus: Vec::from_iter(domus.iter().map(|it| local_domu(status, it, &faults))),
        diagnostics: DiagnosticsJson::of(all_problems, &here.host),
        faults: file_error::render_all(&faults, migrate_tab::PATH, &table.text),
        read_errors: &here.read_errors,
        maintenance: here.maintenance.as_deref(),
        dead_hosts: dead_hosts::json(here),
        unmanaged_domains: &here.unmanaged_domains,
        problems,
    };
    print(context, &report)
}

fn local_domu<'a>(status: &LocalStatus, domu: &'a Domu<'a>, faults: &[Fault]) -> LocalDomuJson<'a> {
    let here = domu.here();
    let (state, host) = local_state_and_host(status, domu);
    let mut notes = problem_notes(domu);
    let facts = local_facts(status, domu, faults);
    notes.extend(facts.into_iter().map(Note::from));
    LocalDomuJson {
        domu: &domu.name,
        host,
        state,
        table_hosts: here.table_hosts.unwrap_or_default(),
        resources: here.disks.iter().map(resource_json).collect(),
        since: here.state_entry.map(|entry| entry.since.to_string()),
        migration_state: here.state_entry.map(|entry| entry.state),
        notes,
        shown: table_line_json(domu),
        standby_remark: domu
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
        (Location::On(host, domain), _) => (domain.state.in_english().to_string(), Some(*host)),
        // No domain shows where it is, and it is on its way: the word is that of the state file.
        (_, Some(entry)) if entry.state.is_in_flight() => (entry.state.to_string(), None),
        // It has migrated from here to a host that was not asked.
        _ if here.sent_to().is_some() && domu.state() == DomuState::Away => {
            ("away".to_string(), domu.location.host())
        }
        // A domain is here all the same, such as a `web--incoming` that a migration has left.
        _ if !here.domains.is_empty() => ("left over".to_string(), None),
        // It has no domain here, but this host knows the name, for example from its table.
        _ if status.knows(domu) => ("absent".to_string(), None),
        // This host has nothing under that name, which may be a typing error.
        _ => ("unknown".to_string(), None),
    }
}

/// The notes about a domU beside its problems: who has locked it, which disks are not replicated,
/// where its home is, and whether its entry in the table is faulty or missing.
fn local_facts(status: &LocalStatus, domu: &Domu<'_>, faults: &[Fault]) -> Vec<Message> {
    let here = domu.here();
    let mut facts = Vec::new();
    if let Some(view) = here.view {
        let holder = view.active_lock_holder();
        facts.extend(holder.map(|holder| msg!("locked by {}", holder)));
        for disk in view.disks.iter().filter(|disk| disk.is_local()) {
            let (vdev, target) = (&disk.vdev, &disk.target);
            facts.push(msg!("disk {} ({}) is not replicated by DRBD", vdev, target));
        }
    }
    if here.has_state(MigrationState::Visiting) && here.running_domain().is_some() {
        facts.extend(here.home().map(|home| msg!("its home is {}", home)));
    }
    // A domU with a state entry, such as a visitor, needs no entry in the table.
    let needs_entry = here.state_entry.is_none() && here.domain().is_some();
    let (table, path) = (&status.host_state.table, migrate_tab::PATH);
    // `faults` also has lines that the parser has accepted.
    let accepted_line = table.entry(&domu.name).map(|entry| entry.line);
    match table.faulty_line(&domu.name).or(accepted_line) {
        Some(line) if faults.iter().any(|fault| fault.line == line) => {
            facts.push(msg!("{} line {}: error, entry ignored", path, line));
        }
        None if needs_entry => facts.push(msg!("no entry in {}", path)),
        _ => {}
    }
    facts
}

fn resource_json<'a>(disk: &DiskOnHost<'a>) -> ResourceJson<'a> {
    let replica = disk.replica;
    let peers = replica.peers.iter().map(|peer| PeerJson {
        name: &peer.name,
        role: &peer.role,
        connection: peer.connection.to_string(),
        disks: peer.volumes.iter().map(|it| it.disk.to_string()).collect(),
    });
    let disks = replica.volumes.iter().map(|it| it.disk.to_string());
    ResourceJson {
        name: &replica.resource,
        role: &replica.role,
        peers: peers.collect(),
        disks: disks.collect(),
    }
}
