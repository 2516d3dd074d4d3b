//! Collects the facts from which [`crate::core::login`] tells why a login has failed.
//!
//! That takes further logins, so only `setup` and `ping` do it.

use crate::core::login::sshd::SshdSettings;
use crate::core::login::trace::{KeyVerdict, connected_address};
use crate::core::login::{self, KnownPorts, LoginFacts, USUAL_PORT};
use crate::core::report::advice::Note;
use crate::core::report::names::HostName;
use crate::peer::other_addresses::ROOT_CONFIGS;
use crate::peer::ssh::{self, SshFailure};
use crate::peer::{PeerError, PeerFault, RemoteHost, addresses};
use crate::system::{Call, System};
use std::net::IpAddr;
use std::path::Path;

const SSHD_CONFIG: &str = "/etc/ssh/sshd_config";

/// What this host can find out by itself after a peer has denied the key.
pub(crate) fn facts(remote: &RemoteHost<'_>) -> LoginFacts {
    let trace = trace_of_ping(remote, &[]);
    let mut facts = LoginFacts {
        verdict: KeyVerdict::from_trace(&trace),
        sshd_here: sshd_here(remote.system),
        ..LoginFacts::default()
    };
    let Some(address) = connected_address(&trace) else {
        return facts;
    };
    // The addresses of this host from which the peer may see the login come.
    let sources = addresses::source_addresses(remote.system, &remote.host).unwrap_or_default();
    let (same_family, other_family): (Vec<IpAddr>, Vec<IpAddr>) = sources
        .into_iter()
        .partition(|source| source.is_ipv4() == address.is_ipv4());
    // With several addresses of that family, it is unknown which one ssh has used.
    if let [only] = same_family[..] {
        facts.source_address = Some(only);
    }
    // If the peer does not know the key, try the other family, IPv4 or IPv6. It may accept the key
    // only from this host's address in that one.
    if facts.verdict == KeyVerdict::Unknown && !other_family.is_empty() {
        let family = if address.is_ipv4() { "-6" } else { "-4" };
        let verdict = KeyVerdict::from_trace(&trace_of_ping(remote, &[family]));
        facts.is_known_over_other_family = verdict != KeyVerdict::Unknown;
    }
    facts
}

/// What `ssh -v` prints for a ping with these further options.
fn trace_of_ping(remote: &RemoteHost<'_>, options: &[&str]) -> String {
    let mut call = remote.ping_call();
    let added_args = ["-v"].iter().chain(options).map(ToString::to_string);
    call.args = added_args.chain(call.args).collect();
    let output = remote.system.run(&call);
    output.map(|output| output.stderr).unwrap_or_default()
}

/// The settings of this host's sshd for root, as `sshd -T` prints them. `None` if there is no
/// sshd_config, or sshd fails.
pub(crate) fn sshd_here(system: &dyn System) -> Option<SshdSettings> {
    system.read(Path::new(SSHD_CONFIG)).ok()?;
    let config = system.real_path(SSHD_CONFIG);
    let call = Call::new("sshd", ["-T", "-f", &config, "-C", "user=root,host=,addr="]);
    let settings = call.stdout_on(system)?;
    Some(SshdSettings::parse(&settings, &system.real_path("/root")))
}

/// A note that ssh has probably tried the wrong port, if the error and the ssh configs suggest
/// that.
pub(crate) fn wrong_port(system: &dyn System, peer: &HostName, error: &PeerError) -> Option<Note> {
    // At a wrong port, the connection is refused or closed (`NoSession`), or gets no reply.
    let PeerFault::Unreachable(failure @ (SshFailure::NoSession | SshFailure::Unreachable)) =
        error.fault
    else {
        return None;
    };
    // How a plain `ssh` of root would reach the peer. It reads other configs than this program.
    let mut routes_of_root = ROOT_CONFIGS
        .into_iter()
        .filter_map(|config| ssh::route_in(system, config, peer))
        .filter(|route| !route.is_proxied);
    let ports = KnownPorts {
        tried: ssh::route(system, peer).unwrap_or_default().port(),
        in_root_ssh_config: routes_of_root
            .find(|route| route.port() != USUAL_PORT)
            .map(|route| route.port()),
        of_local_sshd: sshd_here(system).unwrap_or_default().ports,
    };
    let is_refused = failure == SshFailure::NoSession;
    login::note_for_wrong_port(peer, &ports, is_refused)
}
