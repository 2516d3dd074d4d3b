//! Why a domU would stay down after the death of a host, and the warnings for that.
//!
//! `rehearsal/` finds the reasons in advance, by planning a `failover ALL` as if one host had died.
//! The *dying host* is that host. The *standby* is the one of the remaining hosts that would start
//! the domU.

use crate::core::config::settings::{ACCEPT_LOW_MEMORY, advice_to_accept};
use crate::core::fleet::failover::RoomPlan;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, join};
use crate::msg;

/// A domU that would hang after the death of a host, or that a failover would not bring back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FailoverRisk {
    pub domu: DomuName,
    /// The host that runs the domU now, or one that it needs for its quorum or its data.
    pub dying_host: HostName,
    pub obstacle: FailoverObstacle,
}

/// What is in the way of a failover, or of a restart.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct FailoverObstacle {
    pub why: Message,
    pub(super) advice: Option<Advice>,
    /// It follows from a state of DRBD or of the domU that is usually reported as a problem of its
    /// own. The risk is not reported for a domU that has a problem already.
    pub(super) follows_from_other_problem: bool,
    /// It ends when these hosts are back. A host that does not answer is reported anyway, so the
    /// risk is then left out.
    pub(super) absent_hosts: Vec<HostName>,
    /// The standby could not be inspected, so the domU may start there after all.
    pub(super) is_uncertain: bool,
}

/// The domUs of a host for which the remaining hosts have no room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemoryShortage {
    pub dying_host: HostName,
    pub domus: Vec<DomuName>,
    /// The warning. The caller puts the name of the dying host before its text.
    pub note: Note,
}

impl FailoverObstacle {
    pub(super) fn new(why: Message, advice: Advice) -> FailoverObstacle {
        FailoverObstacle {
            why,
            advice: Some(advice),
            ..FailoverObstacle::default()
        }
    }

    /// An obstacle that follows from another problem.
    pub(super) fn consequence(why: Message, advice: Option<Advice>) -> FailoverObstacle {
        FailoverObstacle {
            why,
            advice,
            follows_from_other_problem: true,
            ..FailoverObstacle::default()
        }
    }

    pub(super) fn no_standby() -> FailoverObstacle {
        FailoverObstacle::consequence(msg!("no other host has its disks"), None)
    }

    pub(super) fn of_config(host: &HostName, why: Message) -> FailoverObstacle {
        FailoverObstacle::new(why, Advice::Do(msg!("Correct it on {}.", host)))
    }

    /// The host could not create the domU from its config.
    pub(super) fn cannot_boot(host: &HostName, why: &Message) -> FailoverObstacle {
        FailoverObstacle::of_config(host, msg!("on {}, {}", host, why))
    }

    pub(crate) fn no_qemu(host: &HostName) -> FailoverObstacle {
        let install = Advice::Do(msg!("Install it on {} (Debian: qemu-system-xen).", host));
        FailoverObstacle::new(
            msg!("{} has no qemu, which an HVM domU needs", host),
            install,
        )
    }

    pub(crate) fn no_uefi_firmware(host: &HostName) -> FailoverObstacle {
        let install = Advice::Do(msg!("Install it on {} (Debian: ovmf).", host));
        FailoverObstacle::new(msg!("{} has no UEFI firmware", host), install)
    }

    pub(crate) fn no_bridge(host: &HostName, bridge: &str) -> FailoverObstacle {
        let create = Advice::Do(msg!("Create {} on {}.", bridge, host));
        FailoverObstacle::new(msg!("{} has no bridge {}", host, bridge), create)
    }
}

impl FailoverRisk {
    /// The warning, with advice for a person on the host `reader`. The caller puts the domU's name
    /// before its text.
    pub(crate) fn note(&self, reader: &HostName) -> Note {
        let (host, why) = (&self.dying_host, &self.obstacle.why);
        let what = if self.obstacle.is_uncertain {
            msg!("may not survive the death of {}: {}", host, why)
        } else {
            msg!("would not survive the death of {}: {}", host, why)
        };
        Note::new(what, self.obstacle.advice.clone()).for_reader(reader)
    }
}

impl MemoryShortage {
    /// The shortage, if the plan for the death of a host leaves a domU without room. `new_standby`
    /// gives one of those a standby with more room.
    pub(super) fn of(
        dying_host: &HostName,
        plan: &RoomPlan,
        new_standby: Option<Advice>,
    ) -> Option<MemoryShortage> {
        let left_out = &plan.without_room;
        let domus = Vec::from_iter(left_out.iter().map(|request| request.domu.clone()));
        let needed = left_out.iter().map(|request| request.hosts[0].1);
        // Their standbys, each with what the other domUs would leave.
        let mut remaining = Vec::new();
        for (host, free) in &plan.left_free {
            let mut wanted = left_out.iter().flat_map(|request| &request.hosts);
            if wanted.any(|(wanted, _)| wanted == host) {
                remaining.push(msg!("{} MiB on {}", free, host));
            }
        }
        let what = msg!(
            "if it dies, there is not enough memory for {} ({} MiB needed, left: {})",
            join(&domus, ", "),
            needed.fold(0, u64::saturating_add),
            Message::join(remaining, ", ")
        );
        let accept = advice_to_accept(ACCEPT_LOW_MEMORY);
        (!domus.is_empty()).then(|| MemoryShortage {
            dying_host: dying_host.clone(),
            domus,
            note: Note::new(what, new_standby.into_iter().chain([accept])),
        })
    }
}
