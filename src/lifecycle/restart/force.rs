//! `xen-migrate restart DOMU --force`: asks the operator, and has the host that runs the domU
//! destroy it and start it again.
//!
//! The question comes before the checks, so no lock is held while it waits, and what they find is
//! fresh. A migration key may not pass this command, so another host is reached by root's own ssh.

use super::{Ending, not_running, refused, restart_here};
use crate::cli::lifecycle::RestartArgs;
use crate::core::fleet::model::{Fleet, Location};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::names::{DomuName, HostName};
use crate::host::context::Context;
use crate::host::remember::inspect_host;
use crate::host::store::history;
use crate::lifecycle::{config, stop};
use crate::peer::root_login::RootLogin;
use crate::peer::root_program::{NOT_FOUND, program_here};
use crate::system::Call;
use crate::{fleet, msg};
use std::slice;

pub(super) fn run(context: Context<'_>, name: &DomuName, args: &RestartArgs) -> CommandResult {
    let fleet = fleet::locate(context, name)?;
    let domu = fleet.domu(name);
    let Some(runner) = domu.current_host() else {
        if !fleet.unknown_domus(slice::from_ref(name)).is_empty() && fleet.have_all_answered() {
            let here = inspect_host(context)?;
            return Err(fleet::domu_not_found(context, &here, name));
        }
        if !matches!(domu.location, Location::Stopped) {
            stop::check_may_end(&domu)?;
        }
        let home = domu.home().and_then(|home| domu.on(home));
        return Err(not_running(&domu, home.unwrap_or(domu.here())));
    };
    let (host, is_here) = (runner.host, *runner.host == fleet.here.host);
    // A requester has chosen this host, and has shown the plan.
    if context.requester.is_none() {
        context.out(msg!(
            "{} on {} is to be reset, and loses all that it has not saved.",
            name,
            host
        ));
    } else if !is_here {
        return Err(refused(name, msg!("it is running on {}", host).into()));
    }
    if !args.yes && !args.dry_run {
        context.confirm(&msg!("Go ahead? [y/N]"))?;
    }
    if !is_here {
        return run_on(context, &fleet, host, name, args);
    }
    let ending = Ending::Destroy {
        is_dry_run: args.dry_run,
    };
    if runner.has_own_config() {
        return restart_here(context, &fleet, name, ending);
    }
    // Unlike a plain restart, this one has not come by way of the home.
    config::ask_home_to_send(context, &fleet, &domu);
    restart_here(context, &fleet::locate(context, name)?, name, ending)
}

fn run_on(
    context: Context<'_>,
    fleet: &Fleet,
    host: &HostName,
    name: &DomuName,
    args: &RestartArgs,
) -> CommandResult {
    let us = &fleet.here.host;
    let requester = match history::requester(context) {
        Some(user) => format!("{user} on {us}"),
        None => us.to_string(),
    };
    let mut words = super::words(name, &args.stop);
    let consent = if args.dry_run { "--dry-run" } else { "--yes" };
    words.extend(["--force", consent].map(String::from));
    words.push(format!("--requester={requester}"));
    let is_english = context.console.language().is_english();
    let language = if is_english { "en" } else { "fr" };
    words.push(format!("--remote-reader={language}"));

    let login = RootLogin::find_route(context.system, fleet.contact_name_of(host));
    for program in [program_here().as_str(), "xen-migrate"] {
        let ended = login.run_for_person("-nT", &Call::new(program, &words));
        let code =
            ended.map_err(|why| failed(why).with_advice(OwnCommand::Where(name).as_see()))?;
        if code != NOT_FOUND {
            return Ok(Exit::from_code(code));
        }
    }
    Ok(Exit::Failed)
}
