//! Shortcuts to [`DomuOnHost`], for callers that have only a snapshot.

use super::DomuOnHost;
use crate::core::snapshot::DomuSnapshot;

impl DomuSnapshot {
    pub(crate) fn is_in_migration(&self) -> bool {
        DomuOnHost::of(self).is_in_migration()
    }

    pub(crate) fn is_stopped_everywhere(&self) -> bool {
        DomuOnHost::of(self).is_stopped_everywhere()
    }

    pub(crate) fn seems_stopped_everywhere(&self) -> bool {
        DomuOnHost::of(self).seems_stopped_everywhere()
    }
}
