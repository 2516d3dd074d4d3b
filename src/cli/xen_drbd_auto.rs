//! The command line of xen-drbd-auto.

use crate::cli::common::{GlobalOptions, domu, jobs};
use crate::cli::status::ColorOption;
use crate::core::report::names::DomuName;
use clap::{Args, Parser, Subcommand};
use std::num::NonZeroU8;

/// Starts domUs on DRBD when it is safe.
#[derive(Debug, Parser)]
#[command(
    name = "xen-drbd-auto",
    version,
    about = "Start domUs on DRBD at boot, unless another host may be running them",
    after_help = EXAMPLES,
    max_term_width = 80
)]
pub struct XenDrbdAutoCli {
    #[command(flatten)]
    pub everywhere: GlobalOptions,
    #[command(subcommand)]
    pub verb: XenDrbdAutoVerb,
}

const EXAMPLES: &str = "\
Examples:
  xen-drbd-auto start          start what is safe, wait for the rest
  xen-drbd-auto status         what was started, and what is waiting for what
  xen-drbd-auto reload         recheck now
  xen-drbd-auto explain web    all decisions about web since boot

Exit codes:
  0 success
  1 failed
  2 usage or config error
  3 refused, no changes made
  4 a host is unreachable
  5 you must decide, or the state of a domU is unknown
Those of status are in: xen-drbd-auto status --help";

const START: &str = "\
A domU is started when DRBD is connected and Secondary on all hosts, and its
disks here are UpToDate. The others are waited for in the background. Running
domUs are not affected, so start can be repeated at any time.

The order is that of the file names. For a pause between two starts, write
PAUSE=10s into /etc/default/xen-drbd-auto.

Exit codes:
  0 every domU is started, left alone or waited for
  1 failed
  2 config error; the other domUs were started
  3 another start is running, no changes made

Examples:
  xen-drbd-auto start
  xen-drbd-auto start web      only web, if it is safe now
  xen-drbd-auto start --jobs 4
  /etc/init.d/xen-drbd-auto start";

const STOP: &str = "\
Running domUs are not affected. Waiting domUs are not started any more.
Only when sysvinit takes the host down, the domUs on DRBD are shut down.

Examples:
  xen-drbd-auto stop";

const RELOAD: &str = "\
Reads all configs again. The same as start if the daemon is not running.

Examples:
  xen-drbd-auto reload";

const STATUS: &str = "\
States:
  running          here
  force-started    here, by xen-migrate failover
  running on peer  its disk is in use there
  away             migrated by xen-migrate
  off              kept off by xen-migrate stop
  waiting          checked again when DRBD changes, every 5 minutes at least
  not running      manual action needed
  config error     xen-drbd-auto explain DOMU shows the place
  stopped          shut down since it was started
  not here         stopped or migrated since, and its peer cannot be asked
The daemon finishes when no domU is waiting.

Exit codes (LSB):
  0 the daemon is running, or finished
  1 the daemon has crashed or does not respond
  3 not run since boot, or stopped by an admin
  4 unknown

Examples:
  xen-drbd-auto status
  xen-drbd-auto status --json";

const EXPLAIN: &str = "\
Oldest first. The same decision again is only counted.

Examples:
  xen-drbd-auto explain web";

/// The options of `start`, which also apply to the daemon that it leaves behind.
#[derive(Debug, Clone, Copy, Args)]
pub struct StartOptions {
    /// DRBD 9: start with a quorum although a host is missing
    #[arg(long)]
    pub trust_quorum: bool,
    /// Start N domUs in parallel
    #[arg(long, value_name = "N", default_value = "1", value_parser = jobs::<255>)]
    pub jobs: NonZeroU8,
}

#[derive(Debug, Subcommand)]
pub enum XenDrbdAutoVerb {
    /// Start all domUs that are safe to start, wait for the others
    #[command(after_help = START)]
    Start {
        /// Only this domU, and now or not at all
        #[arg(value_parser = domu)]
        domu: Option<DomuName>,
        #[command(flatten)]
        options: StartOptions,
    },
    /// Stop the background daemon
    #[command(after_help = STOP)]
    Stop,
    /// Restart the background daemon
    #[command(after_help = "Running domUs are not affected.\n\nExamples:\n  xen-drbd-auto restart")]
    Restart(StartOptions),
    /// Recheck now
    #[command(after_help = RELOAD)]
    Reload,
    /// The same as reload
    #[command(
        name = "force-reload",
        after_help = "Examples:\n  xen-drbd-auto force-reload"
    )]
    ForceReload,
    /// Show which domUs are running or waiting, and why
    #[command(after_help = STATUS)]
    Status {
        /// JSON output
        #[arg(long)]
        json: bool,
        /// Prometheus metrics
        #[arg(long, conflicts_with = "json")]
        metrics: bool,
        #[command(flatten)]
        color: ColorOption,
    },
    /// Show all decisions about a domU since boot
    #[command(after_help = EXPLAIN)]
    Explain {
        /// The domU
        #[arg(value_parser = domu)]
        domu: DomuName,
    },
    /// Wait in the foreground: what `start` leaves in the background, and what the systemd unit runs
    #[command(hide = true)]
    Daemon {
        /// First decide once for every domU, as `start` does
        #[arg(long)]
        start: bool,
        #[command(flatten)]
        options: StartOptions,
    },
    /// Shut down the domUs on DRBD: what xen-drbd-shutdown.service runs when the host goes down
    #[command(hide = true)]
    ShutDownDomus,
    /// Hide their saved images from xendomains: what xen-drbd-no-restore.service runs at boot
    #[command(hide = true)]
    SetImagesAside,
    // Holds a domU's lock while its `xl create` runs, even if the process that starts it is killed.
    /// Runs a program with the lock that our caller handed to us, and without handing it on: see [`crate::applets::lock_keeper`]
    #[command(hide = true)]
    Keep {
        /// What it may take, in milliseconds; 0 is for ever
        limit: u64,
        /// The program and its arguments
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    // Replaces itself with the program, which the kernel then kills if the parent process dies.
    /// Becomes a program that is killed when our caller dies: see [`crate::applets::lock_keeper`]
    #[command(hide = true)]
    Bound {
        /// The pid of our caller
        parent: u32,
        /// The program and its arguments
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    // The init script is a link to this executable, so its LSB header is a string in it. Printing
    // that string keeps the linker from removing it; see `applets/lsb_header.rs`.
    /// The header that an init script has (update-rc.d finds it in this executable)
    #[command(name = "init-info", hide = true)]
    InitInfo,
}
