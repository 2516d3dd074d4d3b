//! What the snapshots of this host mean for a start and for `status`.

use crate::core::drbd::{Disk, Replica, ResourceConfig};
use crate::core::inventory::{HostProblem, ProblemKind};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::core::storage::lvm::LvmVolume;
use crate::core::stored::guest_snapshot::{
    FIRST_BLOCK, GuestSnapshot, advice_to_end_rollback, half_written, snapshot_in_mark,
};
use crate::core::stored::state_file::Moment;
use crate::host::observe::inspect::DrbdState;
use crate::host::observe::lvm_reports;
use crate::host::store::record;
use crate::msg;
use crate::system::{Look, System};
use std::io;
use std::path::Path;

const WARNING_PERCENT: u8 = 80;

/// A snapshot that is incomplete after so many seconds is no longer being made.
const MAKING_SECONDS: u64 = 120;

/// The snapshot whose rollback has left this device half-written.
pub(crate) fn mark_on(system: &dyn Look, device: &str) -> io::Result<Option<u32>> {
    let block = system.read_part(Path::new(device), 0, FIRST_BLOCK)?;
    Ok(snapshot_in_mark(&block))
}

/// The same for the disks of a replica. A Secondary can be read only below DRBD. What cannot be read
/// there is left to [`check_data_of_peers`].
pub(crate) fn mark_below(
    system: &dyn Look,
    replica: &Replica,
    configured: &ResourceConfig,
) -> Option<u32> {
    let has_data = |number: u32| {
        let mut volumes = replica.volumes.iter().filter(|it| it.number == number);
        volumes.any(|it| matches!(it.disk, Disk::UpToDate | Disk::Consistent | Disk::Outdated))
    };
    let mut volumes = configured.volumes.iter().filter(|it| has_data(it.number));
    volumes.find_map(|volume| mark_on(system, &volume.disk).ok()?)
}

/// Looks for the mark through DRBD, where [`mark_below`] could not see the data that the guest gets.
pub(crate) fn check_data_of_peers(
    system: &dyn System,
    replica: &Replica,
    configured: &ResourceConfig,
) -> Result<(), Message> {
    // A read that waits in the kernel cannot be ended.
    if replica.holds_back_io() {
        return Ok(());
    }
    for volume in &configured.volumes {
        if replica.is_up_to_date() && mark_on(system, &volume.disk).is_ok() {
            continue;
        }
        let device = format!("/dev/drbd{}", volume.minor);
        match mark_on(system, &device) {
            Ok(None) => {}
            Ok(Some(_)) => return Err(half_written(&replica.resource)),
            // No guest can use a device that is not there.
            Err(why) if why.kind() == io::ErrorKind::NotFound => {}
            Err(why) => return Err(msg!("{}: {}", device, why)),
        }
    }
    Ok(())
}

/// The half-written disks among those that have a snapshot here, each with the id in its mark.
pub(crate) fn half_written_disks(
    system: &dyn System,
    drbd: &DrbdState,
) -> Vec<(ResourceName, u32)> {
    let record = record::known(system);
    let mut found = Vec::new();
    for configured in &drbd.conf.resources {
        let name = &configured.resource;
        if record.snapshots.iter().any(|it| it.has_resource(name))
            && let Some(replica) = drbd.kernel_replica(name)
            && let Some(id) = mark_below(system, replica, configured)
        {
            found.push((name.clone(), id));
        }
    }
    found
}

pub(crate) fn problems(system: &dyn System, drbd: &DrbdState) -> Vec<HostProblem> {
    let record = record::known(system);
    let mut problems = Vec::new();
    if record.snapshots.is_empty() {
        return problems;
    }
    for (name, _) in half_written_disks(system, drbd) {
        let snapshot = record.snapshots.iter().find(|it| it.has_resource(&name));
        let advice = snapshot.map(|it| advice_to_end_rollback(&it.domu));
        let what = half_written(&name);
        problems.push(HostProblem::new(ProblemKind::HalfWritten, what, advice));
    }
    match lvm_reports::volumes(system) {
        Ok(volumes) => {
            let now = Moment::from(system.now());
            for snapshot in &record.snapshots {
                problems.extend(problem_of(snapshot, &volumes, now));
            }
        }
        Err(why) => {
            let what = msg!("cannot tell how full the snapshots are: {}", why);
            problems.push(HostProblem::new(ProblemKind::SnapshotFull, what, None));
        }
    }
    problems
}

fn problem_of(snapshot: &GuestSnapshot, volumes: &[LvmVolume], now: Moment) -> Option<HostProblem> {
    let (label, domu) = (&snapshot.label, &snapshot.domu);
    // Another host may have it whole.
    let useless = |what, condition| {
        let delete = OwnCommand::DeleteSnapshot(domu, &label.0).as_fix_if(condition);
        HostProblem::new(ProblemKind::SnapshotLost, what, Some(delete))
    };
    if !snapshot.is_complete {
        let what = msg!("the snapshot {} of {} was not completed", label, domu);
        let condition = msg!("the list of snapshots calls it incomplete");
        return (now.0 > snapshot.time.0 + MAKING_SECONDS).then(|| useless(what, condition));
    }
    let disks = snapshot.disks.iter();
    let own = Vec::from_iter(disks.filter_map(|it| snapshot.volume_among(volumes, it)));
    if own.is_empty() || own.iter().any(|it| !it.is_readable) {
        let what = msg!(
            "the snapshot {} of {} has overflowed or is gone here",
            label,
            domu
        );
        return Some(useless(what, msg!("it is no longer needed")));
    }
    let all = own.iter().filter_map(|it| it.snapshot_space(volumes));
    let fullest = all.max_by_key(|it| it.percent)?;
    let what = msg!(
        "the snapshot {} of {} will be lost when {} is full, which is at {}%",
        label,
        domu,
        fullest.volume,
        fullest.percent
    );
    (fullest.percent >= WARNING_PERCENT)
        .then(|| HostProblem::new(ProblemKind::SnapshotFull, what, Some(fullest.advice())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::testing::{configured, healthy};
    use crate::core::stored::guest_snapshot::half_written_mark;
    use crate::system::real::RealSystem;
    use std::fs;

    #[test]
    fn a_first_block_that_cannot_be_read_permits_no_start() {
        let root = tempfile::tempdir().unwrap();
        let system = RealSystem::new(Some(root.path().to_path_buf()));
        let (replica, configured) = (healthy("web", "b"), configured("web", &["b"]));
        let check = || check_data_of_peers(&system, &replica, &configured);
        let device = format!("dev/drbd{}", configured.volumes[0].minor);
        let device = root.path().join(device);

        fs::create_dir_all(&device).unwrap();
        assert!(check().is_err());
        fs::remove_dir(&device).unwrap();
        fs::write(&device, half_written_mark(1)).unwrap();
        assert_eq!(check(), Err(half_written(&replica.resource)));
        fs::write(&device, [0; FIRST_BLOCK]).unwrap();
        assert_eq!(check(), Ok(()));
    }
}
