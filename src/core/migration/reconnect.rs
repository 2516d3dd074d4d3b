//! Finds the split brains that can be ended without a person, because one of the two replicas
//! provably has no changes. Its host, the *taker*, then gets the data of the other, the *keeper*.
//!
//! The only proof is the taker's DRBD bitmap for the keeper: it must be empty, and be read from an
//! attached disk after the demotion. After a crash DRBD also marks blocks that were not written. Such
//! a taker is connected if its generation is only older, and is never told to discard its data.
//! Otherwise the choice is left to a person, as it is if the two disks have no generation in common.

use crate::core::drbd::Disk;
use crate::core::migration::split_brain::is_either_standalone;
use crate::core::replication::connect::{ConnectIntent, LinkEnd, may_connect};
use crate::core::report::names::{HostName, ResourceName};
use crate::core::view::{DomuView, ResourceView};

/// A split brain that can be ended without a person.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Reconnect {
    pub resource: ResourceName,
    /// The host whose data stays.
    pub keeper: HostName,
    /// The host that takes the other's data. It has no changes.
    pub taker: HostName,
}

/// Finds such split brains between each two hosts. `views` has the domU on each of them.
/// The first is that of this host, and only its resources are looked at.
pub(crate) fn find(views: &[DomuView]) -> Vec<Reconnect> {
    let mut found = Vec::new();
    for (position, one) in views.iter().enumerate() {
        for other in &views[position + 1..] {
            found.extend(find_between(&views[0], one, other));
        }
    }
    found
}

/// The reconnects between two hosts, for the resources that the domU has on this host, `local`.
/// This host may be one of the two.
///
/// The disks of a guest belong together. So a host takes data only if it has no changes on any of
/// them: else a person may still choose its disks, and needs them all.
fn find_between(local: &DomuView, one: &DomuView, other: &DomuView) -> Vec<Reconnect> {
    let mut disconnected_own: Vec<&ResourceView> = local.replicas.iter().collect();
    disconnected_own.retain(|resource| is_either_standalone(resource.name(), one, other));
    // A resource that allows two Primaries can be in `replicas` and in `shared_replicas`. It then
    // counts as the domU's own.
    let disconnected_shared = local.shared_replicas.iter().filter(|resource| {
        local.replica(resource.name()).is_none() && is_pair_disconnected(resource, one, other)
    });
    let mut all_disconnected = disconnected_own.clone();
    all_disconnected.extend(disconnected_shared);
    let either_way = |disconnected: &[&ResourceView]| {
        safe_reconnects(disconnected, one, other)
            .or_else(|| safe_reconnects(disconnected, other, one))
    };
    // If the shared resources cannot be reconnected, the domU's own ones still may be.
    either_way(&all_disconnected)
        .or_else(|| either_way(&disconnected_own))
        .unwrap_or_default()
}

/// Whether a shared resource of only these two hosts is StandAlone on either.
///
/// Other domUs lie on such a resource too. They need no check of their own: the bitmap records the
/// writes of all of them, so an empty one proves that none of them loses anything.
fn is_pair_disconnected(local_replica: &ResourceView, one: &DomuView, other: &DomuView) -> bool {
    let name = local_replica.name();
    let mut sides = [one, other]
        .into_iter()
        .filter_map(|end| end.any_replica(name));
    // `is_standalone` does not tell towards which host, so there must be only one peer.
    local_replica.configured.peers.len() == 1
        && sides.any(|resource| resource.replica.is_standalone())
}

/// The reconnects of all these resources in one direction; `None` if any of them is not safe.
fn safe_reconnects(
    local_replicas: &[&ResourceView],
    keeper: &DomuView,
    taker: &DomuView,
) -> Option<Vec<Reconnect>> {
    local_replicas
        .iter()
        .map(|local_replica| safe_reconnect(local_replica, keeper, taker))
        .collect()
}

/// The reconnect of one resource, if it is safe. `local_replica` is how this host shows it.
fn safe_reconnect(
    local_replica: &ResourceView,
    keeper: &DomuView,
    taker: &DomuView,
) -> Option<Reconnect> {
    let name = local_replica.name();
    let (keeper_replica, taker_replica) = (keeper.any_replica(name)?, taker.any_replica(name)?);
    // The keeper must have complete data, and it must be certain which of its connections leads to
    // the taker.
    let is_keeper_sound = keeper.read_errors.is_empty() && can_be_sync_source(keeper_replica);
    if !is_keeper_sound || keeper_replica.peer_towards(&taker.host).is_none() {
        return None;
    }
    let (on_keeper, on_taker) = (&keeper_replica.replica, &taker_replica.replica);
    let is_only_older = taker.domains.is_empty() && on_taker.is_idle_and_older_than(on_keeper);
    let intent = if on_keeper.is_unrelated_to(on_taker) {
        return None;
    } else if has_nothing_to_lose(taker, taker_replica, &keeper.host) {
        ConnectIntent::DiscardUnchanged
    } else if is_only_older {
        ConnectIntent::KeepBothSides
    } else {
        return None;
    };
    // `may_connect` decides every discard. It needs the taker's `after-sb` policies, which an older
    // release does not tell, so those of this host count too.
    let taker_end = LinkEnd::of(taker, name, &keeper.host).with_policies_of(local_replica);
    let keeper_end = LinkEnd::of(keeper, name, &taker.host);
    if may_connect(&taker_end, &keeper_end, intent).is_err() {
        return None;
    }
    // A third host that is Primary may write to the taker at any moment. That is accepted only
    // if the keeper is connected to a Primary too, and so gets its writes as well.
    if on_taker.peer_is_primary() && !on_keeper.peer_is_primary() {
        return None;
    }
    // DRBD does not connect while one of them has the options of a migration.
    if keeper_replica.is_temporarily_dual_primary() || taker_replica.is_temporarily_dual_primary() {
        return None;
    }
    Some(Reconnect {
        resource: name.clone(),
        keeper: keeper.host.clone(),
        taker: taker.host.clone(),
    })
}

/// Whether the replica's data is complete. It needs its quorum, too: DRBD settles a split brain for
/// the side that has one, whatever it is told.
pub(crate) fn can_be_sync_source(resource: &ResourceView) -> bool {
    let volumes = &resource.replica.volumes;
    !volumes.is_empty()
        && volumes.iter().all(|volume| {
            matches!(volume.disk, Disk::UpToDate | Disk::Consistent) && volume.quorum != Some(false)
        })
}

/// Whether `taker` can give up its data: it has no domain of the domU, and its replica is Secondary
/// with an empty bitmap for `keeper`.
pub(crate) fn has_nothing_to_lose(
    taker: &DomuView,
    replica: &ResourceView,
    keeper: &HostName,
) -> bool {
    let taker_end = LinkEnd::from_view(&taker.host, replica, replica.peer_towards(keeper));
    taker.domains.is_empty() && taker.read_errors.is_empty() && !taker_end.may_have_changes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::policies::SplitBrainPolicies;
    use crate::core::drbd::{Connection, Role};
    use crate::core::migration::testing::{Spoil, pair};

    /// The domU runs on dom0-a, and dom0-b has written nothing.
    fn disconnected() -> [DomuView; 2] {
        let mut ends = <[DomuView; 2]>::from(pair());
        for (end, kib) in ends.iter_mut().zip([200, 0]) {
            let peer = &mut end.replicas[0].replica.peers[0];
            (peer.connection, peer.role) = (Connection::StandAlone, Role::Unknown);
            peer.volumes[0].out_of_sync_kib = Some(kib);
        }
        ends
    }

    #[test]
    fn the_unchanged_host_takes_the_data_whichever_asks() {
        let mut ends = disconnected();
        for _ in 0..2 {
            let found = find(&ends);
            assert_eq!((found.len(), found[0].taker.as_str()), (1, "dom0-b"));
            ends.reverse();
        }
    }

    #[test]
    fn every_doubt_leaves_it_to_a_person() {
        let cases: [Spoil; 10] = [
            |_, taker| taker.replicas[0].replica.peers[0].volumes[0].out_of_sync_kib = Some(4),
            |_, taker| taker.replicas[0].replica.peers[0].volumes[0].out_of_sync_kib = None,
            |_, taker| taker.replicas[0].replica.volumes[0].disk = Disk::Diskless,
            |_, taker| taker.replicas[0].replica.role = Role::Primary,
            |keeper, taker| taker.domains = keeper.domains.clone(),
            |_, taker| taker.read_errors = vec!["xl list failed".into()],
            |keeper, _| keeper.replicas[0].replica.volumes[0].disk = Disk::Outdated,
            |keeper, _| keeper.replicas[0].replica.volumes[0].quorum = Some(false),
            |_, taker| {
                let policies = SplitBrainPolicies::read(|_| Some("call-pri-lost-after-sb"));
                taker.replicas[0].policies.push(policies)
            },
            |_, taker| taker.replicas[0].replica.peers[0].role = Role::Primary,
        ];
        for (n, spoil) in cases.into_iter().enumerate() {
            let [mut keeper, mut taker] = disconnected();
            spoil(&mut keeper, &mut taker);
            assert_eq!(find(&[keeper, taker]), [], "case {n}");
        }
    }
}
