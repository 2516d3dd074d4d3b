//! Gathers the facts by which [`RivalConfigs`] chooses between files that define the same domU.

use super::parsed_file::ParsedFile;
use super::{folder_of, is_named_after};
use crate::core::domu_config::BOOT_FOLDER;
use crate::core::domu_config::rivals::{RivalConfigs, RivalFile, UsedDisks};
use crate::core::names::DomuName;
use crate::host::observe::inspect::HostState;
use crate::system::System;
use std::collections::BTreeMap;

impl HostState {
    /// The rivals among these config files.
    pub(crate) fn rivals_at(&self, system: &dyn System, paths: &[String]) -> Vec<RivalConfigs> {
        self.all_rivals(system, &self.parse_files(system, paths, |_| true))
    }

    /// The rivals for each domU, in the first folder that defines it.
    pub(super) fn all_rivals(
        &self,
        system: &dyn System,
        files: &[ParsedFile],
    ) -> Vec<RivalConfigs> {
        let mut by_domu: BTreeMap<DomuName, Vec<&ParsedFile>> = BTreeMap::new();
        let mut faulty = Vec::new();
        for file in files {
            match file.definition() {
                Ok((domu, _)) => by_domu.entry(domu).or_default().push(file),
                Err(_) => faulty.push(file),
            }
        }
        let mut found = Vec::new();
        for (domu, mut files) in by_domu {
            let folder = folder_of(files[0].path());
            files.extend(faulty.iter().filter(|file| file.is_for(&domu)));
            files.retain(|file| folder_of(file.path()) == folder);
            files.sort_by(|one, other| one.path().cmp(other.path()));
            found.extend(self.rivals_of(system, &domu, &files));
        }
        found
    }

    /// Chooses among the files of one folder that are for the domU. `None`: there is no choice to
    /// make, and the first valid one counts.
    pub(super) fn rivals_of(
        &self,
        system: &dyn System,
        domu: &DomuName,
        files: &[&ParsedFile],
    ) -> Option<RivalConfigs> {
        // Without drbd.conf the disks cannot be compared, and nothing starts anyway.
        if files.len() < 2 || self.drbd.conf_read_error().is_some() {
            return None;
        }
        let rival = |file: &&ParsedFile| RivalFile {
            path: file.path().to_string(),
            digest: file.text.digest(),
            is_named_after_domu: is_named_after(file.path(), domu),
            disks: file
                .definition()
                .ok()
                .map(|(_, config)| self.disks_without_guesses(system, &config.disks)),
        };
        let rivals: Vec<RivalFile> = files.iter().map(rival).collect();
        // The configs of a domU that this program never starts are the operator's own business.
        let mut disks = rivals.iter().flat_map(|file| file.disks.iter().flatten());
        let is_managed = folder_of(files[0].path()) == BOOT_FOLDER
            || disks.any(|disk| disk.is_on_drbd() || self.is_absent_disk(system, disk));
        if !is_managed {
            return None;
        }
        RivalConfigs::choose(domu, rivals, &self.last_used_disks(system, domu))
    }

    /// The disks of the domU's domain here, or else what each list says that it last ran on.
    fn last_used_disks(&self, system: &dyn System, domu: &DomuName) -> Vec<UsedDisks> {
        if self.has_domain(domu) {
            let mut domains = self.domains_with_disks(system);
            if let Some((_, disks)) = domains.find(|(domain, _)| domain.name == domu.as_str()) {
                return vec![UsedDisks::of(disks)];
            }
        }
        let lists = self
            .received_lists(system)
            .values()
            .chain([self.own_list(system)]);
        lists
            .filter_map(|list| list.current_record(domu))
            .filter(|record| !record.resources_in_use.is_empty())
            .map(|record| UsedDisks {
                resources: record.resources_in_use.iter().cloned().collect(),
                volumes: record.volumes_in_use.clone(),
            })
            .collect()
    }
}
