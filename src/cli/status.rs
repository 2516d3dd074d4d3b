//! The arguments of `status`, `where` and `check`.

use crate::cli::common::{domu, host};
use crate::core::report::names::{DomuName, HostName};
use clap::{Args, ColorChoice, ValueEnum};

pub(crate) const STATUS_HELP: &str = "\
States:
  running        on HOST
  away           on HOST, by the state file of this host; --fleet looks there
  migrating      a migration is in progress
  interrupted    a migration has ended halfway: xen-migrate recover
  frozen         on HOST, but DRBD holds back its writes
  stopped        on no host
  off            stopped on purpose, by xen-migrate stop
  not found      only an entry in the table has this name
  unreachable    its host does not answer
  cut off        its host does not answer here, but another host (--fleet)
  unknown        not running here, and the peer cannot be seen
  RUNNING TWICE  on two hosts
  paused, crashed, shut down and others are those of xl.

DRBD:
  ok, resync, dual-primary, outdated, not connected, disk failed, down,
  StandAlone, split brain, degraded, suspended, no quorum

For scripts: -H and -o keep their columns, domUs and hosts have no spaces, and
problems go to standard error. --json has more.

Exit codes:
  0 done, also when there are problems (with --exit-code: 1)
  2 an unknown domU, or an error in migrate-tab.txt
  4 a host is unreachable (--fleet)
  5 a domU is running on two hosts (--fleet)
  With -o nagios: 0 OK, 1 WARNING, 2 CRITICAL, 3 UNKNOWN

Examples:
  xen-migrate status
  xen-migrate status web mail --json
  xen-migrate status --fleet --problems
  xen-migrate status --host dom0-beta -o wide
  xen-migrate status -H -o name
  xen-migrate status --notify /usr/local/sbin/mail-root";

pub(crate) const WHERE_HELP: &str = "\
Exit codes:
  0 found
  1 stopped
  2 not found
  4 not found, and a host is unreachable
  5 running on two hosts

Examples:
  xen-migrate where web
  xen-migrate where web --json";

pub(crate) const CHECK_HELP: &str = "\
An error would stop a migration, a warning would not. Nothing is changed; with
--sync a peer that has the disks of a domU, but no config, gets a copy. It is
used as long as there is no file in /etc/xen.

Exit codes:
  0 ready, perhaps with warnings (with --exit-code: 1)
  3 a migration would be refused or fail
  4 a host is unreachable, everything else is ready
  With -o nagios: 0 OK, 1 WARNING, 2 CRITICAL, 3 UNKNOWN

Examples:
  xen-migrate check
  xen-migrate check web mail
  xen-migrate check --peer dom0-beta
  xen-migrate check --sync
  xen-migrate check ALL --json";

#[derive(Debug, Clone, Args)]
pub struct StatusArgs {
    /// DomUs to show [default: ALL]
    #[arg(value_name = "ALL|DOMU")]
    pub domus: Vec<String>,
    /// Ask all hosts: the peers, their peers, and so on
    #[arg(long)]
    pub fleet: bool,
    /// Leave out the domUs that are well
    #[arg(long, conflicts_with = "json")]
    pub problems: bool,
    /// Like --fleet, for one host and its domUs
    #[arg(long, value_name = "HOST", value_parser = host, conflicts_with = "notify")]
    pub host: Option<HostName>,
    /// wide, name (only names) or nagios (a plugin)
    #[arg(short, long, value_name = "FORMAT", hide_possible_values = true)]
    pub output: Option<StatusFormat>,
    /// No header line
    #[arg(short = 'H', long)]
    pub no_header: bool,
    /// Show it again every two seconds, until Ctrl-C
    #[arg(long, conflicts_with = "json")]
    pub watch: bool,
    /// Exit 1 if there is a problem
    #[arg(long)]
    pub exit_code: bool,
    /// Run PROGRAM with the text of new problems as $1 (for cron)
    #[arg(long, value_name = "PROGRAM")]
    pub notify: Option<String>,
    /// With --notify: also tell when a problem is over
    #[arg(long, requires = "notify", hide_short_help = true)]
    pub resolved: bool,
    /// JSON output
    #[arg(long, conflicts_with_all = ["output", "no_header"])]
    pub json: bool,
    #[command(flatten)]
    pub color: ColorOption,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum StatusFormat {
    Wide,
    Name,
    Nagios,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum CheckFormat {
    Nagios,
}

// No doc comment: clap would print it as the description of each subcommand that has it.
#[derive(Debug, Clone, Copy, Args)]
pub struct ColorOption {
    /// Colours: auto, always or never [default: auto]
    #[arg(
        long = "color",
        value_name = "WHEN",
        default_value = "auto",
        hide_default_value = true,
        hide_possible_values = true
    )]
    pub when: ColorChoice,
}

#[derive(Debug, Clone, Args)]
pub struct WhereArgs {
    /// The domU
    #[arg(value_parser = domu)]
    pub domu: DomuName,
    /// JSON output
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Clone, Args)]
pub struct CheckArgs {
    /// DomUs to check [default: ALL]
    #[arg(value_name = "ALL|DOMU")]
    pub domus: Vec<String>,
    /// On all hosts
    #[arg(long, conflicts_with_all = ["domus", "peer", "sync", "sync_only", "replace_config", "output"])]
    pub fleet: bool,
    /// Only this host, and the domUs that may go there
    #[arg(long, value_name = "HOST", value_parser = host)]
    pub peer: Option<HostName>,
    /// Bring the peers up to date: send configs, and tell them of stop and start
    #[arg(long)]
    pub sync: bool,
    /// Only send the list, whose configs a standby takes only if they are sound and newer
    #[arg(long, hide = true, conflicts_with_all = ["sync", "sync_only", "replace_config"], requires = "domus")]
    pub send_list: bool,
    /// Only send the list of domUs to the standbys that lack it; for a timer or cron
    #[arg(long, conflicts_with_all = ["domus", "peer", "sync", "json", "output", "replace_config"])]
    pub sync_only: bool,
    /// Replace the config on this host by the one that --sync has sent; keeps a backup
    #[arg(long, requires = "domus", conflicts_with_all = ["sync", "peer", "json"])]
    pub replace_config: bool,
    /// Exit 1 if there is a warning
    #[arg(long)]
    pub exit_code: bool,
    /// Show what is ok, too
    #[arg(short, long, conflicts_with = "json")]
    pub verbose: bool,
    /// nagios: as a monitoring plugin
    #[arg(short, long, value_name = "FORMAT", hide_possible_values = true)]
    #[arg(conflicts_with_all = ["json", "sync", "replace_config"])]
    pub output: Option<CheckFormat>,
    /// JSON output
    #[arg(long)]
    pub json: bool,
}

impl CheckArgs {
    /// Whether it checks named domUs for a person or as JSON, and replaces no config.
    pub(crate) fn is_of_named_domus(&self) -> bool {
        are_names(&self.domus) && !self.replace_config && self.output.is_none()
    }
}

fn are_names(words: &[String]) -> bool {
    !words.is_empty() && words.iter().all(|word| word != "ALL")
}

impl StatusArgs {
    /// Whether it shows named domUs once, as one host sees them, and not for monitoring.
    pub(crate) fn is_of_named_domus(&self) -> bool {
        let is_monitoring = self.notify.is_some() || self.output == Some(StatusFormat::Nagios);
        are_names(&self.domus) && !self.asks_all_hosts() && !self.watch && !is_monitoring
    }

    pub(crate) fn is_read_by_a_program(&self) -> bool {
        let is_table = matches!(self.output, None | Some(StatusFormat::Wide));
        self.json || self.notify.is_some() || !is_table
    }

    pub(crate) fn asks_all_hosts(&self) -> bool {
        self.fleet || self.host.is_some()
    }
}
