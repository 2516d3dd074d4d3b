//! Tells what kind of line a peer has printed during a long command, such as a step or progress. A
//! peer tags its lines if it is asked to. Those of an older release are recognised by their English
//! text.
//!
//! The kind is a [`To`], which says where the line is to be shown here. A **tag** is a word before
//! the text, with its figures after commas: `@progress,1024,4096 TEXT`. [`add_tags`] writes it on
//! the peer, and [`split_tag`] reads it here. [`classify_untagged`] is for the older releases.

use crate::core::words::names::join;
use crate::core::words::names::{DomuName, HostName};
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

/// The kind of a line from an older peer, by its text. `hosts` are the source and the target.
pub(super) fn classify_untagged(line: &str, domu: &DomuName, hosts: &[&HostName]) -> To {
    if let Some((sent_mib, wire_mib)) = totals(line) {
        return To::CopyTotals { sent_mib, wire_mib };
    }
    if let Some((sent_bytes, memory_bytes)) = progress(line, domu) {
        return To::Progress {
            sent_bytes,
            memory_bytes,
        };
    }
    let is_host = |word: &str| {
        word.parse()
            .is_ok_and(|named: HostName| hosts.iter().any(|host| host.same_host(&named)))
    };
    // A step looks like `web: dom0-beta -> dom0-alpha` or `  dom0-beta: copying memory`.
    let is_step = match line.split_once(": ") {
        Some((word, rest)) if word == domu.as_str() => rest
            .split_once(" -> ")
            .is_some_and(|(from, _)| is_host(from)),
        Some((place, _)) => place.strip_prefix("  ").is_some_and(is_host),
        None => false,
    };
    if is_step { To::Step } else { To::Err }
}

/// Reads `  dom0-beta: 512 MiB of memory sent, 171 MiB on the wire`.
fn totals(line: &str) -> Option<(u64, u64)> {
    let figures = line.split_once(": ")?.1.strip_suffix(" MiB on the wire")?;
    let (sent, wire) = figures.split_once(" MiB of memory sent, ")?;
    Some((sent.parse().ok()?, wire.parse().ok()?))
}

/// Reads `  web: 30 % of 512 MiB, …`: the bytes so far and in all.
fn progress(text: &str, domu: &DomuName) -> Option<(u64, u64)> {
    let rest = text
        .trim_start()
        .strip_prefix(domu.as_str())?
        .strip_prefix(": ")?;
    let (percent, rest) = rest.split_once(" % of ")?;
    let (mib, _) = rest.split_once(" MiB")?;
    // The limits keep the figures of a faulty peer from overflowing below.
    let (percent, mib) = (
        percent.parse::<u64>().ok().filter(|p| *p <= 100)?,
        mib.parse::<u64>().ok().filter(|m| *m < 1 << 40)?,
    );
    let memory_bytes = mib << 20;
    Some((memory_bytes / 100 * percent, memory_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_begins_with_its_host() {
        let (web, alpha, beta) = (
            "web".parse().unwrap(),
            "alpha".parse().unwrap(),
            "beta".parse().unwrap(),
        );
        for (line, step) in [
            ("web: beta -> alpha", true),
            (
                "  beta: record: web leaving alpha open=web  (a crash from now on is known of)",
                true,
            ),
            ("  alpha: copying memory", true),
            ("web is now running on alpha (14 s).", false),
            ("  gamma: copying memory", false),
            ("  drbd: web is not connected", false),
            ("beta: no route", false),
        ] {
            assert_eq!(
                classify_untagged(line, &web, &[&alpha, &beta]) == To::Step,
                step,
                "{line}"
            );
        }
    }

    #[test]
    fn released_versions_say_how_far_they_are_in_a_line() {
        let web = "web".parse().unwrap();
        assert_eq!(
            progress("  web: 50 % of 512 MiB, 9.8 MiB/s, about 27 s left", &web),
            Some(((512 << 20) / 100 * 50, 512 << 20))
        );
        for other in [
            "  mail: 50 % of 512 MiB, x",
            "  web: it is 50 % of 512 MiB",
            "  web: 200 % of 1 MiB",
            "web runs on dom0-beta.",
            "",
        ] {
            assert_eq!(progress(other, &web), None, "{other}");
        }
    }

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
