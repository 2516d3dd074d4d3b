//! The requests that a peer may send through the forced command `migrate2`, and their syntax.
//!
//! sshd puts the request into `SSH_ORIGINAL_COMMAND`: a version, a verb and names. It never reaches
//! a shell, and is refused if it does not parse. For example:
//!
//! ```text
//! xen-migrate/1 from=alpha lines=tagged look web r0 r1
//! ```
//!
//! Here the host alpha asks for a snapshot of the domU web, whose resources are r0 and r1. `from=`
//! and `lines=` are optional. `Display` writes a [`Request`], and [`parse`] reads it. The verbs are
//! fixed by released versions, so some differ from the names in [`RequestKind`].

use crate::core::absence::PeerAbsence;
use crate::core::action::{Action, ReceiveChecks};
use crate::core::inventory::InventoryScope;
use crate::core::lifecycle::request::LifecycleRequest;
use crate::core::names::{DomuName, HostName, ResourceName, join};
use crate::core::needs::Inquiry;
use crate::core::snapshot::PROTOCOL;
use std::fmt;
use std::str::FromStr;
use thiserror::Error;

/// A request of a peer, as `migrate2` has parsed it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// The host that asks, as it says itself; `migrate2` checks it against the key or the address.
    /// `None`: a plain `xl migrate`.
    pub from: Option<HostName>,
    /// The caller wants each line that the answering host prints to be tagged with its kind.
    pub wants_tags: bool,
    pub kind: RequestKind,
}

/// The word before the verb with which a caller asks for tagged lines.
const TAGGED_LINES_OPTION: &str = "lines=tagged";

/// What a peer asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequestKind {
    Ping,
    /// Reply with the snapshot of a domU.
    Snapshot {
        domu: DomuName,
        /// The domU's resources, as the peer knows them.
        resources: Vec<ResourceName>,
    },
    /// Like `Snapshot`, but before a `Send`, which inspects everything again. For a domU that runs
    /// here and came from the peer, the reply leaves out DRBD, config and memory. Older versions
    /// refuse this verb, and are sent `Snapshot`.
    ShortSnapshot {
        domu: DomuName,
    },
    /// `Snapshot` for several domUs, so that a plan for all of them costs one request for each
    /// peer.
    Snapshots {
        /// The domUs, at least one, each with its resources as the peer knows them.
        domus: Vec<(DomuName, Vec<ResourceName>)>,
    },
    /// Reply with what a snapshot leaves out because it is seldom needed. Older versions refuse
    /// this verb.
    Details(Inquiry),
    /// Reply with the inventory of this host.
    Inventory(InventoryScope),
    /// Reply whether this host can reach these hosts, which do not answer the peer.
    Probe {
        hosts: Vec<HostName>,
    },
    /// Stop counting `host` as dead: it has responded to the peer, or an operator there says so.
    NotDead {
        host: HostName,
    },
    /// Compare with the peer since when absent hosts have been disconnected from these resources.
    Absences(Vec<PeerAbsence>),
    /// Mark the data of a resource as outdated: the peer goes on without this host.
    Outdate {
        resource: ResourceName,
    },
    /// Do these steps of a migration that the peer controls.
    RunActions {
        domu: DomuName,
        /// The actions, which are done in this order, up to the first that fails.
        actions: Vec<Action>,
    },
    /// The toolstack of the peer says that it has migrated the domU here. Clean up if that is so,
    /// and reply with a snapshot. Older versions refuse this verb, and are sent `Snapshot`.
    FinishMigration {
        domu: DomuName,
        resources: Vec<ResourceName>,
    },
    /// Migrate a domU to the peer.
    Send {
        domu: DomuName,
        /// Options for the toolstack. Only harmless ones are accepted.
        options: Vec<String>,
    },
    /// Recover an interrupted migration that was begun here.
    RecoverMigration {
        domu: DomuName,
    },
    /// Keep a copy of the domU's config. Releases before 0.4.0 send this.
    KeepConfig {
        domu: DomuName,
        text: Vec<u8>,
    },
    /// Keep a copy of the config on standard input, which has `length` bytes.
    TakeConfig {
        domu: DomuName,
        length: usize,
    },
    /// Take the peer's list of domUs from standard input.
    TakeList,
    /// Reply with the list of domUs that the peer has sent.
    ReturnList,
    /// Migrate a domU back here, to its home.
    Reverse {
        domu: DomuName,
    },
    /// Run `recover` for a domU, for `rebalance`.
    Recover {
        domu: DomuName,
    },
    /// A part of `stop`, `start`, `forget` or a cold move. Older versions refuse this verb.
    Lifecycle {
        domu: DomuName,
        request: LifecycleRequest,
    },
    /// Run the receiving side of `xl migrate`.
    Receive {
        /// The domU that is sent. `None`: a plain `xl migrate`, which does not say.
        incoming: Option<IncomingDomu>,
        /// The arguments of `xl`: `-t migrate-receive -e`.
        xl_arguments: Vec<String>,
    },
}

/// A domU that is about to be received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IncomingDomu {
    pub domu: DomuName,
    /// The host for which it is meant.
    pub host: HostName,
    /// The stream comes in frames. Only for a peer that has announced them.
    pub has_frames: bool,
    pub checks: ReceiveChecks,
}

/// The option of `receive` for [`IncomingDomu::has_frames`].
const FRAMED_STREAM_OPTION: &str = "stream=frames";

/// The beginning of a refusal on standard error, which `xl migrate` and ssh pass on. Released
/// versions look for it.
pub(crate) const REFUSAL_PREFIX: &str = "xen-migrate migrate2: refused: ";

/// The reason that the receiving side gives when it was told to end, as by a cancelled `reverse`.
pub(crate) const STOPPED_AS_ASKED: &str = "stopped as asked";

/// A message of ssh without the place in its source code, which `LogVerbose` puts in front.
pub(crate) fn without_source_location(line: &str) -> &str {
    let place = line.strip_prefix("packet.c:");
    place
        .and_then(|rest| rest.split_once("): "))
        .map_or(line, |(_, text)| text)
}

/// The beginning of the refusal of an unknown request. The peer can then send an older one.
const NOT_UNDERSTOOD: &str = "not a request that xen-migrate understands";

pub(crate) fn is_not_understood(refusal: &str) -> bool {
    refusal.starts_with(NOT_UNDERSTOOD)
}

/// Why a request is refused before anything is checked.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BadRequest {
    /// An interactive login with the migration key.
    #[error(
        "there is no request: this key runs `xen-migrate migrate2` only, which answers xen-migrate on another Dom0"
    )]
    Missing,
    #[error(
        "the request speaks {0}, this xen-migrate speaks xen-migrate/{PROTOCOL}: install the same version on both Dom0s"
    )]
    Version(String),
    #[error("{NOT_UNDERSTOOD}: it is too long, the limit is {0} bytes")]
    TooLong(usize),
    #[error("{NOT_UNDERSTOOD}: {0}")]
    Unknown(String),
}

impl fmt::Display for Request {
    /// Formats the request as it is sent.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fn with_spaces<T: fmt::Display>(words: &[T]) -> String {
            words.iter().map(|word| format!(" {word}")).collect()
        }
        let request = match &self.kind {
            RequestKind::Ping => "ping".to_string(),
            RequestKind::Snapshot { domu, resources } => {
                format!("look {domu}{}", with_spaces(resources))
            }
            RequestKind::ShortSnapshot { domu } => format!("glance {domu}"),
            RequestKind::FinishMigration { domu, resources } => {
                format!("finish {domu}{}", with_spaces(resources))
            }
            RequestKind::Snapshots { domus } => {
                let word = |(domu, names): &(DomuName, Vec<ResourceName>)| {
                    format!(" {domu}={}", join(names, ","))
                };
                format!("looks{}", domus.iter().map(word).collect::<String>())
            }
            RequestKind::Inventory(InventoryScope { domus, health }) => {
                let health = if *health { " @health" } else { "" };
                let words = domus.iter().map(|(domu, names)| scope_word(domu, names));
                format!("survey{health}{}", with_spaces(&words.collect::<Vec<_>>()))
            }
            RequestKind::Details(inquiry) => {
                format!("details{}", with_spaces(&inquiry_words(inquiry)))
            }
            RequestKind::Probe { hosts } => format!("hear{}", with_spaces(hosts)),
            RequestKind::NotDead { host } => format!("not-dead {host}"),
            RequestKind::Absences(absences) => {
                let words: Vec<String> =
                    absences.iter().map(PeerAbsence::to_request_word).collect();
                format!("absences{}", with_spaces(&words))
            }
            RequestKind::Outdate { resource } => format!("outdate {resource}"),
            RequestKind::RunActions { domu, actions } => {
                let words: Vec<String> =
                    actions.iter().filter_map(Action::to_request_word).collect();
                format!("do {domu}{}", with_spaces(&words))
            }
            RequestKind::Send { domu, options } => format!("send {domu}{}", with_spaces(options)),
            RequestKind::Lifecycle { domu, request } => {
                format!("lifecycle {domu} {}", request.words())
            }
            RequestKind::RecoverMigration { domu } => format!("settle {domu}"),
            RequestKind::Reverse { domu } => format!("reverse {domu}"),
            RequestKind::Recover { domu } => format!("recover {domu}"),
            RequestKind::KeepConfig { domu, text } => format!("keep {domu} {}", hex(text)),
            RequestKind::TakeConfig { domu, length } => format!("take-config {domu} {length}"),
            RequestKind::TakeList => "take-list".to_string(),
            RequestKind::ReturnList => "return-list".to_string(),
            // A plain `xl migrate` sends no version and no `from=`.
            RequestKind::Receive {
                incoming: None,
                xl_arguments,
            } => return write!(f, "xl{}", with_spaces(xl_arguments)),
            RequestKind::Receive {
                incoming: Some(incoming),
                xl_arguments,
            } => {
                let IncomingDomu {
                    domu,
                    host,
                    has_frames,
                    checks,
                } = incoming;
                format!(
                    "receive {domu}{} {host} xl{}",
                    receive_options(*has_frames, checks),
                    with_spaces(xl_arguments)
                )
            }
        };
        let request = if self.wants_tags {
            format!("{TAGGED_LINES_OPTION} {request}")
        } else {
            request
        };
        write!(f, "xen-migrate/{PROTOCOL} ")?;
        if let Some(from) = &self.from {
            write!(f, "from={from} ")?;
        }
        f.write_str(&request)
    }
}

/// The beginning of a `receive` request. `xl migrate` appends the host and `xl migrate-receive` to
/// its transport command (`xl_migrate.c`, `create_migration_child`), which completes it.
pub(crate) fn receive_words_before_the_host(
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
fn receive_options(has_frames: bool, checks: &ReceiveChecks) -> String {
    let word = |name: &str, resources: &[ResourceName]| match resources {
        [] => String::new(),
        _ => format!(" {name}={}", join(resources, ",")),
    };
    let frames = if has_frames {
        format!(" {FRAMED_STREAM_OPTION}")
    } else {
        String::new()
    };
    frames
        + &word("promote", &checks.to_promote)
        + &word("primary", &checks.must_be_primary)
        + &word("shared", &checks.shared_resources)
}

/// Encodes a domU with its resources as `web=r0,r1`, or as `web` if they are not known.
pub(crate) fn scope_word(domu: &DomuName, resources: &[ResourceName]) -> String {
    match resources {
        [] => domu.to_string(),
        _ => format!("{domu}={}", join(resources, ",")),
    }
}

/// Parses `SSH_ORIGINAL_COMMAND`.
pub fn parse(text: Option<&str>) -> Result<Request, BadRequest> {
    let text = text
        .map(str::trim)
        .filter(|t| !t.is_empty())
        .ok_or(BadRequest::Missing)?;
    let not_understood = || {
        BadRequest::Unknown(format!(
            "{:?}",
            without_config(text).chars().take(120).collect::<String>()
        ))
    };
    // Only the verb `keep` has a config among its words.
    let longest = if text.contains(" keep ") {
        MAX_REQUEST_BYTES_WITH_CONFIG
    } else {
        MAX_REQUEST_BYTES
    };
    if text.len() > longest {
        return Err(BadRequest::TooLong(longest));
    }
    if !text.chars().all(|c| c == ' ' || c.is_ascii_graphic()) {
        return Err(not_understood());
    }
    let words: Vec<&str> = text.split(' ').filter(|w| !w.is_empty()).collect();

    // A plain `xl migrate` sends only its command line, without a version.
    if words[0] == "xl" {
        let xl_arguments = checked_xl_arguments(&words[1..]).ok_or_else(not_understood)?;
        return Ok(Request {
            from: None,
            wants_tags: false,
            kind: RequestKind::Receive {
                incoming: None,
                xl_arguments,
            },
        });
    }
    let version = words[0]
        .strip_prefix("xen-migrate/")
        .ok_or_else(not_understood)?;
    if version != PROTOCOL.to_string() {
        return Err(match version.parse::<u32>() {
            Ok(_) => BadRequest::Version(words[0].to_string()),
            Err(_) => not_understood(),
        });
    }
    let mut rest = &words[1..];
    let mut from = None;
    if let Some(name) = rest.first().and_then(|w| w.strip_prefix("from=")) {
        from = Some(name.parse::<HostName>().map_err(|_| not_understood())?);
        rest = &rest[1..];
    }
    let wants_tags = rest.first() == Some(&TAGGED_LINES_OPTION);
    let rest = &rest[usize::from(wants_tags)..];
    let (verb, rest) = rest.split_first().ok_or_else(not_understood)?;
    let kind = parse_kind(verb, rest).ok_or_else(not_understood)?;
    Ok(Request {
        from,
        wants_tags,
        kind,
    })
}

/// Parses the verb of a request and its arguments.
fn parse_kind(verb: &str, words: &[&str]) -> Option<RequestKind> {
    let scope = |words, health| {
        let domus = domus_with_resources(words)?;
        Some(RequestKind::Inventory(InventoryScope { domus, health }))
    };
    match (verb, words) {
        ("ping", []) => Some(RequestKind::Ping),
        ("take-list", []) => Some(RequestKind::TakeList),
        ("return-list", []) => Some(RequestKind::ReturnList),
        ("looks", [_, ..]) => {
            domus_with_resources(words).map(|domus| RequestKind::Snapshots { domus })
        }
        // No domU can be called `@health`, so the word is not mistaken for one.
        ("survey", ["@health", words @ ..]) => scope(words, true),
        ("survey", _) => scope(words, false),
        ("details", [_, ..]) => parse_inquiry(words).map(RequestKind::Details),
        ("hear", [_, ..]) if words.len() <= MAX_PROBED_HOSTS => {
            parse_each(words).map(|hosts| RequestKind::Probe { hosts })
        }
        ("not-dead", [host]) => host.parse().ok().map(|host| RequestKind::NotDead { host }),
        ("absences", [_, ..]) => {
            let absences = words
                .iter()
                .map(|word| PeerAbsence::from_request_word(word));
            absences.collect::<Option<_>>().map(RequestKind::Absences)
        }
        ("outdate", [resource]) => {
            let resource = resource.parse().ok()?;
            Some(RequestKind::Outdate { resource })
        }
        (_, [domu, words @ ..]) => parse_domu_request(verb, domu.parse().ok()?, words),
        _ => None,
    }
}

/// Parses a request about one domU.
fn parse_domu_request(verb: &str, domu: DomuName, words: &[&str]) -> Option<RequestKind> {
    Some(match (verb, words) {
        ("look" | "finish", _) => {
            let resources = parse_each(words)?;
            match verb {
                "look" => RequestKind::Snapshot { domu, resources },
                _ => RequestKind::FinishMigration { domu, resources },
            }
        }
        ("do", _) if (1..=MAX_ACTIONS_PER_REQUEST).contains(&words.len()) => {
            let actions = words.iter().map(|word| Action::from_request_word(word));
            let actions = actions.collect::<Option<_>>()?;
            RequestKind::RunActions { domu, actions }
        }
        ("send", _) => {
            let options = words.iter().map(|option| option.to_string()).collect();
            RequestKind::Send { domu, options }
        }
        ("lifecycle", _) => {
            let request = LifecycleRequest::from_words(words)?;
            RequestKind::Lifecycle { domu, request }
        }
        ("glance", []) => RequestKind::ShortSnapshot { domu },
        ("settle", []) => RequestKind::RecoverMigration { domu },
        ("reverse", []) => RequestKind::Reverse { domu },
        ("recover", []) => RequestKind::Recover { domu },
        ("keep", [text]) => {
            let text = decode_hex(text)?;
            RequestKind::KeepConfig { domu, text }
        }
        ("take-config", [length]) => {
            let length = length.parse().ok()?;
            RequestKind::TakeConfig { domu, length }
        }
        ("receive", _) => parse_receive(domu, words)?,
        _ => return None,
    })
}

fn parse_each<T: FromStr>(words: &[&str]) -> Option<Vec<T>> {
    words.iter().map(|word| word.parse().ok()).collect()
}

/// Parses a list such as `r0,r1`.
fn parse_resources(list: &str) -> Option<Vec<ResourceName>> {
    parse_each(&list.split(',').collect::<Vec<_>>())
}

/// Parses domUs with their resources. Each is `web=r0,r1`; `web` or `web=` if its resources are not
/// known.
fn domus_with_resources(words: &[&str]) -> Option<Vec<(DomuName, Vec<ResourceName>)>> {
    let domu = |word: &&str| {
        let (domu, list) = word.split_once('=').unwrap_or((word, ""));
        let resources = match list {
            "" => vec![],
            _ => parse_resources(list)?,
        };
        Some((domu.parse().ok()?, resources))
    };
    words.iter().map(domu).collect()
}

/// Parses the arguments of `receive` after the domU.
fn parse_receive(domu: DomuName, words: &[&str]) -> Option<RequestKind> {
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

/// The arguments of `details`. Paths are in hexadecimal, since they may have any character.
fn inquiry_words(inquiry: &Inquiry) -> Vec<String> {
    let flags = [
        ("cpuid", inquiry.cpuid),
        ("pools", inquiry.pools),
        ("root-ssh", inquiry.root_ssh),
    ];
    let flags = flags
        .into_iter()
        .filter(|(_, is_set)| *is_set)
        .map(|(word, _)| word.to_string());
    let domus = inquiry.domus.iter().map(|domu| format!("domu={domu}"));
    let files = inquiry
        .files
        .iter()
        .map(|path| format!("file={}", hex(path.as_bytes())));
    let disks = inquiry
        .disks
        .iter()
        .map(|path| format!("disk={}", hex(path.as_bytes())));
    flags.chain(domus).chain(files).chain(disks).collect()
}

/// Parses the arguments of `details`.
fn parse_inquiry(words: &[&str]) -> Option<Inquiry> {
    let mut inquiry = Inquiry::default();
    for word in words {
        match word.split_once('=').unwrap_or((word, "")) {
            ("cpuid", "") => inquiry.cpuid = true,
            ("pools", "") => inquiry.pools = true,
            ("root-ssh", "") => inquiry.root_ssh = true,
            ("domu", name) => inquiry.domus.extend([name.parse().ok()?]),
            ("file", digits) => {
                let path = String::from_utf8(decode_hex(digits)?).ok()?;
                inquiry.files.extend([path]);
            }
            ("disk", digits) => {
                let path = String::from_utf8(decode_hex(digits)?).ok()?;
                inquiry.disks.extend([path]);
            }
            _ => return None,
        }
    }
    Some(inquiry)
}

/// Splits an inquiry into parts, each of which fits into a request.
pub(crate) fn split_inquiry(whole: &Inquiry) -> Vec<Inquiry> {
    // The rest is for the version, the host's name and the verb.
    const ROOM: usize = MAX_REQUEST_BYTES - 512;
    let words = inquiry_words(whole);
    let mut parts: Vec<Vec<&str>> = Vec::new();
    // The length of the last part, with a space for each word.
    let mut length = ROOM;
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

/// A request, or a message that quotes one, without the config in it, which may have passwords.
pub(crate) fn without_config(text: &str) -> String {
    let Some((before, rest)) = text.split_once(" keep ") else {
        return text.to_string();
    };
    let Some((domu, rest)) = rest.split_once(' ') else {
        return text.to_string();
    };
    let after = rest.trim_start_matches(|c: char| c.is_ascii_hexdigit());
    format!("{before} keep {domu} CONFIG{after}")
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Decodes two hexadecimal digits for each byte.
pub(crate) fn decode_hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.as_bytes().chunks(2);
    let byte = |two: &[u8]| match two {
        [_, _] => u8::from_str_radix(str::from_utf8(two).ok()?, 16).ok(),
        _ => None,
    };
    digits.map(byte).collect()
}

/// The longest request with a config in it. Linux limits an argument of a program to 128 KiB.
const MAX_REQUEST_BYTES_WITH_CONFIG: usize = 100_000;

/// The longest request without a config.
pub(crate) const MAX_REQUEST_BYTES: usize = 4096;

/// The most hosts in one [`RequestKind::Probe`].
const MAX_PROBED_HOSTS: usize = 16;

/// The most actions in one [`RequestKind::RunActions`].
const MAX_ACTIONS_PER_REQUEST: usize = 100;

/// Accepts the arguments `[-t] [-T] [-v…] migrate-receive [-e] [-d] [-p]`, as `xl_migrate.c`
/// composes them, and nothing else.
fn checked_xl_arguments(words: &[&str]) -> Option<Vec<String>> {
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

#[cfg(test)]
mod tests;
