//! The output of `status --fleet --json` and `where --json`: each host that was asked, and each
//! domU as all answers together show it.

use super::diagnostics::DiagnosticsJson;
use super::{TableLineJson, print, problem_notes, table_line_json};
use crate::core::drbd::Role;
use crate::core::fleet::diagnosis::DomuState;
use crate::core::fleet::failover::Orphan;
use crate::core::fleet::model::{AnswerStatus, Domu, Fleet, Location};
use crate::core::inventory::{HostProblem, Inventory};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::exit::Failure;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::host::context::Context;
use crate::msg;
use crate::status::dead_hosts::{self, DeadHostJson};
use crate::status::missing_hosts::MissingHosts;
use crate::status::rehearsal::FailoverRiskJson;
use crate::status::report::ProblemReport;
use serde::Serialize;

/// The output of `status --fleet --json` and `where --json`.
#[derive(Serialize)]
struct FleetJson<'a> {
    version: u32,
    host: &'a HostName,
    hosts: Vec<HostJson<'a>>,
    domus: Vec<FleetDomuJson<'a>>,
    /// `where` has none.
    #[serde(flatten)]
    diagnostics: Option<DiagnosticsJson>,
    /// What would stay down if a host died now.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    failover_risks: Vec<FailoverRiskJson<'a>>,
    /// What keeps the cluster from failing over. The key is missing without a cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster_problems: Option<Vec<String>>,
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
    /// The file from which this host would start it.
    #[serde(skip_serializing_if = "Option::is_none")]
    config: Option<&'a str>,
    /// The time of its state entry, preferably on the host that has sent it away.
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
    #[serde(rename = "words")]
    description: String,
    role: &'a Role,
}

/// Prints the report. The hosts that have answered come first.
pub(in crate::status) fn print_fleet(
    context: Context<'_>,
    fleet: &Fleet,
    domus: &[Domu<'_>],
    missing: &MissingHosts<'_>,
    failover_risks: Vec<FailoverRiskJson<'_>>,
    problems: Option<&ProblemReport>,
) -> Result<(), Failure> {
    let mut hosts = Vec::from_iter(fleet.inventories().into_iter().map(answering_host));
    for (host, no_answer) in fleet.unanswered_hosts() {
        hosts.push(HostJson {
            host,
            answered: false,
            why: Some(no_answer.to_string()),
            version: None,
            running: 0,
            read_errors: &[],
            problems: &[],
            orphans: missing.orphans_to_start(host),
            maintenance: None,
            dead_hosts: Vec::new(),
        });
    }
    let report = FleetJson {
        version: 1,
        host: &fleet.here.host,
        hosts,
        domus: domus.iter().map(fleet_domu).collect(),
        diagnostics: problems.map(|problems| DiagnosticsJson::of(problems, &fleet.here.host)),
        failover_risks,
        cluster_problems: fleet.has_cluster().then(|| {
            let problems = fleet.cluster_problems();
            problems.iter().map(|it| it.headline().english()).collect()
        }),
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
        running: domains.iter().filter(|it| it.state.is_executing()).count(),
        read_errors: &inventory.read_errors,
        problems: &inventory.problems,
        orphans: Vec::new(),
        maintenance: inventory.maintenance.as_deref(),
        dead_hosts: dead_hosts::json(inventory),
    }
}

/// The keys `state` and `host` of a domU.
fn fleet_state_and_host<'a>(domu: &'a Domu<'a>) -> (&'static str, Option<&'a HostName>) {
    let location = &domu.location;
    match location {
        Location::On(host, domain) => (domain.state.in_english(), Some(*host)),
        Location::RunningTwice(_) => ("twice", None),
        Location::OnlyLeftoverDomain(host) => ("left over", Some(*host)),
        // "unseen": there is a sign of where it is, but no answer from that host.
        Location::PrimaryOn(_) | Location::ByStateFile(_) => ("unseen", location.host()),
        // A host that could have it does not answer here, but a witness reaches that host.
        Location::Unknown(_) if domu.state() == DomuState::ReachedOnlyByOthers => {
            ("unseen", location.likely_host())
        }
        // It is on no host that has answered, and may or may not be on another.
        Location::Unknown(_) => ("unknown", None),
        Location::Stopped | Location::NotFound => ("absent", None),
    }
}

fn fleet_domu<'a>(domu: &'a Domu<'a>) -> FleetDomuJson<'a> {
    let (state, host) = fleet_state_and_host(domu);
    let mut domains = Vec::new();
    for on_host in &domu.hosts {
        domains.extend(on_host.domains.iter().map(|found| DomainJson {
            host: on_host.host,
            name: &found.domain.name,
            id: found.domain.id,
            state: found.domain.state.in_english(),
        }));
    }
    let resources = domu
        .disks_to_display()
        .into_iter()
        .filter(|(_, disk)| disk.replica.is_up())
        .map(|(on_host, disk)| ResourceOnHostJson {
            name: disk.name(),
            seen_on: on_host.host,
            description: disk.replica.describe(),
            role: &disk.replica.role,
        });
    let mut notes = Vec::from_iter(missing_host_note(domu));
    notes.extend(problem_notes(domu));
    FleetDomuJson {
        domu: &domu.name,
        host,
        state,
        domains,
        resources: resources.collect(),
        shown: table_line_json(domu),
        home: domu.home(),
        config: domu.here().config_path,
        since: domu.state_entry().map(|entry| entry.since.to_string()),
        notes,
    }
}

/// The note for a domU on a host that does not answer. The output for a person says this once for
/// the host, but JSON has it with each domU.
fn missing_host_note(domu: &Domu<'_>) -> Option<Note> {
    let may_be_on_missing_host = matches!(
        domu.location,
        Location::PrimaryOn(_) | Location::ByStateFile(_) | Location::Unknown(_)
    );
    if !may_be_on_missing_host {
        return None;
    }
    let Some(host) = domu.location.likely_host() else {
        return Some(Note::new(msg!("its host is unreachable"), None));
    };
    let failover = || [Advice::failover_if_dead(host, &domu.name)];
    // The domU is hardly on a tiebreaker. But no start is allowed while that is missing, unless a
    // failover declares it dead.
    if domu.state() == DomuState::Unknown && domu.misses_only_tiebreakers() {
        let what = msg!("its tiebreaker {} is unreachable", host);
        return Some(Note::new(what, failover()));
    }
    if domu.is_shown_running_by_drbd() {
        return Some(Note::new(msg!("running on {}, as DRBD shows", host), None));
    }
    Some(match domu.answer_status(host) {
        AnswerStatus::ReachedBy(other) => {
            Note::new(msg!("on {}, which {} can reach", host, other), None)
        }
        // This includes a host that was not asked.
        _ => Note::new(msg!("on {}, which is unreachable", host), failover()),
    })
}
