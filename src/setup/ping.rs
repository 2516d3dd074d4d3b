//! `xen-migrate ping HOST`: tests the connection to a peer the way `reverse` uses it.
//!
//! It logs in with the migration key, and checks that the host which answers is the one that was
//! named. If the login fails, it looks for the cause. `setup` uses some of these steps too.

use crate::core::login;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::HostName;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::peers::signs_of_life;
use crate::host::store::migrate_tab;
use crate::msg;
use crate::peer::{PeerError, Pong, RemoteHost, failed_login, ssh};
use crate::system::System;

/// Pings `host`, and prints its answer or why there is none.
pub(crate) fn run(context: Context<'_>, host: &HostName) -> CommandResult {
    let system = context.system;
    let us = own_name_distinct_from(system, host)?;
    print_ping_line(context, &us);
    if !ssh::has_key(system, &us) {
        let text = msg!("there is no migration key {}", ssh::key_path(&us));
        let setup = ssh::missing_key_advice(system, host, &[]);
        return Err(Failure::new(Exit::Unreachable, text).with_advice(setup));
    }
    let answer = RemoteHost::new(system, &us, host).ping();
    report_answer(context, &us, host, answer)
}

/// The name of this host. Fails if `peer` is this host.
pub(super) fn own_name_distinct_from(
    system: &dyn System,
    peer: &HostName,
) -> CommandResult<HostName> {
    let us = hostname::host(system)?;
    if *peer == us {
        let text = msg!("{} is this host. Name the peer.", peer);
        Err(Failure::new(Exit::Usage, text))
    } else {
        Ok(us)
    }
}

/// Turns the error into a failure. If migrate-tab.txt has a host with a similar name, the failure
/// advises that name.
pub(super) fn failure_with_name_suggestion(
    system: &dyn System,
    host: &HostName,
    error: PeerError,
) -> Failure {
    let failure = Failure::from(error);
    match migrate_tab::suggest_similar_host(system, host) {
        Some(advice) => failure.with_advice(advice),
        None => failure,
    }
}

pub(super) fn print_ping_line(context: Context<'_>, us: &HostName) {
    context.out(msg!("PING from {} ...", hostname::fqdn(context.system, us)));
}

/// The failure of a ping, with its cause as far as this host can find it.
fn diagnose_failure(
    system: &dyn System,
    us: &HostName,
    host: &HostName,
    error: PeerError,
) -> Failure {
    if error.is_key_denied() {
        let facts = failed_login::facts(&RemoteHost::new(system, us, host));
        if let Some(obstacle) = login::obstacle(&facts, host) {
            let failure = Failure::new(Exit::Unreachable, error.message());
            let show_line = OwnCommand::Setup(host.as_str()).as_see();
            return failure.with_cause(obstacle.record_with(show_line));
        }
    }
    let wrong_port = failed_login::wrong_port(system, host, &error);
    let failure = failure_with_name_suggestion(system, host, error);
    match wrong_port {
        Some(note) => failure.with_cause(note),
        None => failure,
    }
}

/// Fails if the answer to a ping of `host` has come from this host, or from one with another name.
fn check_who_answered(us: &HostName, host: &HostName, pong: &Pong) -> CommandResult<()> {
    let has_expected_name = host.is_address() || pong.host == *host || pong.fqdn == host.as_str();
    let check_address = Advice::Do(msg!("Check its address: getent hosts {}", host));
    if pong.host == *us {
        let text = msg!("{} leads to this host", host);
        return Err(Failure::new(Exit::Refused, text).with_advice(check_address));
    }
    if !has_expected_name {
        // A migration there would be refused for the same reason.
        let text = msg!("{} says that it is {}", host, pong.host);
        let advice = login::advice_for_network_alias(host, &pong.host).unwrap_or(check_address);
        return Err(Failure::new(Exit::Refused, text).with_advice(advice));
    }
    Ok(())
}

/// Prints the answer to a ping, and records it as a sign of life of that host. Fails if there is no
/// answer, or if it comes from the wrong host.
pub(super) fn report_answer(
    context: Context<'_>,
    us: &HostName,
    host: &HostName,
    answer: Result<Pong, PeerError>,
) -> CommandResult {
    let system = context.system;
    let pong = answer.map_err(|error| diagnose_failure(system, us, host, error))?;
    check_who_answered(us, host, &pong)?;
    signs_of_life::record(system, host, "it answers");
    context.out(msg!("PONG from {} ...", pong.fqdn));
    let our_version = env!("CARGO_PKG_VERSION");
    if pong.version != our_version {
        context.err(msg!(
            "note: xen-migrate {} there, {} here",
            pong.version,
            our_version
        ));
    }
    context.out(msg!("Success."));
    Ok(Exit::Done)
}
