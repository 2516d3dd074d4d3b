//! Writes a request as it is sent. `parsing` is the other direction.

use super::details::inquiry_words;
use super::receive::receive_options;
use super::{IncomingDomu, Request, RequestKind, TAGGED_LINES_OPTION};
use crate::core::action::Action;
use crate::core::report::names::{DomuName, ResourceName, join};
use crate::core::stored::absence::SurvivorView;
use crate::core::view::PROTOCOL;
use std::fmt;

impl fmt::Display for Request {
    /// Formats the request as it is sent.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let request = match &self.kind {
            RequestKind::Ping => "ping".to_string(),
            RequestKind::View(domu, resources) => {
                format!("look {domu}{}", with_spaces(resources))
            }
            RequestKind::ShortView(domu) => format!("glance {domu}"),
            RequestKind::FinishMigration(domu, resources) => {
                format!("finish {domu}{}", with_spaces(resources))
            }
            RequestKind::Views(domus) => {
                let word = |(domu, names): &(DomuName, Vec<ResourceName>)| {
                    format!("{domu}={}", join(names, ","))
                };
                format!("looks{}", with_spaces(domus.iter().map(word)))
            }
            RequestKind::Inventory(scope) => {
                let health = with_spaces(scope.includes_health.then_some("@health"));
                let domus = scope.domus.iter();
                let words = domus.map(|(domu, names)| scope_word(domu, names));
                format!("survey{health}{}", with_spaces(words))
            }
            RequestKind::Details(inquiry) => {
                format!("details{}", with_spaces(inquiry_words(inquiry)))
            }
            RequestKind::Probe(hosts) => format!("hear{}", with_spaces(hosts)),
            RequestKind::RunningOn(host) => format!("running-on {host}"),
            RequestKind::NotDead(host) => format!("not-dead {host}"),
            RequestKind::Absences(absences) => {
                let words = absences.iter().map(SurvivorView::to_request_word);
                format!("absences{}", with_spaces(words))
            }
            RequestKind::Outdate(resource) => format!("outdate {resource}"),
            RequestKind::OutdateByGeneration(request) => {
                format!("outdate-if{}", with_spaces(request.to_words()))
            }
            RequestKind::ProtectLoneWrites(names) => format!("protect{}", with_spaces(names)),
            RequestKind::Moved(news) => format!(
                "moved {} {}{}",
                news.resource,
                news.move_number,
                with_spaces(&news.now_on)
            ),
            RequestKind::RunActions(domu, actions) => {
                let words = actions.iter().filter_map(Action::to_request_word);
                format!("do {domu}{}", with_spaces(words))
            }
            RequestKind::Send(domu, options) => format!("send {domu}{}", with_spaces(options)),
            RequestKind::Lifecycle(domu, request) => {
                format!("lifecycle {domu} {}", request.words())
            }
            RequestKind::RecoverMigration(domu) => format!("settle {domu}"),
            RequestKind::Reverse(domu) => format!("reverse {domu}"),
            RequestKind::Recover(domu) => format!("recover {domu}"),
            RequestKind::TakeConfig(domu, length) => format!("take-config {domu} {length}"),
            RequestKind::Run(command) => format!("run {}", command.to_request_word()),
            RequestKind::Cancel(id) => format!("cancel {id}"),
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
                let IncomingDomu { domu, host, .. } = incoming;
                let options = receive_options(incoming.has_frames, &incoming.checks);
                let arguments = with_spaces(xl_arguments);
                format!("receive {domu}{options} {host} xl{arguments}")
            }
        };
        write!(f, "xen-migrate/{PROTOCOL} ")?;
        if let Some(from) = &self.from {
            write!(f, "from={from} ")?;
        }
        if self.wants_tags {
            write!(f, "{TAGGED_LINES_OPTION} ")?;
        }
        f.write_str(&request)
    }
}

/// The words, each with a space before it.
pub(super) fn with_spaces(words: impl IntoIterator<Item = impl fmt::Display>) -> String {
    words.into_iter().map(|word| format!(" {word}")).collect()
}

/// Encodes a domU with its resources as `web=r0,r1`, or as `web` if they are not known.
pub(crate) fn scope_word(domu: &DomuName, resources: &[ResourceName]) -> String {
    match resources {
        [] => domu.to_string(),
        _ => format!("{domu}={}", join(resources, ",")),
    }
}
