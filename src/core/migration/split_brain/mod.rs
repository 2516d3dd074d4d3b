//! Finds the resources that are StandAlone, which may be split brains, and advises what to type.
//! The input is the views of the two hosts of a migration, or of this host alone. The result is
//! a [`ResourceProblem`] for each resource.
//!
//! The two hosts are the **ends** of the connection. A split brain is resolved by discarding the
//! changes of one end, the **loser**, which then gets the data of the other, the **keeper**.
//!
//! [`standalone_problems`] goes through the resources of a domU, and leaves the advice to these:
//!
//! * [`between_two`], for a resource that is StandAlone between the two ends.
//! * [`third_hosts`], for one that is StandAlone towards a third host (DRBD 9).
//! * [`SharedSplitBrain`], for a shared resource, where each end may have the newest data of some
//!   domUs.
//!
//! The advice to discard is `recover --keep`, which [`keep`] plans. [`commands`] spells out what is
//! still typed by hand. [`unused_primary_problem`] is about a role instead of a connection, and only
//! has the same type of result.

mod between_two;
mod commands;
pub(crate) mod keep;
mod third_hosts;

pub(crate) use self::between_two::split_between_two;
pub(super) use self::commands::{connect_command, discard_commands};
pub(crate) use self::third_hosts::{disconnected_third_problem, standalone_replica_problem};

use crate::core::drbd::{Connection, ResourceConfig};
use crate::core::replication::shared::SharedSplitBrain;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::names::{DomuName, HostName, ResourceName, unique};
use crate::core::view::{DomuView, ResourceView};
use crate::msg;

/// What is wrong with a resource, and the advice for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ResourceProblem {
    pub resource: ResourceName,
    pub note: Note,
}

impl ResourceProblem {
    /// The problem with its advice, for a person who reads it on the host `reader`.
    pub(crate) fn note_for(self, reader: &HostName) -> Note {
        let advice = self.note.advice.iter().map(|it| it.as_seen_from(reader));
        Note::new(self.note.what, advice)
    }
}

impl From<SharedSplitBrain> for ResourceProblem {
    fn from(split: SharedSplitBrain) -> ResourceProblem {
        ResourceProblem {
            note: split.note(),
            resource: split.resource,
        }
    }
}

/// The problems of the domU's resources that are StandAlone. Such a resource was disconnected by
/// hand, or has a split brain. Only connecting it tells which. `there` is `None` if the other host
/// was not inspected.
///
/// The advice takes no migration into account. The cleanup of a migration knows more, and calls
/// [`split_between_two`] itself.
pub(crate) fn standalone_problems(
    here: &DomuView,
    there: Option<&DomuView>,
) -> Vec<ResourceProblem> {
    let mut found = Vec::new();
    for resource in &here.replicas {
        found.extend(own_resource_problem(resource, here, there));
    }
    // Add the shared resources, but none twice: a resource can be the domU's own on a host whose
    // volumes are not active, and shared on the other.
    for split in shared_resource_problems(here, there) {
        if found.iter().all(|other| other.resource != split.resource) {
            found.push(split);
        }
    }
    found
}

/// The problem of a resource that this host takes for the domU's own. One between the ends comes
/// before one with a third host.
fn own_resource_problem(
    resource: &ResourceView,
    here: &DomuView,
    there: Option<&DomuView>,
) -> Option<ResourceProblem> {
    let name = resource.name();
    if let Some(shared) = as_shared_split(name, &inspected_ends(here, there)) {
        return Some(shared);
    }
    let is_known_split_brain = false;
    let between_ends = || split_between_two(resource, here, there, is_known_split_brain);
    match (there, &resource.replica.peers[..]) {
        (Some(there), _) if is_either_standalone(name, here, there) => Some(between_ends()),
        (Some(there), _) => disconnected_third_problem(name, here, there),
        // Without a second view, a single peer must be the other end.
        (None, [only_peer]) => (only_peer.connection == Connection::StandAlone).then(between_ends),
        // Nothing tells which of several peers is the other end, so all count as third hosts.
        (None, _) => standalone_replica_problem(resource, &here.host, Some(&here.domu)),
    }
}

/// The shared resources that are StandAlone on one of the two hosts.
pub(crate) fn shared_resource_problems(
    here: &DomuView,
    there: Option<&DomuView>,
) -> Vec<ResourceProblem> {
    let ends = inspected_ends(here, there);
    let replicas = ends.iter().flat_map(|end| &end.shared_replicas);
    unique(replicas.map(ResourceView::name))
        .into_iter()
        .filter_map(|name| SharedSplitBrain::of(name, &ends))
        .map(ResourceProblem::from)
        .collect()
}

/// The problem of a resource that looks like the domU's own, if it has to be treated as a shared
/// one. That is so if one of the ends knows it as shared, or has found the volumes or images of
/// guests on top of it. A discard would also lose the data of those guests.
fn as_shared_split(name: &ResourceName, ends: &[&DomuView]) -> Option<ResourceProblem> {
    let knows_guests = |end: &&DomuView| end.guests_while_disconnected.contains_key(name);
    if !ends.iter().any(knows_guests) {
        return None;
    }
    SharedSplitBrain::of(name, ends).map(ResourceProblem::from)
}

/// A resource that is Primary here although its domU is not here. No other host can start the domU
/// until it is demoted.
pub(crate) fn unused_primary_problem(
    name: &ResourceName,
    domu: &DomuName,
    file: Option<&ResourceConfig>,
) -> ResourceProblem {
    let devices = file.map(ResourceConfig::devices).unwrap_or_default();
    let what = msg!(
        "DRBD {} is Primary here, but domU {} is not here",
        name,
        domu
    );
    let see = Advice::See(format!("fuser -v {devices}"));
    let demote = Advice::If(msg!("nothing uses it"), format!("drbdadm secondary {name}"));
    ResourceProblem {
        resource: name.clone(),
        note: Note::new(what, [see, demote]),
    }
}

/// Whether the resource is StandAlone on one of the two hosts towards the other.
pub(crate) fn is_either_standalone(name: &ResourceName, here: &DomuView, there: &DomuView) -> bool {
    let mut ends = [(here, there), (there, here)].into_iter();
    ends.any(|(end, other)| {
        let resource = end.replica(name);
        resource.is_some_and(|resource| resource.is_standalone_towards(&other.host))
    })
}

/// `here`, and `there` if it was inspected.
fn inspected_ends<'a>(here: &'a DomuView, there: Option<&'a DomuView>) -> Vec<&'a DomuView> {
    [here].into_iter().chain(there).collect()
}

/// Returns the advice to be typed on `host`, which is a name as DRBD has it.
fn advice_on(host: &str, advice: Advice) -> Advice {
    match host.parse() {
        Ok(host) => advice.on(&host),
        Err(_) => Advice::Do(msg!("On {}: {}", host, advice)),
    }
}

#[cfg(test)]
mod tests;
