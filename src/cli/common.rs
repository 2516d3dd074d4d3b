//! Options and value parsers that several applets use.

use crate::core::config::settings::LONGEST_TIME;
use crate::core::memory_stream::options::{Compression, Rate, WireOptions};
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::message::Message;
use crate::core::report::names::{BadName, DomuName, HostName, is_made_of};
use crate::core::report::xen::Toolstack;
use crate::msg;
use clap::Args;
use std::num::NonZeroU8;
use std::str::FromStr;
use std::time::Duration;
use thiserror::Error;

/// The heading of the global options in `--help`, after those of the verb. clap adds a colon.
const EVERYWHERE: &str = "Global options";

// No doc comment: clap would print it as the description of each applet.
#[derive(Debug, Args)]
pub struct GlobalOptions {
    /// Prefix for all paths, for tests (also: XEN_DRBD_ROOT)
    #[arg(long, global = true, value_name = "DIR", help_heading = EVERYWHERE)]
    pub root: Option<String>,
    /// Directories to search for tools first, as DIR1:DIR2
    #[arg(long, global = true, value_name = "DIRS", hide_short_help = true, help_heading = EVERYWHERE)]
    pub path: Option<String>,
    /// Toolstack to use [default: detect]
    #[arg(long, global = true, value_name = "xl|xm", value_parser = toolstack, help_heading = EVERYWHERE)]
    pub toolstack: Option<Toolstack>,
    /// Another process runs this command for WHO, and has chosen this host for it
    #[arg(long, global = true, hide = true, value_name = "WHO")]
    pub requester: Option<String>,
    /// The output is read on another host, in this language
    #[arg(long, global = true, hide = true, value_name = "en|fr", value_parser = ["en", "fr"])]
    pub remote_reader: Option<String>,
}

/// Why a value is refused. It stays a message on its way through clap, so it can be translated.
#[derive(Debug, Error)]
#[error("{}", .0.english())]
pub(crate) struct BadValue(pub Message);

/// The greatest length of `--reason`, in characters.
pub(crate) const LONGEST_REASON: usize = 1000;

/// The text of `--reason`, which is logged, stored and shown on other hosts.
pub(crate) fn reason(text: &str) -> Result<String, BadValue> {
    let text = text.trim();
    if text.is_empty() {
        return Err(BadValue(msg!("a few words on one line are expected")));
    }
    if text.chars().count() > LONGEST_REASON {
        return Err(BadValue(msg!(
            "too long, the limit is {} characters",
            LONGEST_REASON
        )));
    }
    if text.contains(char::is_control) {
        return Err(BadValue(msg!(
            "line breaks and other control characters are not allowed"
        )));
    }
    Ok(text.to_string())
}

/// Parses a time such as `90s`. One above [`LONGEST_TIME`] is shortened to that, because it
/// would overflow the clock.
pub(crate) fn time(word: &str) -> Result<Duration, BadValue> {
    humantime::parse_duration(word)
        .map(|time| time.min(LONGEST_TIME))
        .map_err(|_| BadValue(msg!("a time is expected, for example 90s, 4m or 2h")))
}

/// Refuses `ALL` together with names, because it is not clear which of them is a mistake.
/// `word_count` includes `ALL`, and `hint` is appended to the error as it is, without a space.
pub(crate) fn check_all_or_names(
    has_all: bool,
    word_count: usize,
    hint: &str,
) -> Result<(), Failure> {
    if has_all && word_count > 1 {
        let text = msg!("Use either ALL or names{}", hint);
        return Err(Failure::new(Exit::Usage, text));
    }
    Ok(())
}

/// Parses the name of one domU, and refuses `ALL`.
pub(crate) fn domu(word: &str) -> Result<DomuName, BadValue> {
    if word == "ALL" {
        return Err(BadValue(msg!("name one domU, not ALL")));
    }
    word.parse().map_err(|bad: BadName| BadValue(bad.why))
}

/// Parses the name of a host.
pub(crate) fn host(word: &str) -> Result<HostName, BadValue> {
    word.parse().map_err(|bad: BadName| BadValue(bad.why))
}

fn toolstack(word: &str) -> Result<Toolstack, BadValue> {
    match word {
        "xl" => Ok(Toolstack::Xl),
        "xm" => Ok(Toolstack::Xm),
        _ => Err(BadValue(msg!("xl or xm is expected"))),
    }
}

// `-v` and `-q`. No doc comment, as for `GlobalOptions`.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct Verbosity {
    /// Show each step
    #[arg(short, long, conflicts_with = "quiet")]
    pub verbose: bool,
    /// Print errors only
    #[arg(short, long)]
    pub quiet: bool,
}

// How the memory of a migration is sent. No doc comment, as for `GlobalOptions`.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct WireFlags {
    /// Limit all migrations together to RATE, as 50M (MiB/s) or 400Mbit; 0: no limit
    #[arg(long, value_name = "RATE", value_parser = expected::<Rate>)]
    pub bwlimit: Option<Rate>,
    /// Compress memory: auto (while that is faster), always or never
    #[arg(long, value_name = "WHEN", value_parser = expected::<Compression>)]
    pub compress: Option<Compression>,
}

impl From<WireFlags> for WireOptions {
    fn from(WireFlags { bwlimit, compress }: WireFlags) -> WireOptions {
        WireOptions { compress, bwlimit }
    }
}

/// Parses a value of a type such as [`Rate`], whose error only describes a valid value. The word
/// "expected" is put in front of that description.
pub(crate) fn expected<T: FromStr<Err = Message>>(word: &str) -> Result<T, BadValue> {
    word.parse()
        .map_err(|what: Message| BadValue(msg!("expected {}", what)))
}

/// The value of `--jobs`.
pub(crate) fn jobs<const MOST: u8>(word: &str) -> Result<NonZeroU8, BadValue> {
    match word.parse::<NonZeroU8>() {
        Ok(count) if count.get() <= MOST => Ok(count),
        _ => Err(BadValue(msg!("a number from 1 to {} is expected", MOST))),
    }
}

/// Parses the value of `--program`. The path is written into `command="…"` in authorized_keys
/// without quotes, and a shell reads it, so it may have plain characters only.
pub(crate) fn program(word: &str) -> Result<String, BadValue> {
    if word.starts_with('/') && is_made_of(word, "/._+-") {
        Ok(word.to_string())
    } else {
        Err(BadValue(msg!(
            "the full path of a program is expected, of letters, digits and / . _ + -"
        )))
    }
}
