//! Tells what kind of line a peer has printed during a long command, such as a step or progress. A
//! peer tags its lines if it is asked to.
//!
//! The kind is a [`To`], which says where the line is to be shown here. A **tag** is a word before
//! the text, with its figures after commas: `@progress,1024,4096 TEXT`. [`add_tags`] writes it on
//! the peer, and [`split_tag`] reads it here.

use crate::core::report::names::join;
use crate::system::To;

/// The text as it is sent to a peer that has asked for tags.
pub(crate) fn add_tags(to: To, text: &str) -> String {
    let tag = match to {
        To::Step => "@step".to_string(),
        To::Progress {
            sent_bytes,
            memory_bytes,
        } => format!("@progress,{sent_bytes},{memory_bytes}"),
        To::CopyTotals { sent_mib, wire_mib } => format!("@copied,{sent_mib},{wire_mib}"),
        To::PauseTime { pause_ms } => format!("@paused,{pause_ms}"),
        To::Notice => "@notice".to_string(),
        To::Cancelled => "@cancelled".to_string(),
        // These get no tag, so the host that has asked takes them all for `To::Err`.
        To::Out | To::Machine | To::Err | To::Warning => return text.to_string(),
    };
    join(text.lines().map(|line| format!("{tag} {line}")), "\n")
}

/// Splits a line into its kind and its text. A line without a known tag counts as an error message.
pub(super) fn split_tag(line: &str) -> (To, &str) {
    let tagged = line
        .split_once(' ')
        .and_then(|(tag, text)| Some((parse_tag(tag)?, text)));
    tagged.unwrap_or((To::Err, line))
}

/// The kind that a tag stands for. `None`: the tag is unknown, or one of its figures is invalid.
fn parse_tag(tag: &str) -> Option<To> {
    // The limit is far above any size of memory, and keeps later calculations from overflowing.
    let number = |word: &str| word.parse::<u64>().ok().filter(|n| *n < 1 << 56);
    Some(match tag.split(',').collect::<Vec<_>>()[..] {
        ["@step"] => To::Step,
        ["@progress", sent, memory] => To::Progress {
            sent_bytes: number(sent)?,
            memory_bytes: number(memory)?,
        },
        ["@copied", sent, wire] => To::CopyTotals {
            sent_mib: number(sent)?,
            wire_mib: number(wire)?,
        },
        ["@paused", time] => To::PauseTime {
            pause_ms: time.parse().ok()?,
        },
        ["@notice"] => To::Notice,
        ["@cancelled"] => To::Cancelled,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_carries_the_figures_whatever_the_text_says() {
        let kinds = [
            To::Step,
            To::Err,
            To::Notice,
            To::Cancelled,
            To::PauseTime { pause_ms: 800 },
            To::Progress {
                sent_bytes: 3,
                memory_bytes: 7,
            },
            To::CopyTotals {
                sent_mib: 5,
                wire_mib: 2,
            },
        ];
        for to in kinds {
            let text = "  web: 30 % of 512 MiB";
            assert_eq!(split_tag(&add_tags(to, text)), (to, text));
        }
        assert_eq!(split_tag("@progress,x,1 text").0, To::Err);
    }
}
