//! The arguments of the verb `details`, which spell an [`Inquiry`]: `cpuid domu=web file=2f78`.

use super::MAX_REQUEST_BYTES;
use super::encoding::{decode_hex, hex};
use crate::core::view::Inquiry;

/// The arguments of `details`. Paths are in hexadecimal, since they may have any character.
pub(super) fn inquiry_words(inquiry: &Inquiry) -> Vec<String> {
    let flags = [
        ("cpuid", inquiry.cpuid),
        ("pools", inquiry.pools),
        ("root-ssh", inquiry.root_ssh),
    ];
    let mut words = Vec::new();
    for (word, is_set) in flags {
        words.extend(is_set.then(|| word.to_string()));
    }
    words.extend(inquiry.guest_cpuids.iter().map(|it| format!("domu={it}")));
    for (key, paths) in [("file", &inquiry.files), ("disk", &inquiry.disks)] {
        for path in paths {
            words.push(format!("{key}={}", hex(path.as_bytes())));
        }
    }
    words
}

/// Parses the arguments of `details`.
pub(super) fn parse_inquiry(words: &[&str]) -> Option<Inquiry> {
    let path = |digits| String::from_utf8(decode_hex(digits)?).ok();
    let mut inquiry = Inquiry::default();
    for word in words {
        match word.split_once('=').unwrap_or((word, "")) {
            ("cpuid", "") => inquiry.cpuid = true,
            ("pools", "") => inquiry.pools = true,
            ("root-ssh", "") => inquiry.root_ssh = true,
            ("domu", name) => {
                inquiry.guest_cpuids.insert(name.parse().ok()?);
            }
            ("file", digits) => {
                inquiry.files.insert(path(digits)?);
            }
            ("disk", digits) => {
                inquiry.disks.insert(path(digits)?);
            }
            _ => return None,
        }
    }
    Some(inquiry)
}

/// Splits an inquiry into parts, each of which fits into a request. Only the words show how long a
/// part is, so it writes them, divides them up, and parses each group into an inquiry again.
pub(crate) fn split_inquiry(whole: &Inquiry) -> Vec<Inquiry> {
    // The rest is for the version, the host's name and the verb.
    const ROOM: usize = MAX_REQUEST_BYTES - 512;
    let words = inquiry_words(whole);
    let mut parts: Vec<Vec<&str>> = Vec::new();
    // The length of the last part, with a space for each word.
    let mut length = 0;
    // A word that is too long for any request is left out.
    for word in words.iter().filter(|word| word.len() < ROOM) {
        length += word.len() + 1;
        match parts.last_mut() {
            Some(part) if length <= ROOM => part.push(word),
            _ => {
                parts.push(vec![word]);
                length = word.len() + 1;
            }
        }
    }
    parts
        .iter()
        .filter_map(|part| parse_inquiry(part))
        .collect()
}
