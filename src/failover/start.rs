//! Promotes the disks and creates the domU, when a failover has passed all checks.

use super::facts;
use super::unfinished;
use crate::cli::xen_migrate::FailoverArgs;
use crate::core::action::{Action, Step};
use crate::core::advice::Advice;
use crate::core::autostart::boot_state::REBOOTS_WITHIN;
use crate::core::exit::{CommandResult, failed};
use crate::core::failover::{FailoverPlan, check_unchanged};
use crate::core::fleet::DomuOnHost;
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::StateEntry;
use crate::core::xen::Toolstack;
use crate::host::context::Context;
use crate::host::start_facts::WantedStart;
use crate::migration::session::{self, Session};
use crate::msg;
use crate::start::inquiry::StartInquiry;
use crate::start::procedure::{StartResult, Starter};
use crate::system::{SleepEnd, To};
use std::time::Duration;

/// Starts the domU, unless DRBD has changed since `before`. `entry` is saved before the promotion.
pub(super) fn start(
    context: Context<'_>,
    session: &Session<'_>,
    args: &FailoverArgs,
    before: &DomuSnapshot,
    wanted: WantedStart<'_>,
    plan: &FailoverPlan,
    entry: Option<&StateEntry>,
) -> CommandResult<StartResult> {
    let (system, domu) = (context.system, &session.domu);
    wait_for_reboot(context, before, plan)?;
    let mut starter = Starter::begin(context, &format!("xen-migrate failover {domu}"))?;
    // Waiting for silent hosts takes long, so everything is checked again.
    let host_state = session::host_state(context)?;
    let inquiry =
        &mut StartInquiry::new(system, &host_state).only_connected(&host_state, wanted.planned);
    let check = starter.check(&host_state, wanted, inquiry)?;
    let (now, local) = (
        check.snapshot(system),
        facts::local_facts(system, &check, args),
    );
    check_unchanged(plan, &DomuOnHost::of(before), &DomuOnHost::of(&now), &local)
        .map_err(|refusal| refusal.failure(domu, &args.dead))?;
    system.log(&format!("failover {domu}: {}", args.reason));
    unfinished::remove(context, &check.host_state, domu)?;
    if let Some(entry) = entry {
        let state_entry = StateEntry {
            open: local.disks,
            ..entry.clone()
        };
        save(session, entry, Action::WriteStatus(state_entry))?;
    }
    let claim = starter.claim(check);
    Ok(starter.finish(wanted, claim))
}

pub(super) fn save(session: &Session<'_>, entry: &StateEntry, action: Action) -> CommandResult<()> {
    session
        .execute(&entry.host, &[Step::here(action)])
        .map_err(|why| failed(why).advise(Advice::recover(&entry.domu)))
}

/// With `allow-two-primaries` in drbd.conf, DRBD permits a second Primary after the start. A domU
/// that is rebooting on another host would then run twice.
fn wait_for_reboot(
    context: Context<'_>,
    here: &DomuSnapshot,
    plan: &FailoverPlan,
) -> CommandResult<()> {
    let mut unforced = here
        .replicas
        .iter()
        .filter(|resource| !plan.by_force.contains(&resource.replica.resource));
    let may_be_shared = unforced.any(|resource| resource.configured.options.two_primaries);
    // xend does not tell of a guest that is between two domains of a reboot.
    let mut shared = here.shared_replicas.iter();
    let is_untold = here.toolstack == Toolstack::Xm
        && shared.any(|resource| resource.replica.peer_is_primary());
    if !may_be_shared && !is_untold {
        return Ok(());
    }
    let text = msg!("Waiting a minute, in case it is rebooting on another host ...");
    context.console.print_message(To::Err, &text);
    if context.sleep(Duration::from_secs(REBOOTS_WITHIN)) == SleepEnd::Stopped {
        return Err(failed(msg!("Cancelled. No changes made.")));
    }
    Ok(())
}
