//! Says which hosts have not heard of a `stop` or a `start`, and tells them later.

use crate::cli::common::Verbosity;
use crate::core::advice::{Advice, Note};
use crate::core::command::OwnCommand;
use crate::core::contact::Ability;
use crate::core::fleet::{Domu, DomuOnHost, Fleet};
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName};
use crate::core::placement::events::{PlacementEvent, changes};
use crate::host::context::Context;
use crate::host::placement::{self, SaveError, Unsaved};
use crate::migration::verbosity::Chosen;
use crate::peer::PeerFault;
use crate::system::To;
use crate::{fleet, msg};

/// The command whose mark the other hosts should have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MarkOf {
    Stop,
    Start,
}

/// Warns of each host that has not got the mark: it did not answer, has not saved it, or knows no
/// marks.
pub(super) fn warn_of_unnotified(
    context: Context<'_>,
    domu: &Domu<'_>,
    verb: MarkOf,
    unsaved: &[Unsaved],
) {
    let again = match verb {
        MarkOf::Stop => OwnCommand::Stop(&domu.name),
        MarkOf::Start => OwnCommand::Start(&domu.name),
    };
    let later = |host: &HostName| again.when(msg!("{} is reachable again", host));
    let mut warnings = Vec::new();
    for (host, no_answer) in domu.missing_hosts() {
        warnings.push(not_notified(host, verb, no_answer.about(host), later(host)));
    }
    for on in &domu.hosts[1..] {
        if verb == MarkOf::Stop && !on.release.has(Ability::Lifecycle) {
            warnings.extend(older_version(on));
        }
    }
    for Unsaved { host, error, .. } in unsaved {
        let advice = match error {
            SaveError::OnPeer(error) if error.fault == PeerFault::Refused => again.fix().on(host),
            _ => later(host),
        };
        warnings.push(not_notified(host, verb, error.message(), advice));
    }
    for Note { what, advice } in warnings {
        context.console.advise(To::Warning, &what, &advice, 2);
    }
}

fn not_notified(host: &HostName, verb: MarkOf, why: Message, advice: Advice) -> Note {
    let what = match verb {
        MarkOf::Stop => msg!("Warning: {} was not told, and may start it: {}", host, why),
        MarkOf::Start => msg!(
            "Warning: {} was not told, and may keep it off: {}",
            host,
            why
        ),
    };
    Note::new(what, [advice])
}

/// The warning for a host with an older version. It knows no marks, and could start the domU from
/// its config.
fn older_version(on: &DomuOnHost<'_>) -> Option<Note> {
    let path = &on.snapshot?.config.found()?.path;
    let what = msg!(
        "Warning: {} has an older xen-migrate, and may start it.",
        on.host
    );
    let hide = msg!("Rename {} there to {}.hidden.", path, path);
    Some(Note::new(what, [Advice::Do(hide)]))
}

/// Sends the marks of this host to the hosts that have missed a `stop` or a `start`, because they
/// were down. With `only`, it does so for that domU alone.
pub(crate) fn repeat(context: Context<'_>, only: Option<&DomuName>, verbosity: Verbosity) {
    let mut marks = placement::marks(context.system).into_keys();
    if marks.any(|domu| only.is_none_or(|only| *only == domu))
        && !context.stopping()
        && let Ok(fleet) = fleet::ask_all(context, &Vec::from_iter(only.cloned()))
    {
        let console = Chosen {
            console: context.console,
            verbosity,
        };
        repeat_marks_in(
            Context {
                console: &console,
                ..context
            },
            &fleet,
        );
    }
}

/// Like `repeat`, with hosts that were asked already.
pub(crate) fn repeat_marks_in(context: Context<'_>, fleet: &Fleet) {
    for domu in fleet.named(fleet.here.marks.keys()) {
        let change = changes(&domu, PlacementEvent::Compared);
        let unsaved = placement::save(context.system, &change).unwrap_or_else(|first| vec![*first]);
        for host in change.writes.iter().map(|write| &write.host) {
            if let Some(failed) = unsaved.iter().find(|failed| failed.host == *host) {
                context.warn(msg!("Warning: {}", failed.error.message()));
            } else if domu.is_kept_off() {
                context.out(msg!("{} now keeps {} off.", host, domu.name));
            } else {
                context.out(msg!("{} no longer keeps {} off.", host, domu.name));
            }
        }
    }
}
