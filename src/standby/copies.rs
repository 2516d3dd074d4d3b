//! Keeps the copies of configs on a standby in step with the operator's own files.
//!
//! Other hosts send their configs with their lists. For a domU that has no config file here, the
//! received text is saved as a *copy*, from which it can start. When this host becomes its home and
//! has a file of its own, the copy is *hidden*. Otherwise it would start the domU again after the
//! operator has removed that file. The operator may add or remove files at any time, not only when
//! a list arrives.

use crate::core::protocol;
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::stored::domu_list::DomuList;
use crate::host::observe::inspect::HostState;
use crate::host::store::{config_copies, domu_lists};
use crate::system::System;

/// Copies each listed config that this host has no file for. Returns whether a copy was made.
/// If so, `host_state` may be out of date.
pub(crate) fn make_missing(system: &dyn System, host_state: &HostState) -> bool {
    let mut has_copied = false;
    for list in host_state.received_lists(system).values() {
        // Reads all configs in one go, instead of one for each domU below. That happens only once,
        // and not at all on a host without lists.
        host_state.all_configs(system);
        for (domu, _) in list.current_records() {
            has_copied |= make_if_missing(system, host_state, domu);
        }
    }
    has_copied
}

/// Like [`make_missing`], for one domU.
pub(crate) fn make_if_missing(
    system: &dyn System,
    host_state: &HostState,
    domu: &DomuName,
) -> bool {
    let mut sources = Vec::new();
    for (host, list) in host_state.received_lists(system) {
        if let Some(listed) = list.current_record(domu)
            && let Some(config) = &listed.config
        {
            let is_from_home = list.has_entry(domu);
            sources.push((is_from_home, host, &config.digest));
        }
    }
    // If several lists have the config, prefer that of the domU's home: tuples are compared by
    // their first field first, and `true` is the greater.
    let Some((_, host, digest)) = sources.into_iter().max() else {
        return false;
    };
    let (config, _) = host_state.find_config(system, domu);
    // The home makes no copy, because there the operator removes the config to remove the domU.
    if config.is_some() || host_state.records_of_files(domu).is_home() {
        return false;
    }
    let texts = domu_lists::received_configs(system, host);
    let Some(bytes) = texts.get(digest).and_then(|it| protocol::decode_hex(it)) else {
        return false;
    };
    let saved = config_copies::save_copy(system, host, domu, bytes);
    saved.inspect_err(|why| system.log(&why.english())).is_ok()
}

/// Hides the copies of the domUs whose only home this host has become, once they have a file here.
pub(super) fn hide_replaced(
    system: &dyn System,
    host_state: &HostState,
    own_list: &DomuList,
) -> Result<(), Message> {
    for (domu, listed) in own_list.current_records() {
        if listed.is_from_home()
            && config_copies::has_copy(system, domu)
            && !host_state.has_other_home(system, domu)
            && let (Some(config), _) = host_state.find_config(system, domu)
            && !config.is_copy()
        {
            config_copies::hide(system, domu)?;
        }
    }
    Ok(())
}
