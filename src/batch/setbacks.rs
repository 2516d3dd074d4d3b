//! What `--wait` remembers from one attempt to the next.

use crate::core::command::OwnCommand;
use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::fleet::Location;
use crate::core::names::{DomuName, join};
use crate::host::context::Context;
use crate::{fleet, msg};
use std::collections::BTreeMap;

/// How often a domU's migration may fail. Each attempt can slow and suspend the guest.
const MAX_ATTEMPTS: u32 = 3;

/// What has gone wrong in the attempts so far. A refusal does not count.
#[derive(Default)]
pub(crate) struct RetryHistory {
    failures: BTreeMap<DomuName, u32>,
    /// The domUs whose last migration has ended badly. They are remembered because a later attempt
    /// skips a domU that has left this host, and would not report it again.
    failed_exits: BTreeMap<DomuName, Exit>,
    has_moved_any: bool,
}

impl RetryHistory {
    /// Counts a failed migration. With `is_final` the domU is not tried again: another attempt
    /// would be cancelled too, or would hide that the guest has crashed.
    pub(super) fn count_failure(&mut self, domu: &DomuName, is_final: bool) {
        *self.failures.entry(domu.clone()).or_default() += if is_final { MAX_ATTEMPTS } else { 1 };
    }

    pub(super) fn record_exit(&mut self, domu: &DomuName, exit: Exit) {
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

    /// Fails if an earlier attempt has left a domU with a problem, or on another host that is about
    /// to go down. It is called after an attempt that has succeeded.
    pub(super) fn check_earlier_failures(mut self, context: Context<'_>) -> CommandResult {
        let domus: Vec<DomuName> = self.failed_exits.keys().cloned().collect();
        if !domus.is_empty()
            && let Ok(fleet) = fleet::ask_all(context, &domus)
        {
            for domu in fleet.domus_named(&domus) {
                let is_in_use = matches!(domu.location, Location::On(..) | Location::PrimaryOn(_));
                let may_go_down = fleet.inventories()[1..]
                    .iter()
                    .any(|there| there.may_go_down && domu.location.host() == Some(&there.host));
                if (is_in_use && !may_go_down || domu.is_kept_off())
                    && !domu.has_silent_host()
                    && domu.problems().is_empty()
                {
                    self.failed_exits.remove(&domu.name);
                }
            }
        }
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
