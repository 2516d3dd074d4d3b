//! The command line with which the kernel calls this program, as DRBD's `usermode_helper`.

use crate::cli::common::GlobalOptions;
use clap::Parser;

pub(crate) const NAME: &str = "drbd-helper";

/// Guards the disks of guests at DRBD's events, and then passes each event on to drbdadm
#[derive(Debug, Parser)]
#[command(name = NAME, version)]
pub(crate) struct DrbdHelperCli {
    #[command(flatten)]
    pub everywhere: GlobalOptions,
    /// The name of a handler in drbd.conf(5)
    pub event: String,
    /// The resource, or minor-N
    pub operand: String,
}
