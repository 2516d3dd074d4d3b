//! `failover HOST --not-dead`: takes back the declaration that a host is dead.

use super::tell_cluster;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::names::{HostName, join};
use crate::host::context::Context;
use crate::host::store::{dead_hosts, history};
use crate::peer::RemoteHost;
use crate::system::To;
use crate::{fleet, msg};

/// Ends the declaration on this host, and then on the others.
pub(super) fn run(context: Context<'_>, host: &HostName) -> CommandResult {
    let system = context.system;
    let by = history::requester(context).unwrap_or_else(|| "an operator".to_string());
    let reason = format!("taken back by {by}");
    // This comes first, or the cluster could declare it dead again.
    tell_cluster::take_back_death(system, host).map_err(failed)?;
    let was_declared = dead_hosts::remove(system, host, &reason).map_err(failed)?;
    if was_declared {
        context.out(msg!(
            "{} no longer counts as dead. Running domUs are not affected.",
            host
        ));
    } else {
        context.out(msg!("{} was not called dead on this host.", host));
        let declarations = dead_hosts::read(system);
        if !declarations.is_empty() {
            let names = join(declarations.iter().map(|dead| &dead.host), ", ");
            context.out(msg!("Called dead here: {}", names));
        }
    }
    Ok(take_back_elsewhere(context, host))
}

/// Ends the declaration on the other hosts, too, because a start here also relies on theirs.
fn take_back_elsewhere(context: Context<'_>, host: &HostName) -> Exit {
    let fleet = match fleet::ask_all(context, &[]) {
        Ok(fleet) => fleet,
        Err(why) => {
            let why = why.message_after_changes();
            context.err(msg!(
                "{} may still count as dead on other hosts: {}",
                host,
                why
            ));
            return Exit::PartlyFailed;
        }
    };
    // A host that does not answer matters only if it has a resource with the one declared dead.
    let shares_a_resource = |other: &HostName| {
        let mut resources = fleet.here.configured.iter();
        resources.any(|resource| resource.has_host(host) && resource.has_host(other))
    };
    let mut exit = Exit::Done;
    for other in fleet.others.iter().filter(|other| other.host != *host) {
        let why_not_ended = match &other.answer {
            Ok(there) if there.has_declared_dead(host) => {
                let peer = RemoteHost::new(context.system, &fleet.here.host, &other.host);
                match peer.end_dead_declaration(host) {
                    Ok(_) => {
                        context.out(msg!("{} no longer counts as dead on {}.", host, there.host));
                        continue;
                    }
                    Err(error) => error.message(),
                }
            }
            Err(no_answer) if shares_a_resource(&other.host) => {
                no_answer.describe_with_host(&other.host)
            }
            _ => continue,
        };
        let text = msg!(
            "{} may still count as dead on {}: {}",
            host,
            other.host,
            why_not_ended
        );
        let advice = OwnCommand::NotDead(host).as_fix().on(&other.host);
        context.print_with_advice(To::Err, &text, &[advice]);
        exit = Exit::PartlyFailed;
    }
    exit
}
