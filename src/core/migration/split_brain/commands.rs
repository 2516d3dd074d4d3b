//! Spells out the commands that connect the two ends of a resource, and those that discard the
//! changes of one end. Nothing is run here: they are advice for the operator.
//!
//! An argument `ends` has the views of both ends, or only that of this host if the other could
//! not be inspected. The other end is then `None`.

use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{DrbdVersion, Peer};
use crate::core::replication::connect::{LinkEnd, guard_adjust_advice};
use crate::core::replication::unreplicated_writes::{consent_path, may_choose_a_loser};
use crate::core::report::advice::Advice;
use crate::core::report::names::{ResourceName, join};
use crate::core::view::{DomuView, ResourceView};
use crate::msg;

/// The advice to connect the two ends without a discard. Whether that is safe between these two is
/// for the caller to check, with `may_connect`.
pub(super) fn advice_to_connect(name: &ResourceName, ends: &[&DomuView]) -> Vec<Advice> {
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
        } else if other.is_none_or(|other| resource.is_standalone_towards(&other.host)) {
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
fn advice_to_adjust(resource: &ResourceView, other: Option<&DomuView>) -> Advice {
    let name = resource.name();
    let adjust = Advice::Fix(format!("drbdadm adjust {name}"));
    if other.is_some_and(|other| !resource.standalone_thirds(&other.host).is_empty()) {
        return guard_adjust_advice(adjust, Some(&resource.configured), Some(&resource.replica));
    }
    adjust
}

/// The discard on this host, if the other cannot be inspected. `recover --keep` needs both.
pub(super) fn advice_to_discard_here(resource: &ResourceView, here: &DomuView) -> Vec<Advice> {
    // Only a Secondary can discard, so the domains that have the disk open must go first.
    let mut commands = Vec::new();
    for domain in &here.domains {
        commands.push(format!("{} destroy {}", here.toolstack, domain.domain.name));
    }
    commands.extend(discard_commands(
        here.drbd_version,
        resource,
        &name_of_other(resource, None),
    ));
    let condition = msg!("the changes of {} can be discarded", here.host);
    let connect = connect_command(resource, here.host.as_str());
    vec![
        Advice::If(condition, join(commands, "; ")).on(&here.host),
        Advice::Do(msg!("On the other host, if it is StandAlone: {}", connect)),
    ]
}

/// The commands that give the host where they are typed the data of `keeper`, in place of its own
/// changes. The first disconnects, because DRBD accepts `--discard-my-data` only on a host that is
/// StandAlone, and this one may be Connecting.
///
/// With a third disk, only the keeper is connected. The third may have the discarded changes, and
/// write them back if it connects first, or when it returns.
pub(in crate::core::migration) fn discard_commands(
    version: Option<DrbdVersion>,
    resource: &ResourceView,
    keeper: &str,
) -> Vec<String> {
    let name = resource.name();
    let discard = version
        .unwrap_or(DrbdVersion::V84)
        .discard_words()
        .join(" ");
    let mut commands = vec![
        format!("drbdadm disconnect {name}"),
        format!("drbdadm secondary {name}"),
    ];
    if may_choose_a_loser(resource) {
        commands.push(format!("touch {}", consent_path(name)));
    }
    commands.push(format!(
        "drbdadm {discard} {}",
        drbdadm_operand(resource, keeper)
    ));
    // `disconnect` has cut off the tiebreakers too. They have no data, so they can connect at once.
    for tiebreaker in resource.links().iter().filter(|link| link.is_diskless) {
        commands.push(connect_command(resource, &tiebreaker.display_name()));
    }
    commands
}

/// The command that connects any host of this resource to `host`.
pub(in crate::core::migration) fn connect_command(resource: &ResourceView, host: &str) -> String {
    format!("drbdadm connect {}", drbdadm_operand(resource, host))
}

/// What drbdadm calls the connection to `host`, on any other host of this resource. Only DRBD 9
/// names connections, and only if drbd.conf has host names, which a `floating` resource lacks.
fn drbdadm_operand(resource: &ResourceView, host: &str) -> String {
    let name = resource.name();
    if resource.replica.peers.iter().any(Peer::is_named) && !resource.configured.is_floating() {
        format!("{name}:{host}")
    } else {
        name.to_string()
    }
}

/// The one of the `ends` that is not `end`.
pub(super) fn other_end<'a>(ends: &[&'a DomuView], end: &DomuView) -> Option<&'a DomuView> {
    ends.iter().copied().find(|other| other.host != end.host)
}

/// `end` and `other`, in this order, as `may_connect` takes them. `resource` is the replica on
/// `end`.
pub(super) fn link_ends(
    resource: &ResourceView,
    end: &DomuView,
    other: Option<&DomuView>,
) -> [LinkEnd; 2] {
    let name = resource.name();
    match other {
        Some(other) => [
            LinkEnd::of(end, name, &other.host),
            LinkEnd::of(other, name, &end.host),
        ],
        None => [
            LinkEnd::from_view(&end.host, resource, resource.replica.peers.first()),
            LinkEnd::unknown(name, name_of_other(resource, None)),
        ],
    }
}

/// The name of the other host. If that could not be inspected, it is the resource's only peer.
fn name_of_other(resource: &ResourceView, other: Option<&DomuView>) -> String {
    match other {
        Some(other) => other.host.to_string(),
        None => resource
            .links()
            .first()
            .map(DrbdLink::display_name)
            .unwrap_or_default(),
    }
}
