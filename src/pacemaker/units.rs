//! Our additions to the systemd units of the cluster, which carry it through upgrades of its packages.

use crate::core::cluster::watchdog::{MODULES_FILE, START_DELAY_SECONDS};
use crate::core::report::message::Message;
use crate::host::act::cluster_attributes::run_tool;
use crate::host::act::services::{read, run, write_unit_file};
use crate::host::observe::cluster_daemons::{self, QdeviceDaemon};
use crate::host::observe::cluster_status::our_config;
use crate::host::store::fences::JOINED_MARK;
use crate::system::System;

pub(crate) const QDEVICE_DROP_IN: &str =
    "/etc/systemd/system/pacemaker.service.d/xen-drbd-qdevice.conf";
pub(crate) const SBD_DROP_IN: &str = "/etc/systemd/system/sbd.service.d/xen-drbd.conf";

/// A host that is alone has a quorum only while that daemon runs. Debian's upgrade stops it, and
/// does not start it again.
pub(crate) const QDEVICE_TEXT: &str = "\
[Unit]
Wants=corosync-qdevice.service
Upholds=corosync-qdevice.service
After=corosync-qdevice.service
";

/// sbd's delay counts towards systemd's limit. The mark turns it off until the next boot.
/// `modprobe` also loads a driver that is blacklisted, which systemd would skip at the boot.
pub(crate) fn sbd_text() -> String {
    let limit = 2 * START_DELAY_SECONDS;
    format!(
        "[Service]\nTimeoutStartSec={limit}\nEnvironmentFile=-{JOINED_MARK}\n\
         ExecStartPre=-/bin/sh -c 'grep -v ^# {MODULES_FILE} | xargs -r modprobe -a'\n"
    )
}

/// For the monitor, so that a cluster of an older release needs no new set-up.
pub(super) fn keep_up(system: &dyn System) -> Result<(), Message> {
    start_qdevice(system)
        .and(renew(system, QDEVICE_DROP_IN, QDEVICE_TEXT))
        .and(renew(system, SBD_DROP_IN, &sbd_text()))
}

/// systemd knows `Upholds=` only since version 249.
fn start_qdevice(system: &dyn System) -> Result<(), Message> {
    let has_qdevice = our_config(system).is_some_and(|config| config.qdevice.is_some());
    if !has_qdevice || cluster_daemons::qdevice(system) != QdeviceDaemon::Stopped {
        return Ok(());
    }
    // In the usual mode, this would cancel a stop of Corosync that waits for Pacemaker.
    let words = ["start", "--no-block", "--job-mode=fail", "corosync-qdevice"];
    run_tool(system, "systemctl", &words)?;
    system.log("corosync-qdevice was not running, and is started");
    Ok(())
}

/// Only the set-up creates a file.
fn renew(system: &dyn System, path: &str, text: &str) -> Result<(), Message> {
    if read(system, path)?.is_none_or(|before| before == text.as_bytes()) {
        return Ok(());
    }
    write_unit_file(system, path, text)?;
    system.log(&format!("{path} is brought up to date"));
    run(system, "systemctl", &["daemon-reload"])
}
