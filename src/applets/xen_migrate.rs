//! The entry point of `xen-migrate`: passes each verb to the module that carries it out.

use crate::admin::{self, guest, snapshot};
use crate::check;
use crate::cli::status::{CheckFormat, StatusFormat};
use crate::cli::xen_migrate::XenMigrateVerb;
use crate::core::report::exit::{CommandResult, Exit};
use crate::forward::every_host;
use crate::history;
use crate::host::context::Context;
use crate::host::write_hold;
use crate::lifecycle;
use crate::lifecycle::console;
use crate::maintenance;
use crate::migrate2;
use crate::migration::{command, rebalance, recover, replicas};
use crate::setup::{self, init, ping};
use crate::status::nagios::{self, PluginOutput};
use crate::status::{hosts, where_is};
use crate::{failover, power, standby, status};

/// Runs a verb, and returns the exit code of the process. If the verb may have changed this host's
/// list of domUs, the standbys are brought up to date afterwards.
pub(crate) fn run(context: Context<'_>, verb: &XenMigrateVerb) -> CommandResult<i32> {
    if let Some(output) = run_as_nagios_plugin(context, verb) {
        return Ok(output.print(context));
    }
    verb.check_usage()?;
    let exit = match verb {
        XenMigrateVerb::Status(args) => status::run(context, args),
        XenMigrateVerb::Check(args) if args.replace_config => {
            lifecycle::replace_config::run(context, &args.domus)
        }
        XenMigrateVerb::Check(args) if args.send_list => {
            standby::send::sync_after_command(context);
            Ok(Exit::Done)
        }
        XenMigrateVerb::Check(args) if args.sync_only => {
            // The process that watches a hold may have been killed with its command.
            write_hold::end_if_overdue(context.system);
            let synced = standby::send::sync_by_timer(context);
            replicas::resync_missed_writes(context);
            synced
        }
        XenMigrateVerb::Check(args) if args.fleet => every_host::check(context, args, run),
        XenMigrateVerb::Check(args) => check::run(context, args),
        XenMigrateVerb::Where(args) => where_is::run(context, args),
        XenMigrateVerb::Hosts(args) => hosts::run(context, args),
        XenMigrateVerb::Console(args) => console::run(context, args),
        XenMigrateVerb::Migrate(args) if args.make_home => {
            guest::make_home::run(context, args, run)
        }
        XenMigrateVerb::Migrate(args) => command::migrate(context, args),
        XenMigrateVerb::Reverse(args) => command::reverse(context, args),
        XenMigrateVerb::Stop(args) => lifecycle::stop::run(context, args),
        XenMigrateVerb::Start(args) => lifecycle::start::run(context, args),
        XenMigrateVerb::Restart(args) => lifecycle::restart::run(context, args),
        XenMigrateVerb::Forget(args) => lifecycle::forget::run(context, args),
        XenMigrateVerb::History(args) => history::run(context, args, run),
        XenMigrateVerb::Init(args) => init::run(context, args),
        XenMigrateVerb::Maintenance(args) => maintenance::run(context, args),
        XenMigrateVerb::Rebalance(args) => rebalance::run(context, args),
        XenMigrateVerb::Failover(args) => failover::run(context, args),
        XenMigrateVerb::Power(args) => power::command::run(context, args),
        XenMigrateVerb::Recover(args) => recover::command::run(context, args),
        XenMigrateVerb::Disk(args) => admin::run_disk(context, args),
        XenMigrateVerb::Create(args) => guest::create::run(context, args),
        XenMigrateVerb::Edit(args) => guest::edit::run(context, args),
        XenMigrateVerb::Remove(args) => guest::remove::run(context, args),
        XenMigrateVerb::Snapshot(args) => snapshot::run(context, args),
        XenMigrateVerb::Rollback(args) => snapshot::rollback(context, args),
        XenMigrateVerb::Ping { host } => ping::run(context, host),
        XenMigrateVerb::Setup(args) => setup::run(context, args),
        XenMigrateVerb::Migrate2(args) => return Ok(migrate2::serve(context, args, run)),
    }?;
    if matches!(exit, Exit::Done | Exit::PartlyFailed) && changes_domu_list(verb) {
        standby::send::sync_after_command(context);
        if matches!(verb, XenMigrateVerb::Start(_) | XenMigrateVerb::Restart(_)) {
            standby::send::warn_of_untold_standbys(context);
        }
    }
    Ok(exit.code())
}

/// Whether the verb can change which domUs this host keeps. A migration does not: a domU that is
/// away stays in the list of its home. `forget` changes the standbys' lists by itself.
fn changes_domu_list(verb: &XenMigrateVerb) -> bool {
    match verb {
        XenMigrateVerb::Start(_) | XenMigrateVerb::Stop(_) => true,
        XenMigrateVerb::Restart(args) => !args.dry_run,
        XenMigrateVerb::Init(args) => args.write,
        // The other hosts learn of it with the list.
        XenMigrateVerb::Maintenance(args) => args.time.is_some() || args.end,
        // Besides migrating, it runs `recover`, which can end a takeover.
        XenMigrateVerb::Rebalance(args) => !args.dry_run,
        XenMigrateVerb::Failover(args) => !args.dry_run && args.part.on.is_none(),
        _ => false,
    }
}

/// Runs the verb as a Nagios plugin. `None` without `-o nagios`.
fn run_as_nagios_plugin(context: Context<'_>, verb: &XenMigrateVerb) -> Option<PluginOutput> {
    let output = match verb {
        XenMigrateVerb::Status(args) if args.output == Some(StatusFormat::Nagios) => {
            verb.check_usage().map(|()| nagios::status(context, args))
        }
        XenMigrateVerb::Check(args) if args.output == Some(CheckFormat::Nagios) => verb
            .check_usage()
            .map(|()| check::nagios::run(context, args)),
        _ => return None,
    };
    Some(output.unwrap_or_else(PluginOutput::of_failure))
}
