//! Promotes the disks and creates the domU, when a failover has passed all checks.
//!
//! Minutes can pass between those checks and the promotion, so the ones that matter are repeated
//! here. In a `failover ALL` each domU has its own thread, and they start in the order of a queue.
//! Their *silence check* fails if a host that was declared dead has shown a sign of life since.

use super::{FailoverStart, unfinished};
use crate::core::action::Action;
use crate::core::autostart::boot_state::REBOOT_GRACE_SECONDS;
use crate::core::failover::{FailoverPlan, check_unchanged, refusal};
use crate::core::fleet::model::DomuOnHost;
use crate::core::report::advice::Note;
use crate::core::report::exit::{CommandResult, Failure, failed};
use crate::core::report::names::join;
use crate::core::report::xen::Toolstack;
use crate::core::stored::state_file::StateEntry;
use crate::core::view::DomuView;
use crate::failover::facts;
use crate::failover::queue::QueuedStart;
use crate::host::context::Context;
use crate::msg;
use crate::start::claim::CreationTurn;
use crate::start::inquiry::PeerQuery;
use crate::start::procedure::{self, StartCheck, StartResult, Starter};
use crate::system::SleepEnd;
use std::time::Duration;

impl FailoverStart<'_> {
    /// Starts the domU, unless DRBD has changed since the checks.
    ///
    /// `entry` is written to the state file before the promotion. `queued` is the place of the domU
    /// in the queue of a `failover ALL`.
    pub(super) fn promote_and_create(
        &self,
        entry: Option<&StateEntry>,
        mut queued: Option<QueuedStart<'_>>,
    ) -> CommandResult<StartResult> {
        let (context, job, checked) = (self.context, self.job, self.checked);
        let (system, domu) = (context.system, &self.session.domu);
        let (wanted, before, plan) = (checked.gate.wanted, &checked.view, &checked.plan);
        let refused = |why| refusal(domu, Note::from(why));

        // Wait: for a reboot elsewhere, for the turn in the queue, and for the lock for starts.
        wait_for_possible_reboot(context, before, plan)?;
        if let Some(queued) = &mut queued {
            if queued.wait_until_next_in_line() == SleepEnd::Interrupted {
                return Err(cancelled());
            }
            queued.silence_check.check_probes(system).map_err(refused)?;
        }
        let mut starter = Starter::begin(context, &format!("xen-migrate failover {domu}"))?;
        // `Starter::begin` may have waited minutes for another start, so the silence is checked
        // again.
        if let Some(queued) = &mut queued {
            queued.silence_check.check_probes(system).map_err(refused)?;
        }

        // The checks have waited for hosts that do not answer, and the waits above come on top of
        // that. So this host is inspected and checked again.
        let host_state = checked.gate.host_state.inspect_again(system)?;
        let inquiry = &mut PeerQuery::new(system, &host_state)
            .skipping_absent_hosts(wanted.planned, &job.silent);
        let check = procedure::check(wanted, &starter.boot_state, inquiry)?;
        let current = check.view(system);
        let local = facts::local_facts(system, &check, job);
        let (before, current) = (DomuOnHost::of(before), DomuOnHost::of(&current));
        check_unchanged(domu, plan, &before, &current, &local).map_err(|why| refusal(domu, why))?;
        if let Some(QueuedStart { silence_check, .. }) = &queued {
            let drbd = &check.host_state.drbd;
            silence_check.check_drbd(system, drbd).map_err(refused)?;
        }

        if context.should_stop() {
            return Err(cancelled());
        }

        // All checks still hold. Prepare the state file, promote, and create the domU.
        system.log(&format!("failover {domu}: {}", job.reason));
        unfinished::remove_migration_leftovers(context, &check.host_state, domu)?;
        if let Some(entry) = entry {
            // The claim may change the options of any own resource. They are all listed first, so
            // that `recover` restores them if this process dies.
            let state_entry = StateEntry {
                resources_to_restore: local.disks,
                ..entry.clone()
            };
            self.update_state_entry(entry, Action::WriteStateEntry(state_entry))?;
        }
        let permit = check.permit.map(|it| it.after_outdating(&plan.to_outdate));
        let claim = starter.claim(StartCheck { permit, ..check });
        let was_forced = claim.is_ok() && checked.relies_on_dead_hosts();
        let turn = queued.as_mut().map(|it| it as &mut dyn CreationTurn);
        let result = starter.finish(wanted, claim, turn);
        // Demoting the disks does not undo that they have gone on without the dead hosts.
        if was_forced && !result.outcome.is_start() {
            context.err(msg!(
            "Warning: the disks of {} were promoted. If {} is still running it, they have a split brain.",
            domu,
            join(&plan.dead_hosts, ", ")
        ));
        }
        Ok(result)
    }
}

fn cancelled() -> Failure {
    failed(msg!("Cancelled. No changes made."))
}

/// Waits until a domU that may be rebooting on another host would have shown up.
///
/// During a reboot its disks are Secondary for a moment, so it seems to be down. That matters with
/// `allow-two-primaries` in drbd.conf: DRBD would let the other host promote after the start here,
/// and the domU would run twice.
fn wait_for_possible_reboot(
    context: Context<'_>,
    here: &DomuView,
    plan: &FailoverPlan,
) -> CommandResult<()> {
    // The resources of dead peers are left out: a dead host reboots no guest.
    let allows_second_primary = here.replicas.iter().any(|it| {
        it.configured.options.two_primaries
            && !plan.dead_peer_resources.contains(&it.replica.resource)
    });
    // On a shared resource only the peer's toolstack can show the guest, and xend does not while it
    // is between the two domains of a reboot.
    let mut shared = here.shared_replicas.iter();
    let may_hide_reboot = here.toolstack == Toolstack::Xm
        && shared.any(|resource| resource.replica.peer_is_primary());
    if !allows_second_primary && !may_hide_reboot {
        return Ok(());
    }
    let text = msg!("Waiting a minute, in case it is rebooting on another host ...");
    context.err(text);
    if context.sleep(Duration::from_secs(REBOOT_GRACE_SECONDS)) == SleepEnd::Interrupted {
        return Err(cancelled());
    }
    Ok(())
}
