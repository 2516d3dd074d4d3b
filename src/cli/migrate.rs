//! The arguments of `migrate` and of `reverse`. The doc comments of the fields are their `--help`.
//!
//! In `migrate web dom0-gamma`, the host is parsed here as one more domU. `migration/command.rs` then
//! turns it into `--to`, because it takes the table to tell a host from a domU.
//!
//! A new option is a field of [`MigrateFlags`]. The compiler then leads to `arguments`,
//! `repeated_in_advice` and `of_request` in `migration/peer_options.rs`, so keep `..` out of these.
//! One that a table entry may have too is also read in `core/config/migrate_options.rs`.

use crate::cli::common::{
    BadValue, Verbosity, WireFlags, check_all_or_names, domu, expected, host, jobs, reason, time,
};
use crate::core::memory_stream::options::WireOptions;
use crate::core::migration::Transfer;
use crate::core::pause::MaxPause;
use crate::core::report::check::Check;
use crate::core::report::exit::Failure;
use crate::core::report::names::{DomuName, HostName, unique};
use clap::Args;
use std::num::NonZeroU8;
use std::time::Duration;

pub(crate) const MIGRATE_EXAMPLES: &str = "\
Examples:
  xen-migrate migrate web
  xen-migrate migrate web dom0-gamma
  xen-migrate migrate web --dry-run
  xen-migrate migrate web --cold
  xen-migrate migrate ALL            empty this host, or change nothing
  xen-migrate migrate ALL --except db --jobs 4
  xen-migrate migrate ALL --partial  migrate what can be migrated
  xen-migrate migrate ALL --wait 2h

Ctrl-C or kill PID cancels it. A domU that is being copied stays where it is.";

pub(crate) const REVERSE_EXAMPLES: &str = "\
Examples:
  xen-migrate reverse web
  xen-migrate reverse ALL            everything that was migrated from here
  xen-migrate reverse ALL --except db
  xen-migrate reverse ALL --evacuated --wait 2h";

#[derive(Debug, Clone, Default, Args)]
pub struct MigrateArgs {
    #[command(flatten)]
    pub which: DomuSelection,
    /// Evacuate this host before it shuts down; it accepts no domUs until it has booted
    #[arg(long, conflicts_with = "cold")]
    pub shutdown: bool,
    /// Retry every minute for TIME, while DRBD resyncs or a domU elsewhere needs this host
    #[arg(long, value_name = "TIME", value_parser = time, conflicts_with_all = ["dry_run", "cold", "shutdown"])]
    pub wait: Option<Duration>,
    /// Target host (must be in the entry of the domU)
    #[arg(long, value_name = "HOST", value_parser = host, display_order = 0)]
    pub to: Option<HostName>,
    /// Make HOST its home for good, also if it is stopped
    #[arg(long, conflicts_with_all = ["shutdown", "wait", "json", "except", "partial", "jobs"])]
    pub make_home: bool,
    /// With --make-home: do not ask
    #[arg(long, requires = "make_home")]
    pub yes: bool,
    #[command(flatten)]
    pub how: MigrateFlags,
}

#[derive(Debug, Clone, Default, Args)]
pub struct ReverseArgs {
    #[command(flatten)]
    pub which: DomuSelection,
    /// Only what `migrate --shutdown` has evacuated
    #[arg(long, conflicts_with = "cold")]
    pub evacuated: bool,
    /// Retry every minute for TIME, while a host is down or DRBD resyncs
    #[arg(long, value_name = "TIME", value_parser = time, conflicts_with_all = ["dry_run", "cold"])]
    pub wait: Option<Duration>,
    #[command(flatten)]
    pub how: MigrateFlags,
}

/// The arguments that `migrate` and `reverse` have in common.
#[derive(Debug, Clone, Default, Args)]
pub struct DomuSelection {
    /// ALL, or the names of domUs
    #[arg(value_name = "ALL|DOMU", required = true, value_parser = all_or_domu)]
    pub words: Vec<DomuArgument>,
    /// Leave this domU where it is
    #[arg(long, value_name = "DOMU", value_parser = domu)]
    pub except: Vec<DomuName>,
    /// Migrate what can be migrated, skip the rest
    #[arg(long)]
    pub partial: bool,
    /// Run N migrations in parallel [default: one for each target]
    #[arg(long, value_name = "N", value_parser = jobs::<64>)]
    pub jobs: Option<NonZeroU8>,
    /// Stop after TIME: start no more, cancel or finish the running ones
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub deadline: Option<Duration>,
    /// The times in /etc/default/xen-drbd-evacuate replace --deadline and --wait
    #[arg(long, hide = true)]
    pub as_service: bool,
    #[command(flatten)]
    pub wire: WireFlags,
    /// JSON output, one event per line
    #[arg(long)]
    pub json: bool,
    // `migrate ALL` runs one process for each domU, and passes this option to them.
    /// The texts in the JSON output are French: `migrate ALL` shows them to a person
    #[arg(long, hide = true)]
    pub french: bool,
    #[command(flatten)]
    pub verbosity: Verbosity,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DomuArgument {
    All,
    Domu(DomuName),
}

impl DomuArgument {
    /// `None` for `ALL`.
    pub(crate) fn name(&self) -> Option<&DomuName> {
        match self {
            DomuArgument::All => None,
            DomuArgument::Domu(domu) => Some(domu),
        }
    }
}

/// Parses `ALL` or the name of a domU.
pub(crate) fn all_or_domu(text: &str) -> Result<DomuArgument, BadValue> {
    if text == "ALL" {
        Ok(DomuArgument::All)
    } else {
        domu(text).map(DomuArgument::Domu)
    }
}

impl DomuSelection {
    pub(crate) fn is_all(&self) -> bool {
        self.words.contains(&DomuArgument::All)
    }

    /// The domU, if only one was named, and there is no `--except`.
    pub(crate) fn single_domu(&self) -> Option<&DomuName> {
        match self.words.as_slice() {
            [DomuArgument::Domu(domu)] if self.except.is_empty() => Some(domu),
            _ => None,
        }
    }

    /// Refuses `ALL` together with names.
    pub(crate) fn check_usage(&self) -> Result<(), Failure> {
        check_all_or_names(
            self.is_all(),
            self.words.len(),
            " (ALL --except DOMU leaves some out)",
        )
    }

    /// The selected domUs, each once: those that were named, and with `ALL` those of `all_domus`.
    /// The domUs of `--except` are not removed.
    pub(crate) fn selected_domus(
        &self,
        all_domus: impl IntoIterator<Item = DomuName>,
    ) -> Vec<DomuName> {
        let mut candidates =
            Vec::from_iter(self.words.iter().filter_map(DomuArgument::name).cloned());
        if self.is_all() {
            candidates.extend(all_domus);
        }
        unique(candidates)
    }
}

// The options of one migration. `Context` takes them to the sender, all together.
// No doc comment: clap would print it.
#[derive(Debug, Clone, Default, Args)]
pub struct MigrateFlags {
    /// Show what would be done
    #[arg(long, display_order = 0)]
    pub dry_run: bool,
    /// Ignore a failed check: versions, memory, config, bridges, disks, cpu
    #[arg(long, value_name = "CHECK", value_parser = check_to_ignore, value_delimiter = ',')]
    pub ignore: Vec<Check>,
    /// Not live: shut the domU down, and start it on the other host
    #[arg(long, conflicts_with = "jobs")]
    pub cold: bool,
    /// Cancel a migration after TIME; with --cold, how long the guest has to shut down (5m)
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub timeout: Option<Duration>,
    /// Slow a busy guest, or cancel, so that the last round takes at most TIME; 0: no limit
    #[arg(long, value_name = "TIME", value_parser = expected::<MaxPause>, conflicts_with = "cold")]
    pub max_pause: Option<MaxPause>,
    // Set for a migration by Pacemaker or at a shutdown. The limit is that of `--max-pause`.
    /// A pause above the limit does not cancel: the domU has to leave
    #[arg(long, hide = true)]
    pub never_cancel: bool,
    /// This is one migration of `migrate ALL`
    #[arg(long, hide = true)]
    pub emptying: bool,
    /// Why, for the history
    #[arg(long, value_name = "TEXT", value_parser = reason)]
    pub reason: Option<String>,
    // `migration/command.rs` fills this in from `DomuSelection`. The order in which the options are
    // declared is that of their words in a command that is passed to another host.
    #[arg(skip)]
    pub wire: WireOptions,
}

impl MigrateFlags {
    /// The `--timeout` of a live migration. `0` means no limit, as it does for `--max-pause`.
    pub(crate) fn live_timeout(&self) -> Option<Duration> {
        self.timeout.filter(|time| !time.is_zero())
    }

    pub(crate) fn transfer(&self) -> Transfer {
        if self.cold {
            Transfer::Cold
        } else {
            Transfer::Live
        }
    }

    /// The options as words, for the command line of a worker or the request to a peer.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let MigrateFlags {
            dry_run,
            ignore,
            cold,
            timeout,
            max_pause,
            never_cancel,
            emptying,
            reason,
            wire,
        } = self;
        let timeout = timeout.map(humantime::format_duration);
        let mut words = Vec::from_iter(max_pause.map(MaxPause::argument));
        words.extend(ignore.iter().map(|check| format!("--ignore={check}")));
        words.extend(wire.arguments());
        words.extend(timeout.map(|time| format!("--timeout={time}")));
        words.extend(reason.iter().map(|reason| format!("--reason={reason}")));
        words.extend(dry_run.then(|| "--dry-run".to_string()));
        words.extend(cold.then(|| "--cold".to_string()));
        words.extend(never_cancel.then(|| "--never-cancel".to_string()));
        words.extend(emptying.then(|| "--emptying".to_string()));
        words
    }

    /// The options that a command in advice repeats, each after a space.
    pub(crate) fn repeated_in_advice(&self) -> String {
        let MigrateFlags {
            cold,
            // Each piece of advice decides on these two itself.
            dry_run: _,
            ignore: _,
            // These only tune a migration.
            timeout: _,
            max_pause: _,
            never_cancel: _,
            emptying: _,
            reason: _,
            wire: _,
        } = self;
        String::from(if *cold { " --cold" } else { "" })
    }
}

fn check_to_ignore(word: &str) -> Result<Check, BadValue> {
    word.parse().map_err(BadValue)
}
