//! Finds out whether a host that does not answer can be reached, from here or from a witness. That
//! matters before it is treated as dead: a cut link looks like a dead peer from both sides, and
//! only a third host can tell the difference.
//!
//! [`reachability`] tries the hosts from here. [`ask_witnesses`] has other hosts do the same.

use super::{MAX_PARALLEL_HOSTS, remotes, signs_of_life};
use crate::core::fleet::model::ProbeResult;
use crate::core::inventory::{ANSWERS_PING, Reachability};
use crate::core::report::names::HostName;
use crate::host::observe::inspect;
use crate::host::store::record::LOCK_WAIT;
use crate::peer::other_addresses::OtherAddressProbes;
use crate::peer::ssh::SshFailure;
use crate::peer::{PeerError, PeerFault, Pong, RemoteHost, printable, retry};
use crate::system::{CallError, Output, System};

/// Pings a host that may be dead. Any response is recorded as a sign of life.
pub(crate) fn ping(system: &dyn System, us: &HostName, host: &HostName) -> Result<Pong, PeerError> {
    let answer = RemoteHost::new(system, us, host).ping();
    signs_of_life::record_if_responded(system, LOCK_WAIT, host, &answer);
    answer
}

/// Pings these hosts at the same time. It records nothing. A ping that sshd turns away is not
/// repeated: that too shows that the host is up.
pub(super) fn ping_all(
    system: &dyn System,
    us: &HostName,
    hosts: &[HostName],
) -> Vec<Result<Pong, PeerError>> {
    let peers = remotes(system, us, hosts);
    let calls: Vec<_> = peers.iter().map(RemoteHost::ping_call).collect();
    let answers = peers.iter().zip(system.run_all(&calls, MAX_PARALLEL_HOSTS));
    Vec::from_iter(answers.map(|(peer, output)| peer.parse_pong(output)))
}

/// Whether this host can reach each of these hosts. A host is alive if DRBD is connected to it, if
/// it responds to a ping over ssh, or if it responds at another of its addresses.
///
/// For a host that is alive, this also records a sign of life, so it no longer counts as dead here.
pub(crate) fn reachability(
    system: &dyn System,
    us: &HostName,
    hosts: &[HostName],
) -> Vec<(HostName, Reachability)> {
    let drbd = inspect::drbd_state(system, us);
    // The other addresses are tried in the background while the pings run. That is not needed for a
    // host to which DRBD is connected.
    let start_probes = |host: &HostName| match drbd.resource_connected_to(host) {
        Some(_) => OtherAddressProbes::default(),
        None => OtherAddressProbes::start(system, host, &drbd.conf.addresses),
    };
    let address_probes: Vec<_> = hosts.iter().map(start_probes).collect();
    let pongs = ping_all(system, us, hosts);
    let mut probed = Vec::new();
    for ((host, pong), address_probes) in hosts.iter().zip(pongs).zip(address_probes) {
        let has_answered = pong.as_ref().is_ok_and(|pong| pong.host == *host);
        let result = match drbd.resource_connected_to(host) {
            Some(name) if !has_answered => {
                Reachability::Alive(format!("{name} is connected to it"))
            }
            _ => reachability_from_ping(system, host, pong, address_probes),
        };
        // If DRBD cannot be read, it may be connected to the host, so silence proves nothing.
        let result = if result == Reachability::Silent && !drbd.read_errors.is_empty() {
            Reachability::Unknown(drbd.read_errors.join("; "))
        } else {
            result
        };
        if matches!(result, Reachability::Alive(_)) {
            signs_of_life::record(system, host, "it responds");
        }
        probed.push((host.clone(), result));
    }
    probed
}

/// Asks each witness whether it can reach the `silent` hosts.
pub(crate) fn ask_witnesses(
    system: &dyn System,
    us: &HostName,
    witnesses: &[&HostName],
    silent: &[HostName],
) -> Vec<ProbeResult> {
    let witnesses = remotes(system, us, witnesses.iter().copied());
    let calls = Vec::from_iter(witnesses.iter().map(|it| it.probe_call(silent)));
    // What a witness has to say is needed, so it is asked again if its sshd turns the request away.
    let outputs = retry::run_all(system, &calls, MAX_PARALLEL_HOSTS);
    let mut probe_results = Vec::new();
    for (witness, output) in witnesses.iter().zip(outputs) {
        probe_results.extend(read_witness(witness, output, silent));
    }
    probe_results
}

/// What a witness says of each of the `silent` hosts, by the output of its probe call.
pub(super) fn read_witness(
    witness: &RemoteHost<'_>,
    output: Result<Output, CallError>,
    silent: &[HostName],
) -> Vec<ProbeResult> {
    let mut probe_results = Vec::new();
    let probed = witness.parse_probe_results(output);
    for host in silent {
        let reachability = match &probed {
            Ok(probed) => match probed.iter().find(|(about, _)| about == host) {
                Some((_, reachability)) => reachability.clone(),
                None => Reachability::Unknown(format!("{} does not say", witness.host)),
            },
            Err(error) => Reachability::Unknown(printable(&error.reason())),
        };
        probe_results.push(ProbeResult {
            witness: witness.host.clone(),
            host: host.clone(),
            reachability,
        });
    }
    probe_results
}

/// Whether a host is up, judged by its answer to a ping over ssh, and by the attempts to connect to
/// its addresses in drbd.conf.
fn reachability_from_ping(
    system: &dyn System,
    host: &HostName,
    answer: Result<Pong, PeerError>,
    address_probes: OtherAddressProbes<'_>,
) -> Reachability {
    if answer.as_ref().is_err_and(PeerError::is_silence)
        && let Some(address) = address_probes.responding_address(system)
    {
        return Reachability::Alive(format!("it responds at {address}"));
    }
    let has_responded = signs_of_life::sign_in(system, host, &answer).is_some();
    match answer {
        Ok(pong) if pong.host == *host => Reachability::Alive(ANSWERS_PING.to_string()),
        Ok(pong) => Reachability::Unknown(format!("it answers that it is {}", pong.host)),
        Err(error) if has_responded => Reachability::Alive(error.reason()),
        Err(error) => match error.fault {
            PeerFault::Unreachable(SshFailure::NoSuchHost) => Reachability::Unresolvable,
            PeerFault::Unreachable(SshFailure::Unreachable) => Reachability::Silent,
            _ => Reachability::Unknown(error.reason()),
        },
    }
}
