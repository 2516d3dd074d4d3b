//! The actions on the options and the role of a DRBD resource. DRBD often refuses a command for a
//! moment, so each of them makes several attempts.

use super::ActionContext;
use super::attempts::{AttemptError, retry, retryable_error};
use crate::core::drbd::{DrbdVersion, Role};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{HostName, ResourceName};
use crate::core::view::ResourceView;
use crate::drbd::{self, DrbdCommandError, DrbdFailureKind};
use crate::host::demotion;
use crate::host::observe::hostname;
use crate::host::observe::inspect::{DrbdState, drbd_state};
use crate::msg;
use crate::system::System;
use std::time::Duration;

/// Which options a resource should have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WantedOptions<'a> {
    DrbdConf,
    /// Those for a live migration to or from this peer.
    TwoPrimariesWith(&'a HostName),
}

/// Restores the options of drbd.conf.
pub(crate) fn restore_configured_options(
    system: &dyn System,
    resource: &ResourceName,
) -> Result<(), Message> {
    change_options(system, None, resource, WantedOptions::DrbdConf)
}

/// Sets the options, and checks that they are in force. `context` can only spare some reading.
pub(super) fn change_options(
    system: &dyn System,
    context: Option<&ActionContext<'_>>,
    resource: &ResourceName,
    wanted: WantedOptions<'_>,
) -> Result<(), Message> {
    let changes_for = |view: &ResourceView| match wanted {
        WantedOptions::DrbdConf => view.changes_to_restore(),
        WantedOptions::TwoPrimariesWith(peer) => view.changes_to_migrate(peer),
    };
    // What the caller has read is used up by the first attempt that gets to it, so a retry does not
    // rely on it.
    let mut known_state = context.and_then(|context| context.drbd.clone());
    let mut known = context.and_then(|context| view_with_known_options(context, resource));
    retry(system, Duration::from_secs(20), || {
        // The resource is read even if its options are assumed. That gives DRBD's version, and
        // checks that the resource is up.
        let (state, mut fresh) = read_replica(system, known_state.take(), resource)?;
        let assumed = known.take();
        if assumed.is_none() {
            state.add_options(system, &mut fresh, None);
        }
        let before = assumed.unwrap_or(&fresh);
        let Some(version) = state.major_version else {
            return retryable_error("which DRBD this is could not be seen");
        };
        // DRBD 8.3 has no options that could be restored.
        if wanted == WantedOptions::DrbdConf && version == DrbdVersion::V83 {
            return Ok(());
        }
        let Some(changes) = changes_for(before) else {
            return retryable_error(format!("the options of {resource} could not be read"));
        };
        // There is nothing to do if the options were just read, and are right. If that is only
        // assumed, no command changes them either, but they still have to be read back.
        if changes.is_empty() && assumed.is_none() {
            return Ok(());
        }

        drbd::change_options(system, version, &before.configured, &changes)?;

        let after = state.replica_with_options(system, resource);
        match after.as_ref().and_then(changes_for).as_deref() {
            Some([]) => Ok(()),
            _ => retryable_error(format!("setting the options of {resource} had no effect")),
        }
    })
}

/// The caller's view of a resource, if it tells which options are in force now.
fn view_with_known_options<'a>(
    context: &'a ActionContext<'_>,
    resource: &ResourceName,
) -> Option<&'a ResourceView> {
    let known = context.replicas.iter().find(|known| {
        known.replica.resource == *resource && known.replica.is_up() && known.options.is_some()
    })?;
    // With more than two hosts, DRBD 9 has options for each connection. The caller keeps track of
    // the peer's changes only in the options of the whole resource, so these may be out of date.
    let has_options_by_connection = !known.connections.is_empty();
    (!has_options_by_connection).then_some(known)
}

/// Promotes a resource. DRBD passes the permission for two Primaries on asynchronously, so it can
/// refuse at first.
pub(crate) fn promote(system: &dyn System, resource: &ResourceName) -> Result<(), Message> {
    retry(system, Duration::from_secs(10), || {
        Ok(drbd::promote(system, resource)?)
    })
}

/// Demotes a resource. The block backend, udev or multipath can hold the device a moment longer, so
/// it is tried for 30 seconds.
pub(crate) fn demote(system: &dyn System, resource: &ResourceName) -> Result<(), Message> {
    let read_afresh = || read_replica(system, None, resource).map(|(_, view)| view);
    let mut is_first_attempt = true;
    retry(system, Duration::from_secs(30), || {
        let view = read_afresh()?;
        if view.replica.role == Role::Secondary {
            return Ok(());
        }
        let still_not_secondary =
            || retryable_error(format!("{resource} is still {}", view.replica.role));
        // The first attempt only waits: `block-drbd` may be demoting the resource already.
        if is_first_attempt {
            is_first_attempt = false;
            demotion::before_demotion(system, [(&view.replica, &view.configured)]);
            return still_not_secondary();
        }
        drbd::demote(system, resource).map_err(|it| with_advice_if_held_open(it, &view))?;
        // `drbdadm secondary` exits 0 even if the kernel module is not loaded.
        if read_afresh()?.replica.role == Role::Secondary {
            return Ok(());
        }
        still_not_secondary()
    })
}

/// If the error is that the device is open, this adds how to find out who has it.
fn with_advice_if_held_open(error: DrbdCommandError, view: &ResourceView) -> AttemptError {
    if error.kind != DrbdFailureKind::HeldOpen {
        return error.into();
    }
    let see = Advice::See(format!("fuser -v {}", view.configured.devices()));
    Note::new(error.to_message(), [see]).to_message().into()
}

/// Reads a resource without its options, and fails unless it is up. drbd.conf and the roles are
/// taken from `drbd`, if given.
pub(crate) fn read_replica(
    system: &dyn System,
    drbd: Option<DrbdState>,
    resource: &ResourceName,
) -> Result<(DrbdState, ResourceView), Message> {
    let drbd = match drbd {
        Some(drbd) => drbd,
        None => drbd_state(system, &hostname::host(system)?),
    };
    drbd.check_was_read()?;
    match drbd.resource_without_options(resource) {
        Some(view) if view.replica.is_up() => Ok((drbd, view)),
        Some(_) => Err(Message::plain(format!("{resource} is not up here"))),
        None => Err(msg!("no resource {} in drbd.conf here", resource)),
    }
}
