//! What is to be known about a domU as this host sees it, and what to do about it.

use crate::core::advice::Advice;
use crate::core::drbd::{Connection, Disk, Peer, Replication, Role};
use crate::core::lock_holder::HolderState;
use crate::core::message::{Message, ToMessage};
use crate::core::names::{DomuName, HostName, ResourceName, join};
use crate::core::snapshot::{CopyName, CopySeen, DomuSnapshot, ReplicaSeen};
use crate::core::status_file::{MigrationState, StatusRow};
use crate::core::xen::ShutdownReason;
use crate::msg;
use serde::{Serialize, Serializer};
use std::fmt::Display;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Note {
    pub what: Message,
    pub advice: Vec<Advice>,
    pub kind: NoteKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoteKind {
    /// As it should be. Only `--json` prints it.
    Fact,
    Problem,
    /// A problem that `xen-migrate recover` solves.
    ToRecover,
    /// The tables of two hosts have the domU as their own, so neither is its home.
    TwoHomes,
    /// DRBD is not connected to another host. The advice is for the case that this host is dead.
    CutOff,
}

impl Note {
    pub fn fact(what: Message) -> Note {
        Note {
            what,
            advice: vec![],
            kind: NoteKind::Fact,
        }
    }

    pub fn problem(what: Message, advice: impl IntoIterator<Item = Advice>) -> Note {
        Note {
            what,
            advice: advice.into_iter().collect(),
            kind: NoteKind::Problem,
        }
    }

    fn cut_off(what: Message, advice: Option<Advice>) -> Note {
        Note {
            what,
            advice: advice.into_iter().collect(),
            kind: NoteKind::CutOff,
        }
    }

    pub fn recover(what: Message, domu: &DomuName) -> Note {
        Note {
            what,
            advice: vec![Advice::recover(domu)],
            kind: NoteKind::ToRecover,
        }
    }

    pub fn map_advice(self, change: impl Fn(Advice) -> Advice) -> Note {
        Note {
            advice: self.advice.into_iter().map(change).collect(),
            ..self
        }
    }
}

/// In one line, for JSON.
impl Serialize for Note {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let advice = self.advice.iter().map(Advice::to_message);
        let parts = [self.what.clone()].into_iter().chain(advice);
        Message::join(parts, "; ").serialize(serializer)
    }
}

/// Starts a domU whose host is dead.
pub fn failover(host: impl ToMessage, domu: impl Display) -> Advice {
    let command = format!("xen-migrate failover {domu} --reason '...'");
    Advice::If(msg!("{} is dead", host), command)
}

pub fn replace_disk(name: &ResourceName) -> Advice {
    let command = format!("drbdadm create-md {name} && drbdadm attach {name}");
    Advice::If(msg!("the disk has been replaced"), command)
}

/// The domU was migrated to `host`, and now runs on no host.
pub fn stopped_on(host: &HostName, domu: &DomuName) -> (Message, Advice) {
    let command = format!("xen-migrate failover {domu} --reason 'stopped on {host}'");
    let advice = Advice::If(msg!("{} should run", domu), command);
    (msg!("stopped on {}", host), advice)
}

/// The tables of both hosts send the domU to others.
pub fn two_homes(one: &HostName, other: &HostName) -> Note {
    let what = msg!("both {} and {} list it as their own", one, other);
    let delete = msg!("Delete its line on the one that is not its home.");
    Note {
        kind: NoteKind::TwoHomes,
        ..Note::problem(what, Some(Advice::Do(delete)))
    }
}

/// All notes. `told`: problems of the whole host, which are printed elsewhere.
pub fn all(end: &DomuSnapshot, told: &[String]) -> Vec<Note> {
    let mut notes = notes(end);
    let own = end.unseen.iter().filter(|what| !told.contains(what));
    notes.extend(own.map(|what| Note::problem(Message::plain(what), None)));
    let config = end.config.as_ref();
    if let Some((path, why)) = config.and_then(|c| Some((&c.path, c.trouble.as_ref()?))) {
        notes.push(Note::problem(msg!("cannot read {}: {}", path, why), None));
    }
    notes
}

fn notes(end: &DomuSnapshot) -> Vec<Note> {
    let mut notes = Vec::new();
    if let Some(holder) = end.worker() {
        notes.push(match (holder.state, holder.pid) {
            (HolderState::Stopped, Some(pid)) => Note::problem(
                msg!("{} is suspended", holder),
                Some(Advice::Fix(format!("kill -CONT {pid}"))),
            ),
            _ if holder.was_killed_while_migrating() => {
                let what = msg!("xen-migrate was killed, and xl continues the migration");
                Note::recover(what, &end.domu)
            }
            _ => Note::fact(msg!("locked by {}", holder)),
        });
    } else {
        notes.extend(end.row.as_ref().and_then(|row| unfinished(end, row)));
        notes.extend(end.row.as_ref().and_then(|row| misplaced(end, row)));
        notes.extend(end.copies.iter().flat_map(|copy| of_copy(end, copy)));
        notes.extend(end.replicas.iter().flat_map(|seen| of_disk(end, seen)));
        let recorded = |row: &StatusRow| row.state != MigrationState::Here;
        if end.copies.is_empty() && !end.row.as_ref().is_some_and(recorded) {
            notes.extend(not_here(end));
        }
    }
    let local = end.disks.iter().filter(|disk| disk.is_local());
    notes.extend(local.map(|disk| {
        let what = msg!(
            "disk {} ({}) is not replicated by DRBD",
            disk.vdev,
            disk.target
        );
        Note::fact(what)
    }));
    notes
}

/// The state file has an unfinished migration, or cleanup is pending.
fn unfinished(end: &DomuSnapshot, row: &StatusRow) -> Option<Note> {
    let host = &row.host;
    let is_connected = |seen: &ReplicaSeen| seen.replica.is_connected();
    let plain = end.copy(CopyName::Plain);
    let is_frozen = plain.is_some_and(|copy| copy.domain.state.is_suspended());
    let mut is_possible = true;
    let what = match (row.state, end.running().is_some()) {
        (MigrationState::Leaving, true) => msg!("interrupted migration to {}", host),
        // Under this name `xl` has not handed it over.
        (MigrationState::Leaving, false) if is_frozen => msg!(
            "down, frozen (suspended) by an interrupted migration to {}",
            host
        ),
        (MigrationState::Leaving, false) if primary_host(end).as_ref() == Some(host) => {
            msg!("interrupted migration to {}, which uses its disks", host)
        }
        (MigrationState::Leaving, false) => {
            msg!("not running here: interrupted migration to {}", host)
        }
        (MigrationState::Returning | MigrationState::Arriving, true) => {
            msg!("interrupted migration from {}", host)
        }
        (MigrationState::Returning | MigrationState::Arriving, false) => {
            msg!("not running here: interrupted migration from {}", host)
        }
        _ if !row.open.is_empty() => {
            is_possible = end.replicas.iter().all(is_connected);
            let names = join(&row.open, ", ");
            msg!(
                "cleanup pending, dual-primary mode of {} is still enabled",
                names
            )
        }
        // A split brain comes first, and `recover` ends both.
        (MigrationState::Here, _) if end.replicas.iter().any(|r| r.replica.is_standalone()) => {
            return None;
        }
        (MigrationState::Here, _) => {
            is_possible = false;
            msg!("{} has not been told yet that it runs here", host)
        }
        _ => return None,
    };
    let recover = Note::recover(what, &end.domu);
    Some(match is_possible {
        true => recover,
        false => recover.map_advice(|advice| advice.once(host)),
    })
}

/// The domU is not where the state file says.
fn misplaced(end: &DomuSnapshot, row: &StatusRow) -> Option<Note> {
    let (domu, host, runs_here) = (&end.domu, &row.host, end.running().is_some());
    Some(match row.state {
        MigrationState::Away | MigrationState::Passed if runs_here => {
            let what = msg!("running here, but the state file says it is on {}", host);
            Note::recover(what, domu)
        }
        // From there it was migrated home, without this host.
        MigrationState::Passed if primary_host(end).is_some_and(|host| Some(host) == row.home) => {
            let home = row.home.as_ref().unwrap_or(host);
            let what = msg!(
                "running on {}, but the state file says it is on {}",
                home,
                host
            );
            Note::recover(what, domu)
        }
        MigrationState::Away if end.is_stopped_everywhere() => {
            let (what, advice) = stopped_on(host, domu);
            Note::problem(what, [advice])
        }
        MigrationState::Away if end.replicas.iter().any(is_cut_off) => {
            let what = msg!("DRBD is not connected to {}", host);
            Note::cut_off(what, Some(failover(host, domu)))
        }
        MigrationState::Visiting if runs_here => {
            Note::fact(msg!("its home is {}", row.home.as_ref().unwrap_or(host)))
        }
        MigrationState::Visiting if end.copies.is_empty() => {
            let what = msg!("migrated here from {}, no longer running here", host);
            Note::recover(what, domu)
        }
        _ => return None,
    })
}

/// The peer that is Primary, if it is the only one.
fn primary_host(end: &DomuSnapshot) -> Option<HostName> {
    let peers = end.replicas.iter().flat_map(|seen| &seen.replica.peers);
    let both = peers.filter(|p| p.role == Role::Primary).count() > end.replicas.len();
    let primary = end.replicas.iter().find_map(ReplicaSeen::primary_peer);
    primary.filter(|_| !both)?.parse().ok()
}

fn of_copy(end: &DomuSnapshot, copy: &CopySeen) -> Vec<Note> {
    let (domu, domain) = (&end.domu, &copy.domain);
    if copy.called != CopyName::Plain {
        let what = msg!("a migration has left a copy here: {}", domain.in_words());
        return vec![Note::recover(what, domu)];
    }
    if let Some(ShutdownReason::Crash | ShutdownReason::Watchdog) = domain.state.shutdown {
        let command = format!("{} destroy {}", end.toolstack, domain.id);
        let advice = Advice::If(msg!("its memory need not be examined"), command);
        let what = msg!("crashed, its disks are still in use");
        return vec![Note::problem(what, [advice])];
    }
    if domain.state.paused && domain.state.shutdown.is_none() && !domain.state.dying {
        // Unpausing a domU that runs elsewhere, too, would run it twice.
        let only_here = end.replicas.iter().all(ReplicaSeen::is_secondary_elsewhere);
        let advice = match only_here {
            true => {
                let command = format!("{} unpause {domu}", end.toolstack);
                Advice::If(msg!("it was not paused on purpose"), command)
            }
            false => Advice::recover(domu),
        };
        return vec![Note::problem(msg!("paused"), [advice])];
    }
    unwatched(copy).into_iter().collect()
}

/// Up to Xen 4.19 this follows a migration that failed at its end.
pub fn unwatched(copy: &CopySeen) -> Option<Note> {
    (copy.unwatched && copy.domain.state.executes()).then(|| {
        let what = msg!("its xl process has ended, so it will not restart when it reboots");
        let advice = Advice::Do(msg!("Migrate it once, or shut it down and start it again."));
        Note::problem(what, Some(advice))
    })
}

fn of_disk(end: &DomuSnapshot, seen: &ReplicaSeen) -> Vec<Note> {
    let (r, name, row) = (&seen.replica, &seen.replica.resource, end.row.as_ref());
    if !r.is_up() && end.unseen.is_empty() {
        let up = Advice::Fix(format!("drbdadm up {name}"));
        return vec![Note::problem(msg!("DRBD {} is down", name), Some(up))];
    }
    let secondary = format!("drbdadm secondary {name}");
    let migrating = end.is_in_migration();
    let mut notes = Vec::new();
    if r.role == Role::Primary && r.peer_is_primary() {
        let what = msg!("DRBD {} is Primary on both hosts without a migration", name);
        let peer = r.peers.iter().find(|p| p.role == Role::Primary);
        let host = peer.and_then(|peer| seen.name_of(peer).parse().ok());
        notes.push(match end.copies.is_empty() {
            _ if migrating => Note::recover(what, &end.domu),
            true => Note::problem(what, Some(Advice::Fix(secondary))),
            false => {
                let pause = pause_if_twice(end, host.as_ref());
                let demote = host.map(|host| Advice::Fix(secondary).on(&host));
                Note::problem(what, pause.into_iter().chain(demote))
            }
        });
    } else if r.role == Role::Primary && end.copies.is_empty() {
        // The command is safe: DRBD does not demote a disk that is in use.
        let what = msg!("DRBD {} is Primary here without a domU", name);
        notes.push(match migrating {
            true => Note::recover(what, &end.domu),
            false => Note::problem(what, Some(Advice::Fix(secondary))),
        });
    }
    if end.running().is_some() {
        notes.extend(not_replicated(seen));
        let is_pending = migrating || row.is_some_and(|row| row.open.contains(name));
        if seen.is_open() && !is_pending {
            let adjust = Advice::Fix(format!("drbdadm adjust {name}"));
            let what = msg!("dual-primary mode of {} was left enabled", name);
            notes.push(Note::problem(what, Some(adjust)));
        }
    }
    if r.is_standalone() {
        let interrupted = row.is_some_and(|row| row.state.in_flight() || row.open.contains(name));
        let what = match interrupted {
            true => msg!("DRBD is StandAlone after an interrupted migration"),
            false => msg!("DRBD is StandAlone, probably a split brain"),
        };
        let twice = may_run_twice(end).filter(|_| !interrupted);
        notes.push(twice.unwrap_or_else(|| Note::recover(what, &end.domu)));
    }
    notes
}

/// The domU runs here, and DRBD is StandAlone. So it may have been started on the other host, which
/// cannot see that it runs here.
pub fn may_run_twice(end: &DomuSnapshot) -> Option<Note> {
    end.running().filter(|_| !end.in_flight())?;
    let host = end.replicas.iter().find_map(|seen| {
        let mut peers = seen.replica.peers.iter();
        let peer = peers.find(|p| p.connection == Connection::StandAlone)?;
        Some(seen.name_of(peer))
    })?;
    let what = msg!("split brain, may be RUNNING on {} as well", host);
    let mut advice = vec![Advice::See(format!("xen-migrate where {}", end.domu))];
    advice.extend(pause_if_twice(end, host.parse().ok().as_ref()));
    advice.push(Advice::recover(&end.domu));
    Some(Note {
        what,
        advice,
        kind: NoteKind::ToRecover,
    })
}

/// The domU is on this host, and may be running on `peer` as well.
fn pause_if_twice(end: &DomuSnapshot, peer: Option<&HostName>) -> Vec<Advice> {
    let pause = format!("{} pause {}", end.toolstack, end.domu);
    let pause = Advice::If(msg!("it is running on both hosts"), pause);
    let there = peer.map(|host| pause.clone().on(host));
    [pause].into_iter().chain(there).collect()
}

/// DRBD waits for a peer. StandAlone is not included: that is a split brain.
fn is_cut_off(seen: &ReplicaSeen) -> bool {
    let r = &seen.replica;
    !r.volumes.is_empty() && !r.is_connected() && !r.is_standalone()
}

/// No domain is here, and the state file does not say where the domU is.
fn not_here(end: &DomuSnapshot) -> Option<Note> {
    let domu = &end.domu;
    let primary = end
        .replicas
        .iter()
        .any(|seen| seen.replica.peer_is_primary());
    if primary && !end.is_at_home() {
        return None;
    }
    if primary {
        let advice = Advice::If(
            msg!("{} should run at home", domu),
            format!("xen-migrate reverse {domu}"),
        );
        return Some(Note::problem(
            msg!("started on the peer, not migrated"),
            Some(advice),
        ));
    }
    let cut_off = end.replicas.iter().find(|seen| is_cut_off(seen));
    if let Some(seen) = cut_off.filter(|_| end.is_at_home()) {
        let apart = |p: &&Peer| p.connection != Connection::Connected;
        let peer = seen.replica.peers.iter().find(apart);
        let host = peer.map_or("the peer", |peer| seen.name_of(peer));
        let what = msg!("not running here, and DRBD is not connected to {}", host);
        return Some(Note::cut_off(what, Some(failover(host, domu))));
    }
    if end.is_at_home() && end.is_unknown() {
        let check = Advice::See("xen-migrate check".to_string());
        let what = msg!("no domU, config or DRBD resource here has this name");
        return Some(Note::problem(what, Some(check)));
    }
    let provable = end.config.is_some() && end.is_stopped_everywhere();
    let advice = end.start_advice().read_on(&end.host);
    provable.then(|| Note::problem(msg!("stopped"), Some(advice)))
}

/// The domU runs on a peer, and its home is not here.
pub fn standby(end: &DomuSnapshot) -> Option<Message> {
    let elsewhere = end.copies.is_empty() && end.row.is_none() && !end.is_at_home();
    let primary = end.replicas.iter().find_map(ReplicaSeen::primary_peer);
    let host = primary.filter(|_| elsewhere)?;
    Some(msg!("running on {}", host))
}

/// The domU runs here, and not every disk gets what it writes. StandAlone has a note of its own,
/// and a resync is normal.
fn not_replicated(seen: &ReplicaSeen) -> Vec<Note> {
    let (r, name) = (&seen.replica, &seen.replica.resource);
    // DRBD 9: with `disk none` in drbd.conf this host has no disk on purpose.
    let meant = |number: u32| {
        let mut volumes = seen.configured.volumes.iter();
        volumes.any(|c| c.number == number && c.disk == "none")
    };
    if r.volumes
        .iter()
        .any(|v| v.disk.is_lost() && !meant(v.number))
    {
        let whole = |p: &Peer| {
            p.connection == Connection::Connected
                && p.volumes.iter().any(|v| v.disk == Disk::UpToDate)
        };
        let attach = format!("drbdadm attach {name}");
        let attach = Advice::If(msg!("the disk is in order"), attach);
        return vec![match r.peers.iter().find(|p| whole(p)) {
            Some(peer) => {
                let host = seen.name_of(peer);
                let what = msg!(
                    "local disk of {} failed, running on the disk of {}",
                    name,
                    host
                );
                Note::problem(what, [attach, replace_disk(name)])
            }
            None => {
                let restore = msg!("Else shut the domU down, and restore its disk from a backup.");
                let what = msg!("no disk of {} is left, neither here nor connected", name);
                Note::problem(what, [attach, Advice::Do(restore)])
            }
        }];
    }
    let of = |peer: &Peer| {
        let (host, state) = (seen.name_of(peer), &peer.connection);
        let volumes = &peer.volumes;
        if *state == Connection::StandAlone
            || !volumes.is_empty() && volumes.iter().all(|v| v.client)
        {
            None
        } else if *state != Connection::Connected {
            let what = msg!("not replicated, DRBD is {} to {}", state, host);
            Some(Note::cut_off(what, None))
        } else if volumes.iter().any(|v| v.replication == Replication::Ahead) {
            // drbd.conf(5), `on-congestion pull-ahead`: DRBD copies the rest when the guest writes
            // less.
            let what = msg!(
                "replication to {} is behind (Ahead), the link is too slow",
                host
            );
            Some(Note::problem(what, None))
        } else if volumes.iter().any(|v| v.disk.is_lost() && !v.client) {
            let host_name = host.parse::<HostName>();
            let advice = host_name.map(|host| replace_disk(name).on(&host)).ok();
            Some(Note::problem(
                msg!("not replicated, its disk on {} failed", host),
                advice,
            ))
        } else {
            None
        }
    };
    let unshown = seen.configured.unshown_peers(r).into_iter();
    let unknown = unshown.filter(|peer| peer.connected).map(|peer| {
        let what = msg!(
            "not replicated to {}, which only drbd.conf knows",
            peer.called()
        );
        Note::problem(what, Some(Advice::Fix(format!("drbdadm adjust {name}"))))
    });
    r.peers.iter().filter_map(of).chain(unknown).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::ConfiguredPeer;
    use crate::core::migration::testing::replica;

    #[test]
    fn what_is_not_on_every_disk_is_a_problem() {
        type Spoil = fn(&mut ReplicaSeen);
        let cases: [(Spoil, &str); 12] = [
            (|_| (), ""),
            (
                |s| s.replica.peers[0].connection = Connection::Connecting,
                "not replicated, DRBD is Connecting to the peer",
            ),
            (
                |s| s.replica.peers[0].connection = Connection::StandAlone,
                "",
            ),
            (
                |s| s.replica.peers[0].volumes[0].replication = Replication::Ahead,
                "replication to the peer is behind (Ahead), the link is too slow",
            ),
            (
                |s| s.replica.peers[0].volumes[0].disk = Disk::Inconsistent,
                "",
            ),
            (
                |s| s.replica.peers[0].volumes[0].disk = Disk::Diskless,
                "not replicated, its disk on the peer failed",
            ),
            (
                |s| {
                    s.replica.peers[0].volumes[0].disk = Disk::Diskless;
                    s.replica.peers[0].volumes[0].client = true;
                },
                "",
            ),
            (
                |s| s.replica.volumes[0].disk = Disk::Failed,
                "local disk of r0 failed, running on the disk of the peer",
            ),
            (
                |s| {
                    s.replica.volumes[0].disk = Disk::Diskless;
                    s.replica.peers[0].connection = Connection::Connecting;
                },
                "no disk of r0 is left, neither here nor connected",
            ),
            (
                |s| {
                    s.replica.volumes[0].disk = Disk::Diskless;
                    s.configured.volumes[0].disk = "none".into();
                },
                "",
            ),
            (
                |s| {
                    s.replica.peers.clear();
                    s.configured.peers = vec![ConfiguredPeer {
                        name: Some("gamma".into()),
                        hosts: vec![],
                        connected: true,
                        ..ConfiguredPeer::default()
                    }];
                },
                "not replicated to gamma, which only drbd.conf knows",
            ),
            (
                |s| {
                    s.replica.peers[0].name = "gamma".into();
                    s.replica.peers[0].connection = Connection::Connecting;
                },
                "not replicated, DRBD is Connecting to gamma",
            ),
        ];
        for (spoil, said) in cases {
            let mut seen = replica(Role::Primary, Role::Secondary);
            seen.configured.peers.clear();
            spoil(&mut seen);
            let found = not_replicated(&seen);
            let found: Vec<String> = found.iter().map(|note| note.what.english()).collect();
            assert_eq!(found.join("; "), said);
        }
    }
}
