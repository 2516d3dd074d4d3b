//! Advice for a command that was typed on the wrong host: finds the host on which it works for the
//! domU, and says what to type there.
//!
//! For example, `xen-migrate migrate web` is typed on alpha while web runs on beta. The note then
//! says "web is running on beta, not here.", and advises the same command on beta.
//!
//! [`TypedCommand::redirection`] makes that note. A [`Domu`] is what all hosts that have answered
//! show of one domU, and a [`DomuOnHost`] is the part of one host. The domU's *current host* is the
//! one that has its domain.

use crate::core::advice::{Advice, Note};
use crate::core::command::OwnCommand;
use crate::core::fleet::{Domu, DomuOnHost};
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, has_host};
use crate::core::similar::did_you_mean;
use crate::core::status_file::MigrationState;
use crate::msg;

/// A command about domUs that a person has typed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TypedCommand {
    /// The whole command line, quoted for a shell.
    pub(crate) line: String,
    pub(crate) intent: CommandIntent,
    /// The domUs that it names.
    pub(crate) domus: Vec<DomuName>,
    /// The host after `--to`.
    pub(crate) to: Option<HostName>,
    pub(crate) is_dry_run: bool,
    pub(crate) is_cold: bool,
}

/// What a command wants with a domU, as far as that decides where it is typed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CommandIntent {
    /// The command acts on the running domain.
    NeedsRunningDomain,
    /// `migrate`, which acts on the running domain, and needs a route from its host to the target.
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
    /// The command as it was typed, for use in advice.
    pub(crate) fn as_typed(&self) -> OwnCommand<'_> {
        OwnCommand::AsTyped(&self.line)
    }

    /// A note that says where `domu` is, and what to type. `None` if the command belongs on this
    /// host. `named` has all domUs of the command that some host knows.
    pub(crate) fn redirection(&self, domu: &Domu<'_>, named: &[Domu<'_>]) -> Option<Note> {
        let this_host = domu.here().host;
        let right_host = self.right_host_for(domu);
        if right_host == Some(this_host) {
            return None;
        }
        // The note would say that the domU is not here, although it is.
        if domu.location.host() == Some(this_host) {
            return None;
        }
        // The domU runs on another host, and no host that has answered is known as its home. This
        // host may be the home, and then `reverse` belongs here.
        if self.intent == CommandIntent::Reverse
            && right_host.is_none()
            && domu.current_host().is_some()
        {
            return None;
        }
        let advice = self.advice(right_host, domu, named);
        Some(Note::new(whereabouts(domu)?, advice))
    }

    /// What to type instead. `right_host` is `None` if no suitable host is known to be up.
    fn advice(
        &self,
        right_host: Option<&HostName>,
        domu: &Domu<'_>,
        named: &[Domu<'_>],
    ) -> Option<Advice> {
        match (self.intent, right_host) {
            (CommandIntent::Failover, _) => None,
            // The domU is at home, so there is nothing to reverse. The person may want it here.
            (CommandIntent::Reverse, Some(home)) if may_come_from_home(domu) => {
                let migrate = OwnCommand::Migrate {
                    domu: &domu.name,
                    to: domu.here().host,
                };
                Some(migrate.as_fix_if(msg!("it should run here")).on(home))
            }
            // The command can be repeated on another host only if all its domUs belong there.
            (_, Some(host)) if self.all_belong_on(host, named) => {
                Some(self.advice_on(host, domu, named))
            }
            _ => Some(OwnCommand::StatusOfFleet.as_see()),
        }
    }

    fn all_belong_on(&self, host: &HostName, named: &[Domu<'_>]) -> bool {
        named
            .iter()
            .all(|domu| self.right_host_for(domu) == Some(host))
    }

    /// What to type instead, if the command belongs on `host`.
    fn advice_on(&self, host: &HostName, domu: &Domu<'_>, named: &[Domu<'_>]) -> Advice {
        let home = answering_home(domu);
        match (self.intent, home) {
            (CommandIntent::Reverse, Some(home)) => home.how_to_receive(self.as_typed().as_fix()),
            // The same command would fail at a home that has no config of the domU.
            (CommandIntent::Start, Some(home))
                if !home.has_config && domu.current_host().is_none() =>
            {
                home.how_to_start(&domu.name)
            }
            (CommandIntent::Migrate, Some(home)) => {
                let to = self.target(named);
                let current = domu.current_host();
                if current.is_some_and(|current| must_go_home(current, to.as_ref())) {
                    let way = WayThroughHome {
                        domu: &domu.name,
                        to: to.as_ref(),
                        is_dry_run: self.is_dry_run,
                        is_cold: self.is_cold,
                    };
                    way.advice(home)
                } else {
                    self.as_typed().as_fix().on(host)
                }
            }
            _ => self.as_typed().as_fix().on(host),
        }
    }

    /// The target of `migrate`: the host after `--to`, or else the last name on the command line
    /// if no domU has it, as in `migrate web beta`.
    fn target(&self, named: &[Domu<'_>]) -> Option<HostName> {
        let last = self.domus.last()?;
        let is_domu = named.iter().any(|domu| domu.name == *last);
        if self.to.is_some() || is_domu {
            return self.to.clone();
        }
        last.as_str().parse().ok()
    }

    /// The host that is up, and on which the command works for this domU.
    fn right_host_for<'d>(&self, domu: &'d Domu<'_>) -> Option<&'d HostName> {
        let running_host = match domu.current_host() {
            Some(current) => Some(current.host),
            // Its host has not answered, but DRBD is connected to it and shows it as Primary.
            None if domu.is_shown_by_drbd() => domu.location.host(),
            None => None,
        };
        let home = answering_home(domu).map(|on| on.host);
        match self.intent {
            CommandIntent::NeedsRunningDomain | CommandIntent::Migrate => running_host.or(home),
            CommandIntent::NeedsTableEntry | CommandIntent::Start => home.or(running_host),
            CommandIntent::Reverse | CommandIntent::Failover => home,
        }
    }
}

/// Whether the domU is a visitor that its `current` host would not send to `to`, so that it has to
/// go home first.
///
/// A host sends a visitor back to where it came from, to its home, or to a host of the domU's entry
/// in its own table. Without such an entry, the command must name the target.
fn must_go_home(current: &DomuOnHost<'_>, to: Option<&HostName>) -> bool {
    let Some(visit) = current
        .state_entry
        .filter(|entry| entry.state == MigrationState::Visiting)
    else {
        return false;
    };
    let Some(to) = to else {
        return current.table_hosts.is_none();
    };
    // The domU is on the target already, so there is no way to find.
    if to.same_host(current.host) {
        return false;
    }
    let is_way_back = to.same_host(&visit.host) || to.same_host(visit.home_for(current.host));
    let is_in_entry = has_host(current.table_hosts.unwrap_or_default(), to);
    !is_way_back && !is_in_entry
}

/// The migration of a visitor to its home, and from there to `to`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WayThroughHome<'a> {
    pub domu: &'a DomuName,
    pub to: Option<&'a HostName>,
    pub is_dry_run: bool,
    pub is_cold: bool,
}

impl WayThroughHome<'_> {
    /// The commands, or why the home would not send the domU on.
    pub(crate) fn advice(&self, home: &DomuOnHost<'_>) -> Advice {
        let targets = home.table_hosts.unwrap_or_default();
        let refused_target = match self.to {
            Some(to) if !has_host(targets, to) => to,
            _ => return home.how_to_receive(self.commands()),
        };
        // The home would refuse, because its entry for the domU lacks the target.
        if home.disks.iter().all(|disk| disk.may_be_on(refused_target)) {
            return Advice::Do(msg!(
                "Add {} to its entry on {}.",
                refused_target,
                home.host
            ));
        }
        let no_disk = msg!(
            "By drbd.conf, {} has no disk of {}.",
            refused_target,
            self.domu
        );
        did_you_mean(refused_target.as_str(), targets).unwrap_or(Advice::Do(no_disk))
    }

    /// What to type at the home. A dry run can only show the first of the two migrations.
    pub(crate) fn commands(&self) -> Advice {
        let cold = if self.is_cold { " --cold" } else { "" };
        let (domu, reverse) = (self.domu, OwnCommand::Reverse(self.domu));
        match self.to {
            _ if self.is_dry_run => Advice::See(format!("{reverse}{cold} --dry-run")),
            Some(to) => {
                let migrate = OwnCommand::Migrate { domu, to };
                Advice::Fix(format!("{reverse}{cold} && {migrate}{cold}"))
            }
            None => Advice::Fix(format!("{reverse}{cold}")),
        }
    }
}

/// The domU as its home shows it. `None` if the home is unknown, or has not answered.
fn answering_home<'d, 'a>(domu: &'d Domu<'a>) -> Option<&'d DomuOnHost<'a>> {
    domu.on(domu.home()?)
}

/// Whether the domU runs at home, and its entry names this host.
fn may_come_from_home(domu: &Domu<'_>) -> bool {
    answering_home(domu).is_some_and(|home| {
        let targets = home.table_hosts.unwrap_or_default();
        home.running_domain().is_some() && has_host(targets, domu.here().host)
    })
}

/// Says where the domU is. `None`: the other hosts know no more than this one.
fn whereabouts(domu: &Domu<'_>) -> Option<Message> {
    let name = &domu.name;
    if let Some(on) = domu
        .current_host()
        .filter(|on| on.running_domain().is_some())
    {
        return Some(runs_elsewhere_message(name, on.host));
    }
    if let Some(home) = answering_home(domu) {
        return Some(msg!("{} is not here; its home is {}.", name, home.host));
    }
    // What is left is the host that `status` would show, if it shows one.
    let host = *domu.host_column().first()?;
    if domu.is_shown_by_drbd() {
        return Some(runs_elsewhere_message(name, host));
    }
    Some(msg!("{} is not here. It may be on {}.", name, host))
}

pub(crate) fn runs_elsewhere_message(domu: &DomuName, host: &HostName) -> Message {
    msg!("{} is running on {}, not here.", domu, host)
}
