//! Reads `xl list`, `xm list` and `xl vm-list`. The first two print a table like this:
//!
//! ```text
//! Name                                        ID   Mem VCPUs      State   Time(s)
//! Domain-0                                     0  2048     4     r-----     512.3
//! web                                          7  1024     2     -b----      31.0
//! ```

use crate::core::report::xen::{Domain, DomainState, ShutdownReason, Toolstack};
use crate::xen::parse::{UnparsedOutput, quote_unparsed};

/// The domains in a list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DomainListing {
    pub domains: Vec<Domain>,
    /// The names of managed `xm` domains that are halted: they have neither an id nor a state.
    pub halted: Vec<String>,
}

/// Reads `xl list` or `xm list`, of any version.
///
/// Both programs always print a header, Domain-0 and a final newline, so a list without one of them
/// is incomplete, which is an error.
pub(crate) fn list(toolstack: Toolstack, text: &str) -> Result<DomainListing, UnparsedOutput> {
    let mut lines = text.lines();
    let header = lines.next().unwrap_or_default().trim_end();
    if !(header.starts_with("Name ") && header.contains(" ID ") && header.ends_with("Time(s)")) {
        return Err(quote_unparsed(header));
    }
    let mut listing = DomainListing::default();
    for line in lines.filter(|line| !line.trim().is_empty()) {
        if let Some(domain) = parse_domain(toolstack, line) {
            listing.domains.push(domain);
        } else if toolstack == Toolstack::Xm
            && let Some(name) = halted_domain_name(line)
        {
            listing.halted.push(name);
        } else {
            return Err(quote_unparsed(line));
        }
    }
    if text.ends_with('\n') && listing.domains.iter().any(|domain| domain.id == 0) {
        Ok(listing)
    } else {
        Err("the list is not whole, or without Domain-0".to_string())
    }
}

/// The uuid of a domain in `xl vm-list`: `UUID  ID  name` (`xl_info.c`, `list_vm`).
pub(crate) fn uuid(vm_list: &str, id: u32) -> Option<String> {
    vm_list.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        let uuid = words.next().filter(|uuid| uuid.len() == 36)?;
        (words.next()? == id.to_string()).then(|| uuid.to_ascii_lowercase())
    })
}

/// Parses the line of one domain. The columns are read from the right, because a long name is not
/// truncated and shifts the others (`xl_info.c`, `list_domains`; `main.py`, `xm_brief_list`).
fn parse_domain(toolstack: Toolstack, line: &str) -> Option<Domain> {
    let mut rest = line;
    let mut take_last_word = || {
        let (before, word) = rest.trim_end().rsplit_once(char::is_whitespace)?;
        rest = before;
        Some(word)
    };
    let mut time = take_last_word()?;
    if toolstack == Toolstack::Xm && time.starts_with("s:") && time.contains("/p:") {
        // Xen 3.0.2 has a security label after the time.
        time = take_last_word()?;
    }
    if !is_seconds(time) {
        return None;
    }
    let state = parse_state(toolstack, take_last_word()?)?;
    let vcpus = take_last_word()?.parse().ok()?;
    let memory = take_last_word()?.parse().ok()?;
    let id = take_last_word()?.parse().ok()?;
    Some(Domain {
        memory,
        id,
        name: rest.trim_end().to_string(),
        state,
        uuid: None,
        vcpus: Some(vcpus),
    })
}

/// The name in the line of a managed domain that is halted. Its id and its state are blank:
///
/// ```text
/// Name                                      ID   Mem VCPUs      State  Time(s)
/// web                                            512     1                33.2
/// ```
///
/// A line that lacks two other columns has as many words. So the gaps are measured too, against
/// `%-40s %3s %5d … %10s %8.1f`, which is the narrowest format of all versions.
fn halted_domain_name(line: &str) -> Option<String> {
    const NAME_WIDTH: usize = 40;
    const ID_WIDTH: usize = 3;
    const MEMORY_WIDTH: usize = 5;
    const STATE_WIDTH: usize = 10;

    let (name, rest) = line.split_once(' ')?;
    let (spaces_before_memory, rest) = split_leading_spaces(rest);
    let (memory, rest) = rest.split_once(' ')?;
    let memory_ends = name.chars().count() + 1 + spaces_before_memory + memory.len();
    let (_, rest) = split_leading_spaces(rest);
    let (vcpus, rest) = rest.split_once(' ')?;
    let (spaces_before_time, time) = split_leading_spaces(rest);
    let are_numbers = memory.parse::<u64>().is_ok()
        && vcpus.parse::<u64>().is_ok()
        && is_seconds(time.trim_end());
    // One space separates each column from the next.
    let name_width = name.chars().count().max(NAME_WIDTH);
    let id_is_blank = memory_ends >= name_width + 1 + ID_WIDTH + 1 + MEMORY_WIDTH;
    let state_is_blank = spaces_before_time > STATE_WIDTH;
    (!name.is_empty() && are_numbers && id_is_blank && state_is_blank).then(|| name.to_string())
}

/// Whether a word is a time in the format `%8.1f`.
fn is_seconds(word: &str) -> bool {
    let (whole, tenths) = word.split_once('.').unwrap_or((word, "0"));
    [whole, tenths]
        .iter()
        .all(|digits| !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit()))
}

/// The number of leading spaces, and the text after them.
fn split_leading_spaces(text: &str) -> (usize, &str) {
    let rest = text.trim_start_matches(' ');
    (text.len() - rest.len(), rest)
}

/// Reads the six letters of the state.
///
/// With `xl` the fifth is the reason of the shutdown (`---ss-` is suspended). `xm` has only `c` for
/// crashed there, and then leaves out the `s` before it (`xc_domain.c`, `xc_domain_getinfo`).
fn parse_state(toolstack: Toolstack, word: &str) -> Option<DomainState> {
    let letters: [char; 6] = word.chars().collect::<Vec<_>>().try_into().ok()?;
    let flag = |at: usize, letter: char| match letters[at] {
        '-' => Some(false),
        c if c == letter => Some(true),
        _ => None,
    };
    let (running, blocked, paused) = (flag(0, 'r')?, flag(1, 'b')?, flag(2, 'p')?);
    let (down, dying) = (flag(3, 's')?, flag(5, 'd')?);
    let shutdown = match (toolstack, down, letters[4]) {
        (Toolstack::Xm, _, 'c') => Some(ShutdownReason::Crash),
        (Toolstack::Xm, true, '-') => Some(ShutdownReason::Unknown),
        (_, false, '-') => None,
        (Toolstack::Xl, true, reason) => Some(match reason {
            '-' => ShutdownReason::Poweroff,
            'r' => ShutdownReason::Reboot,
            's' => ShutdownReason::Suspend,
            'c' => ShutdownReason::Crash,
            'w' => ShutdownReason::Watchdog,
            'S' => ShutdownReason::SoftReset,
            _ => ShutdownReason::Unknown,
        }),
        _ => return None,
    };
    Some(DomainState {
        running,
        blocked,
        paused,
        shutdown,
        dying,
    })
}
