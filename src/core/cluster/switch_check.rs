//! What a host of the cluster knows of its switches, and when it asks them again.
//!
//! A BMC has few sessions, and locks an account after a few wrong passwords. So the hosts ask at
//! different minutes of the hour, and ever more rarely after a failure.

use crate::core::power::{LevelReading, Power};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::report::stored_note::StoredMessage;
use crate::core::stored::state_file::Moment;
use crate::msg;
use serde::{Deserialize, Serialize};

const HOUR: u64 = 3600;
const MAX_HOURS: u64 = 8;

/// The last answer of one way. Its host was up then.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LevelCheck {
    pub asked_at: Moment,
    /// The hours until it is asked again.
    hours: u64,
    pub has_answered: bool,
    pub fault: Option<SwitchFault>,
}

/// Why a way would not switch its host off.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwitchFault {
    pub host: HostName,
    pub why: StoredMessage,
    /// It was off while the host was up, so its "off" proves nothing.
    pub is_of_other_machine: bool,
}

impl LevelCheck {
    pub(crate) fn new(
        reading: &LevelReading<'_>,
        earlier: Option<LevelCheck>,
        now: Moment,
    ) -> LevelCheck {
        let mut check = LevelCheck {
            asked_at: now,
            hours: 1,
            has_answered: reading.has_answered(),
            fault: SwitchFault::of(reading),
        };
        if let Some(earlier) = earlier.filter(|_| !check.has_answered) {
            if !earlier.has_answered {
                check.hours = earlier.hours.saturating_mul(2).min(MAX_HOURS);
            }
            // Silence does not make it the right switch.
            if earlier.is_of_other_machine() && !reading.answers.contains(&Power::On) {
                check.fault = earlier.fault;
            }
        }
        check
    }

    pub(crate) fn is_of_other_machine(&self) -> bool {
        self.fault.as_ref().is_some_and(|it| it.is_of_other_machine)
    }

    /// `position` is that of the asking host among `host_count` members.
    pub(crate) fn is_due(&self, now: Moment, position: usize, host_count: usize) -> bool {
        let offset = HOUR * position as u64 / host_count as u64;
        let hour_of = |moment: Moment| moment.0.saturating_sub(offset) / HOUR;
        hour_of(now).abs_diff(hour_of(self.asked_at)) >= self.hours
    }

    pub(crate) fn is_overdue(&self, now: Moment) -> bool {
        now.0.abs_diff(self.asked_at.0) / HOUR > self.hours
    }
}

impl SwitchFault {
    fn of(reading: &LevelReading<'_>) -> Option<SwitchFault> {
        let mut reasons = Vec::from_iter(reading.fault_if_host_is_up());
        reasons.extend(reading.complaints());
        for switch in &reading.way.switches {
            let why = switch.fault_of_line(&reading.way.host);
            reasons.extend(why.map(|why| msg!("{}: {}", switch.to_string(), why)));
        }
        (!reasons.is_empty()).then(|| SwitchFault {
            host: reading.way.host.clone(),
            why: StoredMessage::of(&Message::join(reasons, "; ")),
            is_of_other_machine: reading.is_off(),
        })
    }

    /// `askers` are the hosts that have found it.
    pub(crate) fn describe(&self, askers: &str) -> Message {
        msg!(
            "a switch for {} does not work from {}: {}",
            self.host,
            askers,
            self.why.to_message()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::power::table;

    /// The minutes of a day at which one of four hosts asks.
    fn minutes(answer: Power, position: usize) -> Vec<u64> {
        let table = table::parse("alpha fence_ipmilan ip=a").unwrap();
        let reading = LevelReading {
            way: &table.ways[0],
            answers: vec![answer],
        };
        let at = |minute| Moment(24 * HOUR + 60 * minute);
        let mut check = LevelCheck::new(&reading, None, at(0));
        let mut minutes = Vec::new();
        for minute in 0..24 * 60 {
            assert!(!check.is_overdue(at(minute)));
            if check.is_due(at(minute), position, 4) {
                check = LevelCheck::new(&reading, Some(check), at(minute));
                minutes.push(minute);
            }
        }
        minutes
    }

    #[test]
    fn each_host_has_its_own_minute() {
        assert_eq!(minutes(Power::On, 0)[..3], [60, 120, 180]);
        assert_eq!(minutes(Power::On, 1)[..3], [15, 75, 135]);
    }

    #[test]
    fn a_switch_that_fails_is_asked_ever_more_rarely() {
        let denied = Power::Unknown(Message::plain("denied"));
        assert_eq!(minutes(denied, 0), [60, 180, 420, 900, 1380]);
    }
}
