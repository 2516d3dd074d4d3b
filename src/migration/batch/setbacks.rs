//! With `--wait`, a command for several domUs is attempted again and again. [`RetryHistory`]
//! remembers the setbacks from one attempt to the next, to give up on a domU that keeps failing,
//! and to end with an exit code that covers all attempts.

use crate::core::fleet::model::{Domu, Fleet, Location};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::{DomuName, join};
use crate::host::context::Context;
use crate::migration::batch::result::BatchResult;
use crate::{fleet, msg};
use std::collections::BTreeMap;

/// How often a domU's migration may fail. Each attempt can slow and suspend the guest.
const MAX_ATTEMPTS: u32 = 3;

/// What has gone wrong in the attempts so far. A refusal does not count.
#[derive(Default)]
pub(crate) struct RetryHistory {
    /// How often each domU's migration has failed. At [`MAX_ATTEMPTS`] the domU is given up.
    failures: BTreeMap<DomuName, u32>,
    /// The domUs whose last migration has ended badly. They are remembered because a later attempt
    /// skips a domU that has left this host, and would not report it again.
    failed_exits: BTreeMap<DomuName, Exit>,
    has_moved_any: bool,
}

impl RetryHistory {
    /// Remembers how the migrations of a run have ended.
    pub(super) fn add_run(&mut self, result: &BatchResult) {
        for (domu, exit) in &result.exits {
            self.record_exit(domu, *exit);
            // Each failed migration may have slowed and suspended the guest, so their number is
            // limited. A refusal does no harm, and an `Undecided` domU waits for a person.
            if *exit == Exit::Failed {
                let has_crashed = result.crashes.iter().any(|(_, crashed)| crashed == domu);
                // Another attempt would hide the crash, or would be cancelled too.
                let is_final = has_crashed || result.cancelled.contains(domu);
                self.count_failure(domu, is_final);
            }
        }
    }

    /// Counts a failed migration towards [`MAX_ATTEMPTS`]. With `is_final` the domU is given up at
    /// once. That is for a migration that a limit or a request has cancelled, as it would the next
    /// one, and for a failure that another attempt would hide, such as a crash of the guest.
    pub(super) fn count_failure(&mut self, domu: &DomuName, is_final: bool) {
        *self.failures.entry(domu.clone()).or_default() += if is_final { MAX_ATTEMPTS } else { 1 };
    }

    /// Remembers how a domU's migration has ended, for the exit code of the whole command. It does
    /// not count towards giving the domU up.
    fn record_exit(&mut self, domu: &DomuName, exit: Exit) {
        if exit == Exit::Done {
            self.failed_exits.remove(domu);
            self.has_moved_any = true;
        } else if matches!(exit, Exit::Failed | Exit::Undecided) {
            self.failed_exits.insert(domu.clone(), exit);
        }
    }

    /// The exit code of all attempts, from that of the last. "Refused" and "unreachable" promise
    /// that nothing has changed, so they become "partly failed" if an earlier attempt has moved a
    /// domU.
    pub(super) fn overall_exit(&self, last: Exit) -> Exit {
        match last {
            Exit::Refused | Exit::Unreachable if self.has_moved_any => Exit::PartlyFailed,
            exit => exit,
        }
    }

    /// Checks again, after an attempt that has succeeded, the domUs whose migration has ended badly
    /// in an earlier one. Fails unless all of them are in order now.
    pub(super) fn check_earlier_failures(mut self, context: Context<'_>) -> CommandResult {
        let domus: Vec<DomuName> = self.failed_exits.keys().cloned().collect();
        if !domus.is_empty()
            && let Ok(fleet) = fleet::ask_all(context, &domus)
        {
            for domu in fleet.domus_named(&domus) {
                if is_in_order(&fleet, &domu) {
                    self.failed_exits.remove(&domu.name);
                }
            }
        }
        // The highest exit code counts, so `Undecided` wins over `Failed`.
        let Some(exit) = self.failed_exits.values().max() else {
            return Ok(Exit::Done);
        };
        let domus = join(self.failed_exits.keys(), ", ");
        let text = msg!("Not in order since an earlier attempt: {}", domus);
        let see = OwnCommand::StatusOfFleet.as_see();
        Err(Failure::new(*exit, text).with_advice(see))
    }

    pub(super) fn given_up_domus(&self) -> Vec<DomuName> {
        let exhausted = self
            .failures
            .iter()
            .filter(|(_, count)| **count >= MAX_ATTEMPTS);
        exhausted.map(|(domu, _)| domu.clone()).collect()
    }
}

/// Whether a domU needs no more attention: it is on this host, on a peer that stays up, or off on
/// purpose; no host with its disks has failed to answer; and it has no problem.
fn is_in_order(fleet: &Fleet, domu: &Domu<'_>) -> bool {
    let is_on_a_host = matches!(domu.location, Location::On(..) | Location::PrimaryOn(_));
    // The first inventory is that of this host.
    let is_on_peer_that_may_go_down = fleet.inventories()[1..]
        .iter()
        .any(|there| there.may_go_down && domu.location.host() == Some(&there.host));
    let stays_up = is_on_a_host && !is_on_peer_that_may_go_down;
    (stays_up || domu.is_kept_off())
        && !domu.has_unanswered_disk_host()
        && domu.problems().is_empty()
}
