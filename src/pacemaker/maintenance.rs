//! Begins and ends the [maintenance of the cluster](crate::core::cluster::maintenance) on this host.
//! It outlasts a reboot, and each host ends it by itself.

use super::stalled_writes;
use crate::core::cluster::config::HOSTS_AGENT;
use crate::core::cluster::maintenance::{ClusterMaintenance, END_IF_DUE};
use crate::core::stored::status_file::Moment;
use crate::core::words::message::Message;
use crate::host::act::services::{delete, exists, run, write_unit_file};
use crate::host::context::Context;
use crate::host::observe::{cluster_drbd, hostname};
use crate::host::store::cluster_maintenance;
use crate::system::System;
use std::time::Duration;

const TIMER: &str = "xen-drbd-cluster-maintenance.timer";
const TIMER_FILE: &str = "/etc/systemd/system/xen-drbd-cluster-maintenance.timer";
const SERVICE_FILE: &str = "/etc/systemd/system/xen-drbd-cluster-maintenance.service";
const DROP_IN: &str = "/etc/systemd/system/pacemaker.service.d/xen-drbd-maintenance.conf";

pub(crate) fn begin(system: &dyn System, time: Duration, reason: &str) -> Result<(), Message> {
    let timer = "[Timer]\nOnActiveSec=1min\nOnUnitActiveSec=1min\nAccuracySec=1s\n[Install]\nWantedBy=timers.target\n";
    write_unit_file(system, TIMER_FILE, timer)?;
    let service = format!("[Service]\nType=oneshot\nExecStart={HOSTS_AGENT} {END_IF_DUE}\n");
    write_unit_file(system, SERVICE_FILE, &service)?;
    let condition = format!(
        "[Unit]\nConditionPathExists=!{}\n",
        cluster_maintenance::PATH
    );
    write_unit_file(system, DROP_IN, &condition)?;
    // The timer comes first, so that no maintenance is ever without an end.
    run(system, "systemctl", &["enable", "--now", TIMER])?;

    let until = Moment::from(system.now() + time);
    system.log(&format!(
        "maintenance of the cluster until {until}: {reason}"
    ));
    let maintenance = ClusterMaintenance {
        until,
        reason: reason.to_string(),
        is_end_unknown: false,
    };
    cluster_maintenance::save(system, &maintenance)?;
    run(system, "systemctl", &["stop", "pacemaker"])
}

pub(super) fn end_if_due(context: Context<'_>) -> Result<(), Message> {
    let system = context.system;
    if cluster_maintenance::read(system).is_none_or(|it| it.is_over(Moment::from(system.now()))) {
        return end(system);
    }
    // Pacemaker's monitor does not run meanwhile.
    let us = hostname::host(system)?;
    let drbd = cluster_drbd::read(system, &us);
    let kept = stalled_writes::keep_conf(system, &drbd);
    stalled_writes::decide_again(context, &us, &drbd);
    kept
}

pub(crate) fn end(system: &dyn System) -> Result<(), Message> {
    delete(system, cluster_maintenance::PATH)?;
    if exists(system, TIMER_FILE) {
        system.log("maintenance of the cluster ended");
        // If this fails, the timer tries again.
        run(system, "systemctl", &["start", "pacemaker"])?;
    }
    remove_files(system)
}

pub(crate) fn remove_files(system: &dyn System) -> Result<(), Message> {
    if !exists(system, TIMER_FILE) {
        return Ok(());
    }
    delete(system, cluster_maintenance::PATH)?;
    delete(system, DROP_IN)?;
    run(system, "systemctl", &["disable", "--now", TIMER])?;
    delete(system, SERVICE_FILE)?;
    delete(system, TIMER_FILE)
}
