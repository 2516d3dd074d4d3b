//! Finds a split brain of a shared resource, and tells the operator about it.
//!
//! A shared resource has the disks of many domUs. So after a split brain each host, or **side**,
//! may have the newest data of some of them, and no side can simply be discarded.

use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{Replica, ResourceConfig};
use crate::core::replication::{connect, write_reach};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::core::view::DomuView;
use crate::msg;
use std::collections::BTreeMap;

/// A shared resource that is StandAlone, or has guests on both sides of a lost link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedSplitBrain {
    pub resource: ResourceName,
    note: Note,
}

/// A shared resource as one host has reported it.
pub(crate) struct SharedSide<'a> {
    pub host: &'a HostName,
    pub replica: &'a Replica,
    /// The resource in that host's drbd.conf.
    pub file: Option<&'a ResourceConfig>,
    /// The domUs that run there on the resource. `None`: that host has not reported them.
    pub guests: Option<&'a [DomuName]>,
}

impl SharedSplitBrain {
    /// The split brain of a resource as these hosts show it, if it has one.
    pub(crate) fn of(name: &ResourceName, views: &[&DomuView]) -> Option<SharedSplitBrain> {
        let mut sides = Vec::new();
        for view in views {
            // A host that does not know the resource as shared lists it among the domU's own.
            if let Some(resource) = view.shared_replica(name).or(view.replica(name)) {
                let guests = view.guests_while_disconnected.get(name);
                sides.push(SharedSide {
                    host: &view.host,
                    replica: &resource.replica,
                    file: Some(&resource.configured),
                    guests: guests.map(Vec::as_slice),
                });
            }
        }
        SharedSplitBrain::between(name, &sides)
    }

    /// `None`: no side is StandAlone and their data has not diverged, so DRBD can be expected to
    /// reconnect by itself.
    pub(crate) fn between(name: &ResourceName, sides: &[SharedSide<'_>]) -> Option<Self> {
        let mut guests = BTreeMap::new();
        let mut reconnects = BTreeMap::new();
        let mut writers = Vec::new();
        for side in sides {
            let links = links(side.replica, side.file);
            guests.insert(side.host.clone(), side.guests);
            // A host with a disk that is not connected is a side too, even if it has not reported.
            let disconnected = links
                .iter()
                .filter(|it| !it.is_connected() && !it.is_diskless);
            for host in disconnected.filter_map(DrbdLink::host) {
                guests.entry(host.clone()).or_insert(None);
            }
            if side.replica.is_standalone() {
                reconnects.insert(side.host, side.how_to_reconnect(&links));
            }
            if side.guests.is_some_and(|it| !it.is_empty()) {
                writers.push((side.host, links));
            }
        }
        let sides = Message::join(guests.into_iter().map(describe_side), "; ");
        let what = if !reconnects.is_empty() {
            msg!(
                "the shared resource {} is StandAlone, probably a split brain ({})",
                name,
                sides
            )
        } else if write_reach::any_diverged(&writers) {
            // DRBD finds such a split brain only when the link is back.
            msg!(
                "the shared resource {} is not connected, probably a split brain ({})",
                name,
                sides
            )
        } else {
            return None;
        };
        let mut advice = vec![Advice::discard_neither_side()];
        advice.extend(reconnects.into_values());
        advice.dedup();
        Some(SharedSplitBrain {
            resource: name.clone(),
            note: Note::new(what, advice),
        })
    }

    /// What to tell the operator. This never advises to discard a side: guests that have ended
    /// since may have written there.
    pub(crate) fn note(&self) -> Note {
        self.note.clone()
    }
}

impl SharedSide<'_> {
    fn how_to_reconnect(&self, links: &[DrbdLink<'_>]) -> Advice {
        let standalone = links.iter().filter(|link| link.is_standalone());
        let command = connect::commands_for_links(&self.replica.resource, self.file, standalone);
        let by_hand = Advice::If(msg!("it was only disconnected by hand"), command);
        // If it is not safe to connect, other advice takes the place of that command.
        connect::guard_adjust_advice(by_hand, self.file, Some(self.replica)).on(self.host)
    }
}

fn describe_side((host, guests): (HostName, Option<&[DomuName]>)) -> Message {
    match guests {
        None => msg!("{}: not known", host),
        Some([]) => msg!("{} runs no domU on it", host),
        Some(guests) => msg!("{} runs {}", host, join(guests, ", ")),
    }
}
