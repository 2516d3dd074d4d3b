//! The verbs that change the hosts' volumes and files: they work over root's own login, since no
//! migration key may do any of that.
//!
//! | folder | what it has |
//! | --- | --- |
//! | [`guest`] | `create`, `edit`, `remove`, `disk add --for` and `migrate --make-home` |
//! | [`snapshot`] | `snapshot` and `rollback` |
//! | [`disk`] | `disk`, and the jobs that make, grow, move and rebuild a disk |
//! | [`engine`] | finds the hosts, surveys them, and has them carry out orders |
//!
//! Each uses only those below it, and has its decisions in a `decide` folder, which touches nothing.

pub(crate) mod disk;
pub(crate) mod engine;
pub(crate) mod guest;
pub(crate) mod snapshot;

use crate::cli::disk::{DiskArgs, DiskVerb};
use crate::core::report::exit::CommandResult;
use crate::host::context::Context;

/// Runs `xen-migrate disk`. Two of its forms belong to other folders: `--step` is the way in which
/// every order of the engine reaches a host, and `add --for` changes a guest.
pub(crate) fn run_disk(context: Context<'_>, args: &DiskArgs) -> CommandResult {
    match &args.verb {
        _ if args.step => engine::serve::serve(context),
        Some(verb @ DiskVerb::Add(add)) if let Some(domu) = &add.domu => {
            disk::with_hosts(context, args, verb, |hosts, command| {
                guest::add_disk::run(hosts, add, domu, command)
            })
        }
        _ => disk::run(context, args),
    }
}
