//! `xen-migrate maintenance`: until it ends, this host accepts and starts no domUs.

pub(crate) mod cluster;

use crate::cli::xen_migrate::MaintenanceArgs;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::stored::state_file::Moment;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::store::maintenance;
use crate::msg;

/// Begins or ends the maintenance, or says whether there is one.
pub(crate) fn run(context: Context<'_>, args: &MaintenanceArgs) -> CommandResult {
    if args.cluster {
        return cluster::run(context, args);
    }
    let system = context.system;
    let us = hostname::host(system)?;
    if let (Some(time), Some(reason)) = (args.time, &args.reason) {
        let until = Moment::from(system.now() + time);
        maintenance::begin(system, until, reason).map_err(failed)?;
        system.log(&format!("maintenance until {until}: {reason}"));
    } else if args.end && maintenance::description(system).is_some() {
        maintenance::end(system).map_err(failed)?;
        system.log("maintenance ended");
        context.out(msg!("{} is no longer in maintenance.", us));
        return Ok(Exit::Done);
    }
    let text = match maintenance::description(system) {
        Some(in_maintenance) => msg!("{} is {}.", us, in_maintenance),
        None => msg!("{} is not in maintenance.", us),
    };
    context.out(text);
    Ok(Exit::Done)
}
