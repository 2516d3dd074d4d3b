//! Finds the config files of domUs on this host.
//!
//! A file need not be named after the domU that it defines, so the folders have to be searched.
//! `find_config` does that for one domU. `all_configs` reads every file once, for commands that
//! deal with many domUs, and `find_config` then uses its result as a cache.
//!
//! The folders are searched in the order of [`FOLDERS`], and the first file that defines a domU
//! counts. The first folder is [`BOOT_FOLDER`], whose domUs are started at boot. The last holds
//! the copies that peers have sent.

use crate::core::domu_config::{self, BOOT_FOLDER, DomuConfig};
use crate::core::inventory::ConfigSummary;
use crate::core::message::Message;
use crate::core::names::{DomuName, ResourceName, unique};
use crate::core::plain_text;
use crate::core::snapshot::{ConfigSnapshot, DiskSnapshot, resources_of};
use crate::core::storage::shared_resources_of;
use crate::core::xen::Toolstack;
use crate::host::observe::domu_configs::{ConfigText, FOLDERS};
use crate::host::observe::inspect::HostState;
use crate::msg;
use crate::system::System;
use std::io::ErrorKind;
use std::path::Path;

/// The config file of a domU, and the disks in it.
type FoundConfig = (ConfigSnapshot, Vec<DiskSnapshot>);

const CONFIG_EXTENSIONS: [&str; 3] = ["", ".cfg", ".conf"];

/// Whether a file has the domU's name: `web.cfg`, or `10-web.cfg` for its place in the order of the
/// boot.
pub(crate) fn is_named_after(path: &str, domu: &DomuName) -> bool {
    let unnumbered = stem(path).trim_start_matches(|c: char| c.is_ascii_digit());
    stem(path) == domu.as_str() || unnumbered.strip_prefix(['-', '_']) == Some(domu.as_str())
}

impl HostState {
    /// The config file of a domU, and the disks in it. If no valid file is found, a faulty one that
    /// is named after the domU is returned, with its `read_error` and without disks. Such a file in
    /// the boot folder ends the search, even if a later one is valid.
    pub(crate) fn find_config(
        &self,
        system: &dyn System,
        domu: &DomuName,
    ) -> (Option<ConfigSnapshot>, Vec<DiskSnapshot>) {
        if let Some((config, disks)) = self.config_from_cache(system, domu) {
            return (Some(config), disks);
        }
        let mut broken: Option<ConfigSnapshot> = None;
        for path in self.paths_to_search(system, domu) {
            let is_for_boot = path.starts_with(BOOT_FOLDER);
            match self.read_as_config_of(system, &path, domu) {
                Ok(Some((config, disks))) => return (Some(config), disks),
                Err(why) if broken.is_none() && is_named_after(&path, domu) => {
                    broken = Some(ConfigSnapshot {
                        path,
                        digest: String::new(),
                        read_error: Some(why),
                        settings: None,
                        requirements: None,
                    });
                    // The boot reads this file, so no other one may stand in for it unnoticed.
                    if is_for_boot {
                        break;
                    }
                }
                Ok(None) | Err(_) => {}
            }
        }
        (broken, Vec::new())
    }

    /// The files in which to search for a domU's config. If all configs were read and none defines
    /// the domU, the search is skipped unless a file has the domU's name. Otherwise every table
    /// entry without a config would open all the files again.
    fn paths_to_search(&self, system: &dyn System, domu: &DomuName) -> Vec<String> {
        let configs = self.all_configs.get();
        let may_be_defined =
            configs.is_none_or(|configs| configs.iter().any(|config| config.domu == *domu));
        if may_be_defined {
            return config_paths(system, &[domu]);
        }
        let is_missing = |path: &String| {
            system
                .read(Path::new(path))
                .is_err_and(|why| why.kind() == ErrorKind::NotFound)
        };
        let has_file_with_its_name = FOLDERS
            .iter()
            .flat_map(|folder| CONFIG_EXTENSIONS.map(|end| format!("{folder}/{domu}{end}")))
            .any(|path| !is_missing(&path));
        if has_file_with_its_name {
            config_paths(system, &[domu])
        } else {
            Vec::new()
        }
    }

    /// The config file that is named like the domU, if `xl` has yet to parse it. The caller runs
    /// that in parallel with its other calls. There is nothing to run for `xm`, whose configs this
    /// program parses itself, or once all configs were read.
    pub(super) fn unparsed_config_named_after(
        &self,
        system: &dyn System,
        domu: &DomuName,
    ) -> Option<ConfigText> {
        if self.toolstack == Toolstack::Xm || self.all_configs.get().is_some() {
            return None;
        }
        let paths = config_paths(system, &[domu]);
        let path = paths.iter().find(|path| stem(path) == domu.as_str())?;
        let file = ConfigText::open(system, path).ok()?;
        (!self.config_reader.is_cached(&file)).then_some(file)
    }

    /// Finds the config by [`HostState::all_configs`], if that was called before. Otherwise looking
    /// at 1,000 domUs would open 1,000 files for each of them.
    fn config_from_cache(&self, system: &dyn System, domu: &DomuName) -> Option<FoundConfig> {
        let configs = self.all_configs.get()?;
        let path = &configs.iter().find(|config| &config.domu == domu)?.path;
        // `/etc/xen/DOMU` takes precedence over some other files, but `all_configs` reads it only
        // if the table or the state file has the domU. So if it exists, the caller has to search.
        let without_ending = format!("/etc/xen/{domu}");
        if *path != without_ending && system.read(Path::new(&without_ending)).is_ok() {
            return None;
        }
        // The same goes for another file for the boot, which `all_configs` leaves out if it has an
        // error.
        if self.has_other_file_for_boot(system, domu, path) {
            return None;
        }
        self.read_as_config_of(system, path, domu).ok()?
    }

    /// Whether the boot folder has a file other than `path` that is named after the domU.
    fn has_other_file_for_boot(&self, system: &dyn System, domu: &DomuName, path: &str) -> bool {
        let names = self
            .boot_files
            .get_or_init(|| system.list(Path::new(BOOT_FOLDER)).unwrap_or_default());
        names
            .iter()
            .any(|name| is_named_after(name, domu) && format!("{BOOT_FOLDER}/{name}") != path)
    }

    /// Reads one file as the domU's config. `None` if it defines another domU.
    fn read_as_config_of(
        &self,
        system: &dyn System,
        path: &str,
        domu: &DomuName,
    ) -> Result<Option<FoundConfig>, String> {
        let file = ConfigText::open(system, path)?;
        // Only a file that mentions the domU is parsed, because that runs the toolstack.
        let may_define = stem(path) == domu.as_str()
            || plain_text::normalized_text(&file.bytes).contains(domu.as_str());
        if !may_define {
            return Ok(None);
        }
        let mut read = self.config_reader.read(system, self.toolstack, vec![file]);
        let Some((file, config)) = read.pop() else {
            return Ok(None);
        };
        let config = config.map_err(|why| why.to_string())?;
        if config.name != domu.as_str() {
            return Ok(None);
        }
        let observed = ConfigSnapshot {
            path: file.path.clone(),
            digest: file.digest(),
            read_error: None,
            requirements: Some(self.requirements_of_config(system, &config)),
            settings: Some(config.settings),
        };
        Ok(Some((
            observed,
            self.disks_of_config(system, &config.disks),
        )))
    }

    /// Every domU that a config file defines, without the files that the toolstack does not accept.
    /// The files are read once.
    pub(crate) fn all_configs(&self, system: &dyn System) -> &[ConfigSummary] {
        self.all_configs.get_or_init(|| self.read_configs(system))
    }

    /// The files that the toolstack accepts, in the order in which they count.
    pub(super) fn parsed_configs(&self, system: &dyn System) -> Vec<(ConfigText, DomuConfig)> {
        let in_table = self.table.entries.iter().map(|entry| &entry.domu);
        let in_state_file = self
            .status_file
            .state_entries
            .iter()
            .map(|state_entry| &state_entry.domu);
        let known: Vec<&DomuName> = in_table.chain(in_state_file).collect();
        let files = config_paths(system, &known)
            .iter()
            .filter_map(|path| ConfigText::open(system, path).ok())
            .collect();
        let read = self
            .config_reader
            .read(system, self.toolstack, files)
            .into_iter();
        read.filter_map(|(file, config)| Some((file, config.ok()?)))
            .collect()
    }

    /// Reads all configs, and returns one for each domU.
    fn read_configs(&self, system: &dyn System) -> Vec<ConfigSummary> {
        let mut found: Vec<ConfigSummary> = Vec::new();
        // The *absent* disks, whose paths do not exist here, each with the index of its config.
        let mut absent_disks = Vec::new();
        for (file, config) in self.parsed_configs(system) {
            let Ok(domu) = config.name.parse() else {
                continue;
            };
            if let Some(first) = found.iter_mut().find(|first| first.domu == domu) {
                // A copy from a peer is not one of the operator's files, so it is no duplicate.
                let is_copy = file.path.starts_with(domu_config::CONFIG_COPIES_FOLDER);
                if !is_copy {
                    first.other_paths.push(file.path);
                }
                continue;
            }
            let config_index = found.len();
            let disks = self.disks_without_guesses(system, &config.disks);
            for disk in disks
                .iter()
                .filter(|disk| self.is_absent_disk(system, disk))
            {
                absent_disks.push((config_index, disk.clone()));
            }
            found.push(self.summarize_config(domu, file.path, &disks));
        }
        // On which shared resources an absent disk may appear depends on all configs, so that is
        // filled in last.
        for (config_index, mut disk) in absent_disks {
            disk.may_be_on = self.resources_for_absent_disk(system, &disk, &found);
            let config = &mut found[config_index];
            config.shared_resources = unique(
                config
                    .shared_resources
                    .iter()
                    .chain(&disk.may_be_on)
                    .cloned(),
            );
            // An absent disk is *missing* only if it may appear once a shared resource is ready.
            if disk.is_missing() {
                config.missing_disk.get_or_insert(disk);
            }
        }
        found
    }

    /// What one config shows by itself. `read_configs` adds what depends on the other files:
    /// `other_paths`, `missing_disk`, and the shared resources of absent disks.
    fn summarize_config(
        &self,
        domu: DomuName,
        path: String,
        disks: &[DiskSnapshot],
    ) -> ConfigSummary {
        let resources: Vec<_> = resources_of(disks).into_iter().cloned().collect();
        let written = resources_of(disks.iter().filter(|disk| disk.writable));
        let mut read_only = resources.clone();
        read_only.retain(|name| !written.contains(&name));
        ConfigSummary {
            domu,
            path,
            resources,
            read_only,
            shared_resources: shared_resources_of(disks).into_iter().cloned().collect(),
            missing_disk: None,
            one_host_disk: disks
                .iter()
                .find(|disk| self.is_tied_to_one_primary(disk))
                .cloned(),
            other_paths: Vec::new(),
        }
    }

    /// The files that define the domU, and the unreadable ones that are named after it. Copies
    /// from peers are left out.
    pub(crate) fn config_files(&self, system: &dyn System, domu: &DomuName) -> Vec<String> {
        let mut paths = config_paths(system, &[domu]);
        paths.retain(|path| {
            let defines = match self.read_as_config_of(system, path, domu) {
                Ok(found) => found.is_some(),
                Err(_) => is_named_after(path, domu),
            };
            defines && !path.starts_with(domu_config::CONFIG_COPIES_FOLDER)
        });
        paths
    }

    /// The domUs that do not run here, each with what keeps it from using a shared resource.
    pub(crate) fn domus_with_unusable_disk(
        &self,
        system: &dyn System,
    ) -> Vec<(&DomuName, Message)> {
        let mut found = Vec::new();
        for config in self.all_configs(system) {
            if self.has_domain(&config.domu) {
                continue;
            }
            let why = match (&config.missing_disk, &config.one_host_disk) {
                (Some(disk), _) => msg!("disk {} ({}) is not there", disk.vdev, disk.target),
                (None, Some(disk)) => disk.why_local(),
                (None, None) => continue,
            };
            found.push((&config.domu, why));
        }
        found
    }

    /// The domUs whose configs have a disk on a shared resource.
    pub(crate) fn domus_on_shared_resources(
        &self,
        system: &dyn System,
    ) -> impl Iterator<Item = &DomuName> {
        let configs = self.all_configs(system).iter();
        let configs = configs.filter(|config| !config.shared_resources.is_empty());
        configs.map(|config| &config.domu)
    }

    /// Each DRBD resource that a config uses, with its domU.
    pub(crate) fn resource_owners(&self, system: &dyn System) -> Vec<(ResourceName, DomuName)> {
        let owned = |config: &ConfigSummary| {
            let names = config.resources.clone().into_iter();
            let domu = config.domu.clone();
            names.map(move |name| (name, domu.clone()))
        };
        self.all_configs(system).iter().flat_map(owned).collect()
    }
}

/// The file name without its extension: `web` for `/etc/xen/web.cfg`.
pub(super) fn stem(path: &str) -> &str {
    let name = path.rsplit('/').next().unwrap_or(path);
    name.strip_suffix(".cfg")
        .or_else(|| name.strip_suffix(".conf"))
        .unwrap_or(name)
}

/// The files that may be configs; the first that defines a domU counts. `/etc/xen` holds other
/// files as well: there, a file without `.cfg` or `.conf` must be named like one of the `known`
/// domUs.
fn config_paths(system: &dyn System, known: &[&DomuName]) -> Vec<String> {
    let mut paths = Vec::new();
    for folder in FOLDERS {
        let may_be_config = |name: &str| {
            folder != "/etc/xen"
                || stem(name) != name
                || known.iter().any(|domu| domu.as_str() == name)
        };
        let names = system.list(Path::new(folder)).unwrap_or_default();
        let names = names
            .iter()
            .filter(|name| domu_config::is_config_file_name(name) && may_be_config(name));
        paths.extend(names.map(|name| format!("{folder}/{name}")));
    }
    paths
}
