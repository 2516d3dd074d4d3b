//! The arguments of the verb `receive`, which runs the receiving side of `xl migrate`:
//!
//! ```text
//! receive web stream=frames promote=r0 primary=r0,r1 shared=big beta xl migrate-receive -e
//! ```
//!
//! Each option after the domU may be missing, but their order is fixed. This program writes the
//! request up to there, and `xl migrate` appends the rest: the target, and its own command line.

use super::parsing::parse_resources;
use super::writing::with_spaces;
use super::{IncomingDomu, RequestKind};
use crate::core::action::ReceiveChecks;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::core::view::PROTOCOL;

/// The option of `receive` for [`IncomingDomu::has_frames`].
const FRAMED_STREAM_OPTION: &str = "stream=frames";

/// The beginning of a `receive` request. `xl migrate` appends the host and `xl migrate-receive` to
/// its transport command (`xl_migrate.c`, `create_migration_child`), which completes it.
pub(crate) fn start_of_receive_request(
    from: &HostName,
    domu: &DomuName,
    has_frames: bool,
    checks: &ReceiveChecks,
) -> Vec<String> {
    let options = receive_options(has_frames, checks);
    let request = format!("xen-migrate/{PROTOCOL} from={from} receive {domu}{options}");
    request.split(' ').map(str::to_string).collect()
}

/// The options of a `receive` request: ` stream=frames promote=r0 primary=r0,r1 shared=big`.
pub(super) fn receive_options(has_frames: bool, checks: &ReceiveChecks) -> String {
    let word = |name: &str, resources: &[ResourceName]| match resources {
        [] => String::new(),
        _ => format!(" {name}={}", join(resources, ",")),
    };
    with_spaces(has_frames.then_some(FRAMED_STREAM_OPTION))
        + &word("promote", &checks.to_promote)
        + &word("primary", &checks.must_be_primary)
        + &word("shared", &checks.shared_resources)
}

/// Parses the arguments of `receive` after the domU.
pub(super) fn parse_receive(domu: DomuName, words: &[&str]) -> Option<RequestKind> {
    let has_frames = words.first() == Some(&FRAMED_STREAM_OPTION);
    let mut words = &words[usize::from(has_frames)..];
    // Takes the next word if it is this option, and returns its resources. An absent option has
    // none.
    let mut take_option = |name: &str| match words.split_first() {
        Some((word, rest)) if word.starts_with(name) => {
            words = rest;
            parse_resources(&word[name.len()..])
        }
        _ => Some(vec![]),
    };
    let checks = ReceiveChecks {
        to_promote: take_option("promote=")?,
        must_be_primary: take_option("primary=")?,
        shared_resources: take_option("shared=")?,
    };
    let [host, "xl", words @ ..] = words else {
        return None;
    };
    let host = host.parse().ok()?;
    Some(RequestKind::Receive {
        incoming: Some(IncomingDomu {
            domu,
            host,
            has_frames,
            checks,
        }),
        xl_arguments: checked_xl_arguments(words)?,
    })
}

/// Accepts the arguments `[-t] [-T] [-v…] migrate-receive [-e] [-d] [-p] [--debug]`, and nothing
/// else. `xl_migrate.c` composes them.
pub(super) fn checked_xl_arguments(words: &[&str]) -> Option<Vec<String>> {
    let at = words.iter().position(|w| *w == "migrate-receive")?;
    let is_verbose_flag = |w: &str| {
        w.len() > 1 && w.len() <= 16 && w.starts_with('-') && w[1..].chars().all(|c| c == 'v')
    };
    let are_global_flags_valid = words[..at]
        .iter()
        .all(|w| matches!(*w, "-t" | "-T") || is_verbose_flag(w));
    let are_receive_flags_valid = words[at + 1..]
        .iter()
        .all(|w| matches!(*w, "-e" | "-d" | "-p" | "--debug"));
    (are_global_flags_valid && are_receive_flags_valid)
        .then(|| words.iter().map(|w| w.to_string()).collect())
}
