//! The rules for a new guest, and for the disks that a guest is given.
//!
//! `create` uses them in this order: it looks for the jobs of an earlier run ([`jobs_for`]), checks
//! the name ([`check_name_is_free`]), and builds the config with its disks and network cards. When
//! the disks are ready, [`home_tasks`] gives the home its files.

use super::hardening::boot_lines;
use super::removal::removal_jobs;
use crate::admin::disk::decide::checks::unfinished;
use crate::admin::disk::decide::choose::Choices;
use crate::admin::disk::decide::domus::task_for;
use crate::admin::disk::decide::request::{DiskRequest, DiskWish};
use crate::admin::engine::decide::config_text::{name_of_option, options_of};
use crate::admin::engine::decide::guest::SurveyedGuest;
use crate::admin::engine::decide::job::{AddedDisk, DiskJob, DiskTask, GuestDisk};
use crate::admin::engine::decide::survey::Survey;
use crate::admin::engine::decide::survey::host_disks::GRUB_LOADERS;
use crate::core::config::plain_text::FileText;
use crate::core::domu_config::settings::Settings;
use crate::core::domu_config::{BOOT_FOLDER, DomuConfig};
use crate::core::lifecycle::events::PlacementWrite;
use crate::core::lifecycle::events::replica_move::{DomuRecords, MoveWrite};
use crate::core::protocol::hex;
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join, unique};
use crate::core::report::size::Size;
use crate::core::report::xen::{DEFAULT_BRIDGE, DomainDisk};
use crate::core::stored::domu_list::ListedEntry;
use crate::core::stored::domu_record::StopMark;
use crate::core::stored::guest_snapshot::{CLONE_LABEL, Label};
use crate::msg;

const LEAST_MEMORY_MIB: u64 = 16;

/// A disk that a guest is to get.
#[derive(Debug, Clone)]
pub(crate) struct WantedDisk {
    pub resource: ResourceName,
    pub size: Size,
    pub secret: String,
}

impl WantedDisk {
    /// The request that adds this disk. `sources` are the hosts that have its data. One of them is
    /// put first, because a job reads its image on its first host.
    pub(crate) fn request(
        &self,
        guest: &GuestDisk,
        sources: &[HostName],
        choices: &Choices,
        command: &str,
    ) -> DiskRequest {
        let mut hosts = guest.hosts.clone();
        hosts.sort_by_key(|host| !sources.contains(host));
        let disk = AddedDisk {
            size: self.size,
            image: None,
            secret: Some(self.secret.clone()),
            guest: Some(Box::new(guest.clone())),
        };
        DiskRequest {
            resource: Some(self.resource.clone()),
            disks_of_domu: None,
            wish: DiskWish::Add { hosts, disk },
            choices: choices.clone(),
            command: command.to_string(),
        }
    }
}

/// The unfinished jobs that give the domU a disk.
pub(crate) fn jobs_for<'a>(domu: &DomuName, survey: &'a Survey) -> Vec<&'a DiskJob> {
    let mut jobs = survey.jobs();
    jobs.retain(|job| job.guest_disk().is_some_and(|it| it.domu == *domu));
    jobs
}

/// The request that goes on with an unfinished job of [`jobs_for`].
pub(crate) fn request_to_resume(job: &DiskJob) -> Option<DiskRequest> {
    Some(DiskRequest {
        resource: Some(job.resource.clone()),
        disks_of_domu: None,
        wish: DiskWish::Add {
            hosts: job.hosts(),
            disk: job.added_disk()?.clone(),
        },
        choices: Choices::default(),
        command: job.command.clone(),
    })
}

/// Refuses the name of a host, of an existing domU, or of a removed one that is not yet gone
/// everywhere.
pub(crate) fn check_name_is_free(name: &DomuName, survey: &Survey) -> Result<(), Note> {
    let is_host =
        |host: HostName| survey.find(&host).is_some() || survey.missing.contains_key(&host);
    if name.as_str().parse().is_ok_and(is_host) {
        return Err(msg!("{} is a host, not a domU.", name).into());
    }
    // An unfinished `remove` is finished by typing it again, and that would remove the new domU.
    if let Some(job) = removal_jobs(name, survey).first() {
        return Err(unfinished(job, survey));
    }
    let guest = SurveyedGuest::of(name, survey);
    let keeper = guest.keeper().map(|(host, _)| host);
    if let Some(host) = keeper.or(guest.hosts.first().copied()) {
        let what = msg!("{} has a domU {} already.", host.name, name);
        return Err(Note::new(what, [OwnCommand::Where(name).as_see()]));
    }
    // `remove` leaves the mark of its stop as long as a dead host has the domU.
    let mut hosts = survey.views_of(name);
    if let Some(host) =
        hosts.find(|it| crate::admin::engine::decide::guest::is_marked_off(it.records))
    {
        let what = msg!(
            "An earlier domU {} may come back with a dead host. Choose another name.",
            name
        );
        let forget = OwnCommand::Forget(name).as_fix_if(msg!("{} is gone", name));
        return Err(Note::new(what, [forget.on(host.name)]));
    }
    Ok(())
}

/// Refuses a memory size that was probably meant as GiB. Xen would read such a config without a
/// word.
pub(crate) fn check_memory(settings: &Settings) -> Result<(), Note> {
    match settings.memory() {
        Some(mib @ ..LEAST_MEMORY_MIB) => {
            Err(msg!("{} MiB of memory are too little for a guest.", mib).into())
        }
        _ => Ok(()),
    }
}

/// The bridge and the MAC address of each network card that has a fixed one, with its domU.
pub(crate) fn known_cards(survey: &Survey) -> Vec<(&DomuName, String, String)> {
    let mut cards = Vec::new();
    for (domu, records) in survey.hosts.iter().flat_map(|it| &it.domus).flatten() {
        for settings in records.config.iter().flat_map(|it| &it.settings) {
            let own = settings.cards_with_mac().into_iter();
            cards.extend(own.map(|(bridge, mac)| (domu, bridge, mac)));
        }
    }
    cards
}

/// The bridge of the other guests. A guess between two could put the guest on the wrong network.
pub(crate) fn usual_bridge(survey: &Survey) -> Result<String, Note> {
    let mut bridges = unique(known_cards(survey).into_iter().map(|(_, bridge, _)| bridge));
    if bridges.len() > 1 {
        let option = Message::command("--bridge BRIDGE");
        bridges.sort();
        return Err(msg!(
            "The other domUs are on the bridges {}.\nChoose one with: {}",
            join(bridges, ", "),
            option
        )
        .into());
    }
    Ok(bridges.pop().unwrap_or(DEFAULT_BRIDGE.to_string()))
}

/// MAC addresses in Xen's range that no known guest has, from a random number on.
pub(crate) fn free_macs(survey: &Survey, random: u32) -> impl Iterator<Item = String> {
    let taken = Vec::from_iter(known_cards(survey).into_iter().map(|(_, _, mac)| mac));
    let all = (0..1 << 24).map(move |step| {
        let [_, first, second, third] = random.wrapping_add(step).to_be_bytes();
        format!("00:16:3e:{first:02x}:{second:02x}:{third:02x}")
    });
    all.filter(move |mac| !taken.contains(mac))
}

/// The config of a guest that is made from an image, still without disks. It names a GRUB loader
/// only if all hosts in `on` have it. If `on` is empty, any host may be chosen, so all need it.
pub(crate) fn fresh_config(
    name: &DomuName,
    guest_type: &str,
    on: &[HostName],
    survey: &Survey,
) -> FileText {
    let mut loaders = Vec::from_iter(GRUB_LOADERS.map(|(_, path)| path));
    for host in survey.hosts.iter().filter(|it| it.takes_lists) {
        if on.is_empty() || on.contains(&host.host) {
            loaders.retain(|path| host.loaders.iter().any(|own| own == path));
        }
    }
    let boot = boot_lines(guest_type, &loaders);
    FileText::from(format!(
        "name = \"{name}\"\ntype = \"{guest_type}\"\n{boot}\nmemory = 1024\nvcpus = 1\nvif = [ \"\" ]\n"
    ))
}

/// Gives each network card a new MAC address, and takes away any fixed name of its interface, so
/// that a clone shares neither with its original. `bridge` is for the first card.
pub(crate) fn with_own_cards(
    config: &FileText,
    bridge: Option<&str>,
    macs: impl Iterator<Item = String>,
) -> FileText {
    let mut cards = Vec::new();
    for (card, mac) in config.items("vif").into_iter().zip(macs) {
        let bridge = bridge.filter(|_| cards.is_empty());
        let mut options = vec![format!("mac={mac}").into_bytes()];
        options.extend(bridge.map(|it| format!("bridge={it}").into_bytes()));
        for option in options_of(card) {
            match name_of_option(option) {
                b"" | b"mac" | b"vifname" => {}
                // With these, Dom0 would route the original's address to the clone.
                b"bridge" | b"ip" | b"gatewaydev" if bridge.is_some() => {}
                b"script" if bridge.is_some() && is_routing(option) => {}
                _ => options.push(option.to_vec()),
            }
        }
        cards.push(options.join(&b','));
    }
    config.with_items("vif", &cards)
}

fn is_routing(script: &[u8]) -> bool {
    script.ends_with(b"vif-route") || script.ends_with(b"vif-nat")
}

/// Whether a clone may meet its original on a network. It has the same fixed addresses, cron jobs
/// and mail queue, so it then starts only when the operator says so. `bridge` is that of its first
/// card, if that was given.
pub(crate) fn may_meet_original(
    clone: &DomuConfig,
    bridge: Option<&str>,
    original: &SurveyedGuest<'_>,
) -> bool {
    // Every further card is where the original has it, and a PCI device may be a card too.
    let cards = clone.needs.macs.len();
    if cards > 1 || !clone.needs.pci.is_empty() {
        return true;
    }
    let Some(bridge) = bridge else {
        return cards == 1;
    };
    let may_use_it = |records: &DomuRecords| {
        let mut configs = records.config.iter();
        records.running_bridges.iter().any(|it| it == bridge)
            || configs.any(|it| {
                it.settings
                    .as_ref()
                    .is_none_or(|it| it.may_use_bridge(bridge))
            })
    };
    original.keeper().is_none() || original.hosts.iter().any(|it| may_use_it(it.records))
}

/// Adds a disk under the device name after the highest of `present`.
pub(crate) fn with_further_disk(
    config: &FileText,
    present: &[DomainDisk],
    resource: &ResourceName,
) -> Result<FileText, Note> {
    let letter_of = |disk: &DomainDisk| {
        let name = disk.vdev.trim_end_matches(|c: char| c.is_ascii_digit());
        name.bytes().last()
    };
    let letter = present
        .iter()
        .filter_map(letter_of)
        .max()
        .map_or(b'a', |last| last + 1);
    if !letter.is_ascii_lowercase() {
        return Err(msg!("No device name is free for {}.", resource).into());
    }
    let new = format!("drbd:{resource},xvd{},w", char::from(letter));
    let mut disks = config.items("disk");
    disks.push(new.as_bytes());
    Ok(config.with_items("disk", &disks))
}

/// The name of a clone's disk: `web-data` of `web` becomes `shop-data`.
pub(crate) fn name_in_clone(disk: &ResourceName, original: &DomuName, clone: &DomuName) -> String {
    match disk.as_str().strip_prefix(original.as_str()) {
        Some(rest) if !rest.starts_with(char::is_alphanumeric) => format!("{clone}{rest}"),
        _ => format!("{clone}-{disk}"),
    }
}

/// The label of the temporary snapshot from which this clone is made. It depends only on the
/// clone's name, so a second run and `remove` can find it.
pub(crate) fn label_for(clone: &DomuName) -> Label {
    Label(format!(
        "{CLONE_LABEL}{:08x}",
        crc32fast::hash(clone.as_str().as_bytes())
    ))
}

pub(crate) fn config_path(domu: &DomuName) -> String {
    format!("{BOOT_FOLDER}/{domu}.cfg")
}

/// The steps that give the home of a new guest its config and its entry, as far as an earlier run
/// has not done that. `hosts` has the home first. `stop` is the mark for a guest that is to stay
/// off.
pub(crate) fn home_tasks(
    domu: &DomuName,
    config: &FileText,
    stop: Option<StopMark>,
    hosts: &[HostName],
    survey: &Survey,
) -> Result<Vec<DiskTask>, Note> {
    let home = &hosts[0];
    let standbys = &hosts[1..];
    // The guest may have got another home since an earlier run.
    let guest = SurveyedGuest::of(domu, survey);
    if guest.hosts.iter().any(|it| it.name != home && it.is_home()) {
        return Ok(Vec::new());
    }
    let present = survey.host(home)?.domu(domu).map(|it| it.records);
    let mut writes = Vec::new();
    if present.is_none_or(|it| it.config.is_none()) {
        // The mark comes first. With the config alone, the next boot would start the guest.
        writes.extend(stop.map(|mark| MoveWrite::Placement(PlacementWrite::Mark(mark))));
        writes.push(MoveWrite::Config {
            path: config_path(domu),
            text: hex(&config.to_bytes()),
            replaces: None,
        });
    }
    if present.is_none_or(|it| it.entry.is_none()) {
        writes.push(MoveWrite::Entry(Some(ListedEntry {
            hosts: standbys.to_vec(),
            options: Vec::new(),
        })));
    }
    let tasks = writes
        .into_iter()
        .map(|write| task_for(domu, (home.clone(), write), survey));
    tasks.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clone_keeps_all_of_a_card_but_its_identity() {
        let original =
            "vif = ['bridge=br0, mac=00:16:3e:00:00:01,vifname=web0,rate=1Mb/s', 'bridge=dmz']";
        let macs = ["A", "B"].map(String::from).into_iter();
        let clone = with_own_cards(&FileText::from(original), Some("test"), macs);
        assert_eq!(
            clone,
            FileText::from("vif = ['mac=A,bridge=test,rate=1Mb/s', 'mac=B,bridge=dmz']")
        );
    }

    #[test]
    fn a_card_on_another_bridge_is_no_longer_routed() {
        for (card, expected) in [
            ("script=vif-route,ip=192.0.2.5,gatewaydev=eth0", ""),
            ("script = /etc/xen/scripts/vif-nat", ""),
            (
                "script=vif-openvswitch,bridge=br0.20",
                ",script=vif-openvswitch",
            ),
        ] {
            let original = FileText::from(format!("vif = ['{card}']"));
            let clone = with_own_cards(&original, Some("test"), ["A".to_string()].into_iter());
            assert_eq!(
                clone,
                FileText::from(format!("vif = ['mac=A,bridge=test{expected}']"))
            );
        }
    }

    #[test]
    fn the_disks_of_a_clone_are_named_after_it() {
        let web = "web".parse().unwrap();
        let shop = "shop".parse().unwrap();
        for (disk, name) in [
            ("web", "shop"),
            ("web-data", "shop-data"),
            ("web2", "shop-web2"),
            ("r0", "shop-r0"),
        ] {
            assert_eq!(name_in_clone(&disk.parse().unwrap(), &web, &shop), name);
        }
    }
}
