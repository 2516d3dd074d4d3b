//! Tells whether a host that was installed anew still has volumes of its replicas.

use super::lvm;
use crate::core::storage::lvm::{DRBD_MAGICS, LvmVolume};
use crate::host::act::services::exists;
use crate::host::observe::block_layers::sectors_of;
use crate::system::System;
use std::path::Path;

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
    // The superblock is in the last whole 4 KiB. Its magic number follows the flags at byte 56.
    let offset = (volume.size.0 / 4096).saturating_sub(1) * 4096 + 56;
    let Ok(bytes) = system.read_part(Path::new(&volume.name.path()), offset, 8) else {
        return true;
    };
    let is_there = |magic: &u32| bytes.ends_with(&magic.to_be_bytes());
    DRBD_MAGICS.iter().any(is_there)
}
