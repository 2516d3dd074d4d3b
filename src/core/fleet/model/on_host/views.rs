//! Shortcuts to [`DomuOnHost`], for callers that have only a view.

use super::DomuOnHost;
use crate::core::drbd::links::DrbdLink;
use crate::core::report::advice::{Advice, Note};
use crate::core::view::DomuView;

use crate::msg;

impl DomuView {
    pub(crate) fn is_in_migration(&self) -> bool {
        DomuOnHost::of(self).is_in_migration()
    }

    /// Whether nothing here shows that the domU runs, reboots, migrates or is being started.
    pub(crate) fn may_be_down(&self) -> bool {
        let is_at_rest =
            !self.is_rebooting && !self.has_migration_in_flight() && self.lock_holder().is_none();
        let on = DomuOnHost::of(self);
        let is_used_elsewhere = on.exclusive_disk_links().any(DrbdLink::is_primary);
        is_at_rest && on.domains.is_empty() && !on.disks.is_empty() && !is_used_elsewhere
    }

    /// Why another host must not start the domU: only this one may have known that its data is old.
    pub(crate) fn objection_by_lost_record(&self) -> Option<Note> {
        let why = self.lost_record.as_ref()?.to_note().on(&self.host);
        let what = msg!(
            "cannot tell whether its data is from before a failover: {}",
            msg!("{}: {}", self.host, why.what)
        );
        let condition = msg!("its last writes may be lost");
        let failover = Advice::failover_with_consent(&self.domu, condition);
        Some(Note::new(what, why.advice.into_iter().chain([failover])))
    }

    pub(crate) fn is_stopped_everywhere(&self) -> bool {
        DomuOnHost::of(self).is_stopped_everywhere()
    }

    pub(crate) fn seems_stopped_everywhere(&self) -> bool {
        DomuOnHost::of(self).seems_stopped_everywhere()
    }
}
