//! Which of two disks DRBD overwrites (`drbd_receiver.c`, `drbd_uuid_compare` and
//! `drbd_sync_handshake`). An end is named by its position, 0 or 1.

use crate::model::drbd::JUST_CREATED;
use crate::model::sync::Comparison;
use crate::model::{Fleet, PeerLink, Replica};
use xen_drbd::core::drbd::{Disk, Role};

/// One of the two, as it was before they were compared.
pub(super) struct End<'a> {
    pub host: &'a str,
    pub peer: &'a str,
    pub replica: Replica,
    /// The target of another resync presents the generation that it is getting (`drbd_resolved_uuid`).
    pub generation: u64,
}

pub(super) type Ends<'a> = [End<'a>; 2];

/// What the generations and flags of DRBD 9 call for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Strategy {
    NoSync,
    /// That end is older.
    Target(usize),
    /// They have one generation, and a crash may have left them different. That end is the target,
    /// unless the disk states or the roles say otherwise.
    TargetAfterCrash(usize),
    /// Both have left the same generation, and their bitmaps count from there (rule `bitmap-both`).
    SplitBrain,
    /// Only their histories have a generation in common (rule `history-both`).
    OldSplitBrain,
    Unrelated,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Resync {
    pub target: usize,
    /// A person or a rule for split brains has given up the target's data.
    pub is_chosen: bool,
}

/// Why the two stay apart, or the resync if they need one.
pub(super) type Agreement = Result<Option<Resync>, &'static str>;

impl End<'_> {
    pub fn link(&self) -> &PeerLink {
        &self.replica.peers[self.peer]
    }

    pub fn is_primary(&self) -> bool {
        self.replica.role == Role::Primary
    }

    /// How good the state of its disk is; more is better.
    fn rank(&self) -> usize {
        let states = [Disk::Inconsistent, Disk::Outdated, Disk::Consistent];
        let worst = states.iter().position(|it| self.replica.disks.contains(it));
        worst.unwrap_or(states.len())
    }

    fn counts_from(&self, generation: u64) -> bool {
        self.replica.has_bitmap_since(generation) || self.replica.spare_base == generation
    }
}

/// The one of the two of which this is true, unless it is true of both.
pub(super) fn only(ends: &Ends<'_>, is: impl Fn(&End<'_>) -> bool) -> Option<usize> {
    match ends.each_ref().map(is) {
        [true, false] => Some(0),
        [false, true] => Some(1),
        _ => None,
    }
}

fn have_marks(ends: &Ends<'_>) -> bool {
    ends.iter().any(|end| end.link().out_of_sync() > 0)
        || ends[0].replica.writes != ends[1].replica.writes
}

pub(super) fn strategy(ends: &Ends<'_>) -> Strategy {
    let [first, second] = ends;
    if first.generation == second.generation {
        return strategy_within_generation(ends);
    }
    let is_older_by = |has: fn(&End<'_>, u64) -> bool| match (
        has(second, first.generation),
        has(first, second.generation),
    ) {
        (true, false) => Some(0),
        (false, true) => Some(1),
        _ => None,
    };
    let older = only(ends, |end| end.generation == JUST_CREATED)
        .or_else(|| is_older_by(|end, generation| end.counts_from(generation)))
        .or_else(|| is_older_by(|end, generation| end.replica.history.contains(&generation)));
    let mut history = first.replica.history.iter();
    match older {
        Some(older) => Strategy::Target(older),
        None if first.link().base != 0 && first.link().base == second.link().base => {
            Strategy::SplitBrain
        }
        None if history.any(|it| second.replica.history.contains(it)) => Strategy::OldSplitBrain,
        None => Strategy::Unrelated,
    }
}

/// Neither the data nor the marks in the bitmaps count.
fn strategy_within_generation(ends: &Ends<'_>) -> Strategy {
    if ends[0].generation == JUST_CREATED || ends.iter().all(|end| end.link().was_lost) {
        return Strategy::NoSync;
    }
    let has_lost_quorum = |end: &End<'_>| end.replica.has_lost_quorum;
    if let Some(source) = ends.iter().position(has_lost_quorum) {
        return Strategy::TargetAfterCrash(1 - source);
    }
    match only(ends, |end| end.link().was_lost) {
        // A crashed Primary gets the data of a peer that has stayed up.
        Some(survivor) if ends[1 - survivor].replica.crashed => {
            Strategy::TargetAfterCrash(1 - survivor)
        }
        Some(_) => Strategy::NoSync,
        // If both were off, it is the source.
        None => match ends.iter().position(|end| end.replica.crashed) {
            Some(source) => Strategy::TargetAfterCrash(1 - source),
            None => Strategy::NoSync,
        },
    }
}

/// One still has marks for the other, which got the generation in another way
/// (`drbd_uuid_detect_finished_resyncs`).
fn missed_end_of_resync(ends: &Ends<'_>) -> Option<Strategy> {
    let source = only(ends, |end| end.link().base != 0)?;
    let from = &ends[source];
    let is_missed = ends.iter().all(|it| it.replica.current == from.generation)
        && from.replica.has_gone_on_without(from.peer)
        && have_marks(ends);
    is_missed.then_some(
        if from.replica.is_up_to_date() || ends[1 - source].replica.is_inconsistent() {
            Strategy::Target(1 - source)
        } else {
            Strategy::NoSync
        },
    )
}

/// `disk_states_to_strategy`.
pub(super) fn by_disk_states(ends: &Ends<'_>, strategy: Strategy) -> Strategy {
    let worst = ends[0].rank().min(ends[1].rank());
    let worse = match strategy {
        Strategy::TargetAfterCrash(_) => only(ends, |end| end.rank() == worst),
        Strategy::NoSync => only(ends, |end| end.replica.is_inconsistent()),
        _ => None,
    };
    worse.map_or(strategy, Strategy::Target)
}

/// The target of a strategy that is no split brain (`strategy_to_repl_state`).
pub(super) fn target_of(ends: &Ends<'_>, strategy: Strategy) -> Option<usize> {
    match strategy {
        Strategy::TargetAfterCrash(_) if ends.iter().any(End::is_primary) => {
            only(ends, |end| !end.is_primary())
        }
        Strategy::Target(target) | Strategy::TargetAfterCrash(target) => Some(target),
        _ => None,
    }
}

/// The end whose changes an `after-sb` policy discards.
fn loser_by_policy(ends: &Ends<'_>) -> Option<usize> {
    let policies = &ends[0].replica.options.after_sb;
    if *policies != ends[1].replica.options.after_sb {
        return None;
    }
    let unchanged = ends
        .iter()
        .position(|end| end.link().out_of_sync() == 0)
        .filter(|_| policies[0].as_deref() == Some("discard-zero-changes"));
    let primaries = ends.iter().filter(|end| end.is_primary()).count();
    match (primaries, policies[1].as_deref()) {
        (0, _) => unchanged,
        (1, Some("consensus")) => unchanged.filter(|it| !ends[*it].is_primary()),
        (1, Some("discard-secondary")) => only(ends, |end| !end.is_primary()),
        _ => None,
    }
}

/// DRBD 9. The quorum and a discard play no part when a disk is attached to a standing connection.
pub(super) fn agreement_of_9(ends: &Ends<'_>, is_attach: bool) -> Agreement {
    let missed = missed_end_of_resync(ends).filter(|_| !is_attach);
    let strategy = by_disk_states(ends, missed.unwrap_or_else(|| strategy(ends)));
    let discarding = only(ends, |end| end.link().discard).filter(|_| !is_attach);
    let outvoted = only(ends, |end| !end.replica.has_quorum()).filter(|_| !is_attach);
    let mut resync = match strategy {
        Strategy::Unrelated => return Err("unrelated data"),
        // "Ignore Split-Brain, for now, at least one side unstable"
        Strategy::SplitBrain if !ends.iter().all(|end| end.replica.is_stable()) => return Ok(None),
        Strategy::SplitBrain => chosen(outvoted.or_else(|| loser_by_policy(ends)).or(discarding))?,
        Strategy::OldSplitBrain => chosen(discarding)?,
        _ => match target_of(ends, strategy) {
            Some(target) => automatic(target),
            None => return Ok(None),
        },
    };
    // "Resync direction reversed by --discard-my-data. Reverting to older data!"
    if let Some(target) = discarding.filter(|it| *it != resync.target)
        && !ends[resync.target].replica.is_inconsistent()
        && ends[resync.target].generation != JUST_CREATED
    {
        resync = chosen(Some(target))?;
    }
    resync.is_chosen |= discarding == Some(resync.target);
    let target = &ends[resync.target];
    if target.is_primary() && target.rank() > 1 && have_marks(ends) {
        return Err("the older end is Primary");
    }
    Ok(Some(resync))
}

pub(super) fn agreement_of_8(ends: &Ends<'_>, comparison: Comparison) -> Agreement {
    let resync = match comparison {
        // The bitmap of the one that has written has those blocks.
        Comparison::Same if ends[0].replica.data != ends[1].replica.data => {
            only(ends, |end| end.link().written == 0).map(automatic)
        }
        Comparison::Same => None,
        Comparison::FirstNewer => Some(automatic(1)),
        Comparison::SecondNewer => Some(automatic(0)),
        // "Unrelated data, aborting!" comes before all that could choose a loser.
        Comparison::SplitBrain if !ends[0].replica.is_related_to(&ends[1].replica) => {
            return Err("unrelated data");
        }
        Comparison::SplitBrain => {
            let discarding = only(ends, |end| end.link().discard);
            Some(chosen(loser_by_policy(ends).or(discarding))?)
        }
    };
    if resync.is_some_and(|it| ends[it.target].is_primary()) {
        return Err("the older end is Primary");
    }
    // One lacks blocks, after an interrupted resync or with a new disk.
    Ok(resync.or_else(|| only(ends, |end| end.rank() < 2).map(automatic)))
}

pub(super) fn automatic(target: usize) -> Resync {
    Resync {
        target,
        is_chosen: false,
    }
}

fn chosen(loser: Option<usize>) -> Result<Resync, &'static str> {
    Ok(Resync {
        target: loser.ok_or("split brain")?,
        is_chosen: true,
    })
}

impl Fleet {
    pub(super) fn ends<'a>(&self, resource: &str, a: &'a str, b: &'a str) -> Ends<'a> {
        [(a, b), (b, a)].map(|(host, peer)| {
            let replica = self.replica(host, resource).expect("a replica");
            let source = replica.sources().find(|it| *it != peer);
            let source = source.and_then(|it| self.replica(it, resource));
            End {
                host,
                peer,
                generation: source.unwrap_or(replica).current,
                replica: replica.clone(),
            }
        })
    }
}
