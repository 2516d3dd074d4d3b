//! Tells the operator how much of the memory a live migration has sent.

use crate::core::snapshot::DomuSnapshot;
use crate::host::context::Context;
use crate::migration::progress::{self, Progress};
use crate::msg;
use crate::system::To;

/// Remembers which lines about the progress were printed, so that none is repeated.
#[derive(Default)]
pub(super) struct ProgressLines {
    /// Up to how many tenths of the memory a line was printed.
    printed_tenths: u64,
    /// It was printed that changed memory is being sent again.
    has_announced_resending: bool,
}

impl ProgressLines {
    /// Shows that `sent_bytes` have been sent so far: on the bar, or else with a line for each
    /// tenth of the memory.
    pub(super) fn show(
        &mut self,
        context: Context<'_>,
        here: &DomuSnapshot,
        progress: &mut Progress<'_>,
        sent_bytes: u64,
    ) {
        let memory_bytes = here.memory() << 20;
        if memory_bytes == 0 {
            return;
        }
        progress.note_sent(sent_bytes, memory_bytes);

        let tenths = (sent_bytes * 10 / memory_bytes).min(10);
        if tenths > self.printed_tenths && progress.needs_lines() {
            self.printed_tenths = tenths;
            let now = context.system.clock();
            let elapsed = now.saturating_sub(progress.copying_since);
            let text = msg!(
                "  {}: {} % of {} MiB, {} MiB/s",
                here.domu,
                tenths * 10,
                memory_bytes >> 20,
                progress::format_rate(sent_bytes, elapsed.as_secs_f64())
            );
            let to = To::Progress {
                sent_bytes,
                memory_bytes,
            };
            context.console.print_message(to, &text);
        }

        // Pages that the guest changes meanwhile are sent again, which can take long. The operator
        // is told so when the bytes exceed the memory by 5 %.
        let memory_plus_5_percent = memory_bytes / 20 * 21;
        if !self.has_announced_resending && sent_bytes > memory_plus_5_percent {
            self.has_announced_resending = true;
            let (us, domu) = (&here.host, &here.domu);
            context.step(msg!(
                "  {}: sending again what {} has changed meanwhile",
                us,
                domu
            ));
        }
    }
}
