//! `block-drbd add`: finds out why Xen wants the disk, and attaches it if that is safe.
//!
//! Xen calls the script once for each disk, and does not say why: a guest may start, reboot or
//! arrive by a migration, or a running domain may get another disk. `reason.rs` infers which it is,
//! `new_disk.rs` collects the other facts and has `core` decide, and `promote.rs` promotes the
//! resource as decided.
//!
//! A *backend* is the disk's entry in xenstore. Its `domid` is 0 if Dom0 itself attaches the disk,
//! as it does for pygrub. A *reservation* is a record that a resource stays Primary for a disk that
//! is about to be attached: after pygrub, during a reboot, or while this script claims it.

mod new_disk;
mod promote;
mod reason;

use crate::core::report::advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::unique;
use crate::core::start::claim::Proof;
use crate::core::start::hotplug::{AttachDecision, is_connecting};
use crate::core::stored::dead_host::DiskDeclaration;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::peers::Peers;
use crate::hotplug::remove::DOM0_ID;
use crate::hotplug::resource::LockedResource;

use crate::msg;
use crate::system::System;
use crate::system::poll::Poll;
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
    let (resource, minor) =
        LockedResource::lock_for_disk(system, &backend.target, arriving.as_ref())?;

    let mut disk = NewDisk {
        context,
        system,
        backend,
        name,
        dead_peers: resource.dead_peers(),
        resource,
        minor,
    };
    let mut decision = disk.decide()?;
    // A start that relies on a declaration also requires that the hosts are still silent over ssh.
    let by_declaration = AttachDecision::Claim(Proof::DeclaredDeadEarlier);
    let is_probed = decision == by_declaration;
    if is_probed {
        check_still_silent(system, &disk.dead_peers)?;
    }
    // A connection would show that such a host is up. And a refusal may only be due to DRBD still
    // connecting. But an arriving guest must not wait: it is paused, and goes on at its source as
    // soon as it is refused.
    let may_end_refusal = matches!(decision, AttachDecision::Refuse(_))
        && is_connecting(&disk.resource.replica)
        && !name.ends_with(INCOMING_SUFFIX);
    if is_probed || may_end_refusal {
        while is_connecting(&disk.resource.replica) && connecting.pause() {
            disk.resource.refresh()?;
        }
        decision = disk.decide_again()?;
        // The first decision may have been a refusal, which needed no probe. A probe takes seconds,
        // in which DRBD may meet the host.
        if decision == by_declaration && !is_probed {
            check_still_silent(system, &disk.dead_peers)?;
            decision = disk.decide_again()?;
        }
    }
    disk.carry_out(decision)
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
