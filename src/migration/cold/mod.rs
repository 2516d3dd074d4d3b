//! The transfer of a cold move: shuts the domU down on one host and starts it on the other. All
//! checks have passed, and the session holds the domU's lock.
//!
//! The host on which the command was typed does its own steps, and asks the other host for the
//! rest. So one migration key is enough for both directions:
//!
//! * `outgoing` is `migrate --cold`, and runs on the source.
//! * `incoming` is `reverse --cold`, and runs on the target.
//!
//! Both go through the same stages, and this file has what they share:
//!
//! 1. Save the move in the state file.
//! 2. Disconnect the resources whose third hosts are all absent. The state entries list them in
//!    `resources_to_restore`, so that `recover` reconnects them after a crash.
//! 3. *Halt*: the source shuts the guest down, and releases its disks.
//! 4. *Boot*: the target starts the domU.
//! 5. Clean up. After a failure, try to start the domU on the source again.

mod incoming;
mod outgoing;

use crate::core::migration::Migration;
use crate::core::protocol::lifecycle::{DEFAULT_TIMEOUT, LifecycleRequest};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::view::DomuView;
use crate::host::context::Context;
use crate::migration::session::Session;
use crate::msg;
use crate::peer::RemoteHost;
use crate::system::To;
use std::time::Duration;

pub(super) use incoming::fetch;
pub(super) use outgoing::send;

/// The stage at which a cold move has failed, and why.
enum ColdFailure {
    /// The guest was not asked to shut down.
    Preparation(Message),
    /// The guest may still be running, and may shut down later.
    Shutdown(Message),
    /// The guest has shut down.
    AfterShutdown(Message),
}

impl ColdFailure {
    fn report(&self, context: Context<'_>) {
        let (Self::Preparation(why) | Self::Shutdown(why) | Self::AfterShutdown(why)) = self;
        context.err(msg!("Migration failed: {}", why));
    }
}

/// Runs `halt` for the source, and then `boot` for the target. The caller supplies both, because
/// one is done here and the other is a request to the peer.
fn halt_and_boot(
    context: Context<'_>,
    source: &DomuView,
    migration: &Migration,
    halt: &dyn Fn() -> Result<(), ColdFailure>,
    boot: &dyn Fn() -> Result<(), Message>,
) -> Result<(), ColdFailure> {
    let (domu, to) = (&source.domu, &migration.to);
    // A batch reads this process's events, and prints warnings only when the migration is over.
    // This line has to appear before the guest goes down, so a batch gets it as a step.
    let stream = if context.events.is_some() {
        To::Step
    } else {
        To::Warning
    };
    let text = msg!("Shutting down {} on {} ...", domu, source.host);
    context.console.print_message(stream, &text);
    halt()?;
    if context.should_stop() {
        return Err(ColdFailure::AfterShutdown(msg!("cancelled")));
    }
    context.step(msg!("  {}: starting {}", to, domu));
    boot().map_err(|why| {
        ColdFailure::AfterShutdown(msg!("{} did not start on {}: {}", domu, to, why))
    })
}

/// How long the guest has to shut down.
fn shutdown_timeout(context: Context<'_>) -> Duration {
    context.migrate_flags.timeout.unwrap_or(DEFAULT_TIMEOUT)
}

/// The request to start the domU. It names the resources that the guest has used, so that the host
/// refuses a config that lacks one of them.
fn boot_request(migration: &Migration) -> LifecycleRequest {
    LifecycleRequest::BootForColdMove(migration.affected_resources.clone())
}

/// Inspects `peer`, and returns whether the domU runs there with no migration in flight. The answer
/// is no if the peer cannot be inspected.
fn runs_without_migration(peer: &RemoteHost<'_>, domu: &DomuName) -> bool {
    let there = peer.inspect(domu, &[]);
    there.is_ok_and(|there| there.running_domain().is_some() && !there.has_migration_in_flight())
}

/// Says that the domU runs on the target, and how long it is since the clock showed `began`.
fn arrival_message(session: &Session<'_>, to: &HostName, began: Duration) -> Message {
    let time = session.context.system.clock().saturating_sub(began);
    let took = msg!("{} s, restarted", time.as_secs());
    msg!("{} is now running on {} ({}).", session.domu, to, took)
}

/// Says that the domU runs on its source `host`, and what the failed move has done to it.
fn stayed_message(domu: &DomuName, host: &HostName, cause: Option<&ColdFailure>) -> Message {
    let text = msg!("{} is running on {}.", domu, host);
    match cause {
        Some(ColdFailure::Shutdown(_)) => {
            let start = OwnCommand::Start(domu).as_fix_if(msg!("it shuts down later"));
            msg!("{}\n  {}", text, start)
        }
        Some(ColdFailure::AfterShutdown(_)) => msg!("{} It was restarted.", text),
        Some(ColdFailure::Preparation(_)) | None => text,
    }
}

fn not_started_again(source: &DomuView, why: Message) -> Message {
    msg!("It was not started on {} again: {}", source.host, why)
}
