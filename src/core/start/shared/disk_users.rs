//! Refuses a start if another domU uses one of the disks, on this host or on another one.
//!
//! That happens if a config was copied and its disk was not changed. A domU that only holds its
//! lock (`DiskUse::Locked`) counts too, because it may be starting.

use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::{Message, ToMessage};
use crate::core::start::{StartCause, StartFacts};
use crate::core::storage::{DiskUse, DiskUser, DiskView};
use crate::core::view::DomuView;
use crate::msg;

/// Refuses if another host uses the disks. It may run the domU under another name, or the guest
/// from whose config this one was copied.
pub(super) fn check_users(facts: &StartFacts<'_>, there: &DomuView) -> Result<(), Note> {
    // A target that is in trouble must not keep the guest from starting again where it was.
    if there.has_unread_disks && facts.cause != StartCause::ColdRollback {
        let what = msg!("{} does not tell which disks its domUs use", there.host);
        let see = Advice::See("xl list -l".to_string()).on(&there.host);
        return Err(Note::new(what, [see]));
    }
    objection(facts, &there.disk_users, there.host.to_message()).map_or(Ok(()), Err)
}

/// The objection if another domU on this host uses one of the disks. Xen notices that only for the
/// very same device, and not at all for a disk that qemu serves.
pub(crate) fn disk_used_by_local_domu(facts: &StartFacts<'_>) -> Option<Note> {
    objection(facts, facts.local_disk_users, msg!("this host"))
}

/// The objection to the first of these `users` on `host` that takes a disk of the domU.
fn objection(facts: &StartFacts<'_>, users: &[DiskUser], host: Message) -> Option<Note> {
    for user in users {
        if let Some(disk) = disk_taken_by(facts, user) {
            let (other, path) = (&user.domu, &disk.target);
            let what = match user.usage {
                DiskUse::Locked => msg!("{} may be starting on {} with {}", other, host, path),
                _ => msg!("{} uses {} on {}", other, path, host),
            };
            let advice = msg!("If one config was made from the other, correct its disk.");
            return Some(Note::new(what, [Advice::Do(advice)]));
        }
    }
    None
}

/// The disk of this domU that `user`, another domU, uses or is about to use. Of two domUs that
/// start together on one disk, at least one finds the other's lock. A cold move ignores such a
/// lock: it has held its own since its guest last ran, so the other domU is the one that waits.
fn disk_taken_by<'a>(facts: &StartFacts<'a>, user: &DiskUser) -> Option<&'a DiskView> {
    let other_domu_waits = user.usage == DiskUse::Locked && facts.cause.is_cold_move();
    if user.domu == *facts.domu || other_domu_waits {
        return None;
    }
    user.find_blocked_disk(facts.disks)
}
