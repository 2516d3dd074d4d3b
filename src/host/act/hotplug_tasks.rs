//! Starts the tasks that `block-drbd` does in the background.

use crate::core::storage::{DiskView, Promoter, own_resources_of};
use crate::core::view::DomuView;
use crate::host::context::Context;
use std::io;

/// Starts a task of `block-drbd` in a process of its own.
pub(crate) fn spawn(
    context: Context<'_>,
    task: impl IntoIterator<Item = String>,
) -> io::Result<()> {
    let mut argv = vec!["block-drbd".to_string()];
    argv.extend(context.common_options());
    argv.extend(task);
    context.system.spawn_daemon(&argv)
}

/// Starts a task that demotes the domU's `phy:` disks once the domU has migrated away. No hotplug
/// script demotes such disks, so they would stay Primary if this process were killed while
/// `xl migrate` goes on. If the task cannot be started, that is only logged, and the migration goes
/// ahead.
pub(crate) fn spawn_demote_after_migration(context: Context<'_>, here: &DomuView) {
    let is_phy = |disk: &&DiskView| disk.promoter != Promoter::HotplugScript;
    let resources = own_resources_of(here.disks.iter().filter(is_phy));
    if resources.is_empty() {
        return;
    }
    let mut task = vec!["after-migration".to_string(), here.domu.to_string()];
    task.extend(resources.iter().map(ToString::to_string));
    if let Err(why) = spawn(context, task) {
        let text = format!("{}: block-drbd after-migration: {why}", here.domu);
        context.system.log(&text);
    }
}
