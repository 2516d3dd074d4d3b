//! Finds the addresses from which this host connects to a peer. They matter because a peer may
//! accept the migration key only from certain addresses.

use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::names::{HostName, unique};
use crate::msg;
use crate::peer::ssh;
use crate::system::{Call, System};
use std::net::IpAddr;

/// The addresses from which ssh may connect to the peer. If the ssh config binds to an address, it
/// is that one. Otherwise there is one for each address of the peer, taken from the route to it:
/// ssh tries all of the peer's addresses, and uses the first at which an sshd listens.
pub(crate) fn source_addresses(system: &dyn System, peer: &HostName) -> CommandResult<Vec<IpAddr>> {
    let unknown = |why: String| {
        failed(msg!(
            "unknown from which address this host connects to {}: {}\n  Name it: {} --from ADDRESS",
            peer,
            why,
            OwnCommand::Setup(peer.as_str())
        ))
    };
    let ssh_config = ssh::route(system, peer).unwrap_or_default();
    if ssh_config.is_proxied {
        let why = format!("{} has us go through another host", ssh::SSH_CONFIG);
        return Err(unknown(why));
    }
    if let Some(bound) = ssh_config.bind.and_then(|bind| bind.parse().ok()) {
        return Ok(vec![bound]);
    }
    let name = ssh_config.host.unwrap_or_else(|| peer.to_string());
    let mut sources = Vec::new();
    // This error stays if the name has no address. Otherwise the last error of a route replaces it.
    let mut failure = Failure::new(Exit::Unreachable, msg!("{} has no address", name))
        .with_advice(ssh::no_such_host_advice(peer));
    for address in resolve(system, &name).map_err(unknown)? {
        match source_towards(system, address) {
            Ok(source) => sources.push(source),
            Err(why) => failure = unknown(why),
        }
    }
    if sources.is_empty() {
        return Err(failure);
    }
    Ok(unique(sources))
}

pub(crate) fn resolve(system: &dyn System, name: &str) -> Result<Vec<IpAddr>, String> {
    if let Ok(address) = name.parse() {
        return Ok(vec![address]);
    }
    let found = system.run(&Call::new("getent", ["ahosts", name]));
    let found = found.map_err(|error| error.to_string())?;
    let lines = found.stdout.lines();
    let addresses = lines.filter_map(|line| line.split_whitespace().next()?.parse().ok());
    Ok(unique(addresses))
}

/// The address from which this host reaches `address`: the word after `src` in `ip route get`.
fn source_towards(system: &dyn System, address: IpAddr) -> Result<IpAddr, String> {
    let call = Call::new("ip", ["-o", "route", "get", &address.to_string()]);
    let route = system.run(&call).map_err(|error| error.to_string())?;
    let mut words = route.stdout.split_whitespace().skip_while(|w| *w != "src");
    match words.nth(1).and_then(|word| word.parse::<IpAddr>().ok()) {
        // Another host would not see a connection come from a loopback address.
        Some(source) if source.is_loopback() && !address.is_loopback() => {
            Err("the route is the loopback".to_string())
        }
        Some(source) => Ok(source),
        None => Err(format!("ip route get {address}: {}", route.stderr.trim())),
    }
}
