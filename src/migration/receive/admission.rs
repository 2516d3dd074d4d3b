//! Decides whether this host receives a domU, before any of its memory is sent.

use super::check_host_takes_domus;
use super::receiver::Receiver;
use crate::core::action::ReceiveChecks;
use crate::core::protocol::IncomingDomu;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::start::DiskDoubt;
use crate::core::stored::state_file::StateEntry;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::observe::inspect::{self, DrbdState};
use crate::host::peers::before_joining;
use crate::host::store::{domu_lock, state_file};
use crate::msg;
use crate::system::{LockError, LockGuard, System};
use std::slice;

/// Decides whether to receive. An announced domU must be one that the state file expects from that
/// peer. A plain `xl migrate` announces nothing; it is accepted, and gets no [`Receiver`].
pub(super) fn admit<'a>(
    context: Context<'a>,
    peer: Option<HostName>,
    announced: Option<IncomingDomu>,
) -> Result<Option<Receiver<'a>>, Message> {
    let system = context.system;
    check_host_takes_domus(system)?;
    let Some(incoming) = announced else {
        return Ok(None);
    };
    let peer = peer.ok_or_else(|| msg!("the request does not say who sends"))?;
    let us = hostname::host(system)?;
    check_is_meant_for(system, &us, &incoming)?;
    let lock = lock_expected_domu(system, &us, &incoming.domu, &peer)?;
    if let Some(host) = before_joining::end_own_fence(system, &us, slice::from_ref(&peer)) {
        return Err(DiskDoubt::FenceMayStand(host).describe());
    }
    let drbd = read_drbd_for_checks(system, &us, &incoming.checks);
    drbd.check_was_read()?;
    let receiver = Receiver::new(context, peer, incoming, drbd, lock);
    receiver.check_promotions_in_advance()?;
    receiver.cache_drbd_conf();
    Ok(Some(receiver))
}

/// Refuses a domU that the source has meant for another host.
fn check_is_meant_for(
    system: &dyn System,
    us: &HostName,
    incoming: &IncomingDomu,
) -> Result<(), Message> {
    let (domu, host) = (&incoming.domu, &incoming.host);
    // An address cannot be compared with the name of this host, so any is accepted.
    if host.is_address() || host == us || host.as_str() == hostname::fqdn(system, us) {
        return Ok(());
    }
    Err(msg!("{} is meant for {}, and this is {}", domu, host, us))
}

/// Takes the lock for receiving a domU that the state file expects from `peer`, and makes its entry
/// ready for this transfer.
fn lock_expected_domu(
    system: &dyn System,
    us: &HostName,
    domu: &DomuName,
    peer: &HostName,
) -> Result<Box<dyn LockGuard>, Message> {
    // This first check refuses an unannounced domU before its lock is taken.
    expected_entry(system, us, domu, peer)?;
    let purpose = format!("migrate2 receiving {domu} from {peer}");
    let lock = system.lock(&domu_lock::receive_lock_name(domu), &purpose);
    let lock = lock.map_err(|error| match error {
        LockError::Held(holder) => msg!("{} is being received already: {}", domu, holder),
        LockError::Io(why) => msg!("the lock of {}: {}", domu, why),
    })?;
    // The entry is read again, because an earlier transfer may have written it until it released
    // the lock.
    let mut entry = expected_entry(system, us, domu, peer)?;
    // An earlier transfer under the same entry has failed, and has recorded that the domU never ran
    // here. This one may let it run, so that record is removed.
    if entry.never_ran_here {
        entry.never_ran_here = false;
        state_file::update(system, |file| file.set_entry(entry))?;
    }
    Ok(lock)
}

/// The entry of the state file that expects the domU from `peer`. It is an error if there is none.
fn expected_entry(
    system: &dyn System,
    us: &HostName,
    domu: &DomuName,
    peer: &HostName,
) -> Result<StateEntry, Message> {
    let state_file = state_file::read(system, us)?;
    let is_expected = |entry: &&StateEntry| entry.state.is_incoming() && entry.host == *peer;
    let entry = state_file.state_entry(domu).filter(is_expected).cloned();
    entry.ok_or_else(|| msg!("no migration of {} from {} was announced", domu, peer))
}

/// Reads only as much of DRBD as is needed before the transfer.
fn read_drbd_for_checks(system: &dyn System, us: &HostName, checks: &ReceiveChecks) -> DrbdState {
    if !checks.to_promote.is_empty() {
        // This process will promote, and checks now that it may. That takes the roles too.
        inspect::drbd_state(system, us)
    } else if checks.must_be_primary.is_empty() && checks.shared_resources.is_empty() {
        // No disk is checked at all.
        DrbdState::default()
    } else {
        // The roles matter only at the end of the transfer, and are read then.
        inspect::read_drbd_conf(system, us)
    }
}
