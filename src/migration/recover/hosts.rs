//! The part of `recover` that looks beyond the two hosts of a migration: with three replicas, the
//! domU can be on any of them. It also corrects a state entry that names the wrong host, and
//! refuses if another domU uses the disks.

use crate::core::action::{Action, Step};
use crate::core::advice::Advice;
use crate::core::drbd::Role;
use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::core::fleet::{EntryCorrection, Problem};
use crate::core::names::HostName;
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::StateEntry;
use crate::fleet::LocalStatus;
use crate::host::context::Context;
use crate::migration::replicas;
use crate::migration::session::{self, Session};
use crate::msg;

/// The snapshots of the other hosts that have the domU's disks and answer. No host is asked if it
/// is clear which one matters: only one has the disks, or an unfinished migration names it.
pub(super) fn inspect_replicas_unless_migrating(
    context: Context<'_>,
    here: &DomuSnapshot,
) -> Vec<DomuSnapshot> {
    if here
        .state_entry
        .as_ref()
        .is_some_and(StateEntry::is_unfinished)
    {
        return Vec::new();
    }
    inspect_replicas(context, here)
}

/// Like `inspect_replicas_unless_migrating`, but also during a migration.
pub(super) fn inspect_replicas(context: Context<'_>, here: &DomuSnapshot) -> Vec<DomuSnapshot> {
    let hosts = here.hosts_with_all_disks();
    if hosts.len() < 2 {
        return Vec::new();
    }
    replicas::inspect_on_hosts(context.system, here, &hosts)
}

/// Inspects the domU on the hosts with its disks, other than the peer.
pub(super) fn inspect_third_hosts(
    context: Context<'_>,
    here: &DomuSnapshot,
    peer: &HostName,
) -> Vec<DomuSnapshot> {
    let mut hosts = here.hosts_with_all_disks();
    hosts.retain(|host| !host.same_host(peer));
    replicas::inspect_on_hosts(context.system, here, &hosts)
}

/// Corrects the state entry here, and ends the visit on the hosts that no longer have the domU.
pub(super) fn correct_state_entry(
    session: &mut Session<'_>,
    correction: &EntryCorrection,
) -> CommandResult {
    let (context, entry) = (session.context, &correction.state_entry);
    let write = Step::here(Action::WriteStateEntry(entry.clone()));
    session.execute(&entry.host, &[write]).map_err(failed)?;
    context.out(msg!(
        "{} is running on {}; state file corrected.",
        entry.domu,
        entry.host
    ));
    let mut exit = Exit::Done;
    for host in &correction.former_hosts {
        session.connect_peer(host);
        if let Err(why) = session.execute(host, &[Step::there(Action::CancelIncoming)]) {
            let recover = Advice::recover(&entry.domu).on(host);
            context.err(msg!("Cleanup pending: {}\n  {}", why, recover));
            exit = Exit::Failed;
        }
    }
    Ok(exit)
}

/// Refuses if another domU runs on the disks. That happens when a domU was renamed: under its old
/// name it looks as if it had gone and left its disks Primary.
pub(super) fn refuse_if_disks_are_taken(
    context: Context<'_>,
    here: &DomuSnapshot,
) -> CommandResult<()> {
    let has_primary = here
        .replicas
        .iter()
        .any(|snapshot| snapshot.replica.role == Role::Primary);
    if !here.domains.is_empty() || !has_primary {
        return Ok(());
    }
    let named = std::slice::from_ref(&here.domu);
    let status = LocalStatus::of(context, session::host_state(context)?, named)?;
    let domu = status.fleet.domu(&here.domu);
    let Some((resource, user)) = domu
        .here()
        .snapshot
        .and_then(|snapshot| snapshot.resources_used_by_others.iter().next())
    else {
        return Ok(());
    };
    let problem = Problem::DiskUsedBy(resource.clone(), user.clone());
    let note = domu.problem_on(domu.here(), problem).note(&here.host);
    Err(Failure::with_subject(Exit::Undecided, &here.domu, note))
}
