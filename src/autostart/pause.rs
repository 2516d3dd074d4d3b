//! Spaces out the starts of `xen-drbd-auto`: after it has started one domU, it waits for the
//! configured pause before it starts the next.

use crate::core::config::settings::SettingsFile;
use crate::host::context::Context;
use crate::host::store::settings;
use std::time::Duration;

/// The configured pause between two starts, and when the last one was.
#[derive(Clone)]
pub(crate) struct StartPause {
    length: Duration,
    /// When the last domU was started, by the clock of the system.
    last_start: Option<Duration>,
}

impl StartPause {
    /// Reads the pause from the settings. An error in the setting is reported, and keeps no domU
    /// from starting.
    pub(crate) fn read(context: Context<'_>) -> StartPause {
        StartPause {
            length: settings::read(context, SettingsFile::Autostart).pause_between_starts,
            last_start: None,
        }
    }

    pub(crate) fn is_set(&self) -> bool {
        !self.length.is_zero()
    }

    pub(crate) fn record_start(&mut self, context: Context<'_>) {
        self.last_start = Some(context.system.clock());
    }

    /// Waits for what is left of the pause since the last start.
    pub(crate) fn wait(&mut self, context: Context<'_>) {
        let Some(last_start) = self.last_start.take() else {
            return;
        };
        if !self.is_set() {
            return;
        }
        let system = context.system;
        // Tell systemd that this process is alive before it sleeps.
        system.notify_service_manager("WATCHDOG=1");
        context.sleep((last_start + self.length).saturating_sub(system.clock()));
    }
}
