//! Advice for a visitor that cannot migrate straight to the wanted host. It has to go home with
//! `reverse` first, and can migrate on from there.

use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::fleet::DomuOnHost;
use crate::core::names::{DomuName, HostName, has_host};
use crate::core::similar::did_you_mean;
use crate::core::status_file::MigrationState;
use crate::msg;

/// Whether the domU is a visitor that its `current` host would not send to `to`, so that it has to
/// go home first.
///
/// A host sends a visitor back to where it came from, to its home, or to a host of the domU's entry
/// in its own table. Without such an entry, the command must name the target.
pub(super) fn must_go_home(current: &DomuOnHost<'_>, to: Option<&HostName>) -> bool {
    let Some(visit) = current
        .state_entry
        .filter(|entry| entry.state == MigrationState::Visiting)
    else {
        return false;
    };
    let has_table_entry = current.table_hosts.is_some();
    let Some(to) = to else {
        return !has_table_entry;
    };
    // The domU is on the target already, so there is no way to find.
    if to.same_host(current.host) {
        return false;
    }
    let came_from = &visit.host;
    let home = visit.home_for(current.host);
    let has_route = to.same_host(came_from)
        || to.same_host(home)
        || has_host(current.table_hosts.unwrap_or_default(), to);
    !has_route
}

/// The migration of a visitor to its home, and from there to `to`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WayThroughHome<'a> {
    pub domu: &'a DomuName,
    /// `None`: the command has named no target, and the way ends at the home.
    pub to: Option<&'a HostName>,
    pub is_dry_run: bool,
    pub is_cold: bool,
}

impl WayThroughHome<'_> {
    /// The commands to type at `home`, or why it would not send the domU on.
    pub(crate) fn advice(&self, home: &DomuOnHost<'_>) -> Advice {
        let targets = home.table_hosts.unwrap_or_default();
        match self.to {
            Some(to) if !has_host(targets, to) => self.advice_for_target_not_in_entry(home, to),
            // If the home is in maintenance, the advice adds that this has to end first.
            _ => home.advice_to_bring_here(self.commands()),
        }
    }

    /// The advice if the home would refuse, because its table entry for the domU lacks `to`.
    fn advice_for_target_not_in_entry(&self, home: &DomuOnHost<'_>, to: &HostName) -> Advice {
        if home.disks.iter().all(|disk| disk.may_be_on(to)) {
            return Advice::Do(msg!("Add {} to its entry on {}.", to, home.host));
        }
        // That host cannot run the domU, so its name may be a typing error for one that can.
        let targets = home.table_hosts.unwrap_or_default();
        let no_disk = msg!("By drbd.conf, {} has no disk of {}.", to, self.domu);
        did_you_mean(to.as_str(), targets).unwrap_or(Advice::Do(no_disk))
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
