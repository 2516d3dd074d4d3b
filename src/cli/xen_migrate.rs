//! The command line of xen-migrate: its verbs, and the options of some of them. The other options
//! are in `lifecycle.rs`, `migrate.rs` and `status.rs`.
//!
//! clap prints the doc comments of the verbs and options as their help. A constant `…_HELP` is the
//! text below the options of one verb.

use super::common::program;
use crate::cli::common::{
    BadValue, GlobalOptions, Verbosity, check_all_or_names, domu, host, reason, time,
};
use crate::cli::disk::{DISK_HELP, DiskArgs};
use crate::cli::guests::{CREATE_HELP, CreateArgs, EDIT_HELP, EditArgs, REMOVE_HELP, RemoveArgs};
use crate::cli::hosts::{HOSTS_HELP, HostsArgs};
use crate::cli::lifecycle::{
    CONSOLE_HELP, ConsoleArgs, FORGET_HELP, ForgetArgs, HISTORY_HELP, HistoryArgs, RESTART_HELP,
    RestartArgs, START_HELP, STOP_HELP, StartArgs, StopArgs,
};
use crate::cli::migrate::{self, DomuArgument};
use crate::cli::power::{POWER_HELP, PowerArgs};
use crate::cli::snapshot::{ROLLBACK_HELP, RollbackArgs, SNAPSHOT_HELP, SnapshotArgs};
use crate::cli::status::{CHECK_HELP, CheckArgs, STATUS_HELP, StatusArgs, WHERE_HELP, WhereArgs};
use crate::core::command_forwarding::GuestVerb;
use crate::core::report::exit::Failure;
use crate::core::report::names::{DomuName, HostName};
use crate::msg;
use clap::{Args, Parser, Subcommand};
use std::time::Duration;

/// Migrates domUs to another host and back.
#[derive(Debug, Parser)]
#[command(
    name = "xen-migrate",
    version,
    about = "Migrate Xen domUs on DRBD between hosts, and back",
    after_help = EXAMPLES,
    max_term_width = 80
)]
pub struct XenMigrateCli {
    #[command(flatten)]
    pub everywhere: GlobalOptions,
    #[command(subcommand)]
    pub verb: XenMigrateVerb,
}

const EXAMPLES: &str = "\
Examples:
  xen-migrate status               where every domU is
  xen-migrate check                what would prevent a migration
  xen-migrate migrate web          to its peer
  xen-migrate reverse web          and back
  xen-migrate migrate ALL          empty this host for maintenance
  xen-migrate reverse ALL          bring everything back
  xen-migrate rebalance            every domU of all hosts goes home
  xen-migrate stop web             shut it down, and keep it off
  xen-migrate history              who moved what, and when
  xen-migrate recover              after an interrupted migration
  xen-migrate failover dom0-beta   when that host is dead

After setup ALL, a command for named domUs can be typed on any host.

Exit codes:
  0 success
  1 failed
  2 wrong usage, or an error in a file
  3 refused, no changes made
  4 a host is unreachable, no changes made
  5 you must decide, or the state of a domU is unknown
  6 partly failed";

const FAILOVER_HELP: &str = "\
With a HOST, every surviving host starts its share of that host's domUs, and
stalled domUs go on. You are asked for the reason, and whether HOST is off. Old
data is named before that question. HOST then counts as dead until it answers.
If only its disks have failed, HOST may stay on, and does not count as dead.

With a DOMU, it starts on this host: its home or its standby.

Refused while any host has the domU, while DRBD sees a Primary, and while the
dead host responds on the network: switch that one off, and repeat.
Writes made on the dead host after the link was lost will be lost.

Examples:
  xen-migrate failover dom0-beta
  xen-migrate failover dom0-beta --dry-run
  xen-migrate failover dom0-beta --power-off
  xen-migrate failover dom0-beta --reason 'burnt' --yes
  xen-migrate failover web --reason 'dom0-beta: unplugged'";

#[derive(Debug, Clone, Args)]
pub struct FailoverArgs {
    /// The dead host, or one domU
    #[arg(value_name = "HOST|DOMU", value_parser = migrate::all_or_domu)]
    pub which: DomuArgument,
    /// How you verified that its host is down (logged)
    #[arg(long, value_name = "TEXT")]
    #[arg(default_value = "", hide_default_value = true)]
    pub reason: String,
    /// After ALL, the older form: start the domUs of this dead host, only here
    #[arg(long, value_name = "HOST", value_parser = host, hide_short_help = true)]
    pub host: Option<HostName>,
    /// With ALL: on all surviving hosts
    #[arg(long, conflicts_with_all = ["share", "only_declare"], hide_short_help = true)]
    pub fleet: bool,
    /// With HOST: first switch the host off (power-tab.txt)
    #[arg(long, conflicts_with_all = ["share", "only_declare", "on", "not_dead"])]
    pub power_off: bool,
    /// With HOST: leave this domU out; may be repeated
    #[arg(long, value_name = "DOMU", value_parser = domu)]
    pub except: Vec<DomuName>,
    /// Do not ask whether the host is switched off; needed without a terminal
    #[arg(long)]
    pub yes: bool,
    /// Another host with its disks that is dead as well; may be repeated
    #[arg(long, value_name = "HOST", value_parser = host)]
    pub dead: Vec<HostName>,
    /// Show what would be done and what would be lost
    #[arg(long)]
    pub dry_run: bool,
    /// Also start on data that is old or doubtful
    #[arg(long)]
    pub accept_old_data: bool,
    /// With HOST: take back that the host is dead, and start nothing
    #[arg(long, conflicts_with_all = ["dry_run", "except", "dead", "accept_old_data"])]
    pub not_dead: bool,
    /// Print the result for each domU as JSON; needs --yes or --dry-run
    #[arg(long, hide_short_help = true, conflicts_with_all = ["not_dead", "results"])]
    pub json: bool,
    // The failover of a host passes these hidden options to the survivors.
    /// The host is up and only its disks have failed: call no host dead
    #[arg(long, hide = true, conflicts_with_all = ["power_off", "unattended", "fleet", "only_declare", "only_prepare"])]
    pub failed_disks: bool,
    /// Do not log in to this host: it has just denied the key, and sshd punishes more attempts
    #[arg(long, hide = true, value_name = "HOST", value_parser = host)]
    pub denied_by: Vec<HostName>,
    /// Start only what the cluster proves to be safe
    #[arg(long, hide = true, conflicts_with_all = ["accept_old_data", "power_off"])]
    pub unattended: bool,
    /// Do not wait for this host: the cluster has lost it, and a probe has just found it silent
    #[arg(long, hide = true, value_name = "HOST", value_parser = host, requires = "unattended")]
    pub silent: Vec<HostName>,
    /// Send the result to the failover that this is a part of
    #[arg(long, hide = true)]
    pub results: bool,
    #[command(flatten)]
    pub part: FailoverPart,
    #[command(flatten)]
    pub verbosity: Verbosity,
}

// `failover --fleet` runs a process with these hidden options for each part of its work.
#[derive(Debug, Clone, Default, Args)]
pub struct FailoverPart {
    /// Start exactly these domUs, in this order
    #[arg(long, hide = true, value_name = "DOMU", value_parser = domu, requires = "host")]
    pub share: Vec<DomuName>,
    /// Start this one of them even on old data
    #[arg(long, hide = true, value_name = "DOMU", value_parser = domu, requires = "share", conflicts_with = "unattended")]
    pub old_data_of: Vec<DomuName>,
    /// Start nothing, and save that the hosts are dead
    #[arg(long, hide = true, requires = "host", conflicts_with = "share")]
    pub only_declare: bool,
    /// Start nothing, end the stalls, and tell the cluster of --except
    #[arg(long, hide = true, requires = "host", conflicts_with_all = ["share", "only_declare", "fleet", "power_off"])]
    pub only_prepare: bool,
    /// Have that host do it
    #[arg(long, hide = true, value_name = "HOST", value_parser = host)]
    pub on: Option<HostName>,
}

impl FailoverPart {
    pub(crate) fn is_part(&self) -> bool {
        !self.share.is_empty() || self.only_declare || self.only_prepare
    }
}

const INIT_HELP: &str = "\
For each domU that is running here on DRBD: the hosts that have its disks, by
drbd.conf.

Examples:
  xen-migrate init
  xen-migrate init --write";

#[derive(Debug, Clone, Args)]
pub struct InitArgs {
    /// Add them to the file
    #[arg(long)]
    pub write: bool,
}

const MAINTENANCE_HELP: &str = "\
Until it ends, peers send no domU here and xen-drbd-auto starts none. What is
running goes on: xen-migrate migrate ALL empties this host.

Examples:
  xen-migrate maintenance --for 4h --reason 'new fan'
  xen-migrate maintenance            show it
  xen-migrate maintenance --end";

#[derive(Debug, Clone, Args)]
pub struct MaintenanceArgs {
    /// How long; then it ends by itself
    #[arg(long = "for", value_name = "TIME", value_parser = time, requires = "reason")]
    pub time: Option<Duration>,
    /// Shown wherever a domU is refused
    #[arg(long, value_name = "TEXT", value_parser = reason, requires = "time")]
    pub reason: Option<String>,
    /// End it now
    #[arg(long, conflicts_with = "time")]
    pub end: bool,
    /// Of the cluster instead: no host is fenced or reset, and nothing fails over
    #[arg(long)]
    pub cluster: bool,
}

const RECOVER_HELP: &str = "\
--keep ends a split brain on all hosts and disks. It shows how much each side
has written, asks once, and logs in to the other hosts as root.

Examples:
  xen-migrate recover
  xen-migrate recover web
  xen-migrate recover web db --keep dom0-beta --dry-run
  xen-migrate recover ALL --keep dom0-beta";

#[derive(Debug, Clone, Args)]
pub struct RecoverArgs {
    /// ALL (the default), or one domU
    #[arg(value_name = "ALL|DOMU", value_parser = migrate::all_or_domu)]
    pub domu: Option<DomuArgument>,
    #[command(flatten)]
    pub split: KeepArgs,
    #[command(flatten)]
    pub verbosity: Verbosity,
}

impl RecoverArgs {
    pub(crate) fn named_domu(&self) -> Option<&DomuName> {
        self.domu.as_ref()?.name()
    }
}

#[derive(Debug, Clone, Args)]
pub struct KeepArgs {
    /// With --keep: further domUs
    #[arg(value_name = "DOMU", value_parser = domu, requires = "keep")]
    pub more: Vec<DomuName>,
    /// End a split brain: discard what the other hosts have written
    #[arg(long, value_name = "HOST", value_parser = host, requires = "domu")]
    pub keep: Option<HostName>,
    /// With --keep: do not ask
    #[arg(long, requires = "keep")]
    pub yes: bool,
    /// With --keep: show what would be done
    #[arg(long, requires = "keep")]
    pub dry_run: bool,
}

const REBALANCE_HELP: &str = "\
Home is the host whose migrate-tab.txt has the domU. Every host that
status --fleet shows is asked. The plan is shown first.

Examples:
  xen-migrate rebalance
  xen-migrate rebalance --except db --yes";

#[derive(Debug, Clone, Args)]
pub struct RebalanceArgs {
    /// Leave this domU where it is; may be repeated
    #[arg(long, value_name = "DOMU", value_parser = domu)]
    pub except: Vec<DomuName>,
    /// Do not ask before migrating them
    #[arg(long)]
    pub yes: bool,
    /// Show the plan only
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub verbosity: Verbosity,
}

#[derive(Debug, Clone, Subcommand)]
pub enum XenMigrateVerb {
    /// Show where each domU runs
    #[command(after_help = STATUS_HELP)]
    Status(StatusArgs),
    /// Find a domU on all hosts
    #[command(after_help = WHERE_HELP)]
    Where(WhereArgs),
    /// Show the hosts, and how much room each has
    #[command(after_help = HOSTS_HELP)]
    Hosts(HostsArgs),
    /// Check for anything that would prevent a migration
    #[command(after_help = CHECK_HELP)]
    Check(CheckArgs),
    /// Migrate domUs to their peers (ALL: empty this host)
    #[command(
        after_help = migrate::MIGRATE_EXAMPLES,
        override_usage = "xen-migrate migrate [OPTIONS] <ALL|DOMU>... [HOST]"
    )]
    Migrate(migrate::MigrateArgs),
    /// Bring migrated domUs back home
    #[command(after_help = migrate::REVERSE_EXAMPLES, visible_alias = "return")]
    Reverse(migrate::ReverseArgs),
    /// Shut a domU down, and keep it off
    #[command(after_help = STOP_HELP)]
    Stop(StopArgs),
    /// Start a domU that is stopped
    #[command(after_help = START_HELP)]
    Start(StartArgs),
    /// Shut a domU down, and start it from its config
    #[command(after_help = RESTART_HELP)]
    Restart(RestartArgs),
    /// Attach to the console of a domU, wherever it runs
    #[command(after_help = CONSOLE_HELP)]
    Console(ConsoleArgs),
    /// Remove what the hosts keep of a domU that no longer exists
    #[command(after_help = FORGET_HELP)]
    Forget(ForgetArgs),
    /// Show what was done to domUs, when and by whom
    #[command(after_help = HISTORY_HELP)]
    History(HistoryArgs),
    /// Keep domUs away from this host for a while
    #[command(after_help = MAINTENANCE_HELP)]
    Maintenance(MaintenanceArgs),
    /// Bring every domU of all hosts home
    #[command(after_help = REBALANCE_HELP)]
    Rebalance(RebalanceArgs),
    /// Start the domUs of a dead host on the surviving hosts
    #[command(after_help = FAILOVER_HELP)]
    Failover(FailoverArgs),
    /// Show or switch the power of a host
    #[command(after_help = POWER_HELP)]
    Power(PowerArgs),
    /// Finish or roll back migrations, and repair split brains
    #[command(after_help = RECOVER_HELP)]
    Recover(RecoverArgs),
    /// Test the connection to a peer
    #[command(after_help = "Examples:\n  xen-migrate ping dom0-beta")]
    Ping {
        /// The Dom0
        #[arg(value_parser = host)]
        host: HostName,
    },
    /// Answer another host (what the migration key may run)
    #[command(
        after_help = "In authorized_keys:\n  from=\"192.0.2.1\",restrict,command=\"/usr/local/bin/xen-migrate migrate2\" ssh-ed25519 …"
    )]
    Migrate2(Migrate2Args),
    /// Add missing entries, and restore configs from the standbys
    #[command(after_help = INIT_HELP)]
    Init(InitArgs),
    /// Create the migration keys, and install them on the hosts
    #[command(after_help = SETUP_HELP)]
    Setup(SetupArgs),
    /// List, add, grow, move, rebuild or remove the disks of domUs
    #[command(after_help = DISK_HELP)]
    Disk(DiskArgs),
    /// Create a domU from an image, or clone one
    #[command(after_help = CREATE_HELP)]
    Create(Box<CreateArgs>),
    /// Change the config of a domU
    #[command(after_help = EDIT_HELP)]
    Edit(EditArgs),
    /// Take a domU and its disks from all hosts
    #[command(after_help = REMOVE_HELP)]
    Remove(RemoveArgs),
    /// Take, list or delete snapshots of a domU
    #[command(after_help = SNAPSHOT_HELP)]
    Snapshot(SnapshotArgs),
    /// Put a domU back to a snapshot
    #[command(after_help = ROLLBACK_HELP)]
    Rollback(RollbackArgs),
}

impl XenMigrateVerb {
    /// The verb, if the command is about named domUs, and so works on any host.
    pub(crate) fn guest_verb(&self) -> Option<GuestVerb> {
        let is_by_name =
            |which: &migrate::DomuSelection| !which.is_all() && which.except.is_empty();
        Some(match self {
            XenMigrateVerb::Start(_) => GuestVerb::Start,
            XenMigrateVerb::Stop(_) => GuestVerb::Stop,
            // No migration key may destroy a guest.
            XenMigrateVerb::Restart(args) if !args.force => GuestVerb::Restart,
            XenMigrateVerb::Migrate(args)
                if is_by_name(&args.which) && !args.shutdown && !args.make_home =>
            {
                GuestVerb::Migrate {
                    is_cold: args.how.cold,
                }
            }
            XenMigrateVerb::Reverse(args) if is_by_name(&args.which) && !args.evacuated => {
                GuestVerb::Reverse
            }
            XenMigrateVerb::Check(args) if args.is_of_named_domus() => GuestVerb::Check,
            XenMigrateVerb::History(args) if args.domu.is_some() && !args.fleet => {
                GuestVerb::History
            }
            XenMigrateVerb::Status(args) if args.is_of_named_domus() => GuestVerb::Status,
            XenMigrateVerb::Recover(args)
                if args.named_domu().is_some() && args.split.keep.is_none() =>
            {
                GuestVerb::Recover
            }
            _ => return None,
        })
    }

    /// Checks what clap cannot.
    pub(crate) fn check_usage(&self) -> Result<(), Failure> {
        match self {
            XenMigrateVerb::Reverse(migrate::ReverseArgs { which, .. }) => which.check_usage(),
            XenMigrateVerb::Status(StatusArgs { domus, .. })
            | XenMigrateVerb::Check(CheckArgs { domus, .. }) => {
                let has_all = domus.iter().any(|word| word == "ALL");
                let hint = "";
                check_all_or_names(has_all, domus.len(), hint)
            }
            _ => Ok(()),
        }
    }
}

/// The arguments of the forced command in authorized_keys.
#[derive(Debug, Clone, Default, Args)]
pub struct Migrate2Args {
    /// The Dom0 that this key belongs to; without it, the name it gives must have the address it comes from
    #[arg(long, value_name = "HOST", value_parser = host)]
    pub peer: Option<HostName>,
    /// That Dom0 may start, stop, migrate and fail over any domU here
    #[arg(long)]
    pub fleet: bool,
}

/// `xen-migrate migrate2 …` alone. Each request of a peer is a new process, and defining all verbs
/// takes several times as long as parsing this one.
#[derive(Debug, Parser)]
pub(crate) struct Migrate2Cli {
    #[command(flatten)]
    everywhere: GlobalOptions,
    #[command(flatten)]
    args: Migrate2Args,
}

impl From<Migrate2Cli> for XenMigrateCli {
    fn from(cli: Migrate2Cli) -> XenMigrateCli {
        XenMigrateCli {
            everywhere: cli.everywhere,
            verb: XenMigrateVerb::Migrate2(cli.args),
        }
    }
}

const SETUP_HELP: &str = "\
ALL connects every host to every other, over root's own ssh from this one.
Each host may then start, stop, migrate and fail over the domUs of all others.
ALL also replaces the defaults of Xen and DRBD that endanger a domU.
It gives the disks of domUs the DRBD options that disk add writes.
The key for a single HOST allows only what a migration needs.

Examples:
  xen-migrate setup ALL
  xen-migrate setup ALL --install
  xen-migrate setup ALL --cluster
  xen-migrate setup dom0-beta --install
  xen-migrate setup dom0-delta --renamed-from dom0-alpha";

#[derive(Debug, Clone, Args)]
pub struct SetupArgs {
    /// The peer, or ALL for every host; with --renamed-from, the new name of a host
    #[arg(value_name = "ALL|HOST", value_parser = all_or_host)]
    pub which: HostArgument,
    /// Put the line into authorized_keys on the peer, over root's own ssh
    #[arg(long)]
    pub install: bool,
    /// With ALL: also these hosts, which share no disk with the fleet yet
    #[arg(long, value_name = "HOST", value_parser = host, value_delimiter = ',')]
    pub add: Vec<HostName>,
    /// With ALL: go without this host, which is down; may be repeated
    #[arg(long, value_name = "HOST", value_parser = host, conflicts_with_all = ["print", "cluster", "no_cluster"], hide_short_help = true)]
    pub except: Vec<HostName>,
    /// With ALL: create the keys, and only print each host's lines for authorized_keys
    #[arg(long, conflicts_with_all = ["install", "cluster", "no_cluster"], hide_short_help = true)]
    pub print: bool,
    /// With ALL: also a Pacemaker cluster, for failover without a person
    #[arg(long)]
    pub cluster: bool,
    /// With --cluster: a host that is lost resets itself (sbd; three hosts or more)
    #[arg(long, requires = "cluster", hide_short_help = true)]
    pub watchdog: bool,
    /// With --cluster: this third machine gives a pair its deciding vote; implies --watchdog
    #[arg(long, value_name = "HOST", value_parser = host, requires = "cluster", hide_short_help = true)]
    pub qdevice: Option<HostName>,
    /// With --cluster: remove a pair's qdevice and watchdog
    #[arg(
        long,
        requires = "cluster",
        conflicts_with = "qdevice",
        hide_short_help = true
    )]
    pub no_qdevice: bool,
    /// With ALL and --install: drop the retired hosts without asking
    #[arg(long, requires = "install", hide_short_help = true)]
    pub yes: bool,
    /// With ALL: remove that cluster
    #[arg(long, conflicts_with = "cluster", hide_short_help = true)]
    pub no_cluster: bool,
    /// The addresses that the peer sees us come from, with commas between them (default: one for each route to it)
    #[arg(long, value_name = "ADDRESS", value_parser = addresses)]
    pub from: Option<String>,
    /// Where xen-migrate is on the peer (default: where it is here, in a folder `bin`; else /usr/local/bin/xen-migrate)
    #[arg(long, value_name = "FILE", value_parser = program)]
    pub program: Option<String>,
    /// The kind of key, for peers too old for ed25519
    #[arg(long, value_name = "ed25519|rsa", default_value = "ed25519", value_parser = ["ed25519", "rsa"])]
    pub key_type: String,
    /// HOST was called OLD: correct the state file and the key; type it on every host
    #[arg(long, value_name = "OLD", value_parser = host, conflicts_with_all = ["install", "from", "program", "key_type"])]
    pub renamed_from: Option<HostName>,
    /// Do the step of setup ALL that standard input has
    #[arg(long, hide = true)]
    pub step: bool,
}

#[derive(Debug, Clone)]
pub enum HostArgument {
    All,
    Host(HostName),
}

fn all_or_host(word: &str) -> Result<HostArgument, BadValue> {
    match word {
        "ALL" => Ok(HostArgument::All),
        _ => host(word).map(HostArgument::Host),
    }
}

/// The value of `from=` in authorized_keys: IP addresses with commas between them, and no patterns.
fn addresses(list: &str) -> Result<String, BadValue> {
    let mut addresses = Vec::new();
    for word in list.split(',') {
        let address = word.parse::<std::net::IpAddr>();
        let address = address.map_err(|_| BadValue(msg!("an IP address is expected")))?;
        addresses.push(address.to_string());
    }
    Ok(addresses.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_definitions_are_sound() {
        XenMigrateCli::command().debug_assert();
    }

    #[test]
    fn the_forced_command_is_read_alike_by_itself_and_as_a_verb() {
        for line in [
            "migrate2",
            "migrate2 --peer beta --fleet --root /x --toolstack=xm",
            "migrate2 --path /a:/b --requester me --remote-reader fr",
            "migrate2 --peer beta --peer gamma",
            "migrate2 --peer=-beta",
            "migrate2 status",
            "migrate2 --version",
            "migrate2 --help",
        ] {
            let alone = Migrate2Cli::try_parse_from(line.split(' ')).map(XenMigrateCli::from);
            let as_verb = XenMigrateCli::try_parse_from(format!("xen-migrate {line}").split(' '));
            let (alone, as_verb) = (alone.ok(), as_verb.ok());
            assert_eq!(format!("{alone:?}"), format!("{as_verb:?}"), "{line}");
        }
    }

    #[test]
    fn every_example_is_understood() {
        let command = XenMigrateCli::command();
        let mut examples = String::new();
        for verb in command.get_subcommands().chain([&command]) {
            examples += &format!("{}\n", verb.get_after_help().cloned().unwrap_or_default());
        }
        let mut lines: Vec<&str> = examples.lines().collect();
        lines.retain(|line| line.starts_with("  xen-migrate "));
        assert!(lines.len() > 10, "{lines:?}");
        for line in lines {
            let command = line.trim().split("  ").next().unwrap_or_default();
            // A text in quotes is one word.
            let words = command
                .split('\'')
                .enumerate()
                .flat_map(|(n, part)| match n % 2 {
                    0 => part.split_whitespace().collect::<Vec<_>>(),
                    _ => vec![part],
                });
            assert!(XenMigrateCli::try_parse_from(words).is_ok(), "{command}");
        }
    }

    #[test]
    fn names_are_checked_by_clap() {
        let is_valid = |args: &[&str]| {
            XenMigrateCli::try_parse_from([&["xen-migrate"], args].concat()).is_ok()
        };
        assert!(!is_valid(&["migrate", "a;b"]));
        assert!(!is_valid(&["migrate", "--jobs=0"]));
        assert!(!is_valid(&["ping", "-oProxyCommand=id"]));
        assert!(!is_valid(&["reverse", "1000"]));
        assert!(!is_valid(&["migrate", "web", "--ignore", "drbd"]));
        let is_program = |path| is_valid(&["setup", "dom0-beta", "--program", path]);
        assert!(is_program("/usr/bin/xen-migrate"));
        for path in ["xen-migrate", "/x\"y", "/x y"] {
            assert!(!is_program(path), "{path}");
        }
    }
}
