//! Reasons not to trust a disk that DRBD calls UpToDate. The gate refuses a start because of one,
//! unless the [`StartCause`], which is who or what asks for the start, accepts it.

use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{Replica, ResourceConfig, Role};
use crate::core::lifecycle::configs;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::standby::selection::missing_disks;
use crate::core::start::{Decision, NoStartReason, StartCause, StartFacts};
use crate::core::storage::{DiskView, MappingFault, all_resources_of, writable_disks_only_in};
use crate::core::stored::domu_list::{ConfigVersion, DomuList};
use crate::core::stored::former_replica::FormerReplica;
use crate::core::stored::guest_snapshot::{advice_to_end_rollback, half_written};
use crate::core::stored::stale_generations::OldGeneration;
use crate::core::view::{DomuView, ResourceView};
use crate::msg;
use std::collections::BTreeSet;

/// A reason not to trust a disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DiskDoubt {
    /// The mapping of a logical volume is stale, or may be. That happens on a shared resource when
    /// another host has changed the volume.
    Mapping { path: String, fault: MappingFault },
    /// The disk has a generation that was left behind, which DRBD does not show.
    OldData(OldGeneration),
    /// `disk move` has replaced the replica here. The domU may run on hosts that it does not know.
    OldCopy(FormerReplica),
    /// What would tell of such a move, or of outdated data, is unreadable, as this note says.
    MaybeOldCopy(Note),
    /// Only this host, which gives no answer, could rule out what the sentence says.
    Unanswered(HostName, Message),
    /// The domU has last run on that host, whose replica may differ from the one here.
    Unverified(ResourceName, HostName),
    /// The domU has last run on that host, and the marks towards it may be writes that were missed.
    Marked(ResourceName, HostName),
    /// DRBD has filled the empty disk of that host from here, and its records are unknown.
    FilledPeer(ResourceName, HostName),
    /// The replica of that host may differ, and no record tells on which the domU has last run.
    UnknownWriter(ResourceName, HostName),
    /// A host that keeps the domU uses a disk that belongs to no other domU of its last list.
    UnlistedDisk(HostName, ResourceName),
    /// A resource or a shared volume on which the domU last ran, and which its config here lacks.
    OtherVolume(String),
    /// That standby has a later config from this host, with other disks.
    NewerConfig(HostName),
    /// The config has a disk of another domU, as this sentence says.
    DiskOfOther(Message),
    /// This host is outside our cluster, and that one may take it for fenced, and use its disk.
    FenceMayStand(HostName),
    /// A failover has left data behind, and DRBD's data generation of the disk could not be read.
    /// So the disk may hold that old data.
    UnreadGeneration { why: Message },
    /// Another host has lost what would tell of old data, as this note says.
    LostRecord(Note),
    /// A rollback has begun to write the disk, and has not ended.
    HalfWritten(ResourceName),
    /// LVM has merged a snapshot below DRBD here, and the domU is not known to have last run here.
    Merged(ResourceName),
}

impl DiskDoubt {
    pub(crate) fn warning(&self) -> Message {
        msg!("WARNING: {}.", self.describe())
    }

    /// The refusal of a start because of this doubt.
    pub(crate) fn note(&self, domu: &DomuName) -> Note {
        let failover_if = |condition| Advice::failover_with_consent(domu, condition);
        let ping = |host: &HostName| OwnCommand::Ping(host.as_str()).as_see();
        let if_sound = failover_if(msg!("the disk here is sound"));
        let advice = match self {
            DiskDoubt::Mapping { fault, .. } if fault.is_certain() => vec![fault.advice()],
            DiskDoubt::Mapping { .. } => {
                vec![failover_if(msg!("no other host has changed the volume"))]
            }
            DiskDoubt::UnreadGeneration { .. } | DiskDoubt::Merged(_) => {
                vec![failover_if(msg!("its last writes may be lost"))]
            }
            DiskDoubt::OtherVolume(_) | DiskDoubt::DiskOfOther(_) => {
                let replace = msg!("Put a config with the right disks into /etc/xen.");
                vec![Advice::Do(replace)]
            }
            DiskDoubt::NewerConfig(_) => vec![
                configs::advice_to_compare_configs(),
                OwnCommand::CheckSyncDomu(domu).as_fix_if(msg!("the config here is right")),
            ],
            DiskDoubt::Unverified(_, writer) => {
                vec![Advice::start_if_wanted(domu).on(writer), if_sound]
            }
            DiskDoubt::Marked(..) => vec![Advice::recover(domu)],
            DiskDoubt::UnknownWriter(..) => vec![if_sound],
            DiskDoubt::FilledPeer(_, peer) => {
                vec![ping(peer), failover_if(msg!("its data is not newer"))]
            }
            DiskDoubt::FenceMayStand(peer) => vec![Advice::start_pacemaker(), ping(peer)],
            DiskDoubt::UnlistedDisk(peer, _) => vec![ping(peer)],
            DiskDoubt::Unanswered(host, _) => {
                vec![ping(host), Advice::failover_if_dead(host, domu)]
            }
            DiskDoubt::MaybeOldCopy(why) | DiskDoubt::LostRecord(why) => why.advice.clone(),
            DiskDoubt::OldCopy(record) => record.note().advice,
            DiskDoubt::HalfWritten(_) => vec![advice_to_end_rollback(domu)],
            DiskDoubt::OldData(_) => {
                vec![Advice::failover_on_old_data(domu)]
            }
        };
        Note::new(self.describe(), advice)
    }

    pub(crate) fn describe(&self) -> Message {
        match self {
            DiskDoubt::Mapping { path, fault } => fault.describe(path),
            DiskDoubt::UnreadGeneration { why } => msg!(
                "cannot tell whether its data is from before a failover: {}",
                why
            ),
            DiskDoubt::LostRecord(why) => why.what.clone(),
            DiskDoubt::OldData(old) => old.describe(),
            DiskDoubt::HalfWritten(name) => half_written(name),
            DiskDoubt::Merged(name) => msg!(
                "a merged snapshot has taken DRBD {} back in time here",
                name
            ),
            DiskDoubt::OldCopy(record) => record.note().what,
            DiskDoubt::MaybeOldCopy(why) => msg!(
                "cannot tell whether its disk here is an old copy: {}",
                why.what
            ),
            DiskDoubt::UnknownWriter(name, host) => msg!(
                "DRBD {} may differ from the replica on {}, and it is not known where it last ran: a verify is owed, or has found differences",
                name,
                host
            ),
            DiskDoubt::FilledPeer(name, host) => msg!(
                "DRBD {} was empty on {}, which has not told whether it had newer data before",
                name,
                host
            ),
            DiskDoubt::FenceMayStand(peer) => msg!(
                "this host has not joined the cluster, and {} may still count it as fenced",
                peer
            ),
            DiskDoubt::Unverified(name, host) => msg!(
                "DRBD {} may differ from the replica on {}, where it last ran: a verify is owed, or has found differences",
                name,
                host
            ),
            DiskDoubt::Marked(name, host) => msg!(
                "DRBD {} has blocks marked as out of sync with {}, where it last ran",
                name,
                host
            ),
            DiskDoubt::UnlistedDisk(host, name) => msg!(
                "{} is using DRBD {}, and may be running it on that disk",
                host,
                name
            ),
            DiskDoubt::Unanswered(host, why) => msg!("{} does not answer, and {}", host, why),
            DiskDoubt::DiskOfOther(why) => why.clone(),
            DiskDoubt::NewerConfig(host) => msg!(
                "{} has a newer config with other disks, as after a restore of this host",
                host
            ),
            DiskDoubt::OtherVolume(path) => {
                msg!("it last ran on {}, which its config here lacks", path)
            }
        }
    }

    /// `is_owed`: a host owes a verify of the resource. `last_writer` is called only if it matters.
    pub(crate) fn unverified(
        here: &ResourceView,
        is_owed: bool,
        last_writer: impl FnOnce() -> Option<HostName>,
    ) -> Vec<DiskDoubt> {
        let mut marked = here.links();
        marked.retain(|link| {
            link.peer.is_some_and(|it| {
                it.out_of_sync_kib() > 0 && (it.is_in_sync() || !link.is_connected())
            })
        });
        if !is_owed && marked.is_empty() {
            return Vec::new();
        }
        let name = here.replica.resource.clone();
        let may_differ_from = |host: &HostName| {
            here.configured.peer_on(host).is_some_and(|peer| {
                is_owed
                    || (!peer.has_no_verify_alg && marked.iter().any(|link| link.leads_to(host)))
            })
        };
        if let Some(writer) = last_writer() {
            let mut doubts = Vec::new();
            if may_differ_from(&writer) {
                doubts.push(DiskDoubt::Unverified(name.clone(), writer.clone()));
            }
            let is_to_writer = |it: &DrbdLink<'_>| it.is_connected() && it.leads_to(&writer);
            if here.configured.has_three_disks() && marked.iter().any(is_to_writer) {
                doubts.push(DiskDoubt::Marked(name, writer));
            }
            return doubts;
        }
        // The marks for an absent host are the writes that it has missed.
        let mut links = here.links();
        links.retain(|link| !link.is_diskless && (is_owed || link.is_connected()));
        let other = links
            .into_iter()
            .flat_map(|link| link.hosts)
            .find(may_differ_from);
        Vec::from_iter(other.map(|host| DiskDoubt::UnknownWriter(name, host)))
    }

    /// The doubt about a config with `resources`, if `host` has not answered. DRBD would allow the
    /// start if that host has given the domU other disks, as in a restore.
    pub(crate) fn by_list_of_silent_host<'a>(
        (host, list): (&HostName, &DomuList),
        domu: &DomuName,
        is_standby: bool,
        resources: &[ResourceName],
        mut replicas: impl Iterator<Item = (&'a Replica, Option<&'a ResourceConfig>)>,
    ) -> Option<DiskDoubt> {
        let record = list
            .current_record(domu)
            .filter(|it| is_standby || !it.is_from_home())?;
        if is_standby && let Some(name) = missing_disks(record, resources).first() {
            return Some(DiskDoubt::OtherVolume(format!("DRBD {name}")));
        }
        let (replica, _) = replicas.find(|(replica, configured)| {
            let name = &replica.resource;
            let mut links = links(replica, *configured).into_iter();
            let mut others = list.current_records().filter(|(other, _)| *other != domu);
            replica.role != Role::Primary
                && !resources.contains(name)
                && links.any(|link| link.is_primary() && link.leads_to(host))
                && !others.any(|(_, it)| it.has_any_of(&[name]))
        })?;
        Some(DiskDoubt::UnlistedDisk(
            host.clone(),
            replica.resource.clone(),
        ))
    }

    pub(crate) fn by_lost_record<'a>(
        mut others: impl Iterator<Item = &'a DomuView>,
    ) -> Option<DiskDoubt> {
        let objection = others.find_map(DomuView::objection_by_lost_record);
        objection.map(DiskDoubt::LostRecord)
    }

    /// The doubt if that standby keeps a config from this host which the `own` list does not know,
    /// and whose disks are not those of the config here.
    pub(crate) fn by_config_of_standby(
        there: &DomuView,
        own: Option<&ConfigVersion>,
        disks: &[DiskView],
    ) -> Option<DiskDoubt> {
        let kept = there.kept_config.as_ref()?;
        if own.is_some_and(|it| it.is_same_or_newer_than(&kept.version)) {
            return None;
        }
        let has_other_resources =
            BTreeSet::from_iter(&kept.resources) != BTreeSet::from_iter(all_resources_of(disks));
        // Only the copy in use there shows the volumes on a shared resource.
        let is_in_use = there
            .config
            .found()
            .is_some_and(|it| it.digest == kept.version.digest);
        let mut only_there = writable_disks_only_in(there.disks.iter().as_slice(), disks);
        (has_other_resources || (is_in_use && only_there.next().is_some()))
            .then(|| DiskDoubt::NewerConfig(there.host.clone()))
    }

    /// Whether a start for this cause goes ahead in spite of the doubt.
    fn is_accepted_by(&self, cause: StartCause) -> bool {
        // The guest has just run on this very disk.
        if cause == StartCause::ColdRollback {
            return true;
        }
        // `core::failover` asks the operator to accept the doubts of its permit.
        let is_named_in_failover = cause == StartCause::Failover;
        // The guest has just run on this data on the source, and the move has checked that the
        // config here has all of its disks.
        let is_cold_arrival = cause == StartCause::ColdArrival;
        let is_ordinary_start =
            cause.is_automatic() || matches!(cause, StartCause::Operator | StartCause::Hotplug);
        match self {
            // Not even the operator can accept a mapping that is stale for certain.
            DiskDoubt::Mapping { fault, .. } => is_named_in_failover && !fault.is_certain(),
            DiskDoubt::DiskOfOther(_) | DiskDoubt::UnlistedDisk(..) | DiskDoubt::Unanswered(..) => {
                is_named_in_failover
            }
            // Any other start has no better replica, or has just run on this one.
            DiskDoubt::Unverified(..)
            | DiskDoubt::UnknownWriter(..)
            | DiskDoubt::FilledPeer(..) => !is_ordinary_start,
            DiskDoubt::Marked(..) => {
                !is_ordinary_start && !cause.is_for_cluster() && !cause.is_failover()
            }
            DiskDoubt::FenceMayStand(_) | DiskDoubt::OldCopy(_) | DiskDoubt::HalfWritten(_) => {
                false
            }
            // A failover needs consent for it. Pacemaker may have chosen this host beside a better one.
            DiskDoubt::Merged(_) => {
                cause.is_failover() || !(is_ordinary_start || cause.is_for_cluster())
            }
            DiskDoubt::MaybeOldCopy(_) => is_cold_arrival,
            // A failover judges it like a disk that DRBD calls old.
            DiskDoubt::OldData(_) => cause.is_failover() || is_cold_arrival,
            DiskDoubt::OtherVolume(_)
            | DiskDoubt::NewerConfig(_)
            | DiskDoubt::UnreadGeneration { .. }
            | DiskDoubt::LostRecord(..) => is_named_in_failover || is_cold_arrival,
        }
    }
}

/// Leaves a domU alone whose disk here is an old copy, or half-written. No waiting and no failover
/// would help.
pub(super) fn check_disks_can_be_used(facts: &StartFacts<'_>) -> Result<(), Decision> {
    for doubt in facts.doubts {
        if matches!(doubt, DiskDoubt::OldCopy(_) | DiskDoubt::HalfWritten(_)) {
            let reason = NoStartReason::unhealthy(doubt.note(facts.domu));
            return Err(Decision::LeftAlone(reason));
        }
    }
    Ok(())
}

/// The first doubt that forbids this start.
pub(super) fn objection(facts: &StartFacts<'_>) -> Option<Note> {
    let mut doubts = facts.doubts.iter();
    let doubt = doubts.find(|doubt| !doubt.is_accepted_by(facts.cause))?;
    Some(doubt.note(facts.domu))
}
