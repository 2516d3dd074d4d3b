//! `xen-migrate ping HOST`: tests the connection to a peer the way `reverse` uses it.

use crate::core::advice::Advice;
use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::names::HostName;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::store::{dead_hosts, migrate_tab};
use crate::msg;
use crate::peer::{PeerError, RemoteHost, ssh};
use crate::system::{System, To};

/// The name of this host. Fails if `peer` is this host.
pub(super) fn this_host(system: &dyn System, peer: &HostName) -> CommandResult<HostName> {
    let us = hostname::host(system)?;
    if peer.same_host(&us) {
        let text = msg!("{} is this host. Name the peer.", peer);
        Err(Failure::new(Exit::Usage, text))
    } else {
        Ok(us)
    }
}

/// Adds the advice to use a similar name from migrate-tab.txt, if there is one.
pub(super) fn with_meant_host(system: &dyn System, host: &HostName, error: PeerError) -> Failure {
    let failure = Failure::from(error);
    match migrate_tab::meant_host(system, host) {
        Some(advice) => failure.advise(advice),
        None => failure,
    }
}

pub(crate) fn run(context: Context<'_>, host: &HostName) -> CommandResult {
    let (system, console) = (context.system, context.console);
    let us = this_host(system, host)?;
    let text = msg!("PING from {} ...", hostname::fqdn(system, &us));
    console.tell(To::Out, &text);
    if !ssh::has_key(system, &us) {
        let text = msg!("there is no migration key {}", ssh::key(&us));
        let setup = Advice::Fix(format!("xen-migrate setup {host}"));
        return Err(Failure::new(Exit::Unreachable, text).advise(setup));
    }
    let answer = RemoteHost::new(system, &us, host).ping();
    let there = answer.map_err(|error| with_meant_host(system, host, error))?;
    let is_address = host.as_str().parse::<std::net::IpAddr>().is_ok();
    let wrong = if there.host == us {
        Some(msg!("{} leads to this host", host))
    } else if !is_address && !there.host.same_host(host) && there.fqdn != host.as_str() {
        // A migration there would be refused for the same reason.
        Some(msg!("{} says that it is {}", host, there.host))
    } else {
        None
    };
    if let Some(text) = wrong {
        let check = msg!("Check its address: getent hosts {}", host);
        return Err(Failure::new(Exit::Refused, text).advise(Advice::Do(check)));
    }
    dead_hosts::note_alive(system, host, "it answers");
    console.tell(To::Out, &msg!("PONG from {} ...", there.fqdn));
    let ours = env!("CARGO_PKG_VERSION");
    if there.version != ours {
        let text = msg!("note: xen-migrate {} there, {} here", there.version, ours);
        console.tell(To::Err, &text);
    }
    console.tell(To::Out, &msg!("Success."));
    Ok(Exit::Done)
}
