//! Finds out which services are enabled on this host, from the links that enable them.

use crate::core::drbd::ResourceConfig;
use crate::core::report::names::ResourceName;
use crate::host::observe::{cib, cluster_status};
use crate::system::Look;
use std::path::Path;

/// The folder with a link for each service that systemd starts at boot.
const SYSTEMD_WANTS_FOLDER: &str = "/etc/systemd/system/multi-user.target.wants";

/// Newer drbd-utils enable `drbd@NAME.target` here instead.
const DRBD_WANTS_FOLDER: &str = "/etc/systemd/system/drbd-configured.target.wants";

/// Whether systemd starts a service at boot whose name begins with one of these. `None` without
/// systemd.
pub(crate) fn starts_at_boot(system: &dyn Look, services: &[&str]) -> Option<bool> {
    let enabled = system.list(Path::new(SYSTEMD_WANTS_FOLDER)).ok()?;
    let is_wanted = |name: &String| services.iter().any(|service| name.starts_with(service));
    Some(enabled.iter().any(is_wanted))
}

fn enabled_units(system: &dyn Look) -> Vec<String> {
    let mut enabled = Vec::new();
    for folder in [SYSTEMD_WANTS_FOLDER, DRBD_WANTS_FOLDER] {
        enabled.extend(system.list(Path::new(folder)).unwrap_or_default());
    }
    enabled
}

fn has_resource_units(enabled: &[String]) -> bool {
    enabled.iter().any(|it| it.starts_with("drbd@"))
}

/// Whether nothing brings up DRBD's resources at boot. Without systemd that cannot be told.
pub(crate) fn is_drbd_left_down(system: &dyn Look) -> bool {
    system.list(Path::new(SYSTEMD_WANTS_FOLDER)).is_ok()
        && !has_drbd_service(system)
        && !has_resource_units(&enabled_units(system))
        && !has_other_manager(system)
}

/// Whether LINSTOR or a cluster brings up the resources. Our own cluster leaves that to the boot,
/// and Debian enables even a Pacemaker that has nothing to manage.
pub(crate) fn has_other_manager(system: &dyn Look) -> bool {
    let is_enabled = |service| starts_at_boot(system, &[service]) == Some(true);
    let has_resources = || !cib::resource_ids(system).is_ok_and(|ids| ids.is_empty());
    is_enabled("linstor")
        || (is_enabled("pacemaker")
            && cluster_status::our_config(system).is_none()
            && has_resources())
}

/// The unit that brings up only this resource, if it is enabled.
pub(crate) fn own_unit(system: &dyn Look, resource: &ResourceName) -> Option<String> {
    Some(unit_of(resource)).filter(|unit| enabled_units(system).contains(unit))
}

/// If resources are brought up one by one at boot: those that are not, each with its unit.
pub(super) fn resources_without_unit<'a>(
    system: &dyn Look,
    resources: &'a [ResourceConfig],
) -> Vec<(&'a ResourceName, String)> {
    let enabled = enabled_units(system);
    if !has_resource_units(&enabled) || has_drbd_service(system) || has_other_manager(system) {
        return Vec::new();
    }
    let with_unit = |it: &'a ResourceConfig| (&it.resource, unit_of(&it.resource));
    let all = resources.iter().map(with_unit);
    all.filter(|(_, unit)| !enabled.contains(unit)).collect()
}

/// The name is escaped as by `systemd-escape`. The unit would read a plain `-` as `/`.
fn unit_of(resource: &ResourceName) -> String {
    let mut instance = String::new();
    for byte in resource.as_str().bytes() {
        if byte.is_ascii_alphanumeric() || b"_.".contains(&byte) {
            instance.push(char::from(byte));
        } else {
            instance += &format!("\\x{byte:02x}");
        }
    }
    format!("drbd@{instance}.target")
}

pub(crate) fn evacuates_at_shutdown(system: &dyn Look) -> bool {
    is_enabled(system, "xen-drbd-evacuate")
}

/// Whether our unit shuts the domUs on DRBD down, before xendomains could save them.
pub(crate) fn shuts_domus_down(system: &dyn Look) -> bool {
    is_enabled(system, "xen-drbd-shutdown")
}

/// Whether the service is enabled that brings up all resources.
pub(crate) fn has_drbd_service(system: &dyn Look) -> bool {
    is_enabled(system, "drbd")
}

/// As a unit, or else as an init script.
fn is_enabled(system: &dyn Look, service: &str) -> bool {
    let links = system.list(Path::new("/etc/rc2.d")).unwrap_or_default();
    let started = links.iter().filter_map(|link| link.strip_prefix('S'));
    let mut scripts = started.map(|it| it.trim_start_matches(char::is_numeric));
    starts_at_boot(system, &[&format!("{service}.service")]) == Some(true)
        || scripts.any(|name| name == service)
}
