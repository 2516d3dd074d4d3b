//! Migrates domUs to other hosts and back, and recovers interrupted migrations.
//!
//! The decisions are in [`crate::core::migration`], and these modules carry them out:
//!
//! * The entry of `migrate` and `reverse`: `command` chooses between one domU and a batch.
//! * The commands for one domU: `migrate`, `reverse` and `recover`. `route` finds where a domU may
//!   go, and `search` where it is.
//! * The commands for several: `batch` plans and runs their `migrate` or `reverse`, and `rebalance`
//!   migrates every domU of the fleet to its home.
//! * The steps of every migration: `send`, with `checks` before it. `session` holds the lock,
//!   inspects both hosts, and settles the migration.
//! * The transfer: `transfer` runs `xl migrate`, and `receive` is its other end. `fetch` asks the
//!   other host to send, and `cold` shuts the domU down and starts it on the target.
//! * The transport of the memory: `memory_stream` chooses it, and `governor` and `handover` run in it.
//! * The output: `progress`, `events`, `json` and `verbosity`.

pub(crate) mod batch;
pub(crate) mod checks;
mod cold;
pub(crate) mod cold_steps;
pub(crate) mod command;
mod crash;
mod early_demotion;
pub(crate) mod events;
mod fetch;
pub mod governor;
mod handover;
pub(crate) mod json;
pub mod memory_stream;
pub(crate) mod migrate;
mod pause;
mod peer_options;
pub(crate) mod placement;
pub(crate) mod progress;
pub(crate) mod rebalance;
pub mod receive;
pub(crate) mod recover;
pub(crate) mod remote;
pub(crate) mod replicas;
mod retired;
pub(crate) mod reverse;
pub(crate) mod route;
mod search;
pub(crate) mod send;
pub(crate) mod session;
pub(crate) mod transfer;
pub(crate) mod verbosity;

use crate::core::report::exit::{Failure, failed};
use crate::core::report::names::DomuName;
use crate::host::context::Context;
use crate::msg;

/// Fails after SIGINT or SIGTERM. Only called before the first change.
pub(crate) fn fail_if_cancelled(context: Context<'_>) -> Result<(), Failure> {
    if context.should_stop() {
        Err(failed(msg!("Cancelled. No changes made.")))
    } else {
        Ok(())
    }
}

/// Like `fail_if_cancelled`, before the move of one domU. In a batch, others may have moved
/// already.
fn fail_if_move_cancelled(context: Context<'_>, domu: &DomuName) -> Result<(), Failure> {
    fail_if_cancelled(context).map_err(|_| failed(msg!("Cancelled. {} was not moved.", domu)))
}
