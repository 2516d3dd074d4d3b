//! The progress of long work on a disk: a bar, or without a terminal a line each minute.

use crate::core::message::Message;
use crate::core::names::ResourceName;
use crate::host::context::Context;
use crate::msg;
use crate::system::progress_bar::{TOTAL_BAR_LENGTH, total_bar};
use indicatif::ProgressBar;
use std::time::Duration;

const LINE_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct DiskProgress<'a> {
    context: Context<'a>,
    label: Message,
    bar: ProgressBar,
    last_line: Duration,
}

impl<'a> DiskProgress<'a> {
    pub(super) fn new(context: Context<'a>, resource: &ResourceName, what: Message) -> Self {
        let bar = total_bar().with_prefix(context.console.language().text(&what));
        bar.set_draw_target(context.draw_target());
        DiskProgress {
            context,
            label: msg!("{}: {}", resource, what),
            bar,
            last_line: context.system.clock(),
        }
    }

    pub(super) fn show(&mut self, done: u64, total: u64) {
        self.bar.set_position(done * TOTAL_BAR_LENGTH / total);
        let now = self.context.system.clock();
        if self.bar.is_hidden() && now >= self.last_line + LINE_INTERVAL {
            self.last_line = now;
            self.context
                .warn(msg!("{} {}%", self.label, (done * 100 / total)));
        }
    }
}

impl Drop for DiskProgress<'_> {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
