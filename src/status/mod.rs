//! `xen-migrate status`, `where` and `hosts`. They print what [`crate::core::fleet`] finds.

mod dead_hosts;
mod fleet;
pub(crate) mod hosts;
pub(crate) mod json;
mod local;
mod lost_peers;
mod missing_hosts;
pub(crate) mod nagios;
mod notify;
pub(crate) mod rehearsal;
mod report;
mod summary;
mod table;
pub(crate) mod where_is;

use crate::cli::status::StatusArgs;
use crate::core::report::advice::Note;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::finding::Subject;
use crate::core::report::names::{BadName, DomuName, unique};
use crate::host::context::Context;
use crate::system::SleepEnd;
use report::ProblemReport;
use std::time::Duration;

/// `xen-migrate status`. With `--watch` it is repeated every two seconds, until it is interrupted
/// or nobody reads its output. With `--notify`, that program is told of the problems, and a failure
/// of `status` itself counts as one.
pub(crate) fn run(context: Context<'_>, args: &StatusArgs) -> CommandResult {
    loop {
        let mut report = ProblemReport::default();
        let result = inspect(context, args, &mut report);
        if let Some(program) = &args.notify {
            if let Err(failure) = &result {
                report.add(Subject::Program, "failure", Note::new(failure.text(), None));
            }
            notify::notify(context, program, args, &report, &result);
        }
        let exit = result?;
        if !args.watch
            || context.sleep(Duration::from_secs(2)) == SleepEnd::Interrupted
            || context.console.is_closed()
        {
            return Ok(exit);
        }
    }
}

/// Prints the status of this host or of the fleet once, and adds what is wrong to `report`.
fn inspect(context: Context<'_>, args: &StatusArgs, report: &mut ProblemReport) -> CommandResult {
    if args.asks_all_hosts() {
        fleet::run(context, args, report)
    } else {
        local::run(context, args, report)
    }
}

/// The domUs that were named, each once. The word `ALL` is skipped.
pub(crate) fn named_domus(words: &[String]) -> Result<Vec<DomuName>, Failure> {
    let mut domus: Vec<DomuName> = Vec::new();
    for word in words.iter().filter(|word| *word != "ALL") {
        let domu = word
            .parse()
            .map_err(|bad: BadName| Failure::new(Exit::Usage, bad))?;
        domus.push(domu);
    }
    Ok(unique(domus))
}
