//! Decides what to advise for a resource that is StandAlone between the two ends.
//!
//! A *plain connect*, one without `--discard-my-data`, is enough if the resource was only
//! disconnected. The advice is that of the first of these cases that applies:
//!
//! 1. The disk of an end has failed, or the domU is on an end without a disk. No discard is
//!    advised.
//! 2. One end has no changes of its own. The advice is to keep the other, which loses nothing.
//! 3. Both ends may have changes. The operator has to choose the keeper.

use super::commands::{advice_to_connect, advice_to_discard_here, link_ends, other_end};
use super::{ResourceProblem, as_shared_split, inspected_ends};
use crate::core::fleet::model::{DiskOnHost, DomuOnHost, is_useless_migration_domain};
use crate::core::migration::by_hand::{advice_to_unpause_if_kept, recover_afterwards};
use crate::core::replication::connect::{
    ConnectIntent, ConnectRefusal, guard_connect_advice, may_connect,
};
use crate::core::report::advice::{Advice, Note, keep_command};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName, unique};
use crate::core::report::size::describe_kib;
use crate::core::view::{DomainNameKind, DomuView, ResourceView};
use crate::msg;

/// The problem and the advice for a resource that is StandAlone on one of the two ends. `resource`
/// is its replica on `here`. `is_known_split_brain`: a plain connect has been tried in vain.
pub(crate) fn split_between_two(
    resource: &ResourceView,
    here: &DomuView,
    there: Option<&DomuView>,
    is_known_split_brain: bool,
) -> ResourceProblem {
    let name = resource.name();
    let ends = inspected_ends(here, there);
    if let Some(shared) = as_shared_split(name, &ends) {
        return shared;
    }
    let [local_end, peer_end] = link_ends(resource, here, there);
    let split = SplitOfTwo {
        name,
        resource,
        here,
        there,
        ends,
        is_known_split_brain,
        connect_refusal: may_connect(&local_end, &peer_end, ConnectIntent::KeepBothSides).err(),
    };
    let mut advice = split.advice_to_resolve();
    // If the domU ran twice, both domains were paused and one was destroyed. `recover` says how
    // the other can go on.
    let mut domains = split.ends.iter().flat_map(|end| &end.domains);
    if domains.any(|domain| domain.domain.state.paused) {
        advice.push(recover_afterwards(&here.domu));
    }
    ResourceProblem {
        resource: name.clone(),
        note: Note::new(split.describe(), advice),
    }
}

/// What is known of a resource that is StandAlone between two hosts.
struct SplitOfTwo<'a> {
    name: &'a ResourceName,
    /// The replica on `here`.
    resource: &'a ResourceView,

    here: &'a DomuView,
    /// `None`: the other host could not be inspected.
    there: Option<&'a DomuView>,
    /// `here`, and `there` if it was inspected.
    ends: Vec<&'a DomuView>,

    /// The cleanup of a migration has tried a plain connect, and the resource is StandAlone again.
    is_known_split_brain: bool,
    /// Why a plain connect is unsafe: DRBD could overwrite one end by itself, because of an
    /// `after-sb` policy or because that end has no quorum. `None`: it is safe.
    connect_refusal: Option<ConnectRefusal>,
}

impl<'a> SplitOfTwo<'a> {
    /// Says what is wrong.
    fn describe(&self) -> Message {
        let (name, domu) = (self.name, &self.here.domu);
        let what = match self.there {
            Some(_) if self.is_known_split_brain => msg!("{} is a split brain", name),
            Some(_) => msg!("{} is disconnected, perhaps by a split brain", name),
            None if self.here.running_domain().is_none() => {
                msg!("{} is StandAlone, and its peer is unreachable", name)
            }
            None => msg!(
                "{} is StandAlone; {} may be RUNNING on its peer as well",
                name,
                domu
            ),
        };
        // The refusal is about a plain connect, which is not advised for a known split brain.
        match &self.connect_refusal {
            Some(refusal) if !self.is_known_split_brain => {
                Message::join([what, refusal.message()], "; ")
            }
            _ => what,
        }
    }

    /// The advice that gets the two ends connected, by the cases at the top of this file.
    fn advice_to_resolve(&self) -> Vec<Advice> {
        let name = self.name;
        if let Some(end) = self.ends.iter().find(|end| has_failed_disk(end, name)) {
            // The other end must not be discarded: it may be the only one that can be read.
            let rescue = Advice::rescue_failed_disk(name, &end.host);
            let stop = advice_to_stop_and_connect(&end.host);
            return [vec![rescue], self.plain_connect(), vec![stop]].concat();
        }
        let mut with_domain = self.ends.iter().filter(|end| has_live_domain(end));
        if let Some(end) = with_domain.find(|end| is_diskless_on_purpose(end, name)) {
            // The guest's data is on the other hosts, so none of them is to be discarded for it.
            let stop = advice_to_stop_and_connect(&end.host);
            return [self.plain_connect(), vec![stop]].concat();
        }
        let Some(there) = self.there else {
            return self.advice_without_other_end();
        };
        let mut choices = [(self.here, there), (there, self.here)].into_iter();
        if let Some((loser, _)) = choices.find(|(end, other)| loses_nothing(name, end, other)) {
            // Without a quorum of its own, a plain connect could overwrite the keeper.
            let refusal = self.connect_refusal.as_ref();
            let mut advice = match refusal.filter(|refusal| !refusal.is_by_policy()) {
                Some(_) => Vec::new(),
                None => self.plain_connect(),
            };
            advice.push(Advice::Do(msg!(
                "No data will be lost: {} has written nothing since the two were last equal.",
                loser.host
            )));
            advice.extend(self.advice_to_discard(&[loser]));
            return unique(advice);
        }
        unique(self.advice_to_choose(there))
    }

    /// The advice for a plain connect. If that is unsafe, the advice is to remove the `after-sb`
    /// policies, or to connect only if the end without a quorum has no changes that are needed.
    fn plain_connect(&self) -> Vec<Advice> {
        // The cleanup has tried it already.
        if self.is_known_split_brain {
            return Vec::new();
        }
        let advice = advice_to_connect(self.name, &self.ends);
        guard_connect_advice(advice, self.connect_refusal.as_ref())
    }

    /// The advice for two ends that may both have changes, so that the operator has to choose.
    fn advice_to_choose(&self, there: &'a DomuView) -> Vec<Advice> {
        let (name, here) = (self.name, self.here);
        let has_written = |end: &DomuView, other: &DomuView| {
            kib_written_alone(end, name, &other.host).is_some_and(|kib| kib > 0)
        };
        let mut advice = Vec::new();
        if has_unrelated_data(name, here, there) {
            advice.push(Advice::Do(msg!(
                "The two disks have no recent data in common."
            )));
        } else {
            // If both have written, a plain connect only finds the split brain again.
            if !has_written(here, there) || !has_written(there, here) {
                advice.extend(self.plain_connect());
            }
            advice.extend(describe_writes_of_both(name, here, there));
        }
        let (keeper, loser) = match (has_live_domain(here), has_live_domain(there)) {
            (true, false) => (here, there),
            (false, true) => (there, here),
            // Nothing speaks for one end, so each is offered.
            _ => return [advice, self.advice_to_discard(&self.ends)].concat(),
        };
        // A paused guest on the keeper can go on at once. It need not wait for the resync.
        let domain = keeper.domain_named(DomainNameKind::Plain);
        if domain.is_some_and(|domain| domain.domain.state.paused) {
            advice.push(advice_to_unpause_if_kept(keeper));
        }
        advice.extend(self.advice_to_discard(&[loser]));
        // The opposite choice is offered too, unless the loser's domain has written nothing.
        if !has_unused_migration_domain(loser) {
            advice.push(advice_to_keep_other_data(loser, keeper));
        }
        advice
    }

    /// The advice if the other end could not be inspected.
    fn advice_without_other_end(&self) -> Vec<Advice> {
        let mut advice = self.plain_connect();
        advice.push(Advice::Do(msg!(
            "If it is StandAlone again, decide whose changes to discard for good."
        )));
        advice.extend(self.advice_to_discard(&[self.here]));
        // To keep the data here, the operator needs the commands that `recover` prints there.
        if let Some(other) = self.resource.links().first().and_then(|link| link.host()) {
            let keep = msg!("{} has the data to keep", self.here.host);
            advice.push(Advice::recover(&self.here.domu).when(keep).on(other));
        }
        unique(advice)
    }

    /// The advice to discard the changes of one of the `losers`.
    fn advice_to_discard(&self, losers: &[&DomuView]) -> Vec<Advice> {
        let mut advice = Vec::new();
        for loser in losers {
            let Some(resource) = loser.replica(self.name) else {
                continue;
            };
            let keeper = other_end(&self.ends, loser);
            let [loser_end, keeper_end] = link_ends(resource, loser, keeper);
            // An `after-sb` policy can overrule the discard, and overwrite the keeper.
            if let Err(refusal) = may_connect(&loser_end, &keeper_end, ConnectIntent::GiveUpChanges)
            {
                return vec![
                    refusal.advice_to_remove_policies(),
                    recover_afterwards(&loser.domu),
                ];
            }
            match keeper {
                Some(keeper) => {
                    advice.push(Advice::keep_data_of(&keeper.host, loser.domu.as_str()))
                }
                None => advice.extend(advice_to_discard_here(resource, loser)),
            }
        }
        advice
    }
}

/// Whether the domU is running or paused on that host, under its own name.
fn has_live_domain(end: &DomuView) -> bool {
    let state = end
        .domain_named(DomainNameKind::Plain)
        .map(|domain| &domain.domain.state);
    state.is_some_and(|state| state.shutdown.is_none() && !state.dying)
}

/// Whether `end` should have a disk of the resource, and has lost it.
pub(super) fn has_failed_disk(end: &DomuView, name: &ResourceName) -> bool {
    let on = DomuOnHost::of(end);
    on.disk(name).is_some_and(DiskOnHost::has_failed)
}

/// Whether drbd.conf has `disk none` for `end` (DRBD 9).
fn is_diskless_on_purpose(end: &DomuView, name: &ResourceName) -> bool {
    let on = DomuOnHost::of(end);
    on.disk(name).is_some_and(DiskOnHost::is_diskless)
}

fn has_unrelated_data(name: &ResourceName, one: &DomuView, other: &DomuView) -> bool {
    let replicas = one.replica(name).zip(other.replica(name));
    replicas.is_some_and(|(one, other)| one.replica.is_unrelated_to(&other.replica))
}

/// Whether `end` has written nothing alone, and can get the UpToDate data of `other`. A host that has
/// the domU would lose its domain.
fn loses_nothing(name: &ResourceName, end: &DomuView, other: &DomuView) -> bool {
    let is_up_to_date = |resource: &ResourceView| resource.replica.is_up_to_date();
    end.host != other.host
        && !has_live_domain(end)
        && other.replica(name).is_some_and(is_up_to_date)
        && kib_written_alone(end, name, &other.host) == Some(0)
        && !has_unrelated_data(name, end, other)
}

/// How much each of the two hosts has written without the other, if DRBD on both tells it.
fn describe_writes_of_both(
    name: &ResourceName,
    here: &DomuView,
    there: &DomuView,
) -> Option<Advice> {
    let written = |end: &DomuView, other: &DomuView| {
        let kib = kib_written_alone(end, name, &other.host)?;
        Some(format!("{} {}", end.host, describe_kib(kib)))
    };
    let written = [written(here, there)?, written(there, here)?].join(", ");
    let text = msg!(
        "Written since the two were last equal, at most: {}",
        written
    );
    Some(Advice::Do(text))
}

/// How many KiB a host has written without `peer`.
fn kib_written_alone(end: &DomuView, name: &ResourceName, peer: &HostName) -> Option<u64> {
    end.replica(name)?.kib_written_without(peer)
}

/// Whether `end` has a domain that a migration has left behind, and that has written nothing.
fn has_unused_migration_domain(end: &DomuView) -> bool {
    let entry = end.state_entry.as_ref();
    let mut domains = end.domains.iter();
    domains
        .any(|domain| entry.is_some_and(|entry| is_useless_migration_domain(&domain.domain, entry)))
}

/// What to do instead of a discard, if the plain connect fails. `host` has no usable disk.
fn advice_to_stop_and_connect(host: &HostName) -> Advice {
    Advice::Do(msg!(
        "If it is StandAlone again, stop the domU on {}, then connect DRBD on both hosts.",
        host
    ))
}

/// The advice for keeping the data of `end`, although `keeper` has the domU. `end` may have the
/// newer data: a failover may have started the domU on a disk that had been disconnected for long.
pub(super) fn advice_to_keep_other_data(end: &DomuView, keeper: &DomuView) -> Advice {
    let (domu, other, host) = (&end.domu, &end.host, &keeper.host);
    let recover = keep_command(domu.as_str(), other);
    // A paused guest cannot shut down.
    Advice::Do(match keeper.running_domain() {
        Some(_) => msg!(
            "To keep {}'s data instead, shut {} down on {} first, then: {}",
            other,
            domu,
            host,
            recover
        ),
        None => msg!(
            "To keep {}'s data instead, destroy {} on {} first, then: {}",
            other,
            domu,
            host,
            recover
        ),
    })
}
