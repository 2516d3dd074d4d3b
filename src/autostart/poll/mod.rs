//! The daemon that checks waiting domUs again and starts them when it is safe.
//!
//! A domU **waits** if it could not be started safely so far, for example because a peer of its
//! disks is not connected. The **watched** resources are the DRBD resources of the waiting domUs.
//!
//! [`run`] alternates between two things, until no domU waits any more:
//!
//! 1. A **turn** ([`turn`]) recovers interrupted migrations ([`recovery`]), resyncs marked blocks
//!    ([`resync`]), runs one round, and chooses the time of the next turn ([`interval`]).
//! 2. A **wait** ([`events`]) listens to `drbdsetup events2` until then, and ends early if a
//!    watched resource changes. A missed event only delays a start, because there is a turn every
//!    few minutes.

mod events;
mod interval;
mod recovery;
mod resync;
mod turn;

pub use turn::{AfterTurn, Daemon};

use crate::autostart::round::RoundTrigger;
use crate::autostart::service;
use crate::cli::xen_drbd_auto::StartOptions;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::CommandResult;
use crate::host::context::Context;
use crate::host::store::autostart_files;
use crate::system::System;

/// The command that `systemctl status` names for the details.
const SHOW_STATUS: OwnCommand<'_> = OwnCommand::Autostart("status");

/// Runs the daemon in the foreground, until no domU waits or it is stopped.
///
/// `service_options` is given for `daemon --start`, which the service manager runs: its first turn
/// does the work of `xen-drbd-auto start`. Without them, the daemon only goes on checking the domUs
/// that such a `start` has left waiting.
pub fn run(context: Context<'_>, service_options: Option<StartOptions>) -> CommandResult<i32> {
    let system = context.system;
    let is_service = service_options.is_some();
    // The service replaces a daemon that an admin has started. There can be only one, and if the
    // service failed, the service manager would not start it again.
    let has_replaced_daemon = is_service && service::stop_daemon(context)?;
    let trigger = first_trigger(context, service_options, has_replaced_daemon);
    let mut daemon = Daemon::with_trigger(system, trigger)?;

    let mut must_print_warnings = is_service;
    let mut previous_views = None;
    loop {
        let turn_began = system.clock();
        let after_turn = daemon.run_turn(context);
        if std::mem::take(&mut must_print_warnings) {
            // Print the same warnings as `start`, once, so that the service has them in its
            // journal.
            let boot_state = autostart_files::boot_state(system, context.console);
            service::print_warnings(context, &boot_state);
        }
        let AfterTurn::Wait { until, watched } = after_turn else {
            notify_of_end(system);
            return Ok(0);
        };
        // The service is ready after the first turn. Each notice also resets its watchdog.
        system.notify_service_manager(&format!(
            "READY=1\nWATCHDOG=1\nSTATUS=waiting; {SHOW_STATUS}"
        ));
        let seen_by_turn = daemon.replicas_of_turn.take();
        events::wait(system, until, &watched, seen_by_turn, &mut previous_views);
        events::limit_turn_rate(system, turn_began);
    }
}

/// Why the first round of this daemon is run, which decides what it checks.
fn first_trigger(
    context: Context<'_>,
    service_options: Option<StartOptions>,
    has_replaced_daemon: bool,
) -> RoundTrigger {
    let boot_state = autostart_files::boot_state(context.system, context.console);
    let Some(options) = service_options else {
        return RoundTrigger::Recheck;
    };
    // If a daemon should have been running and none was, it has crashed, and the service manager
    // has restarted it.
    let has_crashed = !has_replaced_daemon && boot_state.wants_a_daemon();
    // If it was in a round over all domUs, some may have no decision yet.
    if !has_crashed || boot_state.has_unfinished_round {
        return RoundTrigger::Start(options);
    }
    // The earlier decisions stay valid. A check of all domUs would start one again that an admin
    // has shut down since.
    RoundTrigger::Resume(options)
}

/// Tells the service manager why the daemon exits.
fn notify_of_end(system: &dyn System) {
    let how = if system.is_stop_requested() {
        "the waiting was ended"
    } else {
        "nothing waits any more"
    };
    system.notify_service_manager(&format!("READY=1\nSTATUS={how}; {SHOW_STATUS}"));
}
