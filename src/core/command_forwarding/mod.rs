//! Advice for a command that was typed on the wrong host: finds the host on which it works for the
//! domU, and says what to type there.
//!
//! For example, `xen-migrate migrate web` is typed on alpha while web runs on beta. The note then
//! says "web is running on beta, not here.", and advises the same command on beta.
//!
//! [`TypedCommand::redirection`] makes that record. A [`Domu`] is what all hosts that have answered
//! show of one domU, and a [`DomuOnHost`] is the part of one host. The *right host* is the one on
//! which the command works: the domU's home or the host that runs it, depending on the command.
//!
//! A `Domu` tells where it is with three degrees of certainty:
//!
//! * `current_host`: a host has answered that it has the domain, or that the domU is rebooting.
//! * `is_shown_running_by_drbd`: its host has not answered, but DRBD is connected to that host and
//!   shows it as Primary. `location.host()` names it.
//! * `host_column`: the host that `status` would show, which may be only the likeliest one.

mod passing;
mod through_home;

pub(crate) use passing::{CommandPlace, GuestVerb, LocalTraces};
pub(crate) use through_home::WayThroughHome;

use crate::core::fleet::model::{Domu, DomuOnHost, Location};
use crate::core::placement::Keeper;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::msg;

/// A command about domUs that a person has typed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TypedCommand {
    /// The whole command line, quoted for a shell.
    pub(crate) line: String,
    pub(crate) intent: CommandIntent,
    /// The names that it gives as domUs. In `migrate web beta`, the last one is really a host.
    pub(crate) domus: Vec<DomuName>,
}

/// What a command wants with a domU, as far as that decides where it is typed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CommandIntent {
    /// The command acts on the running domain.
    NeedsRunningDomain,
    /// `migrate`, which needs the running domain, and a way to another host.
    Migrate,
    /// The command needs the domU's entry in the table.
    NeedsTableEntry,
    /// A start, which needs the domU's entry and its config.
    Start,
    /// `reverse`, which is typed at the domU's home.
    Reverse,
    /// `failover`. It gets no advice from here, because it looks for a suitable host itself.
    Failover,
}

impl TypedCommand {
    /// A note that says where `domu` is, and what to type. `None` if the command may well belong on
    /// this host, or if nothing is known about the domU's place.
    ///
    /// `all_domus` has all domUs of the command that some host knows, including `domu`.
    pub(crate) fn redirection(&self, domu: &Domu<'_>, all_domus: &[Domu<'_>]) -> Option<Note> {
        let this_host = domu.here().host;
        let right_host = right_host_for(self.intent, domu);
        if right_host == Some(this_host) {
            return None;
        }
        // The domU is here, although the command belongs elsewhere, such as at a visitor's home.
        // The note would wrongly say that it is not here.
        if domu.location.host() == Some(this_host) {
            return None;
        }
        // The domU runs on another host, and its home is not known. This host may be the home, and
        // then `reverse` belongs here.
        if self.intent == CommandIntent::Reverse
            && domu.home().is_none()
            && domu.current_host().is_some()
        {
            return None;
        }
        let advice = self.advice(right_host, domu, all_domus);
        Some(Note::new(whereabouts(domu)?, advice))
    }

    /// What to type instead. `right_host` is `None` if no suitable host is known to be up.
    fn advice(
        &self,
        right_host: Option<&HostName>,
        domu: &Domu<'_>,
        all_domus: &[Domu<'_>],
    ) -> Option<Advice> {
        if self.intent == CommandIntent::Failover {
            return None;
        }
        let show_fleet = OwnCommand::StatusOfFleet.as_see();
        let Some(right_host) = right_host else {
            return Some(show_fleet);
        };
        // The domU is at home, so there is nothing to reverse. The person may want it here.
        if self.intent == CommandIntent::Reverse && runs_at_home_with_route_to_here(domu) {
            let migrate = OwnCommand::Migrate {
                domu: &domu.name,
                to: domu.here().host,
            };
            return Some(migrate.as_fix_if(msg!("it should run here")).on(right_host));
        }
        // The command can be repeated on another host only if all its domUs belong there.
        let belongs_there =
            |other: &Domu<'_>| right_host_for(self.intent, other) == Some(right_host);
        if !all_domus.iter().all(belongs_there) {
            return Some(show_fleet);
        }
        let instead = self.advice_instead_of_repeating(domu);
        let mut repeat = Advice::Fix(self.line.clone());
        // Only its own host knows where a domU may go that does not run under its entry.
        let runs_under_entry = domu
            .current_host()
            .is_some_and(|it| it.table_hosts.is_some());
        let is_seen = domu.on(right_host).is_some();
        if self.intent == CommandIntent::Migrate && is_seen && !runs_under_entry {
            repeat = repeat.when(msg!("it should leave {}", right_host));
        }
        Some(instead.unwrap_or(repeat.on(right_host)))
    }

    /// The advice for the cases in which it may not be enough to type the same command on the right
    /// host. `None` in all other cases, and if the domU's home has not answered.
    fn advice_instead_of_repeating(&self, domu: &Domu<'_>) -> Option<Advice> {
        let home = answering_home(domu)?;
        match self.intent {
            // If the home is in maintenance, the advice adds that this has to end first.
            CommandIntent::Reverse => {
                Some(home.advice_to_bring_here(Advice::Fix(self.line.clone())))
            }
            // The start would fail at a home that has no config. The advice is to put one there.
            CommandIntent::Start if !home.has_config && domu.current_host().is_none() => {
                Some(home.how_to_start(&domu.name))
            }
            // The home is no nearer to a domU that may be on a silent host.
            CommandIntent::NeedsRunningDomain | CommandIntent::Migrate
                if matches!(
                    domu.location,
                    Location::Unknown(_) | Location::ByStateFile(_)
                ) =>
            {
                Some(OwnCommand::StatusOfFleet.as_see())
            }
            _ => None,
        }
    }
}

/// The host that is up, and on which a command works for this domU.
fn right_host_for<'d>(intent: CommandIntent, domu: &'d Domu<'_>) -> Option<&'d HostName> {
    let running_host = match domu.current_host() {
        Some(current) => Some(current.host),
        None if domu.is_shown_running_by_drbd() => domu.location.host(),
        None => None,
    };
    let home = answering_home(domu).map(|on| on.host);
    // While the home is dead, the host that has taken the domU over stands in for it.
    let keeper = match &domu.placement.keeper {
        Keeper::TakeoverHost(host) => domu.on(host).map(|on| on.host),
        Keeper::Home | Keeper::VisitedHost(_) => None,
    };
    match intent {
        CommandIntent::NeedsRunningDomain | CommandIntent::Migrate => {
            running_host.or(home).or(keeper)
        }
        CommandIntent::NeedsTableEntry | CommandIntent::Start => home
            .or(running_host)
            .or(keeper)
            .or_else(|| future_home(domu)),
        CommandIntent::Reverse | CommandIntent::Failover => home,
    }
}

/// The host that is to be the home of a domU which has none yet: the only one with a config that
/// the operator has written.
pub(crate) fn future_home<'d>(domu: &'d Domu<'_>) -> Option<&'d HostName> {
    if domu.home().is_some() {
        return None;
    }
    let mut with_own_config = domu.hosts.iter().filter(|on| on.has_own_config());
    let first = with_own_config.next()?;
    with_own_config.next().is_none().then_some(first.host)
}

/// The domU as its home shows it. `None` if the home is unknown, or has not answered.
fn answering_home<'d, 'a>(domu: &'d Domu<'a>) -> Option<&'d DomuOnHost<'a>> {
    domu.on(domu.home()?)
}

/// Whether the domU runs at home, and its table entry there names this host as a target.
fn runs_at_home_with_route_to_here(domu: &Domu<'_>) -> bool {
    answering_home(domu).is_some_and(|home| {
        let targets = home.table_hosts.unwrap_or_default();
        home.running_domain().is_some() && targets.contains(domu.here().host)
    })
}

/// Says where the domU is. `None`: the other hosts know no more than this one.
fn whereabouts(domu: &Domu<'_>) -> Option<Message> {
    let name = &domu.name;
    if let Some(on) = domu.current_host()
        && on.running_domain().is_some()
    {
        return Some(runs_elsewhere_message(name, on.host));
    }
    if let Some(home) = answering_home(domu) {
        return Some(msg!("{} is not here; its home is {}.", name, home.host));
    }
    // No host has answered that it runs the domU or is its home, so only weaker signs are left.
    let host = *domu.host_column().first()?;
    if domu.is_shown_running_by_drbd() {
        return Some(runs_elsewhere_message(name, host));
    }
    if domu.on(host).is_none() {
        return Some(msg!(
            "{} is not here. It may be on {}, which does not answer.",
            name,
            host
        ));
    }
    Some(msg!("{} is not here. It may be on {}.", name, host))
}

pub(crate) fn runs_elsewhere_message(domu: &DomuName, host: &HostName) -> Message {
    msg!("{} is running on {}, not here.", domu, host)
}
