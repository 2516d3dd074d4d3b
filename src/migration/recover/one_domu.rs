//! The steps of `recover` for one domU: lock it, find the peer, and settle the migration with it.
//!
//! The *peer* is the other host of the migration, or without one the host that matters most for the
//! domU ([`Domu::recovery_peer`]). `here` is this host's view of the domU.

use super::in_order::is_in_order;
use super::lost_peer::{self, PeerLoss};
use super::report::report_nothing_to_settle;
use super::{RecoveryScope, hosts, not_source, reconnect, settling};
use crate::core::config::migrate_tab;
use crate::core::fleet::model::Domu;
use crate::core::migration::{Migration, split_brain};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::DomuName;
use crate::core::stored::history::Operation;
use crate::core::stored::state_file::{MigrationState, Moment};
use crate::core::view::DomuView;
use crate::host::act::connections::stuck;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::store::caps;
use crate::host::store::history::HistoryRecorder;
use crate::migration::pause;
use crate::migration::replicas::{self, RepairScope};
use crate::migration::session::{self, Session};
use crate::msg;

/// Locks the domU, lifts the cap with which a migration may have slowed it, and recovers it.
pub(super) fn recover(
    context: Context<'_>,
    domu: &DomuName,
    scope: RecoveryScope,
) -> CommandResult {
    let us = hostname::host(context.system)?;
    let purpose = format!("xen-migrate recover {domu}");
    let session = Session::start(context, &us, domu, &purpose)?;
    // A cap that cannot be lifted must not keep the domU from being recovered, so that error is
    // returned last.
    let mut cap_lifted = pause::lift_leftover_cap(context, domu);
    // This ends the session, which releases the lock.
    let recovered = settle_and_repair_replicas(session, scope);

    // If the guest was rebooting, the first attempt found no domain and kept the record of the cap.
    // The new domain has that cap too, so it is lifted now, under a new lock.
    if cap_lifted.is_ok()
        && caps::record(domu).known(context.system).is_some()
        && let Ok(_locked) = session::lock_domu(context, domu, &purpose)
    {
        cap_lifted = pause::lift_leftover_cap(context, domu);
    }
    let exit = recovered?;
    cap_lifted?;
    Ok(exit)
}

/// Ends stuck resyncs, settles the migration, and then makes the domU's connected replicas agree.
fn settle_and_repair_replicas(mut session: Session<'_>, scope: RecoveryScope) -> CommandResult {
    let mut here = session.inspect_here()?;
    let disks = here.all_replicas().map(|it| &it.replica);
    let resyncs = if scope == RecoveryScope::Everything && is_in_order(&here, None) {
        let names = Vec::from_iter(disks.map(|it| it.resource.clone()));
        stuck::end_of_resources(session.context, &here.host, &here.domu, names)
    } else {
        stuck::end(session.context, &here.host, &here.domu, disks)
    };
    if resyncs.has_reconnected {
        session.may_have_changed.set(true);
        here = session.inspect_here()?;
    }
    // An unfinished migration is more urgent, and may be what keeps the link from a reconnect.
    if resyncs.is_any_left && is_in_order(&here, None) {
        return Ok(Exit::Failed);
    }
    // Only with three or more disks can DRBD show replicas as in order although they disagree. With
    // fewer, no repair has to follow.
    if !here.has_three_or_more_replicas() {
        return find_peer_and_settle(session, here, scope);
    }
    // `find_peer_and_settle` consumes the session and the view, so what the repair needs is
    // copied first.
    let (context, us, domu) = (session.context, here.host.clone(), here.domu.clone());
    let exit = find_peer_and_settle(session, here, scope)?;
    // Repairing different generations mostly takes no time. A full repair also resyncs the blocks
    // that are marked as out of sync, which may be most of a disk. So it is not done just to end a
    // migration.
    let repair_scope = match scope {
        RecoveryScope::Migration => RepairScope::Generations,
        RecoveryScope::Everything => RepairScope::Everything,
    };
    let repair_exit = replicas::repair(context, &us, &domu, repair_scope);
    Ok(exit.combined_with(repair_exit))
}

/// Finds the peer, and settles the migration with it. Apart from errors, such as the refusal if
/// another domU has the disks, this ends in one of six ways:
///
/// 1. The state entry names the wrong host or a former home, and is corrected. Or the domU was on
///    its way between two other hosts, and one of them recovers it.
/// 2. No peer is known, so at most DRBD is reconnected.
/// 3. The peer is dead, and the migration is ended without it.
/// 4. The peer is *retired*: neither the table nor drbd.conf names it any more. The migration is
///    ended without it, and the recovery may begin again.
/// 5. This host is not the source, and [`not_source`] ends the recovery without settling here.
/// 6. This host settles the migration.
fn find_peer_and_settle(
    mut session: Session<'_>,
    here: DomuView,
    scope: RecoveryScope,
) -> CommandResult {
    let (context, domu) = (session.context, &here.domu);
    let now = Moment::from(context.system.now());
    // Another domU may run on the disks by now, as when this one was renamed.
    hosts::refuse_if_disks_are_taken(context, &here)?;

    // An unfinished migration names the peer. Without one, the other hosts with the disks are asked
    // where the domU is.
    let others = if here.entry_to_recover().is_some() {
        Vec::new()
    } else {
        hosts::inspect_replicas(context, &here)
    };
    let domu_on_hosts = Domu::from_views(&here, &others);
    // The state entry says that the domU went to one host, and it runs on another. Only that name
    // has to be corrected.
    if let Some(correction) = domu_on_hosts.state_entry_correction() {
        return hosts::correct_state_entry(&mut session, &correction);
    }
    let with_obsolete_visit = domu_on_hosts.hosts_with_obsolete_visit();
    if !with_obsolete_visit.is_empty() {
        return hosts::end_obsolete_visit(session, &with_obsolete_visit);
    }
    if let Some(host) = domu_on_hosts.host_of_onward_migration() {
        let us = session.us.clone();
        drop(session);
        return super::on_host(context, &us, domu, host);
    }
    let Some(peer) = domu_on_hosts.recovery_peer() else {
        return recover_without_peer(&mut session, &here, scope);
    };

    // If the peer is lost, this ends the migration without it.
    match lost_peer::end_migration(&mut session, &here, scope)? {
        // A dead peer still has the disks, so whatever else is left has to wait for it.
        Some(PeerLoss::Dead) => return Ok(Exit::Done),
        // No table or drbd.conf names a retired peer any more, so the domU may have another by now.
        Some(PeerLoss::Retired) => return go_on_without_retired_peer(session, scope),
        // Nothing was ended, so the recovery goes on with the peer.
        None => {}
    }

    session.connect_peer(&peer);
    // `Leaving` is the entry of the source. The target has `Arriving` or `Returning`.
    if here.entry_state() != Some(MigrationState::Leaving)
        && let Some(exit) = not_source::recover_without_settling(&mut session, &here, &peer, scope)?
    {
        return Ok(exit);
    }
    let migration = match &here.state_entry {
        Some(entry) => Migration::of_entry(entry, now),
        None => Migration::to(&peer, now),
    };
    HistoryRecorder::begin(context, Operation::Recover, domu)
        .end_with(settling::settle(session, &here, migration, scope))
}

/// The recovery if no other host is known to work with. It can only reconnect DRBD. What a
/// migration has left needs a peer, so the operator is asked to name one in the table.
fn recover_without_peer(
    session: &mut Session<'_>,
    here: &DomuView,
    scope: RecoveryScope,
) -> CommandResult {
    // A migration has left something, or the domU is not where the state file says.
    if !is_in_order(here, None) {
        let (domu, domains) = (&here.domu, here.describe_domains());
        let text = msg!("{}: {}, and its peer is unknown.", here.host, domains);
        let add = msg!("Add a line to {}: {} PEER --live", migrate_tab::PATH, domu);
        return Err(Failure::new(Exit::Undecided, text)
            .with_advice(Advice::Do(add))
            .with_advice(Advice::Then(OwnCommand::Recover(domu).to_string())));
    }
    // A StandAlone resource is then not part of a migration, so only a full recovery connects it.
    let is_disconnected = !split_brain::standalone_problems(here, None).is_empty();
    if is_disconnected && scope == RecoveryScope::Everything && reconnect::try_reconnect(session)? {
        let here_now = session.inspect_here()?;
        return Ok(report_nothing_to_settle(session, &here_now, None));
    }
    Ok(report_nothing_to_settle(session, here, None))
}

/// Begins the recovery again after a migration was ended without its retired peer. If beta was
/// replaced by gamma, for example, alpha may still have something to recover with gamma.
fn go_on_without_retired_peer(mut session: Session<'_>, scope: RecoveryScope) -> CommandResult {
    let here = session.inspect_here()?;
    // A visitor keeps its entry, which names its retired home, until a `reverse`. A new beginning
    // would only find that host again.
    if here.state_entry.is_some() {
        return Ok(Exit::Done);
    }
    // The entry has been ended, even if the new peer cannot be asked for more.
    match find_peer_and_settle(session, here, scope)? {
        Exit::Unreachable => Ok(Exit::Done),
        exit => Ok(exit),
    }
}
