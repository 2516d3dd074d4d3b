//! Keeps the list of the domUs that `migrate --shutdown` sends away, so that `reverse --evacuated`
//! can bring back just those after the boot. Other runs do not change the list.

use crate::core::batch::BatchPlan;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::CommandResult;
use crate::core::stored::state_file::PATH as STATE_FILE;
use crate::host::context::Context;
use crate::host::store::shutdown_list::{self, EvacuatedDomus};
use crate::host::store::state_file;
use crate::migration::batch::request::BatchRequest;
use crate::migration::batch::run::BatchRun;
use crate::msg;

/// Reads the list of evacuated domUs. Only `reverse --evacuated` fails if it is unreadable, because
/// it selects its domUs from the list. Any other run can migrate without it.
pub(super) fn read(context: Context<'_>, request: &BatchRequest) -> CommandResult<EvacuatedDomus> {
    match EvacuatedDomus::read(context.system) {
        Ok(list) => Ok(list),
        Err(failure) if request.is_reverse_evacuated => Err(failure),
        Err(_) => Ok(EvacuatedDomus::default()),
    }
}

impl BatchRun<'_> {
    /// Records which domUs `migrate --shutdown` sends away.
    pub(super) fn begin_evacuated_list(&mut self, plan: &BatchPlan) {
        // Errors are ignored here, because the domUs can migrate without the list.
        // `finish_evacuated_list` writes it again, and warns if that fails.
        if self.request.is_shutdown {
            let entries = &self.here.state_file.state_entries;
            let _ = self
                .evacuated
                .begin(self.context.system, entries, plan.domus());
        }
    }

    /// Updates the list of evacuated domUs, and warns if they will not come back at boot.
    pub(super) fn finish_evacuated_list(&mut self) {
        let (context, file) = (self.context, &self.here.state_file);
        // A domU without a state entry is at home again, and leaves the list.
        if self.request.is_reverse_evacuated
            && let Err(failure) =
                shutdown_list::retain(context.system, |domu| file.state_entry(domu).is_some())
        {
            context.warn(msg!("Warning: {}", failure.text()));
        }
        if !self.request.is_shutdown {
            return;
        }
        let written = self.evacuated.end(context.system, file);
        // The boot loses a state file that is only in memory, and this host then no longer knows
        // which domUs are away. Only `rebalance`, which asks all hosts, can find them. If just the
        // list is lost, `reverse ALL` still works.
        let (why, command) = if state_file::is_only_in_memory(context.system) {
            (msg!("cannot write {}", STATE_FILE), OwnCommand::Rebalance)
        } else if let Err(failure) = written {
            (failure.text(), OwnCommand::ReverseAll)
        } else {
            return;
        };
        context.warn(msg!(
            "Warning: {}\n  After the boot, bring the domUs back with: {}",
            why,
            command
        ));
    }
}
