//! Tells the other hosts of a `stop` or a `start`.

use crate::cli::common::Verbosity;
use crate::core::advice::{Advice, Note};
use crate::core::command::OwnCommand;
use crate::core::contact::Ability;
use crate::core::fleet::{Domu, DomuOnHost, Fleet};
use crate::core::lifecycle::notes::StopMark;
use crate::core::lifecycle::request::LifecycleRequest;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName};
use crate::core::status_file::Moment;
use crate::host::context::Context;
use crate::host::store::{domu_notes, history};
use crate::lifecycle::peer;
use crate::migration::verbosity::Chosen;
use crate::peer::{PeerError, PeerFault};
use crate::system::To;
use crate::{fleet, msg};

/// A mark that replaces those of all hosts.
pub(super) fn new(context: Context<'_>, domu: &Domu<'_>, off: bool) -> StopMark {
    let by = history::who(context).unwrap_or_else(|| domu.here().host.to_string());
    let now = Moment::from(context.system.now());
    StopMark::after(domu.mark(), off, now, &by, context.reason)
}

pub(super) fn send(
    context: Context<'_>,
    fleet: &Fleet,
    host: &HostName,
    domu: &DomuName,
    mark: &StopMark,
) -> Result<(), PeerError> {
    peer(context, fleet, host).lifecycle(domu, &LifecycleRequest::Mark(mark.clone()))
}

/// Sends the mark to every host that needs it. Returns a warning for each that was not told.
pub(super) fn tell_all(
    context: Context<'_>,
    fleet: &Fleet,
    domu: &Domu<'_>,
    mark: &StopMark,
) -> Vec<Note> {
    let again = if mark.off {
        OwnCommand::Stop(&domu.name)
    } else {
        OwnCommand::StartStopped(&domu.name)
    };
    let later = |host: &HostName| again.when(msg!("{} is reachable again", host));
    let mut warnings = Vec::new();
    for (host, no_answer) in domu.missing_hosts() {
        warnings.push(not_told(host, mark, no_answer.about(host), later(host)));
    }
    for on in &domu.hosts[1..] {
        let host = on.host;
        if !on.release.has(Ability::Lifecycle) {
            warnings.extend(older_version(on).filter(|_| mark.off));
        } else if (on.has_any_part() || on.mark.is_some())
            && mark.replaces(on.mark)
            && let Err(error) = send(context, fleet, host, &domu.name, mark)
        {
            let advice = match error.fault {
                PeerFault::Refused => again.fix().on(host),
                _ => later(host),
            };
            warnings.push(not_told(host, mark, error.message(), advice));
        }
    }
    warnings
}

pub(super) fn warn(context: Context<'_>, warnings: &[Note]) {
    for Note { what, advice } in warnings {
        context.console.advise(To::Warning, what, advice, 2);
    }
}

fn not_told(host: &HostName, mark: &StopMark, why: Message, advice: Advice) -> Note {
    let what = if mark.off {
        msg!("Warning: {} was not told, and may start it: {}", host, why)
    } else {
        msg!(
            "Warning: {} was not told, and may keep it off: {}",
            host,
            why
        )
    };
    Note::new(what, [advice])
}

/// Such a host knows no marks, and could start the domU from its config.
fn older_version(on: &DomuOnHost<'_>) -> Option<Note> {
    let path = &on.snapshot?.config.found()?.path;
    let what = msg!(
        "Warning: {} has an older xen-migrate, and may start it.",
        on.host
    );
    let hide = msg!("Rename {} there to {}.hidden.", path, path);
    Some(Note::new(what, [Advice::Do(hide)]))
}

/// Tells the hosts that were down at a `stop` or `start` that this host knows of. `only`: of this
/// domU alone.
pub(crate) fn repeat(context: Context<'_>, only: Option<&DomuName>, verbosity: Verbosity) {
    let mut marks = domu_notes::marks(context.system).into_keys();
    if marks.any(|domu| only.is_none_or(|only| *only == domu))
        && !context.stopping()
        && let Ok(fleet) = fleet::ask_all(context, &Vec::from_iter(only.cloned()))
    {
        let console = Chosen {
            console: context.console,
            verbosity,
        };
        repeat_in(
            Context {
                console: &console,
                ..context
            },
            &fleet,
        );
    }
}

/// Like `repeat`, with hosts that were asked already.
pub(crate) fn repeat_in(context: Context<'_>, fleet: &Fleet) {
    for domu in fleet.named(fleet.here.marks.keys()) {
        let is_newest = domu.here().mark == domu.mark();
        let Some(mark) = domu.mark().filter(|_| is_newest && !domu.is_busy()) else {
            continue;
        };
        let name = &domu.name;
        for on in domu.misinformed() {
            match send(context, fleet, on.host, name, mark) {
                Ok(()) if mark.off => context.out(msg!("{} now keeps {} off.", on.host, name)),
                Ok(()) => context.out(msg!("{} no longer keeps {} off.", on.host, name)),
                Err(error) => context.warn(msg!("Warning: {}", error.message())),
            }
        }
    }
}
