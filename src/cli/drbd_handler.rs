//! The command line with which DRBD calls this program, as the `handlers` section of drbd.conf has
//! it. The argument names the event. DRBD passes the resource and the peer in the environment.

use crate::cli::common::GlobalOptions;
use clap::{Parser, ValueEnum};

/// Answers DRBD (handlers in drbd.conf). The resource and the peer come as DRBD_RESOURCE and the like
#[derive(Debug, Parser)]
#[command(name = "xen-drbd")]
pub(crate) struct DrbdHandlerCli {
    #[command(flatten)]
    pub everywhere: GlobalOptions,
    pub event: DrbdEvent,
}

/// By DRBD's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum DrbdEvent {
    /// The peer is lost
    FencePeer,
    /// The data here has caught up
    AfterResyncTarget,
}
