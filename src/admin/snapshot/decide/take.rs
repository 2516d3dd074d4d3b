//! Plans a new snapshot, in this order:
//!
//! 1. The domU's writable DRBD resources are found, and the label is chosen.
//! 2. For each resource, the replicas with current data get a volume. The others are left out.
//! 3. The writes are to be held on the Primary, or on every current replica if there is no Primary.
//! 4. All new volumes together have to fit into their volume groups.

use super::{check_have_no_job, present_config, runs, written_resources};
use crate::admin::disk::decide::space::check_space;
use crate::admin::engine::decide::guest::text_of;
use crate::admin::engine::decide::job::DiskStep;
use crate::admin::engine::decide::refusal::{refusal, unreachable};
use crate::admin::engine::decide::snapshots::{NewVolume, of_domu};
use crate::admin::engine::decide::survey::{HostDisks, Survey, not_on_lvm};
use crate::core::drbd::ResourceConfig;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::CommandResult;
use crate::core::report::names::{DomuName, HostName, ResourceName, unique};
use crate::core::report::size::{MIB, Size};
use crate::core::storage::lvm::{LvmVolume, VolumeName};
use crate::core::stored::guest_snapshot::{
    GuestSnapshot, HeldReplica, Label, SnapshotDisk, advice_to_end_rollback, half_written,
};
use crate::core::stored::state_file::Moment;
use crate::msg;
use std::collections::BTreeMap;

pub(crate) struct SnapshotWish<'a> {
    pub domu: &'a DomuName,
    pub label: Option<&'a Label>,
    /// The room for later changes to each disk on plain LVM, if the operator has named it.
    pub room: Option<Size>,
    pub id: u32,
    pub time: Moment,
}

pub(crate) struct SnapshotPlan {
    pub snapshot: GuestSnapshot,
    pub volumes: BTreeMap<HostName, Vec<NewVolume>>,
    /// The replicas whose writes each host holds while the volumes are made.
    pub holds: BTreeMap<HostName, Vec<HeldReplica>>,
    /// The replicas that are not current, and so get no snapshot.
    pub left_out: Vec<(HostName, ResourceName)>,
    /// A writable disk outside DRBD.
    pub local_disk: Option<String>,
}

impl SnapshotPlan {
    /// After this time, the held writes go on by themselves. It grows with the number of disks,
    /// because LVM makes the volumes of one host one after the other.
    pub(crate) fn hold_seconds(&self) -> u64 {
        12 + 3 * self.snapshot.disks.len() as u64
    }
}

pub(crate) fn plan(wish: &SnapshotWish<'_>, survey: &Survey) -> CommandResult<SnapshotPlan> {
    let (keeper, config) = present_config(survey, wish.domu).map_err(refusal)?;
    let resources = checked_resources(wish.domu, keeper, survey).map_err(refusal)?;
    let snapshot = GuestSnapshot {
        id: wish.id,
        domu: wish.domu.clone(),
        label: free_label(wish, survey).map_err(refusal)?,
        time: wish.time,
        config: text_of(config),
        disks: Vec::new(),
        origins: Vec::new(),
        is_complete: false,
    };
    let mut plan = SnapshotPlan {
        snapshot,
        volumes: BTreeMap::new(),
        holds: BTreeMap::new(),
        left_out: Vec::new(),
        local_disk: config.local_disk.clone(),
    };
    for configured in resources {
        let hosts = hosts_with_disks(survey, keeper, configured).map_err(unreachable)?;
        let name = &configured.resource;
        add_resource(&mut plan, wish, name, &hosts).map_err(refusal)?;
        // A Primary without its domU may be in the middle of a restore.
        if let Some(host) = hosts
            .iter()
            .find(|it| it.is_primary(name) && !runs(it, wish.domu))
        {
            let see = OwnCommand::StatusOfFleet.as_see();
            return Err(refusal(Note::new(host.state_as_obstacle(name).what, [see])));
        }
        let absent = peers_with_disks(configured).filter(|it| survey.find(it).is_none());
        let absent = absent.map(|host| (host, configured.resource.clone()));
        plan.left_out.extend(absent);
    }
    check_room(&plan, survey).map_err(refusal)?;
    Ok(plan)
}

/// The resources to which a domU writes, as the host of its config has them.
fn checked_resources<'a>(
    domu: &DomuName,
    keeper: &'a HostDisks,
    survey: &Survey,
) -> Result<Vec<&'a ResourceConfig>, Note> {
    for summary in keeper.configs_of(domu) {
        if let Some(shared) = summary.shared_resources.first() {
            let what = msg!(
                "{} is on the shared resource {}. A snapshot needs resources of its own.",
                domu,
                shared
            );
            return Err(what.into());
        }
    }
    // A domU that is away may have been started from another config.
    let runner = survey.hosts.iter().filter(|host| runs(host, domu));
    let hosts = [keeper].into_iter().chain(runner);
    let names = unique(hosts.flat_map(|host| written_resources(host, domu)));
    if names.is_empty() {
        return Err(msg!("{} writes to no DRBD resource.", domu).into());
    }
    check_have_no_job(&names, survey)?;
    let mut resources = Vec::new();
    for name in names {
        let configured = keeper.config_of(&name);
        let configured = configured.ok_or_else(|| msg!("DRBD {} is not in drbd.conf", name))?;
        resources.push(configured);
    }
    Ok(resources)
}

/// The label that the operator wants, or the next of `snap1`, `snap2` and so on. An incomplete or
/// deleted snapshot is cleared away first, so its label counts as free.
fn free_label(wish: &SnapshotWish<'_>, survey: &Survey) -> Result<Label, Note> {
    let found = of_domu(survey, wish.domu);
    let mut taken = found.iter().filter(|it| it.is_valid());
    let Some(label) = wish.label else {
        let labels = taken.map(|it| &it.saved.label.0);
        let numbers = labels.filter_map(|it| it.strip_prefix("snap")?.parse::<u32>().ok());
        let next = u64::from(numbers.max().unwrap_or(0)) + 1;
        return Ok(Label(format!("snap{next}")));
    };
    match taken.find(|it| it.saved.label == *label) {
        None => Ok(label.clone()),
        Some(other) => Err(Note::new(
            msg!("{} has a snapshot {} already.", wish.domu, label),
            [other.advice_to_delete()],
        )),
    }
}

fn peers_with_disks(configured: &ResourceConfig) -> impl Iterator<Item = HostName> {
    let peers = configured.peers.iter().filter(|peer| !peer.diskless);
    peers.filter_map(|peer| peer.hosts.first()?.parse().ok())
}

/// The hosts of a resource that answer. A silent host is a reason to refuse, because it may have
/// newer data, unless it counts as dead or a Primary is going on without it.
fn hosts_with_disks<'a>(
    survey: &'a Survey,
    keeper: &HostDisks,
    configured: &ResourceConfig,
) -> Result<Vec<&'a HostDisks>, Note> {
    let name = &configured.resource;
    let mut hosts = Vec::from_iter(&survey.hosts);
    hosts.retain(|it| it.host == keeper.host || configured.may_have_host(&it.host));
    hosts.retain(|it| it.config_of(name).is_some());
    let primary = hosts.iter().find(|it| it.is_primary(name));
    for peer in peers_with_disks(configured) {
        let is_left_behind = primary.is_some_and(|it| !has_in_sync(it, name, &peer));
        if !is_left_behind {
            survey.check_answers_or_is_dead(&peer)?;
        }
    }
    Ok(hosts)
}

/// Whether the peer is known to have all blocks of this host.
fn has_in_sync(host: &HostDisks, name: &ResourceName, peer: &HostName) -> bool {
    let links = host.links(name);
    let to_peer = links.iter().filter(|link| link.may_lead_to(peer));
    let mut peers = to_peer.filter_map(|link| link.peer);
    peers.any(|it| it.is_in_sync() && it.differing_kib() == 0)
}

/// The replicas that have the same, current data.
fn current_replicas<'a>(
    name: &ResourceName,
    hosts: &[&'a HostDisks],
) -> Result<Vec<&'a HostDisks>, Note> {
    let mut current = hosts.to_vec();
    current.retain(|host| host.is_up_to_date(name));
    let is_verify_owed = hosts.iter().any(|it| it.owed_verifies.contains(name));
    let is_like = |leader: &HostDisks, other: &HostDisks| {
        leader.host == other.host || (has_in_sync(leader, name, &other.host) && !is_verify_owed)
    };
    if let Some(primary) = hosts.iter().find(|it| it.is_primary(name)) {
        if primary.running_replica(name)?.peer_is_primary() {
            return Err(primary.state_as_obstacle(name));
        }
        // Only protocol C tells the Primary when a write is on the other disk.
        let is_synchronous = |other: &HostDisks| {
            let peer = primary
                .config_of(name)
                .and_then(|it| it.peer_on(&other.host));
            peer.is_none_or(|it| it.protocol.is_none())
        };
        current.retain(|other| is_like(primary, other) && is_synchronous(other));
    } else if let Some(other) = current.iter().find(|it| !is_like(current[0], it)) {
        return Err(other.state_as_obstacle(name));
    }
    match hosts.first() {
        Some(host) if current.is_empty() => Err(host.state_as_obstacle(name)),
        _ => Ok(current),
    }
}

/// Adds the volumes and the holds of one resource to the plan.
fn add_resource(
    plan: &mut SnapshotPlan,
    wish: &SnapshotWish<'_>,
    name: &ResourceName,
    hosts: &[&HostDisks],
) -> Result<(), Note> {
    let current = current_replicas(name, hosts)?;
    let has_primary = hosts.iter().any(|it| it.is_primary(name));
    for host in hosts {
        let Some(configured) = host.config_of(name) else {
            continue;
        };
        let is_current = current.iter().any(|it| it.host == host.host);
        if is_current {
            add_volumes(plan, wish, host, configured)?;
        } else if !configured.has_no_disk_at_all() {
            plan.left_out.push((host.host.clone(), name.clone()));
        }
        // A domU that is down could be started on any of its hosts meanwhile.
        if host.is_primary(name) || (is_current && !has_primary) {
            let replica = host.running_replica(name)?;
            let held = HeldReplica {
                resource: name.clone(),
                minor: configured.volumes[0].minor,
                role: replica.role.clone(),
                is_up_to_date: replica.is_up_to_date(),
                peers_in_sync: replica.peers_in_sync().count(),
            };
            plan.holds.entry(host.host.clone()).or_default().push(held);
        }
    }
    Ok(())
}

fn add_volumes(
    plan: &mut SnapshotPlan,
    wish: &SnapshotWish<'_>,
    host: &HostDisks,
    configured: &ResourceConfig,
) -> Result<(), Note> {
    let name = &configured.resource;
    if host.half_written.iter().any(|(it, _)| it == name) {
        let advice = advice_to_end_rollback(wish.domu);
        return Err(Note::new(half_written(name), [advice]));
    }
    for volume in &configured.volumes {
        let origin = host.volume_at(&volume.disk);
        let origin = origin.ok_or_else(|| not_on_lvm(volume, &host.host))?;
        let size = host.device_sizes.get(&volume.minor);
        let disk = SnapshotDisk {
            resource: name.clone(),
            volume: volume.number,
            size: *size.ok_or_else(|| host.state_as_obstacle(name))?,
        };
        let new = NewVolume {
            name: VolumeName {
                group: origin.name.group.clone(),
                name: plan.snapshot.volume_name(&disk),
            },
            origin: origin.name.clone(),
            room: (!origin.is_thin).then(|| room_for(origin, wish.room)),
        };
        plan.volumes.entry(host.host.clone()).or_default().push(new);
        plan.snapshot.origins.extend(origin.uuid.clone());
        if !plan.snapshot.disks.contains(&disk) {
            plan.snapshot.disks.push(disk);
        }
    }
    Ok(())
}

/// The size of a snapshot on plain LVM. By default it is a fifth of the volume, and at least 1 GiB.
/// It is never more than all blocks and their index need, which takes 16 bytes for each 4 KiB.
fn room_for(origin: &LvmVolume, wanted: Option<Size>) -> Size {
    let size = origin.size.0;
    let wanted = wanted.map_or((size / 5).max(1024 * MIB), |it| it.0);
    Size(
        wanted
            .min(size + size / 255 + MIB)
            .next_multiple_of(4 * MIB),
    )
}

fn check_room(plan: &SnapshotPlan, survey: &Survey) -> Result<(), Note> {
    let mut tasks = Vec::new();
    for (host, volumes) in &plan.volumes {
        for volume in volumes {
            let step = |room| DiskStep::CreateVolume(volume.name.clone(), room);
            tasks.extend(volume.room.map(|room| (host.clone(), step(room))));
        }
    }
    check_space(&tasks, survey).map_err(|mut why| {
        let advice = msg!("With --size, the snapshot takes less room.");
        why.advice.push(Advice::Do(advice));
        why
    })
}
