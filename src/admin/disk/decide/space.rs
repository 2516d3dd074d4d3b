//! Whether there is room for all volumes of a plan together. LVM tests each one alone, and lets a
//! thin volume outgrow its pool.

use crate::admin::engine::decide::job::{DiskStep, DiskTask};
use crate::admin::engine::decide::survey::{HostDisks, Survey};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::names::HostName;
use crate::core::report::size::Size;
use crate::core::storage::lvm::{LvmVolume, VolumeName};
use crate::msg;
use std::collections::BTreeMap;

pub(crate) fn check_space(tasks: &[DiskTask], survey: &Survey) -> Result<(), Note> {
    let mut needed: BTreeMap<(&HostName, &str), u64> = BTreeMap::new();
    for (host, step) in tasks {
        let disks = survey.host(host)?;
        let (name, more) = match step {
            DiskStep::CreateVolume(name, size) => (name, size.0),
            DiskStep::ExtendOntoZeros(name, size) => {
                let Some(volume) = disks.volume(name).filter(|it| !it.is_thin) else {
                    continue;
                };
                let held = disks.placeholder_of(name).map_or(0, |it| it.size.0);
                (name, (size.0 - volume.size.0).saturating_sub(held))
            }
            _ => continue,
        };
        *needed.entry((host, &name.group)).or_default() += more;
    }
    for ((host, group), bytes) in needed {
        let disks = survey.host(host)?;
        let free = disks.group(group)?.free;
        if free.0 < bytes {
            let what = msg!(
                "The volume group {} on {} has {} free, which is {} too little.",
                group,
                host,
                free,
                Size(bytes - free.0)
            );
            return Err(Note::new(what, what_takes_the_room(disks, group, tasks)));
        }
    }
    Ok(())
}

/// A growing writes all of the new part. A full pool fails the writes of every guest in it.
pub(super) fn check_pool(host: &HostDisks, volume: &LvmVolume, more: u64) -> Result<(), Note> {
    let name = volume.pool.as_ref().map(|pool| VolumeName {
        group: volume.name.group.clone(),
        name: pool.to_string(),
    });
    let pool = name.and_then(|name| host.volume(&name));
    let Some((pool, free)) = pool.and_then(|it| Some((it, it.free_in_pool?))) else {
        let what = msg!(
            "{} does not tell how much room the thin pool of {} has.",
            host.host,
            volume.name
        );
        let see = Advice::See(format!("lvs {}", volume.name.group));
        return Err(Note::new(what, [see.on(&host.host)]));
    };
    if free.0 > more {
        return Ok(());
    }
    Err(msg!(
        "The thin pool {} on {} has {} free, and DRBD would write {} into it. Extend the pool first.",
        pool.name,
        host.host,
        free,
        Size(more)
    )
    .into())
}

fn what_takes_the_room(host: &HostDisks, group: &str, tasks: &[DiskTask]) -> Vec<Advice> {
    let mut advice = Vec::new();
    for volume in host.volumes.iter().filter(|it| it.name.group == group) {
        let leaving_it = (
            host.host.clone(),
            DiskStep::LeaveBehind(volume.name.clone()),
        );
        if tasks.contains(&leaving_it) {
            advice.push(Advice::Do(msg!(
                "The old volume {} ({}) is kept beside the new one, unless you remove it first.",
                volume.name,
                volume.size
            )));
        } else if volume.free_in_pool.is_some() {
            advice.push(Advice::Do(msg!(
                "The thin pool {} does not count: only volumes outside a pool are made.",
                volume.name
            )));
        }
    }
    advice
}
