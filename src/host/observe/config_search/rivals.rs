//! Gathers the facts by which [`RivalConfigs`] chooses between files that define the same domU.

use super::is_named_after;
use super::parsed_file::ParsedFile;
use crate::core::domu_config::BOOT_FOLDER;
use crate::core::domu_config::rivals::{RivalConfigs, RivalFile, UsedDisks};
use crate::core::paths::{file_name, folder_of};
use crate::core::report::names::DomuName;
use crate::core::stored::domu_list::{DomuList, ListedDomu};
use crate::host::observe::domu_configs::FOLDERS;
use crate::host::observe::inspect::HostState;
use crate::system::Look;
use std::collections::BTreeMap;

impl HostState {
    /// The rivals among these config files.
    pub(crate) fn rivals_at(&self, system: &dyn Look, paths: &[String]) -> Vec<RivalConfigs> {
        self.all_rivals(system, &self.parse_files(system, paths, |_| true))
    }

    /// The rivals among all config files.
    pub(crate) fn rivals_in_all_folders(&self, system: &dyn Look) -> &[RivalConfigs] {
        &self.config_index(system).rivals
    }

    /// Whether a file that defines the domU may be a clone of its config: it has neither the domU's
    /// name, nor that of the file from which the domU last ran.
    pub(crate) fn may_be_clone(&self, system: &dyn Look, path: &str, domu: &DomuName) -> bool {
        if is_named_after(path, domu) {
            return false;
        }
        let records = self.list_records(system, domu);
        !records.is_empty() && !has_listed_name(&records, path)
    }

    /// Whether later folders may have the real config, because the valid ones of these files may
    /// all be clones.
    pub(super) fn may_all_be_clones<'f>(
        &self,
        system: &dyn Look,
        domu: &DomuName,
        files: impl IntoIterator<Item = &'f ParsedFile>,
    ) -> bool {
        let mut valid = files.into_iter().filter(|file| file.definition().is_ok());
        valid.all(|file| self.may_be_clone(system, file.path(), domu))
    }

    /// The rivals for each domU. `files` are in the order of the search.
    pub(super) fn all_rivals(&self, system: &dyn Look, files: &[ParsedFile]) -> Vec<RivalConfigs> {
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
            let later =
                files.split_off(files.partition_point(|file| folder_of(file.path()) == folder));
            let is_rival =
                |file: &&&ParsedFile| file.is_for(&domu) && folder_of(file.path()) == folder;
            files.extend(faulty.iter().filter(is_rival));
            files.sort_by(|one, other| one.path().cmp(other.path()));
            if self.may_all_be_clones(system, &domu, files.iter().copied()) {
                files.extend(later);
                let is_later = |file: &&&ParsedFile| {
                    file.is_for(&domu) && is_searched_after(file.path(), folder)
                };
                files.extend(faulty.iter().filter(is_later));
            }
            found.extend(self.rivals_of(system, &domu, &files));
        }
        found
    }

    /// Chooses among files that are for the domU, in the order of the search. `None`: there is no
    /// choice to make, and the first valid one counts.
    pub(super) fn rivals_of(
        &self,
        system: &dyn Look,
        domu: &DomuName,
        files: &[&ParsedFile],
    ) -> Option<RivalConfigs> {
        // Without drbd.conf the disks cannot be compared, and nothing starts anyway.
        if files.len() < 2 || self.drbd.conf_read_error().is_some() {
            return None;
        }
        let records = self.list_records(system, domu);
        let rival = |file: &&ParsedFile| RivalFile {
            path: file.path().to_string(),
            digest: file.text.digest(),
            is_named_after_domu: is_named_after(file.path(), domu),
            has_listed_name: has_listed_name(&records, file.path()),
            is_in_later_folder: folder_of(file.path()) != folder_of(files[0].path()),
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
    /// Without any list there are none: the next boot would not know them, and `check` has to
    /// choose as that does.
    fn last_used_disks(&self, system: &dyn Look, domu: &DomuName) -> Vec<UsedDisks> {
        let mut records = self.list_records(system, domu);
        if self.has_domain(domu) && !records.is_empty() {
            let mut domains = self.domains_with_disks(system);
            if let Some((_, disks)) = domains.find(|(domain, _)| domain.name == domu.as_str()) {
                return vec![UsedDisks::of(disks)];
            }
        }
        // What it had before it left a host counts only until a list has its disks since.
        if records.iter().any(|it| !it.resources_in_use.is_empty()) {
            records.retain(|record| !record.resources_in_use.is_empty());
        }
        let used = records.iter().map(|record| record.last_used_disks());
        used.filter(|disks| !disks.is_empty()).collect()
    }

    /// Whether a list shows that the domU has run on any host.
    pub(crate) fn has_ever_run(&self, system: &dyn Look, domu: &DomuName) -> bool {
        let mut records = self.list_records(system, domu).into_iter();
        records.any(|record| !record.last_used_disks().is_empty())
    }

    /// The domU in this host's own list, and in those of the others.
    fn list_records(&self, system: &dyn Look, domu: &DomuName) -> Vec<&ListedDomu> {
        self.all_lists(system)
            .filter_map(|list| list.current_record(domu))
            .collect()
    }

    pub(super) fn all_lists(&self, system: &dyn Look) -> impl Iterator<Item = &DomuList> {
        self.received_lists(system)
            .values()
            .chain([self.own_list(system)])
    }
}

fn has_listed_name(records: &[&ListedDomu], path: &str) -> bool {
    let name = file_name(path);
    records.iter().any(|record| record.config_file_name == name)
}

fn is_searched_after(path: &str, folder: &str) -> bool {
    let mut from_folder = FOLDERS.iter().skip_while(|it| **it != folder);
    from_folder.any(|later| *later != folder && *later == folder_of(path))
}
