//! Gathers the [`Health`] of this host: what `check` needs to know beyond the usual inventory, such
//! as DRBD's module parameters and the services that start at boot.

use crate::core::inventory::{ConfigSummary, Health, InventoryScope, SectorSize};
use crate::core::login::{self, AUTHORIZED_KEYS};
use crate::core::report::names::{HostName, ResourceName, unique};
use crate::drbd;
use crate::host::observe::block_layers::sector_size;
use crate::host::observe::inspect::{DrbdState, HostState, InspectError, ViewPurpose};
use crate::host::observe::xendomains::Xendomains;
use crate::host::observe::{carrier, conflicts, hotplug_script, login_sessions, nested_groups};
use crate::host::store::{audit, autostart_files};
use crate::system::{Look, Query};
use std::path::Path;
use std::time::Duration;

/// A boolean parameter of the module: `Y` or `N`.
pub(crate) const DISABLE_SENDPAGE_PARAMETER: &str = "/sys/module/drbd/parameters/disable_sendpage";

const USERMODE_HELPER_PARAMETER: &str = "/sys/module/drbd/parameters/usermode_helper";

/// The module's `usermode_helper`, unless it is ours and exists.
pub(crate) fn foreign_helper(system: &dyn Look) -> Option<String> {
    let text = system.read_text(USERMODE_HELPER_PARAMETER).ok()?;
    // The kernel adds one line end. A second one is part of the path.
    let path = Path::new(text.strip_suffix('\n').unwrap_or(&text));
    let is_ours = path.ends_with("xen-drbd/drbd-helper") && system.access(path).is_ok();
    (!is_ours).then(|| text.trim().to_string())
}

/// Gathers the facts for `check`. `scope` has the domUs that are checked, each with the resources
/// that it is known to have. `asker` is the peer that asks, if any.
pub(super) fn inspect(
    system: &dyn Look,
    host_state: &HostState,
    scope: &InventoryScope,
    configs: &[ConfigSummary],
    asker: Option<&HostName>,
) -> Result<Health, InspectError> {
    let drbd = &host_state.drbd;
    let mut views = Vec::new();
    for (domu, known) in &scope.domus {
        views.push(host_state.view(system, domu, known, ViewPurpose::General)?);
    }
    // The replica of each resource in a config or in the scope. One that a view has is not read
    // again.
    let mut names: Vec<&ResourceName> = configs.iter().flat_map(|c| &c.resources).collect();
    names.extend(scope.domus.iter().flat_map(|(_, known)| known));
    names.sort_unstable();
    names.dedup();
    let in_a_view = |name| views.iter().find_map(|it| it.replica(name)).cloned();
    let resources = names
        .iter()
        .filter_map(|name| in_a_view(name).or_else(|| drbd.replica_with_options(system, name)))
        .collect();
    let mut connection_terms = drbd.conf.connection_terms.clone();
    connection_terms.retain(|terms| {
        let name = &terms.resource;
        let is_in_question = names.binary_search(&name).is_ok()
            || views.iter().any(|it| it.any_replica(name).is_some());
        is_in_question && asker.is_none_or(|asker| terms.may_lead_to(asker))
    });
    let boot_state = autostart_files::try_boot_state(system).unwrap_or_default();
    // `conf.resources` has only the resources that are defined for this host. If there is none, the
    // host was perhaps renamed, so that no `on` section of drbd.conf names it.
    let mut hosts_named_instead = Vec::new();
    if drbd.conf.resources.is_empty() && drbd.read_errors.is_empty() {
        hosts_named_instead.clone_from(&drbd.conf.hosts);
    }
    let is_wanted = |domu: &_| scope.includes(domu);
    let keys = system.read_text_or_empty(AUTHORIZED_KEYS);
    // `None` if there is no `block-drbd` at all.
    let block_drbd_is_ours = hotplug_script::is_from_xen_drbd(system);
    let mut config_problems = host_state.faulty_config_problems(system, &views, &[]);
    config_problems.extend(host_state.rival_config_problems(system, |_| true));
    Ok(Health {
        config_problems,
        carrier_problems: carrier::carrier_problems(system, &drbd.conf),
        is_etc_xen_read_only: is_read_only(system, "/etc/xen"),
        is_etc_xen_full: is_full(system, "/etc/xen"),
        drbd_disabled: conflicts::is_drbd_left_down(system),
        // Only DRBD's own service makes the boot wait for the peers.
        waits_at_boot: conflicts::starts_at_boot(system, &["drbd.service"]) == Some(true)
            && drbd.conf.waits_at_boot,
        xendomains: Xendomains::inspect(system).view(system, configs),
        hosts_named_instead,
        xen: host_state.info(system)?.xen_version.clone(),
        major_version: drbd.major_version,
        drbd_module_version: drbd::module_version(system),
        block_drbd: block_drbd_is_ours.is_some(),
        block_drbd_is_ours,
        disable_sendpage: boolean_parameter(system, DISABLE_SENDPAGE_PARAMETER),
        nested_groups: nested_groups::find(system, drbd, configs),
        sector_sizes: sector_sizes(system, drbd, configs, &names),
        foreign_helper: foreign_helper(system),
        resources,
        after_split_brain: drbd.conf.after_split_brain.clone(),
        connection_terms,
        promoted_at_boot: drbd.conf.promoted_at_boot.clone(),
        managed_by_linstor: drbd.conf.managed_by_linstor.clone(),
        with_our_handler: drbd.conf.with_our_handler.clone(),
        without_handler: drbd.conf.without_handler.clone(),
        damaged_files: audit::damaged_files(system),
        in_login_session: login_sessions::domus_in_login_session(system, host_state, is_wanted),
        peers_with_several_keys: login::peers_with_several_keys(&keys),
        // The version is 0 if `xen-drbd-auto` has not run since the boot.
        daemon_died: boot_state.version > 0
            && boot_state.wants_a_daemon()
            && system.lock_holder(autostart_files::DAEMON).is_none(),
        // The answer to a peer adds these.
        reverse_ssh_error: None,
        reverse_ssh_got_no_answer: false,
        views,
    })
}

/// Those of the named resources, and of the shared ones below the configs.
fn sector_sizes(
    system: &dyn Look,
    drbd: &DrbdState,
    configs: &[ConfigSummary],
    names: &[&ResourceName],
) -> Vec<SectorSize> {
    let shared = configs.iter().flat_map(|config| &config.shared_resources);
    let mut sizes = Vec::new();
    for name in unique(names.iter().copied().chain(shared)) {
        for volume in drbd.configured_volumes(name) {
            sizes.extend(sector_size(system, &volume.disk).map(|bytes| SectorSize {
                resource: name.clone(),
                volume: volume.number,
                bytes,
            }));
        }
    }
    sizes
}

/// Whether a change of the state file would fail. This writes nothing.
pub(crate) fn is_etc_xen_unwritable(system: &dyn Look) -> bool {
    is_read_only(system, "/etc/xen") || is_full(system, "/etc/xen")
}

fn is_read_only(system: &dyn Look, path: &str) -> bool {
    let text = system.read_text_or_empty("/proc/mounts");
    let mounts = text.lines().filter_map(|line| {
        let words: Vec<&str> = line.split(' ').collect();
        let [_device, mount_point, _type, options, ..] = words[..] else {
            return None;
        };
        Some((mount_point, options))
    });
    // The mount with the longest path counts, of several on one path the last.
    let above = mounts.filter(|(mount_point, _)| Path::new(path).starts_with(mount_point));
    let options = above
        .max_by_key(|(mount_point, _)| mount_point.len())
        .map(|(_, options)| options);
    options.is_some_and(|options| options.split(',').any(|word| word == "ro"))
}

fn is_full(system: &dyn Look, path: &str) -> bool {
    let output =
        system.query(&Query::new("df", ["-P", path]).with_time_limit(Duration::from_secs(10)));
    output.is_ok_and(|output| shows_no_space(&output.stdout))
}

/// Whether no space is left even for root, who may use more than `df` calls available.
///
/// ext4 keeps 2 % of its blocks from root too, up to 16 MiB. The limits here are a little above
/// that: 3 %, up to 17 MiB.
fn shows_no_space(df: &str) -> bool {
    const MOST_KEPT_KIB: u64 = 17 * 1024;
    let columns = df.lines().nth(1).unwrap_or_default().split_whitespace();
    let numbers: Vec<u64> = columns.skip(1).map_while(|n| n.parse().ok()).collect();
    // The columns are size, used and available. With anything available, it is not full.
    let [size, used, 0] = numbers[..] else {
        return false;
    };
    size > 0 && size.saturating_sub(used) <= MOST_KEPT_KIB.min(size / 100 * 3)
}

/// A boolean parameter of a kernel module.
fn boolean_parameter(system: &dyn Look, path: &str) -> Option<bool> {
    match system.read_text(path).ok()?.trim() {
        "Y" | "1" => Some(true),
        "N" | "0" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::shows_no_space;

    #[test]
    fn a_file_system_is_full_when_root_cannot_write() {
        for (figures, is_full) in [
            ("57300 55992 0 100%", true),
            ("57300 57300 0 100%", true),
            ("20466256 20449872 0 100%", true),
            // Only the blocks that are reserved for root are left.
            ("57300 53000 0 100%", false),
            ("20466256 20000000 0 100%", false),
            ("57300 56900 400 99%", false),
            ("0 0 0 -", false),
        ] {
            let df = format!("Filesystem 1024-blocks Used Available\n/dev/sda1 {figures} /");
            assert_eq!(shows_no_space(&df), is_full, "{figures}");
        }
    }
}
