//! Names the config files of this host that no start would use, for `status` and `check`.

use crate::core::drbd::ResourceConfig;
use crate::system::Look;
use std::io::ErrorKind;
use std::path::Path;

use super::parsed_file::ParsedFile;
use crate::core::domu_config::BOOT_FOLDER;
use crate::core::domu_config::rivals::{RivalConfigs, UsedDisks};
use crate::core::inventory::{ConfigSummary, HostProblem, ProblemKind};
use crate::core::paths::folder_of;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, join};
use crate::core::storage::DiskView;
use crate::core::stored::domu_list::{DomuList, other_owners_of};
use crate::core::view::DomuView;
use crate::host::observe::domu_configs::FOLDERS;
use crate::host::observe::inspect::HostState;
use crate::msg;

fn config_fault(what: Message) -> HostProblem {
    HostProblem::new(ProblemKind::ConfigFault, what, None)
}

impl HostState {
    /// A problem for each wanted domU that several files define in different ways, or whose file in
    /// the boot folder has the disk of another.
    pub(crate) fn rival_config_problems(
        &self,
        system: &dyn Look,
        is_wanted: impl Fn(&DomuName) -> bool,
    ) -> Vec<HostProblem> {
        let all = self.config_index(system).rivals.iter();
        let differing = all.filter(|rivals| !rivals.are_equal && is_wanted(&rivals.domu));
        let mut found = Vec::from_iter(differing.map(RivalConfigs::describe));
        for config in self.all_configs(system) {
            if config.is_for_boot() && is_wanted(&config.domu) {
                found.extend(self.why_config_is_foreign(system, config));
            }
        }
        found.into_iter().map(config_fault).collect()
    }

    /// `why_disks_are_foreign` for the disks of this config.
    pub(crate) fn why_config_is_foreign(
        &self,
        system: &dyn Look,
        config: &ConfigSummary,
    ) -> Option<Message> {
        // The file is read again only if another domU has used one of its resources.
        let mut records = self.all_lists(system).flat_map(DomuList::current_records);
        records.find(|(user, record)| {
            let used = record.last_used_disks().resources;
            **user != config.domu && config.all_resources().any(|it| used.contains(it))
        })?;
        let (_, disks) = self.find_config(system, &config.domu);
        self.why_disks_are_foreign(system, &config.domu, &config.path, &disks)
    }

    /// Why the file at `path` does not start `domu` by itself: it writes to a disk on which another
    /// domU has last run. Guests may have further disks in common, but not their first, and none
    /// that the other one needs at boot.
    pub(crate) fn why_disks_are_foreign(
        &self,
        system: &dyn Look,
        domu: &DomuName,
        path: &str,
        disks: &[DiskView],
    ) -> Option<Message> {
        let written = disks.iter().filter(|it| it.writable && it.is_on_drbd());
        for (position, disk) in written.enumerate() {
            let wanted = UsedDisks::of(std::slice::from_ref(disk));
            if wanted.is_empty() {
                continue;
            }
            for (owner, record) in other_owners_of(self.all_lists(system), &wanted, domu) {
                if (position == 0 || record.starts_at_boot)
                    && self.still_has(system, owner, &wanted)
                {
                    let name = match wanted.volumes.first() {
                        Some(volume) => volume.path.clone(),
                        None => format!("DRBD {}", join(&wanted.resources, ", ")),
                    };
                    return Some(msg!(
                        "{} gives {} the disk of {}, {}, so it does not start at boot; correct that file",
                        path,
                        domu,
                        owner,
                        name
                    ));
                }
            }
        }
        None
    }

    /// Whether the domU's config has these disks, or may have. After a rename, a list still has
    /// the old name, and no config has.
    fn still_has(&self, system: &dyn Look, domu: &DomuName, wanted: &UsedDisks) -> bool {
        let (config, disks) = self.find_config(system, domu);
        config.is_some_and(|config| config.read_error.is_some())
            || wanted.is_part_of(&UsedDisks::of(&disks))
    }

    /// A problem for each config with an error. Those at the `reported` paths are left out, and so
    /// are those whose error one of the `views` has. The mistakes in the host's own
    /// configuration come first.
    pub(crate) fn faulty_config_problems(
        &self,
        system: &dyn Look,
        views: &[DomuView],
        reported: &[String],
    ) -> Vec<HostProblem> {
        let is_reported = |path: &str| {
            let mut configs = views.iter().filter_map(|it| it.config.found());
            reported.iter().any(|other| other == path)
                || configs.any(|config| config.path == path && config.rivals.is_none())
        };
        let mut problems = self.setup_mistakes(system);
        let unreadable = self.unreadable_configs(system, &is_reported);
        problems.extend(unreadable.into_iter().map(config_fault));
        problems
    }

    /// The error of each folder and each file that may hide a domU on DRBD.
    pub(crate) fn unreadable_configs(
        &self,
        system: &dyn Look,
        is_left_out: &dyn Fn(&str) -> bool,
    ) -> Vec<Message> {
        let mut errors = Vec::new();
        for folder in FOLDERS {
            if let Err(why) = system.list(Path::new(folder))
                && why.kind() != ErrorKind::NotFound
            {
                errors.push(msg!("cannot read {}: {}", folder, why));
            }
        }
        for file in &self.config_index(system).faulty {
            if let Err(why) = file.definition()
                && !is_left_out(file.path())
                && self.may_be_on_drbd(system, file)
            {
                errors.push(msg!("cannot read {}: {}", file.path(), why));
            }
        }
        errors
    }

    /// The path and the error of each config outside the boot folder that leaves its domU without
    /// one that counts.
    pub(crate) fn unusable_configs_outside_boot(&self, system: &dyn Look) -> Vec<(String, String)> {
        let index = self.config_index(system);
        let mut found = Vec::new();
        for file in &index.faulty {
            if let Err(why) = file.definition()
                && self.may_be_on_drbd(system, file)
                && !index.configs.iter().any(|config| file.is_for(&config.domu))
            {
                found.push((file.path().to_string(), why));
            }
        }
        for rivals in index.rivals.iter().filter(|rivals| rivals.chosen.is_none()) {
            found.push((rivals.paths[0].clone(), rivals.describe().english()));
        }
        found.retain(|(path, _)| folder_of(path) != BOOT_FOLDER);
        found
    }

    /// Whether a faulty file may be the config of a domU on DRBD. `/etc/xen` also has files such as
    /// `xl.conf`, and the configs of other guests.
    fn may_be_on_drbd(&self, system: &dyn Look, file: &ParsedFile) -> bool {
        // A template has a placeholder where a config has a resource.
        let text = String::from_utf8_lossy(&file.text.bytes);
        let is_in_text = |it: &ResourceConfig| {
            text.contains(it.resource.as_str())
                || it
                    .volumes
                    .iter()
                    .any(|volume| text.contains(&volume.device))
        };
        let names_drbd = text.contains("drbd") && self.drbd.conf.resources.iter().any(is_in_text);
        let lists = self.received_lists(system).values();
        let listed = lists.flat_map(|list| list.current_records().map(|(domu, _)| domu));
        let mut known = self.domus_with_entry().chain(listed);
        folder_of(file.path()) == BOOT_FOLDER
            || (names_drbd && file.stated_name().is_some())
            || known.any(|domu| file.is_for(domu))
    }
}
