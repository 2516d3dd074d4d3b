//! Finds the config file of a domU on this host.
//!
//! A file need not be named after the domU that it defines, so the folders have to be searched.
//! They are searched in the order of [`FOLDERS`], and the first folder that defines a domU counts.
//! If several of its files do, or they may be clones, [`rivals`] chooses. The first folder is
//! [`BOOT_FOLDER`], whose domUs are started at boot. The last holds the copies that peers have sent.
//!
//! A command that deals with many domUs first reads every file once, with `all_configs` of the
//! submodule. `find_config` then uses that result as a cache.

mod all_domus;
mod parsed_file;
mod problems;
mod rivals;

pub(super) use all_domus::ConfigIndex;
pub(crate) use parsed_file::domu_of_config;

use crate::core::domu_config::rivals::RivalConfigs;
use crate::core::domu_config::{self, BOOT_FOLDER};
use crate::core::paths::{file_name, folder_of};
use crate::core::report::names::DomuName;
use crate::core::storage::DiskView;
use crate::core::view::ConfigView;
use crate::host::observe::domu_configs::FOLDERS;
use crate::host::observe::inspect::HostState;
use crate::system::Look;
use parsed_file::{ParsedFile, may_be_for};
use std::io::ErrorKind;
use std::path::Path;
use std::slice;

/// The config file of a domU, and the disks in it.
type FoundConfig = (ConfigView, Vec<DiskView>);

const CONFIG_EXTENSIONS: [&str; 3] = ["", ".cfg", ".conf"];

/// Whether a file has the domU's name: `web.cfg`, or `10-web.cfg` for its place in the order of the
/// boot.
pub(crate) fn is_named_after(path: &str, domu: &DomuName) -> bool {
    let unnumbered = stem(path).trim_start_matches(|c: char| c.is_ascii_digit());
    stem(path) == domu.as_str() || unnumbered.strip_prefix(['-', '_']) == Some(domu.as_str())
}

impl HostState {
    /// The config file of a domU, and the disks in it. If no valid file is found, a faulty one that
    /// is meant for the domU is returned, with its `read_error` and without disks. Such a file in
    /// the boot folder ends the search, even if a later folder has a valid one. So do rivals of
    /// which none counts.
    pub(crate) fn find_config(
        &self,
        system: &dyn Look,
        domu: &DomuName,
    ) -> (Option<ConfigView>, Vec<DiskView>) {
        if let Some((config, disks)) = self.config_from_cache(system, domu) {
            return (Some(config), disks);
        }
        let mut faulty = None;
        let mut searched = 0;
        let all_paths = self.paths_to_search(system, domu);
        for paths in all_paths.chunk_by(|one, other| folder_of(one) == folder_of(other)) {
            let mut files = self.files_for(system, paths, domu);
            searched += paths.len();
            let has_valid = files.iter().any(|file| file.definition().is_ok());
            if has_valid && self.may_all_be_clones(system, domu, &files) {
                files.extend(self.files_for(system, &all_paths[searched..], domu));
            }
            if let Some((config, disks)) = self.choose_config(system, domu, &files) {
                return (Some(config), disks);
            }
            let Some(file) = files.first() else { continue };
            faulty.get_or_insert_with(|| self.observe_config(system, file, None).0);
            // The boot reads this file, so no other one may stand in for it unnoticed.
            if self.has_own_boot_file(system, &files, domu) {
                break;
            }
        }
        (faulty, Vec::new())
    }

    fn has_own_boot_file(&self, system: &dyn Look, files: &[ParsedFile], of: &DomuName) -> bool {
        let mut for_boot = files
            .iter()
            .filter(|it| folder_of(it.path()) == BOOT_FOLDER);
        for_boot.any(|file| file.is_for(of) && !self.may_be_clone(system, file.path(), of))
    }

    /// The files that define the domU, and the unreadable ones that are named after it. Copies
    /// from peers are left out, and so is a rival that does not count: it may be another guest's.
    pub(crate) fn config_files_of_domu(&self, system: &dyn Look, domu: &DomuName) -> Vec<String> {
        let mut paths = config_paths(system, &[domu]);
        paths.retain(|path| folder_of(path) != domu_config::CONFIG_COPIES_FOLDER);
        let files = self.files_for(system, &paths, domu);
        let rivals = self.all_rivals(system, &files);
        let mut own = Vec::new();
        for file in files {
            let is_ruled_out = rivals
                .iter()
                .any(|rivals| !rivals.are_equal && rivals.rules_out(file.path()));
            if is_named_after(file.path(), domu) || (file.definition().is_ok() && !is_ruled_out) {
                own.push(file.text.path);
            }
        }
        own
    }

    /// Those of the files at `paths` that define the domU, or are meant to.
    fn files_for(&self, system: &dyn Look, paths: &[String], domu: &DomuName) -> Vec<ParsedFile> {
        let mut files = self.parse_files(system, paths, |file| may_be_for(file, domu));
        files.retain(|file| file.is_for(domu));
        files
    }

    /// The domU's config among its `files`. `None`: none of them is valid.
    fn choose_config(
        &self,
        system: &dyn Look,
        domu: &DomuName,
        files: &[ParsedFile],
    ) -> Option<FoundConfig> {
        let first_valid = files.iter().find(|file| file.definition().is_ok())?;
        let Some(rivals) = self.rivals_of(system, domu, &Vec::from_iter(files)) else {
            return Some(self.observe_config(system, first_valid, None));
        };
        let mut all = files.iter();
        if let Some(chosen) = all.find(|file| rivals.chosen.as_deref() == Some(file.path())) {
            return Some(self.observe_config(system, chosen, Some(rivals)));
        }
        // Advice names this file as the one to correct.
        let faulty = files.iter().find(|file| file.definition().is_err());
        let (file, why) = (faulty.unwrap_or(first_valid), rivals.describe().english());
        Some(unusable_config(file, why, Some(rivals)))
    }

    /// The files in which to search for a domU's config.
    fn paths_to_search(&self, system: &dyn Look, domu: &DomuName) -> Vec<String> {
        let index = self.lazy.config_index.get();
        let may_be_found = index.is_none_or(|index| index.mentions(domu));
        // If all configs were read and none is for the domU, only a file that was left out then, or
        // is new, can still be found. Without a sign of that the search is skipped, or every table
        // entry without a config would open all the files again.
        if may_be_found || has_file_with_exact_name(system, domu) {
            config_paths(system, &[domu])
        } else {
            Vec::new()
        }
    }

    /// Finds the config by [`HostState::all_configs`], if that was called before. Otherwise looking
    /// at 1,000 domUs would open 1,000 files for each of them. `None`: the caller has to search.
    fn config_from_cache(&self, system: &dyn Look, domu: &DomuName) -> Option<FoundConfig> {
        let index = self.lazy.config_index.get()?;
        let path = &index.config_of(domu)?.path;
        // `all_configs` skips `/etc/xen/DOMU` unless the table or the state file has the domU. A
        // search does read that file, and may come to it before the one in the cache.
        let without_ending = format!("/etc/xen/{domu}");
        if *path != without_ending && system.read(Path::new(&without_ending)).is_ok() {
            return None;
        }
        // `all_configs` also leaves out a faulty file in the boot folder, which may end a search.
        if self.has_own_boot_file(system, &index.faulty, domu) {
            return None;
        }
        let file = self.files_for(system, slice::from_ref(path), domu).pop()?;
        file.definition().ok()?;
        Some(self.observe_config(system, &file, index.rivals_for(domu).cloned()))
    }

    /// What a view has of a config file, and the disks in it.
    fn observe_config(
        &self,
        system: &dyn Look,
        file: &ParsedFile,
        rivals: Option<RivalConfigs>,
    ) -> FoundConfig {
        let config = match file.definition() {
            Ok((_, config)) => config,
            Err(why) => return unusable_config(file, why, rivals),
        };
        let observed = ConfigView {
            path: file.path().to_string(),
            digest: file.text.digest(),
            requirements: Some(self.requirements_of_config(system, config)),
            settings: Some(config.settings.clone()),
            rivals,
            ..ConfigView::default()
        };
        (observed, self.disks_of_config(system, &config.disks))
    }
}

/// A config from which no domU starts, for the reason `why`.
fn unusable_config(file: &ParsedFile, why: String, rivals: Option<RivalConfigs>) -> FoundConfig {
    let observed = ConfigView {
        path: file.path().to_string(),
        read_error: Some(why),
        rivals,
        ..ConfigView::default()
    };
    (observed, Vec::new())
}

/// Whether any of the folders has a file `DOMU`, `DOMU.cfg` or `DOMU.conf`, even an unreadable one.
/// Unlike [`is_named_after`], this does not find a name with a number in front.
fn has_file_with_exact_name(system: &dyn Look, domu: &DomuName) -> bool {
    let in_folder = |folder| CONFIG_EXTENSIONS.map(|end| format!("{folder}/{domu}{end}"));
    FOLDERS.into_iter().flat_map(in_folder).any(|path| {
        let text = system.read(Path::new(&path));
        !text.is_err_and(|why| why.kind() == ErrorKind::NotFound)
    })
}

/// The file name without its extension: `web` for `/etc/xen/web.cfg`.
pub(super) fn stem(path: &str) -> &str {
    let name = file_name(path);
    name.strip_suffix(".cfg")
        .or_else(|| name.strip_suffix(".conf"))
        .unwrap_or(name)
}

/// The files that may be configs, in the order of the search. `/etc/xen` holds other
/// files as well: there, a file without `.cfg` or `.conf` must be named like one of the `known`
/// domUs.
fn config_paths(system: &dyn Look, known: &[&DomuName]) -> Vec<String> {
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
