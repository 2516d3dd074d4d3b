//! The notes for disks that have failed, or cannot be reached.

use super::ProblemWording;
use crate::core::fleet::diagnosis::problem::PeerName;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{HostName, ResourceName, join};
use crate::msg;

impl ProblemWording<'_> {
    pub(super) fn local_disk_failed(&self, name: &ResourceName, peer: &PeerName) -> Note {
        let mut advice = Advice::for_failed_disk(name, self.on.host);
        // The checks of a migration object to a failed disk of a shared resource.
        if self.on.disk(name).is_some_and(|disk| !disk.is_shared()) {
            let condition = msg!("it should run on a good disk meanwhile");
            advice.push(OwnCommand::MigrateAway(&self.domu.name).as_fix_if(condition));
        }
        let what = msg!(
            "local disk of {} failed, running on the disk of {}",
            name,
            peer
        );
        Note::new(what, advice)
    }

    pub(super) fn only_older_disk(
        &self,
        resource: &ResourceName,
        peer: &PeerName,
        is_standalone: bool,
    ) -> Note {
        Note::new(
            msg!(
                "local disk of {} failed, and {} has only older data",
                resource,
                peer
            ),
            self.advice_beside_older_disk(resource, is_standalone),
        )
    }

    pub(super) fn only_disk_disconnected(&self, name: &ResourceName, peer: &PeerName) -> Note {
        let what = msg!(
            "local disk of {} failed, and {} is not connected",
            name,
            peer
        );
        let reach = match peer.host.as_ref().and_then(|host| self.domu.on(host)) {
            Some(_) => Advice::Do(msg!(
                "Restore the connection to {}: it may have the only good disk.",
                peer
            )),
            None => Advice::bring_back(peer),
        };
        Note::new(
            what,
            [reach, Advice::rescue_failed_disk(name, self.on.host)],
        )
    }

    /// The advice for a running domU whose own disk has failed, while the peer's is Outdated.
    fn advice_beside_older_disk(&self, name: &ResourceName, is_standalone: bool) -> Vec<Advice> {
        let mut advice = Vec::new();
        if is_standalone {
            let by_hand = msg!("DRBD was disconnected by hand after the disk had failed");
            advice.push(Advice::If(by_hand, format!("drbdadm connect {name}")));
        }
        let destroy = format!("{} destroy {}", self.on.toolstack, self.domu.name);
        advice.extend([
            Advice::attach_disk(name),
            Advice::If(msg!("the newer data cannot be rescued"), destroy),
            // `status` then names the hosts with that older data.
            Advice::Then(OwnCommand::StatusOfFleet.to_string()),
        ]);
        advice
    }
}

pub(super) fn peer_disk_failed(
    resource: &ResourceName,
    peer: &PeerName,
    is_replicated: bool,
) -> Note {
    let what = if is_replicated {
        msg!("its disk on {} failed; still replicated", peer)
    } else {
        msg!("not replicated, its disk on {} failed", peer)
    };
    let Some(host) = &peer.host else {
        return what.into();
    };
    let attach = Advice::attach_disk(resource).on(host);
    let replace = Advice::replace_disk(resource).on(host);
    let rebuild = Advice::rebuild_disks(&[resource], host);
    Note::new(what, [attach, replace, rebuild])
}

pub(super) fn disk_late(name: &ResourceName, host: &HostName) -> Note {
    let what = msg!(
        "the backing device of {} on {} has not appeared since the boot",
        name,
        host
    );
    let attach = Advice::attach_disk(name).on(host);
    Note::new(what, [attach, Advice::rebuild_disks(&[name], host)])
}

pub(super) fn no_disk_left(name: &ResourceName) -> Note {
    let what = msg!("no disk of {} is left, neither here nor connected", name);
    let restore = msg!("Else shut the domU down, and restore its disk from a backup.");
    Note::new(what, [Advice::attach_disk(name), Advice::Do(restore)])
}

pub(super) fn no_disk_reached(name: &ResourceName, peers: &[PeerName]) -> Note {
    Note::new(
        msg!(
            "cannot read or write: {} has no disk on this host, and reaches no good one",
            name
        ),
        [Advice::Do(msg!(
            "Bring back a disk or its link: {}. The domU may then need a restart.",
            join(peers, ", ")
        ))],
    )
}

pub(super) fn resync_source_lost(name: &ResourceName) -> Note {
    Note::new(
        msg!("DRBD {} is Inconsistent, and reaches no good disk", name),
        [Advice::Do(msg!("Bring back the source of its resync."))],
    )
}
