//! Works out what the names, `ALL` and `--except` of a `migrate` or `reverse` stand for.
//!
//! Before a run, it refuses unknown names, lists the domUs to migrate, and has them inspected.

use crate::core::report::exit::Failure;
use crate::core::report::names::DomuName;
use crate::core::stored::state_file::MigrationState;
use crate::fleet;
use crate::host::observe::inspect::InspectError;
use crate::host::placement;
use crate::migration::batch::candidates::Candidates;
use crate::migration::batch::run::BatchRun;

impl BatchRun<'_> {
    /// The selected domUs without those of `--except`.
    pub(super) fn domus_to_migrate(&self) -> Vec<DomuName> {
        let mut domus = self.named_or_all_domus();
        domus.retain(|domu| !self.request.selection.except.contains(domu));
        domus
    }

    /// The domUs that were named, or those that `ALL` stands for. `--except` is not applied yet.
    fn named_or_all_domus(&self) -> Vec<DomuName> {
        let meant_by_all = self.domus_meant_by_all();
        self.request.selection.selected_domus(meant_by_all)
    }

    /// The domUs that `ALL` stands for in this command. A domU can be listed more than once.
    pub(super) fn domus_meant_by_all(&self) -> Vec<DomuName> {
        if self.request.is_reverse {
            return self.domus_in_state_or_in_flight(MigrationState::Away);
        }
        let table = &self.here.table;
        let mut domus = Vec::from_iter(table.entries.iter().map(|entry| entry.domu.clone()));
        domus.extend(table.faulty_domus());
        domus.extend(self.domus_in_state_or_in_flight(MigrationState::Visiting));
        domus.extend(self.here.domus_of_other_homes(self.context.system));
        domus
    }

    /// The domUs that have `state` in the state file, and those whose migration has not ended. So
    /// `ALL` includes every interrupted migration.
    fn domus_in_state_or_in_flight(&self, state: MigrationState) -> Vec<DomuName> {
        let state_entries = self.here.state_file.state_entries.iter();
        state_entries
            .filter(|entry| entry.state == state || entry.state.is_in_flight())
            .map(|entry| entry.domu.clone())
            .collect()
    }

    /// Refuses names that this host does not know, among the arguments and in `--except`.
    pub(crate) fn check_names(&self) -> Result<(), Failure> {
        let selection = &self.request.selection;
        // With no domUs for `ALL` to stand for, only the named ones are selected.
        for domu in selection.selected_domus([]).iter().chain(&selection.except) {
            if !self.here.knows_domu(self.context.system, domu) {
                return Err(fleet::domu_not_found(self.context, &self.here, domu));
            }
        }
        let selected = self.named_or_all_domus();
        fleet::warn_of_needless_exceptions(self.context, &selection.except, |domu| {
            selected.contains(domu) || self.is_also_covered_by_all(domu)
        });
        Ok(())
    }

    /// Whether a command with `ALL` deals with this domU even if it is not among the selected ones.
    fn is_also_covered_by_all(&self, domu: &DomuName) -> bool {
        let is_here = self.here.has_domain(domu);
        if !self.request.searches_table() {
            // `migrate ALL` reports each domU that stays on this host.
            self.request.empties_host() && is_here
        } else if is_here {
            // It is sent home if it was taken over.
            placement::has_takeover(self.context.system, domu)
        } else {
            self.here.table.entry(domu).is_some()
        }
    }

    /// Inspects these domUs, here and on the other hosts.
    pub(super) fn inspect(&self, domus: &[DomuName]) -> Result<Candidates, InspectError> {
        if !self.request.is_reverse {
            return self.inspect_leaving(domus);
        }
        let mut candidates = self.inspect_returning(domus)?;
        if self.request.searches_table() {
            self.add_not_in_state_file(&mut candidates)?;
        }
        Ok(candidates)
    }
}
