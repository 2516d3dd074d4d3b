//! Which steps a peer may request on this host during a migration. Each is checked against what is
//! here, and not against what the peer says.
//!
//! A migration begins with `ExpectIncoming`, which writes an entry to the state file here that
//! names the peer. Most other steps are permitted only while there is an entry with that peer, and
//! only for the disks and domains of that domU. The exceptions repair DRBD connections, or end the
//! entry of a domU that has left.

use crate::core::action::Action;
use crate::core::drbd::links::DrbdLink;
use crate::core::migration::receive_checks::may_promote;
use crate::core::migration::reconnect;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::core::view::{DomainNameKind, DomuView, ResourceView};
use crate::msg;

/// Checks that the peer may ask for this action. The error says what is here instead.
pub(crate) fn permit(action: &Action, here: &DomuView, peer: &HostName) -> Result<(), Message> {
    // For the beginning of a migration, `may_begin_migration` looks at the lock instead.
    if !matches!(action, Action::ExpectIncoming { .. }) {
        refuse_if_locked(here)?;
    }
    if is_permitted(action, here, peer)? {
        Ok(())
    } else if here.state_entry.is_none() && here.domains.is_empty() {
        Err(msg!(
            "no migration of {} from {} was announced",
            here.domu,
            peer
        ))
    } else {
        Err(msg!("not possible now: {}", describe_situation(here)))
    }
}

/// The rule for each action. An error is a refusal that has a reason of its own.
fn is_permitted(action: &Action, here: &DomuView, peer: &HostName) -> Result<bool, Message> {
    let has_entry = here.entry_with(peer).is_some();
    Ok(match action {
        Action::ExpectIncoming {
            resources_to_restore,
            ..
        } => {
            refuse_peer_without_replica(here, resources_to_restore, peer)?;
            may_begin_migration(here, resources_to_restore, peer)
        }
        Action::AllowTwoPrimaries(name) | Action::DisconnectThirdHosts(name) => {
            is_sent_by(here, name, peer)
        }
        Action::Promote(name) => is_sent_by(here, name, peer) && can_promote(here, name)?,
        // No domain here may still use the disk. One that is being destroyed does not count.
        Action::Demote(name) => {
            is_in_migration_with(here, name, peer)
                && here.domains.iter().all(|domain| domain.domain.state.dying)
        }
        // These two clean up after a migration. They are also permitted on a third host, which took
        // no part in it and so has no entry.
        Action::RestoreOptions(name) => {
            is_stranded_third_replica(here, name, peer) || may_end_dual_primary(here, name, peer)
        }
        Action::Connect(name) => {
            is_stranded_third_replica(here, name, peer)
                || (has_entry && here.replica(name).is_some())
        }
        // The next three repair a resource that the peer has too, and need no entry.
        Action::ConnectTo(name, host) => resource_with_peer(here, name, peer)
            .is_some_and(|resource| is_safe_to_connect(here, resource, host)),
        Action::TakeDataOf(name, host) => resource_with_peer(here, name, peer)
            .is_some_and(|resource| reconnect::has_nothing_to_lose(here, resource, host)),
        // This repairs a `drbd::mismatch`, and those only arise with three or more disks. The
        // action itself checks the states of the two disks, right before it begins the resync.
        Action::Resync(name, _) => resource_with_peer(here, name, peer)
            .is_some_and(|resource| resource.configured.has_three_disks()),
        // The rest is for the incoming domain, and for the end of the migration.
        Action::StopReceiver => has_entry,
        Action::Destroy {
            name_kind: DomainNameKind::Incoming,
            id,
        } => has_entry && may_destroy_incoming(here, *id),
        Action::AdoptIncoming { id } => has_entry && may_adopt_incoming(here, *id),
        Action::Unpause { id } => {
            has_entry && is_paused_after_receive(here, DomainNameKind::Plain, *id)
        }
        Action::RecordArrival => has_entry && here.domain_named(DomainNameKind::Plain).is_some(),
        Action::EndArrivalOrVisit => may_end_entry(here, peer),
        // A host does these only for itself.
        Action::WriteStateEntry(_)
        | Action::RemoveStateEntry
        | Action::SendDomu(_)
        | Action::Resume { .. }
        | Action::Destroy { .. } => false,
    })
}

/// Whether the domU is expected from the peer, with this resource, which the peer has too.
fn is_sent_by(here: &DomuView, name: &ResourceName, peer: &HostName) -> bool {
    here.expects_domu()
        && is_in_migration_with(here, name, peer)
        && !is_foreign_to(here, name, peer)
}

/// False if this host lacks the resource. `may_promote` gives its own reason for a refusal.
fn can_promote(here: &DomuView, name: &ResourceName) -> Result<bool, Message> {
    let Some(resource) = here.replica(name) else {
        return Ok(false);
    };
    may_promote(resource, here.drbd_version)?;
    Ok(true)
}

/// A connect may start a resync. So this replica must have complete data to be its source, or no
/// changes of its own to lose as its target.
fn is_safe_to_connect(here: &DomuView, resource: &ResourceView, host: &HostName) -> bool {
    reconnect::can_be_sync_source(resource) || reconnect::has_nothing_to_lose(here, resource, host)
}

/// If there is no incoming domain, it has been destroyed already, which is fine.
fn may_destroy_incoming(here: &DomuView, id: u32) -> bool {
    here.domain_named(DomainNameKind::Incoming).is_none()
        || is_paused_after_receive(here, DomainNameKind::Incoming, id)
}

/// The incoming domain gets the domU's name and runs, so no other may have that name.
fn may_adopt_incoming(here: &DomuView, id: u32) -> bool {
    let is_alone = here.domain_named(DomainNameKind::Plain).is_none();
    is_alone && is_paused_after_receive(here, DomainNameKind::Incoming, id)
}

/// Whether there is an entry with that peer, and the resource belongs to its migration: the domU
/// has it, or the entry names it.
fn is_in_migration_with(here: &DomuView, name: &ResourceName, peer: &HostName) -> bool {
    let mut disks = here.disks.iter();
    let is_disk_of_domu = disks.any(|disk| disk.resource.as_ref() == Some(name));
    here.entry_with(peer).is_some() && (is_disk_of_domu || here.has_to_restore(name))
}

/// Whether the peer may end dual-primary mode. That is impossible while both hosts are Primary.
fn may_end_dual_primary(here: &DomuView, name: &ResourceName, peer: &HostName) -> bool {
    let has_one_primary_at_most =
        |resource: &ResourceView| !resource.is_primary() || !resource.replica.peer_is_primary();
    is_in_migration_with(here, name, peer)
        && here.replica(name).is_some_and(has_one_primary_at_most)
}

/// Whether the peer may end the domU's entry in the state file here.
fn may_end_entry(here: &DomuView, peer: &HostName) -> bool {
    // The entry of a visit may end if the domU is not here. That happens when its home has started
    // it again, while this host was down or after it was forwarded.
    let entry = here.state_entry.as_ref();
    if entry.is_some_and(|entry| is_visit_from(entry, peer)) {
        return here.domains.is_empty();
    }
    // The entry of a migration stays while there is an incoming domain: without the entry, the peer
    // could neither destroy nor adopt it.
    let incoming_domain = here.domain_named(DomainNameKind::Incoming);
    here.entry_with(peer).is_some()
        && incoming_domain.is_none_or(|domain| domain.domain.state.dying)
}

/// Describes the domains, the state entry, the locks and the replicas here. Any of them may be the
/// reason for a refusal.
fn describe_situation(here: &DomuView) -> Message {
    let mut facts = vec![here.describe_domains()];
    let entry = here.state_entry.as_ref();
    facts.extend(entry.map(|entry| msg!("state file: {} {}", entry.state, entry.host)));
    let holders = here
        .domu_lock_holder
        .iter()
        .chain(&here.receive_lock_holder);
    facts.extend(holders.map(|holder| msg!("locked by {}", holder)));
    facts.extend(here.replicas.iter().map(|r| Message::plain(r.describe())));
    Message::join(facts, "; ")
}

/// The resource, if drbd.conf has it on the peer, too.
fn resource_with_peer<'a>(
    here: &'a DomuView,
    name: &ResourceName,
    peer: &HostName,
) -> Option<&'a ResourceView> {
    let resource = here.replica(name);
    resource.filter(|resource| resource.links().iter().any(|link| link.may_lead_to(peer)))
}

/// Whether this host has the resource, and drbd.conf does not have it on the peer.
fn is_foreign_to(here: &DomuView, name: &ResourceName, peer: &HostName) -> bool {
    let mut resources = here.all_replicas();
    resources.any(|it| it.name() == name && !it.configured.may_have_host(peer))
}

/// Refuses a peer that cannot be running the domU: it lacks one of the resources that it has
/// `named`, or all that the domU has here.
fn refuse_peer_without_replica(
    here: &DomuView,
    named: &[ResourceName],
    peer: &HostName,
) -> Result<(), Message> {
    let is_foreign = |name: &ResourceName| is_foreign_to(here, name, peer);
    let of_domu: Vec<_> = here.all_replicas().map(|it| it.name()).collect();
    if named.iter().any(is_foreign) || (!of_domu.is_empty() && of_domu.into_iter().all(is_foreign))
    {
        return Err(msg!("By drbd.conf, {} has no disk of {}.", peer, here.domu));
    }
    Ok(())
}

/// Whether this host is a third replica that a migration has left StandAlone.
///
/// Say that a domU migrates from alpha to beta. DRBD passes `allow-two-primaries` on to gamma,
/// which has a third replica. If alpha now reboots, it comes back with the options of drbd.conf.
/// Those no longer match gamma's, so gamma is left StandAlone.
fn is_stranded_third_replica(here: &DomuView, name: &ResourceName, peer: &HostName) -> bool {
    let takes_part = !here.domains.is_empty() || here.entry_to_recover().is_some();
    !takes_part
        && here.replica(name).is_some_and(|resource| {
            let links = resource.links();
            // With only one peer, this host cannot be the third.
            let is_idle_third = !resource.is_primary() && resource.replica.peers.len() > 1;
            let is_linked_to_asker = links.iter().any(|link| link.is_to_partner(peer));
            is_idle_third && is_linked_to_asker && links.iter().any(DrbdLink::is_standalone)
        })
}

/// Whether this domain is paused, and is not being received any more.
fn is_paused_after_receive(here: &DomuView, name_kind: DomainNameKind, id: u32) -> bool {
    let mut domains = here.domains.iter();
    let domain = domains.find(|domain| domain.name_kind == name_kind && domain.domain.id == id);
    let state = domain.map(|domain| &domain.domain.state);
    here.receive_lock_holder.is_none() && state.is_some_and(|s| s.paused && s.shutdown.is_none())
}

/// Whether a migration from that peer may begin. `resources`: those whose options it changes here.
fn may_begin_migration(here: &DomuView, resources: &[ResourceName], peer: &HostName) -> bool {
    // A resource that is Primary here belongs to another domU. But if this domU's entry names it,
    // the peer only repeats a request whose answer was lost.
    let is_used_by_other_domu =
        |name| here.replica(name).is_some_and(|it| it.is_primary()) && !here.has_to_restore(name);
    here.domains.is_empty()
        && !resources.iter().any(is_used_by_other_domu)
        && !is_busy_otherwise(here, peer)
        && !seems_to_be_on_other_host(here, peer)
}

/// Whether another migration or another command keeps this host from receiving the domU from
/// `peer`.
fn is_busy_otherwise(here: &DomuView, peer: &HostName) -> bool {
    match &here.state_entry {
        // The domU is being sent from here, or is in a migration with another host.
        Some(entry) if entry.state == MigrationState::Leaving => true,
        Some(entry) if entry.state.is_in_flight() && entry.host != *peer => true,
        // The domU is expected back from this peer. The lock is no obstacle then, because `reverse`
        // on this host holds it while it waits for the peer.
        Some(entry) if entry.state == MigrationState::Returning => false,
        // Nobody here has asked for the domU, so any holder of its lock is in the way.
        _ => here.domu_lock_holder.is_some(),
    }
}

/// Whether the domU seems to be on another host than `peer`, which offers to send it.
fn seems_to_be_on_other_host(here: &DomuView, peer: &HostName) -> bool {
    let Some(went_to) = here.migrated_to().filter(|host| *host != peer) else {
        return false;
    };
    // This cannot be checked if the state file has an address, which may well be that of the peer,
    // or if the domU has no resource here.
    if went_to.is_address() || here.replicas.is_empty() {
        return false;
    }
    // The state file names another host, but that may have forwarded the domU to `peer`. DRBD then
    // shows `peer` as Primary. Forwarding takes three replicas, and so DRBD 9, which names its
    // connections.
    let mut links = here.replicas.iter().flat_map(ResourceView::links);
    let is_peer_primary =
        links.any(|link| link.is_primary() && link.has_connection_name() && link.leads_to(peer));
    !is_peer_primary
}

/// Fails if another command holds the domU's lock here. A `failover` or a start may have promoted
/// disks that a peer must not demote. `reverse` and `recover` hold the lock while they wait for
/// steps that they have asked a peer to do, so they do not count.
pub(crate) fn refuse_if_locked(here: &DomuView) -> Result<(), Message> {
    match &here.domu_lock_holder {
        Some(holder) if !holder.waits_for_peer() => {
            Err(msg!("{} is locked here by {}", here.domu, holder))
        }
        _ => Ok(()),
    }
}

/// Whether the domU is visiting from that host, or has its home there and was forwarded from here.
fn is_visit_from(entry: &StateEntry, host: &HostName) -> bool {
    let is_home = entry.home.as_ref() == Some(host);
    entry.is_visiting_from(host) || (entry.state == MigrationState::Passed && is_home)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::testing::configured;
    use crate::core::drbd::{Connection, Role};
    use crate::core::host_facts::lock_holder::LockHolder;
    use crate::core::migration::testing::*;

    /// The target's drbd.conf names the source, which it would otherwise refuse.
    fn pair() -> (DomuView, DomuView) {
        let (here, mut there) = crate::core::migration::testing::pair();
        there.replicas[0].configured = configured("r0", &["dom0-a"]);
        (here, there)
    }

    fn arriving() -> DomuView {
        let (_, mut there) = pair();
        there.state_entry = Some(entry_with_r0(MigrationState::Arriving));
        there.replicas[0].options = Some(dual_primary());
        there
    }

    fn destroy_incoming(id: u32) -> Action {
        let name_kind = DomainNameKind::Incoming;
        Action::Destroy { name_kind, id }
    }

    #[test]
    fn only_the_home_that_started_a_domu_again_may_clear_its_row() {
        let (_, mut there) = pair();
        for (state, host, home, ok) in [
            (MigrationState::Visiting, "dom0-a", None, true),
            (MigrationState::Visiting, "dom0-c", Some("dom0-a"), true),
            (MigrationState::Passed, "dom0-c", Some("dom0-a"), true),
            (MigrationState::Visiting, "dom0-c", None, false),
            (MigrationState::Passed, "dom0-c", None, false),
            (MigrationState::Away, "dom0-c", Some("dom0-a"), false),
        ] {
            let home = home.map(|h| h.parse().unwrap());
            there.state_entry = Some(StateEntry {
                home,
                ..entry_naming(host, state)
            });
            there.domains.clear();
            assert_eq!(may(Action::EndArrivalOrVisit, &there), ok, "{state} {host}");
            there.domains.push(copy(DomainNameKind::Plain, "-b----"));
            assert!(
                !may(Action::EndArrivalOrVisit, &there) || state == MigrationState::Away,
                "{state} {host}"
            );
        }
    }

    #[test]
    fn only_a_stranded_third_replica_is_connected_without_a_migration() {
        let (_, mut stranded) = pair();
        let peers = &mut stranded.replicas[0].replica.peers;
        peers.push(peers[0].clone());
        (peers[0].name, peers[1].name) = ("dom0-a".into(), "dom0-c".into());
        peers[0].connection = Connection::StandAlone;
        let actions = [Action::RestoreOptions(r0()), Action::Connect(r0())];
        assert!(actions.iter().all(|action| may(action.clone(), &stranded)));
        for spoil in [
            |e: &mut DomuView| e.replicas[0].replica.peers.truncate(1),
            |e: &mut DomuView| e.replicas[0].replica.peers[0].name = "dom0-x".into(),
            |e: &mut DomuView| e.replicas[0].replica.peers[0].connection = Connection::Connected,
            |e: &mut DomuView| e.replicas[0].replica.role = Role::Primary,
            |e: &mut DomuView| e.domains.push(copy(DomainNameKind::Plain, "-b----")),
        ] {
            let mut view = stranded.clone();
            spoil(&mut view);
            assert!(!actions.iter().any(|action| may(action.clone(), &view)));
        }
    }

    fn may(action: Action, here: &DomuView) -> bool {
        permit(&action, here, &"dom0-a".parse().unwrap()).is_ok()
    }

    /// The request that announces a migration which changes the options of these resources.
    fn expect(resources: &[ResourceName]) -> Action {
        Action::ExpectIncoming {
            resources_to_restore: resources.to_vec(),
            home: None,
        }
    }

    #[test]
    fn nothing_is_done_for_a_domu_that_is_not_expected_from_that_peer() {
        for spoil in [
            |e: &mut DomuView| e.state_entry = None,
            |e: &mut DomuView| e.state_entry.as_mut().unwrap().host = "dom0-x".parse().unwrap(),
        ] {
            let mut end = arriving();
            end.domains = vec![
                copy(DomainNameKind::Incoming, "--p---"),
                copy(DomainNameKind::Plain, "--p---"),
            ];
            spoil(&mut end);
            for action in [
                Action::AllowTwoPrimaries(r0()),
                Action::DisconnectThirdHosts(r0()),
                Action::RestoreOptions(r0()),
                Action::Connect(r0()),
                Action::StopReceiver,
                Action::Promote(r0()),
                Action::Demote(r0()),
                destroy_incoming(7),
                Action::AdoptIncoming { id: 7 },
                Action::Unpause { id: 7 },
                Action::RecordArrival,
                Action::EndArrivalOrVisit,
            ] {
                assert!(!may(action.clone(), &end), "{action}");
            }
        }
    }

    #[test]
    fn a_promotion_needs_fencing_and_a_connected_primary() {
        assert!(may(Action::Promote(r0()), &arriving()));
        for spoil in [
            |e: &mut DomuView| e.replicas[0].options = Some(without_fencing()),
            |e: &mut DomuView| e.replicas[0].options = None,
            |e: &mut DomuView| e.replicas[0].replica.peers[0].connection = Connection::Connecting,
            |e: &mut DomuView| e.replicas[0].replica.peers[0].role = Role::Secondary,
            |e: &mut DomuView| e.state_entry.as_mut().unwrap().state = MigrationState::Visiting,
            |e: &mut DomuView| e.state_entry.as_mut().unwrap().resources_to_restore.clear(),
        ] {
            let mut end = arriving();
            spoil(&mut end);
            assert!(!may(Action::Promote(r0()), &end));
        }
    }

    #[test]
    fn only_a_paused_copy_that_is_not_being_received_is_changed() {
        let mut end = arriving();
        end.domains = vec![copy(DomainNameKind::Incoming, "--p---")];
        assert!(may(Action::AdoptIncoming { id: 7 }, &end));
        assert!(may(destroy_incoming(7), &end));
        assert!(!may(destroy_incoming(8), &end), "another id");
        assert!(may(destroy_incoming(7), &arriving()), "gone already");
        assert!(!may(Action::Demote(r0()), &end), "it is in use");
        assert!(!may(Action::EndArrivalOrVisit, &end));
        end.receive_lock_holder = Some(LockHolder::running("pid 1"));
        assert!(!may(Action::AdoptIncoming { id: 7 }, &end));
        end.receive_lock_holder = None;
        end.domains = vec![copy(DomainNameKind::Incoming, "-b----")];
        assert!(!may(destroy_incoming(7), &end), "it executes");
        end.domains = vec![
            copy(DomainNameKind::Incoming, "--p---"),
            copy(DomainNameKind::Plain, "-b----"),
        ];
        assert!(
            !may(Action::AdoptIncoming { id: 7 }, &end),
            "there is one already"
        );
    }

    #[test]
    fn nothing_is_done_while_another_command_holds_the_lock() {
        let actions = [
            Action::Demote(r0()),
            Action::RestoreOptions(r0()),
            Action::Connect(r0()),
            Action::StopReceiver,
            Action::EndArrivalOrVisit,
        ];
        let mut end = arriving();
        end.replicas[0].replica.role = Role::Secondary;
        for action in &actions {
            assert!(may(action.clone(), &end), "{action}");
        }
        for (holder, ok) in [
            ("xen-migrate failover web (pid 1, since x)", false),
            ("xen-drbd-auto starting web", false),
            ("a holder of unknown purpose", false),
            ("xen-migrate reverse web (pid 1, since x)", true),
            ("xen-migrate recover web", true),
        ] {
            end.domu_lock_holder = Some(LockHolder::running(holder));
            for action in &actions {
                assert_eq!(may(action.clone(), &end), ok, "{action}, {holder}");
            }
        }
    }

    #[test]
    fn a_domu_may_come_only_if_no_copy_of_it_is_here() {
        let mut end = arriving();
        assert!(may(expect(&[]), &end), "again, after a lost answer");
        end.state_entry = None;
        assert!(may(expect(&[]), &end));
        end.domu_lock_holder = Some(LockHolder::running("pid 1"));
        assert!(!may(expect(&[]), &end));
        end.state_entry = Some(state_entry(MigrationState::Returning));
        assert!(may(expect(&[]), &end), "a reverse waits for it");
        end.domu_lock_holder = None;
        end.state_entry = Some(entry_naming("dom0-x", MigrationState::Arriving));
        assert!(!may(expect(&[]), &end));
        end.state_entry = None;
        end.domains = vec![copy(DomainNameKind::Plain, "--p---")];
        assert!(!may(expect(&[]), &end));
    }

    #[test]
    fn a_domu_may_not_come_with_the_disk_of_another_one() {
        let mut end = arriving();
        end.state_entry = None;
        end.replicas[0].replica.role = Role::Secondary;
        assert!(may(expect(&[r0()]), &end));
        end.replicas[0].replica.role = Role::Primary;
        assert!(!may(expect(&[r0()]), &end));
        // The same request was done before, and its answer was lost.
        end.state_entry = Some(entry_with_r0(MigrationState::Arriving));
        assert!(may(expect(&[r0()]), &end));
    }

    #[test]
    fn a_domu_that_is_on_another_host_by_the_state_file_comes_only_from_a_primary() {
        let (_, mut end) = three_replicas();
        end.replicas[0].configured = configured("r0", &["dom0-a", "dom0-c"]);
        for state in [MigrationState::Away, MigrationState::Passed] {
            for (host, primary, ok) in [
                ("dom0-a", None, true),
                ("dom0-x", None, false),
                ("dom0-x", Some(1), false),
                ("dom0-x", Some(0), true),
                ("192.0.2.1", None, true),
            ] {
                end.state_entry = Some(entry_naming(host, state));
                for (at, peer) in end.replicas[0].replica.peers.iter_mut().enumerate() {
                    peer.role = if primary == Some(at) {
                        Role::Primary
                    } else {
                        Role::Secondary
                    };
                }
                assert_eq!(may(expect(&[]), &end), ok, "{state} {host} {primary:?}");
            }
        }
        end.replicas.clear();
        assert!(may(expect(&[]), &end), "without a resource it is unknown");
    }
}
