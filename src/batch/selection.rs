//! Turns the names, `ALL` and `--except` of a `migrate` or `reverse` into a list of domUs, and
//! refuses unknown names.

use crate::batch::candidates::Candidates;
use crate::batch::remaining::{self, RemainingDomain};
use crate::batch::request::BatchRequest;
use crate::batch::run::BatchRun;
use crate::core::exit::Failure;
use crate::core::names::DomuName;
use crate::core::status_file::{MigrationState, StateEntry};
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
        let in_state = |state: MigrationState| {
            let is = move |state_entry: &&StateEntry| {
                state_entry.state == state || state_entry.state.is_in_flight()
            };
            state_entries
                .iter()
                .filter(is)
                .map(|state_entry| state_entry.domu.clone())
        };
        let which = self.request.selection();
        match self.request {
            BatchRequest::Migrate(_) => {
                let entries = table.entries.iter().map(|entry| entry.domu.clone());
                let in_table = entries.chain(table.faulty_domus());
                let taken_over = self.here.taken_over(self.context.system).keys().cloned();
                let guests = in_state(MigrationState::Visiting).chain(taken_over);
                which.selected_domus(in_table.chain(guests))
            }
            BatchRequest::Reverse(_) => which.selected_domus(in_state(MigrationState::Away)),
        }
    }

    /// Refuses names that this host does not know.
    pub(crate) fn check_names(&self) -> Result<(), Failure> {
        let (context, which) = (self.context, self.request.selection());
        let named = which.selected_domus([]);
        let mut names = named.iter();
        if let Some(domu) = names.find(|domu| !self.here.knows_domu(context.system, domu)) {
            // In `migrate web dom0-beta` the unknown name is a DRBD peer, and was meant as the
            // target. If `web` has no entry in the table, report that instead.
            let in_table = |domu: &&DomuName| self.here.table.entry(domu).is_some();
            let known = named.iter().find(|domu| self.here.has_domain(domu));
            return Err(match known.filter(|domu| !in_table(domu)) {
                Some(known)
                    if self
                        .here
                        .drbd
                        .peer_names()
                        .any(|host| host == domu.as_str()) =>
                {
                    migrate::no_entry_failure(context.system, &self.here, known)
                }
                _ => fleet::domu_not_found(context, &self.here, domu),
            });
        }
        let selected = self.selected_domus();
        // `--except` may name the selected domUs, and two more kinds. With `migrate ALL` it may
        // name any domU that runs here, because the command reports each one that stays.
        let is_all = which.is_all() && matches!(self.request, BatchRequest::Migrate(_));
        // With `reverse ALL` it may name any domU of the table that is not here, because the
        // command looks for those.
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
                selected.contains(domu) || is_sought(domu) || is_all && self.here.has_domain(domu)
            },
        )
    }

    /// Inspects these domUs, here and on the other hosts.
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
