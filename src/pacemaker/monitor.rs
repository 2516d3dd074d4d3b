//! The action `monitor`. It returns "not running" only if that is certain.

use crate::core::exit::{CommandResult, failed};
use crate::core::names::DomuName;
use crate::core::snapshot::{CopyName, copy_name};
use crate::core::xen::{Domain, ShutdownReason, Toolstack};
use crate::host::context::Context;
use crate::host::store::domu_lock;
use crate::pacemaker::Resource;
use crate::system::{SleepEnd, System};
use crate::xen;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

/// How often a domU that was running is searched for, once a second. When a guest reboots, `xl`
/// destroys its domain and waits two seconds before it creates the next one.
pub(super) const REBOOT_CHECKS: u32 = 5;

/// What one check has found of the domU on this host.
enum Seen {
    Running,
    NotRunning,
    /// The domU may be booting or shutting down. It has failed if that lasts.
    Changing(String),
    Broken(String),
}

/// Whether the domU runs here. While it seems to be rebooting, it is checked again, for up to two
/// thirds of the timeout. An error means that it has failed.
pub(super) fn monitor(context: Context<'_>, resource: &Resource) -> CommandResult<bool> {
    let system = context.system;
    let until = system.clock() + resource.timeout * 2 / 3;
    let mut checks_left = if resource.is_recurring {
        REBOOT_CHECKS
    } else {
        0
    };
    loop {
        let result_if_time_is_up = match inspect(context, &resource.domu)? {
            Seen::Running => return Ok(true),
            Seen::Broken(why) => return Err(failed(why)),
            Seen::NotRunning if checks_left == 0 => return Ok(false),
            Seen::NotRunning => {
                checks_left -= 1;
                Ok(false)
            }
            Seen::Changing(why) => {
                checks_left = REBOOT_CHECKS;
                Err(failed(why))
            }
        };
        let pause = Duration::from_secs(1);
        if system.clock() + pause > until || context.sleep(pause) == SleepEnd::Stopped {
            return result_if_time_is_up;
        }
    }
}

pub(super) fn runs_here(context: Context<'_>, domu: &DomuName) -> CommandResult<bool> {
    Ok(matches!(inspect(context, domu)?, Seen::Running))
}

/// Checks the domU on this host once.
fn inspect(context: Context<'_>, domu: &DomuName) -> CommandResult<Seen> {
    let system = context.system;
    let Some((toolstack, domains)) = domains(system, context.toolstack)? else {
        return Ok(Seen::NotRunning);
    };
    let copies: Vec<(CopyName, &Domain)> = domains
        .iter()
        .filter_map(|domain| Some((copy_name(domu, &domain.name)?, domain)))
        .collect();
    let describe = |domain: &Domain| domain.describe().english();
    let Some((_, domain)) = copies.iter().find(|(called, _)| *called == CopyName::Plain) else {
        let receiving = system.lock_holder(&domu_lock::receive_lock_name(domu));
        return Ok(match copies.first() {
            Some((CopyName::Incoming, _)) if receiving.is_some() => Seen::NotRunning,
            Some((_, left)) => Seen::Broken(describe(left)),
            None if xen::is_restarting(system, domu.as_str()) => {
                Seen::Changing(format!("{domu} is rebooting"))
            }
            None => Seen::NotRunning,
        });
    };
    if domain.state.dying {
        return Ok(Seen::Changing(describe(domain)));
    }
    match domain.state.shutdown {
        Some(ShutdownReason::Poweroff | ShutdownReason::Reboot | ShutdownReason::SoftReset) => {
            return Ok(Seen::Changing(describe(domain)));
        }
        // A domU is suspended in the last second of a migration.
        Some(ShutdownReason::Suspend)
            if system.lock_holder(&domu_lock::lock_name(domu)).is_some() =>
        {
            return Ok(Seen::Running);
        }
        Some(_) => return Ok(Seen::Broken(describe(domain))),
        None => {}
    }
    if domain.state.paused {
        // The operator has paused it.
        system.log(&format!("{domu} is paused"));
        return Ok(Seen::Running);
    }
    let disks = xen::vital_block_devices(system, toolstack, domain.id).unwrap_or_default();
    Ok(match disks.iter().find(|disk| disk.is_closed()) {
        // A boot loader closes the disks, too, until the kernel opens them.
        Some(disk) => Seen::Changing(format!("disk {} is disconnected", disk.vdev)),
        None => Seen::Running,
    })
}

/// The toolstack and its domains. `None` on a host without Xen: it was booted so, or is in the
/// cluster only for its quorum vote.
pub(super) fn domains(
    system: &dyn System,
    wanted: Option<Toolstack>,
) -> CommandResult<Option<(Toolstack, Vec<Domain>)>> {
    match xen::first_answer(wanted, |toolstack| xen::domains(system, toolstack)) {
        Ok(found) => Ok(Some(found)),
        Err(_) if has_no_xen(system) => Ok(None),
        Err(why) => Err(failed(why)),
    }
}

/// Whether this host runs without Xen. `/proc/xen` alone proves nothing: it is empty while xenfs is
/// not mounted.
fn has_no_xen(system: &dyn System) -> bool {
    let capabilities = system.read(Path::new("/proc/xen/capabilities"));
    capabilities.is_err_and(|why| why.kind() == ErrorKind::NotFound)
        && xen::version(system).is_none()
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
