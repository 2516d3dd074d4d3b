//! Finds a split brain of a shared resource, and tells the operator about it.
//!
//! A shared resource has the disks of many domUs. So after a split brain each host, or **side**,
//! may have the newest data of some of them, and no side can simply be discarded.

use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{Replica, ResourceConfig};
use crate::core::replication::connect;
use crate::core::replication::write_reach::WriteReach;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::core::snapshot::DomuSnapshot;
use crate::msg;
use std::collections::BTreeMap;

/// A shared resource that is StandAlone, or has guests on both sides of a lost link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedSplitBrain {
    pub resource: ResourceName,
    sides: BTreeMap<HostName, SplitBrainSide>,
}

/// One host of a split brain on a shared resource.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct SplitBrainSide {
    /// The domUs that run there on the resource. `None`: that host has not reported them.
    guests: Option<Vec<DomuName>>,
    /// How to connect it. A side has this advice exactly if it is StandAlone.
    reconnect: Option<Advice>,
    /// The hosts that get its writes. `None`: that host has not reported them.
    write_reach: Option<WriteReach>,
}

impl SharedSplitBrain {
    /// The split brain of a resource as these hosts show it, if it has one.
    pub(crate) fn of(name: &ResourceName, snapshots: &[&DomuSnapshot]) -> Option<SharedSplitBrain> {
        let mut split = SharedSplitBrain::new(name);
        for snapshot in snapshots {
            // A host that does not know the resource as shared lists it among the domU's own.
            if let Some(resource) = snapshot.shared_replica(name).or(snapshot.replica(name)) {
                let guests = snapshot.guests_while_disconnected.get(name);
                let (replica, file) = (&resource.replica, Some(&resource.configured));
                split.add_host(&snapshot.host, replica, file, guests.map(Vec::as_slice));
            }
        }
        split.into_split_brain()
    }

    /// Begins without sides. Call [`Self::add_host`] for each host, and then
    /// [`Self::into_split_brain`] to learn whether there is a split brain at all.
    pub(crate) fn new(resource: &ResourceName) -> SharedSplitBrain {
        SharedSplitBrain {
            resource: resource.clone(),
            sides: BTreeMap::new(),
        }
    }

    /// Adds the side of a host that has reported. Each host with a disk to which it is not
    /// connected becomes a side too, of which nothing is known until it is added itself. `file` is
    /// the resource in the host's drbd.conf.
    pub(crate) fn add_host(
        &mut self,
        host: &HostName,
        replica: &Replica,
        file: Option<&ResourceConfig>,
        guests: Option<&[DomuName]>,
    ) {
        let links = &links(replica, file);
        let side = self.sides.entry(host.clone()).or_default();
        side.guests = guests.map(<[DomuName]>::to_vec);
        side.write_reach = Some(WriteReach::of(host, links));
        if replica.is_standalone() {
            let standalone = links.iter().filter(|link| link.is_standalone());
            let command = connect::commands_for_links(&replica.resource, file, standalone);
            let by_hand = Advice::If(msg!("it was only disconnected by hand"), command);
            // If it is not safe to connect, other advice takes the place of that command.
            side.reconnect =
                Some(connect::guard_adjust_advice(by_hand, file, Some(replica)).on(host));
        }
        let disconnected = links
            .iter()
            .filter(|link| !link.is_connected() && !link.is_diskless);
        for host in disconnected.filter_map(DrbdLink::host) {
            self.sides.entry(host.clone()).or_default();
        }
    }

    /// Returns the split brain. `None`: no side is StandAlone and their data has not diverged, so
    /// DRBD can be expected to reconnect by itself.
    pub(crate) fn into_split_brain(self) -> Option<SharedSplitBrain> {
        (self.is_standalone() || self.has_diverged()).then_some(self)
    }

    fn is_standalone(&self) -> bool {
        self.sides.values().any(|side| side.reconnect.is_some())
    }

    /// Whether two sides with guests each have data that the other lacks. DRBD finds such a split
    /// brain only when the link is back.
    fn has_diverged(&self) -> bool {
        let mut writers = Vec::new();
        for side in self.sides.values() {
            if side.guests.as_ref().is_some_and(|it| !it.is_empty()) {
                writers.extend(side.write_reach.clone());
            }
        }
        WriteReach::any_diverged(&writers)
    }

    /// What to tell the operator. This never advises to discard a side: guests that have ended
    /// since may have written there.
    pub(crate) fn note(&self) -> Note {
        let sides = self.sides.iter().map(|(host, side)| side.describe(host));
        let sides = Message::join(sides, "; ");
        let what = if self.is_standalone() {
            msg!(
                "the shared resource {} is StandAlone, probably a split brain ({})",
                self.resource,
                sides
            )
        } else {
            msg!(
                "the shared resource {} is not connected, probably a split brain ({})",
                self.resource,
                sides
            )
        };
        let mut advice = vec![Advice::discard_neither_side()];
        advice.extend(
            self.sides
                .values()
                .filter_map(|side| side.reconnect.clone()),
        );
        advice.dedup();
        Note::new(what, advice)
    }
}

impl SplitBrainSide {
    fn describe(&self, host: &HostName) -> Message {
        match self.guests.as_deref() {
            None => msg!("{}: not known", host),
            Some([]) => msg!("{} runs no domU on it", host),
            Some(guests) => msg!("{} runs {}", host, join(guests, ", ")),
        }
    }
}
