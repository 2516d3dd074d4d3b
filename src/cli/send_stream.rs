//! The command line of the transport that `xen-migrate` gives to `xl migrate -s`.

use crate::cli::common::{GlobalOptions, WireFlags, domu, expected};
use crate::core::pause::MaxPause;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use clap::Parser;

/// The first argument, under any name of the executable.
pub const VERB: &str = "send-stream";

/// Runs ssh for xl migrate, and compresses and limits what xl sends through it
#[derive(Debug, Parser)]
pub struct SendStreamCli {
    #[command(flatten)]
    pub everywhere: GlobalOptions,
    #[command(flatten)]
    pub wire: WireFlags,
    /// The longest time for the last round
    #[arg(long, value_parser = expected::<MaxPause>, requires_all = ["domu", "domid"])]
    pub max_pause: Option<MaxPause>,
    /// Only slow the guest
    #[arg(long)]
    pub never_cancel: bool,
    /// The domU that migrates
    #[arg(long, value_parser = domu)]
    pub domu: Option<DomuName>,
    /// The id of its domain
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    pub domid: Option<u32>,
    /// How many vCPUs it has online
    #[arg(long, default_value_t = 1)]
    pub vcpus: u32,
    /// A shared DRBD resource to check before the handover
    #[arg(long, requires = "target")]
    pub shared: Vec<ResourceName>,
    /// The host that it must be connected to
    #[arg(long)]
    pub target: Option<HostName>,
    /// ssh and its arguments
    #[arg(last = true, required = true)]
    pub command: Vec<String>,
}
