//! Finds the domUs whose saved decision is out of date, and says what their state is now.
//!
//! The daemon stops checking a domU once its result is *final*: for example, it was started, has
//! run on a peer for a while, is off, or has a faulty config. The domU may be migrated, shut down
//! or started afterwards. So [`find_changes`] asks the gate again, without acting on its
//! [`Decision`].

use super::input::StatusInput;
use crate::core::autostart::boot_state::{DecisionEntry, DomuDecisions, StartOutcome};
use crate::core::fleet::diagnosis::DomuState;
use crate::core::fleet::model::Domu;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::table_cell::TableCell;
use crate::core::start::{Decision, PeerAnswers, StartCause};
use crate::core::storage::{DiskView, is_shared_only};
use crate::fleet::LocalStatus;
use crate::host::context::Context;
use crate::host::remember::inspect_host;
use crate::host::start_facts::WantedStart;
use crate::host::store::autostart_files::{self, PlannedStart};
use crate::msg;
use crate::start::inquiry::PeerQuery;
use std::collections::BTreeMap;

/// The domUs that nobody checks any more, and that were migrated, shut down or started since their
/// last check. They go by config file, like those of the boot state.
pub(super) type ChangesByFile = BTreeMap<String, CurrentStatus>;

/// The domUs whose state has changed since their last check. `is_wanted` selects among the config
/// files. `None`: this host could not be inspected.
pub(super) fn find_changes(
    context: Context<'_>,
    input: &StatusInput,
    is_wanted: impl Fn(&str) -> bool,
) -> Option<ChangesByFile> {
    let (system, boot_state) = (context.system, &input.boot_state);
    if boot_state.domus.is_empty() {
        return Some(BTreeMap::new());
    }
    let is_somebody_checking = input.daemon.is_some() || input.round_holder.is_some();
    let host_state = inspect_host(context).ok()?;
    let mut inquiry = PeerQuery::new(system, &host_state);
    let (mut names, mut differing) = (Vec::new(), Vec::new());
    for (file, parsed) in autostart_files::configs(system, &host_state).ok()? {
        // A comparison needs a saved decision, and a valid config from which to decide again.
        let (Some(last), Ok(planned)) = (boot_state.last_entry(&file), parsed) else {
            continue;
        };
        // The daemon or the running round keeps the decision about a waiting domU up to date.
        let is_still_checked = is_somebody_checking && !last.is_final();
        if !is_wanted(&file) || is_still_checked {
            continue;
        }
        let start = WantedStart::with_saved_trust_quorum(&planned, StartCause::Boot, boot_state);
        let mut decision =
            start.preview_decision(system, &host_state, boot_state, &PeerAnswers::default());
        if needs_other_hosts(&planned, last, &decision) {
            let answers = inquiry.ask(&planned);
            decision = start.preview_decision(system, &host_state, boot_state, &answers);
        }
        if !still_holds(last, &decision) {
            names.push(planned.domu);
            differing.push((file, decision));
        }
    }
    let mut changes = BTreeMap::new();
    // Without any name, `LocalStatus` would inspect all domUs.
    if !names.is_empty() {
        let status = LocalStatus::from_host_state(context, host_state, &names).ok()?;
        // `status` has the domUs in the order of `names`.
        for ((file, decision), domu) in differing.into_iter().zip(status.domus()) {
            changes.insert(file, CurrentStatus::of_changed(decision, &domu));
        }
    }
    Some(changes)
}

/// Whether the decision that this host has made `alone` may change with the answers of the others.
fn needs_other_hosts(planned: &PlannedStart, last: &DecisionEntry, alone: &Decision) -> bool {
    match alone {
        // The domU is on this host.
        Decision::Exists(_) => false,
        // The roles of a shared resource do not show where a domU runs.
        _ if is_shared_only(&planned.disks) => true,
        // DRBD allows a start, but in two cases an answer is likely to forbid it.
        Decision::MayStart(_) => {
            // The last check may have found the domU running on another host, with other disks than
            // its config here names. That is a `Fault`, which the disks here do not show.
            let was_fault = matches!(last.outcome, StartOutcome::Decided(Decision::Fault(_)));
            // If another host is the domU's home, a disk outside DRBD has its data there.
            let has_local_disk = planned.disks.iter().any(DiskView::is_local);
            was_fault || has_local_disk
        }
        Decision::Wait(_) | Decision::Migrated(_) | Decision::LeftAlone(_) | Decision::Fault(_) => {
            false
        }
    }
}

/// Whether a decision that is made now says the same as the last one in the boot state.
fn still_holds(last: &DecisionEntry, now: &Decision) -> bool {
    // The domU was started here, and is still here. Nothing has changed if it runs.
    if last.outcome.is_start()
        && let Decision::Exists(found) = now
    {
        return found.is_healthy;
    }
    // The reason for a decision counts too if it may name the host that has the domU, or if it says
    // what the domU still waits for. Otherwise only the column STATE is compared.
    let may_name_host = matches!(now, Decision::LeftAlone(_) | Decision::Migrated(_));
    let was_waiting = !last.is_final();
    let outcome_now = StartOutcome::Decided(now.clone());
    if may_name_host || was_waiting {
        last.outcome == outcome_now
    } else {
        last.outcome.state_cell() == outcome_now.state_cell()
    }
}

/// The present state of a domU and the reason for it, for `status` and `explain`.
#[derive(Clone)]
pub(super) struct CurrentStatus {
    /// The column STATE.
    pub state: TableCell,
    /// The column REASON, and the advice.
    pub note: Note,
    pub needs_an_admin: bool,
}

impl CurrentStatus {
    /// The status of the domU of this config file: by its change if it has one, and else by its last check.
    pub(super) fn of(
        file: &str,
        decisions: &DomuDecisions,
        changes: &ChangesByFile,
    ) -> Option<CurrentStatus> {
        if let Some(change) = changes.get(file) {
            return Some(change.clone());
        }
        let last = decisions.entries.last()?;
        Some(CurrentStatus::of_outcome(&last.outcome))
    }

    /// The status according to the outcome of a check. No reason is shown for a domU that runs
    /// here, unless a failover has started it.
    pub(super) fn of_outcome(outcome: &StartOutcome) -> CurrentStatus {
        let mut note = outcome.evidence();
        if outcome.runs_here_unforced() {
            note = Note::default();
        }
        CurrentStatus {
            state: outcome.state_cell(),
            note,
            needs_an_admin: !outcome.is_healthy(),
        }
    }

    /// The status of a domU that has changed since its last check. `domu` is what `xen-migrate
    /// status` shows of it.
    fn of_changed(decision: Decision, domu: &Domu<'_>) -> CurrentStatus {
        let mut status = CurrentStatus::of_outcome(&StartOutcome::Decided(decision.clone()));
        // For `MayStart` and `Wait` that status is "waiting". But nobody is going to start this domU,
        // so they get the state that `xen-migrate status` shows.
        match decision {
            // It is down and could be started, so say how.
            Decision::MayStart(_) => {
                let start = Advice::start_if_wanted(&domu.name);
                status.note = Note::new(Message::default(), [start]);
                status.state = domu.state().cell();
            }
            // This table is about this host, so "unknown" and "running" are replaced by words that
            // say that the domU is not here. Those keep the colour of "waiting".
            Decision::Wait(_) => match domu.state() {
                DomuState::Unknown => status.state.text = msg!("not here"),
                DomuState::Running if domu.here().running_domain().is_none() => {
                    status.state.text = msg!("running on peer");
                }
                state => status.state = state.cell(),
            },
            _ => return status,
        }
        // Somebody may have shut it down on purpose, after the daemon had finished with it.
        status.needs_an_admin = false;
        status
    }
}
