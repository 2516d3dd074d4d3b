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
use crate::core::stored::absence::SurvivorView;
use crate::core::stored::former_replica::MoveNews;
use crate::core::view::PROTOCOL;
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
    Some(match (verb, words) {
        ("ping", []) => RequestKind::Ping,
        ("take-list", []) => RequestKind::TakeList,
        ("return-list", []) => RequestKind::ReturnList,
        ("looks", [_, ..]) => RequestKind::Views(domus_with_resources(words)?),
        ("survey", _) => {
            // No domU can be called `@health`, so the word is not mistaken for one.
            let after_health = words.strip_prefix(&["@health"]);
            RequestKind::Inventory(InventoryScope {
                domus: domus_with_resources(after_health.unwrap_or(words))?,
                includes_health: after_health.is_some(),
            })
        }
        ("details", [_, ..]) => RequestKind::Details(parse_inquiry(words)?),
        ("hear", [_, ..]) if words.len() <= MAX_PROBED_HOSTS => {
            RequestKind::Probe(parse_each(words)?)
        }
        ("running-on", [host]) => RequestKind::RunningOn(host.parse().ok()?),
        ("run", [command]) => RequestKind::Run(PassedCommand::from_request_word(command)?),
        ("cancel", [id]) => RequestKind::Cancel(id.parse().ok()?),
        ("not-dead", [host]) => RequestKind::NotDead(host.parse().ok()?),
        ("absences", [_, ..]) => {
            let absences = words.iter().map(|it| SurvivorView::from_request_word(it));
            RequestKind::Absences(absences.collect::<Option<_>>()?)
        }
        ("outdate", [resource]) => RequestKind::Outdate(resource.parse().ok()?),
        ("outdate-if", [kind, words @ ..]) if !words.is_empty() => {
            RequestKind::OutdateByGeneration(OutdateRequest::from_words(kind, words)?)
        }
        ("protect", [_, ..]) => RequestKind::ProtectLoneWrites(parse_each(words)?),
        ("moved", [resource, number, hosts @ ..]) if !hosts.is_empty() => {
            RequestKind::Moved(MoveNews {
                resource: resource.parse().ok()?,
                move_number: number.parse().ok()?,
                now_on: parse_each(hosts)?,
            })
        }
        (_, [domu, words @ ..]) => parse_domu_request(verb, domu.parse().ok()?, words)?,
        _ => return None,
    })
}

/// Parses a request about one domU.
fn parse_domu_request(verb: &str, domu: DomuName, words: &[&str]) -> Option<RequestKind> {
    Some(match (verb, words) {
        ("look", _) => RequestKind::View(domu, parse_each(words)?),
        ("finish", _) => RequestKind::FinishMigration(domu, parse_each(words)?),
        ("do", _) if (1..=MAX_ACTIONS_PER_REQUEST).contains(&words.len()) => {
            let actions = words.iter().map(|word| Action::from_request_word(word));
            RequestKind::RunActions(domu, actions.collect::<Option<_>>()?)
        }
        ("send", _) => RequestKind::Send(domu, parse_each(words)?),
        ("lifecycle", _) => RequestKind::Lifecycle(domu, LifecycleRequest::from_words(words)?),
        ("glance", []) => RequestKind::ShortView(domu),
        ("settle", []) => RequestKind::RecoverMigration(domu),
        ("reverse", []) => RequestKind::Reverse(domu),
        ("recover", []) => RequestKind::Recover(domu),
        ("take-config", [length]) => RequestKind::TakeConfig(domu, length.parse().ok()?),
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
