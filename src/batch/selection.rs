//! Turns the names, `ALL` and `--except` of a `migrate` or `reverse` into a list of domUs, and
//! refuses unknown names.

use crate::batch::candidates::Candidates;
use crate::batch::remaining::{self, RemainingDomain};
use crate::batch::request::BatchRequest;
use crate::batch::run::BatchRun;
use crate::core::exit::Failure;
use crate::core::names::DomuName;
use crate::core::status_file::MigrationState;
use crate::fleet::{self, KnownNames};
use crate::host::observe::inspect::InspectError;
use crate::migration::migrate;

impl BatchRun<'_> {
    /// The selected domUs without those of `--except`.
    pub(super) fn domus_to_migrate(&self) -> Vec<DomuName> {
        let mut domus = self.selected_domus();
        domus.retain(|domu| !self.request.selection().except.contains(domu));
        domus
    }

    /// The domUs that were named; for `migrate ALL` those of the table, the visiting ones and
    /// those that were taken over; for `reverse ALL` those that are away. `ALL` includes every
    /// interrupted migration.
    fn selected_domus(&self) -> Vec<DomuName> {
        let (table, state_entries) = (&self.here.table, &self.here.status_file.state_entries);
        let in_state_or_in_flight = |state: MigrationState| {
            state_entries
                .iter()
                .filter(move |entry| entry.state == state || entry.state.is_in_flight())
                .map(|entry| entry.domu.clone())
        };
        let which = self.request.selection();
        match self.request {
            BatchRequest::Migrate(_) => {
                let entries = table.entries.iter().map(|entry| entry.domu.clone());
                let in_table = entries.chain(table.faulty_domus());
                let taken_over = self.here.taken_over(self.context.system).keys().cloned();
                let guests = in_state_or_in_flight(MigrationState::Visiting).chain(taken_over);
                which.selected_domus(in_table.chain(guests))
            }
            BatchRequest::Reverse(_) => {
                which.selected_domus(in_state_or_in_flight(MigrationState::Away))
            }
        }
    }

    /// Refuses names that this host does not know, among the arguments and in `--except`.
    pub(crate) fn check_names(&self) -> Result<(), Failure> {
        // With no domUs for `ALL` to stand for, only the named ones are selected.
        let named = self.request.selection().selected_domus([]);
        for domu in &named {
            if !self.here.knows_domu(self.context.system, domu) {
                return Err(self.unknown_name_failure(domu, &named));
            }
        }
        self.check_excepted_names()
    }

    /// The failure for `unknown`, which is one of the `named` domUs.
    fn unknown_name_failure(&self, unknown: &DomuName, named: &[DomuName]) -> Failure {
        let here = &self.here;
        // In `migrate web dom0-beta` the unknown name is a DRBD peer, and was meant as the
        // target. If `web` has no entry in the table, report that instead.
        if let Some(running) = named.iter().find(|domu| here.has_domain(domu))
            && here.table.entry(running).is_none()
            && here.drbd.peer_names().any(|host| host == unknown.as_str())
        {
            return migrate::no_entry_failure(self.context.system, here, running);
        }
        fleet::domu_not_found(self.context, here, unknown)
    }

    /// Checks that `--except` names only domUs that the command would otherwise deal with.
    fn check_excepted_names(&self) -> Result<(), Failure> {
        let (context, which) = (self.context, self.request.selection());
        let selected = self.selected_domus();
        // `--except` may name the selected domUs, and two more kinds. With `migrate ALL` it may
        // name any domU that runs here, because the command reports each one that stays.
        let is_migrate_all = which.is_all() && matches!(self.request, BatchRequest::Migrate(_));
        // With `reverse ALL` it may name any domU of the table that is not here, because the
        // command looks for those on the other hosts, unless `--evacuated` is given.
        let is_sought = |domu: &DomuName| {
            matches!(self.request, BatchRequest::Reverse(args) if which.is_all() && !args.evacuated)
                && self.here.table.entry(domu).is_some()
                && !self.here.has_domain(domu)
        };
        fleet::check_except_option(
            context,
            &which.except,
            KnownNames::Here(&self.here),
            |domu| {
                selected.contains(domu)
                    || is_sought(domu)
                    || (is_migrate_all && self.here.has_domain(domu))
            },
        )
    }

    /// Inspects these domUs, here and on the other hosts. `reverse ALL` without `--evacuated` also
    /// looks for domUs that are away although the state file does not say so.
    pub(super) fn inspect(&self, domus: &[DomuName]) -> Result<Candidates, InspectError> {
        match self.request {
            BatchRequest::Migrate(args) => self.inspect_leaving(domus, args),
            BatchRequest::Reverse(args) => {
                let mut candidates = self.inspect_returning(domus)?;
                if args.which.is_all() && !args.evacuated {
                    self.add_not_in_state_file(&mut candidates)?;
                }
                Ok(candidates)
            }
        }
    }

    /// The domUs that are still here although `migrate ALL` should have emptied this host.
    pub(crate) fn remaining_domains(&self) -> Vec<RemainingDomain> {
        match self.request {
            BatchRequest::Migrate(args) if args.which.is_all() => {
                remaining::remaining_domains(self.context.system, &self.here, &args.which.except)
            }
            _ => vec![],
        }
    }
}
