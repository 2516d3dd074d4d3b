//! Reads what `setup ALL --cluster` has installed here: its files, sbd, the watchdog and the qdevice.

use crate::core::cluster::config::{COROSYNC_CONF, ClusterConfig, FENCING_LEVELS};
use crate::core::cluster::daemons::Daemons;
use crate::core::cluster::installation::{Installation, QdeviceReport};
use crate::core::cluster::qdevice::CERTIFICATE;
use crate::core::cluster::watchdog::{
    MODULES_FILE, SBD_SETTINGS, SbdSettings, WatchdogDevice, XEN_DRIVER,
};
use crate::core::paths::file_name;
use crate::host::observe::cluster_daemons::{self, QdeviceDaemon};
use crate::system::Look;
use std::path::Path;

/// Debian makes this link when sbd is installed.
const SBD_LINK: &str = "/etc/systemd/system/corosync.service.requires/sbd.service";
pub(super) const SBD_PID: &str = "/run/sbd.pid";
pub(crate) const CIB: &str = "/var/lib/pacemaker/cib/cib.xml";

pub(crate) fn read(system: &dyn Look, config: &ClusterConfig, daemons: &Daemons) -> Installation {
    let corosync = daemons.corosync.as_ref();
    let has_vote = corosync.is_some_and(|it| it.has_qdevice_vote);
    let watchdog = config.has_watchdog.then(|| watchdog_device(system));
    Installation {
        is_outdated: is_outdated(system, config),
        has_stray_sbd: !config.has_watchdog && uses_sbd_without_disk(system),
        lacks_watchdog_device: watchdog.as_ref().is_some_and(|it| !it.exists),
        changed_watchdog: watchdog.and_then(|it| {
            let modules = system.read_text_or_empty(MODULES_FILE);
            it.change(&watchdog_identity(system, &it), &modules)
        }),
        has_softdog: config.has_watchdog && has_softdog(system),
        qdevice: config.qdevice.as_ref().map(|qdevice| {
            let daemon = cluster_daemons::qdevice(system);
            QdeviceReport {
                host: qdevice.host.clone(),
                is_connected: daemon == QdeviceDaemon::Connected && has_vote,
                is_stopped: daemon == QdeviceDaemon::Stopped,
            }
        }),
    }
}

/// Whether repeating the set-up would change the configuration of this host.
fn is_outdated(system: &dyn Look, config: &ClusterConfig) -> bool {
    if system.read_text_or_empty(COROSYNC_CONF) != config.corosync_conf() {
        return true;
    }
    if !config.has_watchdog {
        return false;
    }
    let cib = system.read_text_or_empty(CIB);
    !(sbd_settings(system).has_our_values(config.watchdog_seconds())
        && system.exists(SBD_LINK)
        && system.exists(MODULES_FILE)
        && (config.qdevice.is_none() || system.exists(CERTIFICATE))
        && FENCING_LEVELS.iter().all(|(id, _)| cib.contains(id)))
}

pub(crate) fn sbd_settings(system: &dyn Look) -> SbdSettings {
    SbdSettings(system.read_text_or_empty(SBD_SETTINGS))
}

pub(crate) fn has_softdog(system: &dyn Look) -> bool {
    system.exists("/sys/module/softdog/refcnt")
}

pub(crate) fn is_sbd_running(system: &dyn Look) -> bool {
    system.exists(SBD_PID)
}

/// With a disk, sbd is somebody else's work.
pub(crate) fn uses_sbd_without_disk(system: &dyn Look) -> bool {
    (system.exists(SBD_LINK) || is_sbd_running(system)) && !sbd_settings(system).has_disk()
}

pub(crate) fn watchdog_device(system: &dyn Look) -> WatchdogDevice {
    let path = sbd_settings(system).device().to_string();
    let folder = sysfs_folder(&path);
    let identity = system.read_text_or_empty(&format!("{folder}/identity"));
    let driver = if identity.trim() == XEN_DRIVER {
        Some(XEN_DRIVER.to_string())
    } else {
        let module = system.resolve(Path::new(&format!("{folder}/device/driver/module")));
        module.ok().map(|path| file_name(&path).to_string())
    };
    WatchdogDevice {
        // With /dev/null, sbd runs without a watchdog.
        exists: path != "/dev/null" && system.exists(&path),
        path,
        driver,
    }
}

pub(crate) fn watchdog_identity(system: &dyn Look, device: &WatchdogDevice) -> String {
    let text = system.read_text_or_empty(&format!("{}/identity", sysfs_folder(&device.path)));
    text.trim().to_string()
}

fn sysfs_folder(watchdog: &str) -> String {
    let name = match watchdog.trim_start_matches("/dev/") {
        "watchdog" => "watchdog0",
        name => name,
    };
    format!("/sys/class/watchdog/{name}")
}
