//! The part of a domU's record that comes from its config file: its resources, whether it starts at
//! boot, and the version of the config that the standbys get.
//!
//! A config that is missing, unreadable or cut short may be an accident. In these cases the record
//! keeps the resources and the version that it had, so the standbys can still start the domU.

use super::{FileLookup, FoundConfigFile, InOtherLists, ListFacts, Presence};
use crate::core::placement::AtBoot;
use crate::core::report::names::ResourceName;
use crate::core::stored::domu_list::{ConfigVersion, ListedDomu};

/// Updates `resources`, `config`, `config_file_name` and `starts_at_boot`, which still have their
/// previous values. `entry` and `resources_in_use` must be up to date already.
pub(super) fn update_record(record: &mut ListedDomu, facts: &ListFacts) {
    match &facts.config {
        FileLookup::Found(config) => update_from_file(record, config, facts),
        FileLookup::Unreadable => fall_back_on_resources_in_use(record),
        FileLookup::Missing => {
            fall_back_on_resources_in_use(record);
            // While the domU runs here, the record goes on saying whether it starts at boot, so
            // that `init` can put the file back where it was.
            if !matches!(facts.presence, Presence::DomainHere(_)) {
                record.starts_at_boot = false;
            }
        }
    }
}

/// If no earlier config has named the resources, those in use stand in for them. A record without
/// any would not be listed.
fn fall_back_on_resources_in_use(record: &mut ListedDomu) {
    if record.resources.is_empty() {
        record.resources.clone_from(&record.resources_in_use);
    }
}

fn update_from_file(record: &mut ListedDomu, config: &FoundConfigFile, facts: &ListFacts) {
    if let Some(file) = &facts.placement.config_file_name {
        record.config_file_name.clone_from(file);
    }
    record.starts_at_boot = facts.placement.at_boot == AtBoot::Yes;
    // The standbys keep the previous version, rather than get one that may lack disks.
    if may_be_truncated(config, record, &facts.presence) {
        return;
    }
    record.resources.clone_from(&config.resources);
    let version = ConfigVersion::successor_of(record.config.as_ref(), &config.digest);
    record.config = is_sent_to_standbys(config, record, facts).then_some(version);
}

/// Whether the config may have been cut short, so that it lacks some or all of its disks.
///
/// Say that web runs on r0 and r1, and its config named both. Now the config names only r0. The
/// operator may have removed r1, or the end of the file may be lost. Only a start with the new
/// config settles that: r1 is then no longer in use.
fn may_be_truncated(config: &FoundConfigFile, record: &ListedDomu, presence: &Presence) -> bool {
    // Only a domain that runs without DRBD confirms a config without any resource.
    if config.resources.is_empty() {
        let runs_without_drbd = *presence == Presence::DomainHere(Some(Vec::new()));
        return !runs_without_drbd;
    }
    let (named_before, named_now) = (&record.resources, &config.resources);
    let in_use = &record.resources_in_use;
    // Cutting a file short adds no disk. So a config that names one which is not in use was edited.
    if named_now.iter().any(|name| !in_use.contains(name)) {
        return false;
    }
    let was_dropped =
        |name: &ResourceName| named_before.contains(name) && !named_now.contains(name);
    in_use.iter().any(was_dropped)
}

/// Whether this host passes its config on. The home sends its own file. A host that runs the domU
/// for its home must not spread a config of its own.
fn is_sent_to_standbys(config: &FoundConfigFile, record: &ListedDomu, facts: &ListFacts) -> bool {
    let has_other_home = facts.other_lists == InOtherLists::AtOtherHome;
    let has_entry = record.entry.is_some();
    if config.is_copy {
        // A peer's config is passed on only if this host is now the only home.
        has_entry && !has_other_home
    } else {
        // The operator's file is held back only if the home is another host, and not this one.
        has_entry || !has_other_home
    }
}
