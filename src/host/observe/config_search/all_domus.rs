//! Reads all config files on this host once, and answers questions about all of its domUs.

use super::config_paths;
use super::parsed_file::ParsedFile;
use crate::core::domu_config;
use crate::core::domu_config::rivals::RivalConfigs;
use crate::core::inventory::ConfigSummary;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, ResourceName, add_missing};
use crate::core::storage::{DiskView, own_resources_of, shared_resources_of};
use crate::host::observe::inspect::HostState;
use crate::msg;
use crate::system::Look;

/// What all config files of this host define.
#[derive(Debug)]
pub(in crate::host::observe) struct ConfigIndex {
    /// One for each domU that has a config that counts.
    pub(super) configs: Vec<ConfigSummary>,
    pub(super) rivals: Vec<RivalConfigs>,
    /// The files that define no domU. Not all of them are meant to.
    pub(super) faulty: Vec<ParsedFile>,
}

impl ConfigIndex {
    pub(super) fn config_of(&self, domu: &DomuName) -> Option<&ConfigSummary> {
        self.configs.iter().find(|config| config.domu == *domu)
    }

    pub(super) fn rivals_for(&self, domu: &DomuName) -> Option<&RivalConfigs> {
        self.rivals.iter().find(|rivals| rivals.domu == *domu)
    }

    /// Whether any file is for the domU, usable or not.
    pub(super) fn mentions(&self, domu: &DomuName) -> bool {
        self.config_of(domu).is_some()
            || self.rivals_for(domu).is_some()
            || self.faulty.iter().any(|file| file.is_for(domu))
    }
}

impl HostState {
    /// Every domU that has a config that counts. The files are read once.
    pub(crate) fn all_configs(&self, system: &dyn Look) -> &[ConfigSummary] {
        &self.config_index(system).configs
    }

    /// The one among them that is for this domU.
    pub(crate) fn config_of(&self, system: &dyn Look, domu: &DomuName) -> Option<&ConfigSummary> {
        self.config_index(system).config_of(domu)
    }

    pub(super) fn config_index(&self, system: &dyn Look) -> &ConfigIndex {
        self.lazy.config_index.get_or_init(|| {
            let files = self.parse_all_config_files(system);
            let rivals = self.all_rivals(system, &files);
            let (valid, faulty) = files
                .into_iter()
                .partition(|file| file.definition().is_ok());
            ConfigIndex {
                configs: self.summarize_configs(system, valid, &rivals),
                rivals,
                faulty,
            }
        })
    }

    /// Parses every config file, in the order of the search.
    pub(in crate::host::observe) fn parse_all_config_files(
        &self,
        system: &dyn Look,
    ) -> Vec<ParsedFile> {
        let known = Vec::from_iter(self.domus_with_entry());
        self.parse_files(system, &config_paths(system, &known), |_| true)
    }

    /// One summary for each domU that the `files` define, unless it has `rivals` of which none
    /// counts.
    fn summarize_configs(
        &self,
        system: &dyn Look,
        mut files: Vec<ParsedFile>,
        rivals: &[RivalConfigs],
    ) -> Vec<ConfigSummary> {
        // From here on, the first file that defines a domU counts.
        files.sort_by_key(|file| rivals.iter().any(|rivals| rivals.rules_out(file.path())));
        let mut found: Vec<ConfigSummary> = Vec::new();
        // The *absent* disks, whose paths do not exist here, each with the index of its config.
        let mut absent_disks = Vec::new();
        for file in &files {
            let Ok((domu, config)) = file.definition() else {
                continue;
            };
            let is_undecided = |it: &RivalConfigs| it.domu == domu && it.chosen.is_none();
            if rivals.iter().any(is_undecided) {
                continue;
            }
            let path = file.path().to_string();
            if let Some(first) = found.iter_mut().find(|first| first.domu == domu) {
                // An earlier file defines this domU, so this one is only recorded as a duplicate.
                // A copy from a peer is not one of the operator's files, so it is no duplicate.
                let is_copy = path.starts_with(domu_config::CONFIG_COPIES_FOLDER);
                if !is_copy {
                    first.other_paths.push(path);
                }
                continue;
            }
            // This does not yet guess on which resources an absent disk may appear.
            let disks = self.disks_without_guesses(system, &config.disks);
            let absent = disks.iter().filter(|it| self.is_absent_disk(system, it));
            absent_disks.extend(absent.map(|disk| (found.len(), disk.clone())));
            found.push(self.summarize_config(domu, path, &disks));
        }
        // On which shared resources an absent disk may appear depends on all configs, so that is
        // filled in last.
        for (config_index, mut disk) in absent_disks {
            disk.may_be_on = self.resources_for_absent_disk(system, &disk, &found);
            let config = &mut found[config_index];
            add_missing(&mut config.shared_resources, disk.may_be_on.clone());
            // An absent disk is *missing* only if it may appear once a shared resource is ready.
            if disk.is_missing() {
                config.missing_disk.get_or_insert(disk);
            }
        }
        found
    }

    /// What one config shows by itself. `summarize_configs` adds what depends on the other
    /// files: `other_paths`, `missing_disk`, and the shared resources of absent disks.
    fn summarize_config(&self, domu: DomuName, path: String, disks: &[DiskView]) -> ConfigSummary {
        let resources: Vec<_> = own_resources_of(disks).into_iter().cloned().collect();
        let written = own_resources_of(disks.iter().filter(|disk| disk.writable));
        let mut read_only = resources.clone();
        read_only.retain(|name| !written.contains(&name));
        ConfigSummary {
            domu,
            path,
            resources,
            read_only,
            shared_resources: shared_resources_of(disks).into_iter().cloned().collect(),
            missing_disk: None,
            // A disk that only one host at a time can use, although DRBD allows two Primaries below
            // it, such as a thin volume.
            one_host_disk: disks.iter().find(|it| self.is_one_host_disk(it)).cloned(),
            other_paths: Vec::new(),
        }
    }

    /// The domUs that do not run here and cannot use their disk on a shared resource, each with the
    /// reason. Either the disk is not there, or only one host at a time can use it.
    pub(crate) fn domus_with_unusable_disk(&self, system: &dyn Look) -> Vec<(&DomuName, Message)> {
        let mut found = Vec::new();
        for config in self.all_configs(system) {
            if self.has_domain(&config.domu) {
                continue;
            }
            let why = match (&config.missing_disk, &config.one_host_disk) {
                (Some(disk), _) => msg!("disk {} ({}) is not there", disk.vdev, disk.target),
                (None, Some(disk)) => disk.why_unusable_elsewhere(),
                (None, None) => continue,
            };
            found.push((&config.domu, why));
        }
        found
    }

    /// The domUs whose configs have a disk on a shared resource.
    pub(crate) fn domus_on_shared_resources(
        &self,
        system: &dyn Look,
    ) -> impl Iterator<Item = &DomuName> {
        let configs = self.all_configs(system).iter();
        let configs = configs.filter(|config| !config.shared_resources.is_empty());
        configs.map(|config| &config.domu)
    }

    /// Each DRBD resource that a config uses, with its domU.
    pub(crate) fn resource_owners(&self, system: &dyn Look) -> Vec<(ResourceName, DomuName)> {
        let mut owners = Vec::new();
        for config in self.all_configs(system) {
            for name in &config.resources {
                owners.push((name.clone(), config.domu.clone()));
            }
        }
        owners
    }
}
