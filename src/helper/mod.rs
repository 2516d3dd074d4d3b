//! DRBD's `usermode_helper`: the kernel runs it for each event, in place of `drbdadm`.
//!
//! It guards the disks of guests, and then becomes `drbdadm`, which runs the handlers of drbd.conf.
//! So DRBD gets the same answers as without it, unless a resync has to be refused. What takes
//! time goes on in the background, because DRBD waits for the answer.

mod blank_peers;
mod lost_links;
mod overwrites;

use crate::cli::drbd_helper::{DrbdHelperCli, NAME};
use crate::core::report::exit::{CommandResult, failed};
use crate::core::report::message::Message;
use crate::host::context::Context;
use crate::host::store::record;
use crate::system::Call;
use overwrites::EventLink;

/// The tasks in the background. They take the place of an event on the command line.
const TELL_STANDBYS: &str = "tell-standbys";
const LEAVE_THIRDS: &str = "leave-thirds";
const FORCE_DISCONNECT: &str = "force-disconnect";

/// DRBD drops the connection if the handler before a resync ends with this code.
const REFUSED: i32 = 1;

pub(crate) fn run(context: Context<'_>, cli: &DrbdHelperCli) -> CommandResult<i32> {
    let system = context.system;
    let (event, operand) = (cli.event.as_str(), cli.operand.as_str());
    let connection = EventLink::new(context, operand);
    let mut words = vec![event, operand];
    match event {
        "fence-peer" => lost_links::report(context, operand),
        // Only DRBD 9 has this event, which also comes without fencing.
        "disconnected" => {
            connection.forget_all_split_brains();
            connection.forget_resync_to_here();
            lost_links::report(context, operand);
        }
        "initial-split-brain" => connection.judge_split_brain(),
        "split-brain" => {
            connection.forget_split_brain();
            start_task(context, LEAVE_THIRDS, operand);
        }
        "before-resync-target" if connection.refuses_resync() => return Ok(REFUSED),
        "before-resync-target" => connection.record_resync_to_here(),
        "before-resync-source" => {
            connection.forget_resync_to_here();
            connection.forget_split_brain();
            if let Err(why) = blank_peers::remember(system, operand) {
                system.log(&why.english());
                // Unless a mark of the loss prevents all starts, the filled disk would count as current.
                if record::read(system).is_ok() {
                    return Ok(REFUSED);
                }
            }
        }
        // A verify has found differences, and its marks have no direction.
        "out-of-sync" => connection.forget_resync_to_here(),
        "after-resync-target" => {
            connection.record_cancelled_resyncs();
            system.log_error(connection.finish_resync());
        }
        TELL_STANDBYS => return lost_links::tell_standbys(context).map(|()| 0),
        LEAVE_THIRDS => return connection.leave_thirds().map(|()| 0).map_err(failed),
        FORCE_DISCONNECT => words = vec!["disconnect", "--force", operand],
        _ => {}
    }
    let code = system.hand_over(&Call::new("drbdadm", words));
    code.map_err(|why| failed(Message::from(why)))
}

fn start_task(context: Context<'_>, task: &str, operand: &str) {
    let mut argv = vec![NAME.to_string()];
    argv.extend(context.common_options());
    argv.extend([task, operand].map(String::from));
    if let Err(why) = context.system.spawn_daemon(&argv) {
        context.system.log(&format!("{operand}: {task}: {why}"));
    }
}
