//! Reports the domUs that may be down although `failover ALL` has not selected them, for example
//! because a host has not answered, a DRBD resource is down, or a config cannot be read.
//!
//! Nothing is started here. A `report_` function adds to the result, and a `warn_` function only
//! prints. `dead` are the hosts that the failover is for.

use super::commands::failover_all_for;
use super::{report_left_off, report_not_tried, report_problem};
use crate::core::drbd::{Replica, Role};
use crate::core::failover::Plan;
use crate::core::fleet::{Domu, DomuOnHost, Fleet};
use crate::core::inventory::{Inventory, Reachability};
use crate::core::placement::DesiredState;
use crate::core::replication::connect;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::core::stored::domu_record::StopMark;
use crate::core::stored::failover_result::FailoverResult;
use crate::failover::job::Job;
use crate::host::context::Context;
use crate::host::observe::cluster_status::own_cluster;
use crate::host::observe::inspect::HostState;
use crate::host::peers;
use crate::host::placement;
use crate::host::remember::inspect_host;
use crate::host::store::autostart_files;
use crate::msg;
use crate::peer::ssh;
use crate::system::To;
use std::cell::LazyCell;

/// Prints all reports of this module but [`report_broken_configs`], which follows after the starts.
pub(super) fn report_overlooked_domus(
    context: Context<'_>,
    job: &Job,
    fleet: &Fleet,
    plan: &Plan<'_>,
    result: &mut FailoverResult,
) {
    let dead = job.failed_hosts();
    // The domUs that the failover has chosen from.
    let known = &plan.domus;
    report_incomplete_answers(context, fleet, dead, result);
    report_down_resources(context, job, fleet, dead, known, result);
    let unfinished = report_unfinished_disks(context, job, fleet, known, result);
    report_floating_peers(context, dead, known, result);
    warn_of_unused_resources(context, fleet, dead);
    warn_of_unused_volumes(context, &fleet.here, dead);
    report_hangs(context, fleet, &job.dead, known, result);
    for domu in &plan.without_config {
        if !unfinished.contains(&domu) {
            let why = msg!("no host that answers has its config and disks");
            let text = msg!("{} may be down, and cannot be started: {}", domu, why);
            let note = Note::new(text, failovers_on_unasked_hosts(job, fleet));
            report_not_tried(context, To::Err, [domu], note, result);
        }
    }
}

/// A host that denies this one's key, or that was not asked, may be the standby of a domU.
fn failovers_on_unasked_hosts(job: &Job, fleet: &Fleet) -> Vec<Advice> {
    let mut hosts = fleet.here.remembered.other_hosts(&fleet.here.host);
    hosts.retain(|host| {
        !fleet.has_answered(host) && !job.failed_hosts().contains(host) && !fleet.may_be_dead(host)
    });
    let if_standby = |host| {
        failover_all_for(job, fleet, host).when(msg!("{} has disks of {}", host, job.host()))
    };
    hosts.iter().map(if_standby).collect()
}

/// The failover could judge them by a disk that is up, or the operator has excepted them.
fn domus_without_need_of_report<'a>(job: &'a Job, known: &'a [Domu<'_>]) -> Vec<&'a DomuName> {
    let judged = known
        .iter()
        .filter(|domu| domu.disks().any(|disk| disk.replica.is_up()));
    judged.map(|domu| &domu.name).chain(&job.except).collect()
}

/// Reports and returns the domUs whose old standby has left, and whose new one does not know them
/// yet.
fn report_unfinished_disks<'a>(
    context: Context<'_>,
    job: &Job,
    fleet: &'a Fleet,
    known: &[Domu<'_>],
    result: &mut FailoverResult,
) -> Vec<&'a DomuName> {
    let handled = domus_without_need_of_report(job, known);
    let mut reported = Vec::new();
    for disk in fleet
        .inventories()
        .into_iter()
        .flat_map(|it| &it.unfinished_disks)
    {
        let needs_dead_host = disk
            .sites
            .iter()
            .any(|site| job.failed_hosts().contains(&site.host));
        for domu in &disk.domus {
            if needs_dead_host && !handled.contains(&domu) && !reported.contains(&domu) {
                reported.push(domu);
                let why = msg!("the work on these disks is not finished: {}", disk.resource);
                let text = msg!("{} may be down, and cannot be started: {}", domu, why);
                let note = Note::new(text, [OwnCommand::Disks.as_see()]);
                report_not_tried(context, To::Err, [domu], note, result);
            }
        }
    }
    reported
}

/// Reports each domU that has a resource with a dead host, if that resource is down on a host that
/// has answered.
fn report_down_resources(
    context: Context<'_>,
    job: &Job,
    fleet: &Fleet,
    dead: &[HostName],
    known: &[Domu<'_>],
    result: &mut FailoverResult,
) {
    let mut handled = domus_without_need_of_report(job, known);
    for inventory in fleet.inventories() {
        // A resource may only seem to be down there. `report_incomplete_answers` has the errors.
        if !inventory.read_errors.is_empty() {
            continue;
        }
        let resources = inventory.resources_mirrored_with(dead);
        // A domU whose disks are all down, and that no table has, is not in `known`. Only its
        // config shows it.
        for config in &inventory.configs {
            let domu = &config.domu;
            let is_down =
                |name: &&ResourceName| !inventory.replica(name).is_some_and(Replica::is_up);
            let mut with_dead_host = config
                .all_resources()
                .filter(|resource| resources.contains(resource));
            if let Some(name) = with_dead_host.find(is_down)
                && !handled.contains(&domu)
            {
                handled.push(domu);
                report_resource_down(context, fleet, domu, name, &inventory.host, result);
            }
        }
    }
}

/// Reports the domUs that have lost the peer of a `floating` resource, which drbd.conf knows only
/// by its address. That peer may be the dead host, or one that still runs the domU.
fn report_floating_peers(
    context: Context<'_>,
    dead: &[HostName],
    domus: &[Domu<'_>],
    result: &mut FailoverResult,
) {
    for domu in domus
        .iter()
        .filter(|domu| domu.may_be_orphan_of_floating_peer(dead))
    {
        let text = msg!(
            "{} may be down, and is not started: drbd.conf does not name the other host of its disk",
            domu.name
        );
        let failover = OwnCommand::Failover {
            domu: &domu.name,
            dead,
            reason: None,
        };
        let advice = failover.as_fix_if(msg!("that is {}", join(dead, ", ")));
        report_not_tried(
            context,
            To::Err,
            [&domu.name],
            Note::new(text, [advice]),
            result,
        );
    }
}

/// Names the hosts that should have reported their domUs and have not, or not completely.
fn report_incomplete_answers(
    context: Context<'_>,
    fleet: &Fleet,
    dead: &[HostName],
    result: &mut FailoverResult,
) {
    for host in fleet.inventories() {
        // The read errors of another host matter only if it may have a resource with the dead
        // hosts. Without its drbd.conf, that cannot be ruled out.
        let may_be_affected =
            host.configured.is_empty() || !host.resources_mirrored_with(dead).is_empty();
        if host.host == fleet.here.host || may_be_affected {
            for what in &host.read_errors {
                report_problem(
                    context,
                    cannot_check(msg!("{}: {}", host.host, what)),
                    result,
                );
            }
        }
    }
    for (host, no_answer) in fleet.up_without_answer() {
        if !dead.contains(host) {
            let text = cannot_check(no_answer.describe_with_host(host));
            // Without a migration key this host never hears from the others. Then a missing answer
            // is normal, and does not make the result incomplete.
            if ssh::has_key(context.system, &fleet.here.host) {
                let advice = no_answer.advice_unless_silent();
                report_problem(context, Note::new(text, advice), result);
            } else {
                context.err(text);
            }
        }
    }
}

fn cannot_check(why: Message) -> Message {
    msg!("Cannot check whether a domU is down: {}", why)
}

/// Names the hosts that are silent only to this one: the cluster hears them, or a witness does.
/// Asking the witnesses takes time, so this comes after the starts.
pub(super) fn report_cut_off_survivors(
    context: Context<'_>,
    job: &Job,
    fleet: &Fleet,
    result: &mut FailoverResult,
) {
    let (mut hosts, mut errors) = (Vec::new(), Vec::new());
    for (host, no_answer) in fleet.missing_hosts() {
        let is_dealt_with = job.dead.contains(host)
            || job.silent.contains(host)
            || fleet.here.resource_connected_to(host).is_some();
        if no_answer.is_silence() && !is_dealt_with {
            hosts.push(host.clone());
            errors.push(no_answer.describe_with_host(host));
        }
    }
    if hosts.is_empty() {
        return;
    }
    let cluster = own_cluster(context.system).unwrap_or_default();
    let mut reached =
        peers::ask_witnesses(context.system, &fleet.here.host, &fleet.witnesses(), &hosts);
    reached.retain(|probe| matches!(probe.reachability, Reachability::Alive(_)));
    for (host, error) in hosts.iter().zip(errors) {
        if reached.iter().any(|probe| probe.host == *host)
            || cluster.node(host).is_some_and(|node| node.has_vote())
        {
            let mut there = failover_all_for(job, fleet, host);
            // Only the cluster names it.
            if !fleet
                .here
                .remembered
                .other_hosts(&fleet.here.host)
                .contains(host)
            {
                there = there.when(msg!("{} has disks of {}", host, job.host()));
            }
            report_problem(context, Note::new(cannot_check(error), [there]), result);
        }
    }
}

/// The message for a domU that was stopped on purpose. It says by whom and when, because the dead
/// host may have started it since, and told nobody.
pub(super) fn stopped_on_purpose_message(
    context: Context<'_>,
    domu: &DomuName,
    mark: &StopMark,
) -> Message {
    let since = context.console.format_time(mark.since);
    msg!("{} is not started: {} ({})", domu, mark.describe(), since)
}

/// Reports a domU whose resource `name` is down on `host`.
///
/// A resource that is down has not been mirrored, so it may lack the last writes of the dead host.
/// Without fencing, DRBD will call it UpToDate once it is up, so this is the only warning.
fn report_resource_down(
    context: Context<'_>,
    fleet: &Fleet,
    domu: &DomuName,
    name: &ResourceName,
    host: &HostName,
    result: &mut FailoverResult,
) {
    let why = msg!(
        "DRBD {} is down on {}, and may lack the last writes",
        name,
        host
    );
    if let DesiredState::Off(mark) = &fleet.domu(domu).placement.desired_state {
        report_left_off(
            context,
            domu,
            stopped_on_purpose_message(context, domu, mark).into(),
            result,
        );
        context.warn(msg!("Warning: {}", why));
        return;
    }
    let text = msg!("{} may be down, and cannot be started: {}", domu, why);
    // The operator can bring the resource up, if they accept the loss of those writes.
    let up = Advice::If(
        msg!("the last writes may be lost"),
        connect::command_to_bring_up(name, fleet.here.resource_config(name)),
    );
    let mut files = fleet
        .inventories()
        .into_iter()
        .flat_map(|inventory| &inventory.configured);
    let file = files.find(|file| file.resource == *name);
    // `drbdadm up` also connects. Where that is not safe, other advice takes its place.
    let up = connect::guard_adjust_advice(up, file, None)
        .on(host)
        .as_seen_from(&fleet.here.host);
    report_not_tried(context, To::Err, [domu], Note::new(text, [up]), result);
}

/// Reports the guests that hang. A domU whose disk has lost its quorum through the host's death still
/// counts as running, so the failover does not start it. A stall is about to be ended.
fn report_hangs(
    context: Context<'_>,
    fleet: &Fleet,
    dead: &[HostName],
    domus: &[Domu<'_>],
    result: &mut FailoverResult,
) {
    let us = &fleet.here.host;
    let stalled: Vec<&DomuName> = dead
        .iter()
        .flat_map(|host| fleet.domus_stalled_by(host))
        .collect();
    let others = domus.iter().filter(|domu| !stalled.contains(&&domu.name));
    for domu in others {
        let mut links = domu.hosts.iter().flat_map(DomuOnHost::links);
        let has_dead_host = links.any(|link| dead.iter().any(|host| link.may_lead_to(host)));
        for found in domu.problems().iter().filter(|it| it.problem.is_hang()) {
            let note = found.note(us);
            let text = msg!("Warning: {}: {}", found.domu, note.what);
            if has_dead_host && domu.current_host().is_some() {
                report_problem(context, Note::new(text, note.advice), result);
            } else {
                context.print_with_advice(To::Err, &text, &note.advice);
            }
        }
    }
}

/// Warns of the dead hosts' resources that no config names. They may be those of retired domUs.
fn warn_of_unused_resources(context: Context<'_>, fleet: &Fleet, dead: &[HostName]) {
    let (here, inventories) = (&fleet.here, fleet.inventories());
    let has_config = |name: &ResourceName| {
        let mut configs = inventories.iter().flat_map(|inventory| &inventory.configs);
        configs.any(|config| config.all_resources().any(|resource| resource == name))
    };
    let is_in_use = |replica: &Replica| replica.role == Role::Primary || replica.peer_is_primary();
    let is_diskless = |name: &ResourceName| {
        let mut files = here.configured.iter();
        files.any(|file| file.resource == *name && file.has_diskless_volume())
    };
    let mut unused = here.resources_mirrored_with(dead);
    // A host without the disk, such as a tiebreaker, is not expected to have the config.
    unused.retain(|name| !is_diskless(name));
    // A resource that is Primary on a surviving host is in use, with or without a config.
    unused.retain(|name| !has_config(name) && !here.replica(name).is_some_and(is_in_use));
    // Read errors make the list unreliable, and `report_incomplete_answers` has printed them.
    if here.read_errors.is_empty() && !unused.is_empty() {
        context.warn(msg!(
            "Warning: no domU can be started on these DRBD resources of {}, because no readable config names them: {}",
            join(dead, ", "),
            join(unused, ", ")
        ));
    }
}

/// Warns of the logical volumes on a shared resource that no config names. There is no such warning
/// for disk images, because they cannot be told from other files.
fn warn_of_unused_volumes(context: Context<'_>, here: &Inventory, dead: &[HostName]) {
    // A shared resource is Primary on two hosts, so drbd.conf must allow that.
    let allows_two_primaries = |name: &&ResourceName| {
        let mut files = here.configured.iter();
        files.any(|file| file.resource == **name && file.options.two_primaries)
    };
    // This host is inspected again only if it has such a resource. If that fails, the warning is
    // left out.
    let host_state = LazyCell::new(|| inspect_host(context));
    for name in here
        .resources_mirrored_with(dead)
        .into_iter()
        .filter(allows_two_primaries)
    {
        let Ok(host_state) = &*host_state else { return };
        let volumes = host_state.unreferenced_logical_volumes(context.system, name);
        if !volumes.is_empty() {
            context.warn(msg!(
                "Warning: no domU can be started here on these volumes of {}, because no readable config names them: {}",
                name,
                join(volumes, ", ")
            ));
        }
    }
}

/// Names the configs that cannot be read, or whose volume cannot be used. Their domUs may be
/// those of the dead host.
pub(super) fn report_broken_configs(
    context: Context<'_>,
    job: &Job,
    here: &HostState,
    result: &mut FailoverResult,
) {
    let boot_configs = match autostart_files::configs(context.system, here) {
        Ok(configs) => configs,
        Err(why) => {
            let text = msg!(
                "Other domUs may be down: the configs here cannot be checked.\n  {}",
                why
            );
            return report_problem(context, text, result);
        }
    };
    let mut unusable = Vec::new();
    for (file, parsed) in boot_configs {
        unusable.extend(parsed.err().map(|why| (file, why.to_string())));
    }
    for (path, why) in here.unusable_configs_outside_boot(context.system) {
        if unusable.iter().all(|(known, _)| *known != path) {
            unusable.push((path, why));
        }
    }
    for (file, why) in &unusable {
        let text = msg!(
            "The domU of {} may be down, and cannot be started:\n  {}",
            file,
            why
        );
        report_problem(context, text, result);
    }
    // These configs are valid, but a disk is not there, or only one host at a time can use it.
    let marks = placement::marks(context.system);
    for (domu, why) in here.domus_with_unusable_disk(context.system) {
        if job.except.contains(domu) {
            continue;
        }
        let text = msg!("{} may be down, and cannot be started: {}", domu, why);
        let see = Advice::Do(msg!(
            "See \"When a host is dead\" in docs/shared-storage.md."
        ));
        let mut advice = here.advice_for_missing_disk(context.system, domu);
        advice.push(see);

        // A domU that was stopped on purpose is named, but does not count.
        if marks.get(domu).is_some_and(|mark| mark.off) {
            context.print_with_advice(To::Err, &text, &advice);
        } else {
            report_problem(context, Note::new(text, advice), result);
        }
    }
}
