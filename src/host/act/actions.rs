//! Carries out one [`Action`] of a migration or a recovery on this host, and checks that it has
//! worked.
//!
//! Every action can be repeated: if it is done already, it succeeds.
//!
//! [`perform_action`] chooses the function for an action. There are three groups: those for Xen's
//! domains, those for the domU's entry in the state file, and those for DRBD's options and roles.
//! DRBD often refuses a command for a moment, so the last group makes several attempts ([`retry`]).

use crate::core::action::Action;
use crate::core::advice::{Advice, Note};
use crate::core::drbd::{DrbdVersion, Role};
use crate::core::message::{Message, ToMessage};
use crate::core::names::{DomuName, HostName, ResourceName};
use crate::core::snapshot::ResourceSnapshot;
use crate::core::status_file::{MigrationState, Moment, StateEntry, StateFile};
use crate::core::xen::{DomainState, Toolstack};
use crate::drbd::{self, DrbdCommandError, DrbdFailureKind};
use crate::host::act::connections;
use crate::host::observe::hostname;
use crate::host::observe::inspect::{DrbdState, InspectError, drbd_state};
use crate::host::store::domu_lock::receive_lock_name;
use crate::host::store::status_file;
use crate::host::store::{caps, migrate_tab};
use crate::system::{LockSignal, System};
use crate::xen::{self, XenError};
use std::time::Duration;

/// Why an attempt has failed, and `true` if the next one may succeed, so that [`retry`] goes on.
pub(super) type AttemptError = (Message, bool);

fn attempt_error(error: DrbdCommandError) -> AttemptError {
    let may_retry = matches!(
        error.kind,
        DrbdFailureKind::Transient | DrbdFailureKind::HeldOpen
    );
    (error.into(), may_retry)
}

/// The migration that an action belongs to, and what is known from before.
#[derive(Debug, Clone)]
pub(crate) struct ActionContext {
    pub domu: DomuName,
    pub peer: HostName,
    /// The value of `--toolstack`.
    pub toolstack: Option<Toolstack>,
    /// What was read a moment ago, if it is still valid.
    pub drbd: Option<DrbdState>,
    /// The resources of the domU as they should be now: as they were read, with the changes that
    /// the peer has made since.
    pub replicas: Vec<ResourceSnapshot>,
}

/// Does an action, except `SendDomu`, which `migration/transfer.rs` does.
pub(crate) fn perform_action(
    system: &dyn System,
    context: &ActionContext,
    action: &Action,
) -> Result<(), Message> {
    let domu = &context.domu;
    match action {
        Action::WriteStateEntry(entry) => {
            status_file::update(system, |entries| put_keeping_time(entries, entry))?
        }
        Action::RemoveStateEntry => {
            status_file::update(system, |entries| entries.remove_entry(domu))?
        }
        Action::ExpectIncoming {
            resources_to_restore: dual_primary_resources,
            home,
        } => expect_incoming(system, context, dual_primary_resources, home)?,
        Action::RecordArrival => update_entry_after_arrival(system, context)?,
        Action::CancelIncoming => cancel_incoming(system, domu)?,
        Action::AllowTwoPrimaries(resource) => {
            let wanted = WantedOptions::TwoPrimariesWith(&context.peer);
            change_options(system, Some(context), resource, wanted)?;
            connections::disconnect_absent_thirds(system, context, resource)?;
        }
        Action::DisconnectThirdHosts(resource) => {
            connections::disconnect_all_absent_thirds(system, context, resource)?
        }
        Action::RestoreOptions(resource) => {
            change_options(system, Some(context), resource, WantedOptions::DrbdConf)?;
            connections::reconnect_thirds(system, context, resource)?;
            status_file::update(system, |entries| {
                if let Some(mut entry) = entries.state_entry(domu).cloned() {
                    entry.resources_to_restore.retain(|name| name != resource);
                    put_or_forget(entries, entry);
                }
            })?;
        }
        Action::Connect(resource) => connections::connect_all(system, context, resource)?,
        Action::ConnectTo(resource, host) => {
            connections::connect_to(system, context, resource, host)?
        }
        Action::TakeDataOf(resource, host) => {
            connections::take_data_of(system, context, resource, host)?
        }
        Action::StopReceiver => end_receiving(system, domu)?,
        Action::Resync(resource, host) => connections::resync(system, resource, host)?,
        Action::Promote(resource) => promote(system, resource)?,
        Action::Demote(resource) => demote(system, resource)?,
        Action::Destroy { name_kind, id } => {
            let toolstack = xen::detect_toolstack(system, context.toolstack)?;
            destroy(system, toolstack, *id, &name_kind.name_for(domu))?;
        }
        Action::AdoptIncoming { id } => adopt_incoming(system, context, *id)?,
        Action::Resume { name_kind, id } => resume(system, domu, *id, &name_kind.name_for(domu))?,
        Action::Unpause { id } => unpause(system, context, *id)?,
        Action::SendDomu(_) => return failed("xl migrate copies the memory, no single step does"),
    }
    Ok(())
}

fn failed(why: impl Into<String>) -> Result<(), Message> {
    Err(Message::plain(why))
}

/// Gives the domain that has arrived the domU's own name, and lets it run.
fn adopt_incoming(system: &dyn System, context: &ActionContext, id: u32) -> Result<(), Message> {
    let domu = &context.domu;
    let toolstack = xen::detect_toolstack(system, context.toolstack)?;
    let domains = xen::domains(system, toolstack)?;
    let incoming = domu.incoming_name();
    if domains
        .iter()
        .any(|domain| domain.id == id && domain.name == incoming)
    {
        xen::rename(system, toolstack, id, &incoming, domu)?;
    }
    unpause(system, context, id)
}

/// Resumes a domain that a migration has suspended, and gives it the domU's own name back. `name`
/// is what it is called now. This action is only planned with `xl`.
fn resume(system: &dyn System, domu: &DomuName, id: u32, name: &str) -> Result<(), Message> {
    let is_suspended = || is_in_state(system, Toolstack::Xl, id, DomainState::is_suspended);
    if is_suspended()? {
        xen::resume_suspended(system, id, name)?;
        if is_suspended()? {
            return failed(format!("{name} (id {id}) did not resume"));
        }
    }
    if name != domu.as_str() {
        xen::rename(system, Toolstack::Xl, id, name, domu)?;
    }
    Ok(())
}

/// Destroys a domain, and fails if it is still listed afterwards.
pub(crate) fn destroy(
    system: &dyn System,
    toolstack: Toolstack,
    id: u32,
    name: &str,
) -> Result<(), Message> {
    match xen::destroy(system, toolstack, id, name)? {
        Some(domain) => failed(format!(
            "{name} (id {id}) was destroyed, but is still listed ({})",
            domain.state.describe()
        )),
        None => Ok(()),
    }
}

/// Whether a domain is in this state.
fn is_in_state(
    system: &dyn System,
    toolstack: Toolstack,
    id: u32,
    state: fn(&DomainState) -> bool,
) -> Result<bool, XenError> {
    let mut domains = xen::domains(system, toolstack)?.into_iter();
    Ok(domains.any(|domain| domain.id == id && state(&domain.state)))
}

fn unpause(system: &dyn System, context: &ActionContext, id: u32) -> Result<(), Message> {
    let toolstack = xen::detect_toolstack(system, context.toolstack)?;
    let is_paused = || is_in_state(system, toolstack, id, |state| state.paused);
    if is_paused()? {
        xen::unpause(system, toolstack, id, context.domu.as_str())?;
        if is_paused()? {
            return failed(format!("{} is still paused", context.domu));
        }
    }
    Ok(())
}

/// Writes an entry. It keeps its time if state and host stay the same.
fn put_keeping_time(status_file: &mut StateFile, entry: &StateEntry) {
    let mut entry = entry.clone();
    if let Some(present) = status_file
        .state_entry(&entry.domu)
        .filter(|present| present.state == entry.state && present.host == entry.host)
    {
        entry.since = present.since;
    }
    status_file.set_entry(entry);
}

/// Writes an entry, or removes it if nothing is left to do. The state `Here` only keeps track of a
/// pending cleanup, and is also used on a host that does not have the domU.
fn put_or_forget(status_file: &mut StateFile, entry: StateEntry) {
    if entry.state == MigrationState::Here && entry.resources_to_restore.is_empty() {
        status_file.remove_entry(&entry.domu)
    } else {
        status_file.set_entry(entry)
    }
}

/// Notes in the state file that the domU is coming from the peer.
fn expect_incoming(
    system: &dyn System,
    context: &ActionContext,
    dual_primary_resources: &[ResourceName],
    home: &Option<HostName>,
) -> Result<(), InspectError> {
    let now = Moment::from(system.now());
    status_file::update(system, |status_file| {
        let before = status_file.state_entry(&context.domu);
        // A domU that has migrated from here comes back.
        let returns = before.is_some_and(|entry| {
            matches!(
                entry.state,
                MigrationState::Away | MigrationState::Returning
            )
        });
        // If the domU was forwarded from here before, a failed migration restores that state.
        let forwarded_to = before.and_then(|entry| match entry.state {
            MigrationState::Passed => Some(entry.host.clone()),
            MigrationState::Arriving => entry.previous_host.clone(),
            _ => None,
        });
        let state = if returns {
            MigrationState::Returning
        } else {
            MigrationState::Arriving
        };
        let entry = StateEntry {
            resources_to_restore: dual_primary_resources.to_vec(),
            // A domU that returns has its home here, and `Returning` without a home says so.
            home: if returns { None } else { home.clone() },
            previous_host: forwarded_to,
            ..StateEntry::new(&context.domu, state, &context.peer, now)
        };
        put_keeping_time(status_file, &entry);
    })
}

/// Notes that the domU runs here now. This ends a migration to this host. It also ends the wait
/// after a failover, once the peer that was dead has cleaned up its side.
fn update_entry_after_arrival(
    system: &dyn System,
    context: &ActionContext,
) -> Result<(), InspectError> {
    let this_host = &hostname::host(system)?;
    // A record of a cap from an earlier departure does not describe this domain. Usually there is
    // none.
    let _ = caps::remove(system, &context.domu);
    let drbd = context.drbd.clone();
    let drbd = drbd.unwrap_or_else(|| drbd_state(system, this_host));
    let now = Moment::from(system.now());
    let is_in_table = migrate_tab::read(system)?.entry(&context.domu).is_some();
    status_file::update(system, |status_file| {
        let entry = status_file.state_entry(&context.domu);
        let waits_for_peer = |entry: &StateEntry| {
            entry.state == MigrationState::Here && entry.host.same_host(&context.peer)
        };
        let is_pending = |entry: &StateEntry| entry.is_unfinished() || waits_for_peer(entry);
        let Some(mut entry) = entry.filter(|entry| is_pending(entry)).cloned() else {
            return;
        };
        entry
            .resources_to_restore
            .retain(|name| options_still_differ(system, &drbd, name));
        // The source says where the domU's home is. An older version does not, and then the table
        // here counts.
        let home_is_here = match (entry.state, &entry.home) {
            (MigrationState::Returning | MigrationState::Here, _) => true,
            (_, Some(home)) => home.same_host(this_host),
            (_, None) => is_in_table,
        };
        entry.state = if home_is_here {
            MigrationState::Here
        } else {
            MigrationState::Visiting
        };
        (entry.since, entry.previous_host) = (now, None);
        put_or_forget(status_file, entry);
    })?;
    Ok(())
}

/// Whether the options differ from drbd.conf. Options that cannot be read count as different.
fn options_still_differ(system: &dyn System, drbd: &DrbdState, resource: &ResourceName) -> bool {
    drbd.replica_with_options(system, resource)
        .is_none_or(|snapshot| snapshot.replica.is_up() && snapshot.has_changed_options())
}

/// Notes that the domU is not on this host. After a cancelled migration to this host, the entry
/// becomes what it was before. The entry of a visit that is over is ended.
///
/// An entry is ended by setting it to `Here`: [`put_or_forget`] then removes it, unless options
/// remain to be restored.
fn cancel_incoming(system: &dyn System, domu: &DomuName) -> Result<(), InspectError> {
    let drbd = drbd_state(system, &hostname::host(system)?);
    let now = Moment::from(system.now());
    status_file::update(system, |status_file| {
        let Some(mut entry) = status_file.state_entry(domu).cloned() else {
            return;
        };
        entry
            .resources_to_restore
            .retain(|name| options_still_differ(system, &drbd, name));
        // `never_ran_here` is about the cancelled arrival, so a restored entry must not keep it.
        match entry.state {
            MigrationState::Returning => {
                entry.state = MigrationState::Away;
                entry.never_ran_here = false;
            }
            MigrationState::Arriving => match entry.previous_host.take() {
                Some(forwarded_to) => {
                    entry.state = MigrationState::Passed;
                    entry.host = forwarded_to;
                    entry.since = now;
                    entry.never_ran_here = false;
                }
                None => {
                    entry.state = MigrationState::Here;
                    entry.home = None;
                }
            },
            // The entry keeps its `home`: while its cleanup is pending, this host must not be taken
            // for the home.
            MigrationState::Passed => entry.state = MigrationState::Here,
            MigrationState::Visiting => {
                entry.state = MigrationState::Here;
                entry.home = None;
            }
            // These are neither an arrival nor a visit.
            MigrationState::Leaving | MigrationState::Away | MigrationState::Here => return,
        }
        put_or_forget(status_file, entry);
    })?;
    Ok(())
}

/// Restores the options of drbd.conf.
pub(crate) fn restore_configured_options(
    system: &dyn System,
    resource: &ResourceName,
) -> Result<(), Message> {
    change_options(system, None, resource, WantedOptions::DrbdConf)
}

/// Which options a resource should have.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WantedOptions<'a> {
    DrbdConf,
    TwoPrimariesWith(&'a HostName),
}

/// The earlier snapshot of a resource, if it can save reading the options.
fn snapshot_with_known_options<'a>(
    context: &'a ActionContext,
    resource: &ResourceName,
) -> Option<&'a ResourceSnapshot> {
    let known = context.replicas.iter().find(|known| {
        known.replica.resource == *resource && known.replica.is_up() && known.options.is_some()
    })?;
    // A snapshot with options for single connections is of no use: what the peer has changed since
    // is only known for the resource as a whole.
    known.connections.is_empty().then_some(known)
}

/// Sets the options, and checks that they are in force. If the [`ActionContext`] knows the options
/// from an earlier inspection, they are not read beforehand.
fn change_options(
    system: &dyn System,
    context: Option<&ActionContext>,
    resource: &ResourceName,
    wanted: WantedOptions<'_>,
) -> Result<(), Message> {
    // `take` empties these two, so they serve the first attempt only. A retry reads everything.
    let mut earlier_drbd = context.and_then(|context| context.drbd.clone());
    let mut earlier_snapshot =
        context.and_then(|context| snapshot_with_known_options(context, resource));
    let changes_for = |snapshot: &ResourceSnapshot| match wanted {
        WantedOptions::DrbdConf => snapshot.changes_to_restore(),
        WantedOptions::TwoPrimariesWith(peer) => snapshot.changes_to_migrate(peer),
    };
    retry(system, Duration::from_secs(20), || {
        let are_options_assumed = earlier_snapshot.is_some();
        // Even with assumed options, this gives DRBD's version and checks that the resource is up.
        let with_options = !are_options_assumed;
        let (drbd, fresh) = read_replica(system, earlier_drbd.take(), resource, with_options)?;
        let snapshot = earlier_snapshot.take().cloned().unwrap_or(fresh);
        let Some(version) = drbd.major_version else {
            return retryable_error("which DRBD this is could not be seen");
        };
        // DRBD 8.3 has no options that could be restored.
        if wanted == WantedOptions::DrbdConf && version == DrbdVersion::V83 {
            return Ok(());
        }
        let Some(changes) = changes_for(&snapshot) else {
            return retryable_error(format!("the options of {resource} could not be read"));
        };
        // Options that were only assumed to be right still have to be checked below.
        if changes.is_empty() && !are_options_assumed {
            return Ok(());
        }
        drbd::change_options(system, version, &snapshot.configured, &changes)
            .map_err(attempt_error)?;
        let after = drbd.replica_with_options(system, resource);
        match after.as_ref().and_then(changes_for).as_deref() {
            Some([]) => Ok(()),
            _ => retryable_error(format!("setting the options of {resource} had no effect")),
        }
    })
}

/// Ends the process that receives the domU, if there is one, and waits until it is gone.
pub(crate) fn end_receiving(system: &dyn System, domu: &DomuName) -> Result<(), Message> {
    let lock = receive_lock_name(domu);
    retry(system, Duration::from_secs(20), || {
        let Some(holder) = system.lock_holder(&lock) else {
            return Ok(());
        };
        match system.signal_lock_holder(&lock, LockSignal::StopPrograms) {
            Ok(_) => retryable_error(format!("{holder} does not end")),
            Err(why) => retryable_error(format!("{holder} could not be ended: {why}")),
        }
    })
}

/// Promotes a resource. DRBD passes the permission for two Primaries on asynchronously, so it can
/// refuse at first.
pub(crate) fn promote(system: &dyn System, resource: &ResourceName) -> Result<(), Message> {
    retry(system, Duration::from_secs(10), || {
        drbd::promote(system, resource).map_err(attempt_error)
    })
}

/// Demotes a resource. The block backend, udev or multipath can hold the device a moment longer, so
/// it is tried for 30 seconds. The first attempt only waits: `block-drbd` may be demoting it
/// already.
pub(crate) fn demote(system: &dyn System, resource: &ResourceName) -> Result<(), Message> {
    let read_afresh = || {
        let with_options = false;
        read_replica(system, None, resource, with_options).map(|(_, snapshot)| snapshot)
    };
    let mut is_first_attempt = true;
    // The error with advice, if the last `drbdadm secondary` has found the device open.
    let mut held_open = None;
    let result = retry(system, Duration::from_secs(30), || {
        let snapshot = read_afresh()?;
        if snapshot.replica.role == Role::Secondary {
            return Ok(());
        }
        if is_first_attempt {
            is_first_attempt = false;
        } else {
            let demoted = drbd::demote(system, resource);
            held_open = match &demoted {
                Err(error) if error.kind == DrbdFailureKind::HeldOpen => {
                    let see = Advice::See(format!("fuser -v {}", snapshot.configured.devices()));
                    Some(Note::new(error.to_message(), [see]))
                }
                _ => None,
            };
            demoted.map_err(attempt_error)?;
            // `drbdadm secondary` exits 0 even if the kernel module is not loaded.
            if read_afresh()?.replica.role == Role::Secondary {
                return Ok(());
            }
        }
        retryable_error(format!("{resource} is still {}", snapshot.replica.role))
    });
    match held_open {
        Some(note) if result.is_err() => Err(note.to_message()),
        _ => result,
    }
}

/// Reads a resource, and fails unless it is up. drbd.conf and the roles are taken from `drbd`, if
/// given.
pub(super) fn read_replica(
    system: &dyn System,
    drbd: Option<DrbdState>,
    resource: &ResourceName,
    with_options: bool,
) -> Result<(DrbdState, ResourceSnapshot), AttemptError> {
    let drbd = match drbd {
        Some(drbd) => drbd,
        None => {
            let this_host = hostname::host(system).map_err(|why| final_error(why.into()))?;
            drbd_state(system, &this_host)
        }
    };
    let snapshot = if with_options {
        drbd.replica_with_options(system, resource)
    } else {
        drbd.replica_without_options(resource)
    };
    match snapshot {
        _ if !drbd.read_errors.is_empty() => retryable_error(drbd.read_errors.join("; ")),
        Some(snapshot) if snapshot.replica.is_up() => Ok((drbd, snapshot)),
        Some(_) => retryable_error(format!("{resource} is not up here")),
        None => retryable_error(format!("no resource {resource} in drbd.conf here")),
    }
}

/// A failure after which [`retry`] makes another attempt.
fn retryable_error<T>(why: impl Into<String>) -> Result<T, AttemptError> {
    Err((Message::plain(why), true))
}

/// A failure after which [`retry`] gives up.
fn final_error(why: Message) -> AttemptError {
    (why, false)
}

/// Repeats the attempt every half second, until it succeeds, fails for good, or `limit` is over.
fn retry(
    system: &dyn System,
    limit: Duration,
    mut attempt: impl FnMut() -> Result<(), AttemptError>,
) -> Result<(), Message> {
    let start = system.clock();
    loop {
        match attempt() {
            Err((_, may_retry)) if may_retry && system.clock().saturating_sub(start) < limit => {
                system.sleep_uninterrupted(Duration::from_millis(500));
            }
            result => return result.map_err(|(why, _)| why),
        }
    }
}
