//! Ends the declaration that a host is dead, when the host has shown that it is not.

use crate::core::dead_host::DeadHost;
use crate::core::names::HostName;
use crate::host::observe::inspect::DrbdState;
use crate::host::store::{dead_hosts, last_probes};
use crate::peer::RemoteHost;
use crate::system::System;

/// Saves that a host no longer counts as dead here, and tells a running `failover ALL` that it has
/// responded. `sign` says how it did, for the log.
pub(crate) fn record(system: &dyn System, host: &HostName, sign: &str) {
    last_probes::note_response(system, host);
    if let Err(why) = dead_hosts::remove(system, host, sign) {
        system.log(&why.english());
    }
}

/// Ends the declaration about each host that DRBD has had contact with since it was declared dead.
/// Returns the declarations that still hold.
pub(crate) fn end_declarations_by_drbd(system: &dyn System, drbd: &DrbdState) -> Vec<DeadHost> {
    let mut silent = Vec::new();
    for dead in dead_hosts::read(system) {
        match drbd.sign_of_life(system, &dead) {
            Some(sign) => record(system, &dead.host, &sign),
            None => silent.push(dead),
        }
    }
    silent
}

/// Tells `declaring_host`, on which `alive` is declared dead, that `alive` has responded. Starts on
/// this host rely on a peer's declaration too, so it has to end there. Returns whether it has.
pub(crate) fn report_to_peer(
    system: &dyn System,
    us: &HostName,
    declaring_host: &HostName,
    alive: &HostName,
) -> bool {
    let notified = RemoteHost::new(system, us, declaring_host).end_dead_declaration(alive);
    notified
        .inspect_err(|error| system.log(&error.reason()))
        .is_ok()
}
