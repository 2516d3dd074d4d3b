//! Keeps the config of a domU up to date on its peers: without it, they could not start the domU.
//!
//! The copies have a directory of their own, which is searched last, so a file of the operator takes
//! precedence. Beside such a file, a config that arrives is no copy: it waits under another name
//! for `check --replace-config`.

use crate::core::asked::Asked;
use crate::core::contact::Ability;
use crate::core::domu_config::COPIES;
use crate::core::lifecycle::configs::{self, ConfigUpdate};
use crate::core::lifecycle::notes::ReceivedConfig;
use crate::core::lifecycle::permission::permit_config;
use crate::core::lifecycle::request::LifecycleRequest;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName};
use crate::core::snapshot::{ConfigSeen, DomuSnapshot};
use crate::core::status_file::Moment;
use crate::host::context::Context;
use crate::host::observe::domu_configs::ConfigText;
use crate::host::observe::inspect;
use crate::host::store::domu_notes;
use crate::msg;
use crate::peer::{PeerError, RemoteHost};
use crate::system::System;
use std::path::Path;

fn copy_path(domu: &DomuName) -> String {
    format!("{COPIES}/{domu}.cfg")
}

/// No file with this ending counts as a config.
fn offer_path(domu: &DomuName) -> String {
    format!("{}.new", copy_path(domu))
}

fn hidden_path(domu: &DomuName) -> String {
    format!("{}.hidden", copy_path(domu))
}

/// Writes the config that a peer has sent.
pub(crate) fn keep(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
    bytes: Vec<u8>,
) -> Result<(), Message> {
    let system = context.system;
    let host_state = inspect::host_state(system, context.toolstack)?;
    let (ours, disks) = host_state.config(system, domu);
    permit_config(&host_state.snapshot_with_disks(system, domu, &disks), peer)?;
    let (path, outdated) = if ours.is_some_and(|config| !config.is_copy()) {
        (offer_path(domu), copy_path(domu))
    } else {
        (copy_path(domu), offer_path(domu))
    };
    system.replace(Path::new(&path), &bytes)?;
    system.remove(Path::new(&outdated))?;
    let received = ReceivedConfig {
        from: peer.clone(),
        since: Moment::from(system.now()),
        digest: ConfigText { path, bytes }.digest(),
    };
    domu_notes::update(system, domu, |notes| notes.config = Some(received))
}

/// Renames the copy. It is not removed: the home may have lost its config by accident.
pub(crate) fn hide(system: &dyn System, domu: &DomuName) -> Result<(), Message> {
    let path = copy_path(domu);
    match system.read(Path::new(&path)) {
        Ok(text) => system.replace(Path::new(&hidden_path(domu)), &text)?,
        Err(why) if why.kind() == std::io::ErrorKind::NotFound => {}
        Err(why) => return Err(msg!("{}: {}", path, why)),
    }
    system.remove(Path::new(&path))?;
    domu_notes::update(system, domu, |notes| notes.config = None)
}

/// The file with the last config that a peer has sent. It is a copy if the operator's file came
/// later.
pub(crate) fn received_path(system: &dyn System, domu: &DomuName) -> Option<String> {
    let mut paths = [offer_path(domu), copy_path(domu)].into_iter();
    paths.find(|path| system.access(Path::new(path)).is_ok())
}

pub(crate) fn remove_all(system: &dyn System, domu: &DomuName) -> Result<(), Message> {
    for path in [copy_path(domu), offer_path(domu), hidden_path(domu)] {
        let removed = system.remove(Path::new(&path));
        removed.map_err(|why| msg!("{}: {}", path, why))?;
    }
    domu_notes::update(system, domu, |notes| notes.config = None)
}

/// What to say when a domU is started from the file at `path`, if that is a copy.
pub(crate) fn origin(context: Context<'_>, domu: &DomuName, path: &str) -> Option<Message> {
    if !path.starts_with(COPIES) {
        return None;
    }
    let notes = domu_notes::read(context.system, domu).unwrap_or_default();
    Some(match notes.config {
        Some(ReceivedConfig { from, since, .. }) => msg!(
            "{} starts from a copy of its config, which {} sent at {}.",
            domu,
            from,
            since
        ),
        None => msg!(
            "{} starts from a copy of its config, of unknown date.",
            domu
        ),
    })
}

/// Sends the config to a peer, if it needs a copy.
pub(crate) fn send(
    system: &dyn System,
    here: &DomuSnapshot,
    there: &mut DomuSnapshot,
) -> Result<(), PeerError> {
    let host = there.host.clone();
    send_to(system, here, there, &host)
}

/// The same for a peer that is reached by the name `host`.
pub(crate) fn send_to(
    system: &dyn System,
    here: &DomuSnapshot,
    there: &mut DomuSnapshot,
    host: &HostName,
) -> Result<(), PeerError> {
    if here.copies_config_to(there)
        && let Some(ours) = transmit(system, here, host)?
    {
        there.config = Asked::Yes(Some(ConfigSeen {
            path: copy_path(&here.domu),
            ..ours.clone()
        }));
    }
    Ok(())
}

/// Returns the config that was sent; `None` if it is gone since the snapshot.
fn transmit<'a>(
    system: &dyn System,
    here: &'a DomuSnapshot,
    host: &HostName,
) -> Result<Option<&'a ConfigSeen>, PeerError> {
    let Some(ours) = here.config.found() else {
        return Ok(None);
    };
    let Ok(text) = system.read(Path::new(&ours.path)) else {
        return Ok(None);
    };
    RemoteHost::new(system, &here.host, host).keep_config(&here.domu, text)?;
    Ok(Some(ours))
}

/// `check --sync` for one domU and one peer: its config, and whether it is kept off. Both snapshots
/// follow the changes.
pub(crate) fn sync(
    system: &dyn System,
    here: &mut DomuSnapshot,
    there: &mut DomuSnapshot,
    host: &HostName,
) -> Result<(), Message> {
    let (peer, domu) = (RemoteHost::new(system, &here.host, host), here.domu.clone());
    let told = |error: PeerError| error.message();
    match configs::update(here, there) {
        Some(ConfigUpdate::Copy) => send_to(system, here, there, host).map_err(told)?,
        Some(ConfigUpdate::Offer) => {
            let sent = transmit(system, here, host).map_err(told)?;
            there.notes.get_or_insert_default().config = sent.map(|ours| ReceivedConfig {
                from: here.host.clone(),
                since: Moment::from(system.now()),
                digest: ours.digest.clone(),
            });
        }
        Some(ConfigUpdate::Hide) => {
            peer.lifecycle(&domu, &LifecycleRequest::HideConfig)
                .map_err(told)?;
            there.config = Asked::Yes(None);
        }
        None => {}
    }

    if let Some(mark) = there.mark().filter(|mark| mark.replaces(here.mark())) {
        domu_notes::save_mark(system, &domu, mark)?;
        here.notes.get_or_insert_default().mark = Some(mark.clone());
        domu_notes::end_visit(system, here)?;
    } else if let Some(mark) = here.mark().filter(|mark| mark.replaces(there.mark()))
        && there.contact().has(Ability::Lifecycle)
    {
        peer.lifecycle(&domu, &LifecycleRequest::Mark(mark.clone()))
            .map_err(told)?;
        there.notes.get_or_insert_default().mark = Some(mark.clone());
    }
    Ok(())
}
