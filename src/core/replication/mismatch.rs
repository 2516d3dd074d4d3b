//! Connected replicas that DRBD 9 shows as being in order, although their metadata disagree.
//!
//! With three or more disks, DRBD leaves two kinds of disagreement, and ends neither by itself:
//!
//! * Different data generations, after a forced promotion or a cut between two Primaries. The disk
//!   with the older one gets every write, but after a power failure older data can overwrite it.
//! * Blocks that stay marked as out of sync: see [`OutOfSyncCause`].
//!
//! A resync of the marked blocks ends both, and needs no disconnect. This module finds such pairs
//! of disks, and decides whether the direction of that resync is known. In this file, *marks* are
//! the bits in DRBD's bitmap, and *source* and *target* are the ends of that resync. Each host has
//! its own marks for each of its peers, so the two ends need not have the same.
//!
//! [`find_mismatches`] compares each pair of [`HostReplica`]s. A [`ReplicaMismatch`] then tells how
//! serious the disagreement is, and what to advise.

use crate::core::drbd::generation::DataGeneration;
use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::outdating::{can_show_age, may_go_on_alone};
use crate::core::drbd::{Peer, Replica, ResourceConfig, Role};
use crate::core::replication::verify;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::view::ResourceView;
use crate::msg;

/// A resource as one host shows it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HostReplica<'a> {
    pub host: &'a HostName,
    pub replica: &'a Replica,
    /// The resource as that host's drbd.conf has it.
    pub configured: &'a ResourceConfig,
}

/// Why blocks are marked as out of sync between two disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OutOfSyncCause {
    /// No blocks are marked.
    None,
    /// The marks probably remain from a resync. A disk that returns begins a resync from each peer.
    /// When the first one ends, DRBD cancels the others and keeps their marks. This cause is assumed
    /// if a third disk agrees with both disks, and no online verify can have made the marks. It is
    /// no proof of equal data: the writes that a stuck disk has missed are marked in the same way.
    CancelledResync,
    /// Only one disk has marks, so it may have got writes that did not reach the other.
    MissedWrites,
    /// Both disks have marks. An online verify may have found that the blocks differ, and only a
    /// person can tell which disk is sound.
    Unexplained,
}

/// A disagreement between two connected disks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReplicaMismatch<'a> {
    /// The disk that is more likely to be right.
    pub source: HostReplica<'a>,
    pub target: HostReplica<'a>,
    pub cause: OutOfSyncCause,
    /// More than these two disks show that the target is the one to overwrite.
    is_target_behind: bool,
}

/// The disagreements between these replicas of one resource, in the order of their repair.
pub(crate) fn find_mismatches<'a>(replicas: &[HostReplica<'a>]) -> Vec<ReplicaMismatch<'a>> {
    // The caller's own host comes first, but the result has to be the same on every host.
    let mut replicas = replicas.to_vec();
    replicas.sort_by_key(|it| it.host);
    let mut found = Vec::new();
    for (n, one) in replicas.iter().enumerate() {
        for other in &replicas[n + 1..] {
            found.extend(ReplicaMismatch::between(*one, *other));
        }
    }
    // A disk that is behind a third one is no source. That shows only until it has been repaired,
    // so its other mismatches come first. Then come those with a Primary, which may end the rest.
    let directed = found.iter().filter(|it| it.is_repairable());
    let directed = directed.filter(|it| it.generations_differ() || it.is_marked_only_on_source());
    let behind = Vec::from_iter(directed.map(|it| it.target.host));
    for mismatch in &mut found {
        for (good, bad) in [
            (mismatch.source.host, mismatch.target.host),
            (mismatch.target.host, mismatch.source.host),
        ] {
            if behind.contains(&bad) && !behind.contains(&good) {
                mismatch.settle_tie(good, bad);
            }
        }
    }
    found.sort_by_key(|it| (!it.is_target_behind, !it.source.is_primary()));
    found
}

impl<'a> ReplicaMismatch<'a> {
    /// Compares two replicas. `None` if they agree, and also if a difference between them would be
    /// no surprise, as during a resync.
    pub(crate) fn between(
        one: HostReplica<'a>,
        other: HostReplica<'a>,
    ) -> Option<ReplicaMismatch<'a>> {
        if !one.is_comparable_with(other) || !other.is_comparable_with(one) {
            return None;
        }
        let cause = out_of_sync_cause(one, other);
        let (source, target) =
            if other.rank_as_source(one, cause) > one.rank_as_source(other, cause) {
                (other, one)
            } else {
                (one, other)
            };
        let mismatch = ReplicaMismatch {
            source,
            target,
            cause,
            is_target_behind: false,
        };
        if cause == OutOfSyncCause::None && !mismatch.generations_differ() {
            return None;
        }
        Some(mismatch)
    }

    pub(crate) fn resource(&self) -> &'a ResourceName {
        &self.source.replica.resource
    }

    /// Whether both generations are known, and are not the same.
    pub(crate) fn generations_differ(&self) -> bool {
        let both = self.source.generation().zip(self.target.generation());
        both.is_some_and(|(source, target)| source.current != target.current)
    }

    /// Whether the two disks have one generation, and nothing shows which of them is right. Marks on
    /// both do not, however many they are. Nor do marks that speak against the last writer.
    pub(crate) fn is_tie(&self) -> bool {
        let (source, target) = (self.source, self.target);
        let is_shown = self.generations_differ()
            || self.is_target_behind
            || source.is_primary()
            || source.is_last_writer(target)
            || self.is_cancelled_towards_target()
            || (self.is_marked_only_on_source() && !target.is_last_writer(source));
        !is_shown
    }

    /// Whether DRBD has begun to resync the target from the source, and has left these marks.
    pub(crate) fn is_cancelled_towards_target(&self) -> bool {
        self.cause != OutOfSyncCause::None && self.source.was_resync_source_of(self.target)
    }

    /// Whether it is probably only the marks of a cancelled resync, without a known direction. They
    /// hold up no domU that runs elsewhere.
    pub(crate) fn is_left_to_operator(&self) -> bool {
        self.cause == OutOfSyncCause::CancelledResync && self.is_tie()
    }

    /// For a caller that knows the disk of `good` to be right, and that of `bad` to be behind it.
    pub(crate) fn settle_tie(&mut self, good: &HostName, bad: &HostName) {
        if !self.is_tie() {
            return;
        }
        if (self.source.host, self.target.host) == (bad, good) {
            std::mem::swap(&mut self.source, &mut self.target);
        }
        self.is_target_behind = (self.source.host, self.target.host) == (good, bad);
    }

    /// Whether it is only marks, and the disk in use is known to be right. A migration needs no
    /// `recover` then, because it resyncs them itself. It cannot do that between two Primaries, so
    /// there the marks must be equally many, as a cancelled resync leaves them.
    pub(crate) fn is_left_to_migration(&self) -> bool {
        let (source, target) = (self.source, self.target);
        let are_even = source.out_of_sync_kib_with(target) == target.out_of_sync_kib_with(source);
        self.cause == OutOfSyncCause::CancelledResync
            && !self.generations_differ()
            && source.is_primary()
            && (!target.is_primary() || are_even)
    }

    /// Whether the source alone has marks, as for writes that the target has missed.
    pub(crate) fn is_marked_only_on_source(&self) -> bool {
        let (source, target) = (self.source, self.target);
        source.out_of_sync_kib_with(target) > 0 && target.out_of_sync_kib_with(source) == 0
    }

    /// Whether the disk of `host` may lack writes that the other one has.
    pub(crate) fn has_missed_writes_on(&self, host: &HostName) -> bool {
        let (source, target) = (self.source, self.target);
        if self.cause == OutOfSyncCause::MissedWrites {
            return target.host == host;
        }
        // The marks of a verify cannot be told from those of missed writes.
        let is_suspect = target.host == host || (self.is_tie() && source.host == host);
        self.cause != OutOfSyncCause::None && is_suspect && !self.generations_differ()
    }

    /// Whether a resync from the source to the target is known to overwrite nothing of value.
    pub(crate) fn is_repairable(&self) -> bool {
        let (source, target) = (self.source, self.target);
        // DRBD does not overwrite a Primary.
        if target.is_primary() {
            return false;
        }
        // After an online verify, or in a tie, the source may be the damaged disk.
        if self.cause == OutOfSyncCause::Unexplained || self.is_tie() {
            return false;
        }
        // Without both generations, nothing rules out that the target is newer.
        if source.generation().is_none() || target.generation().is_none() {
            return false;
        }
        // The source has the same generation as the target, or a later one.
        if !self.generations_differ() || source.is_newer_than(target) {
            return true;
        }
        // A Primary has the data that is in use, so it wins unless the target is known to be newer.
        if source.is_primary() && !target.is_newer_than(source) {
            return true;
        }
        self.is_either_direction_safe()
    }

    /// Whether it does not matter which of the two generations is kept.
    fn is_either_direction_safe(&self) -> bool {
        let ends = [self.source.replica, self.target.replica];
        // Without marks, the resync copies no block and only passes the generation on.
        let copies_nothing = self.cause == OutOfSyncCause::None;
        // An absent host could depend on the generation that is given up.
        let are_all_hosts_current = ends
            .iter()
            .all(|end| end.is_connected() && end.peers_are_up_to_date());
        // Each end is a peer of the other, so this covers the two ends as well.
        let is_any_host_primary = ends.iter().any(|end| end.peer_is_primary());
        copies_nothing && are_all_hosts_current && !is_any_host_primary
    }

    /// Says what is wrong.
    pub(crate) fn message(&self) -> Message {
        let (name, source, target) = (self.resource(), self.source, self.target);
        if self.cause == OutOfSyncCause::MissedWrites {
            return msg!(
                "DRBD {} on {} may have writes that {} lacks",
                name,
                source.host,
                target.host
            );
        }
        if self.generations_differ() {
            return msg!(
                "DRBD {} has different data generations on {} and {}: after a power failure, old data could overwrite new",
                name,
                source.host,
                target.host
            );
        }
        msg!(
            "{} KiB of {} are marked as out of sync between {} and {}",
            source
                .out_of_sync_kib_with(target)
                .max(target.out_of_sync_kib_with(source)),
            name,
            source.host,
            target.host
        )
    }

    /// What repairs it. `domu` is a guest on the resource.
    pub(crate) fn advice(&self, domu: &DomuName) -> Advice {
        let (source, target) = (self.source, self.target);
        if self.is_repairable() {
            Advice::recover(domu)
        } else if !target.is_primary() {
            // A resync is possible, but the operator has to confirm its direction.
            source.advice_to_overwrite(target)
        } else if source.is_primary() {
            // Both are Primary, as on a shared resource, whose repair takes several steps.
            verify::see_shared_storage()
        } else {
            Advice::Do(msg!(
                "DRBD cannot repair a Primary. Shut down what uses {} on {}, then run: {}",
                self.resource(),
                target.host,
                Advice::recover(domu).command().unwrap_or_default()
            ))
        }
    }

    /// The message with the advice. If the operator has to choose the direction of the resync, and
    /// neither disk is Primary, the opposite direction is offered too.
    pub(crate) fn note(&self, domu: &DomuName) -> Note {
        let mut note = Note::new(self.message(), [self.advice(domu)]);
        if !self.is_repairable() && !self.source.is_primary() && !self.target.is_primary() {
            note.advice
                .push(self.target.advice_to_overwrite(self.source));
            note.advice.extend(self.advice_to_copy_from_primary());
        }
        note
    }

    /// The way without a choice, if a third host is Primary. It has no marks for these blocks, so it
    /// has to copy the whole disk to both, and to one at a time so that two good disks remain.
    fn advice_to_copy_from_primary(&self) -> Vec<Advice> {
        let links = self.source.links();
        let mut primaries = links
            .iter()
            .filter(|it| it.is_primary() && it.is_up_to_date());
        let Some(primary) = primaries.find_map(DrbdLink::host) else {
            return Vec::new();
        };
        let copy_to = |end: HostReplica<'a>, seen_by: HostReplica<'a>, condition| {
            let connection = seen_by.connection_to(end);
            let operand = seen_by.configured.resource_and_host_operand(connection);
            Advice::If(condition, format!("drbdadm invalidate-remote {operand}")).on(primary)
        };
        vec![
            copy_to(self.source, self.target, msg!("you are unsure")),
            copy_to(self.target, self.source, msg!("that resync is over")),
        ]
    }
}

/// Tells from the marks on both hosts what has probably caused them.
fn out_of_sync_cause(one: HostReplica<'_>, other: HostReplica<'_>) -> OutOfSyncCause {
    let kib_on_one = one.out_of_sync_kib_with(other);
    let kib_on_other = other.out_of_sync_kib_with(one);
    if kib_on_one == 0 && kib_on_other == 0 {
        return OutOfSyncCause::None;
    }
    // An online verify marks the same blocks on both hosts. So it is not the cause if only one host
    // has marks.
    let is_one_sided = kib_on_one == 0 || kib_on_other == 0;
    let is_verify_ruled_out = is_one_sided || !one.may_have_verified(other);
    // Two disks that agree with a third one should be equal, which suggests left-over marks.
    if one.third_disk_agrees_with_both(other) && is_verify_ruled_out {
        OutOfSyncCause::CancelledResync
    } else if is_one_sided {
        OutOfSyncCause::MissedWrites
    } else {
        OutOfSyncCause::Unexplained
    }
}

impl<'a> HostReplica<'a> {
    pub(crate) fn of(host: &'a HostName, resource: &'a ResourceView) -> HostReplica<'a> {
        HostReplica {
            host,
            replica: &resource.replica,
            configured: &resource.configured,
        }
    }

    /// This host's connections to the other hosts of the resource.
    fn links(self) -> Vec<DrbdLink<'a>> {
        links(self.replica, Some(self.configured))
    }

    /// This host's connection to the other one, as the kernel shows it.
    pub(crate) fn peer(self, other: HostReplica<'_>) -> Option<&'a Peer> {
        let mut links = self.links().into_iter();
        links.find(|link| link.leads_only_to(other.host))?.peer
    }

    fn generation(self) -> Option<&'a DataGeneration> {
        self.replica.data_generation.as_ref()
    }

    pub(crate) fn is_primary(self) -> bool {
        self.replica.role == Role::Primary
    }

    /// Whether the guest has last run here, by the record of either host, and against neither.
    fn is_last_writer(self, other: HostReplica<'_>) -> bool {
        let ends = [self.replica, other.replica];
        let writers = Vec::from_iter(ends.iter().filter_map(|it| it.last_writer.as_ref()));
        !writers.is_empty()
            && writers.iter().all(|it| *it == self.host)
            && !ends.iter().any(|it| it.peer_is_primary())
    }

    fn is_newer_than(self, other: HostReplica<'_>) -> bool {
        let both = self.generation().zip(other.generation());
        both.is_some_and(|(this, that)| this.is_newer_than(that))
    }

    /// How many KiB this host has marked as out of sync with the other.
    fn out_of_sync_kib_with(self, other: HostReplica<'_>) -> u64 {
        self.peer(other).map_or(0, Peer::out_of_sync_kib)
    }

    /// Whether an online verify may have marked blocks between the two.
    fn may_have_verified(self, other: HostReplica<'_>) -> bool {
        let has_no_alg =
            |file: &ResourceConfig, host| file.peer_on(host).is_some_and(|it| it.has_no_verify_alg);
        let can_verify =
            !has_no_alg(self.configured, other.host) || !has_no_alg(other.configured, self.host);
        can_verify && !self.was_resync_source_of(other) && !other.was_resync_source_of(self)
    }

    /// Whether the marks between the two are those of a cancelled resync from this disk.
    fn was_resync_source_of(self, other: HostReplica<'_>) -> bool {
        let is_recorded_by = |target: HostReplica<'_>, source: HostReplica<'_>| {
            target
                .peer(source)
                .is_some_and(|it| target.replica.resync_sources.contains(&it.name))
        };
        is_recorded_by(other, self) && !is_recorded_by(self, other) && !other.is_last_writer(self)
    }

    /// Whether, as this host sees it, the two disks ought to be equal. The resource must have three
    /// or more disks, and DRBD must show the two as in sync. They are expected to differ during a
    /// resync, or while a Primary writes to only one of them.
    fn is_comparable_with(self, other: HostReplica<'_>) -> bool {
        self.replica.may_have_hidden_mismatch(self.configured)
            && !self.replica.is_resync_target()
            && self.peer(other).is_some_and(Peer::is_in_sync)
            && self.reaches_primaries_of(other)
    }

    /// Whether every Primary that writes to the other disk writes to this one, too: it is this host
    /// itself, or this host sees it as Primary as well.
    fn reaches_primaries_of(self, other: HostReplica<'_>) -> bool {
        let own_links = self.links();
        let mut primaries = other.links().into_iter().filter(DrbdLink::is_primary);
        primaries.all(|primary| {
            primary.leads_only_to(self.host)
                || own_links
                    .iter()
                    .any(|link| link.is_primary() && link.hosts == primary.hosts)
        })
    }

    /// Whether there is a host whose disk both of the two take for equal to their own.
    fn third_disk_agrees_with_both(self, other: HostReplica<'_>) -> bool {
        let equal_to_other = other.hosts_with_equal_disk();
        self.hosts_with_equal_disk()
            .iter()
            .any(|host| equal_to_other.contains(host))
    }

    /// The hosts whose disks are UpToDate, and for which nothing is marked here.
    fn hosts_with_equal_disk(self) -> Vec<HostName> {
        let mut hosts = Vec::new();
        for link in self.links() {
            if let Some(peer) = link.peer
                && link.is_up_to_date()
                && peer.is_in_sync()
                && peer.out_of_sync_kib() == 0
            {
                hosts.extend(link.host().cloned());
            }
        }
        hosts
    }

    /// The reasons to take this disk as the source of a resync, the strongest first. Arrays compare
    /// element by element, so the first reason that only one of two disks has decides.
    fn rank_as_source(self, other: HostReplica<'_>, cause: OutOfSyncCause) -> [bool; 6] {
        let has_more_marks = self.out_of_sync_kib_with(other) > other.out_of_sync_kib_with(self);
        [
            // It may have writes that the other lacks.
            cause == OutOfSyncCause::MissedWrites && has_more_marks,
            // Its data has continued from that of the other.
            self.is_newer_than(other),
            // Its data is in use, and cannot be overwritten.
            self.is_primary(),
            // DRBD itself has chosen it.
            self.was_resync_source_of(other),
            // Its data was the last in use.
            self.is_last_writer(other),
            // A resync copies the marked blocks, and it knows of more.
            has_more_marks,
        ]
    }

    /// The name of this host's connection to the other.
    fn connection_to(self, other: HostReplica<'a>) -> &'a str {
        self.peer(other)
            .map_or(other.host.as_str(), Peer::display_name)
    }

    /// The advice to resync the other disk from this one, on the condition that this one is sound.
    fn advice_to_overwrite(self, other: HostReplica<'a>) -> Advice {
        let command = verify::resync_command(self.configured, self.connection_to(other));
        let may_be_cancelled_resync =
            self.out_of_sync_kib_with(other) > 0 && self.third_disk_agrees_with_both(other);
        // Any disk but that of the Primary may be the one that has missed writes.
        if may_be_cancelled_resync && self.is_primary() {
            // It is enough that the operator rules out an online verify. "Them" are the marked blocks.
            let condition = msg!(
                "no verify has found them, or the disk of {} is sound",
                self.host
            );
            return Advice::If(condition, command).on(self.host);
        }
        verify::advice_if_disk_is_sound(self.host, command)
    }
}

/// The objection to a start on a standby's disk that has marks for a connected host, if that host's end
/// cannot be seen. It may have writes that this disk has missed.
pub(crate) fn objection_to_unseen_end(
    replica: &Replica,
    configured: &ResourceConfig,
    is_unseen: impl Fn(&HostName) -> bool,
) -> Option<Note> {
    let writer = replica.last_writer.as_ref();
    let has_written_last = writer.is_some_and(|it| configured.peer_on(it).is_none());
    if has_written_last || replica.role == Role::Primary || !configured.has_three_disks() {
        return None;
    }
    let mut marked = links(replica, Some(configured));
    marked.retain(|link| link.peer.is_some_and(|it| it.differing_kib() > 0));
    let host = marked
        .iter()
        .filter_map(DrbdLink::host)
        // Marks for the last writer are a doubt of the gate.
        .find(|it| is_unseen(it) && writer != Some(it))?;
    let what = msg!(
        "DRBD {} has blocks marked as out of sync with {}, whose replica cannot be seen",
        replica.resource,
        host
    );
    Some(Note::new(what, [OwnCommand::StatusOfFleet.as_see()]))
}

/// Whether `theirs` goes on alone, with writes that `ours` lacks. A replica with writes of
/// its own is in a split brain instead, which outdating it would decide.
pub(crate) fn has_gone_on_alone(theirs: HostReplica<'_>, ours: HostReplica<'_>) -> bool {
    let written_without =
        |one: HostReplica<'_>, other| one.replica.kib_written_without(one.peer(other)?);
    let is_in_use = theirs.is_primary()
        && may_go_on_alone(theirs.replica, theirs.configured)
        && theirs.replica.suspended.is_empty();
    is_in_use
        && can_show_age(ours.replica, ours.configured, theirs.host)
        && written_without(theirs, ours).is_some_and(|kib| kib > 0)
        && written_without(ours, theirs) == Some(0)
}

#[cfg(test)]
#[path = "mismatch_tests.rs"]
mod tests;
