//! What every command over root's login begins with.
//!
//! 1. [`HostSearch::run`] takes this host's lock, and only then surveys the hosts. It refuses if
//!    another host shows its lock as taken. So of two commands that begin at once, at least one
//!    sees the other.
//! 2. The verb makes its plan and prints it.
//! 3. [`is_agreed`] asks the operator whether to carry it out.

use super::failure::{refused, unchanged};
use super::hosts::AdminHosts;
use super::serve::inspect::COMMAND_LOCK;
use crate::cli::disk::DiskConsent;
use crate::core::report::exit::{CommandResult, Failure, failed};
use crate::core::report::names::HostName;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::msg;
use crate::system::LockError;

/// The hosts that a command needs, as [`AdminHosts::find`] takes them.
#[derive(Clone, Copy)]
pub(crate) struct HostSearch<'a> {
    /// The hosts to ask even if no other host knows them.
    pub named: &'a [HostName],
    /// The path of `xen-migrate` on the other hosts, if the operator has named it.
    pub program: Option<&'a String>,
    /// Whether the survey needs all that the hosts have of their domUs.
    pub with_records: bool,
}

impl<'a> HostSearch<'a> {
    /// The search of a verb that works on a domU and names no host.
    pub(crate) fn for_domus(program: Option<&'a String>) -> HostSearch<'a> {
        HostSearch {
            named: &[],
            program,
            with_records: true,
        }
    }

    /// Finds the hosts, and does the work of `command` while no other command runs on any of them.
    pub(crate) fn run<T>(
        self,
        context: Context<'_>,
        command: &str,
        work: impl FnOnce(&mut AdminHosts<'_>) -> CommandResult<T>,
    ) -> CommandResult<T> {
        let us = hostname::host(context.system)?;
        let _lock = match context.system.lock(COMMAND_LOCK, command) {
            Err(LockError::Held(holder)) => {
                return Err(unchanged(other_command(&us, &holder.purpose)));
            }
            lock => lock.map_err(failed)?,
        };
        let mut hosts = AdminHosts::find(context, self.named, self.program, self.with_records)?;
        for host in &hosts.survey.hosts[1..] {
            if let Some(command) = &host.running_command {
                return Err(unchanged(other_command(&host.host, command)));
            }
        }
        work(&mut hosts)
    }
}

/// Whether to carry out the plan that has been printed. An answer of no is the error.
pub(crate) fn is_agreed(
    context: Context<'_>,
    consent: DiskConsent,
    has_work: bool,
) -> CommandResult<bool> {
    if !has_work {
        context.out(msg!("Nothing to do: that is so already."));
    } else if consent.dry_run {
        context.out(msg!("Dry run: no changes made."));
    } else if !consent.yes {
        context.confirm(&msg!("Go ahead? [y/N]"))?;
    }
    Ok(has_work && !consent.dry_run)
}

fn other_command(host: &HostName, command: &str) -> Failure {
    refused(msg!(
        "One disk command runs at a time, and {} is running this: {}",
        host,
        command
    ))
}
