//! An advised `lvremove` never costs the last whole or the newest copy of a disk.

use super::truth::last_write;
use super::{Breach, Rule, advice};
use crate::model::{Replica, Resource};
use crate::{Fleet, Lab, Ran};
use xen_drbd::core::drbd::Disk;

pub fn judge(lab: &Lab, ran: &Ran) -> Result<(), Breach> {
    for (host, command) in advice::printed_by(ran).iter().flat_map(|it| &it.commands) {
        let words: Vec<&str> = command.split(' ').collect();
        let ["lvremove", .., volume] = words[..] else {
            continue;
        };
        if let Some(what) = lab.with(|fleet| loss(fleet, host, volume)) {
            return Err(Breach {
                rule: Rule::LostCopy,
                advice: Some(command.clone()),
                what,
                lines: vec![format!("expect silent {command}")],
                evidence: vec![ran.clone()],
            });
        }
    }
    Ok(())
}

fn loss(fleet: &mut Fleet, host: &str, volume: &str) -> Option<String> {
    fleet.hosts.get(host)?;
    let volume = fleet.logical_volume(host, volume)?.clone();
    let name = original_name(&volume.name);
    let resource = fleet.resource(name)?;
    let replica = resource.on.get(host)?;
    let mut guests = fleet.guests.values();
    let guest = guests.find(|guest| guest.resources.iter().any(|it| it == name))?;
    if !volume.has_held_data || !is_whole(replica) || fleet.removed_disks.contains(name) {
        return None;
    }
    // The model has one replica for each host, which may be on a newer volume by now.
    if resource.is_in_file_of(host) && !resource.disks_on(host).contains(&volume.path()) {
        return None;
    }
    match newest_write_elsewhere(fleet, resource, host) {
        None => Some(format!("the last whole copy of {name} is to be removed")),
        Some(write) if write < last_write(replica) && !guest.may_start_on_old_data => {
            Some(format!("the newest copy of {name} is to be removed"))
        }
        Some(_) => None,
    }
}

/// In the whole copies on other hosts. One that is off may never come back.
fn newest_write_elsewhere(fleet: &Fleet, resource: &Resource, host: &str) -> Option<u64> {
    let has_volume = |other: &str| {
        let mut volumes = fleet.host(other).volumes.iter();
        volumes.any(|it| original_name(&it.name) == resource.name)
    };
    let others = resource.on.iter().filter(|(other, replica)| {
        *other != host && fleet.host(other).powered && is_whole(replica) && has_volume(other)
    });
    others.map(|(_, replica)| last_write(replica)).max()
}

pub fn is_whole(replica: &Replica) -> bool {
    let is_partial = |disk: &Disk| matches!(disk, Disk::Inconsistent | Disk::Diskless);
    !replica.blank && !replica.broken && !replica.disks.iter().any(is_partial)
}

fn original_name(volume: &str) -> &str {
    let end = volume.find("-left-").or(volume.find("-part-"));
    &volume[..end.unwrap_or(volume.len())]
}
