//! The state that all parts of one `migrate` or `reverse` for several domUs share, and the
//! inspections of this host that keep it up to date.

use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{Failure, failed};
use crate::core::report::names::{DomuName, HostName};
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, InspectError};
use crate::host::peers::Peers;
use crate::host::remember::inspect_host;
use crate::host::store::shutdown_list::EvacuatedDomus;
use crate::migration::batch::request::BatchRequest;
use crate::msg;
use std::collections::BTreeSet;
use std::time::Duration;

/// The pause between two inspections during a shutdown.
pub(super) const INSPECTION_INTERVAL: Duration = Duration::from_secs(5);

/// How often an inspection is tried during a shutdown.
const INSPECTION_ATTEMPTS: u32 = 3;

/// One run of `migrate` or `reverse` for several domUs.
pub(super) struct BatchRun<'a> {
    pub context: Context<'a>,
    pub request: &'a BatchRequest,
    /// This host, as last seen.
    pub here: HostState,
    /// What `migrate --shutdown` has migrated, here or in an earlier run.
    pub evacuated: EvacuatedDomus,
    /// The domU and the target of every migration that was begun in this run.
    pub tried_migrations: BTreeSet<(DomuName, HostName)>,
    /// The targets on which a domU crashed when it arrived, each with that domU. No more domUs are
    /// sent to those hosts.
    pub crashes: Vec<(HostName, DomuName)>,
    /// The domUs that `--wait` does not try again.
    pub given_up_domus: Vec<DomuName>,
}

impl<'a> BatchRun<'a> {
    pub(super) fn new(
        context: Context<'a>,
        request: &'a BatchRequest,
        here: HostState,
    ) -> BatchRun<'a> {
        BatchRun {
            context,
            request,
            here: here.prefetch_for_many_domus(context.system),
            evacuated: EvacuatedDomus::default(),
            tried_migrations: BTreeSet::new(),
            crashes: Vec::new(),
            given_up_domus: Vec::new(),
        }
    }

    /// Asks each host for a view of a domU, without naming any of its resources.
    pub(super) fn ask_about<'q>(
        &self,
        wanted: impl IntoIterator<Item = (&'q HostName, &'q DomuName)>,
    ) -> Peers {
        let question =
            |(host, domu): (&HostName, &DomuName)| (host.clone(), (domu.clone(), vec![]));
        let mut peers = Peers::new(self.context.system, &self.here.host);
        peers.ask_each(self.context.system, wanted.into_iter().map(question));
        peers
    }

    /// Updates `here` before migrations are begun, so its failure does not warn that domUs may have
    /// moved.
    pub(crate) fn inspect_here(&mut self) -> Result<(), Failure> {
        self.here = inspect_host(self.context)?.prefetch_for_many_domus(self.context.system);
        Ok(())
    }

    /// Updates `here` after migrations were begun. Its failure says that domUs may have moved.
    pub(crate) fn inspect_here_after_migrations(&mut self) -> Result<(), Failure> {
        let here = inspect_host(self.context).map_err(inspection_failure)?;
        self.here = here.prefetch_for_many_domus(self.context.system);
        Ok(())
    }
}

/// Calls `inspect`, and retries if it fails. A host that shuts down is busy, and one program that
/// fails must not strand the remaining domUs.
pub(super) fn retry_inspection<T, E>(
    context: Context<'_>,
    mut inspect: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    for _ in 1..INSPECTION_ATTEMPTS {
        match inspect() {
            Err(_) if !context.should_stop() => context.sleep(INSPECTION_INTERVAL),
            result => return result,
        };
    }
    // The last attempt.
    inspect()
}

/// The failure for an inspection that has failed after migrations were begun.
pub(super) fn inspection_failure(error: InspectError) -> Failure {
    let why = error.message_after_changes();
    let advice = OwnCommand::Status.as_see();
    failed(msg!(
        "{}\nSome domUs may have been migrated.\n  {}",
        why,
        advice
    ))
}
