//! The command line of the resource agent, as Pacemaker calls it.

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
