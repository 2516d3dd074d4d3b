//! Checks before a cold move that the configs can start the domU, on the disks that it uses now.
//!
//! Two configs matter: the one that the target will start, and the source's, which is needed for
//! the rollback. `--ignore` applies to none of these objections.
//!
//! The field `target` of a disk is its path, as in an `xl` config. It has nothing to do with the
//! target of the move.

use super::config_owner;
use crate::core::lifecycle::configs;
use crate::core::migration::precheck::{self, Checks};
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::names::ResourceName;
use crate::core::storage::{DiskKind, DiskView, own_resources_of};
use crate::core::view::{DomuView, config_disks};
use crate::msg;

impl Checks<'_> {
    /// Checks that both configs exist, can be started, and have all DRBD disks in use. Only these
    /// disks keep the two hosts from both starting the domU. A config that lacks one could also
    /// boot the guest on old data.
    pub(super) fn check_configs_can_boot(&mut self, source: &DomuView, target: &DomuView) {
        if source.config.is_known_absent() {
            let what = msg!("{} has no config file for {}", source.host, source.domu);
            let advice = Advice::Do(msg!(
                "It is needed to start the domU again after a failure."
            ));
            return self.add_objection(Check::Domu, what, advice);
        }
        // If the target is about to get the source's config, the one that it has does not matter.
        let mut hosts = vec![source];
        if !self.migration.copies_config(source, target) {
            hosts.push(target);
        }
        for host in hosts {
            let Some(config) = host.config.found() else {
                // The common checks may have objected to the missing config already.
                let is_reported = self.has_objection_of(Check::Config);
                if !is_reported && let Some(source_config) = source.config.found() {
                    let objection =
                        precheck::no_config_objection(source, source_config, &host.host);
                    self.objections.push(objection.unignorable());
                }
                continue;
            };
            // `Checks::check_configs` reports a config that cannot be read.
            if config.read_error.is_some() {
                continue;
            }
            let missing = disks_missing_in_config(source, host);
            let obstacle = host
                .config_requirements()
                .and_then(|boot| boot.obstacle.as_ref());
            let (what, advice) = if !missing.is_empty() {
                configs::describe_missing_disks(host, config, &missing)
            } else if let Some(why) = obstacle {
                let what = msg!(
                    "{} cannot be started on {}: {}",
                    config.path,
                    host.host,
                    why
                );
                (what, Advice::Do(msg!("Correct it on {}.", host.host)))
            } else {
                continue;
            };
            self.add_unignorable(Check::Config, what, advice);
        }
    }

    /// Checks that neither config has a shared disk that the guest does not write to yet.
    ///
    /// Whether another domU uses such a disk is found out only at a start, which asks every host.
    /// In a cold move the guest is down by then, and a rollback must not wait for those answers.
    pub(super) fn check_no_new_shared_disk(&mut self, source: &DomuView, target: &DomuView) {
        let is_new = |disk: &&DiskView| is_new_shared_disk(disk, source);
        for host in [source, config_owner(source, target, self.migration)] {
            if let Some(disk) = config_disks(host).unwrap_or_default().iter().find(is_new) {
                let (path, domu) = (&disk.target, &source.domu);
                let what = msg!(
                    "the config on {} has the shared disk {}, which {} does not write to yet",
                    host.host,
                    path,
                    domu
                );
                let advice = Advice::Do(msg!(
                    "Remove it there, or first stop and start the domU with it."
                ));
                return self.add_unignorable(Check::Config, what, advice);
            }
        }
    }
}

/// Whether this disk of a config is a writable shared disk that the guest on `source` does not
/// write to yet. A disk in use is recognised by its path, or under another path by its identity.
fn is_new_shared_disk(disk: &DiskView, source: &DomuView) -> bool {
    let Some(identity) = shared_identity(disk) else {
        return false;
    };
    let is_same =
        |used: &DiskView| used.target == disk.target || shared_identity(used) == Some(identity);
    let mut written = source.disks.iter().filter(|used| used.is_writable_disk());
    disk.is_writable_disk() && !written.any(is_same)
}

/// The identity of a disk on a shared resource, which is the same on every host.
fn shared_identity(disk: &DiskView) -> Option<&str> {
    match disk.kind() {
        DiskKind::Shared(stack) => Some(&stack.identity),
        _ => None,
    }
}

/// The DRBD disks that the domU uses on `source`, and that the config on `host` does not have, or
/// does not let it write to. `host` is the source or the target. Each disk is named as a message
/// shows it: a shared one by its path, any other by its resource.
fn disks_missing_in_config(source: &DomuView, host: &DomuView) -> Vec<String> {
    let disks = config_disks(host).unwrap_or_default();
    let mut missing = Vec::new();
    for used in &source.disks {
        match used.kind() {
            DiskKind::OwnResource(resource) => {
                // Several disks may be volumes of one resource, which is named only once.
                if let Some(name) = name_if_resource_is_missing(used, resource, disks)
                    && !missing.contains(&name)
                {
                    missing.push(name);
                }
            }
            DiskKind::Shared(_) => {
                // Under another path, the disk is recognised by its layers down to DRBD.
                let is_same = |disk: &DiskView| {
                    has_enough_access(disk, used)
                        && (disk.target == used.target || disk.stack == used.stack)
                };
                if !disks.iter().any(is_same) {
                    missing.push(used.target.clone());
                }
            }
            DiskKind::OneHostAtATime(..) | DiskKind::NotOnDrbd => {}
        }
    }
    missing
}

/// How a message names the `resource` of the disk `used`, if the `disks` of a config lack it or
/// have it only for reading.
fn name_if_resource_is_missing(
    used: &DiskView,
    resource: &ResourceName,
    disks: &[DiskView],
) -> Option<String> {
    let usable = disks.iter().filter(|disk| has_enough_access(disk, used));
    if own_resources_of(usable).contains(&resource) {
        None
    } else if own_resources_of(disks).contains(&resource) {
        // The config has it read-only, so the write access is what is missing.
        Some(format!("{resource} (rw)"))
    } else {
        Some(resource.to_string())
    }
}

/// Whether the disk of a config lets the guest write, if it writes to the disk `used` now.
fn has_enough_access(configured: &DiskView, used: &DiskView) -> bool {
    configured.writable || !used.writable
}
