//! Runs a command on the hosts where it belongs, whichever host it was typed on.
//!
//! * [`pass_on`]: a command for named domUs goes to the hosts that have them.
//! * [`every_host`]: a command that only reads runs on all hosts.
//! * [`typed`]: what was typed, for the advice to type it elsewhere if it cannot be passed on.
//!
//! [`crate::core::command_forwarding`] decides.

pub(crate) mod every_host;
pub(crate) mod pass_on;
pub(crate) mod typed;

use crate::cli::xen_migrate::{XenMigrateCli, XenMigrateVerb};
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::host::context::Context;
use clap::Parser;

/// Runs a verb of `xen-migrate` on this host, and returns its exit code. The entry point hands this
/// down to the commands that run other commands, which so need not know all verbs.
pub(crate) type RunVerb = fn(Context<'_>, &XenMigrateVerb) -> CommandResult<i32>;

/// Runs the words after `xen-migrate` on this host.
fn run_here(context: Context<'_>, words: &[String], run_verb: RunVerb) -> CommandResult {
    let argv = [&["xen-migrate".to_string()], words].concat();
    let cli = XenMigrateCli::try_parse_from(argv).map_err(failed)?;
    run_verb(context, &cli.verb).map(Exit::from_code)
}
