//! Reads a request. The text comes from another host, so whatever does not fit is refused.

use super::PassedCommand;
use super::details::parse_inquiry;
use super::error_texts::BadRequest;
use super::receive::{checked_xl_arguments, parse_receive};
use super::{
    MAX_ACTIONS_PER_REQUEST, MAX_PROBED_HOSTS, MAX_REQUEST_BYTES, MAX_REQUEST_BYTES_WITH_TEXT,
    Request, RequestKind, TAGGED_LINES_OPTION,
};
use crate::core::action::Action;
use crate::core::drbd::outdating::OutdateRequest;
use crate::core::inventory::InventoryScope;
use crate::core::protocol::lifecycle::LifecycleRequest;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::snapshot::PROTOCOL;
use crate::core::stored::absence::SurvivorView;
use crate::core::stored::former_replica::MoveNews;
use std::str::FromStr;

/// What may be quoted of a request that is not understood. Its arguments could hold a password.
fn up_to_the_verb(text: &str) -> String {
    let mut words = Vec::new();
    for word in text.split(' ') {
        words.push(word);
        if !word.starts_with("xen-migrate/")
            && !word.starts_with("from=")
            && word != TAGGED_LINES_OPTION
        {
            break;
        }
    }
    words.join(" ").chars().take(120).collect()
}

/// Parses `SSH_ORIGINAL_COMMAND`.
pub fn parse(text: Option<&str>) -> Result<Request, BadRequest> {
    let text = text
        .map(str::trim)
        .filter(|t| !t.is_empty())
        .ok_or(BadRequest::Missing)?;
    let not_understood = || BadRequest::Unknown(format!("{:?}", up_to_the_verb(text)));
    // The verb `run` has a command among its words.
    let longest = if text.contains(" run ") {
        MAX_REQUEST_BYTES_WITH_TEXT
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

    // Any other request is `xen-migrate/VERSION [from=HOST] [lines=tagged] VERB ARGUMENTS`.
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
        Some(RequestKind::Inventory(InventoryScope {
            domus,
            includes_health: health,
        }))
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
        ("running-on", [host]) => host
            .parse()
            .ok()
            .map(|host| RequestKind::RunningOn { host }),
        ("run", [command]) => PassedCommand::from_request_word(command).map(RequestKind::Run),
        ("cancel", [id]) => id.parse().ok().map(|id| RequestKind::Cancel { id }),
        ("not-dead", [host]) => host.parse().ok().map(|host| RequestKind::NotDead { host }),
        ("absences", [_, ..]) => {
            let absences = words
                .iter()
                .map(|word| SurvivorView::from_request_word(word));
            absences.collect::<Option<_>>().map(RequestKind::Absences)
        }
        ("outdate", [resource]) => {
            let resource = resource.parse().ok()?;
            Some(RequestKind::Outdate { resource })
        }
        ("outdate-if", [kind, words @ ..]) if !words.is_empty() => {
            OutdateRequest::from_words(kind, words).map(RequestKind::OutdateByGeneration)
        }
        ("protect", [_, ..]) => parse_each(words).map(RequestKind::ProtectLoneWrites),
        ("moved", [resource, number, hosts @ ..]) if !hosts.is_empty() => {
            Some(RequestKind::Moved(MoveNews {
                resource: resource.parse().ok()?,
                move_number: number.parse().ok()?,
                now_on: parse_each(hosts)?,
            }))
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
        ("take-config", [length]) => {
            let length = length.parse().ok()?;
            RequestKind::TakeConfig { domu, length }
        }
        ("receive", _) => parse_receive(domu, words)?,
        _ => return None,
    })
}

/// Parses all words. `None` if one of them is invalid.
pub(super) fn parse_each<T: FromStr>(words: &[&str]) -> Option<Vec<T>> {
    words.iter().map(|word| word.parse().ok()).collect()
}

/// Parses a list such as `r0,r1`.
pub(super) fn parse_resources(list: &str) -> Option<Vec<ResourceName>> {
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
