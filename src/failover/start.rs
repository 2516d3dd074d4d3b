//! Promotes the disks and creates the domU, when a failover has passed all checks.

use super::facts::LocalLook;
use super::unfinished;
use crate::cli::xen_migrate::FailoverArgs;
use crate::core::action::{Action, Step};
use crate::core::advice::Advice;
use crate::core::autostart::diary::{LookResult, REBOOTS_WITHIN};
use crate::core::exit::{CommandResult, failed};
use crate::core::failover::{FailoverPlan, check_unchanged};
use crate::core::fleet::DomuOnHost;
use crate::core::names::ResourceName;
use crate::core::status_file::{Moment, StatusRow};
use crate::core::xen::Toolstack;
use crate::host::context::Context;
use crate::host::store::autostart_files::{self, PlannedStart};
use crate::migration::session::{self, Session};
use crate::msg;
use crate::start::claim::Claim;
use crate::start::lock::lock_round;
use crate::system::{SleepEnd, To};
use std::time::Duration;

pub(super) struct StartResult {
    pub result: LookResult,
    /// The resources whose options are still to be restored.
    pub left: Vec<ResourceName>,
}

/// Starts the domU, unless DRBD has changed since `before`. `entry` is saved before the promotion.
pub(super) fn start(
    session: &Session<'_>,
    args: &FailoverArgs,
    before: &LocalLook,
    planned: &PlannedStart,
    plan: &FailoverPlan,
    entry: Option<&StatusRow>,
) -> CommandResult<StartResult> {
    let (context, domu) = (session.context, &session.domu);
    let system = context.system;
    wait_for_reboot(context, before, plan)?;
    // Held until the disks are Primary. From then on, other starts see that the disks are in use,
    // and the domU's own lock is enough.
    let round = lock_round(context, &format!("xen-migrate failover {domu}"))?;
    // Waiting for silent hosts takes long.
    let now = LocalLook::new(
        context,
        session::host_state(context)?,
        planned,
        plan.permit.cause(),
    )
    .with_options(args);
    let (was, is) = (
        DomuOnHost::of(&before.snapshot),
        DomuOnHost::of(&now.snapshot),
    );
    check_unchanged(plan, &was, &is, &now.facts)
        .map_err(|refusal| refusal.failure(domu, &args.dead))?;
    system.log(&format!("failover {domu}: {}", args.reason));
    unfinished::remove(context, &now.host_state, domu)?;
    if let Some(entry) = entry {
        let row = StatusRow {
            open: now.facts.disks.clone(),
            ..entry.clone()
        };
        save(session, entry, Action::WriteStatus(row))?;
    }
    let mut diary = autostart_files::diary_to_continue(system, context.console);
    diary.version = 1;
    let claim =
        Claim::new(system, now.host_state, planned, plan.permit.clone()).promote(&mut diary);
    drop(round);
    let result = match claim {
        Ok(claim) => claim.finish(&mut diary),
        Err(ended) => ended,
    };
    let started = StartResult {
        result,
        left: diary.guarded_for(domu),
    };
    update_diary(context, args, planned, &now.facts.disks, &started);
    Ok(started)
}

pub(super) fn save(session: &Session<'_>, entry: &StatusRow, action: Action) -> CommandResult<()> {
    session
        .execute(&entry.host, &[Step::here(action)])
        .map_err(|why| failed(why).advise(Advice::recover(&entry.domu)))
}

/// With `allow-two-primaries` in drbd.conf, DRBD permits a second Primary after the start. A domU
/// that is rebooting on another host would then run twice.
fn wait_for_reboot(
    context: Context<'_>,
    local: &LocalLook,
    plan: &FailoverPlan,
) -> CommandResult<()> {
    let may_be_shared = local
        .facts
        .disks
        .iter()
        .filter(|name| !plan.by_force.contains(name))
        .filter_map(|name| local.snapshot.replica(name))
        .any(|seen| seen.configured.options.two_primaries);
    // xend does not tell of a guest that is between two domains of a reboot.
    let mut shared = local.snapshot.shared_replicas.iter();
    let is_untold = local.snapshot.toolstack == Toolstack::Xm
        && shared.any(|seen| seen.replica.peer_is_primary());
    if !may_be_shared && !is_untold {
        return Ok(());
    }
    let text = msg!("Waiting a minute, in case it is rebooting on another host ...");
    context.console.tell(To::Err, &text);
    if context.sleep(Duration::from_secs(REBOOTS_WITHIN)) == SleepEnd::Stopped {
        return Err(failed(msg!("Cancelled. No changes made.")));
    }
    Ok(())
}

/// Notes in the diary of `xen-drbd-auto` that the domU was started, so that the daemon no longer
/// waits for it, and which of its disks need no more cleanup.
fn update_diary(
    context: Context<'_>,
    args: &FailoverArgs,
    planned: &PlannedStart,
    disks: &[ResourceName],
    started: &StartResult,
) {
    let (system, domu) = (context.system, &planned.domu);
    let Ok(_round) = lock_round(context, &format!("xen-migrate failover {domu}")) else {
        return;
    };
    let mut diary = autostart_files::diary(system, context.console);
    for name in disks.iter().filter(|name| !started.left.contains(name)) {
        diary.release(name);
    }
    // The diary has only configs from the folder of `xen-drbd-auto`.
    if let (LookResult::Started(_), Some(file)) = (&started.result, planned.file()) {
        let forced = LookResult::Forced(msg!("failover: {}", args.reason));
        let now = Moment::from(system.now());
        diary.note(file, Some(domu.as_str()), now, forced);
    }
    let _ = autostart_files::save(system, &diary);
}
