//! Spells the failover commands that the report advises. They keep the options that the operator
//! has typed, so that they can be pasted.

use crate::core::fleet::model::Fleet;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName};
use crate::failover::job::{FencedBy, Job, Work};
use crate::msg;
use crate::system::quoted;

impl Job {
    /// The advice to fail over by name a domU that is left down.
    pub(super) fn failover_if_wanted(&self, domu: &DomuName) -> Advice {
        Advice::If(msg!("it should run"), self.failover_command(domu))
    }

    /// The failover of one domU, with the options that were typed.
    pub(crate) fn failover_command(&self, domu: &DomuName) -> String {
        // If the operator has typed no `--dead`, the failover of one domU finds the dead host by
        // itself. A failover that has `--dead` adds no host to it but the one that last ran the
        // domU. That need not be the one of `--host`, so this is named too.
        let dead = if self.also_dead().is_empty() {
            &[]
        } else {
            &self.dead[..]
        };
        let reason = self.typed_reason();
        let command = OwnCommand::Failover {
            domu,
            dead,
            reason: reason.as_deref(),
        };
        command.to_string()
    }

    /// The failover of a whole host, with the dead hosts, the `--except` and the reason of the job.
    pub(crate) fn failover_all_command(&self) -> String {
        let reason = self.typed_reason();
        let command = OwnCommand::FailoverAll {
            host: self.host(),
            dead: self.also_dead(),
            except: &self.except,
            fleet: self.is_for_fleet(),
            reason: reason.as_deref(),
        };
        command.to_string()
    }

    /// The advice that has another host do its part of this failover.
    pub(crate) fn failover_all_for(&self, fleet: &Fleet, host: &HostName) -> Advice {
        let mut there = self.clone();
        if fleet.accepts_commands(host) {
            there.work = Work::AllInFleet;
            Advice::Fix(there.failover_all_command())
        } else {
            there.work = Work::AllHere;
            Advice::Fix(there.failover_all_command()).on(host)
        }
    }

    /// The advice to repeat this command with a further dead host.
    pub(crate) fn failover_if_also_dead(&self, host: &HostName) -> Advice {
        let mut wider = self.clone();
        wider.dead.push(host.clone());
        Advice::If(msg!("{} is dead", host), wider.failover_all_command())
    }

    /// The reason to repeat. That of `--power-off` is no word of the operator's, and would not be
    /// true after a dry run, or of another host.
    fn typed_reason(&self) -> Option<String> {
        (self.fenced_by != FencedBy::Switch && !self.reason.is_empty())
            .then(|| quoted(&self.reason))
    }
}
