//! Finds the domUs of `/etc/xen/drbd-auto` that are in no table, for `status`. Once one is down,
//! only its config and the boot state of `xen-drbd-auto` show that it is missing.

use crate::core::inventory::{ConfigSummary, HostProblem, ProblemKind, domu_of};
use crate::core::paths::file_name;
use crate::core::placement::Home;
use crate::core::report::names::DomuName;
use crate::host::observe::config_search::is_named_after;
use crate::host::observe::inspect::HostState;
use crate::host::placement;
use crate::host::store::autostart_files;
use crate::msg;
use crate::system::System;
use std::collections::HashSet;

/// The domUs with a config for the boot that should run here, or whose start waits or is refused, and
/// those that `start` has started. The `known` ones and those on another host are left out.
pub(super) fn expected_to_run(
    system: &dyn System,
    host_state: &HostState,
    known: &[DomuName],
) -> Vec<DomuName> {
    let known: HashSet<&DomuName> = known.iter().collect();
    let boot_state = autostart_files::try_boot_state(system).unwrap_or_default();
    let marks = placement::marks(system);
    let mut domus = Vec::new();
    for config in host_state.all_configs(system) {
        let domu = &config.domu;
        if known.contains(domu) {
            continue;
        }
        if !config.is_for_boot() {
            let is_started = marks.get(domu).is_some_and(|mark| !mark.off);
            if is_started && is_only_here(system, host_state, config) {
                domus.push(domu.clone());
            }
            continue;
        }
        let file = file_name(&config.path);
        // The boot state is trusted only for a domU with a resource of its own. On a shared
        // resource, a domU that has run here may have been started elsewhere since.
        let has_own_resource = !config.resources.is_empty();
        let should_run = has_own_resource && boot_state.should_run_here(domu, file);
        // Nothing has shown yet that it runs elsewhere, or that it may start here.
        let is_waiting = boot_state.is_waiting_to_start(domu);
        let is_refused = host_state.why_config_is_foreign(system, config).is_some();
        if (should_run || is_waiting || is_refused) && !host_state.has_moved_elsewhere(system, domu)
        {
            domus.push(domu.clone());
        }
    }
    domus
}

/// Whether the operator's config here is on DRBD, and nothing ties its domU to another host.
fn is_only_here(system: &dyn System, host_state: &HostState, config: &ConfigSummary) -> bool {
    let placement = host_state.placement(system, &config.domu, Some(&config.path));
    placement.home == Home::Unknown
        && !placement.is_known_elsewhere
        && !config.resources.is_empty()
        && !host_state.has_moved_elsewhere(system, &config.domu)
}

/// The paths of the configs for the boot from which `xen-drbd-auto` can start nothing.
/// Those of the `shown` domUs are left out, because their problems are reported with them.
pub(super) fn failed_configs(
    system: &dyn System,
    host_state: &HostState,
    shown: &[DomuName],
) -> Vec<String> {
    let boot_state = autostart_files::try_boot_state(system).unwrap_or_default();
    // If DRBD cannot be read, a good config may seem to have no DRBD disk.
    if !host_state.drbd.read_errors.is_empty() {
        return Vec::new();
    }
    // A domU needs no report if it is shown, has a domain, or is off on purpose.
    let mut accounted_for = shown.to_vec();
    accounted_for.extend(host_state.domains.iter().filter_map(|it| domu_of(&it.name)));
    let marks = placement::marks(system).into_iter();
    accounted_for.extend(marks.filter(|(_, mark)| mark.off).map(|(domu, _)| domu));
    // Nor does a config that could be read and has a disk on DRBD.
    let mut harmless_paths = HashSet::new();
    for config in host_state.all_configs(system) {
        // `all_resources` lacks the resource below a disk that only one host at a time can use,
        // such as a thin volume. That disk lies on DRBD all the same.
        let is_on_drbd = config.is_on_drbd() || config.one_host_disk.is_some();
        if is_on_drbd || accounted_for.contains(&config.domu) {
            harmless_paths.extend(config.files());
        }
    }
    let mut paths = Vec::new();
    for file in autostart_files::config_file_names(system).unwrap_or_default() {
        let path = format!("{}/{file}", autostart_files::FOLDER);
        // A mistyped resource is reported at once, and all else when `xen-drbd-auto` has tried it.
        let is_mistyped = || {
            let mut configs = host_state.all_configs(system).iter();
            let read = || host_state.read_config(system, &path);
            configs.any(|it| it.path == path) && read().is_some_and(|config| config.names_drbd())
        };
        let is_due = || boot_state.last_entry(&file).is_some() || is_mistyped();
        // A config with an error is not among `all_configs`, so only its file name tells its domU.
        let is_accounted_for = || accounted_for.iter().any(|domu| is_named_after(&path, domu));
        if !harmless_paths.contains(&path) && is_due() && !is_accounted_for() {
            paths.push(path);
        }
    }
    paths
}

/// The problem for one of the [`failed_configs`].
pub(super) fn failed_config_problem(path: &str) -> HostProblem {
    let what = msg!(
        "the domU of {} may be down: that config has an error, or no DRBD disk",
        path
    );
    HostProblem {
        is_critical: true,
        ..HostProblem::new(ProblemKind::ConfigFault, what, None)
    }
}
