//! `failover ALL --host HOST --not-dead`.

use crate::core::command::OwnCommand;
use crate::core::exit::{CommandResult, Exit, failed};
use crate::core::names::{HostName, join};
use crate::host::context::Context;
use crate::host::store::{dead_hosts, history};
use crate::system::To;
use crate::{fleet, msg};

pub(super) fn run(context: Context<'_>, host: &HostName) -> CommandResult {
    let system = context.system;
    let by = history::who(context).unwrap_or_else(|| "an operator".to_string());
    if dead_hosts::remove(system, host, &format!("taken back by {by}")).map_err(failed)? {
        context.out(msg!(
            "{} no longer counts as dead. Running domUs are not affected.",
            host
        ));
    } else {
        context.out(msg!("{} was not called dead on this host.", host));
        let others = dead_hosts::read(system);
        if !others.is_empty() {
            let others = join(others.iter().map(|dead| &dead.host), ", ");
            context.out(msg!("Called dead here: {}", others));
        }
    }
    Ok(tell_of_other_hosts(context, host))
}

/// A start here also goes by the word of the other hosts with its disks.
fn tell_of_other_hosts(context: Context<'_>, host: &HostName) -> Exit {
    let fleet = match fleet::ask_all(context, &[]) {
        Ok(fleet) => fleet,
        Err(why) => {
            context.warn(msg!("Warning: {}", why.after_a_change()));
            return Exit::Done;
        }
    };
    let mut exit = Exit::Done;
    for there in &fleet.inventories()[1..] {
        if there.calls_dead(host) {
            let text = msg!("{} still counts as dead on {}.", host, there.host);
            let advice = OwnCommand::NotDead(host).fix().on(&there.host);
            context.console.advise(To::Err, &text, &[advice], 2);
            exit = Exit::Partly;
        }
    }
    exit
}
