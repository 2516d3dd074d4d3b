//! The target's side of `xl migrate`: `migrate2 … receive`.
//!
//! After the memory, the two `xl` exchange two messages: the target's says "ready", and the
//! source's answers with the permission to run the domU. Until it hears "ready", the source resumes
//! the domU if anything fails.
//!
//! This process relays the data between the two `xl`, and holds it back twice:
//!
//! * When the memory is complete, it promotes the disks that nobody else promotes. Earlier, both
//!   hosts could write to them during the whole copy.
//! * Before `xl` on the source hears "ready", all disks must be Primary here. If they are not, the
//!   source never hears it, and the domU goes on there.
//!
//! [`admission`] checks the request, and takes a lock that shows other commands that the domU is
//! being received. [`relay`] then runs `xl`, and calls the [`Receiver`] at each stage of the
//! stream. After a failure, [`FailedReceive`] demotes what was promoted.

mod admission;
mod failed;
mod receiver;

pub use failed::FailedReceive;

use crate::core::protocol::{IncomingDomu, REFUSAL_PREFIX};
use crate::core::report::exit::Exit;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::host::act::login_scope;
use crate::host::context::Context;
use crate::host::store::maintenance;
use crate::system::{Call, Flow, Input, System, To};
use receiver::Receiver;

/// Receives a domU from `peer`. `announced` is what the source says it sends, and `xl_args` are the
/// arguments for the receiving `xl`. Returns the exit code, which is that of `xl` if that ran.
pub fn receive(
    context: Context<'_>,
    peer: Option<HostName>,
    announced: Option<IncomingDomu>,
    xl_args: &[String],
) -> i32 {
    match admission::admit(context, peer, announced) {
        Ok(receiver) => relay(context, receiver, xl_args),
        Err(why) => {
            report_refusal(context, &why);
            Exit::Refused.code()
        }
    }
}

/// Runs `xl migrate-receive`, and returns its exit code. `receiver` is `None` for a plain
/// `xl migrate`, whose stream is passed on without any check.
fn relay(context: Context<'_>, mut receiver: Option<Receiver<'_>>, xl_args: &[String]) -> i32 {
    let system = context.system;
    login_scope::leave_callers_unit(system);
    let mut call = Call::new("xl", xl_args.iter().cloned());
    call.stdin = Input::Inherited;
    call.limit = None;
    // Unless compression is off, the source cuts the stream into frames, which are unpacked here.
    let has_frames = receiver.as_ref().is_some_and(Receiver::has_frames);
    let mut on_stage = |stage| match &mut receiver {
        Some(receiver) => receiver.on_stage(stage),
        None => Flow::Continue,
    };
    let ended = if has_frames {
        system.relay_frames(&call, &mut on_stage)
    } else {
        system.relay(&call, &mut on_stage)
    };
    if let Some(receiver) = &receiver {
        receiver.remove_cached_drbd_conf();
    }
    let code = match ended {
        Ok(output) => {
            // `xl` prints its own messages directly. A text here says why the relay has ended the
            // migration, as after a signal.
            if !output.stderr.is_empty() {
                report_refusal(context, &Message::plain(output.stderr.clone()));
            }
            output.status.shell_code()
        }
        Err(error) => {
            report_refusal(context, &error.into());
            Exit::Refused.code()
        }
    };
    if let Some(receiver) = &receiver {
        receiver.clean_up_if_failed(code);
    }
    code
}

/// Logs why the domU is not received, and prints it for the source.
fn report_refusal(context: Context<'_>, why: &Message) {
    let (console, why) = (context.console, why.english());
    log(context.system, &format!("receive refused: {why}"));
    console.say(To::Err, &format!("{REFUSAL_PREFIX}{why}"));
}

/// This is checked again at each stage of the stream. That is not too late: until the source hears
/// "ready", it resumes the domU.
fn check_host_takes_domus(system: &dyn System) -> Result<(), Message> {
    maintenance::why_host_refuses_domus(system).map_or(Ok(()), Err)
}

fn log(system: &dyn System, text: &str) {
    system.log(&format!("migrate2: {text}"));
}
