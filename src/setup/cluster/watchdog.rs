//! Sets up sbd and its watchdog on this host, or takes them away.

use crate::core::cluster::config::{ClusterConfig, WATCHDOG_WAIT};
use crate::core::cluster::watchdog::{
    MODULES_FILE, SBD_SETTINGS, WATCHDOG_SECONDS, XEN_DRIVER, with_our_values,
};
use crate::core::report::message::Message;
use crate::host::act::services::{delete, read, run, write, write_unit_file};
use crate::host::observe::cluster_installation::{
    CIB, is_sbd_running, uses_sbd_without_disk, watchdog_device, watchdog_identity,
};
use crate::msg;
use crate::pacemaker::units::{SBD_DROP_IN, sbd_text};
use crate::system::System;

/// Makes sure that there is a device, now and after a boot.
pub(super) fn prepare_device(system: &dyn System) -> Result<(), Message> {
    if !watchdog_device(system).exists {
        run(system, "modprobe", &[XEN_DRIVER])?;
    }
    let device = watchdog_device(system);
    if !device.exists {
        return Err(msg!(
            "{} is no watchdog; see SBD_WATCHDOG_DEV in {}",
            device.path,
            SBD_SETTINGS
        ));
    }
    let modules = device.modules_file(&watchdog_identity(system, &device));
    write(system, MODULES_FILE, modules.as_bytes())
}

pub(super) fn enable(system: &dyn System) -> Result<(), Message> {
    write_unit_file(system, SBD_DROP_IN, &sbd_text())?;
    run(system, "systemctl", &["enable", "sbd"])
}

pub(super) fn write_settings(
    system: &dyn System,
    watchdog_seconds: u32,
    start_delay: u32,
) -> Result<(), Message> {
    let before = read(system, SBD_SETTINGS)?.unwrap_or_default();
    let text = with_our_values(&before, watchdog_seconds, start_delay);
    write(system, SBD_SETTINGS, &text)
}

/// If the watchdog gets slower, the stopped Pacemaker must start with the longer wait. The set-up
/// gives it its options only when all hosts have joined, and may never get there.
pub(super) fn lengthen_wait(
    system: &dyn System,
    before: &ClusterConfig,
    after: &ClusterConfig,
) -> Result<(), Message> {
    if !before.has_short_times
        || after.watchdog_wait() <= before.watchdog_wait()
        || !system.exists(CIB)
    {
        return Ok(());
    }
    let (file, wait) = (format!("CIB_file={CIB}"), after.watchdog_wait().to_string());
    run(
        system,
        "env",
        &[&file, "crm_attribute", "-n", WATCHDOG_WAIT, "-v", &wait],
    )
}

/// In a pair without a qdevice, sbd resets this host seconds after the other has stopped Corosync,
/// even without Pacemaker. Its unit refuses a stop, but SIGTERM disarms the watchdog and ends it.
pub(super) fn end_stray_sbd(system: &dyn System) -> Result<(), Message> {
    if is_sbd_running(system) && uses_sbd_without_disk(system) {
        run(system, "systemctl", &["kill", "--kill-who=main", "sbd"])?;
    }
    Ok(())
}

pub(super) fn disable(system: &dyn System) -> Result<(), Message> {
    if uses_sbd_without_disk(system) {
        run(system, "systemctl", &["disable", "sbd"])?;
    }
    // Without the longer limit, an sbd that is enabled later would not start.
    if read(system, SBD_DROP_IN)?.is_some() {
        write_settings(system, WATCHDOG_SECONDS, 0)?;
    }
    delete(system, SBD_DROP_IN)?;
    delete(system, MODULES_FILE)
}
