//! The first look of a `reverse`: what this host shows, and which hosts to ask for the domU.
//!
//! Usually the domU is away on a known host, and that host checks the migration. Little has to be
//! read here then. So the peer is asked for a short view, and meanwhile this host takes a
//! minimal one of itself, which has no disks. [`inspect_here`] says when it reads the disks too.

use crate::core::config::migrate_tab;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::{DomuName, HostName, unique};
use crate::core::stored::state_file::MigrationState;
use crate::core::view::DomuView;
use crate::fleet;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::remember::inspect_host;
use crate::host::store::state_file;
use crate::migration::migrate;
use crate::migration::search::{PeerInspection, ViewDepth};
use crate::migration::session::Session;
use crate::msg;

/// How much the first views must show. A dry run and a cold move are checked on this host, and
/// `--json` prints a plan, so these need full ones.
pub(super) fn needed_depth(context: Context<'_>) -> ViewDepth {
    let prints_json = context.events.is_some();
    if context.migrate_flags.dry_run || context.migrate_flags.cold || prints_json {
        ViewDepth::Full
    } else {
        ViewDepth::Short
    }
}

/// Inspects this host. If the state file says that the domU is away, and this host has a migration
/// key, the peer is asked at the same time. Returns the inspection, and the peer's answer.
pub(super) fn inspect_while_asking<'a>(
    session: &mut Session<'a>,
    depth: ViewDepth,
) -> (
    CommandResult<(HostState, DomuView)>,
    Option<PeerInspection<'a>>,
) {
    let (context, us, domu) = (session.context, session.us.clone(), session.domu.clone());
    let has_key = session.has_key;
    let away_on = state_file::read(context.system, &us)
        .ok()
        .and_then(|file| file.state_entry(&domu).cloned())
        .filter(|entry| entry.state == MigrationState::Away && has_key)
        .map(|entry| entry.host);
    // `ask` calls the closure while it waits for the answer.
    let mut inspected = None;
    let early_answer = away_on.map(|host| {
        PeerInspection::ask(context, &us, &host, &domu, depth, &mut || {
            inspected = Some(inspect_here(session, depth));
        })
    });
    // The closure has not run if no host was asked. The domU may then be here, or has to be
    // searched for, so its disks are read in any case.
    let inspected = inspected.unwrap_or_else(|| inspect_here(session, ViewDepth::Full));
    (inspected, early_answer)
}

/// Reads the state of this host, and takes its view of the domU. That is a minimal one, without
/// disks, only if `depth` allows it, the domU is not here, and drbd.conf has only one other host.
fn inspect_here(
    session: &mut Session<'_>,
    depth: ViewDepth,
) -> CommandResult<(HostState, DomuView)> {
    let host_state = inspect_host(session.context)?;
    migrate::print_faults(session.context, &host_state.table, &session.domu);
    let mut here = session.domains_view_from(&host_state);
    // With a third host, the disks tell where else the domU may be, or may have been.
    let is_pair = unique(host_state.drbd.peer_names()).len() == 1;
    if depth == ViewDepth::Full || !is_pair || !here.domains.is_empty() {
        here = session.view_from(&host_state)?;
    }
    Ok((host_state, here))
}

/// Where the domU may be: on the host that its state entry names, or else on the hosts of its table
/// entry. The result has at least one host.
pub(super) fn hosts_to_ask(
    context: Context<'_>,
    host_state: &HostState,
    here: &DomuView,
) -> CommandResult<Vec<HostName>> {
    let (domu, us) = (&here.domu, &here.host);
    let hosts = match (&here.state_entry, host_state.table.entry(domu)) {
        (Some(state_entry), _) => vec![state_entry.host.clone()],
        (None, Some(entry)) => entry.hosts.clone(),
        (None, None) => return Err(failure_without_entries(context, host_state, domu)),
    };
    // A table entry that names this host was copied from the home. Only its first host is tested.
    // Only the other hosts can tell whether it is a copy or a mistake.
    if hosts[0] == *us {
        let redirect = fleet::redirect_to_right_host(context, domu);
        return Err(redirect.unwrap_or_else(|| failure_with_copied_entry(domu)));
    }
    Ok(hosts)
}

/// The failure for a domU whose table entry names this host.
fn failure_with_copied_entry(domu: &DomuName) -> Failure {
    let text = msg!(
        "The entry of {} names this host, so its home is not here.",
        domu
    );
    let correct = msg!(
        "If its home is here, name only its peers in {}.",
        migrate_tab::PATH
    );
    Failure::new(Exit::Usage, text)
        .with_advice(OwnCommand::Where(domu).as_see())
        .with_advice(Advice::Do(correct))
}

/// The failure for a domU that has neither a state entry nor a table entry here. Its name may be
/// unknown, the command may belong on another host, or the table entry may be missing.
fn failure_without_entries(
    context: Context<'_>,
    host_state: &HostState,
    domu: &DomuName,
) -> Failure {
    if !host_state.knows_domu(context.system, domu) {
        return fleet::domu_not_found(context, host_state, domu);
    }
    match fleet::redirect_to_right_host(context, domu) {
        Some(failure) => failure,
        None => migrate::no_entry_failure(context.system, host_state, domu),
    }
}
