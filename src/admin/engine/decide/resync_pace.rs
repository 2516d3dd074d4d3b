//! How fast a resync is.

use crate::core::report::message::{Message, ToMessage};
use crate::core::report::size::Size;
use crate::msg;
use serde::Serialize;
use std::time::Duration;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) struct Pace {
    pub bytes_per_second: u64,
    pub seconds_left: u64,
}

impl Pace {
    /// From the bytes that were left at two moments. `None` if they have not become fewer.
    pub(crate) fn between(earlier: u64, now: u64, time: Duration) -> Option<Pace> {
        let done = earlier.checked_sub(now)?;
        let bytes_per_second = (done * 1000).checked_div(time.as_millis() as u64)?;
        Some(Pace {
            bytes_per_second,
            seconds_left: now.checked_div(bytes_per_second)?,
        })
    }
}

impl ToMessage for Pace {
    fn to_message(&self) -> Message {
        let (minutes, seconds) = (self.seconds_left / 60, self.seconds_left % 60);
        let left = format!("{}:{:02}:{seconds:02}", minutes / 60, minutes % 60);
        let rate = match self.bytes_per_second >> 10 {
            kib @ ..1024 => format!("{kib}K"),
            _ => Size(self.bytes_per_second).to_string(),
        };
        msg!("{}/s, {} left", rate, left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_progress_has_a_pace() {
        let time = Duration::from_secs(10);
        let pace = Pace::between(1100, 1000, time).unwrap();
        assert_eq!((pace.bytes_per_second, pace.seconds_left), (10, 100));
        assert_eq!(Pace::between(1000, 1000, time), None);
        assert_eq!(Pace::between(1000, 1100, time), None);
        assert_eq!(Pace::between(1100, 1000, Duration::ZERO), None);
    }
}
