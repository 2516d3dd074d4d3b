//! The refusals of a command whose domU is locked, or is in a migration.

use crate::core::failover;
use crate::core::fleet::model::DomuOnHost;
use crate::core::migration::describe_unfinished;
use crate::core::migration::precheck::recover_if_it_does_not_arrive;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::names::DomuName;
use crate::core::stored::state_file::StateEntry;
use crate::core::view::DomuView;
use crate::host::store::domu_lock;
use crate::msg;
use crate::system::{LockHolder, LockHolderState};

/// The failure when another command holds the domU's lock.
pub(crate) fn locked_failure(domu: &DomuName, holder: &LockHolder) -> Failure {
    let text = if holder.was_killed_while_migrating() {
        msg!("{} is still migrating, its xen-migrate was killed.", domu)
    } else {
        msg!("{} is locked by {}.\nNo changes made.", domu, holder)
    };
    let failure = Failure::new(Exit::Refused, text);
    if holder.state != LockHolderState::Exited {
        return failure.with_advice(Advice::Do(msg!("Try again later.")));
    }
    // The command has ended, but a program that it has started still holds the lock.
    let recover = OwnCommand::Recover(domu).to_string();
    let lock = domu_lock::lock_name(domu);
    let fuser = format!("fuser -v /run/xen-migrate/{lock}.lock");
    let wait = msg!("Wait until it has finished, then: {}", recover);
    let failure = failure.with_advice(Advice::Do(wait));
    failure.with_advice(Advice::If(msg!("it hangs"), fuser))
}

/// The refusal for a domU whose last migration is unfinished. `here` is this host's view, unless
/// the other host of the migration is known to answer.
pub(crate) fn unfinished_migration_failure(entry: &StateEntry, here: Option<&DomuView>) -> Failure {
    let text = msg!("{}: {}.", entry.domu, describe_unfinished(entry));
    let failure = Failure::new(Exit::Refused, text);
    let Some(here) = here else {
        return failure.with_advice(Advice::recover(&entry.domu));
    };
    let on_host = DomuOnHost::of(here);
    let failure = failure.with_advice(on_host.how_to_end_migration(&entry.domu));
    match on_host.lost_partner() {
        Some(host) => failure.with_advice(failover::advice_if_dead(here, host)),
        None => failure,
    }
}

/// The failure of a command while this host receives the domU.
pub(crate) fn failure_if_being_received(here: &DomuView) -> Option<Failure> {
    here.receive_lock_holder.as_ref()?;
    let (domu, us) = (&here.domu, &here.host);
    let text = msg!("{} is being migrated to {}.\nNo changes made.", domu, us);
    Some(Failure::new(Exit::Refused, text).with_advice(recover_if_it_does_not_arrive(domu)))
}
