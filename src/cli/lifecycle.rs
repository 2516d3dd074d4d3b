//! The arguments of `stop`, `start`, `restart`, `console`, `forget` and `history`.

use crate::cli::common::{Verbosity, domu, host, reason, time};
use crate::cli::status::ColorOption;
use crate::core::report::names::{DomuName, HostName};
use clap::Args;
use std::time::Duration;

pub(crate) const STOP_HELP: &str = "\
The domU is never destroyed. It stays off through boots, reload and failover ALL
on every host that was told, until xen-migrate start. Hosts that were not told
are named.

Examples:
  xen-migrate stop web
  xen-migrate stop web --reason 'disk check' --timeout 20m";

#[derive(Debug, Clone, Args)]
pub struct StopArgs {
    /// The domUs, one after the other
    #[arg(value_name = "DOMU", required = true, value_parser = domu)]
    pub domus: Vec<DomuName>,
    /// Why, for the history
    #[arg(long, value_name = "TEXT", value_parser = reason)]
    pub reason: Option<String>,
    /// How long to wait for the guest to shut down [default: 5m]
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub timeout: Option<Duration>,
    #[command(flatten)]
    pub verbosity: Verbosity,
}

pub(crate) const START_HELP: &str = "\
Starts it if DRBD confirms that no other host is running it: here if this host
is its standby, and otherwise at its home.
From then on it is started at boot and by failover ALL again.

Examples:
  xen-migrate start web";

#[derive(Debug, Clone, Args)]
pub struct StartArgs {
    /// The domUs, one after the other
    #[arg(value_name = "DOMU", required = true, value_parser = domu)]
    pub domus: Vec<DomuName>,
    /// Why, for the history
    #[arg(long, value_name = "TEXT", value_parser = reason)]
    pub reason: Option<String>,
    #[command(flatten)]
    pub verbosity: Verbosity,
}

pub(crate) const RESTART_HELP: &str = "\
Applies an edited config. The domU stays on the host where it is running.
It is shut down only if the checks find that it would start again.
With the same disks, that also works while its standby is off.

Examples:
  xen-migrate restart web
  xen-migrate restart web --force";

#[derive(Debug, Clone, Args)]
pub struct RestartArgs {
    #[command(flatten)]
    pub stop: StopArgs,
    /// Reset a guest that hangs: destroy it instead of shutting it down
    #[arg(long, conflicts_with = "timeout")]
    pub force: bool,
    /// With --force: show the plan, and run the checks
    #[arg(long, requires = "force")]
    pub dry_run: bool,
    /// With --force: do not ask
    #[arg(long, requires = "force")]
    pub yes: bool,
}

pub(crate) const CONSOLE_HELP: &str = "\
Another host is reached over root's own ssh. Leave the console with Ctrl-].

Examples:
  xen-migrate console web";

#[derive(Debug, Clone, Args)]
pub struct ConsoleArgs {
    /// The domU
    #[arg(value_parser = domu)]
    pub domu: DomuName,
}

pub(crate) const FORGET_HELP: &str = "\
Removes its migration state and the copies of its config, on all hosts.
Refused while it is running. Its disks, your own files and its history stay;
the files that still name it are listed.

Examples:
  xen-migrate forget web
  xen-migrate forget web --dead dom0-gamma";

#[derive(Debug, Clone, Args)]
pub struct ForgetArgs {
    /// The domU
    #[arg(value_parser = domu)]
    pub domu: DomuName,
    /// A host that is gone and cannot be asked; may be repeated
    #[arg(long, value_name = "HOST", value_parser = host)]
    pub dead: Vec<HostName>,
    /// Why, for the history
    #[arg(long, value_name = "TEXT", value_parser = reason)]
    pub reason: Option<String>,
    #[command(flatten)]
    pub verbosity: Verbosity,
}

pub(crate) const HISTORY_HELP: &str = "\
Migrations, starts, stops and failovers on this host, oldest first. About 3000
entries are kept. Each is by a user, a peer, the boot, Pacemaker or the system.

Examples:
  xen-migrate history
  xen-migrate history web --json";

#[derive(Debug, Clone, Args)]
pub struct HistoryArgs {
    /// Only this domU
    #[arg(value_parser = domu)]
    pub domu: Option<DomuName>,
    /// On all hosts
    #[arg(long)]
    pub fleet: bool,
    /// JSON output
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub color: ColorOption,
}
