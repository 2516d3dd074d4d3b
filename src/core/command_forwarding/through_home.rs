//! Advice for a visitor that cannot migrate straight to the wanted host. It has to go home with
//! `reverse` first, and can migrate on from there.

use crate::core::fleet::model::DomuOnHost;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName};
use crate::core::report::similar::did_you_mean;
use crate::msg;

/// The migration of a visitor to its home, and from there to `to`. It is needed if the host that
/// is visited has no list of the home, and so does not know the domU's entry.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WayThroughHome<'a> {
    pub domu: &'a DomuName,
    pub to: &'a HostName,
    pub is_dry_run: bool,
    /// The options for both commands, each after a space.
    pub options: &'a str,
}

impl WayThroughHome<'_> {
    /// The commands to type at `home`, or why it would not send the domU on.
    pub(crate) fn advice(&self, home: &DomuOnHost<'_>) -> Advice {
        let (targets, to) = (home.table_hosts.unwrap_or_default(), self.to);
        if targets.contains(to) {
            // If the home is in maintenance, the advice adds that this has to end first.
            return home.advice_to_bring_here(self.commands());
        }
        if home.disks.iter().all(|disk| disk.may_be_on(to)) {
            return Advice::Do(msg!("Add {} to its entry on {}.", to, home.host));
        }
        // That host cannot run the domU, so its name may be a typing error for one that can.
        let no_disk = msg!("By drbd.conf, {} has no disk of {}.", to, self.domu);
        did_you_mean(to.as_str(), targets).unwrap_or(Advice::Do(no_disk))
    }

    /// What to type at the home. A dry run can only show the first of the two migrations.
    pub(crate) fn commands(&self) -> Advice {
        let (domu, options) = (self.domu, self.options);
        let reverse = OwnCommand::Reverse(domu);
        if self.is_dry_run {
            return Advice::See(format!("{reverse}{options} --dry-run"));
        }
        let migrate = OwnCommand::Migrate { domu, to: self.to };
        Advice::Fix(format!("{reverse}{options} && {migrate}{options}"))
    }
}
