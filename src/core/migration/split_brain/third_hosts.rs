//! Advises on a replica that is StandAlone towards a **third host**: one that takes no part in the
//! migration. DRBD 9 can have more than two replicas.
//!
//! That is no split brain of the two hosts of the migration, so the advice is to connect again.
//! Commands that discard data are added only if DRBD shows changes that the other side lacks.

use super::{
    ResourceProblem, advice_on, as_shared_split, connect_command, discard_command_on_secondary,
    warning_about_other_domus,
};
use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::drbd::connect::{self, ConnectIntent, LinkEnd, guard_connect_advice, may_connect};
use crate::core::drbd::{Connection, Peer, Role};
use crate::core::fleet::DrbdLink;
use crate::core::names::{HostName, ResourceName};
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};
use crate::msg;

/// The problem and the advice if one of the two hosts is StandAlone towards a third host.
pub(crate) fn disconnected_third_problem(
    name: &ResourceName,
    here: &DomuSnapshot,
    there: &DomuSnapshot,
) -> Option<ResourceProblem> {
    let mut ends = [(here, there), (there, here)].into_iter();
    ends.find_map(|(end, other)| {
        let resource = end.replica(name)?;
        let thirds = resource.standalone_thirds(&other.host);
        let problem = disconnected_from(resource, &end.host, thirds.into_iter())?;
        // A shared resource needs other advice: a discard would lose the data of all its domUs.
        Some(as_shared_split(name, &[here, there]).unwrap_or(problem))
    })
}

/// The problem and the advice if the replica on `host` has several peers, and is StandAlone towards
/// any of them. It may still have the options of a migration between other hosts.
pub(crate) fn standalone_replica_problem(
    resource: &ResourceSnapshot,
    host: &HostName,
) -> Option<ResourceProblem> {
    let peers = &resource.replica.peers;
    // With a single peer, the resource has no third host.
    if peers.len() <= 1 {
        return None;
    }
    let standalone = peers
        .iter()
        .filter(|peer| peer.connection == Connection::StandAlone);
    disconnected_from(resource, host, standalone)
}

/// The advice for the replica on `host`, which is not connected to these peers. `None` if there are
/// no such peers.
///
/// It begins with `drbdadm adjust` on each of them. Earlier versions allow two Primaries towards
/// every connected host. A host that is disconnected before the option is restored keeps it, and
/// DRBD does not connect until `adjust` has restored it there.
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
    // `host` may have kept such options too. Then `adjust` restores them, and also connects.
    if resource.has_changed_options() {
        commands.push(adjust.on(host));
    } else {
        for peer in &peers {
            commands.push(Advice::Fix(connect::command(&resource.configured, peer)).on(host));
        }
    }
    // On a third host, `adjust` connects to every other one, and none of them was inspected. So the
    // advice has to be safe from any host, and not only from this one. In the text of a refusal,
    // that unknown host bears the name of the first peer.
    let any_host = LinkEnd::unknown(name, &names[0]).with_policies_of(resource);
    let refusal = peers.iter().find_map(|peer| {
        let local_end = LinkEnd::from_snapshot(host, resource, Some(peer));
        let third = LinkEnd::far_end_of(name, &DrbdLink::of(peer, Some(&resource.configured)));
        let from_any_host = may_connect(&any_host, &third, ConnectIntent::KeepBothSides);
        let from_here = may_connect(&local_end, &third, ConnectIntent::KeepBothSides);
        from_any_host.and(from_here).err()
    });
    commands = guard_connect_advice(commands, refusal.as_ref());
    // The further advice can end in a discard. It is left out if an `after-sb` policy could
    // overrule that, and overwrite the side that was to be kept.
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
/// its own, which only its own host shows. `names` are those of the `peers`, and `any_host` stands
/// for a host of the resource that was not inspected.
fn if_standalone_again(
    resource: &ResourceSnapshot,
    host: &HostName,
    peers: &[&Peer],
    names: &[String],
    any_host: &LinkEnd,
) -> Vec<Advice> {
    let name = &resource.replica.resource;
    let is_alone = !resource.links().iter().any(DrbdLink::is_connected);
    let is_secondary = resource.replica.role == Role::Secondary;
    let mut commands = Vec::new();
    // The operator is sent to `recover` on the third hosts, unless this replica is itself the one
    // that was left out. Then `recover` there would point back to this host, in a circle.
    let is_left_out = is_alone && is_secondary;
    if !is_left_out {
        let recover = Advice::If(
            msg!("it is StandAlone again"),
            OwnCommand::RecoverAll.to_string(),
        );
        commands.extend(names.iter().map(|third| advice_on(third, recover.clone())));
    }
    // This Secondary may differ from the Primary although they are connected, if that host has
    // resynced from both sides of a split brain. DRBD compares two disks only when they connect, so
    // the advice is to connect anew, provided that this is safe between any two hosts.
    if is_secondary && resource.replica.peer_is_primary() {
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
    if is_alone && volumes.any(|volume| volume.out_of_sync_kib.is_some_and(|kib| kib > 0)) {
        commands.extend(choice_of_discards(resource, host, names));
    }
    commands
}

/// The advice for a split brain between `host` and the hosts in `names`: how to discard the changes
/// of `host` if it is Secondary, and how to discard those of the others instead.
fn choice_of_discards(
    resource: &ResourceSnapshot,
    host: &HostName,
    names: &[String],
) -> Vec<Advice> {
    let name = &resource.replica.resource;
    let is_secondary = resource.replica.role == Role::Secondary;
    let discard_on = |host: &str, keeper: &str| {
        let can_go = msg!("the changes of {} can be discarded", host);
        advice_on(
            host,
            Advice::If(can_go, discard_command_on_secondary(resource, keeper)),
        )
    };
    let connect_on =
        |host: &str, to: &str| advice_on(host, Advice::Then(connect_command(resource, to)));
    let decide = msg!("If it is StandAlone again, decide whose changes to discard for good.");
    let mut commands = vec![Advice::Do(decide), warning_about_other_domus(name)];
    let mut with_disks = resource.links();
    with_disks.retain(|link| !link.is_diskless);
    if is_secondary && let Some(keeper) = with_disks.iter().find(|link| link.is_standalone()) {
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
