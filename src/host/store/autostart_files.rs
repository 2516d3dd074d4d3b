//! Reads and checks the configs from which domUs are started, above all those in
//! `/etc/xen/drbd-auto`. Also keeps the files of `xen-drbd-auto` in `/run`: the boot state, and the
//! checked copy of each config that is handed to the toolstack.

use crate::core::autostart::boot_state::BootState;
use crate::core::command::OwnCommand;
use crate::core::damage::OwnFile;
use crate::core::domu_config;
use crate::core::domu_config::DomuConfig;
use crate::core::file_error::{printable, quoted};
use crate::core::message::Message;
use crate::core::names::DomuName;
use crate::core::placement::AtBoot;
use crate::core::snapshot::DiskSnapshot;
use crate::core::standby::selection::start_order;
use crate::core::xen::Toolstack;
use crate::host::observe::domu_configs::ConfigText;
use crate::host::observe::inspect::HostState;
use crate::host::store::audit::FileAudit;
use crate::msg;
use crate::system::{Console, System, To};
use crate::xen::{self, ConfigError, XenError};
use std::collections::{BTreeSet, HashMap};
use std::io::ErrorKind;
use std::path::Path;

pub(crate) const FOLDER: &str = domu_config::BOOT_FOLDER;

/// The file with the decisions since boot.
pub(crate) const BOOT_STATE_FILE: &str = "/run/xen-drbd-auto/diary.json";

/// The lock for a round, in which domUs are checked and started.
pub(crate) const ROUND_LOCK: &str = "xen-drbd-auto";

pub(crate) use crate::system::lock::DAEMON_LOCK as DAEMON;

/// A config from which a domU can be started.
#[derive(Debug, Clone)]
pub(crate) struct PlannedStart {
    pub path: String,
    pub domu: DomuName,
    pub disks: Vec<DiskSnapshot>,
    /// The parsed config.
    pub config: DomuConfig,
    /// The content of the file.
    pub bytes: Vec<u8>,
}

impl PlannedStart {
    /// The config's name in the boot state; `None` if it is not in [`FOLDER`].
    pub(crate) fn boot_file_name(&self) -> Option<&str> {
        self.path.strip_prefix(FOLDER)?.strip_prefix('/')
    }
}

/// The folder for the copies of configs from which domUs are created.
const CHECKED_CONFIGS_FOLDER: &str = "/run/xen-drbd-auto";

/// Copies a checked config to `/run`, and returns the path of the copy. Between the check and the
/// creation, the original could be replaced by a config with the name and disks of a domU that runs
/// elsewhere. The copy stays until the next start of that domU, or the next boot.
///
/// The toolstack must read the same name and disks in the copy. The original may have changed while
/// it was read, and `xm` configs are Python programs of which only the plain assignments were read.
pub(crate) fn copy_config(
    system: &dyn System,
    toolstack: Toolstack,
    planned: &PlannedStart,
) -> Result<String, Message> {
    let path = format!("{CHECKED_CONFIGS_FOLDER}/{}.cfg", planned.domu);
    system
        .replace(Path::new(&path), &planned.bytes)
        .map_err(|why| msg!("{}: {}", path, why))?;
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

/// The name of a config in [`FOLDER`], with the start that it describes, or the error in it.
pub(crate) type NamedConfig = (String, Result<PlannedStart, ConfigError>);

/// Reads all configs in the folder, in the order of their names. Backup files of editors and
/// packages are left out. A missing folder counts as empty. The other domUs that start at boot here
/// follow, with the paths of their configs as names.
pub(crate) fn configs(
    system: &dyn System,
    host_state: &HostState,
) -> Result<Vec<NamedConfig>, Message> {
    let files = config_file_names(system)?;
    let paths = files.iter().map(|file| format!("{FOLDER}/{file}"));
    let mut found = plan_starts(system, host_state, paths.collect());
    // If two files define the same domU, the first one is used, and the second one is an error.
    let mut path_by_domu: HashMap<DomuName, String> = HashMap::new();
    for planned in &mut found {
        let Ok(start) = planned else { continue };
        if let Some(path) = path_by_domu.get(&start.domu) {
            let why = format!("{} is defined by {path} already", start.domu);
            *planned = Err(ConfigError::Refused(vec![why]));
        } else {
            path_by_domu.insert(start.domu.clone(), start.path.clone());
        }
    }
    let mut configs: Vec<NamedConfig> = files.into_iter().zip(found).collect();
    for path in other_boot_configs(system, host_state, &path_by_domu) {
        let planned = plan_start(system, host_state, &path);
        configs.push((path, planned));
    }
    Ok(configs)
}

/// The paths of the configs outside the folder that start at boot: those of domUs that were taken
/// over, are visiting, or have their new home here. They are in the order in which their homes
/// would start them.
fn other_boot_configs(
    system: &dyn System,
    host_state: &HostState,
    in_folder: &HashMap<DomuName, String>,
) -> Vec<String> {
    let lists = host_state.received_lists(system);
    let mut domus: BTreeSet<&DomuName> = host_state.taken_over(system).keys().collect();
    // A domU in a peer's list is visiting if it is in the state file here, and has its new home
    // here if it is in the table.
    for domu in lists.values().flat_map(|list| list.domus.keys()) {
        if host_state.status_file.state_entry(domu).is_some()
            || host_state.table.entry(domu).is_some()
        {
            domus.insert(domu);
        }
    }
    let mut found = Vec::new();
    for domu in domus {
        if !in_folder.contains_key(domu)
            && let (Some(config), _) = host_state.find_config(system, domu)
            && !config.path.starts_with(FOLDER)
            && host_state
                .placement(system, domu, Some(&config.path))
                .at_boot
                != AtBoot::No
        {
            found.push((start_order(lists, domu, domu.as_str()), config.path));
        }
    }
    found.sort();
    found.into_iter().map(|(_, path)| path).collect()
}

/// The names of the config files in the folder.
pub(crate) fn config_file_names(system: &dyn System) -> Result<Vec<String>, Message> {
    Ok(all_names(system)?
        .into_iter()
        .filter(|name| why_ignored(system, name).is_none())
        .collect())
}

/// The other files in the folder, and why they are not configs. The list is empty if the folder
/// cannot be read, because [`config_file_names`] has reported that error already.
pub(crate) fn ignored_files(system: &dyn System) -> Vec<(String, &'static str)> {
    let names = all_names(system).unwrap_or_default();
    names
        .into_iter()
        .filter_map(|name| why_ignored(system, &name).map(|why| (printable(&name), why)))
        .collect()
}

fn all_names(system: &dyn System) -> Result<Vec<String>, Message> {
    match system.list(Path::new(FOLDER)) {
        Ok(names) => Ok(names),
        Err(why) if why.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(why) => Err(msg!("{}: {}", FOLDER, why)),
    }
}

fn why_ignored(system: &dyn System, name: &str) -> Option<&'static str> {
    if !domu_config::is_config_file_name(name) {
        return Some("its name is that of a backup");
    }
    system
        .list(Path::new(&format!("{FOLDER}/{name}")))
        .is_ok()
        .then_some("a folder")
}

/// Reads one config and checks everything that a start needs.
pub(crate) fn plan_start(
    system: &dyn System,
    host_state: &HostState,
    path: &str,
) -> Result<PlannedStart, ConfigError> {
    plan_starts(system, host_state, vec![path.to_string()]).remove(0)
}

/// Reads and checks several configs. The results are in the order of the paths.
fn plan_starts(
    system: &dyn System,
    host_state: &HostState,
    paths: Vec<String>,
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
    // The reader returns one result for each readable file, in the same order.
    let mut configs = results.into_iter().map(|(_, config)| config);
    let checked = |file: Result<ConfigText, ConfigError>| {
        let file = file?;
        let config = configs
            .next()
            .unwrap_or_else(|| Err(read_error("it was not read")));
        match config {
            Err(ConfigError::ReadError(why)) => Err(read_error(format!("{}: {why}", file.path))),
            config => check_config(system, host_state, file, config?),
        }
    };
    files.into_iter().map(checked).collect()
}

/// The error for a config that could not be checked. Unlike a refused one, it may be correct.
fn read_error(why: impl Into<String>) -> ConfigError {
    ConfigError::ReadError(XenError::Unclear(why.into()))
}

/// Checks that the domU can be started with this name and these disks.
fn check_config(
    system: &dyn System,
    host_state: &HostState,
    ConfigText { path, bytes }: ConfigText,
    config: DomuConfig,
) -> Result<PlannedStart, ConfigError> {
    let domu = config.name.parse::<DomuName>().map_err(|bad| {
        let name = quoted(&config.name);
        let why = format!(
            "{path}: the domU's name {name} cannot be used: {}",
            bad.why.english()
        );
        ConfigError::Refused(vec![why])
    })?;
    if let Some(why) = host_state.drbd.conf_read_error() {
        return Err(read_error(why));
    }
    let mut disks = Vec::new();
    let mut faults = Vec::new();
    for disk in &config.disks {
        match host_state.check_disk_for_start(system, disk) {
            Ok(observed) => disks.push(observed),
            Err(why) => faults.push(format!(
                "{path}: disk {} ({}): {why}",
                disk.vdev, disk.target
            )),
        }
    }
    if !faults.is_empty() {
        return Err(ConfigError::Refused(faults));
    }
    host_state.note_resources_of_absent_disks(system, &mut disks);
    Ok(PlannedStart {
        path,
        domu,
        disks,
        config,
        bytes,
    })
}

/// Reads the boot state. If the file is damaged, this reports it and returns an empty state,
/// because new checks give the same decisions again.
pub(crate) fn boot_state(system: &dyn System, console: &dyn Console) -> BootState {
    try_boot_state(system).unwrap_or_else(|damage| {
        console.say(To::Err, &damage);
        BootState::default()
    })
}

/// Like [`boot_state`], for callers that write the file again. A damaged file is copied first,
/// because it may show which DRBD options must be restored.
pub(crate) fn boot_state_for_update(system: &dyn System, console: &dyn Console) -> BootState {
    try_boot_state(system).unwrap_or_else(|damage| {
        let aside = format!("{BOOT_STATE_FILE}.damaged");
        let copied = system
            .read(Path::new(BOOT_STATE_FILE))
            .and_then(|text| system.replace(Path::new(&aside), &text));
        let kept = match copied {
            Ok(()) => format!("kept as {aside}"),
            Err(why) => format!("not kept as {aside}: {why}"),
        };
        let text = format!(
            "{damage}\n  {kept}\n  If a start was interrupted: {}",
            OwnCommand::Check
        );
        console.say(To::Err, &text);
        system.log(&text);
        BootState::default()
    })
}

/// Like [`boot_state`], but returns the error. Some callers must not take an unreadable file for an
/// empty one.
pub(crate) fn try_boot_state(system: &dyn System) -> Result<BootState, String> {
    let bytes = match system.read(Path::new(BOOT_STATE_FILE)) {
        Ok(bytes) => bytes,
        Err(why) if why.kind() == ErrorKind::NotFound => return Ok(BootState::default()),
        Err(why) => return Err(format!("{BOOT_STATE_FILE}: {why}")),
    };
    // The audit parses this file with `from_str` too. `from_slice` would add a second copy of the
    // parser to the executable.
    serde_json::from_str(&String::from_utf8_lossy(&bytes))
        .map_err(|why| format!("{BOOT_STATE_FILE} is damaged ({why}); earlier decisions are lost"))
}

pub(crate) fn save_boot_state(system: &dyn System, boot_state: &BootState) -> Result<(), Message> {
    let text = serde_json::to_string(boot_state)?;
    system
        .replace(Path::new(BOOT_STATE_FILE), text.as_bytes())
        .map_err(|why| msg!("{}: {}", BOOT_STATE_FILE, why))
}

/// Removes the domU's decision from the boot state, if `is_outdated` says so. Nothing is done while
/// a round is running, because that writes the boot state itself.
pub(crate) fn forget_decision_if(
    system: &dyn System,
    domu: &DomuName,
    is_outdated: fn(&BootState, &DomuName) -> bool,
) {
    let read_if_outdated = || {
        try_boot_state(system)
            .ok()
            .filter(|state| is_outdated(state, domu))
    };
    // The first reading avoids a needless lock. Only the second one, under the lock, is changed.
    if read_if_outdated().is_some()
        && let Ok(_round) = system.lock(ROUND_LOCK, "xen-migrate")
        && let Some(mut boot_state) = read_if_outdated()
    {
        boot_state.forget(domu);
        if let Err(why) = save_boot_state(system, &boot_state) {
            system.log(&why.english());
        }
    }
}

pub(super) fn audit(audit: &mut FileAudit<'_>) {
    audit.check_json::<BootState>(OwnFile::BootState, BOOT_STATE_FILE);
}
