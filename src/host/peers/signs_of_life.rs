//! Ends the declaration that a host is dead, when the host has shown that it is not.
//!
//! Only [`record`] does that. Whoever hears from a host tells it. What DRBD has seen reaches it
//! through [`declarations_in_force`].

use super::PeerState;
use crate::core::report::names::HostName;
use crate::core::stored::dead_host::DeadHost;
use crate::host::observe::inspect::DrbdState;
use crate::host::store::record::LOCK_WAIT;
use crate::host::store::{dead_hosts, last_probes, remembered_fleet};
use crate::peer::ssh::SshFailure;
use crate::peer::{PeerError, PeerFault, RemoteHost};
use crate::system::System;
use std::time::Duration;

/// Saves that a host no longer counts as dead here, and tells a running `failover ALL` that it has
/// responded. `sign` says how it did, for the log.
pub(crate) fn record(system: &dyn System, host: &HostName, sign: &str) {
    record_within(system, LOCK_WAIT, host, sign);
}

fn record_within(system: &dyn System, lock_wait: Duration, host: &HostName, sign: &str) {
    last_probes::record_response(system, host);
    system.log_error(dead_hosts::remove_within(system, lock_wait, host, sign).map(drop));
}

/// Records the outcome of any request if it shows life, and returns whether it does.
pub(crate) fn record_if_responded<T>(
    system: &dyn System,
    lock_wait: Duration,
    host: &HostName,
    answer: &Result<T, PeerError>,
) -> bool {
    let Some(sign) = sign_in(system, host, answer) else {
        return false;
    };
    record_within(system, lock_wait, host, sign);
    true
}

/// How the outcome of a request shows that the host is up, if it does.
pub(super) fn sign_in<T>(
    system: &dyn System,
    host: &HostName,
    answer: &Result<T, PeerError>,
) -> Option<&'static str> {
    match answer {
        Err(error) if may_only_have_new_key(system, host, error) => Some("it responds"),
        _ => PeerState::of(answer).sign_of_life(),
    }
}

/// Whether a response with another host key may come from the host itself. Only for a host that was
/// called dead is it taken for that of a new machine.
fn may_only_have_new_key(system: &dyn System, host: &HostName, error: &PeerError) -> bool {
    error.fault == PeerFault::Unreachable(SshFailure::HostKeyChanged)
        && !dead_hosts::is_declared(system, host)
        && !remembered_fleet::read(system).is_called_dead(host)
}

/// The declarations that still hold, for a decision that relies on them. Those about hosts that
/// DRBD has had contact with since are ended.
pub(crate) fn declarations_in_force(system: &dyn System, drbd: &DrbdState) -> Vec<DeadHost> {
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
