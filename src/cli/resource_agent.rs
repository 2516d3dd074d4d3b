//! The command lines of the agents, as Pacemaker calls them.

use crate::cli::common::GlobalOptions;
use clap::Parser;

/// Runs a domU for Pacemaker (ocf:xen-drbd:domu). Its parameters come as OCF_RESKEY_domu and the like
#[derive(Debug, Parser)]
#[command(name = "domu")]
pub(crate) struct ResourceAgentCli {
    #[command(flatten)]
    pub everywhere: GlobalOptions,
    /// start, stop, monitor, migrate_to, migrate_from, validate-all or meta-data
    #[arg(default_value = "")]
    pub action: String,
    /// Ignored, as the standard for agents wants it
    #[arg(hide = true)]
    pub more: Vec<String>,
}

/// Starts the domUs of fenced hosts for Pacemaker (ocf:xen-drbd:hosts)
#[derive(Debug, Parser)]
#[command(name = "hosts")]
pub(crate) struct HostsAgentCli {
    #[command(flatten)]
    pub everywhere: GlobalOptions,
    /// start, stop, monitor, notify, validate-all or meta-data
    #[arg(default_value = "")]
    pub action: String,
}

/// Switches a host off for Pacemaker, by power-tab.txt. Its options come on standard input
#[derive(Debug, Parser)]
#[command(name = "fence_xen_drbd")]
pub(crate) struct FenceAgentCli {
    #[command(flatten)]
    pub everywhere: GlobalOptions,
    /// metadata, list or monitor
    #[arg(short = 'o', long)]
    pub action: Option<String>,
}
