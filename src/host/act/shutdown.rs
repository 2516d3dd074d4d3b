//! Shuts a domU down cleanly on this host, and leaves its disks Secondary.

use crate::core::drbd::Role;
use crate::core::report::message::Message;
use crate::core::report::xen::{Domain, ShutdownReason};
use crate::core::view::DomuView;
use crate::host::act::{actions, cap};
use crate::host::context::Context;
use crate::host::demotion;
use crate::host::stale_generations::own_entries;
use crate::{msg, xen};
use std::time::Duration;

/// A domain that was powered off and is still there after this time is destroyed. Its config keeps
/// it (`on_poweroff = "preserve"`), or it has lost the `xl` that monitors it.
const POWERED_OFF_TIMEOUT: Duration = Duration::from_secs(10);

/// From this size on, the operator is told why nothing seems to happen after the guest has ended.
const SLOW_TO_FREE_MIB: u64 = 8 * 1024;

/// What SIGINT or SIGTERM does during the wait for the guest. The guest goes on shutting down in
/// either case, because the request cannot be taken back.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnSignal {
    /// Stop waiting, and return an error.
    GiveUp,
    /// The domU is to be started again, so its end must be seen.
    KeepWaiting,
}

/// Shuts the domU down, and demotes its disks. The caller holds the domU's lock. A guest that does
/// not shut down is left running. If the domU has no domain here, its disks are left as they are.
pub(crate) fn shut_down(
    context: Context<'_>,
    here: &DomuView,
    timeout: Duration,
    on_signal: OnSignal,
) -> Result<(), Message> {
    let had_domain = shut_down_guest(context, here, timeout, on_signal)?;
    if had_domain {
        for resource in &here.replicas {
            own_entries::record_failed_disks(
                context.system,
                &resource.replica,
                &resource.configured,
            );
        }
        release_disks(context, here)?;
    }
    Ok(())
}

/// Asks the guest to shut down, and waits until its domain has lost its name and its disks. Returns
/// whether the domU had a domain here.
///
/// Its memory may still be in use. A start here waits for that by itself, and one on another host
/// should not be held up. Other callers end with [`wait_for_memory`].
pub(crate) fn shut_down_guest(
    context: Context<'_>,
    here: &DomuView,
    timeout: Duration,
    on_signal: OnSignal,
) -> Result<bool, Message> {
    let (system, domu, toolstack) = (context.system, &here.domu, here.toolstack);
    // With a cap that a migration has left, the shutdown might take for ever.
    if let Err(why) = cap::lift_leftover_cap(system, domu) {
        system.log(&format!("{domu} may still be slowed: {}", why.english()));
    }
    demotion::before_end_of_guest(system, here);
    let until = system.clock() + timeout;
    let mut asked_id = None;
    let mut powered_off_at = None;
    let mut destroyed_id = None;
    loop {
        // This is read before the domains are listed. If a reboot ends in between, its new domain
        // is in the list, so the guest is never taken for gone.
        let is_rebooting = xen::is_restarting(system, domu.as_str());
        let domains = xen::domains(system, toolstack)?;
        match domains.iter().find(|domain| domain.name == domu.as_str()) {
            None if !is_rebooting => {
                let mut old = domains.iter().filter(|domain| was_of_domu(here, domain));
                if old.any(|domain| domain.memory >= SLOW_TO_FREE_MIB) {
                    context.warn(msg!(
                        "{} has shut down. Xen is freeing its memory ...",
                        domu
                    ));
                }
                break;
            }
            // Ask each domain once. A guest that has rebooted has a new id, and has not heard the
            // request.
            Some(domain) if domain.state.is_executing() && asked_id != Some(domain.id) => {
                xen::shut_down(system, toolstack, domain.id, &domain.name)?;
                asked_id = Some(domain.id);
                continue;
            }
            Some(domain)
                if domain.state.shutdown == Some(ShutdownReason::Poweroff)
                    && destroyed_id != Some(domain.id) =>
            {
                let since = *powered_off_at.get_or_insert(system.clock());
                if system.clock() > since + POWERED_OFF_TIMEOUT {
                    // On a busy host its own `xl` is still at work, and may be the one to finish.
                    xen::destroy(system, toolstack, domain.id, &domain.name)?;
                    destroyed_id = Some(domain.id);
                    continue;
                }
            }
            _ if system.clock() >= until => {
                return Err(msg!("it has not shut down within {} s", timeout.as_secs()));
            }
            _ => {}
        }
        if on_signal == OnSignal::GiveUp && context.should_stop() {
            return Err(msg!("cancelled"));
        }
        system.sleep_uninterrupted(Duration::from_secs(1));
    }
    // The view is from before the loop. It also shows a domain that ended without being asked.
    Ok(asked_id.is_some() || !here.domains.is_empty())
}

/// Waits until the memory of the guest that has ended is free. `here` is from before its shutdown.
/// A signal ends the wait.
pub(crate) fn wait_for_memory(context: Context<'_>, here: &DomuView) {
    let should_wait_for = |domain: &Domain| was_of_domu(here, domain) && !context.should_stop();
    xen::wait_until_freed(context.system, here.toolstack, should_wait_for);
}

/// Whether the view has a domain with this id, whatever that is called by now.
fn was_of_domu(before: &DomuView, domain: &Domain) -> bool {
    before.domains.iter().any(|it| it.domain.id == domain.id)
}

/// Demotes the resources that no other domU here uses.
pub(crate) fn release_disks(context: Context<'_>, here: &DomuView) -> Result<(), Message> {
    for resource in &here.replicas {
        let name = &resource.replica.resource;
        let mut used_by_others = here.resources_used_by_others.iter();
        let is_used_by_others = used_by_others.any(|(used, _)| used == name);
        if resource.replica.role == Role::Primary && !is_used_by_others {
            actions::demote(context.system, name)?;
        }
    }
    Ok(())
}
