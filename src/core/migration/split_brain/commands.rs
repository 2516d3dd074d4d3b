//! Spells out the commands that connect the two ends of a resource, and those that discard the
//! changes of one end. Nothing is run here: they are advice for the operator.
//!
//! An argument `ends` has the snapshots of both ends, or only that of this host if the other could
//! not be inspected. The other end is then `None`.

use super::{advice_on, is_standalone};
use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{DrbdVersion, Peer};
use crate::core::migration::by_hand::recover_afterwards;
use crate::core::replication::connect::{ConnectIntent, LinkEnd, guard_adjust_advice, may_connect};
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};
use crate::core::words::advice::Advice;
use crate::core::words::names::{HostName, ResourceName};
use crate::msg;

/// The advice to connect the two ends without a discard. Whether that is safe between these two is
/// for the caller to check, with [`may_connect`].
pub(super) fn advice_to_connect(name: &ResourceName, ends: &[&DomuSnapshot]) -> Vec<Advice> {
    let (mut adjusts, mut connects) = (Vec::new(), Vec::new());
    for end in ends {
        let Some(resource) = end.replica(name) else {
            continue;
        };
        let other = other_end(ends, end);
        if resource.is_temporarily_dual_primary() {
            // DRBD does not connect if only one of the hosts still has the options of a migration.
            // `adjust` restores them and also connects, so this end needs no `connect`.
            adjusts.push(advice_to_adjust(resource, other).on(&end.host));
        } else if other.is_none_or(|other| is_standalone(resource, &other.host)) {
            // An end that is Connecting already is left out, because the command would fail there.
            let connect = connect_command(resource, &name_of_other(resource, other));
            connects.push(Advice::Fix(connect).on(&end.host));
        }
    }
    // The options must agree before the other end connects.
    [adjusts, connects].concat()
}

/// The advice to run `drbdadm adjust` on an end. That also connects a third host towards which the
/// end is StandAlone. If this could overwrite data, safer advice takes its place.
fn advice_to_adjust(resource: &ResourceSnapshot, other: Option<&DomuSnapshot>) -> Advice {
    let name = &resource.replica.resource;
    let adjust = Advice::Fix(format!("drbdadm adjust {name}"));
    if other.is_some_and(|other| !resource.standalone_thirds(&other.host).is_empty()) {
        return guard_adjust_advice(adjust, Some(&resource.configured), Some(&resource.replica));
    }
    adjust
}

/// When the operator is to begin a discard.
#[derive(Debug, Clone, Copy)]
pub(super) enum DiscardCondition {
    Always,
    /// If a connect without a discard has failed.
    IfStandAloneAgain,
    /// If the operator finds that the loser's changes are not needed.
    IfChangesCanGo,
}

impl DiscardCondition {
    /// The first command of the discard on `loser`, worded with this condition.
    fn first_step(self, loser: &HostName, command: String) -> Advice {
        match self {
            Self::Always => Advice::Fix(command),
            Self::IfStandAloneAgain => Advice::If(msg!("it is StandAlone again"), command),
            Self::IfChangesCanGo => {
                Advice::If(msg!("the changes of {} can be discarded", loser), command)
            }
        }
    }
}

/// The advice to discard the changes of one of the `losers`. Two losers are offered as
/// alternatives. Each has steps on the loser, then on the keeper, then on any third hosts.
///
/// `destroyed_on` has the hosts on which the advice for an earlier resource destroys the domU's
/// domains, so that this is not advised twice. A loser is added to it only if its discard has no
/// condition: otherwise the operator may skip this resource, and discard the next.
pub(super) fn advice_to_discard(
    name: &ResourceName,
    losers: &[&DomuSnapshot],
    ends: &[&DomuSnapshot],
    condition: DiscardCondition,
    destroyed_on: &mut Vec<HostName>,
) -> Vec<Advice> {
    let harmless = msg!("An error of \"disconnect\" does not matter.");
    let mut advice = vec![Advice::Do(harmless)];
    for (n, loser) in losers.iter().enumerate() {
        let Some(resource) = loser.replica(name) else {
            continue;
        };
        if n > 0 {
            advice.push(Advice::Do(msg!("Or the other way round:")));
        }
        let keeper = other_end(ends, loser);
        let [loser_end, keeper_end] = link_ends(resource, loser, keeper);
        // An `after-sb` policy can overrule the discard, and overwrite the keeper. Then no discard
        // is offered at all, until the policies are removed and `recover` is run again.
        if let Err(refusal) = may_connect(&loser_end, &keeper_end, ConnectIntent::GiveUpChanges) {
            return vec![
                refusal.advice_to_remove_policies(),
                recover_afterwards(&loser.domu),
            ];
        }
        advice.extend(steps_on_loser(
            resource,
            loser,
            keeper,
            condition,
            destroyed_on,
        ));
        if matches!(condition, DiscardCondition::Always) {
            destroyed_on.push(loser.host.clone());
        }
        advice.push(step_on_keeper(resource, loser, keeper));
        if let Some(keeper) = keeper {
            advice.extend(steps_on_thirds(resource, &keeper.host, &keeper_end));
        }
    }
    advice
}

/// The steps of a discard on the loser, whose replica is `resource`.
fn steps_on_loser(
    resource: &ResourceSnapshot,
    loser: &DomuSnapshot,
    keeper: Option<&DomuSnapshot>,
    condition: DiscardCondition,
    destroyed_on: &[HostName],
) -> Vec<Advice> {
    let mut commands = Vec::new();
    // Only a Secondary can discard, so the domains that have the disk open must go first.
    if !destroyed_on.contains(&loser.host) {
        for domain in &loser.domains {
            commands.push(format!(
                "{} destroy {}",
                loser.toolstack, domain.domain.name
            ));
        }
    }
    let keeper_name = name_of_other(resource, keeper);
    commands.extend(discard_commands(loser.drbd_version, resource, &keeper_name));

    let mut steps = Vec::new();
    for command in commands {
        let step = if steps.is_empty() {
            condition.first_step(&loser.host, command)
        } else {
            Advice::Then(command)
        };
        steps.push(step.on(&loser.host));
    }
    steps
}

/// The step of a discard on the keeper, which has to connect as well.
fn step_on_keeper(
    resource: &ResourceSnapshot,
    loser: &DomuSnapshot,
    keeper: Option<&DomuSnapshot>,
) -> Advice {
    let connect = connect_command(resource, loser.host.as_str());
    match keeper {
        Some(DomuSnapshot { host, .. }) => {
            Advice::If(msg!("{} is StandAlone", host), connect).on(host)
        }
        None => Advice::Do(msg!("On the other host, if it is StandAlone: {}", connect)),
    }
}

/// The steps that discard the loser's changes on the third hosts too, which may have got them.
/// `resource` is the loser's replica, and `keeper_end` is the keeper's end of the connection.
fn steps_on_thirds(
    resource: &ResourceSnapshot,
    keeper: &HostName,
    keeper_end: &LinkEnd,
) -> Vec<Advice> {
    let name = &resource.replica.resource;
    let to_keeper = resource.links_towards(keeper);
    let mut steps = Vec::new();
    for link in resource.links() {
        // Only DRBD 9, which names its connections, can have a third host.
        let leads_to_third_disk =
            link.has_connection_name() && !link.is_diskless && !to_keeper.contains(&link);
        if !leads_to_third_disk {
            continue;
        }
        let third_end = LinkEnd::far_end_of(name, &link).with_policies_of(resource);
        if let Err(refusal) = may_connect(&third_end, keeper_end, ConnectIntent::GiveUpChanges) {
            return vec![refusal.advice_to_remove_policies()];
        }
        let third = link.display_name();
        let condition = msg!("{} has the discarded changes, too", third);
        let discard = discard_command_on_secondary(resource, keeper.as_str());
        steps.push(advice_on(&third, Advice::If(condition, discard)));
        // The keeper has gone StandAlone when it met the third, so it has to connect again.
        let connect = Advice::Then(connect_command(resource, &third));
        steps.push(connect.on(keeper));
    }
    steps
}

/// The commands that give the host where they are typed the data of `keeper`, in place of its own
/// changes. The first disconnects, because DRBD accepts `--discard-my-data` only on a host that is
/// StandAlone, and this one may be Connecting.
///
/// With a third disk, only the keeper is connected. The third may have the discarded changes, and
/// write them back if it connects first, or when it returns.
pub(in crate::core::migration) fn discard_commands(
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
    // `disconnect` has cut off the tiebreakers too. They have no data, so they can connect at once.
    for tiebreaker in resource.links().iter().filter(|link| link.is_diskless) {
        commands.push(connect_command(resource, &tiebreaker.display_name()));
    }
    commands
}

/// The command that discards the changes of one of three replicas. It is for a host that is
/// Secondary already, so unlike [`discard_commands`] it does not demote.
pub(super) fn discard_command_on_secondary(resource: &ResourceSnapshot, keeper: &str) -> String {
    let (name, keeper) = (
        &resource.replica.resource,
        drbdadm_operand(resource, keeper),
    );
    format!("drbdadm disconnect {name}; drbdadm connect --discard-my-data {keeper}")
}

/// The command that connects any host of this resource to `host`.
pub(in crate::core::migration) fn connect_command(
    resource: &ResourceSnapshot,
    host: &str,
) -> String {
    format!("drbdadm connect {}", drbdadm_operand(resource, host))
}

/// What drbdadm calls the connection to `host`, on any other host of this resource. Only DRBD 9
/// names connections, and only if drbd.conf has host names, which a `floating` resource lacks.
fn drbdadm_operand(resource: &ResourceSnapshot, host: &str) -> String {
    let name = &resource.replica.resource;
    if resource.replica.peers.iter().any(Peer::is_named) && !resource.configured.is_floating() {
        format!("{name}:{host}")
    } else {
        name.to_string()
    }
}

/// The one of the `ends` that is not `end`.
pub(super) fn other_end<'a>(
    ends: &[&'a DomuSnapshot],
    end: &DomuSnapshot,
) -> Option<&'a DomuSnapshot> {
    ends.iter().copied().find(|other| other.host != end.host)
}

/// `end` and `other`, in this order, as [`may_connect`] takes them. `resource` is the replica on
/// `end`.
pub(super) fn link_ends(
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

/// The name of the other host. If that could not be inspected, it is the resource's only peer.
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
