//! Tells whether a host that was installed anew still has volumes of its replicas.

use super::image::read_superblock;
use super::lvm;
use crate::core::report::size::Size;
use crate::core::storage::lvm::LvmVolume;
use crate::host::observe::block_layers::sectors_of;
use crate::system::System;

/// The data generations at `paths`, the backing devices of those replicas on the other hosts. `None`
/// if nothing was kept. The volumes may have other names here, so any unused one with DRBD's
/// metadata counts as kept too.
pub(crate) fn kept_generations(system: &dyn System, paths: &[&str]) -> Option<Vec<u64>> {
    let (mut generations, mut is_kept) = (Vec::new(), false);
    for path in paths {
        if let Some(sectors) = sectors_of(system, path) {
            is_kept = true;
            let superblock = read_superblock(system, path, Size(sectors * 512));
            generations.extend(superblock.ok().flatten().map(|it| it.generation));
        }
    }
    is_kept |= match lvm::volumes(system) {
        Ok(volumes) => volumes.iter().any(|it| may_be_unused_replica(system, it)),
        Err(_) => system.exists("/sbin/lvs"),
    };
    is_kept.then_some(generations)
}

/// A volume that is not active cannot be read, and so may be one.
fn may_be_unused_replica(system: &dyn System, volume: &LvmVolume) -> bool {
    if volume.is_open || volume.free_in_pool.is_some() || volume.abandoning_job().is_some() {
        return false;
    }
    let superblock = read_superblock(system, &volume.name.path(), volume.size);
    !matches!(superblock, Ok(None))
}
