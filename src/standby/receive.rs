//! Takes the list of domUs that a peer sends, for `migrate2`.
//!
//! This host is a standby of that peer. The list has a record for each domU, and comes with the
//! texts of configs. A new config is stored as a *copy*. If the operator has written a config for
//! the domU here, the new one is only stored beside it as an *offer*. The peer gets a *receipt*,
//! which says what was not taken. `core::standby::accept` decides how the lists are merged.

use crate::core::domu_config::DomuConfig;
use crate::core::domu_config::settings::Settings;
use crate::core::drbd::Role;
use crate::core::fleet::DrbdLink;
use crate::core::lifecycle::permission::{permit, permit_config};
use crate::core::lifecycle::request::LifecycleRequest;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, ResourceName};
use crate::core::placement::events::PlacementEvent;
use crate::core::placement::{Home, Keeper};
use crate::core::protocol;
use crate::core::standby::accept::{AcceptedList, accept};
use crate::core::standby::list::{
    ConfigTexts, DomuList, ListReceipt, ListTransfer, ListedDomu, MAX_LIST_BYTES,
};
use crate::core::storage::{all_resources_of, writable_disks_only_in};
use crate::core::xen::Toolstack;
use crate::host::context::Context;
use crate::host::observe::domu_configs::ConfigText;
use crate::host::observe::inspect::{self, HostState};
use crate::host::placement;
use crate::host::store::parsed_configs::{self, ConfigCache};
use crate::host::store::{config_copies, domu_lists, domu_notes};
use crate::msg;
use crate::system::System;
use std::collections::BTreeMap;
use std::path::Path;

/// Where the toolstack reads a config before it is accepted.
const INCOMING_FOLDER: &str = "/run/xen-migrate/incoming";

/// A config that has arrived, and that the toolstack accepts.
struct NewConfig {
    bytes: Vec<u8>,
    parsed: DomuConfig,
}

/// What the checks have made of the records of a list.
struct CheckedRecords {
    /// The new configs that have passed.
    configs: BTreeMap<DomuName, NewConfig>,
    /// The domUs that the peer may not describe at all.
    denied: Vec<DomuName>,
    /// The `denied` domUs and those with a bad config, each with the reason.
    refused: Vec<(DomuName, String)>,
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
    let transfer: ListTransfer = serde_json::from_str(&String::from_utf8_lossy(&input))
        .map_err(|_| msg!("the list of domUs is incomplete or damaged"))?;
    let _lock = domu_lists::lock_received(system)?;
    let host_state = inspect::host_state(system, context.toolstack)?;
    if host_state.toolstack == Toolstack::Xm {
        return Ok(None);
    }
    if let Some(why) = host_state.drbd.conf_read_error() {
        return Err(Message::plain(why));
    }
    host_state
        .config_reader
        .import_cache(parsed_configs::read(system, ConfigCache::Lists));
    // Reads all configs in one go, instead of one for each domU of the list.
    host_state.all_configs(system);
    let standby = Standby {
        system,
        host_state: &host_state,
        peer,
        previous_list: domu_lists::read_received(system, peer).unwrap_or_default(),
    };
    let receipt = standby.take_list(&transfer)?;
    parsed_configs::save(
        system,
        ConfigCache::Lists,
        &host_state.config_reader.export_cache(),
    );
    Ok(Some(receipt))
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
            denied,
            refused,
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
            // The peer may not know the config that is stored here, as after a restore from a
            // backup. Then that one stays, until an operator confirms the peer's.
            if !receipt.domus_with_newer_config.contains(&domu) {
                self.install(&domu, config)?;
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

    /// Checks what the peer may describe, and has `xl` read the new configs. It also ends the
    /// takeovers that a permitted record shows to be over.
    fn check_records(&self, transfer: &ListTransfer) -> Result<CheckedRecords, Message> {
        let mut denied = Vec::new();
        let mut refused = Vec::new();
        let mut texts_to_parse = Vec::new();
        for (domu, listed) in transfer.list.current_records() {
            match self.check_permission(domu, listed) {
                Ok(()) => {
                    self.end_takeover_if_home(domu, listed);
                    texts_to_parse.extend(self.wanted_text(domu, listed, &transfer.configs));
                }
                Err(why) => {
                    denied.push(domu.clone());
                    refused.push((domu.clone(), why.english()));
                }
            }
        }
        let mut configs = BTreeMap::new();
        for (domu, config) in self.parse(texts_to_parse)? {
            match config {
                Ok(config) => {
                    configs.insert(domu, config);
                }
                Err(why) => refused.push((domu, why.english())),
            }
        }
        Ok(CheckedRecords {
            configs,
            denied,
            refused,
        })
    }

    /// Whether this host is the domU's home, and no other host keeps it or writes to its disks.
    /// [`accept`] then removes the record of a peer that had run it, and no longer lists it.
    fn is_back_home_here(&self, domu: &DomuName) -> bool {
        let placement = self.host_state.placement(self.system, domu, None);
        placement.home == Home::Here
            && placement.keeper == Keeper::Home
            && !self.host_state.is_written_elsewhere(self.system, domu)
    }

    /// Hides the copies of the domUs that `list` has just removed, and notes which ones run here.
    fn process_removals(&self, list: &mut DomuList) -> Result<(), Message> {
        for (domu, _) in self.previous_list.current_records() {
            if let Some(removed) = list.domus.get_mut(domu).filter(|listed| listed.is_removed) {
                // A domU that is here when the peer gives it up was handed over to this host.
                // `core::placement` then still reads in its record whether it starts at boot.
                removed.is_handed_over = self.host_state.has_domain(domu);
                self.hide_copy(domu)?;
            }
        }
        Ok(())
    }

    /// Checks that the peer may describe this domU: it must share its disks, by the list and by the
    /// config here.
    fn check_permission(&self, domu: &DomuName, listed: &ListedDomu) -> Result<(), Message> {
        if listed.resources.is_empty() {
            return Err(msg!("it has no DRBD disk"));
        }
        self.check_shared_with_peer(listed.resources.iter())?;
        let (_, disks) = self.host_state.find_config(self.system, domu);
        let here = self
            .host_state
            .minimal_snapshot_for_disks(self.system, domu, &disks);
        permit_config(&here, self.peer)
    }

    /// Checks that drbd.conf here has each resource, and that the peer may be one of its hosts.
    fn check_shared_with_peer<'n>(
        &self,
        resources: impl Iterator<Item = &'n ResourceName>,
    ) -> Result<(), Message> {
        for name in resources {
            let configured = self.host_state.drbd.configured_resource(name);
            if !configured.is_some_and(|configured| configured.may_have_host(self.peer)) {
                return Err(msg!(
                    "its drbd.conf has no resource {} with {}",
                    name,
                    self.peer
                ));
            }
        }
        Ok(())
    }

    /// Ends the takeover of a domU that runs on the peer again, if the peer is its home. The list
    /// is needed for that, because the domU may run there on disks that the config here lacks.
    fn end_takeover_if_home(&self, domu: &DomuName, listed: &ListedDomu) {
        let (system, host_state) = (self.system, self.host_state);
        let is_used_by_peer = |name: &ResourceName| {
            let resource = host_state.drbd.replica_without_options(name);
            let is_peer_primary =
                |link: &DrbdLink<'_>| link.is_primary() && link.may_lead_to(self.peer);
            resource.is_some_and(|resource| {
                resource.replica.role == Role::Secondary
                    && resource.links().iter().any(is_peer_primary)
            })
        };
        // Only the home lists a domU with a table entry.
        let is_peer_home = listed.entry.is_some();
        if !is_peer_home || !placement::has_takeover(system, domu) {
            return;
        }
        // The takeover stays while the domU is here, and during a move, which needs it if it fails.
        if host_state.has_domain(domu) || host_state.is_moving(system, domu) {
            return;
        }
        // The list alone is not trusted: DRBD must show that the peer uses one of those disks.
        if listed.resources_in_use.iter().any(is_used_by_peer) {
            let here = host_state.minimal_snapshot_for_disks(system, domu, &[]);
            // "Unasked": there is no snapshot of the peer, only its list.
            let event = PlacementEvent::RunsOnUnasked {
                host: self.peer,
                has_entry: true,
            };
            if let Err(why) = placement::record_here(system, &here, event) {
                system.log(&why.english());
            }
        }
    }

    /// The text of the config, if it is new or this host has none.
    fn wanted_text(
        &self,
        domu: &DomuName,
        listed: &ListedDomu,
        texts: &ConfigTexts,
    ) -> Option<(DomuName, Vec<u8>)> {
        let digest = &listed.config.as_ref()?.digest;
        let known = self
            .previous_list
            .current_record(domu)
            .and_then(|listed| listed.config.as_ref());
        let is_known = known.is_some_and(|known| known.digest == *digest);
        if is_known && self.has_config(domu) {
            return None;
        }
        Some((domu.clone(), protocol::decode_hex(texts.get(digest)?)?))
    }

    fn has_config(&self, domu: &DomuName) -> bool {
        let (config, _disks) = self.host_state.find_config(self.system, domu);
        config.is_some()
    }

    /// Lets `xl` parse these configs in parallel, from temporary files, and checks each result. The
    /// inner error is why one config is refused.
    fn parse(
        &self,
        texts: Vec<(DomuName, Vec<u8>)>,
    ) -> Result<BTreeMap<DomuName, Result<NewConfig, Message>>, Message> {
        let (mut domus, mut files) = (Vec::new(), Vec::new());
        for (domu, bytes) in texts {
            let path = format!("{INCOMING_FOLDER}/{domu}.cfg");
            let written = self.system.replace(Path::new(&path), &bytes);
            written.map_err(|why| msg!("{}: {}", path, why))?;
            domus.push(domu);
            files.push(ConfigText { path, bytes });
        }
        let read = self
            .host_state
            .config_reader
            .read(self.system, Toolstack::Xl, files);
        let mut configs = BTreeMap::new();
        for (domu, (file, parsed)) in domus.into_iter().zip(read) {
            self.system.remove(Path::new(&file.path))?;
            let config = match parsed {
                Ok(parsed) => self.check_config(&domu, &parsed).map(|()| NewConfig {
                    bytes: file.bytes,
                    parsed,
                }),
                // xl's error is not passed on, because it can quote a password.
                Err(_) => Err(msg!("its xl does not accept the config")),
            };
            configs.insert(domu, config);
        }
        Ok(configs)
    }

    /// Checks that the config is that of this domU, and names only resources that the peer has too.
    fn check_config(&self, domu: &DomuName, config: &DomuConfig) -> Result<(), Message> {
        if config.name != domu.as_str() {
            return Err(msg!("the config is that of another domU"));
        }
        // A disk that is absent here is not checked: its resources could only be guessed.
        let disks = self
            .host_state
            .disks_without_guesses(self.system, &config.disks);
        self.check_shared_with_peer(all_resources_of(&disks).into_iter())
    }

    /// Stores a new config as a copy, or offers it beside the operator's file.
    fn install(&self, domu: &DomuName, new: NewConfig) -> Result<(), Message> {
        let system = self.system;
        let (config_here, disks) = self.host_state.find_config(system, domu);
        let Some(config_here) = config_here else {
            return config_copies::save_copy(system, self.peer, domu, new.bytes);
        };
        if !config_here.is_copy() {
            return self.save_as_offer(domu, config_here.settings.as_ref(), new);
        }
        // After a takeover, the copy may be all that tells where the newest data is. So it is not
        // replaced by a config that lacks one of its disks.
        let new_disks = self.host_state.disks_of_config(system, &new.parsed.disks);
        let would_lose_a_disk = writable_disks_only_in(&disks, &new_disks).next().is_some();
        let is_same = system
            .read(Path::new(&config_here.path))
            .is_ok_and(|bytes| bytes == new.bytes);
        let is_taken_over = || self.host_state.taken_over(system).contains_key(domu);
        if is_same || (would_lose_a_disk && is_taken_over()) {
            return Ok(());
        }
        config_copies::save_copy(system, self.peer, domu, new.bytes)
    }

    /// Saves a config beside the operator's file, if it differs from that. It waits there for
    /// `check --replace-config`.
    fn save_as_offer(
        &self,
        domu: &DomuName,
        settings_here: Option<&Settings>,
        new: NewConfig,
    ) -> Result<(), Message> {
        if settings_here == Some(&new.parsed.settings) {
            return config_copies::remove_offer(self.system, domu);
        }
        config_copies::save_offer(self.system, self.peer, domu, new.bytes)
    }

    /// Hides the copy of a config, when the peer that had sent it no longer keeps the domU. The
    /// copy stays if this host still has to do with the domU, or another host's list has it.
    fn hide_copy(&self, domu: &DomuName) -> Result<(), Message> {
        let (system, host_state) = (self.system, self.host_state);
        let placement = host_state.placement(system, domu, None);
        let mut lists = host_state.received_lists(system).iter();
        let is_needed = host_state.own_list(system).current_record(domu).is_some()
            || placement.is_taken_over()
            || host_state.has_domain(domu)
            || host_state.status_file.state_entry(domu).is_some()
            || lists.any(|(host, list)| host != self.peer && list.current_record(domu).is_some());
        let received = domu_notes::received_config(system, domu);
        if is_needed || !received.is_some_and(|received| received.from.same_host(self.peer)) {
            return Ok(());
        }
        config_copies::hide(system, domu)
    }

    /// Saves the list's mark if this host has missed that `stop` or `start`. The peer needs the
    /// same permission as for a request to set the mark.
    fn save_mark(&self, domu: &DomuName, listed: &ListedDomu) -> Result<(), Message> {
        let system = self.system;
        let Some(mark) = listed.mark.as_ref().filter(|mark| mark.is_well_formed()) else {
            return Ok(());
        };
        let (_, disks) = self.host_state.find_config(system, domu);
        let here = self
            .host_state
            .minimal_snapshot_for_disks(system, domu, &disks);
        let request = LifecycleRequest::Mark(mark.clone());
        if mark.replaces(here.mark()) && permit(&request, &here, self.peer).is_ok() {
            placement::record_here(system, &here, PlacementEvent::MarkReceived(mark))?;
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

/// The list that is stored here for the peer, with its configs.
pub(crate) fn stored_list(system: &dyn System, peer: &HostName) -> ListTransfer {
    ListTransfer {
        list: domu_lists::read_received(system, peer).unwrap_or_default(),
        configs: domu_lists::received_configs(system, peer),
        ..ListTransfer::default()
    }
}
