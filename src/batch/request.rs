//! One view of the arguments of `migrate` and `reverse`, so that a run for several domUs can treat
//! both commands alike.

use crate::batch::remaining::RemainingDomain;
use crate::cli::migrate::{DomuSelection, MigrateArgs, MigrateFlags, ReverseArgs};
use crate::core::report::names::ResourceName;
use crate::core::snapshot::DomuSnapshot;
use std::time::Duration;

/// The arguments of `migrate` or `reverse`.
pub(crate) enum BatchRequest<'a> {
    Migrate(&'a MigrateArgs),
    Reverse(&'a ReverseArgs),
}

impl BatchRequest<'_> {
    pub(crate) fn selection(&self) -> &DomuSelection {
        match self {
            BatchRequest::Migrate(args) => &args.which,
            BatchRequest::Reverse(args) => &args.which,
        }
    }

    pub(crate) fn flags(&self) -> &MigrateFlags {
        match self {
            BatchRequest::Migrate(args) => &args.how,
            BatchRequest::Reverse(args) => &args.how,
        }
    }

    pub(crate) fn is_dry_run(&self) -> bool {
        self.flags().dry_run
    }

    pub(super) fn verb(&self) -> &'static str {
        match self {
            BatchRequest::Migrate(_) => "migrate",
            BatchRequest::Reverse(_) => "reverse",
        }
    }

    /// How many migrations may run at once, by `--jobs`. `None` stands for the default, one for
    /// each target. Cold moves run one at a time, so that only one guest is down.
    pub(super) fn jobs(&self) -> Option<u16> {
        if self.flags().cold {
            Some(1)
        } else {
            self.selection().jobs.map(|jobs| u16::from(jobs.get()))
        }
    }

    /// The resources of a domU that must be inspected on the target. A cold move starts the domU
    /// from its config there, so it also needs those that only the config names.
    pub(super) fn resources_of(&self, source: &DomuSnapshot) -> Vec<ResourceName> {
        if self.flags().cold {
            source.resources_with_those_of_config()
        } else {
            source.resources().cloned().collect()
        }
    }

    /// Whether this is `migrate --shutdown`: a domU that does not migrate is stopped with this
    /// host.
    pub(crate) fn is_shutdown(&self) -> bool {
        matches!(self, BatchRequest::Migrate(args) if args.shutdown)
    }

    /// Whether this is `migrate ALL` with any options, even `--shutdown` or `--except`. This host
    /// may be switched off after it, so the run also checks that no other host still needs it.
    pub(super) fn empties_host(&self) -> bool {
        matches!(self, BatchRequest::Migrate(args) if args.which.is_all())
    }

    /// The value of `--wait`: for how long migrations that are not possible yet are tried again.
    pub(super) fn retry_time(&self) -> Option<Duration> {
        match self {
            BatchRequest::Migrate(args) => args.wait,
            BatchRequest::Reverse(args) => args.wait,
        }
    }

    /// Whether this is `reverse --evacuated`, which fetches only what `migrate --shutdown` has
    /// sent.
    pub(crate) fn is_reverse_evacuated(&self) -> bool {
        matches!(self, BatchRequest::Reverse(args) if args.evacuated)
    }

    /// Whether the other domUs migrate if some of them cannot.
    pub(crate) fn allows_partial(&self) -> bool {
        self.selection().partial || self.is_shutdown() || self.is_reverse_evacuated()
    }

    /// Whether a domain that is still on this host after the run makes the exit code
    /// [`crate::core::report::exit::Exit::PartlyFailed`]. At a shutdown, one that was not selected does
    /// not: `xendomains` stops it.
    pub(super) fn is_failure_if_remaining(&self, domain: &RemainingDomain) -> bool {
        domain.is_included_in_all || !self.is_shutdown()
    }
}
