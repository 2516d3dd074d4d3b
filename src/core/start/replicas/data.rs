//! Decides whether the data of a resource on this host is current and complete enough for a start.

use super::ResourceFacts;
use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::outdating::objection_to_uncompared_disk;
use crate::core::drbd::{Disk, PeerVolume, Replica, Replication};
use crate::core::replication::forgotten_writes::owed_resync_paths;
use crate::core::replication::mismatch::{HostReplica, ReplicaMismatch, objection_to_unseen_end};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::HostName;
use crate::core::start::claim::{self, Proof};
use crate::core::start::{StartCause, absent, shared};
use crate::msg;

impl ResourceFacts<'_> {
    /// Refuses if the data here may be old or incomplete. `proof` is why no other host uses it.
    pub(super) fn check_current(self, proof: Proof) -> Result<(), Note> {
        // In the rollback of a cold move, a failed disk is judged as UpToDate if a peer has its data.
        let mut as_judged = claim::replica_for_start(self.replica, self.facts.cause);
        // DRBD calls a disk only Consistent if an absent or failed disk may have newer data. But their
        // verdicts must show that they have none, so the disk is judged as UpToDate.
        if matches!(proof, Proof::DeclaredDeadEarlier | Proof::OutdatedOverSsh)
            || (self.facts.cause.may_outdate_peers()
                && self.replica.uncompared_peer_volume().is_some())
        {
            as_judged = absent::with_consistent_as_up_to_date(as_judged);
        }
        let replica = &as_judged;
        if let Some(objection) = (ResourceFacts { replica, ..self }).objection_to_data() {
            return Err(objection);
        }
        self.check_no_writes_missed()
    }

    /// Why the data on this host may be old or incomplete, by the disk states that DRBD shows here.
    pub(in crate::core::start) fn objection_to_data(self) -> Option<Note> {
        if self.replica.has_late_disk {
            let attach = Advice::attach_disk(self.name());
            return Some(Note::new(self.replica.describe_late_disk(), [attach]));
        }
        self.objection_to_unattached_peer_disk()
            .or_else(|| self.objection_to_local_disk())
    }

    /// The objection if the disk of a connected peer is not attached, for example because it has
    /// failed. DRBD compares only attached disks, so the one here may say UpToDate and yet be older.
    fn objection_to_unattached_peer_disk(self) -> Option<Note> {
        // In a cold move the guest has just run on this data, so there is none that is newer.
        if self.facts.cause.is_cold_move() {
            return None;
        }
        let mut open = self.replica.clone();
        open.peers.retain(|peer| {
            let link = self.link_to(peer);
            !link.has_lost_its_disk()
                || !absent::verdict(self.facts, self.name(), &link).allows_start()
        });
        let (peer, volume) = open.uncompared_peer_volume()?;
        let host = self.link_to(peer).display_name();
        let mut note =
            objection_to_uncompared_disk(self.facts.domu, self.name(), &host, &volume.disk);
        if check_usable(self.replica).is_err() {
            note.advice.clear();
        }
        Some(note)
    }

    /// The objection to the first volume here that is not UpToDate, if there is one.
    fn objection_to_local_disk(self) -> Option<Note> {
        let name = self.name();
        let mut volumes = self.replica.volumes.iter();
        let volume = volumes.find(|it| it.disk != Disk::UpToDate)?;
        let disk = &volume.disk;
        // drbd.conf gives this host no disk, so there is nothing to repair.
        if self.configured.has_diskless_volume() {
            return Some(msg!("DRBD {} has no disk here (disk none)", name).into());
        }
        if matches!(disk, Disk::Diskless | Disk::Failed) {
            let what = msg!("local disk {} is {}", name, disk);
            // If a peer is missing, the failed disk may be the only one that has what was written
            // since that peer was lost.
            let advice = if self.replica.is_connected() {
                vec![Advice::attach_disk(name), Advice::replace_disk(name)]
            } else {
                vec![Advice::Do(msg!(
                    "It may have the last writes. Rescue its data before you replace it."
                ))]
            };
            return Some(Note::new(what, advice));
        }
        let is_resync =
            |v: &PeerVolume| !matches!(v.replication, Replication::Established | Replication::Off);
        let mut peer_volumes = self.replica.peers.iter().flat_map(|p| &p.volumes);
        let what = if peer_volumes.any(|v| v.number == volume.number && is_resync(v)) {
            msg!("local disk {} is {}, resync running", name, disk)
        } else {
            msg!("local disk {} is {}", name, disk)
        };
        Some(what.into())
    }

    /// Refuses if a connected host has writes in its bitmap that did not reach the disk here.
    /// DRBD 9 can call such a disk UpToDate, so every start has to check this, even `xl create`.
    fn check_no_writes_missed(self) -> Result<(), Note> {
        // After a failed cold move there is no need: the guest has just run on this disk.
        if self.facts.cause == StartCause::ColdRollback {
            return Ok(());
        }
        let links_here = self.links();
        for there in &self.facts.answers.views {
            let Some(resource_there) = there.replica(self.name()) else {
                continue;
            };
            // The comparison needs the name that the other host's drbd.conf has for this one.
            let mut links_there = resource_there.links().into_iter();
            let link_to_here =
                links_there.find(|link| shared::leads_to_this_host(link, &links_here));
            let Some(us) = link_to_here.as_ref().and_then(DrbdLink::host) else {
                continue;
            };
            let ours = HostReplica {
                host: us,
                replica: self.replica,
                configured: self.configured,
            };
            let theirs = HostReplica::of(&there.host, resource_there);
            if let Some(mismatch) = ReplicaMismatch::between(ours, theirs)
                && mismatch.has_missed_writes_on(us)
            {
                // A third host may know the direction.
                let advice = if mismatch.is_tie() {
                    OwnCommand::StatusOfFleet.as_see()
                } else {
                    Advice::recover(self.facts.domu)
                };
                return Err(Note::new(mismatch.message(), [advice]));
            }
        }
        // `xl create` asks no host.
        let is_unseen = |host: &HostName| {
            self.facts.cause == StartCause::Hotplug
                || self.facts.answers.unanswered_hosts.contains(host)
        };
        objection_to_unseen_end(self.replica, self.configured, is_unseen).map_or(Ok(()), Err)
    }
}

/// Refuses if a volume here is Diskless, Failed or Inconsistent. Old data passes this check.
pub(in crate::core::start) fn check_usable(replica: &Replica) -> Result<(), Note> {
    if replica.owes_full_resync {
        let name = &replica.resource;
        let what = msg!(
            "DRBD {} lacks writes here, and its resync has not begun",
            name
        );
        let remove = format!("rm -f {}", owed_resync_paths(name).join(" "));
        let last_resort = Advice::If(msg!("no better disk is left"), remove);
        let advice = replica.reaches_no_usable_disk().then_some(last_resort);
        return Err(Note::new(what, advice));
    }
    let Some(volume) = replica.volumes.iter().find(|it| it.disk.is_unusable()) else {
        return Ok(());
    };
    let what = msg!(
        "DRBD resource {} has no usable disk here ({})",
        replica.resource,
        volume.disk
    );
    Err(what.into())
}
