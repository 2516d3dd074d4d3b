//! Finds out which services are enabled on this host, from the links that enable them.

use crate::system::System;
use std::path::Path;

/// The folder with a link for each service that systemd starts at boot.
const SYSTEMD_WANTS_FOLDER: &str = "/etc/systemd/system/multi-user.target.wants";

/// The services that bring up DRBD resources at boot, by the beginning of their names.
pub(crate) const DRBD_BOOT_SERVICES: [&str; 3] = ["drbd", "pacemaker", "linstor"];

/// Whether systemd starts a service at boot whose name begins with one of these. `None` without
/// systemd.
pub(crate) fn starts_at_boot(system: &dyn System, services: &[&str]) -> Option<bool> {
    let enabled = system.list(Path::new(SYSTEMD_WANTS_FOLDER)).ok()?;
    let is_wanted = |name: &String| services.iter().any(|service| name.starts_with(service));
    Some(enabled.iter().any(is_wanted))
}

/// Whether the evacuation is enabled, as a unit or else as an init script.
pub(crate) fn evacuates_at_shutdown(system: &dyn System) -> bool {
    const SERVICE: &str = "xen-drbd-evacuate";
    let links = system.list(Path::new("/etc/rc2.d")).unwrap_or_default();
    let starts_script = |link: &String| link.starts_with('S') && link.ends_with(SERVICE);
    starts_at_boot(system, &[SERVICE]) == Some(true) || links.iter().any(starts_script)
}
