//! `xen-migrate migrate` and `reverse`: for one domU, or for several as a batch.
//!
//! This file completes the arguments, and hands them to `batch`. The services for evacuation and
//! return run the same commands, with `--as-service`: `migrate --shutdown` when the host shuts
//! down, and `reverse --evacuated` after its boot.
//!
//! In the arguments, `which` selects the domUs, and `how` has the options of each migration.

use crate::cli::migrate::{DomuArgument, MigrateArgs, ReverseArgs};
use crate::core::config::settings::SettingsFile;
use crate::core::report::exit::CommandResult;
use crate::core::report::names::HostName;
use crate::core::report::similar::most_similar;
use crate::host::context::Context;
use crate::host::observe::{hostname, inspect};
use crate::host::store::{remembered_fleet, settings, shutdown_mark, state_file};
use crate::migration::batch::{self, BatchRequest};
use crate::migration::{json, verbosity};
use crate::msg;
use std::time::Duration;

/// How long systemd is to wait beyond the deadline of an evacuation, for running migrations to end.
const GRACE_AFTER_DEADLINE: Duration = Duration::from_mins(6);

/// Runs `xen-migrate migrate`.
pub(crate) fn migrate(context: Context<'_>, args: &MigrateArgs) -> CommandResult {
    warn_before_dry_run(context, args);
    // This comes before `check_usage`, which would refuse `ALL` followed by a host.
    let args = with_last_word_as_target(context, args);
    let mut request = BatchRequest {
        to: args.to,
        retry_time: args.wait,
        is_shutdown: args.shutdown,
        ..BatchRequest::new(args.which, args.how)
    };
    let which = &mut request.selection;
    if which.as_service {
        // The service's unit passes a default deadline, which the operator's settings replace.
        // systemd is asked to wait that long.
        let settings = settings::read(context, SettingsFile::Evacuation);
        which.deadline = settings.evacuation_deadline.or(which.deadline);
        if let Some(deadline) = which.deadline {
            let micros = deadline.saturating_add(GRACE_AFTER_DEADLINE).as_micros();
            context
                .system
                .notify_service_manager(&format!("EXTEND_TIMEOUT_USEC={micros}"));
        }
    }
    which.check_usage()?;
    let at_shutdown = args.shutdown.then_some("the host shuts down");
    with_options(context, &request, at_shutdown, &|context| {
        batch::run_with_retries(context, &request)
    })
}

/// Reads `migrate web dom0-beta` as `migrate web --to dom0-beta`, as `xl migrate` does: if the last
/// word is no domU of the table, and is the name of a host or close to one.
pub(crate) fn with_last_word_as_target(context: Context<'_>, args: &MigrateArgs) -> MigrateArgs {
    let mut args = args.clone();
    let Ok(table) = crate::host::store::migrate_tab::read(context.system) else {
        return args;
    };
    if let [others @ .., DomuArgument::Domu(last)] = args.which.words.as_slice()
        && !others.is_empty()
        && args.to.is_none()
        && table.entry(last).is_none()
        && let Ok(host) = last.as_str().parse::<HostName>()
    {
        let table_hosts = table.entries.iter().flat_map(|entry| &entry.hosts);
        if is_meant_as_host(context, &host, table_hosts.cloned().collect()) {
            args.to = Some(host);
            args.which.words.pop();
        }
    }
    args
}

/// Whether `word` is the name of a known host, or is close to one. `hosts` are those of the table.
fn is_meant_as_host(context: Context<'_>, word: &HostName, mut hosts: Vec<HostName>) -> bool {
    let system = context.system;
    let Ok(us) = hostname::host(system) else {
        return hosts.contains(word);
    };
    // A domU that is visiting or was taken over has no entry in the table here.
    let state_file = state_file::read(system, &us).unwrap_or_default();
    let remembered = remembered_fleet::read(system);
    hosts.extend(state_file.state_entries.into_iter().map(|entry| entry.host));
    hosts.extend(remembered.other_hosts(&us));
    hosts.push(us.clone());
    if hosts.contains(word) {
        return true;
    }
    let drbd = inspect::read_drbd_conf(system, &us);
    hosts.extend(drbd.peer_names().filter_map(|name| name.parse().ok()));
    let is_domu = remembered.host_with(word.as_str()).is_some();
    hosts.contains(word) || (!is_domu && most_similar(word.as_str(), &hosts).is_some())
}

/// Runs `xen-migrate reverse`.
pub(crate) fn reverse(context: Context<'_>, args: &ReverseArgs) -> CommandResult {
    let mut request = BatchRequest {
        is_reverse: true,
        retry_time: args.wait,
        is_reverse_evacuated: args.evacuated,
        ..BatchRequest::new(args.which.clone(), args.how.clone())
    };
    if args.which.as_service {
        // The service's unit passes a default `--wait`, which the operator's settings replace.
        let settings = settings::read(context, SettingsFile::Evacuation);
        request.retry_time = settings.return_timeout.or(args.wait);
    }
    let was_going_down = shutdown_mark::may_go_down(context.system);
    clear_going_down_marks(context, args);
    let after_boot = args.evacuated.then_some("the host has booted");
    with_options(context, &request, after_boot, &|context| {
        // This is printed only here, where `--json` and the verbosity apply.
        if args.evacuated && was_going_down && !shutdown_mark::may_go_down(context.system) {
            context.out(msg!("This host stays up, and accepts domUs again."));
        }
        batch::run_with_retries(context, &request)
    })
}

/// Clears the two marks which say that this host may go down, as far as this `reverse` shows that
/// the host stays up.
fn clear_going_down_marks(context: Context<'_>, args: &ReverseArgs) {
    if args.how.dry_run {
        return;
    }
    // `migrate ALL` leaves the mark "emptied". Bringing all domUs back removes it at once. For a
    // single domU it is removed only when the domU arrives.
    if args.which.is_all() || args.evacuated {
        shutdown_mark::clear_emptied(context.system);
    }
    // `migrate --shutdown` leaves the shutdown mark. `--evacuated` is the command that undoes it.
    if args.evacuated {
        shutdown_mark::clear_shutdown_mark(context.system, context.console);
    }
}

/// Runs `body` with the options that `migrate` and `reverse` share: those of each migration,
/// `--deadline`, `--json` and how much is printed.
fn with_options(
    context: Context<'_>,
    request: &BatchRequest,
    default_reason: Option<&str>,
    body: &dyn Fn(Context<'_>) -> CommandResult,
) -> CommandResult {
    let which = &request.selection;
    let context = Context {
        migrate_flags: &request.flags,
        reason: request.flags.reason.as_deref().or(default_reason),
        deadline: which.deadline.map(|time| context.system.clock() + time),
        ..context
    };
    if which.json {
        json::run(context, which, body)
    } else {
        verbosity::run_with(context, which.verbosity, body)
    }
}

/// Prints the warnings about wrong settings before a dry run. A live migration prints them when it
/// sends memory, which a dry run never does.
fn warn_before_dry_run(context: Context<'_>, args: &MigrateArgs) {
    if args.how.dry_run && !args.how.cold && !args.which.verbosity.quiet {
        // Reading the settings prints the warnings.
        settings::read(context, SettingsFile::Migrate);
    }
}
