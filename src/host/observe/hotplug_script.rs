//! `block-drbd` from outside: the file that Xen runs, and its tasks in the background.

use crate::core::snapshot::{DomuSnapshot, Promoter, resources_of};
use crate::host::context::Context;
use crate::host::observe::inventory::BLOCK_DRBD;
use crate::system::System;
use std::io;
use std::path::Path;

/// `symlinks.sh` writes this line. The executable contains it too, so a link to it counts.
const MARK: &[u8] = b"# block-drbd of xen-drbd.";

/// Whether it runs xen-drbd's `block-drbd`. `None` if there is no such file.
pub(crate) fn is_ours(system: &dyn System) -> Option<bool> {
    let script = system.read(Path::new(BLOCK_DRBD)).ok()?;
    Some(script.windows(MARK.len()).any(|part| part == MARK))
}

/// Starts a task of `block-drbd` in a process of its own.
pub(crate) fn spawn_task(
    context: Context<'_>,
    task: impl IntoIterator<Item = String>,
) -> io::Result<()> {
    let mut argv = vec!["block-drbd".to_string()];
    argv.extend(context.common_options());
    argv.extend(task);
    context.system.spawn_daemon(&argv)
}

/// Before `xl migrate`, which goes on if this process is killed. No script would demote the domU's
/// `phy:` disks here after that. If the task cannot be started, the migration is no worse for it.
pub(crate) fn watch_migration(context: Context<'_>, here: &DomuSnapshot) {
    let phy = here.disks.iter().filter(|d| d.promoter != Promoter::Script);
    let resources = resources_of(phy);
    if resources.is_empty() {
        return;
    }
    let mut task = vec!["after-migration".to_string(), here.domu.to_string()];
    task.extend(resources.iter().map(ToString::to_string));
    if let Err(why) = spawn_task(context, task) {
        let text = format!("{}: block-drbd after-migration: {why}", here.domu);
        context.system.log(&text);
    }
}
