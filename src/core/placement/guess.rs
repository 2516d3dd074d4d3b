//! What stands in for the home of a domU if no file names one. A guess never permits a start.

use crate::core::domu_config::CONFIG_COPIES_FOLDER;
use crate::core::report::names::HostName;

use super::HostRecords;

/// Whether the home of a running domU is among the `dead` hosts. If nothing names the `home`, a
/// config that is a copy still shows that the domU is not its runner's own.
pub(crate) fn is_home_dead(
    home: Option<&HostName>,
    config_path: Option<&str>,
    dead: &[HostName],
) -> bool {
    match home {
        Some(home) => dead.contains(home),
        None => config_path.is_some_and(|path| path.starts_with(CONFIG_COPIES_FOLDER)),
    }
}

/// Whether a host that runs the domU passes for its home. It does if it starts the domU at boot,
/// because a guest that never migrates needs no table entry.
pub(crate) fn runner_passes_for_home(runner: &HostRecords<'_>, has_config_for_boot: bool) -> bool {
    has_config_for_boot && runner.takeover.is_none()
}
