//! Spells the failover commands that the report advises. They keep the options that the operator
//! has typed, so that they can be pasted.

use crate::core::fleet::{Fleet, Orphan};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::failover::job::{FencedBy, Job, Work};
use crate::msg;
use crate::system::quoted;

/// The advice to fail one domU over by name, under this condition.
pub(super) fn failover_advice_if(job: &Job, domu: &DomuName, condition: Message) -> Advice {
    Advice::If(condition, failover_command(job, domu))
}

/// The failover of one domU, with the options that were typed.
pub(crate) fn failover_command(job: &Job, domu: &DomuName) -> String {
    // If the operator has typed no `--dead`, the failover of one domU finds the dead host by
    // itself. A failover that has `--dead` adds no host to it but the one that last ran the domU.
    // That need not be the one of `--host`, so this is named too.
    let dead = if job.also_dead().is_empty() {
        &[]
    } else {
        &job.dead[..]
    };
    let reason = typed_reason(job);
    let command = OwnCommand::Failover {
        domu,
        dead,
        reason: reason.as_deref(),
    };
    command.to_string()
}

/// The failover of a whole host, with the dead hosts, the `--except` and the reason of the job.
pub(crate) fn failover_all_command(job: &Job) -> String {
    let reason = typed_reason(job);
    let command = OwnCommand::FailoverAll {
        host: job.host(),
        dead: job.also_dead(),
        except: &job.except,
        fleet: job.is_for_fleet(),
        reason: reason.as_deref(),
    };
    command.to_string()
}

/// The advice that has another host do its part of this failover.
pub(crate) fn failover_all_for(job: &Job, fleet: &Fleet, host: &HostName) -> Advice {
    let job = &Job {
        work: if fleet.accepts_commands(host) {
            Work::AllInFleet
        } else {
            Work::AllHere
        },
        ..job.clone()
    };
    let command = Advice::Fix(failover_all_command(job));
    if job.is_for_fleet() {
        command
    } else {
        command.on(host)
    }
}

/// The reason to repeat. That of `--power-off` is no word of the operator's, and would not be true
/// after a dry run, or of another host.
fn typed_reason(job: &Job) -> Option<String> {
    (job.fenced_by != FencedBy::Switch && !job.reason.is_empty()).then(|| quoted(&job.reason))
}

/// For a domU that is left down. `None` if no host could start it.
pub(super) fn failover_if_wanted(job: &Job, orphan: &Orphan, us: &HostName) -> Option<Advice> {
    let advice = failover_advice_if(job, &orphan.domu, msg!("it should run"));
    Some(advice.on(orphan.start_on.as_ref()?).as_seen_from(us))
}
