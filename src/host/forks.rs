//! Notes the [`DataFork`]s of this host. DRBD shows one only until it connects, which at a boot may
//! be before anything else runs. So they are noted while the guest still runs, too.

use crate::core::drbd::{Replica, ResourceConfig};
use crate::core::stored::dead_host::BitmapUuids;
use crate::core::stored::notes::{AbandonedData, DataFork};
use crate::core::words::names::{DomuName, ResourceName};
use crate::drbd::get_gi;
use crate::host::observe::inspect::HostState;
use crate::host::store::domu_notes;
use crate::system::System;

/// With a quorum, DRBD ends a split brain by itself. With a third disk, the UUIDs do not tell which
/// host has begun a generation.
pub(super) fn may_fork_unnoticed(file: &ResourceConfig) -> bool {
    file.quorum && !file.has_three_disks()
}

/// Notes the forks of the guests that run here. One that has reached the peer while its guest ran on
/// is the current data, and is dropped.
pub(crate) fn note_of_running_domus(system: &dyn System, host_state: &HostState) {
    let drbd = &host_state.drbd;
    if !drbd.conf.resources.iter().any(may_fork_unnoticed) {
        return;
    }
    let configs = host_state.all_configs(system).iter();
    for config in configs.filter(|it| host_state.has_domain(&it.domu)) {
        for name in &config.resources {
            if drbd.kernel_replica(name).is_some_and(Replica::is_connected) {
                domu_notes::set_fork(system, &config.domu, name, None);
            } else {
                note(system, host_state, &config.domu, name);
            }
        }
    }
}

/// Notes the fork of one disk, if it is ahead of an absent peer.
pub(super) fn note(
    system: &dyn System,
    host_state: &HostState,
    domu: &DomuName,
    name: &ResourceName,
) {
    let Some(fork) = inspect(system, host_state, name) else {
        return;
    };
    // After a failover here, it is the data that the operator has chosen.
    let is_chosen = domu_notes::known(system, domu)
        .abandoned
        .iter()
        .any(|it| it.uuids == fork.common.uuids && !it.host.same_host(&host_state.host));
    if !is_chosen {
        domu_notes::set_fork(system, domu, name, Some(fork));
    }
}

fn inspect(system: &dyn System, host_state: &HostState, name: &ResourceName) -> Option<DataFork> {
    let drbd = &host_state.drbd;
    let file = drbd
        .configured_resource(name)
        .filter(|it| may_fork_unnoticed(it))?;
    let peer = drbd.absent_links(name).first()?.peer?;
    let volumes = get_gi::uuids(system, file, peer).ok()?;
    Some(DataFork {
        common: AbandonedData {
            resource: name.clone(),
            host: host_state.host.clone(),
            uuids: BitmapUuids::if_ahead_of_peer(&volumes)?,
        },
        current: BitmapUuids::of_current(&volumes),
    })
}
