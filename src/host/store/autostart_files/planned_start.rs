//! Reads a domU's config and checks it for a start. The domU is then created from a copy of the
//! checked text.

use super::FOLDER;
use crate::core::domu_config::DomuConfig;
use crate::core::domu_config::rivals::RivalConfigs;
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::report::xen::Toolstack;
use crate::core::storage::DiskView;
use crate::core::view::ConfigView;
use crate::host::act::services::write;
use crate::host::observe::config_search::domu_of_config;
use crate::host::observe::domu_configs::ConfigText;
use crate::host::observe::domu_disks::disk_fault;
use crate::host::observe::inspect::HostState;
use crate::msg;
use crate::system::{Look, System};
use crate::xen::{self, ConfigError, XenError};

/// The folder for the copies of configs from which domUs are created.
const CHECKED_CONFIGS_FOLDER: &str = "/run/xen-drbd-auto";

/// A config from which a domU can be started.
#[derive(Debug, Clone)]
pub(crate) struct PlannedStart {
    pub path: String,
    pub domu: DomuName,
    pub disks: Vec<DiskView>,
    /// The parsed config.
    pub config: DomuConfig,
    /// The content of the file.
    pub bytes: Vec<u8>,
}

impl PlannedStart {
    /// The name of a config in the boot state: its file name if it is in the folder of the configs that
    /// start at boot, and otherwise its path.
    pub(crate) fn boot_state_key(&self) -> &str {
        self.boot_file_name().unwrap_or(&self.path)
    }

    /// The config's file name in [`FOLDER`]; `None` if it is somewhere else.
    pub(crate) fn boot_file_name(&self) -> Option<&str> {
        self.path.strip_prefix(FOLDER)?.strip_prefix('/')
    }
}

/// Reads one config and checks everything that a start needs.
pub(crate) fn plan_start(
    system: &dyn Look,
    host_state: &HostState,
    path: &str,
) -> Result<PlannedStart, ConfigError> {
    plan_starts(system, host_state, &[path.to_string()]).remove(0)
}

/// Like [`plan_start`], for the config that the search has found for a domU.
pub(crate) fn plan_start_of_found(
    system: &dyn Look,
    host_state: &HostState,
    config: &ConfigView,
) -> Result<PlannedStart, ConfigError> {
    match &config.rivals {
        Some(rivals) if rivals.chosen.is_none() => Err(rivals_error(rivals)),
        _ => plan_start(system, host_state, &config.path),
    }
}

/// The error for a rival that does not count.
pub(super) fn rivals_error(rivals: &RivalConfigs) -> ConfigError {
    ConfigError::Refused(vec![match &rivals.chosen {
        Some(chosen) => format!("{} is defined by {chosen} already", rivals.domu),
        None => rivals.describe().english(),
    }])
}

/// Reads and checks several configs. The results are in the order of the paths.
pub(super) fn plan_starts(
    system: &dyn Look,
    host_state: &HostState,
    paths: &[String],
) -> Vec<Result<PlannedStart, ConfigError>> {
    let open = |path: &String| {
        let file = ConfigText::open(system, path);
        file.map_err(|why| ConfigError::Refused(vec![format!("{path}: {why}")]))
    };
    let files: Vec<Result<ConfigText, ConfigError>> = paths.iter().map(open).collect();
    let readable_files = files.iter().flatten().cloned().collect();
    let results = host_state
        .config_reader
        .read(system, host_state.toolstack, readable_files);
    // The reader returns one result for each readable file, in the same order. So each such file
    // takes the next result, and one that could not be opened keeps its error.
    let mut configs = results.into_iter().map(|(_, config)| config);
    let checked = |file: Result<ConfigText, ConfigError>| {
        let file = file?;
        let config = configs
            .next()
            .unwrap_or_else(|| Err(read_error("it was not read")));
        match config {
            Ok(config) => check_config(system, host_state, file, config),
            Err(ConfigError::ReadError(why)) => Err(read_error(format!("{}: {why}", file.path))),
            Err(refused) => Err(refused),
        }
    };
    files.into_iter().map(checked).collect()
}

/// The error for a config that could not be checked. Unlike a refused one, it may be correct.
pub(super) fn read_error(why: impl Into<String>) -> ConfigError {
    ConfigError::ReadError(XenError::Unclear(why.into()))
}

/// Checks that the domU can be started with this name and these disks.
fn check_config(
    system: &dyn Look,
    host_state: &HostState,
    ConfigText { path, bytes }: ConfigText,
    config: DomuConfig,
) -> Result<PlannedStart, ConfigError> {
    let domu = domu_of_config(&path, &config).map_err(|why| ConfigError::Refused(vec![why]))?;
    if let Some(why) = host_state.drbd.conf_read_error() {
        return Err(read_error(why));
    }
    let (mut disks, mut faults) = (Vec::new(), Vec::new());
    for disk in &config.disks {
        match host_state.check_disk_for_start(system, disk) {
            Ok(observed) => disks.push(observed),
            Err(why) => faults.push(format!("{path}: {}", disk_fault(disk, &why))),
        }
    }
    if !faults.is_empty() {
        return Err(ConfigError::Refused(faults));
    }
    // A disk that is not there may yet appear on a shared resource, so the start may have to wait.
    host_state.record_resources_of_absent_disks(system, &mut disks);
    Ok(PlannedStart {
        path,
        domu,
        disks,
        config,
        bytes,
    })
}

/// Copies a checked config to `/run`, and returns the path of the copy. Between the check and the
/// creation, the original could be replaced by a config with the name and disks of a domU that runs
/// elsewhere. The copy stays until the next start of that domU, or the next boot.
///
/// The toolstack reads the copy once more, and must find the name and disks that were checked. They
/// could differ for two reasons. The original may have changed while it was read. And an `xm`
/// config is a Python program, of which the check has read only the plain assignments.
pub(crate) fn copy_config(
    system: &dyn System,
    toolstack: Toolstack,
    planned: &PlannedStart,
) -> Result<String, Message> {
    let path = format!("{CHECKED_CONFIGS_FOLDER}/{}.cfg", planned.domu);
    write(system, &path, &planned.bytes)?;
    let path = system.real_path(&path);
    let config = xen::config(system, toolstack, &path)?;
    if config.name != planned.config.name || config.disks != planned.config.disks {
        return Err(msg!(
            "{} has changed: {} now reads another name or other disks",
            path,
            toolstack
        ));
    }
    Ok(path)
}
