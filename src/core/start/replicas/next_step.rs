//! What an operator can do if the gate objects to the data on this host.

use super::{ResourceFacts, check_usable};
use crate::core::drbd::Replica;
use crate::core::drbd::links::DrbdLink;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::HostName;
use crate::core::start::{StartCause, StartFacts};
use crate::core::storage::own_resources_of;
use crate::msg;

impl ResourceFacts<'_> {
    /// Completes the advice of an objection to the data here.
    pub(super) fn add_next_step(self, mut objection: Note) -> Note {
        let (domu, advice) = (self.facts.domu, &mut objection.advice);
        if self.facts.cause != StartCause::Operator || self.replica.has_late_disk {
            return objection;
        }
        if !self.replica.may_be_newest() {
            let has_failed = self.replica.volumes.iter().any(|it| it.disk.is_lost())
                && !self.configured.has_diskless_volume();
            // DRBD compares only attached disks, so a start without one needs the operator's word.
            let start = if has_failed {
                Advice::failover_with_consent(domu, msg!("the failed disk has no newer data"))
            } else {
                Advice::start_if_wanted(domu)
            };
            if let Some(host) = host_with_whole_disks(self.facts) {
                advice.insert(0, start.on(&host));
            }
        }
        if let Some((peer, _)) = self
            .replica
            .uncompared_peer_volume()
            .filter(|_| check_usable(self.replica).is_ok())
        {
            // A failover here would be refused for that other disk.
            if own_replicas(self.facts).any(|it| check_usable(it).is_err()) {
                advice.clear();
            }
            if let Some(host) = self.link_to(peer).host() {
                advice.push(Advice::attach_disk(self.name()).on(host));
                advice.push(Advice::replace_disk(self.name()).on(host));
            }
        }
        objection
    }

    /// Refuses a failover onto old data beside a connected host that has newer. The promotion would
    /// have to be forced, and give that up.
    pub(super) fn check_no_better_peer(self) -> Result<(), Note> {
        let Some(peer) = self.replica.better_peer() else {
            return Ok(());
        };
        let what = msg!(
            "DRBD {} is Outdated here, and {} has newer data",
            self.name(),
            self.link_to(peer).display_name()
        );
        let failover = OwnCommand::failover(self.facts.domu).as_fix_if(msg!("it should run"));
        let advice = match host_with_whole_disks(self.facts) {
            Some(host) => failover.on(&host),
            None => OwnCommand::StatusOfFleet.as_see(),
        };
        Err(Note::new(what, [advice]))
    }
}

fn own_replicas<'a>(facts: &StartFacts<'a>) -> impl Iterator<Item = &'a Replica> {
    let names = own_resources_of(facts.disks).into_iter();
    names.filter_map(|name| facts.replica(name))
}

/// A connected host on which all disks of the domU may be the newest.
fn host_with_whole_disks(facts: &StartFacts<'_>) -> Option<HostName> {
    let is_whole = |link: &DrbdLink<'_>| {
        let mut volumes = link.peer.into_iter().flat_map(|peer| &peer.volumes);
        link.is_connected() && volumes.all(|volume| volume.disk.may_be_newest())
    };
    let hosts_of = |replica: &Replica| {
        let mut whole = facts.links(&replica.resource);
        whole.retain(is_whole);
        Vec::from_iter(whole.iter().filter_map(DrbdLink::host).cloned())
    };
    let mut hosts = hosts_of(own_replicas(facts).next()?).into_iter();
    hosts.find(|host| own_replicas(facts).all(|replica| hosts_of(replica).contains(host)))
}
