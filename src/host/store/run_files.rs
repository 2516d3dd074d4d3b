//! The peers of the boot record, under the name by which `disk` reads them.

use crate::core::stored::watched_peers::WatchedPeer;
use crate::host::store::boot_record;
use crate::system::System;

pub(crate) struct WatchedPeers;

pub(crate) const WATCHED_PEERS: WatchedPeers = WatchedPeers;

impl WatchedPeers {
    pub(crate) fn known_entries(&self, system: &dyn System) -> Vec<WatchedPeer> {
        boot_record::read(system).watched_peers.clone()
    }
}
