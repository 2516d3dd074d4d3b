//! Tells whether a host that was installed anew still has volumes of its replicas.

use super::image::read_superblock;
use super::lvm;
use crate::core::storage::lvm::LvmVolume;
use crate::host::act::services::exists;
use crate::host::observe::block_layers::sectors_of;
use crate::system::System;

/// `paths` are the backing devices of those replicas on the other hosts. Here they may have other
/// names, so any unused logical volume with DRBD's metadata counts too.
pub(crate) fn may_have_kept_volumes(system: &dyn System, paths: &[&str]) -> bool {
    if paths.iter().any(|path| sectors_of(system, path).is_some()) {
        return true;
    }
    match lvm::volumes(system) {
        Ok(volumes) => volumes.iter().any(|it| may_be_unused_replica(system, it)),
        Err(_) => exists(system, "/sbin/lvs"),
    }
}

/// A volume that is not active cannot be read, and so may be one.
fn may_be_unused_replica(system: &dyn System, volume: &LvmVolume) -> bool {
    if volume.is_open || volume.free_in_pool.is_some() || volume.abandoning_job().is_some() {
        return false;
    }
    let superblock = read_superblock(system, &volume.name.path(), volume.size);
    !matches!(superblock, Ok(None))
}
