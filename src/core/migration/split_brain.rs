//! Resources that are StandAlone, and possible split brains: which host has the domU's changes, if
//! that is known, and what to type.
//!
//! DRBD 9 can have more than two replicas. If one of the two hosts of a migration is StandAlone
//! towards a third host, that is no split brain of the two. It is reported separately, without
//! commands that discard data, unless the third host shows changes of its own.

use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::drbd::connect::{self, ConnectIntent, LinkEnd, guard_connect_advice, may_connect};
use crate::core::drbd::{Connection, DrbdVersion, Peer, ResourceConfig, Role};
use crate::core::fleet::{DiskOnHost, DomuOnHost, DrbdLink, is_useless_migration_domain};
use crate::core::message::Message;
use crate::core::migration::by_hand::recover_afterwards;
use crate::core::migration::{Migration, is_promoted_early};
use crate::core::names::{DomuName, HostName, ResourceName, unique};
use crate::core::snapshot::{DomainNameKind, DomuSnapshot, ResourceSnapshot};
use crate::core::storage::shared::SharedSplitBrain;
use crate::msg;

/// A resource that is StandAlone or may have a split brain, with the advice for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ResourceProblem {
    pub resource: ResourceName,
    pub what: Message,
    pub advice: Vec<Advice>,
}

/// Returns the advice to be typed on `host`, which is a name as DRBD has it.
fn advice_on(host: &str, advice: Advice) -> Advice {
    match host.parse() {
        Ok(host) => advice.on(&host),
        Err(_) => Advice::Do(msg!("On {}: {}", host, advice)),
    }
}

/// The replica's connections to that host.
fn peers_towards<'a>(resource: &'a ResourceSnapshot, host: &HostName) -> Vec<&'a Peer> {
    let links = resource.links_towards(host);
    links.iter().filter_map(|link| link.peer).collect()
}

/// Whether the resource is StandAlone towards that host.
pub(crate) fn is_standalone(resource: &ResourceSnapshot, host: &HostName) -> bool {
    peers_towards(resource, host)
        .iter()
        .any(|p| p.connection == Connection::StandAlone)
}

/// Whether the resource is StandAlone on one of the two hosts towards the other.
pub(crate) fn is_either_standalone(
    name: &ResourceName,
    here: &DomuSnapshot,
    there: &DomuSnapshot,
) -> bool {
    let mut ends = [(here, there), (there, here)].into_iter();
    ends.any(|(end, other)| {
        let resource = end.replica(name);
        resource.is_some_and(|resource| is_standalone(resource, &other.host))
    })
}

/// Whether the resource is connected to that host.
pub(crate) fn is_connected(resource: &ResourceSnapshot, host: &HostName) -> bool {
    let peers = peers_towards(resource, host);
    !peers.is_empty() && peers.iter().all(|p| p.connection == Connection::Connected)
}

/// The problem and the advice if one of the two hosts is StandAlone towards a third host.
///
/// Earlier versions allow two Primaries towards every connected host. A host that is disconnected
/// before the option is restored keeps it, and DRBD does not connect until `drbdadm adjust` has
/// restored it there.
pub(crate) fn disconnected_third_problem(
    name: &ResourceName,
    here: &DomuSnapshot,
    there: &DomuSnapshot,
) -> Option<ResourceProblem> {
    let mut ends = [(here, there), (there, here)].into_iter();
    ends.find_map(|(end, other)| {
        let resource = end.replica(name)?;
        let thirds = resource.standalone_thirds(&other.host);
        let split = disconnected_from(resource, &end.host, thirds.into_iter())?;
        Some(as_shared_split(name, &[here, there]).unwrap_or(split))
    })
}

/// The domU's resources that are StandAlone without an unfinished migration. They were disconnected
/// by hand, or an earlier migration has left a split brain. Only connecting them tells which.
pub(crate) fn standalone_problems(
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
) -> Vec<ResourceProblem> {
    let (mut found, mut destroyed) = (Vec::new(), Vec::new());
    for resource in &here.replicas {
        let name = &resource.replica.resource;
        let ends: Vec<&DomuSnapshot> = [here].into_iter().chain(there).collect();
        if let Some(split) = as_shared_split(name, &ends) {
            found.push(split);
        } else if let Some(there) = there {
            if is_either_standalone(name, here, there) {
                found.push(split_between_two(
                    resource,
                    here,
                    Some(there),
                    None,
                    &mut destroyed,
                ));
            }
            found.extend(disconnected_third_problem(name, here, there));
        } else if resource.replica.peers.len() > 1 {
            // It is unknown which of them the domU migrates to.
            found.extend(standalone_replica_problem(resource, &here.host));
        } else if is_standalone(resource, &here.host) {
            found.push(split_between_two(
                resource,
                here,
                None,
                None,
                &mut destroyed,
            ));
        }
    }
    // Add the shared resources, but none twice: a resource can be the domU's own on a host whose
    // volumes are not active, and shared on the other.
    for split in shared_resource_problems(here, there) {
        if found.iter().all(|other| other.resource != split.resource) {
            found.push(split);
        }
    }
    found
}

/// The shared resources that are StandAlone on one of the two hosts.
pub(crate) fn shared_resource_problems(
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
) -> Vec<ResourceProblem> {
    let ends: Vec<&DomuSnapshot> = [here].into_iter().chain(there).collect();
    let replicas = ends.iter().flat_map(|end| &end.shared_replicas);
    unique(replicas.map(|resource| &resource.replica.resource))
        .into_iter()
        .filter_map(|name| SharedSplitBrain::of(name, &ends))
        .map(ResourceProblem::from)
        .collect()
}

impl From<SharedSplitBrain> for ResourceProblem {
    fn from(split: SharedSplitBrain) -> ResourceProblem {
        let note = split.note();
        ResourceProblem {
            resource: split.resource,
            what: note.what,
            advice: note.advice,
        }
    }
}

/// A replica with several peers that is StandAlone, as seen from its own host. It may still have
/// the options of a migration between other hosts.
pub(crate) fn standalone_replica_problem(
    resource: &ResourceSnapshot,
    host: &HostName,
) -> Option<ResourceProblem> {
    let peers = &resource.replica.peers;
    let standalone = peers
        .iter()
        .filter(|p| p.connection == Connection::StandAlone);
    disconnected_from(resource, host, standalone.filter(|_| peers.len() > 1))
}

/// The advice for a replica that is not connected to these peers. `None` if there are none.
fn disconnected_from<'a>(
    resource: &ResourceSnapshot,
    host: &HostName,
    peers: impl Iterator<Item = &'a Peer>,
) -> Option<ResourceProblem> {
    let name = &resource.replica.resource;
    let peers: Vec<&Peer> = peers.collect();
    let state = &peers.first()?.connection;
    let names: Vec<String> = peers
        .iter()
        .map(|peer| DrbdLink::of(peer, Some(&resource.configured)).display_name())
        .collect();
    let adjust = Advice::Fix(format!("drbdadm adjust {name}"));
    let mut commands: Vec<Advice> = names
        .iter()
        .map(|third| advice_on(third, adjust.clone()))
        .collect();
    if resource.has_changed_options() {
        commands.push(adjust.on(host));
    } else {
        for peer in &peers {
            commands.push(Advice::Fix(connect::command(&resource.configured, peer)).on(host));
        }
    }
    // On a third host, `adjust` connects to every other one, and none of them was inspected. So the
    // advice has to be safe towards any host.
    let any_host = LinkEnd::unknown(name, &names[0]).with_policies_of(resource);
    let refusal = peers.iter().find_map(|peer| {
        let local_end = LinkEnd::from_snapshot(host, resource, Some(peer));
        let third = LinkEnd::far_end_of(name, &DrbdLink::of(peer, Some(&resource.configured)));
        may_connect(&any_host, &third, ConnectIntent::KeepBothSides)
            .and(may_connect(
                &local_end,
                &third,
                ConnectIntent::KeepBothSides,
            ))
            .err()
    });
    commands = guard_connect_advice(commands, refusal.as_ref());
    if may_connect(&any_host, &any_host, ConnectIntent::GiveUpChanges).is_ok() {
        commands.extend(if_standalone_again(
            resource, host, &peers, &names, &any_host,
        ));
    }
    Some(ResourceProblem {
        resource: name.clone(),
        what: msg!(
            "{} on {} is not connected to {} ({})",
            name,
            host,
            names.join(" and "),
            state
        ),
        advice: commands,
    })
}

/// The advice for a third replica that is StandAlone again after a connect. It may have changes of
/// its own, which only its own host shows.
fn if_standalone_again(
    resource: &ResourceSnapshot,
    host: &HostName,
    peers: &[&Peer],
    names: &[String],
    any_host: &LinkEnd,
) -> Vec<Advice> {
    let name = &resource.replica.resource;
    let is_alone = !resource.links().iter().any(DrbdLink::is_connected);
    let is_primary = resource.replica.role != Role::Secondary;
    let mut commands = Vec::new();
    if !is_alone || is_primary {
        let recover = Advice::If(
            msg!("it is StandAlone again"),
            OwnCommand::RecoverAll.to_string(),
        );
        commands.extend(names.iter().map(|third| advice_on(third, recover.clone())));
    }
    // DRBD compares two disks only when they connect. So this one may have other data than a host
    // that it is connected to, if that has resynced from both sides of a split brain.
    if !is_primary && resource.replica.peer_is_primary() {
        let all = connect::commands(name, Some(&resource.configured), &resource.links());
        let again = format!("drbdadm disconnect {name}; {all}");
        let again = Advice::If(msg!("that does not help"), again);
        if may_connect(any_host, any_host, ConnectIntent::KeepBothSides).is_ok() {
            commands.push(advice_on(host.as_str(), again));
        }
    }
    // Discarding is advised only if this replica is connected to no host, and has changes that
    // these peers lack.
    let mut volumes = peers.iter().flat_map(|peer| &peer.volumes);
    if !is_alone || !volumes.any(|volume| volume.out_of_sync_kib.is_some_and(|kib| kib > 0)) {
        return commands;
    }
    let discard_on = |host: &str, keeper: &str| {
        let can_go = msg!("the changes of {} can be discarded", host);
        advice_on(
            host,
            Advice::If(can_go, discard_command_on_standby(resource, keeper)),
        )
    };
    let connect_on =
        |host: &str, to: &str| advice_on(host, Advice::Then(connect_command(resource, to)));
    commands.push(Advice::Do(msg!(
        "If it is StandAlone again, decide whose changes to discard for good."
    )));
    commands.push(warning_about_other_domus(name));
    let mut with_disks = resource.links();
    with_disks.retain(|link| !link.is_diskless);
    if !is_primary && let Some(keeper) = with_disks.iter().find(|link| link.is_standalone()) {
        commands.push(discard_on(host.as_str(), &keeper.display_name()));
        commands.extend(names.iter().map(|other| connect_on(other, host.as_str())));
        // This host cannot see whether one of the others is Primary.
        commands.push(Advice::Do(msg!(
            "To keep the data of {} instead, first shut the domU down wherever it runs.",
            host
        )));
    }
    for link in with_disks {
        commands.push(discard_on(&link.display_name(), host.as_str()));
        commands.push(connect_on(host.as_str(), &link.display_name()));
    }
    commands
}

/// A resource that is Primary here although its domU is not here. No other host can start the domU
/// until it is demoted.
pub(crate) fn unused_primary_problem(
    name: &ResourceName,
    domu: &DomuName,
    file: Option<&ResourceConfig>,
) -> ResourceProblem {
    let devices = file.map(ResourceConfig::devices).unwrap_or_default();
    ResourceProblem {
        resource: name.clone(),
        what: msg!(
            "DRBD {} is Primary here, but domU {} is not here",
            name,
            domu
        ),
        advice: vec![
            Advice::See(format!("fuser -v {devices}")),
            Advice::If(msg!("nothing uses it"), format!("drbdadm secondary {name}")),
        ],
    }
}

/// The problem and the advice for a resource that is StandAlone on one of the two hosts.
/// `migration`: from `here` to `there`, if it is being recovered. `destroyed`: the hosts for which
/// earlier advice already destroys the domU's domains. This call adds to them.
pub(crate) fn split_between_two(
    resource: &ResourceSnapshot,
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
    migration: Option<&Migration>,
    destroyed: &mut Vec<HostName>,
) -> ResourceProblem {
    let ends: Vec<&DomuSnapshot> = [here].into_iter().chain(there).collect();
    if let Some(split) = as_shared_split(&resource.replica.resource, &ends) {
        return split;
    }
    let (name, domu) = (&resource.replica.resource, &here.domu);
    // It is certainly a split brain if the cleanup has connected it, and it is StandAlone again.
    let is_certain =
        migration.is_some_and(|migration| migration.reconnected_resources.contains(name));
    let [local_end, peer_end] = link_ends(resource, here, there);
    let refusal = may_connect(&local_end, &peer_end, ConnectIntent::KeepBothSides).err();
    let mut what = match there {
        Some(_) if is_certain => msg!("{} is a split brain", name),
        Some(_) => msg!("{} is disconnected, perhaps by a split brain", name),
        None if here.running_domain().is_none() => {
            msg!("{} is StandAlone, and its peer is unreachable", name)
        }
        None => msg!(
            "{} is StandAlone; {} may be RUNNING on its peer as well",
            name,
            domu
        ),
    };
    if let Some(refusal) = refusal.as_ref().filter(|_| !is_certain) {
        what = Message::join([what, refusal.message()], "; ");
    }
    let has_domain = |end: &DomuSnapshot| {
        let state = end
            .domain_named(DomainNameKind::Plain)
            .map(|domain| &domain.domain.state);
        state.is_some_and(|state| state.shutdown.is_none() && !state.dying)
    };
    let (with_domain, without_domain): (Vec<&DomuSnapshot>, Vec<_>) =
        ends.iter().copied().partition(|end| has_domain(end));
    let source_wrote_nothing = is_certain
        && with_domain.len() == 1
        && migration
            .is_some_and(|migration| migration.was_suspended && !migration.has_tried_resume)
        && there.is_some_and(|there| target_had_all_writes(name, here, there));
    // The host that loses nothing when it gets the data of the other, and why.
    let loser = without_domain.iter().copied().find_map(|end| {
        let other = ends.iter().find(|other| other.host != end.host)?;
        if source_wrote_nothing && end.host == here.host {
            let why = msg!(
                "No data will be lost: {} was suspended on {} all the time.",
                domu,
                end.host
            );
            return Some((end, why));
        }
        let why = msg!(
            "No data will be lost: {} has written nothing since the two were last equal.",
            end.host
        );
        has_written_nothing(name, end, other).then_some((end, why))
    });
    // Unless the split brain is certain, a plain connect is tried first.
    let mut commands = vec![];
    if !is_certain {
        commands = guard_connect_advice(connect_both(name, &ends), refusal.as_ref());
    }
    if let Some(end) = ends.iter().find(|end| has_failed_disk(end, name)) {
        // The other side must not be discarded: it may be the only one that can be read.
        commands.insert(0, Advice::rescue_failed_disk(name, &end.host));
        commands.push(stop_and_connect(&end.host));
    } else if let Some(end) = with_domain.iter().find(|end| has_no_disk(end, name)) {
        // The guest's data is on the other hosts, so none of them is to be discarded for it.
        commands.push(stop_and_connect(&end.host));
    } else if let Some((end, why)) = loser {
        // If a plain connect could overwrite the other side, it is left out, and the discard is
        // advised at once.
        let could_overwrite_keeper = refusal
            .as_ref()
            .is_some_and(|refusal| !refusal.is_by_policy());
        if could_overwrite_keeper {
            commands.clear();
        }
        commands.push(Advice::Do(why));
        let discard = |_: &DomuSnapshot, command| {
            if is_certain || could_overwrite_keeper {
                Advice::Fix(command)
            } else {
                Advice::If(msg!("it is StandAlone again"), command)
            }
        };
        commands.extend(discard_on(&[end], &ends, name, discard, destroyed));
    } else {
        // Both sides may have changes, so a person has to choose.
        let back_up = msg!("In doubt, first copy the volume below DRBD on both hosts.");
        commands.insert(0, Advice::Do(back_up));
        // Other domUs may lie on such a resource unnoticed, because nothing shows what is on a
        // volume group that is not active.
        let file = &resource.configured;
        if file.options.two_primaries || file.volumes.len() > 1 {
            commands.insert(0, warning_about_other_domus(name));
        }
        if !is_certain {
            commands.push(Advice::Do(msg!(
                "If it is StandAlone again, decide whose changes to discard for good."
            )));
        }
        commands.extend(there.and_then(|there| diverged_writes(name, here, there)));
        let discard = |end: &DomuSnapshot, command| {
            Advice::If(
                msg!("the changes of {} can be discarded", end.host),
                command,
            )
        };
        match (&with_domain[..], &without_domain[..]) {
            ([keeper], [end]) => {
                // A paused guest on the host whose data stays can go on at once. It need not wait
                // for the resync.
                let domain = keeper.domain_named(DomainNameKind::Plain);
                if domain.is_some_and(|domain| domain.domain.state.paused) {
                    let unpause = format!("{} unpause {domu}", keeper.toolstack);
                    let keep = msg!("{} has the data to keep", keeper.host);
                    commands.push(Advice::If(keep, unpause).on(&keeper.host));
                }
                commands.extend(discard_on(&without_domain, &ends, name, discard, destroyed));
                if !has_never_run(end) {
                    commands.push(advice_to_keep_other_data(end, keeper));
                }
            }
            _ => commands.extend(discard_on(&ends, &ends, name, discard, destroyed)),
        }
    }
    if has_third_disk(resource) {
        let is_over = msg!("the resync is over");
        commands.push(Advice::recover(domu).when(is_over));
    }
    if there.is_none()
        && let Some(peer) = resource.replica.peers.first()
        && let Some(peer) = DrbdLink::of(peer, Some(&resource.configured)).host()
    {
        let keep = msg!("{} has the data to keep", here.host);
        commands.push(Advice::recover(domu).when(keep).on(peer));
    }
    // If the domU ran twice, both domains were paused and one was destroyed. `recover` says how the
    // other can go on.
    let domains_there = there.map(|there| &there.domains).into_iter().flatten();
    let mut domains = here.domains.iter().chain(domains_there);
    let is_paused = domains.any(|domain| domain.domain.state.paused);
    commands.extend(is_paused.then(|| recover_afterwards(domu)));
    ResourceProblem {
        resource: name.clone(),
        what,
        advice: commands,
    }
}

/// The two ends of the connection from `end` to the other host.
fn link_ends(
    resource: &ResourceSnapshot,
    end: &DomuSnapshot,
    other: Option<&DomuSnapshot>,
) -> [LinkEnd; 2] {
    let name = &resource.replica.resource;
    match other {
        Some(other) => [
            LinkEnd::of(end, name, &other.host),
            LinkEnd::of(other, name, &end.host),
        ],
        None => [
            LinkEnd::from_snapshot(&end.host, resource, resource.replica.peers.first()),
            LinkEnd::unknown(name, name_of_other(resource, None)),
        ],
    }
}

/// The name of the other host. One that could not be inspected is the only peer.
fn name_of_other(resource: &ResourceSnapshot, other: Option<&DomuSnapshot>) -> String {
    match other {
        Some(other) => other.host.to_string(),
        None => resource
            .links()
            .first()
            .map(DrbdLink::display_name)
            .unwrap_or_default(),
    }
}

/// The commands that connect the two hosts, as far as they could be inspected.
fn connect_both(name: &ResourceName, ends: &[&DomuSnapshot]) -> Vec<Advice> {
    let (mut adjusts, mut connects) = (Vec::new(), Vec::new());
    for end in ends {
        let Some(resource) = end.replica(name) else {
            continue;
        };
        let other = ends.iter().copied().find(|other| other.host != end.host);
        if resource.is_temporarily_dual_primary() {
            // DRBD does not connect if only one of the hosts still has the options of a migration.
            let mut adjust = Advice::Fix(format!("drbdadm adjust {name}"));
            if other.is_some_and(|other| !resource.standalone_thirds(&other.host).is_empty()) {
                adjust = connect::guard_adjust_advice(
                    adjust,
                    Some(&resource.configured),
                    Some(&resource.replica),
                );
            }
            adjusts.push(adjust.on(&end.host));
        } else if other.is_none_or(|other| is_standalone(resource, &other.host)) {
            // `drbdadm connect` fails on a host that is already Connecting.
            let connect = connect_command(resource, &name_of_other(resource, other));
            connects.push(Advice::Fix(connect).on(&end.host));
        }
    }
    [adjusts, connects].concat()
}

fn has_failed_disk(end: &DomuSnapshot, name: &ResourceName) -> bool {
    let on = DomuOnHost::of(end);
    on.disk(name).is_some_and(DiskOnHost::has_failed)
}

fn has_no_disk(end: &DomuSnapshot, name: &ResourceName) -> bool {
    let on = DomuOnHost::of(end);
    on.disk(name).is_some_and(DiskOnHost::is_diskless)
}

fn stop_and_connect(host: &HostName) -> Advice {
    Advice::Do(msg!(
        "If it is StandAlone again, stop the domU on {}, then connect DRBD on both hosts.",
        host
    ))
}

fn warning_about_other_domus(name: &ResourceName) -> Advice {
    Advice::Do(msg!(
        "If another domU has a disk on {}, discard neither side. See docs/shared-storage.md.",
        name
    ))
}

/// The split brain of a resource as a shared one, if one of these hosts knows of domUs with volumes
/// on it.
fn as_shared_split(name: &ResourceName, ends: &[&DomuSnapshot]) -> Option<ResourceProblem> {
    ends.iter()
        .find(|end| end.guests_while_disconnected.contains_key(name))?;
    SharedSplitBrain::of(name, ends).map(ResourceProblem::from)
}

/// The commands that discard the same changes on third replicas, which may have them too.
/// `resource` is from the host whose changes are discarded.
fn discard_on_thirds(
    resource: &ResourceSnapshot,
    keeper: &HostName,
    kept: &LinkEnd,
) -> Vec<Advice> {
    let to_keeper = resource.links_towards(keeper);
    let mut commands = Vec::new();
    for link in resource.links() {
        if link.has_connection_name() && !link.is_diskless && !to_keeper.contains(&link) {
            let loser =
                LinkEnd::far_end_of(&resource.replica.resource, &link).with_policies_of(resource);
            if let Err(refusal) = may_connect(&loser, kept, ConnectIntent::GiveUpChanges) {
                return vec![refusal.advice_to_remove_policies()];
            }
            let third = link.display_name();
            let condition = msg!("{} has the discarded changes, too", third);
            let discard = discard_command_on_standby(resource, keeper.as_str());
            commands.push(advice_on(&third, Advice::If(condition, discard)));
            // The keeper has gone StandAlone when it met the third, so it has to connect again.
            let connect = Advice::Then(connect_command(resource, &third));
            commands.push(connect.on(keeper));
        }
    }
    commands
}

/// Whether `other` has all data that `end` has.
fn has_written_nothing(name: &ResourceName, end: &DomuSnapshot, other: &DomuSnapshot) -> bool {
    let is_whole = |resource: &ResourceSnapshot| resource.replica.is_up_to_date();
    other.replica(name).is_some_and(is_whole)
        && kib_written_alone(end, name, &other.host) == Some(0)
}

/// How much each of the two hosts has written without the other, if DRBD on both tells it.
fn diverged_writes(
    name: &ResourceName,
    here: &DomuSnapshot,
    there: &DomuSnapshot,
) -> Option<Advice> {
    let written = |end: &DomuSnapshot, other: &DomuSnapshot| {
        let host = &end.host;
        Some(match kib_written_alone(end, name, &other.host)? {
            kib @ 0..1024 => format!("{host} {kib} KiB"),
            kib => format!("{host} {} MiB", kib / 1024),
        })
    };
    let written = [written(here, there)?, written(there, here)?].join(", ");
    let text = msg!(
        "Written since the two were last equal, at most: {}",
        written
    );
    Some(Advice::Do(text))
}

/// How many KiB a host has written without `peer`.
fn kib_written_alone(end: &DomuSnapshot, name: &ResourceName, peer: &HostName) -> Option<u64> {
    end.replica(name)?.kib_written_without(peer)
}

/// Whether the target of a migration had all writes of the source when it took the domU over. That
/// is not certain with DRBD 8.3, where a migration cannot set the fencing that refuses a promotion
/// without a connection.
fn target_had_all_writes(name: &ResourceName, here: &DomuSnapshot, there: &DomuSnapshot) -> bool {
    !is_promoted_early(here, there, name) && here.major_version != Some(DrbdVersion::V83)
}

/// Whether what is left of the domU there has no writes of its own.
fn has_never_run(end: &DomuSnapshot) -> bool {
    let entry = end.state_entry.as_ref();
    let mut domains = end.domains.iter();
    domains
        .any(|domain| entry.is_some_and(|entry| is_useless_migration_domain(&domain.domain, entry)))
}

/// The advice for keeping the data of `end`, although `keeper` has the domU. `end` may have the
/// newer data: a failover may have started the domU on a disk that had been disconnected for long.
fn advice_to_keep_other_data(end: &DomuSnapshot, keeper: &DomuSnapshot) -> Advice {
    let (domu, other, host) = (&end.domu, &end.host, &keeper.host);
    let recover = OwnCommand::Recover(domu).to_string();
    // A paused guest cannot shut down.
    Advice::Do(match keeper.running_domain() {
        Some(_) => msg!(
            "To keep {}'s data instead, shut {} down on {} first, then: {}",
            other,
            domu,
            host,
            recover
        ),
        None => msg!(
            "To keep {}'s data instead, destroy {} on {} first, then: {}",
            other,
            domu,
            host,
            recover
        ),
    })
}

/// The commands that discard the changes of one of the `losers`, as alternatives if there are two.
/// `make_advice` turns the first command into advice. `both`: the two hosts of the resource, as far
/// as they could be inspected.
///
/// DRBD discards only if the replica is StandAlone and Secondary, which it can only be if no domain
/// of the domU has it open. The commands for several resources are typed one after the other, so
/// only those for the first destroy the domains. `destroyed` collects the hosts where they do.
fn discard_on(
    losers: &[&DomuSnapshot],
    both: &[&DomuSnapshot],
    name: &ResourceName,
    make_advice: impl Fn(&DomuSnapshot, String) -> Advice,
    destroyed: &mut Vec<HostName>,
) -> Vec<Advice> {
    let mut commands = Vec::new();
    let harmless = msg!("An error of \"disconnect\" does not matter.");
    commands.push(Advice::Do(harmless));
    for (n, end) in losers.iter().enumerate() {
        let Some(resource) = end.replica(name) else {
            continue;
        };
        if n > 0 {
            commands.push(Advice::Do(msg!("Or the other way round:")));
        }
        let other = both.iter().copied().find(|other| other.host != end.host);
        let [loser, kept] = link_ends(resource, end, other);
        if let Err(refusal) = may_connect(&loser, &kept, ConnectIntent::GiveUpChanges) {
            return vec![
                refusal.advice_to_remove_policies(),
                recover_afterwards(&end.domu),
            ];
        }
        let domains = end
            .domains
            .iter()
            .filter(|_| !destroyed.contains(&end.host));
        let destroy =
            domains.map(|domain| format!("{} destroy {}", end.toolstack, domain.domain.name));
        let keeper = name_of_other(resource, other);
        let connect = connect_command(resource, end.host.as_str());
        let mut steps = destroy.chain(discard_commands(end.major_version, resource, &keeper));
        let first = steps.next().map(|command| make_advice(end, command));
        let steps = first.into_iter().chain(steps.map(Advice::Then));
        commands.extend(steps.map(|advice| advice.on(&end.host)));
        destroyed.push(end.host.clone());
        commands.push(match other {
            Some(DomuSnapshot { host, .. }) => {
                Advice::If(msg!("{} is StandAlone", host), connect).on(host)
            }
            None => Advice::Do(msg!("On the other host, if it is StandAlone: {}", connect)),
        });
        if let Some(keeper) = other {
            commands.extend(discard_on_thirds(resource, &keeper.host, &kept));
        }
    }
    commands
}

/// The commands that discard the changes of the host where they are typed, for those of `keeper`.
/// The first disconnects, because DRBD accepts `--discard-my-data` only on a host that is
/// StandAlone, and this one may be Connecting.
///
/// With a third disk, only the keeper is connected. The third may have the discarded changes, and
/// write them back if it connects first, or when it returns.
pub(super) fn discard_commands(
    version: Option<DrbdVersion>,
    resource: &ResourceSnapshot,
    keeper: &str,
) -> Vec<String> {
    let name = &resource.replica.resource;
    let discard = match version {
        Some(DrbdVersion::V83) => format!("drbdadm -- --discard-my-data connect {name}"),
        _ => format!(
            "drbdadm connect --discard-my-data {}",
            drbdadm_operand(resource, keeper)
        ),
    };
    let mut commands = vec![
        format!("drbdadm disconnect {name}"),
        format!("drbdadm secondary {name}"),
        discard,
    ];
    for tiebreaker in resource.links().iter().filter(|link| link.is_diskless) {
        commands.push(connect_command(resource, &tiebreaker.display_name()));
    }
    commands
}

/// The command that connects any host of this resource to `host`.
pub(super) fn connect_command(resource: &ResourceSnapshot, host: &str) -> String {
    format!("drbdadm connect {}", drbdadm_operand(resource, host))
}

/// What drbdadm calls the connection to `host`, on any other host of this resource.
fn drbdadm_operand(resource: &ResourceSnapshot, host: &str) -> String {
    let name = &resource.replica.resource;
    if resource.replica.peers.iter().any(Peer::is_named) && !resource.configured.is_floating() {
        format!("{name}:{host}")
    } else {
        name.to_string()
    }
}

fn has_third_disk(resource: &ResourceSnapshot) -> bool {
    let links = resource.links();
    links.iter().filter(|link| !link.is_diskless).count() > 1
}

/// The command that discards the changes of a Secondary, if there are three replicas.
fn discard_command_on_standby(resource: &ResourceSnapshot, keeper: &str) -> String {
    let (name, keeper) = (
        &resource.replica.resource,
        drbdadm_operand(resource, keeper),
    );
    format!("drbdadm disconnect {name}; drbdadm connect --discard-my-data {keeper}")
}

#[cfg(test)]
#[path = "split_brain_tests.rs"]
mod tests;
