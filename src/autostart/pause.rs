//! Keeps the pause between the starts of two domUs.

use crate::core::autostart::pause::{self, PATH};
use crate::core::message::Message;
use crate::core::plain_text;
use crate::host::context::Context;
use crate::msg;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

pub(crate) struct StartPause {
    length: Duration,
    /// When the last domU was started, by the clock of the system.
    last_start: Option<Duration>,
}

impl StartPause {
    /// An error in the setting is reported, and keeps no domU from starting.
    pub(crate) fn read(context: Context<'_>) -> StartPause {
        let length = length(context).unwrap_or_else(|why| {
            context.warn(msg!("Warning: {}", why));
            Duration::ZERO
        });
        StartPause {
            length,
            last_start: None,
        }
    }

    pub(crate) fn is_set(&self) -> bool {
        !self.length.is_zero()
    }

    pub(crate) fn note_start(&mut self, context: Context<'_>) {
        self.last_start = Some(context.system.clock());
    }

    /// Waits until the next domU may be started.
    pub(crate) fn wait(&mut self, context: Context<'_>) {
        let Some(last_start) = self.last_start.take().filter(|_| self.is_set()) else {
            return;
        };
        let system = context.system;
        system.notify("WATCHDOG=1");
        context.sleep((last_start + self.length).saturating_sub(system.clock()));
    }
}

fn length(context: Context<'_>) -> Result<Duration, Message> {
    match context.system.read(Path::new(PATH)) {
        Ok(bytes) => pause::parse(&plain_text::read(&bytes)),
        Err(why) if why.kind() == ErrorKind::NotFound => Ok(Duration::ZERO),
        Err(why) => Err(msg!("{}: {}", PATH, why)),
    }
}
