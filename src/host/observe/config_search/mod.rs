//! Finds the config file of a domU on this host.
//!
//! A file need not be named after the domU that it defines, so the folders have to be searched.
//! They are searched in the order of [`FOLDERS`], and the first file that defines a domU counts.
//! The first folder is [`BOOT_FOLDER`], whose domUs are started at boot. The last holds the copies
//! that peers have sent.
//!
//! A command that deals with many domUs first reads every file once, with `all_configs` of the
//! submodule. `find_config` then uses that result as a cache.

mod all_domus;

use crate::core::domu_config::{self, BOOT_FOLDER};
use crate::core::names::DomuName;
use crate::core::plain_text;
use crate::core::snapshot::ConfigSnapshot;
use crate::core::storage::DiskSnapshot;
use crate::core::xen::Toolstack;
use crate::host::observe::domu_configs::{ConfigText, FOLDERS};
use crate::host::observe::inspect::HostState;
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

    /// The files that define the domU, and the unreadable ones that are named after it. Copies
    /// from peers are left out.
    pub(crate) fn config_files_of_domu(&self, system: &dyn System, domu: &DomuName) -> Vec<String> {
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

    /// The files in which to search for a domU's config.
    fn paths_to_search(&self, system: &dyn System, domu: &DomuName) -> Vec<String> {
        let configs = self.all_configs.get();
        let may_be_defined =
            configs.is_none_or(|configs| configs.iter().any(|config| config.domu == *domu));
        // If all configs were read and none defines the domU, only a file that was left out then
        // can still be found, such as a faulty one. Without a sign of that the search is skipped,
        // or every table entry without a config would open all the files again.
        if may_be_defined || has_file_with_exact_name(system, domu) {
            config_paths(system, &[domu])
        } else {
            Vec::new()
        }
    }

    /// The config file that is named like the domU, if `xl` has yet to parse it. The caller can
    /// then have `xl` parse it in parallel with its other calls. That is not needed with `xm`,
    /// whose configs this program parses itself, or once all configs were read.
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
    /// at 1,000 domUs would open 1,000 files for each of them. `None`: the caller has to search.
    fn config_from_cache(&self, system: &dyn System, domu: &DomuName) -> Option<FoundConfig> {
        let configs = self.all_configs.get()?;
        let path = &configs.iter().find(|config| &config.domu == domu)?.path;
        // `all_configs` skips `/etc/xen/DOMU` unless the table or the state file has the domU. A
        // search does read that file, and may come to it before the one in the cache.
        let without_ending = format!("/etc/xen/{domu}");
        if *path != without_ending && system.read(Path::new(&without_ending)).is_ok() {
            return None;
        }
        // `all_configs` also leaves out a faulty file in the boot folder, which would end a search.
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
        // There is one result for each file.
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
}

/// Whether any of the folders has a file `DOMU`, `DOMU.cfg` or `DOMU.conf`, even an unreadable one.
/// Unlike [`is_named_after`], this does not find a name with a number in front.
fn has_file_with_exact_name(system: &dyn System, domu: &DomuName) -> bool {
    let is_missing = |path: &String| {
        system
            .read(Path::new(path))
            .is_err_and(|why| why.kind() == ErrorKind::NotFound)
    };
    FOLDERS
        .iter()
        .flat_map(|folder| CONFIG_EXTENSIONS.map(|end| format!("{folder}/{domu}{end}")))
        .any(|path| !is_missing(&path))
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
