//! Shows the progress of a live migration, as a bar and as `--json` events, and measures its
//! transfer rate and duration.

use crate::core::pause::millis;
use crate::core::report::event::Event;
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::stored::history::MemoryCopy;
use crate::core::view::DomuView;
use crate::host::context::Context;
use crate::host::store::last_migration;
use crate::migration::pause;
use crate::msg;
use crate::system::{To, progress_bar};
use indicatif::{MultiProgress, ProgressBar};
use std::time::Duration;

/// The progress of one migration, and how it is shown.
pub(crate) struct Progress<'a> {
    context: Context<'a>,
    domu: DomuName,
    began: Duration,
    /// When `xl` began to copy the memory, if it runs on this host.
    pub copying_since: Duration,
    /// How long the guest stood still, if that is known.
    pub pause: Option<Duration>,
    /// What went over the network, if the transport has reported it.
    pub wire_mib: Option<u64>,
    /// How many bytes have been sent so far. `None` before the first report.
    sent_bytes: Option<u64>,
    /// Up to how many tenths of the memory a line was printed.
    printed_tenths: u64,
    meter: RateMeter,
    bar: ProgressBar,
    /// Draws `bar`, which is added to it at the first report.
    bars: MultiProgress,
}

impl<'a> Progress<'a> {
    pub(crate) fn new(context: Context<'a>, domu: &DomuName) -> Progress<'a> {
        let began = context.system.clock();
        let _ = last_migration::percent(domu).save(context.system, &0);
        let bars = MultiProgress::with_draw_target(context.draw_target());
        Progress {
            context,
            domu: domu.clone(),
            began,
            copying_since: began,
            pause: None,
            wire_mib: None,
            sent_bytes: None,
            printed_tenths: 0,
            meter: RateMeter::default(),
            bar: progress_bar::migration_bar(domu.as_str(), 0),
            bars,
        }
    }

    /// Shows that this host has sent `sent_bytes` so far: on the bar, or else with a line for each
    /// tenth of the memory.
    pub(super) fn show_sent(&mut self, here: &DomuView, sent_bytes: u64) {
        let (context, domu, memory_bytes) = (self.context, &here.domu, here.memory() << 20);
        if memory_bytes == 0 {
            return;
        }
        let sent_before = self.sent_bytes.unwrap_or(0);
        self.record_sent(sent_bytes, memory_bytes);

        let tenths = (sent_bytes * 10 / memory_bytes).min(10);
        if tenths > self.printed_tenths && self.needs_lines() {
            self.printed_tenths = tenths;
            let elapsed = context.system.clock().saturating_sub(self.copying_since);
            let (percent, mib) = (tenths * 10, here.memory());
            let rate = format_rate(sent_bytes, elapsed.as_secs_f64());
            let text = msg!("  {}: {} % of {} MiB, {} MiB/s", domu, percent, mib, rate);
            let to = To::Progress {
                sent_bytes,
                memory_bytes,
            };
            context.console.print_message(to, &text);
        }

        // Pages that the guest changes meanwhile are sent again, which can take long. The operator
        // is told so when the bytes exceed the memory by 5 %.
        if (sent_before..sent_bytes).contains(&(memory_bytes / 20 * 21)) {
            let us = &here.host;
            let text = msg!(
                "  {}: sending again what {} has changed meanwhile",
                us,
                domu
            );
            context.step(text);
        }
    }

    /// Records that `bytes` of the `memory` have been sent: for the bar, for `status`, and for
    /// `--json`. A peer that reports only each tenth may report less than was known before. That is
    /// ignored, so the bar never runs backwards.
    pub(crate) fn record_sent(&mut self, bytes: u64, memory: u64) {
        let now = self.context.system.clock();
        let before = self.sent_bytes.unwrap_or(0);
        let bytes = bytes.max(before);
        // The percentage is rounded down to steps of 5 %, because each change writes a file.
        let twentieths = |bytes: u64| bytes * 20 / memory.max(1);
        let percent = |bytes: u64| twentieths(bytes) * 5;
        if percent(bytes) != percent(before) {
            let copied = percent(bytes).min(100);
            let _ = last_migration::percent(&self.domu).save(self.context.system, &copied);
        }
        if self.sent_bytes.is_none() {
            self.bar = self.bars.add(self.bar.clone());
        }
        self.sent_bytes = Some(bytes);
        self.meter.record(now, bytes, memory);
        self.bar.set_length(memory);
        self.bar.set_position(bytes);
        if let Some(events) = self.context.events {
            events(&Event::Progress {
                domu: self.domu.clone(),
                sent_bytes: bytes,
                memory_bytes: memory,
                seconds: now.saturating_sub(self.copying_since).as_secs_f64(),
            });
        } else {
            self.context
                .console
                .report_progress(&self.domu, bytes, memory);
        }
    }

    /// Whether there is neither a terminal with a bar nor `--json`, so that lines are printed.
    pub(crate) fn needs_lines(&self) -> bool {
        self.bars.is_hidden() && self.context.events.is_none()
    }

    /// Removes the bar from the terminal.
    pub(crate) fn clear_bar(&self) {
        self.bar.finish_and_clear();
    }

    /// Takes the bar away while lines are printed.
    pub(crate) fn print_above_bar(&self, print: impl FnOnce()) {
        self.bars.suspend(print);
    }

    /// The figures of the memory copy that has just ended, for the history.
    pub(crate) fn memory_copy_figures(&self, memory_mib: u64) -> MemoryCopy {
        let now = self.context.system.clock();
        MemoryCopy {
            memory_mib,
            wire_mib: self.wire_mib,
            seconds: now.saturating_sub(self.copying_since).as_secs(),
        }
    }

    /// The duration, rate and pause: `14 s, 61 MiB/s, paused 0.8 s`.
    pub(crate) fn timing_summary(&self) -> Message {
        let time = format_duration(self.context.system.clock().saturating_sub(self.began));
        let time_and_rate = match self.meter.rate() {
            Some(rate) => msg!("{}, {} MiB/s", time, rate),
            None => time,
        };
        let pause = self.pause.map(millis).map(format_pause);
        Message::join([time_and_rate].into_iter().chain(pause), ", ")
    }
}

pub(crate) fn format_pause(milliseconds: u32) -> Message {
    msg!("paused {}", pause::format_seconds(milliseconds))
}

/// Measures the rate of the memory copy, from the first completed tenth of the memory to the last.
/// That leaves out the waits before and after the copy. It counts whole tenths because `reverse`
/// learns no more from its peer, and both directions should show the same rate.
#[derive(Default)]
struct RateMeter {
    first: Option<Reading>,
    last: Reading,
}

/// How many bytes were sent by a certain time.
#[derive(Clone, Copy, Default)]
struct Reading {
    time: Duration,
    bytes: u64,
}

impl RateMeter {
    fn record(&mut self, time: Duration, sent: u64, memory: u64) {
        // A peer's percentage becomes `memory / 100 * percent`, and this has to round alike.
        let tenth = (memory / 100 * 10).max(1);
        let bytes = (sent / tenth).min(10) * tenth;
        if bytes > self.last.bytes {
            self.last = Reading { time, bytes };
            self.first.get_or_insert(self.last);
        }
    }

    /// The rate in MiB/s. `None` if the copy was too fast for two readings.
    fn rate(&self) -> Option<String> {
        let first = self.first?;
        let seconds = self.last.time.saturating_sub(first.time).as_secs_f64();
        (seconds > 0.0).then(|| format_rate(self.last.bytes - first.bytes, seconds))
    }
}

/// Formats a rate in MiB/s.
pub(crate) fn format_rate(bytes: u64, seconds: f64) -> String {
    let rate = bytes as f64 / seconds.max(0.001) / 1_048_576.0;
    // One decimal for a rate that would be printed as less than 10, and none otherwise.
    let digits = usize::from(rate < 9.95);
    format!("{rate:.digits$}")
}

/// Formats a time as `14 s` or `2 min 5 s`.
pub(crate) fn format_duration(time: Duration) -> Message {
    match (time.as_secs_f64().round() as u64).max(1) {
        seconds @ ..60 => msg!("{} s", seconds),
        seconds => msg!("{} min {} s", seconds / 60, seconds % 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_hosts_measure_the_same_rate() {
        let memory = 40 << 20;
        let (mut source, mut target) = (RateMeter::default(), RateMeter::default());
        // The target needs 15 seconds to build the domain, and 10 more after the copy.
        for second in 0..=35_u64 {
            let time = Duration::from_secs(second);
            let tenths = second.saturating_sub(15).min(10);
            source.record(time, memory / 10 * tenths + 4096 * second, memory);
            if (16..=25).contains(&second) {
                target.record(time, memory / 100 * (10 * tenths), memory);
            }
        }
        assert_eq!(source.rate().as_deref(), Some("4.0"));
        assert_eq!(target.rate(), source.rate());
    }

    #[test]
    fn times_and_rates_are_short() {
        let printed = |seconds| format_duration(Duration::from_secs_f64(seconds)).english();
        assert_eq!(
            [printed(0.2), printed(13.6), printed(59.7), printed(125.0)],
            ["1 s", "14 s", "1 min 0 s", "2 min 5 s"]
        );
        assert_eq!(format_rate(64 << 20, 1.0), "64");
        assert_eq!(format_rate(3 << 20, 2.0), "1.5");
    }
}
