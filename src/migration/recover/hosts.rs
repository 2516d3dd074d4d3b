//! The parts of `recover` that look beyond one domU on the two hosts of its migration.
//!
//! With three replicas, the domU can be on any of them. So the other hosts are inspected too, and a
//! state entry that names the wrong one is corrected. And the disks may belong to another domU by
//! now, in which case `recover` refuses.

use crate::core::fleet::diagnosis::{EntryCorrection, Problem};
use crate::core::fleet::model::DomuOnHost;
use crate::core::placement::HostRecords;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::view::DomuView;
use crate::fleet::LocalStatus;
use crate::host::context::Context;
use crate::host::remember::inspect_host;
use crate::migration::replicas;
use crate::migration::session::Session;
use crate::msg;
use crate::standby::send::sync_after_command;

/// The views of the other hosts that have all of the domU's disks and answer. If there is only
/// one such host, it is clear which one matters, and it is asked only if the table entry may have
/// moved.
pub(super) fn inspect_replicas(context: Context<'_>, here: &DomuView) -> Vec<DomuView> {
    let hosts = here.hosts_with_all_disks();
    let records = HostRecords::of(here);
    if hosts.len() < 2 && records.is_home() == records.has_own_entry() {
        return Vec::new();
    }
    replicas::inspect_on_hosts(context.system, here, &hosts)
}

/// Corrects the state entry here, and ends the visit on the hosts that no longer have the domU.
pub(super) fn correct_state_entry(
    session: &mut Session<'_>,
    correction: &EntryCorrection,
) -> CommandResult {
    let (context, entry) = (session.context, &correction.state_entry);
    session.set_entry(Some(entry.clone()))?;
    context.out(msg!(
        "{} is running on {}; state file corrected.",
        entry.domu,
        entry.host
    ));
    let mut exit = Exit::Done;
    for host in &correction.former_hosts {
        if let Err(text) = session.end_visit_on(host) {
            context.err(text);
            exit = Exit::Failed;
        }
    }
    Ok(exit)
}

/// Ends the visit of a domU whose table entry has moved. Each of the `hosts` removes its own state
/// entry, in their order, and has the next one go on.
pub(super) fn end_obsolete_visit(session: Session<'_>, hosts: &[&DomuOnHost<'_>]) -> CommandResult {
    let (context, us, domu) = (session.context, session.us.clone(), session.domu.clone());
    let is_our_turn = *hosts[0].host == us;
    if is_our_turn {
        session.set_entry(None)?;
        // The new home inherits the start at boot through the lists.
        sync_after_command(context);
    }
    drop(session);
    if let Some(next) = hosts.get(usize::from(is_our_turn)) {
        return super::on_host(context, &us, &domu, next.host);
    }
    context.out(msg!("{} is no longer the home of {}.", us, domu));
    Ok(Exit::Done)
}

/// Refuses if another domU runs on the disks. That happens when a domU was renamed: under its old
/// name it looks as if it had gone and left its disks Primary.
pub(super) fn refuse_if_disks_are_taken(
    context: Context<'_>,
    here: &DomuView,
) -> CommandResult<()> {
    let mut replicas = here.replicas.iter();
    let has_primary = replicas.any(|it| it.is_primary());
    if !here.domains.is_empty() || !has_primary {
        return Ok(());
    }
    // Who else uses the disks of a domU without a domain is not in the view `here`. The
    // inspection that `status` makes does find that out.
    let only_this_domu = std::slice::from_ref(&here.domu);
    let status = LocalStatus::from_host_state(context, inspect_host(context)?, only_this_domu)?;
    let domu = status.fleet.domu(&here.domu);
    let view = domu.here().view;
    let Some((resource, user)) = view.and_then(|it| it.resources_used_by_others.iter().next())
    else {
        return Ok(());
    };
    let problem = Problem::DiskUsedBy(resource.clone(), user.clone());
    let note = domu.problem_on(domu.here(), problem).note(&here.host);
    Err(Failure::with_subject(Exit::Undecided, &here.domu, note))
}
