//! Begins and ends the [maintenance of the cluster](crate::core::cluster::maintenance) on this host.
//! It outlasts a reboot unless the disk is full, and each host ends it by itself.

use super::stalled_writes;
use crate::core::cluster::config::HOSTS_AGENT;
use crate::core::cluster::maintenance::{ClusterMaintenance, END_IF_DUE};
use crate::core::report::message::Message;
use crate::core::stored::state_file::Moment;
use crate::host::act::services::{delete, run, write_unit_file};
use crate::host::context::Context;
use crate::host::observe::{cluster_drbd, hostname};
use crate::host::store::cluster_maintenance;
use crate::system::System;
use std::time::Duration;

const TIMER: &str = "xen-drbd-cluster-maintenance.timer";
const SERVICE: &str = "xen-drbd-cluster-maintenance.service";
const DROP_IN: &str = "pacemaker.service.d/xen-drbd-maintenance.conf";

/// Where the files of a maintenance are kept.
struct Place {
    units: &'static str,
    state: &'static str,
    systemctl_options: &'static [&'static str],
}

const ON_DISK: Place = Place {
    units: "/etc/systemd/system",
    state: cluster_maintenance::PATH,
    systemctl_options: &["--now"],
};

/// For a host whose disk is full. Mostly `/etc` is then as full as `/var`.
const UNTIL_BOOT: Place = Place {
    units: "/run/systemd/system",
    state: cluster_maintenance::RUNTIME_PATH,
    systemctl_options: &["--runtime", "--now"],
};

impl Place {
    fn unit(&self, name: &str) -> String {
        format!("{}/{name}", self.units)
    }

    fn switch_timer(&self, system: &dyn System, verb: &str) -> Result<(), Message> {
        let words = [&[verb], self.systemctl_options, &[TIMER]].concat();
        run(system, "systemctl", &words)
    }

    fn write(&self, system: &dyn System, maintenance: &ClusterMaintenance) -> Result<(), Message> {
        let timer = "[Timer]\nOnActiveSec=1min\nOnUnitActiveSec=1min\nAccuracySec=1s\n[Install]\nWantedBy=timers.target\n";
        write_unit_file(system, &self.unit(TIMER), timer)?;
        let service = format!("[Service]\nType=oneshot\nExecStart={HOSTS_AGENT} {END_IF_DUE}\n");
        write_unit_file(system, &self.unit(SERVICE), &service)?;
        let conditions = format!(
            "[Unit]\nConditionPathExists=!{}\nConditionPathExists=!{}\n",
            ON_DISK.state, UNTIL_BOOT.state
        );
        write_unit_file(system, &self.unit(DROP_IN), &conditions)?;
        // The timer comes first, so that no maintenance is ever without an end.
        self.switch_timer(system, "enable")?;
        cluster_maintenance::record(self.state).save(system, maintenance)
    }

    fn has_timer(&self, system: &dyn System) -> bool {
        system.exists(&self.unit(TIMER))
    }
}

pub(crate) fn begin(system: &dyn System, time: Duration, reason: &str) -> Result<(), Message> {
    let until = Moment::from(system.now() + time);
    let maintenance = ClusterMaintenance {
        until,
        reason: reason.to_string(),
        is_end_unknown: false,
    };
    match ON_DISK.write(system, &maintenance) {
        Ok(()) => delete(system, UNTIL_BOOT.state)?,
        Err(why) => {
            UNTIL_BOOT.write(system, &maintenance)?;
            system.log(&format!(
                "a reboot ends the maintenance here: {}",
                why.english()
            ));
        }
    }
    system.log(&format!(
        "maintenance of the cluster until {until}: {reason}"
    ));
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
    delete(system, ON_DISK.state)?;
    delete(system, UNTIL_BOOT.state)?;
    if ON_DISK.has_timer(system) || UNTIL_BOOT.has_timer(system) {
        system.log("maintenance of the cluster ended");
        // If this fails, the timer tries again.
        run(system, "systemctl", &["start", "pacemaker"])?;
    }
    remove_files(system)
}

pub(crate) fn remove_files(system: &dyn System) -> Result<(), Message> {
    let places = [UNTIL_BOOT, ON_DISK];
    for place in places.iter().filter(|it| it.has_timer(system)) {
        delete(system, place.state)?;
        delete(system, &place.unit(DROP_IN))?;
        place.switch_timer(system, "disable")?;
        delete(system, &place.unit(SERVICE))?;
        delete(system, &place.unit(TIMER))?;
    }
    Ok(())
}
