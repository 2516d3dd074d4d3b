//! What `edit` checks that the toolstack cannot, or does only at a start. In this order:
//!
//! 1. the name, the memory and the list of disks;
//! 2. added network cards, against those of the other guests;
//! 3. added disks, against their other users and the guest's standbys;
//! 4. dropped disks, which the running guest must not be using.

use super::new_guest::{check_memory, known_cards};
use crate::admin::disk::decide::checks::unfinished;
use crate::admin::engine::decide::guest::SurveyedGuest;
use crate::admin::engine::decide::job::DiskJob;
use crate::core::domu_config::disks::parse_script_target;
use crate::core::domu_config::{DomuConfig, resolve_resource};
use crate::core::drbd::layout::ResourceLayout;
use crate::core::lifecycle::events::replica_move::RecordedConfig;
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::report::xen::DomainDisk;
use crate::msg;

/// Refuses an edit, or returns warnings about it. The memory, the cards and the use of a disk are
/// judged only where the edit changes them, so that an older mistake does not hold up a repair.
pub(crate) fn check_edit(
    guest: &SurveyedGuest<'_>,
    edited: &DomuConfig,
) -> Result<Vec<Message>, Note> {
    let domu = guest.name;
    let Some((keeper, present)) = guest.keeper() else {
        return Ok(Vec::new());
    };
    if edited.name != domu.as_str() {
        return Err(msg!(
            "The name has to stay {}. The manual says how to rename a domU.",
            domu
        )
        .into());
    }
    if present.settings.as_ref().and_then(|it| it.memory()) != edited.settings.memory() {
        check_memory(&edited.settings)?;
    }
    if !present.targets.is_empty() {
        check_disk_list(&edited.disks)?;
    }
    check_new_cards(guest, present, edited)?;
    let warnings = check_new_disks(guest, keeper.name, present, edited)?;
    // This comes last, so that nobody stops a guest for a mistyped disk.
    let is_kept = |target: &&String| edited.disks.iter().any(|it| it.target == **target);
    for target in present.targets.iter().filter(|it| !is_kept(it)) {
        check_is_detached(guest, target)?;
    }
    Ok(warnings)
}

/// Refuses an added network card that has the MAC address of another guest on the same bridge.
fn check_new_cards(
    guest: &SurveyedGuest<'_>,
    present: &RecordedConfig,
    edited: &DomuConfig,
) -> Result<(), Note> {
    let mut cards = edited.settings.cards_with_mac();
    if let Some(earlier) = &present.settings {
        cards.retain(|it| !earlier.cards_with_mac().contains(it));
    }
    for (new_bridge, new_mac) in cards {
        for (other, bridge, mac) in known_cards(guest.survey) {
            if other != guest.name && bridge == new_bridge && mac == new_mac {
                return Err(msg!("{} has the MAC address {} on {}.", other, mac, bridge).into());
            }
        }
    }
    Ok(())
}

/// Checks the disks that the edit adds or may make writable. Returns warnings about those that a
/// standby would lack.
fn check_new_disks(
    guest: &SurveyedGuest<'_>,
    keeper: &HostName,
    present: &RecordedConfig,
    edited: &DomuConfig,
) -> Result<Vec<Message>, Note> {
    let mut warnings = Vec::new();
    let at_keeper = guest.survey.host(keeper)?;
    let mut summaries = at_keeper.configs_of(guest.name);
    let read_only = summaries.next().map_or(&[][..], |it| &it.read_only);
    let is_new = |disk: &&DomainDisk| {
        !present.targets.contains(&disk.target) || (disk.writable && !read_only.is_empty())
    };
    for disk in edited.disks.iter().filter(is_new) {
        let resource = disk
            .drbd_use()
            .and_then(|it| resolve_resource(&it, &at_keeper.configured));
        let resource = resource.map_err(|why| msg!("{}: {}", disk.vdev, why))?;
        let Some(layout) = resource.and_then(|it| at_keeper.own_layout(&it)) else {
            if disk.writable {
                warnings.push(msg!(
                    "{} is no DRBD resource, so a standby may lack its data",
                    disk.target
                ));
            }
            continue;
        };
        check_disk_is_free(guest, keeper, disk, layout)?;
        for host in guest.replica_hosts() {
            if !layout.has_host(&host) {
                warnings.push(msg!("DRBD {} has no disk on {}", layout.name, host));
            }
        }
    }
    Ok(warnings)
}

/// Refuses to write to another guest's disk. It also refuses a disk that is Primary on another host
/// than the guest's, that is still getting its image, or that is being made for another guest.
fn check_disk_is_free(
    guest: &SurveyedGuest<'_>,
    keeper: &HostName,
    disk: &DomainDisk,
    layout: &ResourceLayout,
) -> Result<(), Note> {
    let domu = guest.name;
    let survey = guest.survey;
    let other = survey.domus_on(layout).into_iter().find(|it| it != domu);
    if let Some(other) = other.filter(|_| disk.writable) {
        return Err(msg!("{} is a disk of {}.", layout.name, other).into());
    }
    let place = guest.runner().unwrap_or(keeper);
    let mut others = survey
        .answering(&layout.sites)
        .filter(|it| it.host != *place);
    if let Some(user) = others.find(|it| it.is_primary(&layout.name)) {
        return Err(msg!("{} is in use on {}.", layout.name, user.host).into());
    }
    let is_not_ready = |job: &&DiskJob| {
        job.image().is_some() || job.guest_disk().is_some_and(|it| it.domu != *domu)
    };
    match survey.jobs_on(&layout.name).find(is_not_ready) {
        Some(job) => Err(unfinished(job, survey)),
        None => Ok(()),
    }
}

/// Refuses to drop a disk that the running guest uses. A failover may refuse a config that lacks a
/// disk which the guest was using.
fn check_is_detached(guest: &SurveyedGuest<'_>, target: &str) -> Result<(), Note> {
    let Some(runner) = guest.runner().and_then(|it| guest.survey.find(it)) else {
        return Ok(());
    };
    let is_attached = runner.paths_in_use.iter().any(|it| it == target)
        || parse_script_target(target).is_ok_and(|(name, _)| runner.is_primary(&name));
    if !is_attached {
        return Ok(());
    }
    let what = msg!(
        "{} is using the disk {}, which can leave its config only while it is stopped.",
        guest.name,
        target
    );
    let stop = OwnCommand::Stop(guest.name).as_fix_if(msg!("it should be off"));
    Err(Note::new(
        what,
        [stop
            .on(&runner.host)
            .as_seen_from(&guest.survey.hosts[0].host)],
    ))
}

/// Refuses a config without disks, or with a disk or a device name twice. The toolstack reads these
/// mistakes without a word, and fails only at the start.
fn check_disk_list(disks: &[DomainDisk]) -> Result<(), Note> {
    if disks.is_empty() {
        return Err(msg!("The config has no disk.").into());
    }
    for (position, disk) in disks.iter().enumerate() {
        for earlier in &disks[..position] {
            if earlier.vdev == disk.vdev {
                return Err(msg!("The config has {} twice.", disk.vdev).into());
            } else if earlier.target == disk.target && (earlier.writable || disk.writable) {
                return Err(msg!("The config has {} twice.", disk.target).into());
            }
        }
    }
    Ok(())
}
