//! `xen-migrate console DOMU`: runs the toolstack's `console` on the host that has the domU. Another
//! host is reached over root's own ssh, so a migration key gives no way into a guest.

use crate::cli::lifecycle::ConsoleArgs;
use crate::cli::status::WhereArgs;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::names::HostName;
use crate::core::report::xen::Toolstack;
use crate::host::context::Context;
use crate::host::observe::inspect::host_state_without_drbd;
use crate::peer::root_login::RootLogin;
use crate::status::where_is;
use crate::system::{Call, Input};
use crate::{fleet, msg};

pub(crate) fn run(context: Context<'_>, args: &ConsoleArgs) -> CommandResult {
    let (system, name) = (context.system, &args.domu);
    let announce = |host: &HostName, toolstack: Toolstack| {
        context.warn(msg!(
            "The console of {} on {}. Leave it with Ctrl-].",
            name,
            host
        ));
        Call::new(toolstack.program(), ["console", name.as_str()])
    };
    // A domU that is here needs no answer of a peer or of DRBD, whose trouble may be why it hangs.
    let here = host_state_without_drbd(system, context.toolstack)?;
    let code = if here.domains.iter().any(|it| it.name == name.as_str()) {
        let mut console = announce(&here.host, here.toolstack);
        (console.stdin, console.limit) = (Input::Inherited, None);
        system.hand_over(&console).map_err(failed)?
    } else {
        let fleet = fleet::locate(context, name)?;
        let domu = fleet.domu(name);
        let (host, toolstack) = match (domu.current_host(), domu.location.host()) {
            (Some(runner), _) if *runner.host != here.host => (runner.host, runner.toolstack),
            // Root's login may work where the migration key does not.
            (None, Some(host)) if domu.is_shown_running_by_drbd() => (host, here.toolstack),
            _ => {
                let (domu, json) = (name.clone(), false);
                let exit = where_is::run(context, &WhereArgs { domu, json })?;
                return Ok(exit.max(Exit::Failed));
            }
        };
        let login = RootLogin::find_route(system, fleet.contact_name_of(host));
        let ended = login.run_for_person("-t", &announce(host, toolstack));
        ended.map_err(|why| Failure::new(Exit::Unreachable, why))?
    };
    Ok(if code == 0 { Exit::Done } else { Exit::Failed })
}
