//! `block-drbd add`: finds out why Xen wants the disk, and attaches it if that is safe.
//!
//! Xen calls the script once for each disk, and does not say why: a guest may start, reboot or
//! arrive by a migration, or a running domain may get another disk. `reason.rs` infers which it is,
//! `new_disk.rs` collects the other facts and has `core` decide, and this file promotes the
//! resource as decided.
//!
//! A *backend* is the disk's entry in xenstore. Its `domid` is 0 if Dom0 itself attaches the disk,
//! as it does for pygrub. A *reservation* is a note that a resource stays Primary for a disk that
//! is about to be attached: after pygrub, during a reboot, or while this script claims it.

mod new_disk;
mod reason;

use crate::core::inventory::HostProblem;
use crate::core::report::advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, unique};
use crate::core::start::claim::Proof;
use crate::core::start::hotplug::{AttachDecision, is_connecting};
use crate::core::stored::dead_host::DiskDeclaration;
use crate::host::context::Context;
use crate::host::observe::{hostname, login_sessions};
use crate::host::peers::Peers;
use crate::hotplug::remove::DOM0_ID;
use crate::hotplug::resource::LockedResource;
use crate::hotplug::{promote, reservation};
use crate::msg;
use crate::system::poll::Poll;
use crate::system::{System, To};
use crate::xen;
use crate::xen::store::Backend;
use new_disk::NewDisk;
use std::time::Duration;

/// What xl appends to the name of a domain while it arrives by a migration.
const INCOMING_SUFFIX: &str = "--incoming";

/// How long to wait for DRBD to connect. DRBD may have been started or connected just before, as
/// for xendomains at boot.
const CONNECTING_TIME: Duration = Duration::from_secs(10);

/// Attaches the disk whose backend is at this `path` in xenstore.
pub(super) fn add(context: Context<'_>, path: &str) -> Result<(), Message> {
    let (backend, name) = xen::store::read(context.system, path)?;
    attach(context, &backend, &name).map_err(|why| match backend.domid {
        DOM0_ID => msg!("disk {} refused: {}", backend.target, why),
        _ => msg!("disk {} refused for {}: {}", backend.target, name, why),
    })
}

/// Locks the disk's resource, decides, and attaches the disk. `name` is that of its domain.
fn attach(context: Context<'_>, backend: &Backend, name: &str) -> Result<(), Message> {
    let system = context.system;
    // The time to connect runs from now, so the lock and the probe below use it up too. That keeps
    // the calls for the other volumes of the resource from waiting long for its lock.
    let connecting = Poll::new(system, CONNECTING_TIME, Duration::from_millis(500));
    // For a domU that arrives, `migrate2` has saved drbd.conf, which spares reading it now.
    let arriving = name
        .strip_suffix(INCOMING_SUFFIX)
        .and_then(|plain_name| plain_name.parse().ok());
    let (mut resource, minor) =
        LockedResource::lock_for_disk(system, &backend.target, arriving.as_ref())?;

    let mut dead_peers = resource.dead_peers();
    let mut decision = NewDisk::new(backend, name, &resource, minor).decide(&dead_peers)?;
    // A start that relies on a declaration also requires that the hosts are still silent over ssh.
    let by_declaration = AttachDecision::Claim(Proof::DeclaredDeadEarlier);
    let is_probed = decision == by_declaration;
    if is_probed {
        check_still_silent(system, &dead_peers)?;
    }
    if should_wait_for_drbd(&decision, &resource, name) {
        while is_connecting(&resource.replica) && connecting.pause() {
            resource.refresh()?;
        }
        (decision, dead_peers) = decide_again(backend, name, &mut resource, minor)?;
        // The first decision may have been a refusal, which needed no probe. A probe takes seconds,
        // in which DRBD may meet the host.
        if decision == by_declaration && !is_probed {
            check_still_silent(system, &dead_peers)?;
            (decision, dead_peers) = decide_again(backend, name, &mut resource, minor)?;
        }
    }
    carry_out(
        context,
        decision,
        &mut resource,
        backend,
        name,
        minor,
        &dead_peers,
    )
}

/// Reads all resources again, and returns the new decision with the declarations that it rests on.
/// If any resource has connected to a dead host, its declaration has ended.
fn decide_again(
    backend: &Backend,
    name: &str,
    resource: &mut LockedResource<'_>,
    minor: u32,
) -> Result<(AttachDecision, Vec<DiskDeclaration>), Message> {
    resource.refresh_all()?;
    let dead_peers = resource.dead_peers();
    let decision = NewDisk::new(backend, name, resource, minor).decide(&dead_peers)?;
    Ok((decision, dead_peers))
}

/// Whether to give DRBD time to connect, and then to decide again. `name` is that of the domain.
fn should_wait_for_drbd(
    decision: &AttachDecision,
    resource: &LockedResource<'_>,
    name: &str,
) -> bool {
    match decision {
        // A connection would show that a host that was declared dead is up.
        AttachDecision::Claim(proof) => *proof == Proof::DeclaredDeadEarlier,
        // A refusal may only be due to DRBD still connecting. But an arriving guest must not wait:
        // it is paused, and goes on at its source as soon as it is refused.
        AttachDecision::Refuse(_) => {
            is_connecting(&resource.replica) && !name.ends_with(INCOMING_SUFFIX)
        }
        AttachDecision::PromoteBesidePrimary
        | AttachDecision::PromoteWithoutPeers
        | AttachDecision::AlreadyPrimary => false,
    }
}

/// Promotes the resource as decided, and hands its device to Xen. `xen::store::connect` does the
/// latter, and the functions of [`promote`] do both.
fn carry_out(
    context: Context<'_>,
    decision: AttachDecision,
    resource: &mut LockedResource<'_>,
    backend: &Backend,
    name: &str,
    minor: u32,
    dead_peers: &[DiskDeclaration],
) -> Result<(), Message> {
    let system = context.system;
    match decision {
        AttachDecision::Refuse(why) => Err(why),
        AttachDecision::PromoteBesidePrimary => {
            promote::as_second_primary(resource, backend, minor)
        }
        AttachDecision::PromoteWithoutPeers => {
            // No other host has this resource, so there is nobody to check or to fence.
            let retry_for = Duration::ZERO;
            resource.promote(retry_for)?;
            xen::store::connect(system, &backend.path, minor)
        }
        AttachDecision::Claim(proof) => {
            promote::claim(context, resource, backend, minor, proof, dead_peers)?;
            warn_of_login_session(context, backend, name);
            Ok(())
        }
        AttachDecision::AlreadyPrimary => {
            xen::store::connect(system, &backend.path, minor)?;
            // A reservation has done its job once the guest has the disk. If Dom0 has attached the
            // disk for pygrub, the guest is still to come.
            if backend.domid != DOM0_ID {
                reservation::end(resource, minor);
            }
            Ok(())
        }
    }
}

/// Probes the hosts that were declared dead, and fails if one of them responds.
fn check_still_silent(system: &dyn System, dead_peers: &[DiskDeclaration]) -> Result<(), Message> {
    let hosts = unique(dead_peers.iter().map(|peer| peer.host.clone()));
    let mut peers = Peers::new(system, &hostname::host(system)?);
    let witnesses = &[];
    peers.probe(system, &hosts, witnesses);
    if let Some(host) = hosts.iter().find(|host| peers.has_responded(host)) {
        let mut what = msg!("{} was called dead, and responds", host);
        let see = OwnCommand::StatusOfFleet.as_see();
        what += advice::indented_lines(&[see]);
        return Err(what);
    }
    Ok(())
}

/// Warns the person who has typed `xl create` that the guest would die with the login. xl prints
/// what its scripts print. `name` is that of the domain.
fn warn_of_login_session(context: Context<'_>, backend: &Backend, name: &str) {
    // The check is left out under xend, which may be waiting for this very call.
    if let Ok(domu) = name.parse::<DomuName>()
        && backend.domid != DOM0_ID
        && !backend.is_xend_drbd_disk
        && login_sessions::will_have_qemu_in_login(context.system, backend.domid)
    {
        let problem = HostProblem::of_login_session(&domu);
        let text = msg!("Warning: {}", problem.what);
        let advice = problem.advice();
        context.print_with_advice(To::Warning, &text, advice.as_slice());
    }
}
