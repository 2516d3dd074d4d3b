//! Marks the data of this host as outdated, because a Primary continues without it.
//!
//! When DRBD on that host, the *asker*, loses its connection to this one, its `fence-peer` handler
//! sends this request. The answer is the state of the data here.

use crate::core::drbd::links::is_connected_to_partner;
use crate::core::fencing::{DataState, data_state};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::drbd;
use crate::host::observe::{cluster_drbd, hostname};
use crate::msg;
use crate::system::System;
use crate::system::poll::Poll;
use std::time::Duration;

/// How long to wait until DRBD here notices the lost connection. That may be later than on the
/// peer.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// Marks the data as outdated once DRBD here has lost its connection to `asker`, and returns its
/// state afterwards. Only data that is [`DataState::Good`] is marked.
///
/// If `Good` is returned, the wait has ended before the data was seen to be outdated.
pub(crate) fn outdate(
    system: &dyn System,
    resource: &ResourceName,
    asker: &HostName,
) -> Result<DataState, Message> {
    let this_host = hostname::host(system)?;
    let pause = Duration::from_secs(1);
    let poll = Poll::new(system, DISCONNECT_TIMEOUT - pause, pause).interruptible(None);
    loop {
        let drbd_here = cluster_drbd::read(system, &this_host);
        let file = drbd_here.configured_resource(resource);
        let file = file.ok_or_else(|| msg!("no resource {} in drbd.conf here", resource))?;
        // Only a host of the resource may ask. A peer without a name in drbd.conf may be any host.
        let has_unnamed_peer = file.peers.iter().any(|peer| peer.hosts.is_empty());
        if !has_unnamed_peer && !file.has_host(asker) {
            return Err(msg!("{} has no disk of DRBD {}", asker, resource));
        }
        let replica = drbd_here.kernel_replica(resource);
        let replica = replica.ok_or_else(|| msg!("DRBD {} is down", resource))?;
        let state = data_state(replica, Some(file), asker);
        if state != DataState::Good {
            return Ok(state);
        }
        if !is_connected_to_partner(replica, file, asker) {
            drbd::outdate(system, drbd_here.major_version, &[file])?;
            system.log(&format!("{resource}: outdated, {asker} goes on alone"));
        }
        // The next pass reads the result, or waits for DRBD to notice the lost connection.
        if !poll.pause() {
            return Ok(state);
        }
    }
}
