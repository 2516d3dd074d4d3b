//! What the target checks while it receives a domU, each as late as possible. The errors say what
//! was seen.
//!
//! There are two moments: before the target promotes a resource, and before the receiving `xl` may
//! tell the source that it is ready. If a check fails, the source can still resume the domU.

use crate::core::drbd::{Connection, DrbdVersion, Peer, Replica, Role};
use crate::core::report::message::Message;
use crate::core::view::ResourceView;
use crate::msg;

/// Whether the resource may be promoted here. It must be connected to a Primary, and fencing must
/// be set towards that host: if the link is cut at this moment, DRBD then refuses.
pub(crate) fn may_promote(
    resource: &ResourceView,
    version: Option<DrbdVersion>,
) -> Result<(), Message> {
    let name = resource.name();
    let source = resource.replica.peers.iter().find(|peer| is_source(peer));
    // DRBD 8.3 cannot be given fencing at run time, so that is left to its drbd.conf.
    let can_set_fencing = version != Some(DrbdVersion::V83);
    // Where each connection has options of its own, only those towards the source count. Without a
    // source there are none to check, and the second error is the one to report.
    let can_check_fencing = source.is_some() || resource.connections.is_empty();
    if can_set_fencing && can_check_fencing && !has_fencing(resource, source) {
        return Err(msg!(
            "fencing is not set for {} here: after a cut link it could become Primary alone",
            name
        ));
    }
    if source.is_none() {
        return Err(msg!(
            "{} is not connected to a Primary: {}",
            name,
            resource.describe()
        ));
    }
    Ok(())
}

/// Whether fencing keeps this host from becoming Primary while it cannot reach the source.
fn has_fencing(resource: &ResourceView, source: Option<&Peer>) -> bool {
    let towards_source = source.and_then(|peer| resource.connections.get(&peer.name));
    // On more than two hosts, DRBD 9 has options for each connection. Otherwise those of the whole
    // resource count.
    let options = towards_source.or(resource.options.as_ref());
    options.is_some_and(|options| options.fencing.prevents_lone_promotion())
}

/// Whether the source may hear that the target is ready. Until then it can resume the domU. The
/// resource is still Primary on the source, so if it is Primary, UpToDate and connected here, it
/// has every write of the domU.
pub(crate) fn may_say_ready(replica: &Replica) -> Result<(), Message> {
    let is_ready = replica.role == Role::Primary
        && replica.is_up_to_date()
        && replica.peers.iter().any(is_source);
    if is_ready {
        Ok(())
    } else {
        Err(msg!(
            "{} is not Primary, UpToDate and connected here: {}",
            replica.resource,
            replica.describe()
        ))
    }
}

/// Whether a peer is the source of the migration, which is the connected Primary.
fn is_source(peer: &Peer) -> bool {
    peer.connection == Connection::Connected && peer.role == Role::Primary
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::Disk;
    use crate::core::migration::testing::*;

    fn opened(role: Role) -> ResourceView {
        let mut resource = replica(role, Role::Primary);
        resource.options = Some(dual_primary());
        resource
    }

    #[test]
    fn a_promotion_needs_fencing_and_a_connected_primary() {
        let secondary = || opened(Role::Secondary);
        assert_eq!(may_promote(&secondary(), Some(DrbdVersion::V84)), Ok(()));
        for spoil in [
            |r: &mut ResourceView| r.options = None,
            |r: &mut ResourceView| r.options = Some(without_fencing()),
            |r: &mut ResourceView| r.replica.peers[0].connection = Connection::Connecting,
            |r: &mut ResourceView| r.replica.peers[0].role = Role::Secondary,
            |r: &mut ResourceView| r.replica.peers.clear(),
        ] {
            let mut resource = secondary();
            spoil(&mut resource);
            let promotion = may_promote(&resource, Some(DrbdVersion::V84));
            assert!(promotion.is_err(), "{}", resource.describe());
        }
        let mut old = secondary();
        old.options = None;
        assert_eq!(
            may_promote(&old, Some(DrbdVersion::V83)),
            Ok(()),
            "8.3 shows no options"
        );
    }

    #[test]
    fn the_source_hears_ready_only_if_the_disk_is_complete() {
        assert_eq!(may_say_ready(&opened(Role::Primary).replica), Ok(()));
        for spoil in [
            |r: &mut ResourceView| r.replica.role = Role::Secondary,
            |r: &mut ResourceView| r.replica.volumes[0].disk = Disk::Inconsistent,
            |r: &mut ResourceView| r.replica.volumes.clear(),
            |r: &mut ResourceView| r.replica.peers[0].connection = Connection::StandAlone,
            |r: &mut ResourceView| r.replica.peers[0].role = Role::Unknown,
        ] {
            let mut resource = opened(Role::Primary);
            spoil(&mut resource);
            let ready = may_say_ready(&resource.replica);
            assert!(ready.is_err(), "{}", resource.describe());
        }
    }
}
