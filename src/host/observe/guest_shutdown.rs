//! Finds out whether anything shuts the domUs down when this host shuts down, so that `check` can
//! warn if nothing does. Without our systemd unit, that is the job of xendomains.

use crate::core::config::settings::shell_value;
use crate::core::inventory::xendomains::{NoShutdownReason, OPENRC_LOCAL, SHUTDOWN_ALL_SETTING};
use crate::host::observe::conflicts::{shuts_domus_down, starts_at_boot};
use crate::host::observe::xendomains::SETTINGS_FILES;
use crate::system::Look;
use std::path::Path;

const SERVICE: &str = "xendomains";

/// A program that only Debian's script uses. That script shuts all domUs down, whatever is set.
const DEBIAN_HELPER: &str = "xen-init-list";

/// Why nothing shuts the domUs down. `None`: something does, or it cannot be told.
pub(super) fn why_no_shutdown(system: &dyn Look) -> Option<NoShutdownReason> {
    // Pacemaker stops its own domUs.
    if shuts_domus_down(system) || starts_at_boot(system, &["pacemaker"]) == Some(true) {
        return None;
    }
    let script = system.read_text_or_empty("/etc/init.d/xendomains");
    // The script for OpenRC, as on Alpine and Gentoo, stops only the domUs that it has started.
    if script.starts_with("#!/sbin/openrc-run") || script.starts_with("#!/sbin/runscript") {
        return (!has_local_shutdown(system)).then_some(NoShutdownReason::OpenRc);
    }
    // Without a file with the settings of xendomains, nothing can be told.
    let (file, settings) = SETTINGS_FILES
        .into_iter()
        .find_map(|file| Some((file, system.read_text(file).ok()?)))?;
    if let Some(command) = command_to_enable(system) {
        return Some(NoShutdownReason::Disabled(command));
    }
    if leave_domus_running(&settings) && !script.contains(DEBIAN_HELPER) {
        return Some(NoShutdownReason::Settings(file.to_string()));
    }
    None
}

/// Whether these settings leave a domU running that is not in the folder of xendomains (`stop` in
/// `xendomains.in`). False for a file with none of them, which is Debian's.
fn leave_domus_running(settings: &str) -> bool {
    let skips_last_shutdown = shell_value(settings, SHUTDOWN_ALL_SETTING).is_none_or(str::is_empty);
    let stops_only_its_own = shell_value(settings, "XENDOMAINS_AUTO_ONLY") == Some("true");
    let skips_each_shutdown = shell_value(settings, "XENDOMAINS_SHUTDOWN") == Some("");
    skips_last_shutdown && (stops_only_its_own || skips_each_shutdown)
}

/// The command that enables xendomains. `None`: it is enabled, or the init system is not known.
fn command_to_enable(system: &dyn Look) -> Option<String> {
    let mut links = Vec::new();
    for folder in ["/etc/rc2.d", "/etc/rc3.d"] {
        links.extend(system.list(Path::new(folder)).unwrap_or_default());
    }
    links.retain(|link| link.ends_with(SERVICE));
    // A link such as `S20xendomains` enables the init script, also under systemd.
    if links.iter().any(|link| link.starts_with('S')) {
        return None;
    }
    match starts_at_boot(system, &[SERVICE]) {
        Some(false) => Some(format!("systemctl enable {SERVICE}")),
        // systemd does not tell, and the links that exist do not start it.
        None if !links.is_empty() => Some(format!("update-rc.d {SERVICE} enable")),
        _ => None,
    }
}

/// Whether one of the administrator's scripts for OpenRC shuts domUs down.
fn has_local_shutdown(system: &dyn Look) -> bool {
    let names = system.list(Path::new(OPENRC_LOCAL)).unwrap_or_default();
    names
        .iter()
        .filter(|name| name.ends_with(".stop"))
        .filter_map(|name| system.read_text(&format!("{OPENRC_LOCAL}/{name}")).ok())
        .any(|script| script.contains("xl shutdown"))
}
