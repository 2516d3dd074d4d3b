//! Does one action on this host, and checks that it has worked.
//!
//! Every action can be repeated: if it is done already, it succeeds.

use crate::core::action::Action;
use crate::core::advice::{Advice, Note};
use crate::core::drbd::{DrbdVersion, Role};
use crate::core::message::{Message, ToMessage};
use crate::core::names::{DomuName, HostName, ResourceName};
use crate::core::snapshot::ResourceSnapshot;
use crate::core::status_file::{MigrationState, Moment, StateEntry, StatusFile};
use crate::core::xen::{DomainState, Toolstack};
use crate::drbd::{self, DrbdCommandError, Why};
use crate::host::act::connections;
use crate::host::observe::hostname;
use crate::host::observe::inspect::{DrbdState, InspectError, drbd_state};
use crate::host::store::domu_lock::receive_lock_name;
use crate::host::store::status_file;
use crate::host::store::{caps, migrate_tab};
use crate::system::{LockSignal, System};
use crate::xen::{self, XenError};
use std::time::Duration;

/// Why an attempt has failed, and whether the next one may succeed.
pub(super) type Refusal = (Message, bool);

fn refusal(error: DrbdCommandError) -> Refusal {
    let may_retry = matches!(error.why, Why::Transient | Why::HeldOpen);
    (error.into(), may_retry)
}

/// The migration that an action belongs to, and what is known from before.
#[derive(Debug, Clone)]
pub(crate) struct Cause {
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

/// Does an action, except `Send`, which `migration/transfer.rs` does.
pub(crate) fn act(system: &dyn System, cause: &Cause, action: &Action) -> Result<(), Message> {
    let domu = &cause.domu;
    match action {
        Action::WriteStatus(entry) => {
            status_file::update(system, |entries| put_keeping_time(entries, entry))?
        }
        Action::ClearStatus => status_file::update(system, |entries| entries.forget(domu))?,
        Action::ExpectIncoming { open, home } => expect_incoming(system, cause, open, home)?,
        Action::Arrived => arrived(system, cause)?,
        Action::CancelIncoming => cancel_incoming(system, domu)?,
        Action::AllowTwoPrimaries(resource) => {
            let wanted = WantedOptions::TwoPrimariesWith(&cause.peer);
            change_options(system, Some(cause), resource, wanted)?;
            connections::disconnect_absent_thirds(system, cause, resource)?;
        }
        Action::DisconnectThirds(resource) => {
            connections::disconnect_all_absent_thirds(system, cause, resource)?
        }
        Action::RestoreOptions(resource) => {
            change_options(system, Some(cause), resource, WantedOptions::DrbdConf)?;
            connections::reconnect_thirds(system, cause, resource)?;
            status_file::update(system, |entries| {
                if let Some(mut entry) = entries.state_entry(domu).cloned() {
                    entry.open.retain(|r| r != resource);
                    put_or_forget(entries, entry);
                }
            })?;
        }
        Action::Connect(resource) => connections::connect_all(system, cause, resource)?,
        Action::ConnectTo(resource, host) => {
            connections::connect_to(system, cause, resource, host)?
        }
        Action::TakeDataOf(resource, host) => {
            connections::take_data_of(system, cause, resource, host)?
        }
        Action::EndReceiving => end_receiving(system, domu)?,
        Action::Resync(resource, host) => connections::resync(system, resource, host)?,
        Action::Promote(resource) => promote(system, resource)?,
        Action::Demote(resource) => demote(system, resource)?,
        Action::Destroy { called, id } => {
            let toolstack = xen::find(system, cause.toolstack)?;
            destroy(system, toolstack, *id, &called.of(domu))?;
        }
        Action::Adopt { id } => {
            let toolstack = xen::find(system, cause.toolstack)?;
            let domains = xen::domains(system, toolstack)?;
            let incoming = domu.incoming();
            if domains.iter().any(|d| d.id == *id && d.name == incoming) {
                xen::rename(system, toolstack, *id, &incoming, domu)?;
            }
            unpause(system, cause, *id)?;
        }
        Action::Resume { called, id } => {
            let name = called.of(domu);
            let is_suspended =
                || is_in_state(system, Toolstack::Xl, *id, DomainState::is_suspended);
            if is_suspended()? {
                xen::wake(system, *id, &name)?;
                if is_suspended()? {
                    return failed(format!("{name} (id {id}) did not resume"));
                }
            }
            if name != domu.as_str() {
                xen::rename(system, Toolstack::Xl, *id, &name, domu)?;
            }
        }
        Action::Unpause { id } => unpause(system, cause, *id)?,
        Action::Send(_) => return failed("xl migrate copies the memory, no single step does"),
    }
    Ok(())
}

fn failed(why: impl Into<String>) -> Result<(), Message> {
    Err(Message::plain(why))
}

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

fn unpause(system: &dyn System, cause: &Cause, id: u32) -> Result<(), Message> {
    let toolstack = xen::find(system, cause.toolstack)?;
    let is_paused = || is_in_state(system, toolstack, id, |state| state.paused);
    if is_paused()? {
        xen::unpause(system, toolstack, id, cause.domu.as_str())?;
        if is_paused()? {
            return failed(format!("{} is still paused", cause.domu));
        }
    }
    Ok(())
}

/// Writes an entry. It keeps its time if state and host stay the same.
fn put_keeping_time(status_file: &mut StatusFile, entry: &StateEntry) {
    let mut entry = entry.clone();
    if let Some(present) = status_file
        .state_entry(&entry.domu)
        .filter(|present| present.state == entry.state && present.host == entry.host)
    {
        entry.since = present.since;
    }
    status_file.put(entry);
}

/// Writes an entry, or removes it if the domU is at home and nothing is left to do.
fn put_or_forget(status_file: &mut StatusFile, entry: StateEntry) {
    if entry.state == MigrationState::Here && entry.open.is_empty() {
        status_file.forget(&entry.domu)
    } else {
        status_file.put(entry)
    }
}

/// Notes in the state file that the domU is coming from the peer.
fn expect_incoming(
    system: &dyn System,
    cause: &Cause,
    open: &[ResourceName],
    home: &Option<HostName>,
) -> Result<(), InspectError> {
    let now = Moment::from(system.now());
    status_file::update(system, |status_file| {
        let before = status_file.state_entry(&cause.domu);
        // A domU that has migrated from here comes back.
        let returns = before
            .is_some_and(|r| matches!(r.state, MigrationState::Away | MigrationState::Returning));
        // If the domU was forwarded from here before, a failed migration restores that state.
        let forwarded_to = before.and_then(|r| match r.state {
            MigrationState::Passed => Some(r.host.clone()),
            MigrationState::Arriving => r.from.clone(),
            _ => None,
        });
        let state = if returns {
            MigrationState::Returning
        } else {
            MigrationState::Arriving
        };
        let entry = StateEntry {
            open: open.to_vec(),
            home: home.clone().filter(|_| !returns),
            from: forwarded_to,
            ..StateEntry::new(&cause.domu, state, &cause.peer, now)
        };
        put_keeping_time(status_file, &entry);
    })
}

/// Notes that the domU runs here now. If a failover has started it here, the peer was dead, and has
/// cleaned up its side now.
fn arrived(system: &dyn System, cause: &Cause) -> Result<(), InspectError> {
    let us = &hostname::host(system)?;
    // A record of a cap from an earlier departure does not describe this domain. Usually there is
    // none.
    let _ = caps::remove(system, &cause.domu);
    let drbd = cause.drbd.clone();
    let drbd = drbd.unwrap_or_else(|| drbd_state(system, us));
    let now = Moment::from(system.now());
    let is_in_table = migrate_tab::read(system)?.entry(&cause.domu).is_some();
    status_file::update(system, |status_file| {
        let entry = status_file.state_entry(&cause.domu);
        let waits_for_peer =
            |r: &StateEntry| r.state == MigrationState::Here && r.host.same_host(&cause.peer);
        let is_pending = |r: &StateEntry| r.is_unfinished() || waits_for_peer(r);
        let Some(mut entry) = entry.filter(|entry| is_pending(entry)).cloned() else {
            return;
        };
        entry.open.retain(|name| still_changed(system, &drbd, name));
        // The source says where the domU's home is. An older version does not, and then the table
        // here counts.
        let home_is_here = matches!(
            entry.state,
            MigrationState::Returning | MigrationState::Here
        ) || entry
            .home
            .as_ref()
            .map_or(is_in_table, |home| home.same_host(us));
        entry.state = if home_is_here {
            MigrationState::Here
        } else {
            MigrationState::Visiting
        };
        (entry.since, entry.from) = (now, None);
        put_or_forget(status_file, entry);
    })?;
    Ok(())
}

/// Whether the options differ from drbd.conf. Options that cannot be read count as different.
fn still_changed(system: &dyn System, drbd: &DrbdState, resource: &ResourceName) -> bool {
    drbd.replica(system, resource)
        .is_none_or(|snapshot| snapshot.replica.is_up() && snapshot.is_changed())
}

/// Restores the entry after a migration to this host was cancelled.
fn cancel_incoming(system: &dyn System, domu: &DomuName) -> Result<(), InspectError> {
    let drbd = drbd_state(system, &hostname::host(system)?);
    let now = Moment::from(system.now());
    status_file::update(system, |status_file| {
        let Some(mut entry) = status_file.state_entry(domu).cloned() else {
            return;
        };
        entry.open.retain(|name| still_changed(system, &drbd, name));
        match (entry.state, entry.from.take()) {
            (MigrationState::Returning, from) => {
                (entry.state, entry.from, entry.never) = (MigrationState::Away, from, false);
            }
            (MigrationState::Arriving, Some(host)) => {
                (entry.state, entry.host) = (MigrationState::Passed, host);
                (entry.since, entry.never) = (now, false);
            }
            // While its cleanup is pending, this host must not pass for the home.
            (MigrationState::Passed, from) => {
                (entry.state, entry.from) = (MigrationState::Here, from)
            }
            (MigrationState::Arriving | MigrationState::Visiting, from) => {
                (entry.state, entry.home, entry.from) = (MigrationState::Here, None, from);
            }
            _ => return,
        }
        put_or_forget(status_file, entry);
    })?;
    Ok(())
}

/// Restores the options of drbd.conf.
pub(crate) fn put_options_back(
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

/// Sets the options, and checks that they are in force. With a [`Cause`] that knows the options
/// from an earlier inspection, they are not read before.
fn change_options(
    system: &dyn System,
    cause: Option<&Cause>,
    resource: &ResourceName,
    wanted: WantedOptions<'_>,
) -> Result<(), Message> {
    let mut drbd = cause.and_then(|cause| cause.drbd.clone());
    let replicas = cause.map(|cause| &cause.replicas[..]).unwrap_or_default();
    // The earlier snapshot serves the first attempt only. A retry reads the options.
    let mut assumed = replicas
        .iter()
        .find(|r| r.replica.resource == *resource && r.replica.is_up() && r.options.is_some())
        // What the peer has changed since is only known for the resource as a whole.
        .filter(|r| r.connections.is_empty());
    let changes_for = |snapshot: &ResourceSnapshot| match wanted {
        WantedOptions::DrbdConf => snapshot.changes_to_restore(),
        WantedOptions::TwoPrimariesWith(peer) => snapshot.changes_to_migrate(peer),
    };
    retry(system, Duration::from_secs(20), || {
        let (drbd, read) = replica(system, drbd.take(), resource, assumed.is_none())?;
        let is_assumed = assumed.is_some();
        let snapshot = assumed.take().cloned().unwrap_or(read);
        let Some(version) = drbd.major_version else {
            return not_yet("which DRBD this is could not be seen");
        };
        // DRBD 8.3 has no options that could be restored.
        if wanted == WantedOptions::DrbdConf && version == DrbdVersion::V83 {
            return Ok(());
        }
        let Some(changes) = changes_for(&snapshot) else {
            return not_yet(format!("the options of {resource} could not be read"));
        };
        if changes.is_empty() && !is_assumed {
            return Ok(());
        }
        drbd::change_options(system, version, &snapshot.configured, &changes).map_err(refusal)?;
        let after = drbd.replica(system, resource);
        match after.as_ref().and_then(changes_for).as_deref() {
            Some([]) => Ok(()),
            _ => not_yet(format!("setting the options of {resource} had no effect")),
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
            Ok(_) => not_yet(format!("{holder} does not end")),
            Err(why) => not_yet(format!("{holder} could not be ended: {why}")),
        }
    })
}

/// Promotes a resource. DRBD passes the permission for two Primaries on asynchronously, so it can
/// refuse at first.
pub(crate) fn promote(system: &dyn System, resource: &ResourceName) -> Result<(), Message> {
    retry(system, Duration::from_secs(10), || {
        drbd::promote(system, resource).map_err(refusal)
    })
}

/// Demotes a resource. The block backend, udev or multipath can hold the device a moment longer, so
/// it is tried for 30 seconds. The first attempt only waits: `block-drbd` may be demoting it
/// already.
pub(crate) fn demote(system: &dyn System, resource: &ResourceName) -> Result<(), Message> {
    let mut has_waited = false;
    let mut held_open = None;
    let ended = retry(system, Duration::from_secs(30), || {
        let (_, snapshot) = replica(system, None, resource, false)?;
        if snapshot.replica.role == Role::Secondary {
            return Ok(());
        }
        if std::mem::replace(&mut has_waited, true) {
            let demoted = drbd::demote(system, resource);
            let is_open = |error: &&DrbdCommandError| error.why == Why::HeldOpen;
            held_open = demoted.as_ref().err().filter(is_open).map(|error| {
                let see = Advice::See(format!("fuser -v {}", snapshot.configured.devices()));
                Note::new(error.to_message(), [see])
            });
            demoted.map_err(refusal)?;
            // `drbdadm secondary` exits 0 even if the kernel module is not loaded.
            let (_, after) = replica(system, None, resource, false)?;
            if after.replica.role == Role::Secondary {
                return Ok(());
            }
        }
        not_yet(format!("{resource} is still {}", snapshot.replica.role))
    });
    match held_open {
        Some(note) if ended.is_err() => Err(note.to_message()),
        _ => ended,
    }
}

/// A resource that is up. drbd.conf and the roles are taken from `drbd`, if given.
pub(super) fn replica(
    system: &dyn System,
    drbd: Option<DrbdState>,
    resource: &ResourceName,
    with_options: bool,
) -> Result<(DrbdState, ResourceSnapshot), Refusal> {
    let drbd = match drbd {
        Some(drbd) => drbd,
        None => {
            let us = hostname::host(system).map_err(|why| (why.into(), false))?;
            drbd_state(system, &us)
        }
    };
    let snapshot = if with_options {
        drbd.replica(system, resource)
    } else {
        drbd.replica_without_options(resource)
    };
    match snapshot {
        _ if !drbd.read_errors.is_empty() => not_yet(drbd.read_errors.join("; ")),
        Some(snapshot) if snapshot.replica.is_up() => Ok((drbd, snapshot)),
        Some(_) => not_yet(format!("{resource} is not up here")),
        None => not_yet(format!("no resource {resource} in drbd.conf here")),
    }
}

/// A failure after which [`retry`] makes another attempt.
fn not_yet<T>(why: impl Into<String>) -> Result<T, Refusal> {
    Err((Message::plain(why), true))
}

/// Repeats the attempt every half second, until it succeeds, fails for good, or `limit` is over.
fn retry(
    system: &dyn System,
    limit: Duration,
    mut attempt: impl FnMut() -> Result<(), Refusal>,
) -> Result<(), Message> {
    let start = system.clock();
    loop {
        match attempt() {
            Err((_, true)) if system.clock().saturating_sub(start) < limit => {
                system.sleep_uninterrupted(Duration::from_millis(500));
            }
            ended => return ended.map_err(|(why, _)| why),
        }
    }
}
