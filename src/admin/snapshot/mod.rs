//! `xen-migrate snapshot` and `rollback`.
//!
//! This file only chooses among [`take`], [`delete`] and [`list`]; [`mod@rollback`] is a verb of
//! its own. [`decide`] makes the plans, and each host does its part in
//! [`super::engine::serve::snapshot`].

pub(crate) mod decide;
pub(super) mod delete;
mod list;
mod orders;
mod rollback;
pub(super) mod take;

pub(crate) use rollback::rollback;

use super::engine::command::HostSearch;
use crate::cli::snapshot::SnapshotArgs;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::host::context::Context;
use crate::host::write_hold;
use crate::msg;

pub(crate) fn run(context: Context<'_>, args: &SnapshotArgs) -> CommandResult {
    // This is the process that lets held writes go on when their time is over.
    if args.watch_hold {
        write_hold::watch(context.system);
        return Ok(Exit::Done);
    }
    let Some(domu) = args.domu.as_ref().filter(|_| !args.list && !args.json) else {
        return list::run(context, args);
    };
    let label = args.label.as_ref().filter(|it| it.0 != "ALL");
    if label != args.label.as_ref() && !args.delete {
        return Err(Failure::new(Exit::Usage, msg!("ALL is a reserved word")));
    }
    let command = format!("xen-migrate snapshot {domu}");
    HostSearch::for_domus(args.how.program.as_ref()).run(context, &command, |hosts| {
        if args.delete {
            delete::run(hosts, domu, label, args.how.consent)
        } else {
            take::run(hosts, domu, label, args)
        }
    })
}
