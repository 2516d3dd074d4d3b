//! The notes for the DRBD connections of a domU's disks: lost links, a lost quorum, suspended I/O
//! and resyncs.

use super::ProblemWording;
use crate::core::drbd::Suspension;
use crate::core::fleet::diagnosis::problem::{LinkFix, PeerName};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::core::stored::state_file::Moment;
use crate::msg;

impl ProblemWording<'_> {
    pub(super) fn standalone(&self) -> Note {
        self.with_recover(if self.domu.is_disconnected_by_move(self.on) {
            msg!("DRBD is StandAlone until the move of its disk goes on")
        } else if self.domu.has_writers_apart() {
            msg!("DRBD is StandAlone, probably a split brain")
        } else {
            msg!("DRBD is StandAlone")
        })
    }

    pub(super) fn standalone_after_migration(&self) -> Note {
        self.with_recover(msg!("DRBD is StandAlone after an interrupted migration"))
    }

    pub(super) fn not_connected(&self, peer: &PeerName, effect: &Message, fix: &LinkFix) -> Note {
        Note::new(effect.clone(), fix.advice(&self.domu.name, peer))
    }

    pub(super) fn no_quorum(
        &self,
        resource: &ResourceName,
        missing: &[PeerName],
        fail_over_without: &[HostName],
    ) -> Note {
        let mut advice = Vec::new();
        // If all links are connected, there is no host to name.
        if !missing.is_empty() {
            let hosts = join(missing, ", ");
            advice.push(Advice::Do(msg!("Restore the connection to {}.", hosts)));
        }
        advice.extend(self.advice_to_restart_without(fail_over_without));
        advice.push(self.see_where());
        let what = msg!("cannot write: DRBD {} has lost its quorum", resource);
        Note::new(what, advice)
    }

    /// Advises to restart a domU that hangs for lack of a quorum, without the hosts in `dead`. Only
    /// the forced promotion of a failover brings it back. The failover is a separate command,
    /// because it needs a reason from the operator.
    fn advice_to_restart_without(&self, dead: &[HostName]) -> Vec<Advice> {
        let condition = match dead {
            [] => return Vec::new(),
            [only] => msg!("{} is dead", only),
            several => msg!("{} are all dead", join(several, ", ")),
        };
        let failover = OwnCommand::Failover {
            domu: &self.domu.name,
            dead,
            reason: None,
        };
        let destroy = format!("{} destroy {}", self.on.toolstack, self.domu.name);
        vec![
            Advice::If(condition, destroy),
            Advice::Then(failover.to_string()),
        ]
    }
}

pub(super) fn tiebreaker_standalone(name: &ResourceName, connect: &str) -> Note {
    Note::new(
        msg!("the tiebreaker of {} is StandAlone", name),
        [Advice::Fix(connect.to_string())],
    )
}

pub(super) fn not_adjusted(name: &ResourceName, peer: &PeerName) -> Note {
    Note::new(
        msg!("not replicated to {}, which only drbd.conf knows", peer),
        [Advice::Fix(format!("drbdadm adjust {name}"))],
    )
}

pub(super) fn io_suspended(name: &ResourceName, why: &Suspension) -> Note {
    let what = match why {
        Suspension::Unexplained => msg!("hangs: DRBD {} has suspended I/O", name),
        _ => msg!("hangs: DRBD {} has suspended I/O ({})", name, why),
    };
    // After a failed fencing, `resume-io` could let two hosts write.
    if *why != Suspension::User {
        return Note::new(what, [see_kernel_log()]);
    }
    let resume = format!("drbdadm resume-io {name}");
    Note::new(
        what,
        [Advice::If(msg!("no snapshot is being taken"), resume)],
    )
}

pub(super) fn resync_stalled(name: &ResourceName, since: &Moment) -> Note {
    Note::new(
        msg!(
            "the resync of {} has made no progress since {}",
            name,
            since
        ),
        [see_kernel_log()],
    )
}

/// DRBD copies the rest by itself when the guest writes less.
pub(super) fn peer_behind(peer: &PeerName) -> Note {
    Note::from(msg!(
        "replication to {} is behind (Ahead), the link is too slow",
        peer
    ))
}

impl LinkFix {
    fn advice(&self, domu: &DomuName, peer: &PeerName) -> Option<Advice> {
        match self {
            LinkFix::Failover => Some(Advice::failover_if_dead(peer, domu)),
            LinkFix::RepairLink => Some(Advice::Do(msg!(
                "Both hosts are up: repair the link, start nothing."
            ))),
            LinkFix::Rebuild(name, host) => Some(Advice::rebuild_disks(&[name], host)),
            LinkFix::Nothing => None,
        }
    }
}

fn see_kernel_log() -> Advice {
    Advice::See("dmesg | grep drbd".to_string())
}
