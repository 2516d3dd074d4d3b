//! One view of the arguments of `migrate` and `reverse`, so that a run for several domUs can treat
//! both commands alike.

use crate::cli::migrate::{DomuSelection, MigrateFlags};
use crate::core::report::names::{HostName, ResourceName};
use crate::core::view::DomuView;
use std::time::Duration;

/// The arguments of `migrate` or `reverse`.
#[derive(Default)]
pub(crate) struct BatchRequest {
    pub is_reverse: bool,
    pub selection: DomuSelection,
    pub flags: MigrateFlags,
    /// `migrate --to`.
    pub to: Option<HostName>,
    /// `--wait`: for how long migrations that are not possible yet are tried again.
    pub retry_time: Option<Duration>,
    /// `migrate --shutdown`: a domU that does not migrate is stopped with this host.
    pub is_shutdown: bool,
    /// `reverse --evacuated`, which fetches only what `migrate --shutdown` has sent.
    pub is_reverse_evacuated: bool,
}

impl BatchRequest {
    pub(crate) fn new(selection: DomuSelection, mut flags: MigrateFlags) -> BatchRequest {
        flags.wire = selection.wire.into();
        BatchRequest {
            selection,
            flags,
            ..BatchRequest::default()
        }
    }

    pub(crate) fn is_dry_run(&self) -> bool {
        self.flags.dry_run
    }

    pub(super) fn verb(&self) -> &'static str {
        if self.is_reverse {
            "reverse"
        } else {
            "migrate"
        }
    }

    /// How many migrations may run at once, by `--jobs`. `None` stands for the default, one for
    /// each target. Cold moves run one at a time, so that only one guest is down.
    pub(super) fn jobs(&self) -> Option<u16> {
        if self.flags.cold {
            Some(1)
        } else {
            self.selection.jobs.map(|jobs| u16::from(jobs.get()))
        }
    }

    /// The resources of a domU that must be inspected on the target. A cold move starts the domU
    /// from its config there, so it also needs those that only the config names.
    pub(super) fn resources_of(&self, source: &DomuView) -> Vec<ResourceName> {
        if self.flags.cold {
            source.resources_with_those_of_config()
        } else {
            source.resources().cloned().collect()
        }
    }

    /// Whether this is `migrate ALL` with any options, even `--shutdown` or `--except`. This host
    /// may be switched off after it, so the run also checks that no other host still needs it.
    pub(super) fn empties_host(&self) -> bool {
        !self.is_reverse && self.selection.is_all()
    }

    /// Whether this is `migrate ALL` without `--shutdown`, so that a person can still react to it.
    pub(super) fn is_typed_migrate_all(&self) -> bool {
        self.empties_host() && !self.is_shutdown
    }

    /// Whether this is `reverse ALL` without `--evacuated`. It also searches the other hosts for
    /// the domUs of the table that are away although the state file does not say so.
    pub(super) fn searches_table(&self) -> bool {
        self.is_reverse && self.selection.is_all() && !self.is_reverse_evacuated
    }

    /// Whether the other domUs migrate if some of them cannot.
    pub(crate) fn allows_partial(&self) -> bool {
        self.selection.partial || self.is_shutdown || self.is_reverse_evacuated
    }
}
