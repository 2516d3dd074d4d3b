//! Takes the list of domUs that a peer sends, for `migrate2`.
//!
//! This host is a standby of that peer. The list has a *record* for each domU, and comes with the
//! texts of the configs. The peer gets a *receipt*, which says what was not taken.
//!
//! * [`check`] finds out which records and configs the peer may send.
//! * [`accept`] in `core` merges the list into the one that the peer had sent before.
//! * [`config_files`] stores the new configs, and hides those of removed domUs.
//! * [`records`] updates the takeovers and stop marks of this host by what the list shows.

mod check;
mod config_files;
mod records;

use crate::core::domu_config::DomuConfig;
use crate::core::placement::{Home, Keeper};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::report::xen::Toolstack;
use crate::core::standby::accept::{AcceptedList, accept};
use crate::core::stored::domu_list::{
    ConfigTexts, DomuList, ListReceipt, ListTransfer, MAX_LIST_BYTES,
};
use crate::core::view::DomuView;
use crate::fleet::memory;
use crate::host::context::Context;
use crate::host::observe::inspect::{self, HostState};
use crate::host::peers::roles;
use crate::host::store::{domu_lists, record};
use crate::msg;
use crate::system::System;

/// A config that has arrived, and that the toolstack accepts.
struct NewConfig {
    bytes: Vec<u8>,
    parsed: DomuConfig,
}

/// Reads the peer's list from standard input, and stores it with its configs. `None`: this host
/// takes no lists, because it uses `xm`.
pub(crate) fn receive_list(
    context: Context<'_>,
    peer: &HostName,
) -> Result<Option<ListReceipt>, Message> {
    let system = context.system;
    let input = system.read_input(MAX_LIST_BYTES)?;
    // The parser's error is dropped, because it could quote a config with its passwords.
    let transfer: ListTransfer = serde_json::from_slice(&input)
        .map_err(|_| msg!("the list of domUs is incomplete or damaged"))?;
    let _lock = domu_lists::lock_received(system)?;
    let host_state = inspect::host_state(system, context.toolstack)?;
    if host_state.toolstack == Toolstack::Xm {
        return Ok(None);
    }
    if let Some(why) = host_state.drbd.conf_read_error() {
        return Err(Message::plain(why));
    }
    // Reads all configs in one go, instead of one for each domU of the list.
    host_state.all_configs(system);
    let standby = Standby {
        system,
        host_state: &host_state,
        peer,
        previous_list: domu_lists::read_received(system, peer).unwrap_or_default(),
    };
    let disks = host_state.drbd.disks(system, &host_state.host);
    disks.learn(system, [(peer, transfer.left_behind.clone())]);
    let _ = record::remember(system, |record| {
        record.filled_peers.retain(|(_, host)| host != peer);
    });
    let receipt = standby.take_list(&transfer)?;
    memory::remember_this_host(system, &host_state, &transfer.fleet);
    roles::remember(system, &host_state);
    roles::record_news_from(system, &[peer]);
    Ok(Some(receipt))
}

/// The list that is stored here for the peer, with its configs. A peer that has lost its files asks
/// for it.
pub(crate) fn stored_list(system: &dyn System, peer: &HostName) -> ListTransfer {
    ListTransfer {
        list: domu_lists::read_received(system, peer).unwrap_or_default(),
        configs: domu_lists::received_configs(system, peer),
        ..ListTransfer::default()
    }
}

/// This host, as the standby of one peer.
struct Standby<'a> {
    system: &'a dyn System,
    host_state: &'a HostState,
    peer: &'a HostName,
    /// The list that the peer had sent before.
    previous_list: DomuList,
}

impl Standby<'_> {
    /// Takes a list: checks each domU, stores the list and the new configs, and returns what was
    /// not taken.
    fn take_list(&self, transfer: &ListTransfer) -> Result<ListReceipt, Message> {
        let (system, peer, previous) = (self.system, self.peer, &self.previous_list);
        // The domUs whose configs are not taken, each with the reason for the receipt.
        let mut refused = Vec::new();
        // Those of them that the peer may not describe at all. The others only have a bad config.
        let mut denied = Vec::new();
        let mut texts_to_parse = Vec::new();
        for (domu, listed) in transfer.list.current_records() {
            if let Err(why) = self.check_permission(domu, listed) {
                denied.push(domu.clone());
                refused.push((domu.clone(), why.english()));
                continue;
            }
            // Only a permitted record may end a takeover.
            self.end_takeover_if_home(domu, listed);
            texts_to_parse.extend(self.text_to_parse(domu, listed, &transfer.configs));
        }
        let mut configs = Vec::new();
        for (domu, config) in self.parse_configs(texts_to_parse)? {
            match config {
                Ok(config) => configs.push((domu, config)),
                Err(why) => refused.push((domu, why.english())),
            }
        }
        let is_back_home = |domu: &DomuName| self.is_back_home_here(domu);
        let AcceptedList { mut list, receipt } =
            accept(previous, transfer, &denied, refused, is_back_home);

        // Store the result. The list is saved last, so that the next sync repeats whatever a crash
        // has left out.
        for (domu, config) in configs {
            // A peer that was restored from a backup sends an older config than the one here. Then
            // the one here stays, until an operator confirms the peer's.
            if !receipt.domus_with_newer_config.contains(&domu) {
                self.install_config(&domu, config)?;
            }
        }
        self.process_removals(&mut list)?;
        for (domu, listed) in list.current_records() {
            self.save_mark(domu, listed)?;
        }
        let texts = self.config_texts_to_store(&list, transfer);
        domu_lists::save_received(system, peer, &list, &texts)?;
        if list != *previous {
            let count = list.current_records().count();
            let line = format!("migrate2: {peer} has sent a new list ({count} domUs)");
            system.log(&line);
        }
        Ok(receipt)
    }

    /// The domU on this host, with the disks of its config here.
    fn view(&self, domu: &DomuName) -> DomuView {
        let (system, host_state) = (self.system, self.host_state);
        let (_, disks) = host_state.find_config(system, domu);
        host_state.minimal_view_for_disks(system, domu, &disks)
    }

    /// Whether this host is the domU's home, and no other host keeps it or writes to its disks.
    ///
    /// The peer may have run such a domU for this host, and have lost its files since. Its list
    /// then does not mention the domU at all, so [`accept`] removes the old record by this test.
    fn is_back_home_here(&self, domu: &DomuName) -> bool {
        let placement = self.host_state.placement(self.system, domu, None);
        placement.home == Home::Here
            && placement.keeper == Keeper::Home
            && !self.host_state.is_written_elsewhere(self.system, domu)
    }

    /// Hides the config of each domU that the previous list had, and that `list` marks as removed.
    fn process_removals(&self, list: &mut DomuList) -> Result<(), Message> {
        for (domu, _) in self.previous_list.current_records() {
            if let Some(removed) = list.domus.get_mut(domu).filter(|listed| listed.is_removed) {
                // The peer no longer keeps the domU. If it runs here, it has moved to this host.
                // That is written into the removed record, which then still tells whether the domU
                // starts at boot.
                removed.has_moved_to_standby = self.host_state.has_domain(domu);
                self.hide_copy(domu)?;
            }
        }
        Ok(())
    }

    /// The texts of the configs in the list. They are stored with it, so that a host that has lost
    /// a config can get it back.
    fn config_texts_to_store(&self, list: &DomuList, transfer: &ListTransfer) -> ConfigTexts {
        let stored = domu_lists::received_configs(self.system, self.peer);
        let mut texts = ConfigTexts::new();
        for config in list.current_records().flat_map(|(_, it)| &it.config) {
            let digest = &config.digest;
            if let Some(text) = transfer.configs.get(digest).or(stored.get(digest)) {
                texts.insert(digest.clone(), text.clone());
            }
        }
        texts
    }
}
