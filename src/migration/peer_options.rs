//! The options in the request of a live `reverse`: the target writes them, and the sender reads them.
//!
//! They come from the command line and from the domU's table entry on the target. The options of
//! that entry were written for migrating the domU away, and serve for its way back too.

use crate::cli::migrate::MigrateFlags;
use crate::core::config::migrate_options::{self, BadOption, CheckedOptions};
use crate::core::memory_stream::options::WireOptions;
use crate::core::pause::MaxPause;
use crate::core::report::check::Check;
use crate::core::report::names::DomuName;
use crate::core::report::xen::Toolstack;
use crate::core::view::DomuView;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::msg;
use std::str::FromStr;

/// The options that a request has. One that is added here has to be written and read.
fn of_request(max_pause: Option<MaxPause>, ignore: &[Check], wire: WireOptions) -> MigrateFlags {
    MigrateFlags {
        max_pause,
        ignore: ignore.to_vec(),
        wire,
        // The target takes care of these itself.
        dry_run: false,
        cold: false,
        timeout: None,
        reason: None,
        // These are for a domU that has to leave its host.
        never_cancel: false,
        emptying: false,
    }
}

/// The words for the peer: the toolstack's options, and ours.
pub(super) fn write(
    context: Context<'_>,
    host_state: &HostState,
    here: &DomuView,
    ignored: &[Check],
) -> Vec<String> {
    let typed = context.migrate_flags;
    let toolstack_words = toolstack_options(context, host_state, &here.domu);
    // The `--max-pause` of the table entry holds even if its other options are ignored.
    let in_entry = here.max_pause.as_ref().and_then(|it| it.parse().ok());
    let flags = of_request(typed.max_pause.or(in_entry), ignored, typed.wire);
    [toolstack_words, flags.arguments()].concat()
}

/// Reads what [`write()`] has written: the options for the sender's `toolstack`, and ours.
pub(super) fn read(
    toolstack: Toolstack,
    words: &[String],
) -> Result<(CheckedOptions, MigrateFlags), BadOption> {
    // A request may have some options that a table entry may not. The other words are checked like
    // an entry, which also refuses one of these with an invalid value.
    let mut wire = WireOptions::default();
    let mut others = Vec::new();
    for word in words {
        if let Some(mode) = value_after("--compress=", word) {
            wire.compress = Some(mode);
        } else if let Some(rate) = value_after("--bwlimit=", word) {
            wire.bwlimit = Some(rate);
        } else {
            others.push(word.clone());
        }
    }
    let options = migrate_options::check_from_peer(toolstack, &others)?;
    let flags = of_request(options.max_pause, &options.ignored_checks, wire);
    Ok((options, flags))
}

fn value_after<T: FromStr>(prefix: &str, word: &str) -> Option<T> {
    word.strip_prefix(prefix)?.parse().ok()
}

/// The options for the toolstack from the domU's table entry.
///
/// A peer accepts only some of the toolstack's options from another host. If the entry has any
/// other, the toolstack's default options take the place of them all.
fn toolstack_options(context: Context<'_>, host_state: &HostState, domu: &DomuName) -> Vec<String> {
    let toolstack = host_state.toolstack;
    let Some(entry) = host_state.table.entry(domu) else {
        return migrate_options::default_options(toolstack);
    };
    // This is the check that the peer will make when it gets the options.
    let bad = match migrate_options::check_from_peer(toolstack, &entry.options) {
        Ok(checked) => return checked.words,
        Err(bad) => bad,
    };
    // An option that is valid for a migration from here is no mistake, and gets no warning.
    let is_valid_here = migrate_options::check(toolstack, &entry.options).is_ok();
    if is_valid_here {
        context.step(msg!("options of the entry are ignored: {}", bad));
    } else {
        context.warn(msg!("Warning: options of the entry are ignored: {}", bad));
    }
    migrate_options::default_options(toolstack)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_of_a_request_are_read_and_written_alike() {
        let words = "--live --max-pause=1s --ignore=cpu --compress=never --bwlimit=5M";
        let words = Vec::from_iter(words.split(' ').map(String::from));
        let (options, flags) = read(Toolstack::Xl, &words).unwrap();
        assert_eq!([options.words, flags.arguments()].concat(), words);
        for bad in ["--compress=zip", "compress=never", "--cold"] {
            assert!(read(Toolstack::Xl, &[bad.to_string()]).is_err(), "{bad}");
        }
    }
}
