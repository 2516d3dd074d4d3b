//! The configs that peers have sent. Without one, this host could not start a peer's domU.
//!
//! A config that arrives is normally saved as a *copy*. The copies have a directory of their own,
//! which is searched last, so a file of the operator takes precedence. If the operator has such a
//! file, the config is saved as an *offer* instead. No domU starts from an offer: it waits for
//! `check --replace-config`. A copy that has become obsolete is *hidden*: its text is kept, but no
//! domU starts from it.
//!
//! Who has sent the copy or the offer, and when, is in the domU's part of the record.

use crate::core::domu_config::CONFIG_COPIES_FOLDER;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::domu_record::ReceivedConfig;
use crate::core::stored::state_file::Moment;
use crate::host::act::services::{delete, read};
use crate::host::context::Context;
use crate::host::observe::domu_configs::ConfigText;
use crate::host::store::domu_records;
use crate::msg;
use crate::system::System;
use std::path::Path;

pub(crate) fn copy_path(domu: &DomuName) -> String {
    format!("{CONFIG_COPIES_FOLDER}/{domu}.cfg")
}

/// The path at which a config waits for `check --replace-config`. No file with this ending counts
/// as a config.
fn offer_path(domu: &DomuName) -> String {
    format!("{}.new", copy_path(domu))
}

/// The path at which [`hide`] keeps the text of an obsolete copy.
fn hidden_path(domu: &DomuName) -> String {
    format!("{}.hidden", copy_path(domu))
}

/// Writes the config that a peer has sent as a copy, and removes an offer.
pub(crate) fn save_copy(
    system: &dyn System,
    peer: &HostName,
    domu: &DomuName,
    bytes: Vec<u8>,
) -> Result<(), Message> {
    let path = copy_path(domu);
    let copy = ConfigText { path, bytes };
    save(system, peer, domu, copy, &offer_path(domu))
}

/// Writes the config that a peer has sent as an offer, and removes a copy.
pub(crate) fn save_offer(
    system: &dyn System,
    peer: &HostName,
    domu: &DomuName,
    bytes: Vec<u8>,
) -> Result<(), Message> {
    let path = offer_path(domu);
    let offer = ConfigText { path, bytes };
    save(system, peer, domu, offer, &copy_path(domu))
}

pub(crate) fn has_copy(system: &dyn System, domu: &DomuName) -> bool {
    system.exists(&copy_path(domu))
}

/// Whether a config waits for `check --replace-config`.
pub(crate) fn has_offer(system: &dyn System, domu: &DomuName) -> bool {
    system.exists(&offer_path(domu))
}

/// Removes the offer, if there is one. This is for when the peer's config has the same settings as
/// the operator's file here again, so that there is nothing left to replace.
pub(crate) fn remove_offer(system: &dyn System, domu: &DomuName) -> Result<(), Message> {
    if !has_offer(system, domu) {
        return Ok(());
    }
    system.remove(Path::new(&offer_path(domu)))?;
    domu_records::update(system, domu, |notes| notes.config = None)
}

/// Writes the config, removes the file `outdated`, and records who has sent the config and when.
fn save(
    system: &dyn System,
    peer: &HostName,
    domu: &DomuName,
    text: ConfigText,
    outdated: &str,
) -> Result<(), Message> {
    system.replace(Path::new(&text.path), &text.bytes)?;
    system.remove(Path::new(outdated))?;
    let received = ReceivedConfig {
        from: peer.clone(),
        since: Moment::from(system.now()),
        digest: text.digest(),
    };
    domu_records::update(system, domu, |notes| notes.config = Some(received.clone()))
}

/// Moves the copy's text to the hidden file, so that no domU starts from it, and clears the record of
/// the received config. This is for a copy that is obsolete, as when the domU's home no longer has
/// a config. The text is kept, because the home may have lost its file by accident.
pub(crate) fn hide(system: &dyn System, domu: &DomuName) -> Result<(), Message> {
    let path = copy_path(domu);
    if let Some(text) = read(system, &path)? {
        system.replace(Path::new(&hidden_path(domu)), &text)?;
    }
    system.remove(Path::new(&path))?;
    domu_records::update(system, domu, |notes| notes.config = None)
}

/// The file with the last config that a peer has sent, for `check --replace-config`. Usually that
/// is the offer. It is the copy if it has arrived before the operator wrote a config here.
pub(crate) fn received_path(system: &dyn System, domu: &DomuName) -> Option<String> {
    let mut paths = [offer_path(domu), copy_path(domu)].into_iter();
    paths.find(|path| system.exists(path))
}

/// Removes the copy, the offer and the hidden file, and clears the record of the received config.
pub(crate) fn remove_all(system: &dyn System, domu: &DomuName) -> Result<(), Message> {
    for path in [copy_path(domu), offer_path(domu), hidden_path(domu)] {
        delete(system, &path)?;
    }
    domu_records::update(system, domu, |notes| notes.config = None)
}

/// What to tell the operator when a domU is started from the config at `path`. For a copy, that is
/// who sent it and when. For the operator's own file, it is a warning if there is an offer.
pub(crate) fn notice_about_origin(
    context: Context<'_>,
    domu: &DomuName,
    path: &str,
) -> Option<Message> {
    let notes = domu_records::read(context.system, domu);
    if !path.starts_with(CONFIG_COPIES_FOLDER) {
        let sent = notes.config.filter(|_| has_offer(context.system, domu))?;
        return Some(msg!(
            "Warning: {} differs from the config that {} has sent.",
            path,
            sent.from
        ));
    }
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
