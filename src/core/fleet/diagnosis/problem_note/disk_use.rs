//! The notes for the use of a domU's disks: a resource is down, has the wrong role or option, or
//! is used by another domU.

use super::ProblemWording;
use crate::core::fleet::diagnosis::problem::PrimaryFix;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::msg;
use std::net::IpAddr;

impl ProblemWording<'_> {
    pub(super) fn drbd_down(&self, name: &ResourceName) -> Note {
        Note::new(
            msg!("DRBD {} is down", name),
            how_to_bring_up(&[name], self.on.host),
        )
    }

    /// Promoting the disk does not attach it to the domU again.
    pub(super) fn running_on_secondary(&self, name: &ResourceName) -> Note {
        let domu = &self.domu.name;
        let tool = self.on.toolstack;
        let start = OwnCommand::Start(domu);
        let what = msg!("running without its disk: DRBD {} is Secondary here", name);
        let condition = msg!("its memory need not be examined");
        let restart = format!("{tool} destroy {domu}; {start}");
        Note::new(what, [Advice::If(condition, restart)])
    }

    pub(super) fn config_has_disk_of(&self, name: &ResourceName, user: &DomuName) -> Note {
        Note::new(
            msg!("its disk {} is in use by {}", name, user),
            [Advice::Do(msg!("Correct its config on {}.", self.on.host))],
        )
    }

    /// The domain with the other name may well be the same guest.
    pub(super) fn disk_used_by(&self, name: &ResourceName, user: &DomuName) -> Note {
        let domu = &self.domu.name;
        let tool = self.on.toolstack;
        let condition = msg!("{} should be called {}", user, domu);
        let rename = Advice::If(condition, format!("{tool} rename {user} {domu}"));
        let keep = Advice::Do(msg!(
            "To keep the name {}, put it into the config and the entry of {}, while that runs at home.",
            user,
            domu
        ));
        Note::new(
            msg!("its disk {} is in use by {}", name, user),
            [rename, keep],
        )
    }

    pub(super) fn primary_without_domu(&self, name: &ResourceName, fix: &PrimaryFix) -> Note {
        let what = msg!("DRBD {} is Primary here without a domU", name);
        self.wrongly_primary(what, name, fix)
    }

    pub(super) fn dual_primary(&self, name: &ResourceName, fix: &PrimaryFix) -> Note {
        let what = msg!("DRBD {} is Primary on both hosts without a migration", name);
        self.wrongly_primary(what, name, fix)
    }

    /// The note for a resource that should not be Primary here. `what` is its usual message.
    fn wrongly_primary(&self, what: Message, name: &ResourceName, fix: &PrimaryFix) -> Note {
        let demote = format!("drbdadm secondary {name}");
        match fix {
            PrimaryFix::Recover => self.with_recover(what),
            PrimaryFix::DemoteHere => Note::new(what, [Advice::Fix(demote)]),
            PrimaryFix::AwaitNamelessDomain => {
                let what = msg!(
                    "DRBD {} is Primary here, and the ended domain (null) may still hold it",
                    name
                );
                let end = Advice::Do(msg!(
                    "End its qemu if that is left. If the domain stays, reboot {}.",
                    self.on.host
                ));
                Note::new(what, [end, Advice::If(msg!("nothing uses it"), demote)])
            }
            PrimaryFix::Inspect(peer) => {
                let demote = Advice::If(msg!("it is running only here"), demote);
                let mut advice = self.pause_if_twice(peer);
                advice.extend(peer.host.as_ref().map(|host| demote.on(host)));
                Note::new(what, advice)
            }
        }
    }
}

pub(super) fn address_missing(name: &ResourceName, address: &IpAddr, command: &str) -> Note {
    Note::new(
        msg!(
            "DRBD {} is down, and its address {} is missing",
            name,
            address
        ),
        [Advice::Fix(command.to_string())],
    )
}

pub(super) fn dual_primary_left_enabled(name: &ResourceName) -> Note {
    Note::new(
        msg!("dual-primary mode of {} was left enabled", name),
        [Advice::Fix(format!("drbdadm adjust {name}"))],
    )
}

/// The ways to bring up resources that are down on `host`. A disk that has been replaced has no
/// metadata yet, and needs `create-md` first.
pub(crate) fn how_to_bring_up(resources: &[&ResourceName], host: &HostName) -> [Advice; 3] {
    [
        Advice::Fix(format!("drbdadm up {}", join(resources, " "))).on(host),
        Advice::bring_up_on_new_disks(resources).on(host),
        Advice::rebuild_disks(resources, host),
    ]
}
