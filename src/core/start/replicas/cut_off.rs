//! The proof for a start while only DRBD's link is down: each absent host answers over ssh, and
//! would outdate its replica by the rules of [`outdating`]. The claim then has it do so.

use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::outdating::{self, Age};
use crate::core::drbd::{Replica, ResourceConfig};
use crate::core::host_facts::contact::Ability;
use crate::core::snapshot::DomuSnapshot;
use crate::core::start::StartFacts;
use crate::core::start::absent::{answer_of, is_waiting_for_peer};
use crate::core::start::claim::Proof;
use crate::core::storage::own_resources_of;
use crate::core::words::advice::{Advice, Note};
use crate::core::words::names::ResourceName;
use crate::msg;

/// `objection` is why DRBD's own view gives no proof. It stands, unless another host is known to
/// have the data to start from.
pub(super) fn proof(
    facts: &StartFacts<'_>,
    replica: &Replica,
    configured: &ResourceConfig,
    objection: Note,
) -> Result<Proof, Note> {
    let name = &replica.resource;
    let mut absent = links(replica, Some(configured));
    absent.retain(|link| !link.is_secondary());
    if !facts.cause.may_outdate_peers() || !absent.iter().all(is_waiting_for_peer) {
        return Err(objection);
    }
    // A host without a disk cannot write while it reaches only outdated ones.
    absent.retain(|link| !link.is_diskless);
    let answers = Vec::from_iter(absent.iter().filter_map(|link| answer_of(facts, link)));
    if let Some(there) = answers.iter().find(|it| is_better_host(facts, it, name)) {
        let what = msg!("{} has the current data of DRBD {}", there.host, name);
        let start = Advice::start_if_wanted(facts.domu);
        return Err(Note::new(what, [start.on(&there.host)]));
    }
    if absent.is_empty() || !outdating::may_go_on_alone(replica, configured) {
        return Err(objection);
    }
    for there in answers {
        if there
            .replica(name)
            .is_some_and(|it| it.replica.has_lost_its_data())
        {
            return Err(outdating::objection_to_lost_disk(
                facts.domu,
                name,
                &there.host,
            ));
        }
    }
    let would_yield = |link: &DrbdLink<'_>| {
        let age = answer_of(facts, link).and_then(|there| age_on(facts, there, name));
        matches!(age, Some(Age::Older | Age::Equal))
    };
    if absent.iter().all(would_yield) {
        Ok(Proof::OutdatedOverSsh)
    } else {
        Err(objection)
    }
}

/// Whether the start belongs on that host, because of this resource. No other may speak against it.
fn is_better_host(facts: &StartFacts<'_>, there: &DomuSnapshot, name: &ResourceName) -> bool {
    let is_current_there = |name: &ResourceName| {
        there
            .replica(name)
            .is_some_and(|it| it.replica.may_be_newest())
            && matches!(age_on(facts, there, name), Some(Age::Equal | Age::Newer))
    };
    let is_old_here = age_on(facts, there, name) == Some(Age::Newer)
        || !facts.replica(name).is_some_and(Replica::may_be_newest);
    is_old_here
        && own_resources_of(facts.disks)
            .into_iter()
            .all(is_current_there)
}

/// The age of that host's replica. `None` if it cannot be outdated from here.
fn age_on(facts: &StartFacts<'_>, there: &DomuSnapshot, name: &ResourceName) -> Option<Age> {
    let (here, theirs) = (facts.replica(name)?, there.replica(name)?);
    let links_here = links(here, facts.resource_config(name));
    // This is the link to this host. A second one would lead to a host that nobody has asked.
    let mut unknown = theirs.links();
    unknown.retain(|it| !links_here.iter().any(|known| known.hosts == it.hosts));
    let [link_to_here] = &unknown[..] else {
        return None;
    };
    let can_be_asked = there.capabilities().supports(Ability::OutdatesByGeneration);
    if !can_be_asked || !is_waiting_for_peer(link_to_here) {
        return None;
    }
    let own = facts.answers.own_generations.get(name)?;
    let age = outdating::age(
        &theirs.replica,
        &theirs.configured,
        link_to_here.host()?,
        own,
    )?;
    // A Primary that has died before it noticed the loss has marks, and no new generation.
    let has_marks = |link: &DrbdLink<'_>| link.peer.is_some_and(|it| it.out_of_sync_kib() > 0);
    let mut to_there = links_here.iter().filter(|it| it.leads_only_to(&there.host));
    let may_have_more =
        has_marks(link_to_here) && !to_there.any(has_marks) && theirs.replica.may_be_newest();
    Some(if age == Age::Equal && may_have_more {
        Age::Newer
    } else {
        age
    })
}
