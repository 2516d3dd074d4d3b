//! Judges the state of a shared resource: whether a domU on it may be handed over to another host,
//! how to make it usable, and what to tell the operator about a split brain.
//!
//! A shared resource is Primary on two hosts, and has the disks of many domUs. So after a split
//! brain each host, or **side**, may have the newest data of some domUs. Throughout, `file` is the
//! resource as drbd.conf describes it.

use crate::core::advice::{Advice, Note};
use crate::core::drbd::connect;
use crate::core::drbd::{ConfiguredPeer, Disk, Replica, ResourceConfig, Role};
use crate::core::fleet::{DrbdLink, WriteReach, links};
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, ResourceName, join};
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};
use crate::msg;

/// Whether both this host and `other` have every write, and can go on writing.
///
/// Each host notices a cut link by itself, up to ten seconds apart, and both are Primary already,
/// so there is no promotion that DRBD could refuse. So both hosts check this after the guest was
/// suspended.
pub(crate) fn check_handover(resource: &ResourceSnapshot, other: &HostName) -> Result<(), Message> {
    let replica = &resource.replica;
    let links = resource.links_towards(other);
    let is_ready = |link: &DrbdLink<'_>| link.is_primary() && link.is_up_to_date();
    if replica.role == Role::Primary
        && replica.is_up_to_date()
        && !links.is_empty()
        && links.iter().all(is_ready)
    {
        return Ok(());
    }
    Err(msg!(
        "{} is not Primary, UpToDate and connected on both hosts: {}",
        replica.resource,
        replica.describe()
    ))
}

/// The problem if drbd.conf does not say which hosts share a resource. A start needs the answer of
/// each of them.
pub(crate) fn unnamed_hosts_problem(file: &ResourceConfig) -> Option<(Message, Advice)> {
    if file.peers.iter().all(ConfiguredPeer::is_one_host) {
        return None;
    }
    let what = msg!(
        "drbd.conf does not tell which hosts share {}, so they cannot be asked before a start",
        file.resource
    );
    let advice = msg!("Give each host an \"on HOST\" section of its own, instead of \"floating\".");
    Some((what, Advice::Do(advice)))
}

/// The advice to promote a shared resource. Without its peer, that may begin a split brain.
pub(crate) fn how_to_promote(replica: &Replica, file: Option<&ResourceConfig>) -> Advice {
    let command = format!("drbdadm primary {}", replica.resource);
    let links = links(replica, file);
    let Some(absent) = links.iter().find(|link| !link.is_connected()) else {
        return Advice::Fix(command);
    };
    if old_data_warning(replica).is_none() {
        return Advice::If(msg!("{} is dead", absent.display_name()), command);
    }
    let condition = msg!(
        "{} is dead, and its last writes may be lost",
        absent.display_name()
    );
    Advice::If(
        condition,
        format!("drbdadm primary --force {}", replica.resource),
    )
}

/// The warning for a resource that only `--force` promotes. It must come with that advice: the
/// promotion makes the disk UpToDate, so no later start could warn of its data.
fn old_data_warning(replica: &Replica) -> Option<Message> {
    let has = |state: Disk| replica.volumes.iter().any(|volume| volume.disk == state);
    let has_good_peer = links(replica, None)
        .iter()
        .any(|link| link.is_connected() && link.is_up_to_date());
    let has_unusable_disk = replica
        .volumes
        .iter()
        .any(|volume| volume.disk.is_unusable());
    if has_good_peer || has_unusable_disk {
        None
    } else if has(Disk::Outdated) {
        Some(msg!(
            "WARNING: DRBD {} is Outdated here: every domU on it would start on old data.",
            replica.resource
        ))
    } else if has(Disk::Consistent) {
        Some(msg!(
            "WARNING: DRBD {} is only Consistent here: another host may have newer data.",
            replica.resource
        ))
    } else {
        None
    }
}

/// The advice that makes a resource usable here, for a missing disk that may lie on it. Empty if
/// the resource is Primary already.
pub(crate) fn how_to_prepare(
    name: &ResourceName,
    replica: Option<&Replica>,
    file: Option<&ResourceConfig>,
) -> Vec<Advice> {
    let condition = msg!("it is on DRBD {}", name);
    match replica.filter(|replica| replica.is_up()) {
        None => {
            let up = Advice::If(condition, format!("drbdadm up {name}"));
            vec![connect::guard_adjust_advice(up, file, None)]
        }
        Some(replica) if replica.role == Role::Primary => Vec::new(),
        Some(replica) => {
            let mut advice = Vec::from_iter(old_data_warning(replica).map(Advice::Do));
            advice.push(how_to_promote(replica, file).when(condition));
            advice
        }
    }
}

/// A shared resource that is StandAlone, or has guests on both sides of a lost link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedSplitBrain {
    pub resource: ResourceName,
    pub sides: Vec<SplitBrainSide>,
}

/// One host of a split brain on a shared resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SplitBrainSide {
    pub host: HostName,
    /// The domUs that run there on the resource. `None`: that host has not reported them.
    pub guests: Option<Vec<DomuName>>,
    /// How to connect it, if it is StandAlone.
    reconnect: Option<Advice>,
    /// The hosts that get its writes. `None`: that host has not reported them.
    write_reach: Option<WriteReach>,
}

impl SharedSplitBrain {
    /// The split brain of a resource as these hosts show it, if it has one.
    pub(crate) fn of(name: &ResourceName, snapshots: &[&DomuSnapshot]) -> Option<SharedSplitBrain> {
        let mut split = SharedSplitBrain::new(name);
        for snapshot in snapshots {
            if let Some(resource) = snapshot.shared_replica(name).or(snapshot.replica(name)) {
                let guests = snapshot
                    .guests_while_disconnected
                    .get(name)
                    .map(Vec::as_slice);
                split.add_host(
                    &snapshot.host,
                    &resource.replica,
                    Some(&resource.configured),
                    guests,
                );
            }
        }
        split.into_split_brain()
    }

    /// Begins without sides. Call [`Self::add_host`] for each host, and then
    /// [`Self::into_split_brain`] to learn whether there is a split brain at all.
    pub(crate) fn new(resource: &ResourceName) -> SharedSplitBrain {
        SharedSplitBrain {
            resource: resource.clone(),
            sides: Vec::new(),
        }
    }

    /// Adds the side of a host that has reported. Each host with a disk to which it is not
    /// connected becomes a side too, of which nothing is known until it is added itself.
    pub(crate) fn add_host(
        &mut self,
        host: &HostName,
        replica: &Replica,
        file: Option<&ResourceConfig>,
        guests: Option<&[DomuName]>,
    ) {
        let links = &links(replica, file);
        let side = self.side_or_insert(host);
        side.guests = guests.map(<[DomuName]>::to_vec);
        side.write_reach = Some(WriteReach::of(host, links));
        if replica.is_standalone() {
            let standalone = links.iter().filter(|link| link.is_standalone());
            let command = connect::commands(&replica.resource, file, standalone);
            let by_hand = Advice::If(msg!("it was only disconnected by hand"), command);
            side.reconnect =
                Some(connect::guard_adjust_advice(by_hand, file, Some(replica)).on(host));
        }
        let disconnected = links
            .iter()
            .filter(|link| !link.is_connected() && !link.is_diskless);
        for host in disconnected.filter_map(DrbdLink::host) {
            self.side_or_insert(host);
        }
    }

    /// The side of this host. An empty one is added if there is none.
    fn side_or_insert(&mut self, host: &HostName) -> &mut SplitBrainSide {
        let known = self.sides.iter().position(|side| side.host.same_host(host));
        let at = known.unwrap_or_else(|| {
            self.sides.push(SplitBrainSide {
                host: host.clone(),
                guests: None,
                reconnect: None,
                write_reach: None,
            });
            self.sides.len() - 1
        });
        &mut self.sides[at]
    }

    /// Returns the split brain, or `None` if the sides may well join again.
    pub(crate) fn into_split_brain(mut self) -> Option<SharedSplitBrain> {
        self.sides.sort_by(|a, b| a.host.cmp(&b.host));
        (self.is_standalone() || self.has_diverged()).then_some(self)
    }

    fn is_standalone(&self) -> bool {
        self.sides.iter().any(|side| side.reconnect.is_some())
    }

    /// Whether two sides with guests each have data that the other lacks. DRBD finds such a split
    /// brain only when the link is back.
    fn has_diverged(&self) -> bool {
        let has_guests = |side: &&SplitBrainSide| {
            side.guests
                .as_ref()
                .is_some_and(|guests| !guests.is_empty())
        };
        let writers: Vec<WriteReach> = self
            .sides
            .iter()
            .filter(has_guests)
            .filter_map(|side| side.write_reach.clone())
            .collect();
        WriteReach::any_diverged(&writers)
    }

    /// What to tell the operator. This never advises to discard a side: guests that have ended
    /// since may have written there.
    pub(crate) fn note(&self) -> Note {
        let sides = Message::join(self.sides.iter().map(SplitBrainSide::describe), "; ");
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
        let mut advice = vec![Advice::Do(msg!(
            "Discard neither side. See \"After a split brain\" in docs/shared-storage.md."
        ))];
        advice.extend(self.sides.iter().filter_map(|side| side.reconnect.clone()));
        advice.dedup();
        Note::new(what, advice)
    }
}

impl SplitBrainSide {
    fn describe(&self) -> Message {
        match self.guests.as_deref() {
            None => msg!("{}: not known", self.host),
            Some([]) => msg!("{} runs no domU on it", self.host),
            Some(guests) => msg!("{} runs {}", self.host, join(guests, ", ")),
        }
    }
}
