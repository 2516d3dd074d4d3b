//! The action `stop` of the Pacemaker resource agent: makes sure that the domU does not run here.
//!
//! It ends any migration or start of the domU, asks the guest to shut down, destroys what is left,
//! and demotes the domU's DRBD resources. Pacemaker fences the host if a stop fails, so the stop
//! depends neither on the domU's config nor on a peer.

use crate::core::drbd::Role;
use crate::core::report::exit::{CommandResult, failed};
use crate::core::report::names::{DomuName, ResourceName};
use crate::core::report::xen::Domain;
use crate::core::view::{DomainNameKind, domain_name_kind};
use crate::host::act::actions;
use crate::host::context::Context;
use crate::host::demotion;
use crate::host::observe::inspect::ViewPurpose;
use crate::host::observe::{hostname, inspect};
use crate::host::store::{autostart_files, domu_lock, state_file};
use crate::msg;
use crate::pacemaker::{AgentParameters, monitor};
use crate::system::poll::with_retries;
use crate::system::{LockGuard, LockHolderState, LockSignal, System};
use crate::xen;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

/// How long the holder of a lock gets to end after SIGTERM. After that the programs that it has
/// started are ended, and after twice that time the stop fails.
const GRACE_TIME: Duration = Duration::from_secs(20);

/// How often `xl list` is tried. One failure is no reason to have the host fenced.
const LIST_ATTEMPTS: u32 = 3;

pub(super) fn stop(context: Context<'_>, parameters: &AgentParameters) -> CommandResult<()> {
    let system = context.system;
    let domu = &parameters.domu;
    // The last sixth of Pacemaker's timeout is kept for the steps after the guest has ended.
    let until = system.clock() + parameters.timeout * 5 / 6;
    // End an arrival, and then a start, a recovery or a migration from here. The locks are kept, so
    // that none of these begins during the stop.
    let _receive_lock = end_holder_and_lock(context, &domu_lock::receive_lock_name(domu))?;
    let _domu_lock = end_holder_and_lock(context, &domu_lock::lock_name(domu))?;
    // This comes before the shutdown, because the domain may have disks that its config lacks.
    let resources = prepare_resources(context, domu);
    shut_down(context, parameters, until)?;
    destroy(context, domu, until)?;
    for name in resources {
        demote_and_restore_options(system, &name)?;
    }
    // No migration is under way any more and the domU is not here, so any state entry is removed.
    // The domU is stopped even if the state file cannot be written.
    if let Err(why) = state_file::remove_entry(system, domu) {
        system.log(&msg!("{}: {}", domu, why).english());
    }
    Ok(())
}

/// Destroys the domains of the domU, once a second, until none comes back. One empty list proves
/// nothing, because a rebooting guest has no domain for a moment. After the time `until`, a domain
/// that survives or a reboot that goes on is a failure.
fn destroy(context: Context<'_>, domu: &DomuName, until: Duration) -> CommandResult<()> {
    let system = context.system;
    // xend has no log that announces a restart, so several checks must find no domain. With `xl`
    // the same checks are made, in addition to reading its log.
    let mut checks_left = monitor::REBOOT_CHECKS;
    loop {
        // This is asked before the domains are listed. In that order a restart that ends in between
        // is not missed, because its domain is then in the list.
        let is_restarting = xen::is_restarting(system, domu.as_str());
        let is_late = system.clock() > until;
        if let Some((_, domain)) = domains_of_domu(context, domu)?.first() {
            let toolstack = xen::detect_toolstack(system, context.toolstack).map_err(failed)?;
            // A stop that takes too long has the host fenced, so the memory is not waited for.
            let limit = |_: &_| xen::SMALL_DESTROY_LIMIT;
            let survivor = xen::destroy_within(system, toolstack, domain.id, &domain.name, limit);
            // An error, or a domain that survives, is ignored while there is time. The next pass
            // tries again.
            if is_late && survivor.map_err(failed)?.is_some() {
                return Err(failed(domain.describe()));
            }
            checks_left = monitor::REBOOT_CHECKS;
        } else if is_restarting {
            // The next domain is still to come, and a later pass destroys it.
            if is_late {
                return Err(failed(format!("{domu} is still rebooting")));
            }
        } else if checks_left == 0 || is_late {
            // There is no domain and no sign of a restart. That is enough once the time is over.
            return Ok(());
        } else {
            checks_left -= 1;
        }
        system.sleep_uninterrupted(SECOND);
    }
}

/// Demotes a resource and restores its options. One that is down needs neither.
fn demote_and_restore_options(system: &dyn System, resource: &ResourceName) -> CommandResult<()> {
    let drbd = inspect::drbd_state(system, &hostname::host(system)?);
    match drbd.kernel_replica(resource).filter(|it| it.is_up()) {
        None if drbd.read_errors.is_empty() => return Ok(()),
        Some(replica) if replica.role == Role::Secondary => {}
        // It is not Secondary, or DRBD's state could not be read.
        _ => actions::demote(system, resource).map_err(failed)?,
    }
    if let Err(why) = actions::restore_configured_options(system, resource) {
        system.log(&format!("{resource}: {}", why.english()));
    }
    Ok(())
}

/// Ends the process that holds the lock, and takes the lock. A migration from here that is ended in
/// this way leaves the domU running here, unless the target has already received all of it.
fn end_holder_and_lock(context: Context<'_>, lock: &str) -> CommandResult<Box<dyn LockGuard>> {
    let system = context.system;
    let began = system.clock();
    loop {
        let why_locked = match system.lock(lock, "Pacemaker stop") {
            Ok(held) => return Ok(held),
            Err(why) => why.to_string(),
        };
        let waited = system.clock() - began;
        let has_holder_exited = system
            .lock_holder(lock)
            .is_some_and(|holder| holder.state == LockHolderState::Exited);
        if waited > GRACE_TIME * 2 {
            return Err(failed(why_locked));
        }
        // If the holder has exited, the programs that it has started still hold the lock.
        let signal = if has_holder_exited || waited > GRACE_TIME {
            LockSignal::StopPrograms
        } else {
            LockSignal::Stop
        };
        let _ = system.signal_lock_holder(lock, signal);
        system.sleep_uninterrupted(SECOND);
    }
}

/// Prepares the domU's DRBD resources for their demotion, and returns them, as far as the host's
/// state or the boot state shows them.
fn prepare_resources(context: Context<'_>, domu: &DomuName) -> Vec<ResourceName> {
    let system = context.system;
    let from_boot_state = autostart_files::try_boot_state(system)
        .map(|boot_state| boot_state.resources_to_restore_for(domu))
        .unwrap_or_default();
    let host_state = inspect::host_state(system, context.toolstack);
    let view = host_state.and_then(|host_state| {
        host_state.view(system, domu, &from_boot_state, ViewPurpose::Sending)
    });
    match view {
        Ok(view) => {
            demotion::before_end_of_guest(system, &view);
            view.resources().cloned().collect()
        }
        Err(why) => {
            system.log(&msg!("{}: {}", domu, why).english());
            from_boot_state
        }
    }
}

/// The domains of the domU on this host, each with the form of its name, such as `web` or
/// `web--incoming`.
fn domains_of_domu(
    context: Context<'_>,
    domu: &DomuName,
) -> CommandResult<Vec<(DomainNameKind, Domain)>> {
    let list = || monitor::domains(context.system, context.toolstack);
    let answer = with_retries(context.system, LIST_ATTEMPTS, list);
    let Some((_, domains)) = answer? else {
        return Ok(vec![]);
    };
    let with_name_kind = |domain: Domain| Some((domain_name_kind(domu, &domain.name)?, domain));
    Ok(domains.into_iter().filter_map(with_name_kind).collect())
}

/// Asks the guest to shut down, and waits until it has or the time is over. A domain that does not
/// execute cannot react. It is left to [`destroy`], as is one with the name of a migration.
fn shut_down(
    context: Context<'_>,
    parameters: &AgentParameters,
    latest: Duration,
) -> CommandResult<()> {
    let system = context.system;
    let time_left = latest.saturating_sub(system.clock());
    let poll = context.poll(parameters.shutdown_timeout.min(time_left), SECOND);
    let mut asked = false;
    loop {
        let domains = domains_of_domu(context, &parameters.domu)?;
        let running = domains.iter().find(|(name_kind, domain)| {
            *name_kind == DomainNameKind::Plain && domain.state.is_executing()
        });
        let Some((_, domain)) = running else {
            return Ok(());
        };
        if !asked {
            asked = true;
            let toolstack = xen::detect_toolstack(system, context.toolstack).map_err(failed)?;
            if let Err(why) = xen::shut_down(system, toolstack, domain.id, &domain.name) {
                system.log(&format!("{}: {why}", parameters.domu));
            }
        }
        if !poll.pause() {
            let text = msg!("{} does not shut down, destroying it", parameters.domu);
            system.log(&text.english());
            return Ok(());
        }
    }
}
