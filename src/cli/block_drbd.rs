//! The command line of `block-drbd`, as Xen calls it.

use crate::cli::common::GlobalOptions;
use crate::core::report::names::{DomuName, ResourceName};
use clap::{Parser, Subcommand};

/// Xen's hotplug script for drbd: disks. Xen names the disk in XENBUS_PATH
#[derive(Debug, Parser)]
#[command(name = "block-drbd", version)]
pub struct BlockDrbdCli {
    #[command(flatten)]
    pub everywhere: GlobalOptions,
    #[command(subcommand)]
    pub verb: BlockDrbdVerb,
}

#[derive(Debug, Subcommand)]
pub enum BlockDrbdVerb {
    /// Promote and attach the disk, unless its domU may be running elsewhere
    Add {
        /// Under xend, Xen's own script adds the target
        #[arg(hide = true)]
        ignored: Vec<String>,
    },
    /// Demote the disk, unless its domU is rebooting
    Remove {
        #[arg(hide = true)]
        ignored: Vec<String>,
    },
    #[command(flatten)]
    Background(BackgroundTask),
}

#[derive(Debug, Subcommand)]
pub enum BackgroundTask {
    /// Demote a reserved resource if its domU does not come back
    #[command(hide = true)]
    Release { resource: ResourceName },
    /// Demote the source of a migration if its xen-migrate is killed
    #[command(hide = true)]
    AfterMigration {
        domu: DomuName,
        resources: Vec<ResourceName>,
    },
}
