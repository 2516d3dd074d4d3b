//! Prepares the other replicas for a demotion. DRBD 9 forgets the writes that a connected one has
//! missed when no Primary is left.

use crate::core::drbd::{DrbdVersion, Replica, ResourceConfig};
use crate::core::report::message::Message;
use crate::core::view::DomuView;
use crate::drbd::{PeerConnection, loaded_version};
use crate::host::act::connections::joined_sides::peers_to_resync;
use crate::host::observe::hostname;
use crate::host::observe::inspect::drbd_state;
use crate::system::System;

/// To be called before these replicas become Secondary. It runs no program if all is in order.
pub(crate) fn before_demotion<'a>(
    system: &dyn System,
    replicas: impl IntoIterator<Item = (&'a Replica, &'a ResourceConfig)>,
) {
    for (replica, configured) in replicas {
        for peer in peers_to_resync(system, replica, configured) {
            let (name, host) = (&replica.resource, &peer.name);
            system.log(&format!(
                "{name}: resyncing the writes that {host} has missed"
            ));
            let resync = PeerConnection { configured, peer }.resync(system);
            system.log_error(resync.map_err(Message::from));
        }
    }
}

/// The same before a guest ends. With `auto-promote`, DRBD then demotes its disks by itself.
pub(crate) fn before_end_of_guest(system: &dyn System, here: &DomuView) {
    let replicas = here.replicas.iter();
    before_demotion(system, replicas.map(|it| (&it.replica, &it.configured)));
}

/// The same for all resources of this host.
pub(crate) fn before_end_of_host(system: &dyn System) {
    if loaded_version(system) == Some(DrbdVersion::V9)
        && let Ok(us) = hostname::host(system)
    {
        let here = drbd_state(system, &us);
        let configured = here.conf.resources.iter();
        let replicas = configured.filter_map(|it| Some((here.kernel_replica(&it.resource)?, it)));
        before_demotion(system, replicas);
    }
}
