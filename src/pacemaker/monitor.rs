//! The action `monitor` of the resource agent, by which Pacemaker asks whether a domU runs on this
//! host. The answer is "running", "not running" or "failed".
//!
//! After "not running" Pacemaker may start the domU elsewhere, so that answer is given only if it
//! is certain. A guest that reboots has no domain for a moment, and is checked several times.

use crate::core::report::exit::{CommandResult, failed};
use crate::core::report::names::DomuName;
use crate::core::report::xen::{Domain, ShutdownReason, Toolstack};
use crate::core::view::{DomainNameKind, domain_name_kind};
use crate::host::context::Context;
use crate::host::store::domu_lock;
use crate::pacemaker::AgentParameters;
use crate::system::System;
use crate::xen;
use std::time::Duration;

/// How many more times a domU that was running and has no domain is checked, once a second. When a
/// guest reboots, `xl` destroys its domain and waits two seconds before it creates the next one.
pub(super) const REBOOT_CHECKS: u32 = 5;

/// What one check has found of the domU on this host.
enum MonitorFinding {
    Running,
    NotRunning,
    /// The domU may be booting or shutting down. It has failed if that lasts.
    InTransition(String),
    Broken(String),
}

/// Whether the domU runs here. While it seems to be rebooting, it is checked again, for up to two
/// thirds of the timeout. An error means that it has failed.
pub(super) fn monitor(context: Context<'_>, parameters: &AgentParameters) -> CommandResult<bool> {
    let pause = Duration::from_secs(1);
    let poll = context.poll((parameters.timeout * 2 / 3).saturating_sub(pause), pause);
    // How many more times "not running" is doubted. A recurring monitor expects the domU to run,
    // and so doubts it from the start. A one-time monitor, which Pacemaker calls a probe, does not.
    let mut checks_left = if parameters.is_recurring {
        REBOOT_CHECKS
    } else {
        0
    };
    loop {
        // A certain finding ends the loop. Any other is the answer only if no further check fits.
        let result_if_time_is_up = match inspect(context, &parameters.domu)? {
            MonitorFinding::Running => return Ok(true),
            MonitorFinding::Broken(why) => return Err(failed(why)),
            MonitorFinding::NotRunning if checks_left == 0 => return Ok(false),
            MonitorFinding::NotRunning => {
                checks_left -= 1;
                Ok(false)
            }
            // The domU may be rebooting, and then has no domain for a moment. So from now on even
            // a probe doubts "not running".
            MonitorFinding::InTransition(why) => {
                checks_left = REBOOT_CHECKS;
                Err(failed(why))
            }
        };
        if !poll.pause() {
            return result_if_time_is_up;
        }
    }
}

/// Whether one check finds the domU running here. Unlike [`monitor`], it waits for no reboot.
pub(super) fn runs_here(context: Context<'_>, domu: &DomuName) -> CommandResult<bool> {
    Ok(matches!(inspect(context, domu)?, MonitorFinding::Running))
}

/// Checks the domU on this host once.
fn inspect(context: Context<'_>, domu: &DomuName) -> CommandResult<MonitorFinding> {
    let system = context.system;
    let Some((toolstack, domains)) = domains(system, context.toolstack)? else {
        return Ok(MonitorFinding::NotRunning);
    };
    let own_domains: Vec<(DomainNameKind, &Domain)> = domains
        .iter()
        .filter_map(|domain| Some((domain_name_kind(domu, &domain.name)?, domain)))
        .collect();
    let Some((_, domain)) = own_domains
        .iter()
        .find(|(name_kind, _)| *name_kind == DomainNameKind::Plain)
    else {
        // No domain has the domU's own name. One with a migration's name is a leftover, unless it
        // is still being received: then the domU has not been handed over to this host yet.
        let receiving = system.lock_holder(&domu_lock::receive_lock_name(domu));
        return Ok(match own_domains.first() {
            Some((DomainNameKind::Incoming, _)) if receiving.is_some() => {
                MonitorFinding::NotRunning
            }
            Some((_, leftover)) => MonitorFinding::Broken(describe(leftover)),
            None if xen::is_restarting(system, domu.as_str()) => {
                MonitorFinding::InTransition(format!("{domu} is rebooting"))
            }
            None => MonitorFinding::NotRunning,
        });
    };
    Ok(inspect_domain(system, toolstack, domu, domain))
}

/// Checks the state and the disks of the domain that has the domU's own name.
fn inspect_domain(
    system: &dyn System,
    toolstack: Toolstack,
    domu: &DomuName,
    domain: &Domain,
) -> MonitorFinding {
    if domain.state.dying {
        return MonitorFinding::InTransition(describe(domain));
    }
    match domain.state.shutdown {
        Some(ShutdownReason::Poweroff | ShutdownReason::Reboot | ShutdownReason::SoftReset) => {
            return MonitorFinding::InTransition(describe(domain));
        }
        // A domU is suspended in the last second of a migration, which holds its lock.
        Some(ShutdownReason::Suspend)
            if system.lock_holder(&domu_lock::lock_name(domu)).is_some() =>
        {
            return MonitorFinding::Running;
        }
        Some(_) => return MonitorFinding::Broken(describe(domain)),
        None => {}
    }
    if domain.state.paused {
        // The operator has paused it.
        system.log(&format!("{domu} is paused"));
        return MonitorFinding::Running;
    }
    // Only a disk that is seen to be closed counts, and only a vital one: no CD drive, and no disk
    // outside DRBD. If the disks cannot be listed, the domU is running.
    let disks = xen::vital_block_devices(system, toolstack, domain.id).unwrap_or_default();
    match disks.iter().find(|disk| disk.is_closed()) {
        // A boot loader closes the disks, too, until the kernel opens them.
        Some(disk) => MonitorFinding::InTransition(format!("disk {} is disconnected", disk.vdev)),
        None => MonitorFinding::Running,
    }
}

fn describe(domain: &Domain) -> String {
    domain.describe().english()
}

/// The toolstack and its domains. `None` on a host without Xen: it was booted so, or is in the
/// cluster only for its quorum vote.
pub(super) fn domains(
    system: &dyn System,
    wanted: Option<Toolstack>,
) -> CommandResult<Option<(Toolstack, Vec<Domain>)>> {
    match xen::query_first_toolstack(wanted, |toolstack| xen::domains(system, toolstack)) {
        Ok(found) => Ok(Some(found)),
        Err(_) if xen::is_absent(system) => Ok(None),
        Err(why) => Err(failed(why)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::fake::FakeSystem;

    #[test]
    fn a_missing_toolstack_is_an_error_only_under_xen() {
        let system = FakeSystem::new().missing("xm list").missing("xl list");
        assert!(matches!(domains(&system, None), Ok(None)));
        let system = system.file("/proc/xen/capabilities", "control_d\n");
        assert!(domains(&system, None).is_err());
    }
}
