//! Why a domU would stay down after the death of a host: the reasons, with their warnings and
//! advice.
//!
//! `rehearsal/` finds them in advance, by planning a `failover ALL` as if one host had died. The
//! *dying host* is that host. The *standby* is the one of the remaining hosts that would start the
//! domU.

use crate::core::config::settings::{ACCEPT_LOW_MEMORY, advice_to_accept};
use crate::core::fleet::{Cause, RoomPlan};
use crate::core::host_facts::network::LostUplink;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::core::standby::selection::SkipReason;
use crate::core::storage::DiskSnapshot;
use crate::msg;

/// A domU that would hang after the death of a host, or that a failover would not bring back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FailoverRisk {
    pub domu: DomuName,
    /// The host that runs the domU now, or one that it needs for its quorum or its data.
    pub dying_host: HostName,
    pub obstacle: FailoverObstacle,
}

/// What is in the way of a failover. The host in a variant is the standby, unless its comment
/// names another one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FailoverObstacle {
    // The disks.
    NoStandby,
    /// DRBD replicates to the standby, but it has not answered, so nothing else is known of it.
    NoAnswer(HostName),
    /// The standby has answered, but could not read its DRBD.
    Unreadable(HostName),
    /// The standby's disks are not up to date, or not connected to the dying host.
    NotReplicated(HostName),
    /// The standby's disk of this resource has failed, which no resync mends.
    DiskFailed(HostName, ResourceName),
    /// A shared resource is Secondary on the standby, and a start does not promote it.
    NotPromoted(HostName, ResourceName),
    /// A volume is not active, or a file system is not mounted.
    DiskMissing(HostName, Box<DiskSnapshot>),
    /// The resource would lose its quorum on `host`, which runs the domU or would start it.
    NoQuorum {
        host: HostName,
        resource: ResourceName,
        /// The hosts of the resource that are not connected even now.
        absent: Vec<HostName>,
    },
    /// The host, which is the one that runs the domU, is diskless for this resource. Only the dying
    /// host has its data.
    NoDiskOfItsOwn(HostName, ResourceName),

    // What the remaining hosts know.
    /// The domU has a disk outside DRBD, which its table entry allows with `--ignore disks`. The
    /// standby would refuse that disk, because it has not received the list that tells it so.
    IgnoreDisksUnknown {
        standby: HostName,
        /// The host with that entry. `None` if it has `xm`, and so cannot send the list.
        sender: Option<HostName>,
    },
    /// `failover ALL` would leave the domU down, because the remaining hosts think that it is off,
    /// or may be.
    MarkedAsOff,
    /// That survivor is not connected to a third host, which would be in the way as this says.
    CutOff(HostName, Message),
    /// The domU has left its home without a migration, so the home would take it for stopped.
    /// The host is that home.
    TakenForStoppedAtHome(HostName),
    /// `failover ALL` would leave the domU out, because of what the list of the dying host says.
    Skipped(HostName, SkipReason),

    // The config that would boot.
    NoConfig {
        standby: HostName,
        /// A host that can send the config. `None` if no host has one, or `xm` is in the way: a
        /// config is only sent between hosts with `xl`.
        sender: Option<HostName>,
    },
    /// The config lacks these resources, which the domU uses.
    ConfigLacksResources(HostName, Vec<ResourceName>),
    /// The config differs from the running domU in the shared volume with this path.
    ConfigVolumeDiffers(HostName, String),
    /// The config has a writable disk outside DRBD. The message is the refusal of the start.
    LocalDisk(Message),
    /// The standby could not create the domU from the config, for this reason.
    CannotBoot(HostName, Message),
    NoQemu(HostName),
    NoUefiFirmware(HostName),
    /// The standby lacks the bridge of this name.
    NoBridge(HostName, String),
    /// A bridge of the domU would not reach other machines on the standby.
    NoUplink(HostName, LostUplink),
}

/// The domUs of a host for which the remaining hosts have no room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemoryShortage {
    pub dying_host: HostName,
    pub domus: Vec<DomuName>,
    /// The memory that these domUs need together, in MiB.
    pub needed_mib: u64,
    /// Their standbys, each with the MiB that the other domUs would leave.
    pub remaining_mib: Vec<(HostName, u64)>,
    /// Gives one of the domUs a standby with more room, if there is such a host.
    pub(super) new_standby: Option<Advice>,
}

impl FailoverObstacle {
    /// Whether the risk follows from a state of DRBD or of the domU that is usually reported as a
    /// problem of its own. The risk is not reported for a domU that has a problem already.
    pub(super) fn follows_from_other_problem(&self) -> bool {
        if let FailoverObstacle::NoQuorum { absent, .. } = self {
            return !absent.is_empty();
        }
        matches!(
            self,
            FailoverObstacle::NoStandby
                | FailoverObstacle::NoAnswer(_)
                | FailoverObstacle::Unreadable(_)
                | FailoverObstacle::CutOff(..)
                | FailoverObstacle::NotReplicated(_)
                | FailoverObstacle::DiskFailed(..)
                | FailoverObstacle::NotPromoted(..)
                | FailoverObstacle::MarkedAsOff
                | FailoverObstacle::TakenForStoppedAtHome(_)
        )
    }

    /// Whether the obstacle is only that `absent_host` is absent, so that it ends when that host is
    /// back. A host that does not answer is reported anyway, so such a risk is left out.
    pub(super) fn is_absence_of(&self, absent_host: &HostName) -> bool {
        match self {
            FailoverObstacle::NoAnswer(host) | FailoverObstacle::NotReplicated(host) => {
                host == absent_host
            }
            FailoverObstacle::NoQuorum { absent, .. } => absent.contains(absent_host),
            _ => false,
        }
    }

    /// The warning for a domU that has this obstacle on its own host.
    pub(super) fn note_for_restart(&self) -> Note {
        let what = msg!("would not start again: {}", self.describe());
        Note::new(what, self.advice_to_equip_host())
    }

    /// The advice for what a host lacks to boot the domU, whether it is the standby or not.
    fn advice_to_equip_host(&self) -> Option<Advice> {
        Some(match self {
            FailoverObstacle::CannotBoot(host, _) => Advice::Do(msg!("Correct it on {}.", host)),
            FailoverObstacle::NoQemu(host) => {
                Advice::Do(msg!("Install it on {} (Debian: qemu-system-xen).", host))
            }
            FailoverObstacle::NoUefiFirmware(host) => {
                Advice::Do(msg!("Install it on {} (Debian: ovmf).", host))
            }
            FailoverObstacle::NoBridge(host, bridge) => {
                Advice::Do(msg!("Create {} on {}.", bridge, host))
            }
            FailoverObstacle::NoUplink(host, lost) => lost.advice().on(host),
            _ => return None,
        })
    }

    pub(crate) fn describe(&self) -> Message {
        match self {
            FailoverObstacle::NoStandby => msg!("no other host has its disks"),
            FailoverObstacle::NoAnswer(host) => msg!("{} does not answer", host),
            FailoverObstacle::Unreadable(host) => msg!("its disks on {} cannot be read", host),
            FailoverObstacle::NotReplicated(host) => {
                msg!("its disks on {} are not up to date", host)
            }
            FailoverObstacle::DiskFailed(host, name) => {
                msg!("the disk of DRBD {} on {} has failed", name, host)
            }
            FailoverObstacle::NoUefiFirmware(host) => msg!("{} has no UEFI firmware", host),
            FailoverObstacle::NotPromoted(host, name) => {
                msg!("DRBD {} is Secondary on {}", name, host)
            }
            FailoverObstacle::DiskMissing(host, disk) => msg!("{} has no {}", host, disk.target),
            FailoverObstacle::NoQuorum { host, resource, .. } => {
                msg!("DRBD {} would lose its quorum on {}", resource, host)
            }
            FailoverObstacle::NoDiskOfItsOwn(host, resource) => {
                msg!("DRBD {} has no disk on {}", resource, host)
            }
            FailoverObstacle::IgnoreDisksUnknown { standby, .. } => {
                msg!(
                    "{} does not know that its entry has --ignore disks",
                    standby
                )
            }
            FailoverObstacle::NoQemu(host) => msg!("{} has no qemu, which an HVM domU needs", host),
            FailoverObstacle::MarkedAsOff => msg!("a standby takes it for stopped on purpose"),
            FailoverObstacle::TakenForStoppedAtHome(host) => {
                msg!(
                    "its home {} does not know that it runs, and would not start it",
                    host
                )
            }
            FailoverObstacle::Skipped(host, reason) => {
                msg!("{} would leave it out ({})", host, reason.describe())
            }
            FailoverObstacle::NoConfig { standby, .. } => {
                msg!("{} has no config for it", standby)
            }
            FailoverObstacle::ConfigLacksResources(host, names) => {
                msg!("its config on {} lacks DRBD {}", host, join(names, ", "))
            }
            FailoverObstacle::ConfigVolumeDiffers(host, path) => {
                msg!("its config on {} differs in the volume {}", host, path)
            }
            FailoverObstacle::LocalDisk(why) => why.clone(),
            FailoverObstacle::CutOff(host, why) | FailoverObstacle::CannotBoot(host, why) => {
                msg!("on {}, {}", host, why)
            }
            FailoverObstacle::NoBridge(host, bridge) => msg!("{} has no bridge {}", host, bridge),
            FailoverObstacle::NoUplink(host, lost) => lost.describe(host),
        }
    }
}

impl FailoverRisk {
    /// The cause, which other domUs can have too. `note` is that of this risk.
    pub(crate) fn cause(&self, note: &Note) -> Cause {
        Cause::FailoverObstacle(self.obstacle.describe(), note.advice.clone())
    }

    /// The warning, with advice for a person on the host `reader`. The caller puts the domU's name
    /// before its text.
    pub(crate) fn note(&self, reader: &HostName) -> Note {
        let why = self.obstacle.describe();
        let what = match self.obstacle {
            FailoverObstacle::NoAnswer(_) | FailoverObstacle::Unreadable(_) => {
                msg!("may not survive the death of {}: {}", self.dying_host, why)
            }
            _ => msg!(
                "would not survive the death of {}: {}",
                self.dying_host,
                why
            ),
        };
        Note::new(what, self.advice()).for_reader(reader)
    }

    fn advice(&self) -> Option<Advice> {
        Some(match &self.obstacle {
            // These usually follow from another problem, which is reported by itself.
            FailoverObstacle::NoStandby
            | FailoverObstacle::NoAnswer(_)
            | FailoverObstacle::Unreadable(_)
            | FailoverObstacle::NotPromoted(..)
            | FailoverObstacle::CutOff(..)
            | FailoverObstacle::MarkedAsOff => return None,
            FailoverObstacle::NotReplicated(_) => {
                Advice::Do(msg!("That ends when DRBD has connected and resynced."))
            }
            FailoverObstacle::DiskMissing(host, disk) => disk.how_to_activate(Some(host)),
            FailoverObstacle::NoQuorum { absent, .. } if absent.is_empty() => Advice::Do(msg!(
                "Add a tiebreaker in drbd.conf, or turn the quorum off."
            )),
            FailoverObstacle::NoQuorum { absent, .. } => {
                Advice::Do(msg!("Restore the connection to {}.", join(absent, ", ")))
            }
            FailoverObstacle::NoDiskOfItsOwn(..) => {
                Advice::Do(msg!("Give it a second disk in drbd.conf."))
            }
            FailoverObstacle::IgnoreDisksUnknown { sender, .. } => match sender {
                Some(sender) => OwnCommand::CheckSync.as_fix().on(sender),
                None => Advice::Do(msg!("With xm, only a failover by name starts it.")),
            },
            // Whether it is safe to attach a disk depends on the other replicas.
            FailoverObstacle::DiskFailed(..) => OwnCommand::StatusOfFleet.as_see(),
            FailoverObstacle::TakenForStoppedAtHome(_) => {
                OwnCommand::Rebalance.as_fix_if(msg!("{} should run at home", self.domu))
            }
            FailoverObstacle::Skipped(..) => OwnCommand::CheckSync.as_fix().on(&self.dying_host),
            FailoverObstacle::LocalDisk(_) => Advice::Do(msg!(
                "Give it a DRBD resource. If both hosts share the disk, add --ignore disks to the domU's entry."
            )),
            FailoverObstacle::NoConfig { standby, sender } => match sender {
                Some(sender) => OwnCommand::CheckSync.as_fix().on(sender),
                None => Advice::Do(msg!("Put its config into /etc/xen on {}.", standby)),
            },
            FailoverObstacle::ConfigLacksResources(host, _)
            | FailoverObstacle::ConfigVolumeDiffers(host, _) => {
                Advice::Do(msg!("Correct it on {}.", host))
            }
            FailoverObstacle::CannotBoot(..)
            | FailoverObstacle::NoQemu(_)
            | FailoverObstacle::NoUefiFirmware(_)
            | FailoverObstacle::NoBridge(..)
            | FailoverObstacle::NoUplink(..) => return self.obstacle.advice_to_equip_host(),
        })
    }
}

impl MemoryShortage {
    /// The shortage, if the plan for the death of a host leaves a domU without room.
    pub(super) fn of(dying_host: &HostName, plan: &RoomPlan) -> Option<MemoryShortage> {
        let left_out = &plan.without_room;
        let needed = left_out.iter().map(|request| request.hosts[0].1);
        let mut remaining_mib = Vec::from_iter(plan.left_free.clone());
        remaining_mib.retain(|(host, _)| {
            let mut wanted = left_out.iter().flat_map(|request| &request.hosts);
            wanted.any(|(wanted, _)| wanted == host)
        });
        (!left_out.is_empty()).then(|| MemoryShortage {
            dying_host: dying_host.clone(),
            domus: left_out.iter().map(|it| it.domu.clone()).collect(),
            needed_mib: needed.fold(0, u64::saturating_add),
            remaining_mib,
            new_standby: None,
        })
    }

    /// The warning. The caller puts the name of the dying host before its text.
    pub(crate) fn note(&self) -> Note {
        let standbys = self.remaining_mib.iter();
        let remaining = standbys.map(|(host, free)| msg!("{} MiB on {}", free, host));
        let what = msg!(
            "if it dies, there is not enough memory for {} ({} MiB needed, left: {})",
            join(&self.domus, ", "),
            self.needed_mib,
            Message::join(remaining, ", ")
        );
        let accept = advice_to_accept(ACCEPT_LOW_MEMORY);
        Note::new(what, self.new_standby.clone().into_iter().chain([accept]))
    }
}
