//! `--cold` for several domUs: one after the other, so that only one of them is down at a time.

use crate::cli::migrate::DomuSelection;
use crate::cli::xen_migrate::MigrateFlags;
use crate::core::event::{Done, Event};
use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::lifecycle::request::DEFAULT_TIMEOUT;
use crate::core::names::{DomuName, HostName, join};
use crate::core::status_file::MigrationState;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::lifecycle::cold::{self, ColdOptions};
use crate::migration::{recover, session};
use crate::system::To;
use crate::system::console::Redirected;
use crate::{fleet, msg};

#[derive(Clone, Copy)]
pub(super) enum ColdCommand<'a> {
    /// To this host, or to the first of its entry.
    Migrate(Option<&'a HostName>),
    Reverse,
}

pub(super) fn run(
    context: Context<'_>,
    command: ColdCommand<'_>,
    which: &DomuSelection,
    how: &MigrateFlags,
) -> CommandResult {
    let move_one = |context: Context<'_>, domu: &DomuName, dry_run: bool| {
        let options = ColdOptions {
            ignore: &how.ignore,
            timeout: how.timeout.unwrap_or(DEFAULT_TIMEOUT),
            dry_run,
        };
        match command {
            ColdCommand::Migrate(to) => cold::migrate(context, domu, to, &options),
            ColdCommand::Reverse => cold::reverse(context, domu, &options),
        }
    };
    if let Some(domu) = which.one() {
        return move_one(context, domu, how.dry_run);
    }
    let domus = selected(context, command, which)?;
    if !which.partial && !how.dry_run {
        // All or none, as without --cold.
        let only_errors = |to, line: &str| {
            if to == To::Err {
                context.console.say(to, line);
            }
        };
        let quiet = Context {
            console: &Redirected::new(context.console, &only_errors),
            events: None,
            ..context
        };
        for domu in &domus {
            move_one(quiet, domu, true)?;
        }
    }

    let mut done = Done::default();
    let mut exits = Vec::new();
    for domu in &domus {
        let exit = move_one(context, domu, how.dry_run).unwrap_or_else(|failure| {
            context.err(failure.text);
            failure.exit
        });
        match exit {
            Exit::Done if how.dry_run => {}
            Exit::Done => done.moved.push(domu.clone()),
            _ => done.failed.push(domu.clone()),
        }
        exits.push(exit);
    }
    if domus.is_empty() {
        context.out(msg!("Nothing to migrate."));
    }
    let mut exit = recover::of_several(&exits);
    if which.all() && !how.dry_run && matches!(command, ColdCommand::Migrate(_)) {
        exit = exit.max(tell_remaining(context, which)?);
    }
    if let Some(events) = context.events {
        events(&Event::Done(done));
    }
    Ok(exit)
}

/// For `ALL`: the domUs that run here and have a host to go to, or those that are away.
fn selected(
    context: Context<'_>,
    command: ColdCommand<'_>,
    which: &DomuSelection,
) -> Result<Vec<DomuName>, Failure> {
    let here = session::host_state(context)?;
    // With a typing error in `--except`, the domU that should stay would be shut down.
    if let Some(unknown) = which
        .except
        .iter()
        .find(|domu| !here.knows(context.system, domu))
    {
        return Err(fleet::not_found(context, &here, unknown));
    }
    let every = match command {
        ColdCommand::Migrate(_) => {
            let listed = here.table.entries.iter().map(|entry| entry.domu.clone());
            listed
                .chain(in_state(&here, MigrationState::Visiting))
                .filter(|domu| here.has_domain(domu))
                .collect()
        }
        ColdCommand::Reverse => in_state(&here, MigrationState::Away),
    };
    let mut domus = which.meant(every);
    domus.retain(|domu| !which.except.contains(domu));
    Ok(domus)
}

fn in_state(here: &HostState, state: MigrationState) -> Vec<DomuName> {
    let rows = here
        .status_file
        .rows
        .iter()
        .filter(|row| row.state == state);
    rows.map(|row| row.domu.clone()).collect()
}

/// `migrate ALL` succeeds only if the host is empty afterwards.
fn tell_remaining(context: Context<'_>, which: &DomuSelection) -> CommandResult {
    let here = session::host_state(context)?;
    let remaining: Vec<&String> = here
        .domains
        .iter()
        .filter(|domain| domain.id != 0 && which.except.iter().all(|domu| *domu != *domain.name))
        .map(|domain| &domain.name)
        .collect();
    if remaining.is_empty() {
        return Ok(Exit::Done);
    }
    context.err(msg!(
        "Still running on {}: {}",
        here.host,
        join(remaining, ", ")
    ));
    Ok(Exit::Partly)
}
