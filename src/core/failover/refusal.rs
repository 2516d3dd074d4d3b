//! The wording that the refusals of a failover have in common.
//!
//! Each check in this folder refuses with a [`Note`]: the reason, and the advice. Much of that
//! advice repeats the command, with the hosts of `--dead`.

use super::FailoverFacts;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, join, unique};
use crate::msg;

/// The failure to print for a domU whose failover is refused.
pub(crate) fn refusal(domu: &DomuName, why: Note) -> Failure {
    let text = msg!(
        "{} was not started (no changes made):\n  {}",
        domu,
        why.what
    );
    Failure::of_note(Exit::Refused, Note::new(text, why.advice))
}

/// For a doubt about the data that the operator has not accepted.
pub(crate) fn needs_consent(domu: &DomuName, named_dead: &[HostName], doubt: Message) -> Note {
    let again = failover_again(domu, named_dead, &[], msg!("its last writes may be lost"));
    Note::new(doubt, [again.accepting_old_data()])
}

/// For a `host` that has the domU's disks and does not answer, but was not named as dead. It is one
/// of the `silent` hosts, which the advice adds to `--dead`.
pub(crate) fn not_named_dead(
    domu: &DomuName,
    named_dead: &[HostName],
    host: &HostName,
    silent: &[HostName],
) -> Note {
    // The condition names every host that the command would take for dead.
    let condition = match silent {
        [only] => msg!("{} is dead", only),
        several => msg!("{} are all dead", join(several, ", ")),
    };
    let again = failover_again(domu, named_dead, silent, condition);
    Note::new(may_run_on_silent_host(domu, host), [again])
}

pub(super) fn may_run_on_silent_host(domu: &DomuName, host: &HostName) -> Message {
    msg!(
        "{} may be running on {}, which has its disks and is unreachable",
        domu,
        host
    )
}

/// Advises the failover command under a condition. Its `--dead` has `named_dead` and `more`.
pub(super) fn failover_again(
    domu: &DomuName,
    named_dead: &[HostName],
    more: &[HostName],
    condition: Message,
) -> Advice {
    let command = OwnCommand::Failover {
        domu,
        dead: &unique([named_dead, more].concat()),
        reason: None,
    };
    command.as_fix_if(condition)
}

impl FailoverFacts<'_> {
    pub(super) fn again_if_off(&self, host: &HostName) -> Advice {
        let condition = msg!("{} is switched off", host);
        failover_again(&self.domu.name, self.named_dead, &[], condition)
    }
}
