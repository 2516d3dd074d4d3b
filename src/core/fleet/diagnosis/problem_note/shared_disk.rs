//! The notes for disks on a shared resource, which several domUs use.

use crate::core::report::advice::{Advice, Note};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::msg;

pub(super) fn second_writer(other: &DomuName, host: &HostName) -> Note {
    Note::new(
        msg!("{} on {} WRITES TO THE SAME DISK", other, host),
        [Advice::Do(msg!(
            "Destroy the one that is wrong, and check the file systems of the other."
        ))],
    )
}

pub(super) fn shared_not_promoted(name: &ResourceName, host: &HostName) -> Note {
    Note::new(
        msg!("cannot migrate: DRBD {} is Secondary on {}", name, host),
        [Advice::Fix(format!("drbdadm primary {name}")).on(host)],
    )
}
