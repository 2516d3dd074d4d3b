//! Decides which [`LifecycleRequest`] a peer may make on this host. A request is judged by what
//! this host shows, and not by what the peer says.
//!
//! These are the requests behind `stop`, `start`, `forget`, a takeover and a cold move. The usual
//! rule is that a peer may act only on a domU that [`belongs_to`] it.
//!
//! [`permit`] and [`permit_config`] run on the host that gets the request.
//!
//! `here` is the domU on the host that gets the request, and `peer` is the host that asks.

use crate::core::placement::HostRecords;
use crate::core::protocol::lifecycle::LifecycleRequest;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::stored::domu_record::StopMark;
use crate::core::stored::state_file::MigrationState;
use crate::core::view::{DomuView, ResourceView};
use crate::msg;

/// Checks that the peer may make this request, by what this host shows of the domU.
pub(crate) fn permit(
    request: &LifecycleRequest,
    here: &DomuView,
    peer: &HostName,
) -> Result<(), Message> {
    let is_permitted = match request {
        LifecycleRequest::Mark(mark) => may_send_mark(here, peer, mark),
        // A `stop` sends its mark first, so the domU must be off here already.
        LifecycleRequest::Stop(_) => belongs_to(here, peer) && here.is_kept_off(),
        LifecycleRequest::HaltForColdMove(..) => belongs_to(here, peer),
        LifecycleRequest::Forget | LifecycleRequest::HideConfig => {
            // Nobody may remove a domU that has a domain here, so the error names that domain.
            if !here.domains.is_empty() {
                return Err(here.describe_domains());
            }
            // Any peer may remove a domU that is gone. Nothing shows whose it was, and it cannot
            // run any more.
            is_gone(here) || belongs_to(here, peer)
        }
        LifecycleRequest::BootForColdMove(_) => may_ask_to_boot(here, peer),
        // The peer says that the domU of a cold move runs there now. So the domU must have gone
        // from here, and DRBD must show that the peer has its disks in use.
        LifecycleRequest::ConfirmColdMove => {
            let is_leaving = state_with_peer(here, peer) == Some(MigrationState::Leaving);
            is_leaving && here.domains.is_empty() && is_used_by(here, peer)
        }
        // The peer says that the domU was started on another host, and asks this one to drop a
        // record: that of its takeover, or that of the old data on which the domU was started. So
        // the domU must have no domain here, and the peer must be a host on which it can run.
        LifecycleRequest::EndTakeover | LifecycleRequest::AcceptOldData => {
            here.domains.is_empty() && peer_has_all_resources(here, peer)
        }
        LifecycleRequest::TakeOver(_) => may_ask_to_take_over(here, peer),
    };
    if is_permitted {
        Ok(())
    } else {
        Err(denied(here, peer))
    }
}

/// Whether the peer may tell this host of a `stop` or a `start`.
fn may_send_mark(here: &DomuView, peer: &HostName, mark: &StopMark) -> bool {
    // A mark that is not newer than the one here has no effect, so anybody may send it.
    if !mark.replaces(here.mark()) {
        return true;
    }
    // The `start` of a domU that is not off leaves it as it is, so any host with the disks may tell
    // of it.
    let is_harmless_start = !mark.off && !here.is_kept_off();
    (is_harmless_start && here.has_all_disks_on(peer)) || belongs_to(here, peer)
}

/// Whether the peer may have this host start the domU in a cold move.
fn may_ask_to_boot(here: &DomuView, peer: &HostName) -> bool {
    match state_with_peer(here, peer) {
        // This host is the source of a failed move, and is to start the domU again.
        Some(MigrationState::Leaving) => true,
        // This host is the target. It writes the entry of an incoming domU for any peer that
        // announces a move, so that entry alone proves nothing.
        Some(state) => state.is_incoming() && may_come_from(here, peer),
        None => false,
    }
}

/// Whether the peer may have this host keep the domU in place of its home. The domU must be on this
/// host, and the peer must be a host on which it can run.
fn may_ask_to_take_over(here: &DomuView, peer: &HostName) -> bool {
    // The home cannot stand in for itself, so it gets no new takeover. A takeover that this host
    // has already may be replaced, whatever its table says.
    let can_stand_in = here.takeover().is_some() || !HostRecords::of(here).is_home_by_table();
    !here.domains.is_empty() && can_stand_in && peer_has_all_resources(here, peer)
}

/// The state of the domU's migration from or to this peer, by the state file here.
fn state_with_peer(here: &DomuView, peer: &HostName) -> Option<MigrationState> {
    let entry = here.state_entry.as_ref()?;
    (entry.host == *peer).then_some(entry.state)
}

/// Whether this host has no DRBD resource of the domU, no migration of it, and is not its home.
/// After a read error, one of these may only seem to be missing.
fn is_gone(here: &DomuView) -> bool {
    here.all_replicas().next().is_none()
        && here.state_entry.is_none()
        && !HostRecords::of(here).is_home()
        && here.read_errors.is_empty()
}

/// Checks that the peer may send the domU's config. One link that may lead to the peer, on any
/// resource of the domU, is enough. The first config is accepted from any peer, because until then
/// this host does not know the resources.
pub(crate) fn permit_config(here: &DomuView, peer: &HostName) -> Result<(), Message> {
    let mut links = here.all_replicas().flat_map(ResourceView::links);
    // After a read error, the resources may only seem to be unknown.
    let is_first = here.all_replicas().next().is_none() && here.read_errors.is_empty();
    if is_first || links.any(|link| link.may_lead_to(peer)) {
        Ok(())
    } else {
        Err(denied(here, peer))
    }
}

/// The refusal of a request. What could not be read may be all that speaks against it.
fn denied(here: &DomuView, peer: &HostName) -> Message {
    if !here.read_errors.is_empty() {
        let why = here.read_errors.join("; ");
        return msg!(
            "cannot tell whether {} is a domU of {}: {}",
            here.domu,
            peer,
            why
        );
    }
    // After a failover, only DRBD could show the home that the peer runs its domU.
    let mut links = here.replicas.iter().flat_map(ResourceView::links);
    if here.domains.is_empty() && links.any(|it| it.leads_to(peer) && it.is_standalone()) {
        return msg!("DRBD is StandAlone, so it cannot see who has {}", here.domu);
    }
    msg!("permission denied: {} is not a domU of {}", here.domu, peer)
}

/// Whether the domU may be the peer's own: as far as this host can tell, the peer is its home, or
/// runs it.
pub(crate) fn belongs_to(here: &DomuView, peer: &HostName) -> bool {
    // The domU is on this host, so the peer does not run it. At home it is nobody else's. Elsewhere
    // it belongs to the hosts that may fetch it with `reverse`, such as the one that it came from.
    if !here.domains.is_empty() {
        return !HostRecords::of(here).is_home() && here.may_be_fetched_by(peer);
    }
    if is_used_by(here, peer) {
        return true;
    }
    match &here.state_entry {
        // The peer is the other host of the domU's migration, or its home.
        Some(entry) => entry.host == *peer || entry.home_for(&here.host) == peer,
        // A standby has no file that names the home, so any host with the disks may be the home.
        None => !HostRecords::of(here).is_home() && here.has_all_disks_on(peer),
    }
}

/// Whether the domU may come from the peer in a cold move.
pub(crate) fn may_come_from(here: &DomuView, peer: &HostName) -> bool {
    if here.is_kept_off() || !peer_has_all_resources(here, peer) {
        return false;
    }
    if let Some(entry) = &here.state_entry {
        // This host has itself asked for the domU, with `reverse`.
        if entry.state == MigrationState::Returning {
            return true;
        }
        // The domU comes as a visitor. An entry in the table then only says where to forward it.
        if entry.home.as_ref().is_some_and(|home| *home != here.host) {
            return true;
        }
    }
    // If the table has the domU as its own, it must list the peer.
    !own_entry_excludes(here, peer)
}

/// Whether the table here has the domU as its own, and does not send it to the peer.
pub(crate) fn own_entry_excludes(here: &DomuView, peer: &HostName) -> bool {
    let entry_has_peer = here.table_hosts.iter().flatten().any(|h| h == peer);
    HostRecords::of(here).has_own_entry() && !entry_has_peer
}

/// Whether drbd.conf names the peer in each of the domU's resources. Unlike
/// [`DomuView::has_all_disks_on`], this is also true of a peer that is diskless.
pub(crate) fn peer_has_all_resources(here: &DomuView, peer: &HostName) -> bool {
    let mut resources = here.all_replicas().peekable();
    resources.peek().is_some() && resources.all(|it| it.configured.has_host(peer))
}

/// Whether DRBD shows the peer as Primary on a resource of the domU. A shared resource is Primary
/// whether or not the domU runs there, so it counts only if the domU has no other kind.
fn is_used_by(here: &DomuView, peer: &HostName) -> bool {
    let replicas = if here.is_shared_only() {
        &here.shared_replicas
    } else {
        &here.replicas
    };
    let mut links = replicas.iter().flat_map(ResourceView::links);
    links.any(|link| link.is_primary() && link.may_lead_to(peer))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::Role;
    use crate::core::migration::testing::{self, copy, pair};
    use crate::core::protocol::lifecycle::DEFAULT_TIMEOUT;
    use crate::core::stored::state_file::{Moment, StateEntry};
    use crate::core::view::DomainNameKind;

    fn state_entry(state: MigrationState) -> StateEntry {
        StateEntry {
            host: "dom0-a".parse().unwrap(),
            ..testing::state_entry(state)
        }
    }

    fn stop_mark() -> StopMark {
        StopMark::superseding(None, true, Moment(1), "root", None)
    }

    /// The requests that are permitted, by their first words.
    fn permitted(here: &DomuView, peer: &str) -> String {
        let later = StopMark::superseding(Some(&stop_mark()), true, Moment(1), "root", None);
        let requests = [
            LifecycleRequest::Mark(later),
            LifecycleRequest::Stop(DEFAULT_TIMEOUT),
            LifecycleRequest::HaltForColdMove(DEFAULT_TIMEOUT, vec![]),
            LifecycleRequest::Forget,
            LifecycleRequest::HideConfig,
            LifecycleRequest::BootForColdMove(vec![]),
            LifecycleRequest::ConfirmColdMove,
        ];
        let mut words = Vec::new();
        for request in requests {
            if permit(&request, here, &peer.parse().unwrap()).is_ok() {
                words.extend(request.words().split(' ').next().map(String::from));
            }
        }
        words.join(" ")
    }

    /// dom0-b, which shares the disk with dom0-a. The domU runs nowhere.
    fn standby() -> DomuView {
        let (_, mut there) = pair();
        there.table_hosts = None;
        there.replicas[0].replica.peers[0].role = Role::Secondary;
        let peer = r#"{"name": "dom0-a", "hosts": ["dom0-a"], "connected": true}"#;
        there.replicas[0].configured.peers = vec![serde_json::from_str(peer).unwrap()];
        there
    }

    #[test]
    fn a_config_comes_from_a_host_with_the_disks_or_for_an_unknown_domu() {
        let may_send =
            |here: &DomuView, peer: &str| permit_config(here, &peer.parse().unwrap()).is_ok();
        let mut here = standby();
        assert!(may_send(&here, "dom0-a") && !may_send(&here, "dom0-c"));
        here.replicas.clear();
        assert!(may_send(&here, "dom0-c"));
    }

    fn home() -> DomuView {
        DomuView {
            table_hosts: Some(vec!["dom0-a".parse().unwrap()]),
            ..standby()
        }
    }

    fn kept_off(mut here: DomuView) -> DomuView {
        here.record.mark = Some(stop_mark());
        here
    }

    #[test]
    fn a_peer_has_no_power_over_a_domu_that_is_at_home_here() {
        let mut here = kept_off(home());
        assert_eq!(permitted(&here, "dom0-a"), "");
        here.domains = vec![copy(DomainNameKind::Plain, "-b----")];
        assert_eq!(permitted(&here, "dom0-a"), "");
    }

    #[test]
    fn the_home_believes_the_host_that_runs_its_domu() {
        let mut away = home();
        away.state_entry = Some(state_entry(MigrationState::Away));
        let mut failed_over = home();
        failed_over.replicas[0].replica.peers[0].role = Role::Primary;
        for here in [away, failed_over] {
            assert!(permitted(&here, "dom0-a").starts_with("mark"));
            assert_eq!(permitted(&here, "dom0-x"), "");
        }
    }

    #[test]
    fn a_visitor_is_stopped_for_its_home_alone_and_is_not_forgotten() {
        let mut here = standby();
        here.state_entry = Some(state_entry(MigrationState::Visiting));
        here.domains = vec![copy(DomainNameKind::Plain, "-b----")];
        assert_eq!(permitted(&here, "dom0-a"), "mark halt");
        let here = kept_off(here);
        assert_eq!(permitted(&here, "dom0-a"), "mark stop halt");
        assert_eq!(permitted(&here, "dom0-x"), "");
    }

    #[test]
    fn a_standby_believes_only_a_host_with_the_disks() {
        let here = standby();
        assert_eq!(permitted(&here, "dom0-a"), "mark halt forget hide-config");
        assert_eq!(permitted(&here, "dom0-x"), "");
    }

    #[test]
    fn an_announced_migration_starts_no_domu_of_another_host_and_none_that_is_off() {
        let mut here = standby();
        here.state_entry = Some(state_entry(MigrationState::Arriving));
        assert!(permitted(&here, "dom0-a").contains("boot"));
        assert!(!permitted(&kept_off(here.clone()), "dom0-a").contains("boot"));
        here.state_entry.as_mut().unwrap().host = "dom0-x".parse().unwrap();
        assert!(!permitted(&here, "dom0-x").contains("boot"));
    }

    #[test]
    fn a_home_boots_its_domu_for_a_host_outside_its_entry_only_if_it_has_asked() {
        let mut here = home();
        here.table_hosts = Some(vec!["dom0-c".parse().unwrap()]);
        for (state, may_boot) in [
            (MigrationState::Arriving, false),
            (MigrationState::Returning, true),
        ] {
            here.state_entry = Some(StateEntry {
                home: None,
                ..state_entry(state)
            });
            assert_eq!(permitted(&here, "dom0-a").contains("boot"), may_boot);
        }
    }

    #[test]
    fn the_source_believes_a_cold_move_when_drbd_shows_it() {
        let mut here = standby();
        here.state_entry = Some(state_entry(MigrationState::Leaving));
        assert!(!permitted(&here, "dom0-a").contains("left"));
        here.replicas[0].replica.peers[0].role = Role::Primary;
        assert!(permitted(&here, "dom0-a").contains("left"));
    }
}
