//! The progress of long work on a disk: a bar, or without a terminal a line each minute.

use crate::admin::engine::decide::resync_pace::Pace;
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::ResourceName;
use crate::host::context::Context;
use crate::msg;
use crate::system::progress_bar::{TOTAL_BAR_LENGTH, disk_bar};
use indicatif::ProgressBar;
use std::collections::VecDeque;
use std::time::Duration;

const LINE_INTERVAL: Duration = Duration::from_secs(60);

/// The rate is the mean of about this time.
const PACE_WINDOW: Duration = Duration::from_mins(2);

pub(crate) struct DiskProgress<'a> {
    context: Context<'a>,
    label: Message,
    bar: ProgressBar,
    last_line: Duration,
    /// When how many bytes were left.
    samples: VecDeque<(Duration, u64)>,
}

impl<'a> DiskProgress<'a> {
    pub(crate) fn new(context: Context<'a>, resource: &ResourceName, what: Message) -> Self {
        let bar = disk_bar().with_prefix(context.console.language().text(&what));
        bar.set_draw_target(context.draw_target());
        DiskProgress {
            context,
            label: msg!("{}: {}", resource, what),
            bar,
            last_line: context.system.clock(),
            samples: VecDeque::new(),
        }
    }

    /// The rate and the time left come from how `bytes_left` falls.
    pub(crate) fn show(&mut self, done: u64, total: u64, bytes_left: u64) {
        let now = self.context.system.clock();
        while self.samples.len() > 1 && self.samples[1].0 + PACE_WINDOW <= now {
            self.samples.pop_front();
        }
        // Equal figures are one step of a coarse count, which began at the first of them.
        if self
            .samples
            .back()
            .is_none_or(|(_, left)| *left != bytes_left)
        {
            self.samples.push_back((now, bytes_left));
        }
        let (then, earlier) = self.samples[0];
        let pace = Pace::between(earlier, bytes_left, now - then).map(|it| it.to_message());

        let language = self.context.console.language();
        self.bar
            .set_message(pace.as_ref().map_or(String::new(), |it| language.text(it)));
        self.bar.set_position(done * TOTAL_BAR_LENGTH / total);
        if self.bar.is_hidden() && now >= self.last_line + LINE_INTERVAL {
            self.last_line = now;
            let line = msg!("{} {}%", self.label, (done * 100 / total));
            self.context.warn(match pace {
                Some(pace) => msg!("{} ({})", line, pace),
                None => line,
            });
        }
    }
}

impl Drop for DiskProgress<'_> {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
