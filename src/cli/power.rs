//! The command line of `xen-migrate power`.

use crate::cli::common::host;
use crate::core::report::names::HostName;
use clap::{Args, ValueEnum};

pub(crate) const POWER_HELP: &str = "\
The switches are in /etc/xen/power-tab.txt. off cuts the power without a
shutdown. It refuses a host that runs a domU, that a domU needs, or that does
not answer; for a dead host, see failover --power-off.

Examples:
  xen-migrate power dom0-beta
  xen-migrate power dom0-beta off
  xen-migrate power dom0-beta on";

#[derive(Debug, Clone, Args)]
pub struct PowerArgs {
    /// The Dom0
    #[arg(value_parser = host)]
    pub host: HostName,
    /// Switch it; without this, its switches are only asked
    #[arg(value_name = "on|off", hide_possible_values = true, ignore_case = true)]
    pub order: Option<PowerOrder>,
    /// Do not ask before switching it off
    #[arg(long)]
    pub yes: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum PowerOrder {
    On,
    Off,
}
