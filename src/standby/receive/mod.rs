//! Takes the list of domUs that a peer sends, for `migrate2`.
//!
//! This host is a standby of that peer. The list has a *record* for each domU, and comes with the
//! texts of the configs. The peer gets a *receipt*, which says what was not taken.
//!
//! * [`check`] finds out which records and configs the peer may send.
//! * [`accept`] in `core` merges the list into the one that the peer had sent before.
//! * [`config_files`] stores the new configs, and hides those of removed domUs.
//! * [`notes`] updates the takeovers and stop marks of this host by what the list shows.

mod check;
mod config_files;
mod notes;

use crate::core::domu_config::DomuConfig;
use crate::core::placement::{Home, Keeper};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::report::xen::Toolstack;
use crate::core::standby::accept::{AcceptedList, accept};
use crate::core::stored::domu_list::{
    ConfigTexts, DomuList, ListReceipt, ListTransfer, MAX_LIST_BYTES,
};
use crate::fleet::memory;
use crate::host::context::Context;
use crate::host::observe::inspect::{self, HostState};
use crate::host::peers::roles;
use crate::host::store::{domu_lists, record};
use crate::msg;
use crate::system::System;
use std::collections::BTreeMap;

/// A config that has arrived, and that the toolstack accepts.
struct NewConfig {
    bytes: Vec<u8>,
    parsed: DomuConfig,
}

/// What the checks have made of the records of a list.
struct CheckedRecords {
    /// The new configs that have passed.
    configs: BTreeMap<DomuName, NewConfig>,
    /// The domUs whose configs are not taken, each with the reason for the receipt.
    refused: Vec<(DomuName, String)>,
    /// Those of `refused` that the peer may not describe at all. The others only have a bad config.
    not_permitted: Vec<DomuName>,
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
    disks.learn([(peer, transfer.left_behind.clone())]);
    let _ = record::note(system, |record| {
        record.filled_peers.retain(|(_, host)| host != peer);
    });
    let receipt = standby.take_list(&transfer)?;
    memory::remember_this_host(system, &host_state, &transfer.fleet);
    roles::note(system, &host_state);
    roles::note_news_from(system, peer);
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
        let CheckedRecords {
            configs,
            refused,
            not_permitted: denied,
        } = self.check_records(transfer)?;
        let AcceptedList { mut list, receipt } = accept(
            &self.previous_list,
            transfer,
            &denied,
            refused,
            |domu: &DomuName| self.is_back_home_here(domu),
        );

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
        domu_lists::save_received(
            self.system,
            self.peer,
            &list,
            &self.config_texts_to_store(&list, transfer),
        )?;
        if list != self.previous_list {
            let count = list.current_records().count();
            let line = format!(
                "migrate2: {} has sent a new list ({count} domUs)",
                self.peer
            );
            self.system.log(&line);
        }
        Ok(receipt)
    }

    /// Checks each record, and has `xl` read the new configs. On the way it ends the takeovers of
    /// the domUs that are back on the peer, because only a permitted record may do that.
    fn check_records(&self, transfer: &ListTransfer) -> Result<CheckedRecords, Message> {
        let mut denied = Vec::new();
        let mut refused = Vec::new();
        let mut texts_to_parse = Vec::new();
        for (domu, listed) in transfer.list.current_records() {
            match self.check_permission(domu, listed) {
                Ok(()) => {
                    self.end_takeover_if_home(domu, listed);
                    texts_to_parse.extend(self.text_to_parse(domu, listed, &transfer.configs));
                }
                Err(why) => {
                    denied.push(domu.clone());
                    refused.push((domu.clone(), why.english()));
                }
            }
        }
        let mut configs = BTreeMap::new();
        for (domu, config) in self.parse_configs(texts_to_parse)? {
            match config {
                Ok(config) => {
                    configs.insert(domu, config);
                }
                Err(why) => refused.push((domu, why.english())),
            }
        }
        Ok(CheckedRecords {
            configs,
            refused,
            not_permitted: denied,
        })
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
                // That is noted in the removed record, which then still tells whether the domU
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
        for config in list
            .current_records()
            .flat_map(|(_, listed)| &listed.config)
        {
            let digest = &config.digest;
            if let Some(text) = transfer.configs.get(digest).or(stored.get(digest)) {
                texts.insert(digest.clone(), text.clone());
            }
        }
        texts
    }
}
