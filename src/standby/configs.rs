//! Sends and takes the config of a single domU: before a migration, and for a peer without lists.
//!
//! The receiver stores it as a *copy*, from which it can start the domU. If the operator has put a
//! config of their own there, the one that is sent becomes an *offer*: it waits for `check
//! --replace-config`. The config is sent in the same way for both, and the receiver decides.
//!
//! [`sync`] does this for `check --sync`, and also brings the domU's stop mark up to date.

use crate::core::host_facts::asked::IfRequested;
use crate::core::lifecycle::configs::{self, ConfigUpdate};
use crate::core::lifecycle::events::PlacementEvent;
use crate::core::lifecycle::permission::permit_config;
use crate::core::protocol::lifecycle::LifecycleRequest;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::domu_list::MAX_LIST_BYTES;
use crate::core::stored::domu_record::ReceivedConfig;
use crate::core::stored::state_file::Moment;
use crate::core::view::{ConfigView, DomuView};
use crate::host::context::Context;
use crate::host::observe::inspect;
use crate::host::placement;
use crate::host::store::config_copies;
use crate::msg;
use crate::peer::{PeerError, RemoteHost};
use crate::system::System;
use std::path::Path;

/// Stores the config that a peer sends on standard input as a copy, if the peer may send it. If the
/// operator has a file for the domU here, the config is only offered beside that.
///
/// A broken connection can cut it short, so it must have the `length` that the peer has announced.
pub(crate) fn store_from_stdin(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
    length: usize,
) -> Result<(), Message> {
    // A list includes its configs, so its limit serves for a single config too.
    let bytes = context.system.read_input(MAX_LIST_BYTES)?;
    if bytes.len() != length {
        return Err(msg!("the config has arrived incomplete"));
    }
    let system = context.system;
    let host_state = inspect::host_state(system, context.toolstack)?;
    let (config_here, disks) = host_state.find_config(system, domu);
    let here = host_state.minimal_view_for_disks(system, domu, &disks);
    permit_config(&here, peer)?;
    if config_here.is_some_and(|config| !config.is_copy()) {
        config_copies::save_offer(system, peer, domu, bytes)
    } else {
        config_copies::save_copy(system, peer, domu, bytes)
    }
}

/// Sends the config to a peer if it needs a copy, and updates `there` to show that copy.
pub(crate) fn send(
    system: &dyn System,
    here: &DomuView,
    there: &mut DomuView,
) -> Result<(), PeerError> {
    let address = there.host.clone();
    send_to(system, here, there, &address)
}

/// Like [`send`], but connects to `address`. That is the name by which this host knows the peer,
/// which may differ from the peer's own name in `there.host`.
pub(crate) fn send_to(
    system: &dyn System,
    here: &DomuView,
    there: &mut DomuView,
    address: &HostName,
) -> Result<(), PeerError> {
    if here.should_send_config_to(there)
        && let Some(config_here) = transmit(system, here, address)?
    {
        there.config = IfRequested::Known(Some(ConfigView {
            path: config_copies::copy_path(&here.domu),
            rivals: None,
            has_foreign_disk: false,
            ..config_here.clone()
        }));
    }
    Ok(())
}

/// Sends the config file, and returns what the view has about it. `None`: nothing was sent,
/// because this host has no config, or cannot read the file.
fn transmit<'a>(
    system: &dyn System,
    here: &'a DomuView,
    address: &HostName,
) -> Result<Option<&'a ConfigView>, PeerError> {
    let Some(config_here) = here.config.found() else {
        return Ok(None);
    };
    let Ok(text) = system.read(Path::new(&config_here.path)) else {
        return Ok(None);
    };
    RemoteHost::new(system, &here.host, address).store_config(&here.domu, text)?;
    Ok(Some(config_here))
}

/// Does `check --sync` for one domU and one peer: brings its config and its stop mark up to date.
/// Both views are updated to show the changes. `address` is as for [`send_to`].
pub(crate) fn sync(
    system: &dyn System,
    here: &mut DomuView,
    there: &mut DomuView,
    address: &HostName,
) -> Result<(), Message> {
    let peer = RemoteHost::new(system, &here.host, address);
    sync_config(system, &peer, here, there).map_err(|error| error.message())?;
    sync_stop_mark(system, &peer, here, there)
}

/// Sends, offers or hides the config on the peer, if one of these is needed.
fn sync_config(
    system: &dyn System,
    peer: &RemoteHost<'_>,
    here: &DomuView,
    there: &mut DomuView,
) -> Result<(), PeerError> {
    match configs::needed_update(here, there) {
        // The peer has no config, or a copy that differs.
        Some(ConfigUpdate::Copy) => send_to(system, here, there, &peer.host)?,
        // The peer has a file of the operator that differs. That stays its config, so only its record
        // of the last config that it has received changes.
        Some(ConfigUpdate::Offer) => {
            let sent = transmit(system, here, &peer.host)?;
            there.record.config = sent.map(|config_here| ReceivedConfig {
                from: here.host.clone(),
                since: Moment::from(system.now()),
                digest: config_here.digest.clone(),
            });
        }
        // This host is the home, and has no config any more. The peer hides its copy, so that the
        // domU is not started from that either.
        Some(ConfigUpdate::Hide) => {
            peer.request_lifecycle(&here.domu, &LifecycleRequest::HideConfig)?;
            there.config = IfRequested::Known(None);
        }
        None => {}
    }
    Ok(())
}

/// Gives the newer stop mark to the host that has an older one, or none.
fn sync_stop_mark(
    system: &dyn System,
    peer: &RemoteHost<'_>,
    here: &mut DomuView,
    there: &mut DomuView,
) -> Result<(), Message> {
    if let Some(mark) = there.mark().filter(|mark| mark.replaces(here.mark())) {
        placement::record_here(system, here, PlacementEvent::MarkReceived(mark))?;
        here.record.mark = Some(mark.clone());
    } else if let Some(mark) = here.mark().filter(|mark| mark.replaces(there.mark())) {
        peer.request_lifecycle(&here.domu, &LifecycleRequest::Mark(mark.clone()))
            .map_err(|error| error.message())?;
        there.record.mark = Some(mark.clone());
    }
    Ok(())
}
