//! The requests to a peer for `stop`, `start`, `forget` and `--cold`, and their encoding.
//!
//! A request is sent as `lifecycle DOMU` and a few words, such as `lifecycle web stop 300`.

use crate::core::protocol::parsing::parse_each;
use crate::core::protocol::{decode_hex, hex};
use crate::core::report::names::{ResourceName, join};
use crate::core::stored::domu_record::{StopMark, Takeover};
use std::time::Duration;

/// How long a guest gets to shut down.
pub(crate) const DEFAULT_TIMEOUT: Duration = Duration::from_mins(5);

/// The longest timeout of a request, in seconds. A longer one is shortened to it.
const MAX_TIMEOUT_SECONDS: u64 = 86_400;

/// A request to a peer about one domU. Each can be repeated without harm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LifecycleRequest {
    /// Record a `stop` or a `start`, unless a later one is known.
    Mark(StopMark),
    /// Shut the domU down within this time. A `Mark` was sent before.
    Stop(Duration),
    /// Remove all that is kept of the domU.
    Forget,
    /// Hide the copy of its config: its home has none any more.
    HideConfig,
    /// On the source of a cold move: save that the domU leaves, disconnect the third hosts of these
    /// resources, and shut it down within this time.
    HaltForColdMove(Duration, Vec<ResourceName>),
    /// On the target of a cold move, or on its source after a failure: start the domU, from a
    /// config that has these resources.
    BootForColdMove(Vec<ResourceName>),
    /// On the source of a cold move: save that the domU runs on the target.
    ConfirmColdMove,
    /// The domU runs here, and is to be kept in place of its home.
    TakeOver(Takeover),
    /// The domU that was kept here runs on another host.
    EndTakeover,
    /// An operator has started the domU on data that a failover had left behind. Only 0.10.0 sends
    /// this.
    AcceptOldData,
}

impl LifecycleRequest {
    /// The words after `lifecycle DOMU`. Other releases send and parse them too, so they stay as
    /// they are, even where a variant has a plainer name.
    pub fn words(&self) -> String {
        let seconds = |time: &Duration| time.as_secs().min(MAX_TIMEOUT_SECONDS);
        match self {
            LifecycleRequest::Mark(mark) => {
                let json = serde_json::to_string(mark).unwrap_or_default();
                format!("mark {}", hex(json.as_bytes()))
            }
            LifecycleRequest::Stop(time) => format!("stop {}", seconds(time)),
            LifecycleRequest::Forget => "forget".to_string(),
            LifecycleRequest::HideConfig => "hide-config".to_string(),
            LifecycleRequest::HaltForColdMove(time, to_disconnect) if to_disconnect.is_empty() => {
                format!("halt {}", seconds(time))
            }
            LifecycleRequest::HaltForColdMove(time, to_disconnect) => {
                let names = join(to_disconnect, " ");
                format!("halt-holding-off {} {names}", seconds(time))
            }
            LifecycleRequest::BootForColdMove(used) if used.is_empty() => "boot".to_string(),
            LifecycleRequest::BootForColdMove(used) => format!("boot-with {}", join(used, " ")),
            LifecycleRequest::ConfirmColdMove => "left".to_string(),
            LifecycleRequest::TakeOver(Takeover { home: Some(home) }) => {
                format!("take-over {home}")
            }
            LifecycleRequest::TakeOver(Takeover { home: None }) => "take-over".to_string(),
            LifecycleRequest::EndTakeover => "end-take-over".to_string(),
            LifecycleRequest::AcceptOldData => "accept-old-data".to_string(),
        }
    }

    /// Parses the words after `lifecycle DOMU`.
    pub(crate) fn from_words(words: &[&str]) -> Option<LifecycleRequest> {
        let parse_timeout = |word: &str| {
            let seconds = word.parse().ok().filter(|n| *n <= MAX_TIMEOUT_SECONDS)?;
            Some(Duration::from_secs(seconds))
        };
        Some(match words {
            ["mark", digits] => {
                let json = String::from_utf8(decode_hex(digits)?).ok()?;
                let mark = serde_json::from_str(&json).ok();
                LifecycleRequest::Mark(mark.filter(StopMark::is_well_formed)?)
            }
            ["stop", seconds] => LifecycleRequest::Stop(parse_timeout(seconds)?),
            ["forget"] => LifecycleRequest::Forget,
            ["hide-config"] => LifecycleRequest::HideConfig,
            ["halt", seconds] => {
                LifecycleRequest::HaltForColdMove(parse_timeout(seconds)?, Vec::new())
            }
            ["halt-holding-off", seconds, to_disconnect @ ..] => LifecycleRequest::HaltForColdMove(
                parse_timeout(seconds)?,
                parse_resources(to_disconnect)?,
            ),
            ["boot"] => LifecycleRequest::BootForColdMove(Vec::new()),
            ["boot-with", used @ ..] => LifecycleRequest::BootForColdMove(parse_resources(used)?),
            ["left"] => LifecycleRequest::ConfirmColdMove,
            ["end-take-over"] => LifecycleRequest::EndTakeover,
            ["accept-old-data"] => LifecycleRequest::AcceptOldData,
            ["take-over"] => LifecycleRequest::TakeOver(Takeover { home: None }),
            ["take-over", home] => LifecycleRequest::TakeOver(Takeover {
                home: Some(home.parse().ok()?),
            }),
            _ => return None,
        })
    }

    /// How many seconds the peer may take.
    pub fn timeout_seconds(&self) -> u64 {
        match self {
            // The extra time is for demoting each disk afterwards.
            LifecycleRequest::Stop(time) | LifecycleRequest::HaltForColdMove(time, _) => {
                time.as_secs().min(MAX_TIMEOUT_SECONDS) + 300
            }
            // It may wait five minutes for other starts, and `xl create` takes longer the larger
            // the guest is.
            LifecycleRequest::BootForColdMove(_) => 3600,
            // The other requests wait for no guest.
            _ => 90,
        }
    }
}

/// Parses a list of at least one resource.
fn parse_resources(words: &[&str]) -> Option<Vec<ResourceName>> {
    parse_each(words).filter(|names| !names.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::protocol::MAX_REQUEST_BYTES;
    use crate::core::stored::state_file::Moment;

    fn parsed(words: &str) -> Option<LifecycleRequest> {
        LifecycleRequest::from_words(&words.split(' ').collect::<Vec<_>>())
    }

    #[test]
    fn requests_are_parsed_as_they_were_written() {
        let longest = "𝄞".repeat(1000);
        let mark = StopMark::superseding(None, true, Moment(7), &longest, Some(&longest));
        for request in [
            LifecycleRequest::Mark(mark),
            LifecycleRequest::Stop(DEFAULT_TIMEOUT),
            LifecycleRequest::Forget,
            LifecycleRequest::HideConfig,
            LifecycleRequest::HaltForColdMove(Duration::ZERO, vec![]),
            LifecycleRequest::HaltForColdMove(DEFAULT_TIMEOUT, vec!["r0".parse().unwrap()]),
            LifecycleRequest::BootForColdMove(vec![]),
            LifecycleRequest::BootForColdMove(vec!["r0".parse().unwrap(), "r1".parse().unwrap()]),
            LifecycleRequest::ConfirmColdMove,
            LifecycleRequest::EndTakeover,
            LifecycleRequest::AcceptOldData,
            LifecycleRequest::TakeOver(Takeover { home: None }),
            LifecycleRequest::TakeOver(Takeover {
                home: Some("dom0-a".parse().unwrap()),
            }),
        ] {
            assert!(request.words().len() < MAX_REQUEST_BYTES - 600);
            assert_eq!(parsed(&request.words()), Some(request));
        }
    }

    #[test]
    fn anything_else_is_refused() {
        let escape = hex(br#"{"off":true,"serial":1,"since":1,"by":"\u001b"}"#);
        let escape = format!("mark {escape}");
        for words in [
            "",
            "mark",
            "mark 7b",
            "mark zz",
            &escape,
            "stop",
            "stop -1",
            "halt 86401",
            "halt-holding-off 300",
            "boot web",
            "destroy",
        ] {
            assert_eq!(parsed(words), None, "{words}");
        }
    }
}
