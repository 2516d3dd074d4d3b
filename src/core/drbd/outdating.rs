//! When a replica lets itself be marked `Outdated` by a host that DRBD has lost, and that reaches it
//! over ssh. DRBD does not promote such a replica, keeps the mark on disk, and ends it with a resync.
//!
//! The *asker* sends its data generations. The host that is asked compares them with its own, and
//! outdates all resources of the request or none.
//!
//! An older replica always yields. Of two equal ones either could, and they must never both. So a
//! host saves a *bid* before it asks for an equal one, if it is not outdated itself by then. A host
//! with a bid yields only to a host whose name comes before its own. The bid stays until DRBD is
//! connected, because its request may still arrive after the process that sent it has died.

use super::generation::DataGeneration;
use super::links::links;
use super::{Disk, Replica, ResourceConfig, Role};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::msg;
use std::collections::{BTreeMap, BTreeSet};

/// The request to outdate replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutdateRequest {
    /// The asker's generation of each resource.
    pub generations: BTreeMap<ResourceName, DataGeneration>,
    pub kind: OutdateKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::Display, strum::EnumString)]
#[strum(serialize_all = "lowercase")]
pub enum OutdateKind {
    /// Only an older replica yields.
    Older,
    /// The asker has saved its bid, so an equal replica yields too.
    Bid,
    /// The asker's start has failed, and the replica that has yielded lacks no write.
    Unwritten,
}

/// The data of a replica, compared with the asker's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Age {
    Older,
    Equal,
    Newer,
}

/// Whether a start or a guest may go on with this replica, once those of the absent hosts are outdated.
pub(crate) fn may_go_on_alone(replica: &Replica, configured: &ResourceConfig) -> bool {
    replica.may_be_newest() && !configured.lacks_quorum(replica)
}

/// Whether the replica is not in use, has its disks, and is not connected to the asker.
pub(crate) fn can_show_age(
    replica: &Replica,
    configured: &ResourceConfig,
    asker: &HostName,
) -> bool {
    let mut links = links(replica, Some(configured)).into_iter();
    links.any(|it| it.leads_only_to(asker) && !it.is_connected() && !it.is_diskless)
        && replica.role == Role::Secondary
        && !replica.peer_is_primary()
        && configured.is_all_in_kernel(replica)
        && replica.volumes.iter().all(|it| it.disk.is_attached())
}

/// DRBD cannot compare its data with a `disk` of `host` that is not attached, so only the operator
/// can tell which is newer.
pub(crate) fn objection_to_uncompared_disk(
    domu: &DomuName,
    name: &ResourceName,
    host: &str,
    disk: &Disk,
) -> Note {
    let what = msg!(
        "disk {} on {} is {}, its data may be newer",
        name,
        host,
        disk
    );
    let failover = Advice::failover_with_consent(domu, msg!("its data is not newer"));
    Note::new(what, [failover])
}

/// A host that has lost its disk cannot show its age.
pub(crate) fn objection_to_lost_disk(
    domu: &DomuName,
    name: &ResourceName,
    host: &HostName,
) -> Note {
    let mut note = objection_to_uncompared_disk(domu, name, host.as_str(), &Disk::Diskless);
    let repair = Advice::Do(msg!("Restore the network link between the hosts."));
    note.advice.push(repair);
    note
}

/// `None` unless it [`can_show_age`], or if both have gone on alone. It needs its `data_generation`.
pub(crate) fn age(
    replica: &Replica,
    configured: &ResourceConfig,
    asker: &HostName,
    of_asker: &DataGeneration,
) -> Option<Age> {
    if !can_show_age(replica, configured, asker) {
        return None;
    }
    let links = links(replica, Some(configured));
    let link = links.iter().find(|link| link.leads_only_to(asker))?;
    // Its UUIDs may be those of a resync or of new metadata, and it has no data to lose.
    if replica
        .volumes
        .iter()
        .all(|it| it.disk == Disk::Inconsistent)
    {
        return Some(Age::Older);
    }
    let own = replica.data_generation.as_ref()?;
    if of_asker.is_newer_than(own) {
        return Some(Age::Older);
    }
    if own.current != of_asker.current {
        return own.is_newer_than(of_asker).then_some(Age::Newer);
    }
    // DRBD's handler may have outdated the asker before any write has begun a generation here.
    Some(if link.is_outdated() && replica.may_be_newest() {
        Age::Newer
    } else {
        Age::Equal
    })
}

/// Whether a volume of the replica still has to be outdated.
pub(crate) fn needs_outdating(replica: &Replica) -> bool {
    replica.volumes.iter().any(|it| it.disk.may_be_newest())
}

impl OutdateRequest {
    /// The resources that `host` has to outdate, or why it refuses. `replicas` and `configured` are
    /// what it shows, and `has_own_bid` whether it has a bid for one of the resources.
    pub fn resources_to_outdate<'a>(
        &self,
        (host, asker): (&HostName, &HostName),
        replicas: &[Replica],
        configured: &'a [ResourceConfig],
        has_own_bid: bool,
    ) -> Result<Vec<&'a ResourceConfig>, Message> {
        let mut to_outdate = Vec::new();
        let mut keeps_its_bid = has_own_bid;
        for (name, of_asker) in &self.generations {
            let refusal = || msg!("DRBD {} may be in use there, or have newer data", name);
            let replica = replicas.iter().find(|it| it.resource == *name);
            let file = configured.iter().find(|it| it.resource == *name);
            let (replica, file) = replica.zip(file).ok_or_else(refusal)?;
            let age = age(replica, file, asker, of_asker);
            match age {
                Some(Age::Older) => {}
                Some(Age::Equal) if self.kind == OutdateKind::Bid || !needs_outdating(replica) => {}
                _ => return Err(refusal()),
            }
            if needs_outdating(replica) {
                to_outdate.push(file);
            }
            // Both hosts must see the same order, so the asker's name is that of drbd.conf, and
            // the order is that of the bytes, as in every release.
            let mut links = links(replica, Some(file)).into_iter();
            let comes_first = links.any(|it| {
                it.leads_only_to(asker) && it.host().is_some_and(|it| host.as_str() < it.as_str())
            });
            keeps_its_bid &= comes_first && age == Some(Age::Equal) && replica.may_be_newest();
        }
        if keeps_its_bid {
            return Err(msg!("a start has begun there, and goes first"));
        }
        Ok(to_outdate)
    }

    /// The kind, and `RESOURCE/CURRENT,…/BITMAP,…` for each resource.
    pub(crate) fn to_words(&self) -> Vec<String> {
        let mut words = vec![self.kind.to_string()];
        for (name, generation) in &self.generations {
            let current = join(&generation.current, ",");
            let bitmap = join(&generation.bitmap_uuids, ",");
            words.push(format!("{name}/{current}/{bitmap}"));
        }
        words
    }

    pub(crate) fn from_words(kind: &str, words: &[&str]) -> Option<OutdateRequest> {
        let uuids = |list: &str| -> Option<BTreeSet<u64>> {
            list.split_terminator(',')
                .map(|it| it.parse().ok())
                .collect()
        };
        let mut generations = BTreeMap::new();
        for word in words {
            let [name, current, bitmap] = word.split('/').collect::<Vec<_>>()[..] else {
                return None;
            };
            let generation = DataGeneration {
                current: uuids(current).filter(|all| !all.is_empty())?,
                bitmap_uuids: uuids(bitmap)?,
            };
            generations.insert(name.parse().ok()?, generation);
        }
        let kind = kind.parse().ok()?;
        Some(OutdateRequest { generations, kind })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::{Connection, testing};

    #[test]
    fn a_replica_that_has_outdated_the_asker_does_not_yield_to_its_bid() {
        let request = OutdateRequest::from_words("bid", &["r0/8/"]).unwrap();
        let hosts = (&"beta".parse().unwrap(), &"alpha".parse().unwrap());
        let configured = [testing::configured("r0", &["alpha"])];
        let mut replicas = [testing::healthy("r0", "alpha")];
        replicas[0].data_generation = request.generations.values().next().cloned();
        replicas[0].peers[0].connection = Connection::Connecting;
        for (disk, yields) in [(Disk::Consistent, true), (Disk::Outdated, false)] {
            replicas[0].peers[0].volumes[0].disk = disk;
            let answer = request.resources_to_outdate(hosts, &replicas, &configured, false);
            assert_eq!(answer.is_ok(), yields);
        }
    }
}
