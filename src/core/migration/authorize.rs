//! Which steps a peer may request on this host during a migration. Each is checked against what is
//! here, and not against what the peer says.

use crate::core::action::Action;
use crate::core::drbd::Role;
use crate::core::fleet::DrbdLink;
use crate::core::message::Message;
use crate::core::migration::receive_checks::may_promote;
use crate::core::migration::reconnect;
use crate::core::names::{HostName, ResourceName};
use crate::core::snapshot::{CopyName, DomuSnapshot, ResourceSnapshot};
use crate::core::status_file::{MigrationState, StateEntry};
use crate::msg;

/// Checks that the peer may ask for this action. The error says what is here instead.
pub(crate) fn permit(action: &Action, here: &DomuSnapshot, peer: &HostName) -> Result<(), Message> {
    if !matches!(action, Action::ExpectIncoming { .. }) {
        nobody_else_is_at_work(here)?;
    }
    // The entry of a migration with that peer.
    let entry = here
        .state_entry
        .as_ref()
        .filter(|entry| entry.host.same_host(peer));
    let is_coming = entry.is_some_and(|entry| entry.state.comes());
    // Whether the resource belongs to that migration: the domU has it, or the entry names it.
    let is_migrated_disk = |name: &ResourceName| {
        let mut disks = here.disks.iter();
        let is_its_own = disks.any(|disk| disk.resource.as_ref() == Some(name));
        entry.is_some_and(|entry| is_its_own || entry.open.contains(name))
    };
    let incoming = here.copy(CopyName::Incoming);
    let is_permitted = match action {
        Action::ExpectIncoming { open, .. } => may_come(here, open, peer),
        Action::AllowTwoPrimaries(name) | Action::DisconnectThirds(name) => {
            is_coming && is_migrated_disk(name)
        }
        Action::Promote(name) => match here.replica(name) {
            Some(resource) if is_coming && is_migrated_disk(name) => {
                return may_promote(resource, here.major_version);
            }
            _ => false,
        },
        Action::Demote(name) => {
            is_migrated_disk(name) && here.copies.iter().all(|copy| copy.domain.state.dying)
        }
        Action::RestoreOptions(name) | Action::Connect(name)
            if is_stranded_third_replica(here, name, peer) =>
        {
            true
        }
        Action::RestoreOptions(name) => {
            let has_two_primaries = |resource: &ResourceSnapshot| {
                is_primary(resource) && resource.replica.peer_is_primary()
            };
            is_migrated_disk(name)
                && here
                    .replica(name)
                    .is_some_and(|resource| !has_two_primaries(resource))
        }
        Action::Connect(name) => entry.is_some() && here.replica(name).is_some(),
        Action::ConnectTo(name, host) => {
            resource_with_peer(here, name, peer).is_some_and(|resource| {
                reconnect::can_keep(resource)
                    || reconnect::has_nothing_to_lose(here, resource, host)
            })
        }
        Action::TakeDataOf(name, host) => resource_with_peer(here, name, peer)
            .is_some_and(|resource| reconnect::has_nothing_to_lose(here, resource, host)),
        Action::Resync(name, _) => resource_with_peer(here, name, peer)
            .is_some_and(|resource| resource.configured.has_three_disks()),
        Action::EndReceiving => entry.is_some(),
        // If there is no incoming domain, it has been destroyed already, which is fine.
        Action::Destroy {
            called: CopyName::Incoming,
            id,
        } => entry.is_some() && (incoming.is_none() || is_waiting(here, CopyName::Incoming, *id)),
        Action::Adopt { id } => {
            let is_alone = here.copy(CopyName::Plain).is_none();
            entry.is_some() && is_alone && is_waiting(here, CopyName::Incoming, *id)
        }
        Action::Unpause { id } => entry.is_some() && is_waiting(here, CopyName::Plain, *id),
        Action::Arrived => entry.is_some() && here.copy(CopyName::Plain).is_some(),
        // The peer may end the entry of a domU that is not here. Its home has started it again
        // while this host was down, or after it was forwarded.
        Action::CancelIncoming
            if here
                .state_entry
                .as_ref()
                .is_some_and(|entry| is_guest_of(entry, peer)) =>
        {
            here.copies.is_empty()
        }
        Action::CancelIncoming => {
            entry.is_some() && incoming.is_none_or(|copy| copy.domain.state.dying)
        }
        Action::WriteStatus(_)
        | Action::ClearStatus
        | Action::Send(_)
        | Action::Resume { .. }
        | Action::Destroy { .. } => false,
    };
    if is_permitted {
        Ok(())
    } else if here.state_entry.is_none() && here.copies.is_empty() {
        Err(msg!(
            "no migration of {} from {} was announced",
            here.domu,
            peer
        ))
    } else {
        Err(msg!("not possible now: {}", situation(here)))
    }
}

/// All that may be the reason for a refusal.
fn situation(here: &DomuSnapshot) -> Message {
    let mut facts = vec![here.describe_domains()];
    let entry = here.state_entry.as_ref();
    facts.extend(entry.map(|entry| msg!("state file: {} {}", entry.state, entry.host)));
    let holders = here.busy.iter().chain(&here.receiving);
    facts.extend(holders.map(|holder| msg!("locked by {}", holder)));
    facts.extend(here.replicas.iter().map(|r| Message::plain(r.describe())));
    Message::join(facts, "; ")
}

/// The resource, if drbd.conf has it on the peer, too.
fn resource_with_peer<'a>(
    here: &'a DomuSnapshot,
    name: &ResourceName,
    peer: &HostName,
) -> Option<&'a ResourceSnapshot> {
    let resource = here.replica(name);
    resource.filter(|resource| resource.links().iter().any(|link| link.may_lead_to(peer)))
}

fn is_primary(resource: &ResourceSnapshot) -> bool {
    resource.replica.role == Role::Primary
}

/// Whether this host is a third replica that a migration has left StandAlone. DRBD passes the
/// options of a migration on to every replica. If a host of the migration boots with those of
/// drbd.conf, a replica that took no part in it is left StandAlone.
fn is_stranded_third_replica(here: &DomuSnapshot, name: &ResourceName, peer: &HostName) -> bool {
    here.copies.is_empty()
        && !here
            .state_entry
            .as_ref()
            .is_some_and(StateEntry::is_unfinished)
        && here.replica(name).is_some_and(|resource| {
            let links = resource.links();
            !is_primary(resource)
                && resource.replica.peers.len() > 1
                && links.iter().any(|link| link.is_to_partner(peer))
                && links.iter().any(DrbdLink::is_standalone)
        })
}

/// Whether this domain is paused, and is not being received any more.
fn is_waiting(here: &DomuSnapshot, called: CopyName, id: u32) -> bool {
    let mut copies = here.copies.iter();
    let copy = copies.find(|copy| copy.called == called && copy.domain.id == id);
    let state = copy.map(|copy| &copy.domain.state);
    here.receiving.is_none() && state.is_some_and(|s| s.paused && s.shutdown.is_none())
}

/// Whether a migration from that peer may begin. `open`: the resources whose options it changes
/// here.
fn may_come(here: &DomuSnapshot, open: &[ResourceName], peer: &HostName) -> bool {
    let entry = here.state_entry.as_ref();
    // A resource is already Primary if the same request was done before and its answer was lost.
    // Otherwise another domU uses it.
    let is_free = |name: &ResourceName| {
        entry.is_some_and(|entry| entry.open.contains(name))
            || !here.replica(name).is_some_and(is_primary)
    };
    let state_allows_it = match entry {
        Some(entry) if entry.state == MigrationState::Leaving => false,
        Some(entry) if entry.state.in_flight() && !entry.host.same_host(peer) => false,
        _ if is_elsewhere(here, peer) => false,
        // `reverse` on this host holds the lock while it waits for the peer.
        Some(entry) if entry.state == MigrationState::Returning => true,
        _ => here.busy.is_none(),
    };
    here.copies.is_empty() && open.iter().all(is_free) && state_allows_it
}

/// Whether the state file has the domU on another host than `peer`, and DRBD does not show that
/// `peer` is Primary. A domU that was forwarded may come from a third host. Then there are at least
/// three replicas, which only DRBD 9 has, and DRBD 9 names the Primary. If the entry has an address
/// instead of a name, or the domU has no resource here, this cannot be checked.
fn is_elsewhere(here: &DomuSnapshot, peer: &HostName) -> bool {
    let is_other = |host: &HostName| !host.same_host(peer) && !host.is_address();
    let mut links = here.replicas.iter().flat_map(ResourceSnapshot::links);
    here.went_on_to().is_some_and(is_other)
        && !here.replicas.is_empty()
        && !links.any(|link| link.is_primary() && link.is_named() && link.leads_to(peer))
}

/// Fails if another command holds the domU's lock here. A `failover` or a start may have promoted
/// disks that a peer must not demote. `reverse` and `recover` hold the lock while they wait for
/// steps that they have asked a peer to do, so they do not count.
pub(crate) fn nobody_else_is_at_work(here: &DomuSnapshot) -> Result<(), Message> {
    match here.busy.as_ref().filter(|holder| !holder.waits_for_peer()) {
        Some(holder) => Err(msg!("{} is locked here by {}", here.domu, holder)),
        None => Ok(()),
    }
}

/// Whether the domU came from that host or has its home there, and no migration is unfinished.
fn is_guest_of(entry: &StateEntry, host: &HostName) -> bool {
    let is_home = entry.home.as_ref().is_some_and(|home| home.same_host(host));
    entry.visits_from(host) || entry.state == MigrationState::Passed && is_home
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::{Connection, Fencing, Options};
    use crate::core::lock_holder::Holder;
    use crate::core::migration::testing::*;

    fn arriving() -> DomuSnapshot {
        let (_, mut there) = pair();
        there.state_entry = Some(StateEntry {
            open: vec!["r0".parse().unwrap()],
            ..state_entry(MigrationState::Arriving)
        });
        there.replicas[0].options = Some(Options {
            two_primaries: true,
            fencing: Fencing::ResourceOnly,
        });
        there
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
                host: host.parse().unwrap(),
                home,
                ..state_entry(state)
            });
            there.copies.clear();
            assert_eq!(may(Action::CancelIncoming, &there), ok, "{state} {host}");
            there.copies.push(copy(CopyName::Plain, "-b----"));
            assert!(
                !may(Action::CancelIncoming, &there) || state == MigrationState::Away,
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
            |e: &mut DomuSnapshot| e.replicas[0].replica.peers.truncate(1),
            |e: &mut DomuSnapshot| e.replicas[0].replica.peers[0].name = "dom0-x".into(),
            |e: &mut DomuSnapshot| {
                e.replicas[0].replica.peers[0].connection = Connection::Connected
            },
            |e: &mut DomuSnapshot| e.replicas[0].replica.role = Role::Primary,
            |e: &mut DomuSnapshot| e.copies.push(copy(CopyName::Plain, "-b----")),
        ] {
            let mut snapshot = stranded.clone();
            spoil(&mut snapshot);
            assert!(!actions.iter().any(|action| may(action.clone(), &snapshot)));
        }
    }

    fn may(action: Action, here: &DomuSnapshot) -> bool {
        permit(&action, here, &"dom0-a".parse().unwrap()).is_ok()
    }

    fn r0() -> ResourceName {
        "r0".parse().unwrap()
    }

    #[test]
    fn nothing_is_done_for_a_domu_that_is_not_expected_from_that_peer() {
        for spoil in [
            |e: &mut DomuSnapshot| e.state_entry = None,
            |e: &mut DomuSnapshot| e.state_entry.as_mut().unwrap().host = "dom0-x".parse().unwrap(),
        ] {
            let mut end = arriving();
            end.copies = vec![
                copy(CopyName::Incoming, "--p---"),
                copy(CopyName::Plain, "--p---"),
            ];
            spoil(&mut end);
            for action in [
                Action::AllowTwoPrimaries(r0()),
                Action::DisconnectThirds(r0()),
                Action::RestoreOptions(r0()),
                Action::Connect(r0()),
                Action::EndReceiving,
                Action::Promote(r0()),
                Action::Demote(r0()),
                Action::Destroy {
                    called: CopyName::Incoming,
                    id: 7,
                },
                Action::Adopt { id: 7 },
                Action::Unpause { id: 7 },
                Action::Arrived,
                Action::CancelIncoming,
            ] {
                assert!(!may(action.clone(), &end), "{action}");
            }
        }
    }

    #[test]
    fn a_promotion_needs_fencing_and_a_connected_primary() {
        assert!(may(Action::Promote(r0()), &arriving()));
        for spoil in [
            |e: &mut DomuSnapshot| {
                e.replicas[0].options = Some(Options {
                    two_primaries: true,
                    fencing: Fencing::DontCare,
                })
            },
            |e: &mut DomuSnapshot| e.replicas[0].options = None,
            |e: &mut DomuSnapshot| {
                e.replicas[0].replica.peers[0].connection = Connection::Connecting
            },
            |e: &mut DomuSnapshot| e.replicas[0].replica.peers[0].role = Role::Secondary,
            |e: &mut DomuSnapshot| e.state_entry.as_mut().unwrap().state = MigrationState::Visiting,
            |e: &mut DomuSnapshot| e.state_entry.as_mut().unwrap().open.clear(),
        ] {
            let mut end = arriving();
            spoil(&mut end);
            assert!(!may(Action::Promote(r0()), &end));
        }
    }

    #[test]
    fn only_a_paused_copy_that_is_not_being_received_is_changed() {
        let mut end = arriving();
        end.copies = vec![copy(CopyName::Incoming, "--p---")];
        assert!(may(Action::Adopt { id: 7 }, &end));
        assert!(may(
            Action::Destroy {
                called: CopyName::Incoming,
                id: 7
            },
            &end
        ));
        assert!(
            !may(
                Action::Destroy {
                    called: CopyName::Incoming,
                    id: 8
                },
                &end
            ),
            "another id"
        );
        assert!(
            may(
                Action::Destroy {
                    called: CopyName::Incoming,
                    id: 7
                },
                &arriving()
            ),
            "gone already"
        );
        assert!(!may(Action::Demote(r0()), &end), "it is in use");
        assert!(!may(Action::CancelIncoming, &end));
        end.receiving = Some(Holder::awake("pid 1"));
        assert!(!may(Action::Adopt { id: 7 }, &end));
        end.receiving = None;
        end.copies = vec![copy(CopyName::Incoming, "-b----")];
        assert!(
            !may(
                Action::Destroy {
                    called: CopyName::Incoming,
                    id: 7
                },
                &end
            ),
            "it executes"
        );
        end.copies = vec![
            copy(CopyName::Incoming, "--p---"),
            copy(CopyName::Plain, "-b----"),
        ];
        assert!(!may(Action::Adopt { id: 7 }, &end), "there is one already");
    }

    #[test]
    fn nothing_is_done_while_another_command_holds_the_lock() {
        let actions = || {
            [
                Action::Demote(r0()),
                Action::RestoreOptions(r0()),
                Action::Connect(r0()),
                Action::EndReceiving,
                Action::CancelIncoming,
            ]
        };
        let mut end = arriving();
        end.replicas[0].replica.role = Role::Secondary;
        for action in actions() {
            assert!(may(action.clone(), &end), "{action}");
        }
        for (holder, ok) in [
            ("xen-migrate failover web (pid 1, since x)", false),
            ("xen-drbd-auto starting web", false),
            ("a holder of unknown purpose", false),
            ("xen-migrate reverse web (pid 1, since x)", true),
            ("xen-migrate recover web", true),
        ] {
            end.busy = Some(Holder::awake(holder));
            for action in actions() {
                assert_eq!(may(action.clone(), &end), ok, "{action}, {holder}");
            }
        }
    }

    #[test]
    fn a_domu_may_come_only_if_no_copy_of_it_is_here() {
        let expect = || Action::ExpectIncoming {
            open: vec![],
            home: None,
        };
        let mut end = arriving();
        assert!(may(expect(), &end), "again, after a lost answer");
        end.state_entry = None;
        assert!(may(expect(), &end));
        end.busy = Some(Holder::awake("pid 1"));
        assert!(!may(expect(), &end));
        end.state_entry = Some(state_entry(MigrationState::Returning));
        assert!(may(expect(), &end), "a reverse waits for it");
        end.busy = None;
        end.state_entry = Some(StateEntry {
            host: "dom0-x".parse().unwrap(),
            ..state_entry(MigrationState::Arriving)
        });
        assert!(!may(expect(), &end));
        end.state_entry = None;
        end.copies = vec![copy(CopyName::Plain, "--p---")];
        assert!(!may(expect(), &end));
    }

    #[test]
    fn a_domu_may_not_come_with_the_disk_of_another_one() {
        let mut end = arriving();
        end.state_entry = None;
        let name = end.replicas[0].replica.resource.clone();
        let expect = || Action::ExpectIncoming {
            open: vec![name.clone()],
            home: None,
        };
        end.replicas[0].replica.role = Role::Secondary;
        assert!(may(expect(), &end));
        end.replicas[0].replica.role = Role::Primary;
        assert!(!may(expect(), &end));
        // The same request was done before, and its answer was lost.
        end.state_entry = Some(StateEntry {
            open: vec![name.clone()],
            ..state_entry(MigrationState::Arriving)
        });
        assert!(may(expect(), &end));
    }

    #[test]
    fn a_domu_that_is_on_another_host_by_the_state_file_comes_only_from_a_primary() {
        let expect = || Action::ExpectIncoming {
            open: vec![],
            home: None,
        };
        let (_, mut end) = three_replicas();
        for state in [MigrationState::Away, MigrationState::Passed] {
            for (host, primary, ok) in [
                ("dom0-a", None, true),
                ("dom0-x", None, false),
                ("dom0-x", Some(1), false),
                ("dom0-x", Some(0), true),
                ("192.0.2.1", None, true),
            ] {
                end.state_entry = Some(StateEntry {
                    host: host.parse().unwrap(),
                    ..state_entry(state)
                });
                for (at, peer) in end.replicas[0].replica.peers.iter_mut().enumerate() {
                    peer.role = if primary == Some(at) {
                        Role::Primary
                    } else {
                        Role::Secondary
                    };
                }
                assert_eq!(may(expect(), &end), ok, "{state} {host} {primary:?}");
            }
        }
        end.replicas.clear();
        assert!(may(expect(), &end), "without a resource it is unknown");
    }
}
