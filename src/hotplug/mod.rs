//! `block-drbd`: Xen's hotplug script for `drbd:` disks (Xen's `docs/misc/block-scripts.txt`).
//!
//! Xen runs one process for each disk, all at once, and kills it after 40 seconds. During a
//! migration the guest is paused meanwhile, so few programs are run, no other host is asked, and
//! drbd.conf is taken from a cache that `migrate2` has written.
//!
//! * `add` attaches a disk, and `remove` detaches it.
//! * `caller` finds out what the toolstack is doing, and `resource` locks the disk's resource.
//! * `reservation` keeps a resource Primary for a disk that is about to be attached again.
//! * `background` demotes a resource when no other process is left to do it.

mod add;
pub mod background;
mod caller;

mod remove;
mod reservation;
mod resource;

use crate::cli::block_drbd::BlockDrbdVerb;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::join;
use crate::host::context::Context;
use crate::msg;
use crate::system::{To, shortened};
use crate::xen::store;
use std::time::Duration;

/// How long the script may work. With [`REPORT_LIMIT`] and the time to kill a program that hangs,
/// that is less than Xen's 40 seconds.
const WORK_LIMIT: Duration = Duration::from_secs(27);
/// How long it may take to report an error to the toolstack.
const REPORT_LIMIT: Duration = Duration::from_secs(3);
/// The length to which an error is shortened. xenstore limits the size of a value.
const LONGEST_ERROR: usize = 500;

/// Runs one call of the script, and returns its exit code. An error is also reported to the
/// toolstack.
pub fn run(context: Context<'_>, verb: &BlockDrbdVerb) -> CommandResult<i32> {
    let work = match verb {
        BlockDrbdVerb::Add { .. } => add::add,
        BlockDrbdVerb::Remove { .. } => remove::remove,
        BlockDrbdVerb::Background(task) => {
            background::run(context, task);
            return Ok(0);
        }
    };
    // The directory of the disk's backend in xenstore.
    let path = context.environment.xenbus_path.as_deref().unwrap_or("");
    if store::domid(path).is_none() {
        let text = msg!("XENBUS_PATH names no disk. Only Xen runs this command.");
        return Err(Failure::new(Exit::Usage, text));
    }
    let system = context.system;
    let deadline = system.clock() + WORK_LIMIT;
    system.set_program_deadline(deadline);
    let context = Context {
        deadline: Some(deadline),
        ..context
    };
    let Err(why) = work(context, path) else {
        return Ok(0);
    };
    system.log(&one_line(&why.english()));
    // The toolstack prints this line, so it is in the user's language. When this program runs `xl`
    // and reads its output, that is English, because it runs `xl` in the C locale.
    let line = one_line(&context.console.language().text(&why));
    system.set_program_deadline(system.clock() + REPORT_LIMIT);
    if store::report_error(system, path, &line).is_err() {
        context.console.say(To::Err, &line);
    }
    Ok(1)
}

/// Makes one short line of an error.
fn one_line(text: &str) -> String {
    shortened(&join(text.lines().map(str::trim), ". "), LONGEST_ERROR)
}
