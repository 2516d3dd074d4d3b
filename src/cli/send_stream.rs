//! The command line of the transport that `xen-migrate` gives to `xl migrate -s`.

use crate::cli::common::{Everywhere, WireFlags};
use clap::Parser;

/// The first argument, under any name of the executable.
pub const VERB: &str = "send-stream";

/// Runs ssh for xl migrate, and compresses and limits what xl sends through it
#[derive(Debug, Parser)]
pub struct SendStreamCli {
    #[command(flatten)]
    pub everywhere: Everywhere,
    #[command(flatten)]
    pub wire: WireFlags,
    /// The target unpacks zstd
    #[arg(long)]
    pub zstd: bool,
    /// ssh and its arguments
    #[arg(last = true, required = true)]
    pub command: Vec<String>,
}
