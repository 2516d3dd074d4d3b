//! The guests of the peers that DRBD has lost, for `status` without `--fleet`. Only those peers are
//! asked, so that a cut link is not taken for a dead host.

use super::report::{HOST_MISSING, ProblemReport};
use crate::core::fleet::diagnosis::{DomuProblem, Problem, Trait, Verdict};
use crate::core::fleet::model::{AnswerStatus, DiskOnHost, Domu, Fleet, Location};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName, join};
use crate::fleet::{FleetRequest, LocalStatus, WithoutKey, ask_transitively, own_inventory};
use crate::host::observe::generations;
use crate::msg;
use crate::system::System;
use std::collections::HashSet;
use std::slice;

/// This host, and the answers of the lost peers that may have other guests than the `listed` ones,
/// or one of those that nothing here can locate, or the other side of a StandAlone disk.
pub(super) fn ask(system: &dyn System, status: &LocalStatus, listed: &[Domu<'_>]) -> Option<Fleet> {
    let local = &status.fleet;
    let is_in_doubt =
        |domu: &Domu<'_>| is_unlocated(domu) || domu.is_standalone_towards_unseen_host();
    let clear = listed.iter().filter(|domu| !is_in_doubt(domu));
    let disks = clear.flat_map(|domu| domu.here().exclusive_disks());
    let accounted_for: HashSet<_> = disks.map(DiskOnHost::name).collect();
    let hosts = local.lost_peers(|name| !accounted_for.contains(name));
    if hosts.is_empty() {
        return None;
    }
    let request = FleetRequest::about(&local.here, &[], WithoutKey::AskNobody);
    let answers = ask_transitively(system, &local.here, hosts, &request, |_| Vec::new());
    let mut here = local.here.clone();
    if listed.iter().any(Domu::is_standalone_towards_unseen_host) {
        generations::add_to_inventory(system, &status.host_state.drbd, &mut here);
    }
    let mut fleet = Fleet::new(here, answers);
    if !fleet.have_all_answered() {
        own_inventory::add_failover_refusals(system, &status.host_state, &mut fleet.here);
    }
    Some(fleet)
}

fn is_unlocated(domu: &Domu<'_>) -> bool {
    matches!(domu.location, Location::Unknown(_))
}

/// A listed domU, with what the lost peers have told if only they can locate it.
pub(super) fn locate<'a>(domu: Domu<'a>, fleet: Option<&'a Fleet>) -> Domu<'a> {
    let asked = fleet.filter(|_| is_unlocated(&domu));
    let told = asked.map(|fleet| fleet.domu(&domu.name));
    told.filter(|it| !is_unlocated(it)).unwrap_or(domu)
}

/// The problems of a listed domU. Those of a StandAlone disk are found on both of its sides, if the
/// other has answered.
pub(super) fn problems(domu: &Domu<'_>, fleet: Option<&Fleet>) -> Vec<DomuProblem> {
    let asked = fleet.filter(|_| domu.is_standalone_towards_unseen_host());
    match asked.map(|fleet| fleet.domu(&domu.name)) {
        Some(told) if !told.is_standalone_towards_unseen_host() => told.problems_in_order(),
        _ => domu.problems_in_order(),
    }
}

/// Whether the problem says no more than that one of the `missing` hosts is not connected.
pub(super) fn is_only_absence_of(missing: &[HostName], found: &DomuProblem) -> bool {
    let Problem::NotConnected { peer, .. } = &found.problem else {
        return false;
    };
    let is_missing = peer.host.as_ref().is_some_and(|it| missing.contains(it));
    is_missing && !found.has_command() && !found.problem.has(Trait::Outage)
}

/// Adds their guests and the silent peers to the report. Returns the guests for the table.
pub(super) fn add_to_report<'a>(
    report: &mut ProblemReport,
    fleet: &'a Fleet,
    listed: &[Domu<'_>],
) -> Vec<Domu<'a>> {
    let is_listed = |name: &DomuName| listed.iter().any(|domu| domu.name == *name);
    let is_silent = |host: &HostName| fleet.no_answer(host).is_some();
    let mut guests = fleet.domus();
    let mut without_config = fleet.unlisted_down_guests(&guests, is_silent);
    without_config.retain(|name| !is_listed(name) && has_disk_here(fleet, name));
    let mut unknown = fleet.unclaimed_disk_problems(&without_config, is_silent);
    unknown.extend(fleet.unknown_guest_problems(&guests, is_silent));
    guests.retain(|domu| !is_listed(&domu.name) && may_be_on_lost_peer(domu));

    let mut down = Vec::from_iter(&guests);
    down.retain(|domu| domu.verdict() == Verdict::Down);
    let can_start_one = down.iter().any(|domu| domu.here().can_start());
    for (host, no_answer) in fleet.unanswered_hosts() {
        let mut advice = Vec::new();
        if !without_config.is_empty() {
            let names = join(&without_config, ", ");
            advice.push(Advice::Do(msg!("These were running there: {}", names)));
        }
        let dead = slice::from_ref(host);
        let orphans = down.iter().filter(|it| it.is_orphan(dead));
        let orphans = Vec::from_iter(orphans.map(|it| &it.name));
        // Only all hosts together show what helps a guest that cannot start here.
        if can_start_one
            && fleet.may_be_dead(host)
            && !fleet.here.has_declared_dead(host)
            && fleet.domus_left_down(&guests, dead).is_empty()
        {
            advice.push(Advice::failover_all_if_dead(host));
        } else if fleet.may_be_dead(host) && !orphans.is_empty() {
            advice.push(Advice::Do(msg!("Still down: {}", join(orphans, ", "))));
        }
        if !advice.is_empty() {
            advice.push(OwnCommand::StatusOfFleet.as_see());
            report.add(host, HOST_MISSING, Note::new(no_answer.describe(), advice));
        }
    }
    report.extend(unknown);
    report.add_domus(&guests);
    report.add_unlisted_down_guests(&without_config);
    guests
}

fn may_be_on_lost_peer(domu: &Domu<'_>) -> bool {
    let mut links = domu.here().links();
    let is_cut_off = links.any(|link| !link.is_connected() && !link.is_diskless);
    // No role shows the guests that a connected host runs on a shared resource.
    let is_of_other_host = domu.is_only_on_shared_resources()
        && domu.home().map(|home| domu.answer_status(home)) == Some(AnswerStatus::NotAsked);
    let is_elsewhere = domu.is_used_elsewhere() || is_of_other_host;
    is_cut_off && !is_elsewhere && domu.verdict() != Verdict::Unwanted
}

/// The standbys of any other guest may have started it, and were not asked.
fn has_disk_here(fleet: &Fleet, domu: &DomuName) -> bool {
    let resources = Vec::from_iter(fleet.here.replicas.iter().map(|it| &it.resource));
    let lists = fleet.here.received_lists.values();
    let mut records = lists.filter_map(|list| list.current_record(domu));
    records.any(|listed| listed.has_any_of(&resources))
}
