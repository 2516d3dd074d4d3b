//! Decides from DRBD's view of the peers whether another host may be using a resource, and words
//! the objection if so.

use super::ResourceFacts;
use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{Connection, Peer, Replica, Role};
use crate::core::inventory::unfinished_move;
use crate::core::replication::connect;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{ResourceName, join};
use crate::core::start::claim::{self, Proof};
use crate::core::start::{StartCause, StartFacts, absent};
use crate::core::view::DomuView;
use crate::msg;

impl ResourceFacts<'_> {
    /// The proof that DRBD's view of the peers gives, or why it gives none.
    pub(super) fn proof_by_peers(self) -> Result<Proof, Note> {
        let Some(proof) = claim::proof_from_drbd(self.replica, self.configured) else {
            return Err(self.objection_without_proof());
        };
        // DRBD recorded that the absent peers were Outdated when it lost them, but an admin may have
        // forced a promotion there since. So they must confirm it over ssh, as they do for Pacemaker.
        if proof == Proof::OutdatedPeers && self.facts.cause != StartCause::ClusterWithOutdatedPeers
        {
            return Err(self.objection_without_proof());
        }
        if proof == Proof::Quorum
            && let Err(why) = self.check_quorum_is_enough()
        {
            return Err(self.objection_to_peer_that_has_left().unwrap_or(why));
        }
        Ok(proof)
    }

    /// The objection if an absent peer answers that it is StandAlone.
    fn objection_to_peer_that_has_left(self) -> Option<Note> {
        for link in self.links().iter().filter(|link| !link.is_connected()) {
            if let Some(there) = absent::answer_of(self.facts, link)
                && let Some(theirs) = there.replica(self.name())
                && theirs.replica.is_standalone()
            {
                return Some(objection_to_answering_peer(there, self.name()));
            }
        }
        None
    }

    /// Refuses a start that rests on a quorum, unless the operator trusts the quorum and DRBD would
    /// promote.
    fn check_quorum_is_enough(self) -> Result<(), Note> {
        let (name, missing) = (self.name(), missing_peers(self.replica));
        let what = if !self.facts.trust_quorum {
            msg!(
                "DRBD {} has quorum without {}, which may be running it",
                name,
                missing
            )
        } else if self.replica.may_promote != Some(true) {
            // With `quorum-minimum-redundancy`, a quorum needs more than a majority of the nodes.
            msg!(
                "DRBD {} has quorum without {}, and may not promote",
                name,
                missing
            )
        } else {
            return Ok(());
        };
        // The advice is not `--trust-quorum`, because that holds for every host, and outlasts the
        // return of this one.
        let advice = Advice::failover_if_dead(missing, self.facts.domu);
        Err(Note::new(what, [advice]))
    }

    /// The objection if the peers give no proof. It names one that is not connected or not Secondary,
    /// and if possible one that does not count as dead.
    fn objection_without_proof(self) -> Note {
        let name = self.name();
        let in_the_way = self.replica.peers.iter().filter(|peer| {
            peer.connection != Connection::Connected || peer.role != Role::Secondary
        });
        let (dead, others): (Vec<&Peer>, Vec<&Peer>) = in_the_way
            .partition(|peer| absent::is_declared_dead(self.facts, name, &self.link_to(peer)));
        match others.first().or(dead.first()) {
            Some(peer) => self.objection_to_peer(peer),
            None => Note::new(msg!("DRBD {} does not show who is Primary", name), None),
        }
    }

    /// The objection to a peer that is not connected or not Secondary, and so may be running the domU.
    pub(in crate::core::start) fn objection_to_peer(self, peer: &Peer) -> Note {
        let link = self.link_to(peer);
        let (domu, name, host) = (self.facts.domu, self.name(), link.display_name());
        match &peer.connection {
            Connection::StandAlone => self.objection_to_standalone(&link),
            Connection::Connected => msg!("DRBD {} is {} on {}", name, peer.role, host).into(),
            _ if absent::is_declared_dead(self.facts, name, &link) => {
                let what = msg!(
                    "{} was called dead, but the other hosts of DRBD {} have not confirmed that it stayed away",
                    host,
                    name
                );
                // `block-drbd` cannot ask the other hosts for that confirmation, but `start` does.
                let advice = if self.facts.cause == StartCause::Hotplug {
                    OwnCommand::Start(domu).as_fix()
                } else {
                    Advice::failover_if_dead(host, domu)
                };
                Note::new(what, Some(advice))
            }
            state => {
                if let Some(there) = absent::answer_of(self.facts, &link) {
                    return objection_to_answering_peer(there, name);
                }
                // If the peer was declared dead and that no longer counts, the objection says why.
                let what = absent::declarations(self.facts, name, &link)
                    .first()
                    .and_then(|dead| dead.check_still_counts().err())
                    .unwrap_or_else(|| msg!("{} unreachable (DRBD {} {})", host, name, state));
                Note::new(what, [advice_to_fail_over(self.facts, &host)])
            }
        }
    }

    /// The objection to a peer to which DRBD does not try to connect.
    fn objection_to_standalone(self, link: &DrbdLink<'_>) -> Note {
        let name = self.name();
        let is_silent = absent::answer_of(self.facts, link).is_none();
        let failover = is_silent.then(|| advice_to_fail_over(self.facts, &link.display_name()));
        if let Some(job) = unfinished_move(self.facts.disk_jobs, name) {
            let mut note = job.note();
            note.advice.extend(failover);
            return note;
        }
        // The usual cause is a split brain. But if drbd.conf allows two Primaries,
        // there is another possible cause: a claim switches that option off for a while, and two ends
        // that differ in it refuse to connect. `drbdadm adjust` mends that, because it restores the
        // option and connects. If it is a split brain after all, DRBD reports that then.
        let may_adjust = connect::may_adjust(self.configured, Some(self.replica)).is_ok();
        let what = msg!("DRBD {} is StandAlone", name);
        if self.configured.options.two_primaries && may_adjust {
            return Note::new(what, [Advice::Fix(format!("drbdadm adjust {name}"))]);
        }
        Note::new(what, [Advice::compare_sides()].into_iter().chain(failover))
    }
}

/// The failover without `host`, unless that would find no disk to start from.
pub(in crate::core::start) fn advice_to_fail_over(facts: &StartFacts<'_>, host: &str) -> Advice {
    if facts.lacks_usable_disk() {
        return Advice::bring_back(host);
    }
    Advice::failover_if_dead(host, facts.domu)
}

/// The objection when a disconnected peer answers over ssh. It does not advise a failover at once,
/// because `failover` would refuse to declare that host dead.
fn objection_to_answering_peer(there: &DomuView, name: &ResourceName) -> Note {
    let host = &there.host;
    if there.lost_replicas.contains(name) && !there.lost_replicas.may_have_volumes() {
        let what = msg!(
            "{} is blank, and DRBD {} here may lack its last writes",
            host,
            name
        );
        let condition = msg!("its last writes may be lost");
        let failover = Advice::failover_with_consent(&there.domu, condition);
        return Note::new(what, [failover]);
    }
    let what = msg!("{} is up, but DRBD {} is not connected to it", host, name);
    let advice = match there.any_replica(name) {
        Some(resource) if resource.replica.is_standalone() => Advice::compare_sides(),
        Some(resource) if resource.replica.is_up() => {
            Advice::Do(msg!("Restore the network link between the hosts."))
        }
        _ => Advice::Do(msg!(
            "Get DRBD running on {}, or switch that host off and use failover.",
            host
        )),
    };
    Note::new(what, Some(advice))
}

/// The names of the peers that are not connected, for a message.
pub(super) fn missing_peers(replica: &Replica) -> String {
    let peers = replica.peers.iter();
    let missing = peers.filter(|p| p.connection != Connection::Connected);
    join(missing.map(Peer::display_name), ", ")
}
