//! The messages and the advice about a disk that a host cannot use as it is.

use super::{DiskKind, SingleHostReason, mapping};
use crate::core::report::advice::Advice;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, join};
use crate::core::storage::DiskView;
use crate::msg;

impl DiskView {
    /// Says why no other host can use this local disk.
    pub(crate) fn why_unusable_elsewhere(&self) -> Message {
        let (vdev, target) = (&self.vdev, &self.target);
        match self.kind() {
            DiskKind::OneHostAtATime(stack, why) => msg!(
                "disk {} ({}) is on DRBD {}, but usable on one host at a time ({})",
                vdev,
                target,
                join(&stack.resources, ", "),
                why.describe()
            ),
            _ => msg!("disk {} ({}) is not on DRBD", vdev, target),
        }
    }

    /// The problem of a disk that is shared here, but that `host` shows as usable on one host at a
    /// time. The advice is for a cause that passes by itself: an LVM snapshot there, as for a
    /// backup.
    pub(crate) fn exclusive_use_problem(
        &self,
        host: &HostName,
        why: &SingleHostReason,
    ) -> (Message, Advice) {
        let what = msg!(
            "on {}, {} is usable on one host at a time ({})",
            host,
            self.target,
            why.describe()
        );
        let wait = msg!("If it has a snapshot there, wait until that is gone.");
        (what, Advice::Do(wait))
    }

    /// The advice for a disk that is there, and has missed an `lvextend` on another host.
    pub(crate) fn how_to_refresh(&self) -> Advice {
        match self.volume_path() {
            Some(path) => Advice::Fix(format!("lvchange --refresh {path}")),
            None => Advice::Do(msg!("Run lvchange --refresh on it.")),
        }
    }

    /// The advice that makes the disk appear on a host whose resource is Primary. Without `host`,
    /// the advice names none.
    pub(crate) fn how_to_activate(&self, host: Option<&HostName>) -> Advice {
        let path = &self.target;
        if self.volume_path().is_none() {
            return Advice::Do(match host {
                Some(host) => msg!("Mount the file system with {} on {}.", path, host),
                None => msg!("Mount the file system with {}.", path),
            });
        }
        let command = format!("lvchange -ay {path}");
        // A thin pool or a snapshot that is active on two hosts destroys itself.
        let is_plain = msg!("it is a logical volume, not thin and without a snapshot");
        let advice = Advice::If(is_plain, command);
        match host {
            Some(host) => advice.on(host),
            None => advice,
        }
    }

    /// The disk's path, if that may be a logical volume and is one word to a shell.
    fn volume_path(&self) -> Option<&str> {
        let path = self.target.as_str();
        (path.starts_with("/dev/") && mapping::is_shell_safe(path)).then_some(path)
    }
}

impl SingleHostReason {
    pub(crate) fn describe(&self) -> Message {
        match self {
            SingleHostReason::FileSystem { name } | SingleHostReason::Device { name } => {
                Message::plain(name)
            }
            SingleHostReason::LvmPool => msg!("an LVM snapshot, thin pool, cache or mirror"),
            SingleHostReason::PartlyOutside => msg!("a part of it is on another disk"),
            SingleHostReason::OnePrimary => msg!("one Primary"),
            SingleHostReason::Unknown => msg!("unknown"),
        }
    }
}

/// The advice for a disk that only one host can use.
pub(crate) fn own_resource_advice() -> Advice {
    Advice::Do(msg!(
        "See \"Give a guest its own resource\" in docs/shared-storage.md."
    ))
}
