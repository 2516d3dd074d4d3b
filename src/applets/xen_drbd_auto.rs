//! The entry point of `xen-drbd-auto`: passes each verb to the module that carries it out.

use crate::applets::{lock_keeper, lsb_header};
use crate::autostart::round::RoundTrigger;
use crate::autostart::{metrics, no_saving, poll, service, status};
use crate::cli::xen_drbd_auto::XenDrbdAutoVerb;
use crate::core::report::exit::CommandResult;
use crate::core::start::StartCause;
use crate::host::context::Context;
use crate::host::observe::conflicts;
use crate::standby;
use crate::start::single;
use crate::system::To;

/// Carries out the verb, and returns the exit code. After a verb that may start domUs, this host's
/// list of domUs is sent to its standbys, unless the verb has ended with a `Failure`.
pub(crate) fn run(context: Context<'_>, verb: &XenDrbdAutoVerb) -> CommandResult<i32> {
    let code = run_verb(context, verb)?;
    if matches!(
        verb,
        XenDrbdAutoVerb::Start { .. }
            | XenDrbdAutoVerb::Restart(_)
            | XenDrbdAutoVerb::Reload
            | XenDrbdAutoVerb::ForceReload
    ) {
        standby::send::sync_after_command(context);
    }
    Ok(code)
}

fn run_verb(context: Context<'_>, verb: &XenDrbdAutoVerb) -> CommandResult<i32> {
    match verb {
        XenDrbdAutoVerb::Start {
            domu: Some(domu),
            options,
        } => {
            conflicts::refuse_if_externally_managed(context.system, domu)?;
            single::start(context, domu, StartCause::Boot, options.trust_quorum)
        }
        XenDrbdAutoVerb::Start { options, .. } => {
            no_saving::end_single_user_mode(context);
            service::start(context, RoundTrigger::Start(*options))
        }
        XenDrbdAutoVerb::Stop if no_saving::is_init_going_down(context) => {
            // The guests must not lose their power because the daemon was slow to end.
            let stopped = service::stop(context);
            let code = no_saving::shut_down_domus(context)?;
            Ok(stopped?.max(code))
        }
        XenDrbdAutoVerb::Stop => service::stop(context),
        XenDrbdAutoVerb::Restart(options) => service::stop(context)
            .and_then(|_| service::start(context, RoundTrigger::Start(*options))),
        XenDrbdAutoVerb::Reload | XenDrbdAutoVerb::ForceReload => service::reload(context),
        XenDrbdAutoVerb::Status { metrics: true, .. } => metrics::print(context),
        XenDrbdAutoVerb::Status { json, color, .. } => {
            let colors = context.console.wants_colors(color.when);
            status::status(context, *json, colors)
        }
        XenDrbdAutoVerb::Explain { domu } => status::explain(context, domu),
        XenDrbdAutoVerb::Daemon { start, options } => poll::run(context, start.then_some(*options)),
        XenDrbdAutoVerb::ShutDownDomus => no_saving::shut_down_domus(context),
        XenDrbdAutoVerb::SetImagesAside => no_saving::set_images_aside(context),
        // `Keep` and `Bound` are hidden verbs, with which this program wraps others that it runs.
        // `words` are such a program and its arguments.
        XenDrbdAutoVerb::Keep { limit, words } => {
            Ok(lock_keeper::run_holding_lock(context, *limit, words))
        }
        XenDrbdAutoVerb::Bound { parent, words } => {
            Ok(lock_keeper::run_bound_to_parent(context, *parent, words))
        }
        XenDrbdAutoVerb::InitInfo => {
            context.console.say(To::Machine, lsb_header::HEADER.trim());
            Ok(0)
        }
    }
}
