//! Gets table entries and configs back from the standbys, for `init` on a host that was replaced or
//! restored, and on the new home of a domU. No file of the operator is overwritten.
//!
//! Each standby still has the list that this host has sent it, with one *record* for each domU: its
//! entry, the version of its config, and whether it starts at boot. This host keeps the same list
//! as its *own list*, which may now be lost or old. [`plan_restoration`] compares the two and
//! collects what is missing here. [`Restoration::write_configs`] then creates the config files.

use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::contact::Ability;
use crate::core::fleet::Fleet;
use crate::core::inventory::Inventory;
use crate::core::message::Message;
use crate::core::migrate_options;
use crate::core::migrate_tab;
use crate::core::names::{DomuName, HostName, has_host};
use crate::core::placement::AtBoot;
use crate::core::protocol;
use crate::core::snapshot::ConfigSnapshot;
use crate::core::standby::list::{DomuList, ListTransfer, ListedDomu, ListedEntry};
use crate::core::xen::Toolstack;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::store::domu_lists;
use crate::msg;
use crate::peer::RemoteHost;
use crate::system::{System, To};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

/// Where the newer config of a standby is put, for the operator to compare.
const FROM_STANDBYS_FOLDER: &str = "/var/lib/xen-migrate/from-standbys";

/// What this host lacks of its own domUs.
#[derive(Debug, Default)]
pub(crate) struct Restoration {
    pub entries: BTreeMap<DomuName, ListedEntry>,
    pub configs: BTreeMap<DomuName, RestoredConfig>,
    /// The former domUs of this host, each with its new home.
    pub new_homes: BTreeMap<DomuName, HostName>,
    /// The domUs that started at boot, each with the operator's file outside the boot folder.
    pub outside_boot_folder: BTreeMap<DomuName, String>,
    /// The domUs in `entries` of which no standby has a list, and so no config.
    pub entries_without_list: Vec<DomuName>,
    /// The domUs whose entry could not be fetched, each with a standby whose list has it.
    pub unfetched_entries: BTreeMap<DomuName, HostName>,
    /// The records to write into this host's own list: those that it has lost, marked as removed if
    /// the domU has a new home, and those whose start at boot is repaired.
    records_for_own_list: BTreeMap<DomuName, ListedDomu>,
}

/// A config file that is to be created.
#[derive(Debug)]
pub(crate) struct RestoredConfig {
    path: String,
    bytes: Vec<u8>,
    /// The path of the operator's older file, if there is one. Then the config is only put into
    /// [`FROM_STANDBYS_FOLDER`], for comparison.
    older_file: Option<String>,
}

/// Asks the hosts that have answered for the lists that this one had sent them.
pub(crate) fn plan_restoration(
    system: &dyn System,
    host_state: &HostState,
    fleet: &Fleet,
) -> Restoration {
    let mut restoration = Restoration::default();
    // `xm` runs a config as a program, so none is taken from a peer.
    if host_state.toolstack == Toolstack::Xm {
        return restoration;
    }
    let own = domu_lists::read_own(system);
    // The first inventory is this host's.
    let mut standbys = fleet.inventories().split_off(1);
    standbys.retain(|standby| standby.release().supports(Ability::Lists));
    for host in standbys
        .iter()
        .map(|standby| fleet.address_of(&standby.host))
    {
        let peer = RemoteHost::new(system, &host_state.host, host);
        // A standby that does not send the list counts as having an empty one. If it has an entry
        // that is needed, `add_entries_without_list` notes that.
        let transfer = peer.stored_list().unwrap_or_default();
        restoration.add_from_standby(system, host_state, fleet, &own.list, host, &transfer);
    }
    restoration.add_entries_without_list(host_state, fleet, &own.list);
    restoration.add_copies_of_own_domus(system, host_state);
    restoration
}

/// Whether the standby has a version of the config that this host's own list does not know. A
/// config that the list knows, and whose file is gone, was removed on purpose.
fn has_newer_config(standby_record: &ListedDomu, own_record: Option<&ListedDomu>) -> bool {
    let Some(standby_version) = &standby_record.config else {
        return false;
    };
    own_record
        .and_then(|record| record.config.as_ref())
        .is_none_or(|own_version| !own_version.is_same_or_newer_than(standby_version))
}

/// The config file that this host has for the domU, be it the operator's or a copy.
fn config_here(
    system: &dyn System,
    host_state: &HostState,
    domu: &DomuName,
) -> Option<ConfigSnapshot> {
    let (config, _disks) = host_state.find_config(system, domu);
    config
}

/// Whether the domU has DRBD resources, and drbd.conf here shares all of them with `host`.
fn shares_all_resources_with(host_state: &HostState, host: &HostName, listed: &ListedDomu) -> bool {
    let mut files = listed
        .resources
        .iter()
        .map(|resource| host_state.drbd.configured_resource(resource));
    !listed.resources.is_empty()
        && files.all(|file| file.is_some_and(|file| file.may_have_host(host)))
}

/// Another host whose table has the domU as its own: with an entry that does not name that host
/// itself as a target.
fn other_home<'a>(fleet: &'a Fleet, domu: &DomuName) -> Option<&'a HostName> {
    let is_home = |host: &&Inventory| {
        let mut entries = host.table_entries.iter();
        entries.any(|entry| entry.domu == *domu && !has_host(&entry.hosts, &host.host))
    };
    let home = fleet.inventories().into_iter().skip(1).find(is_home)?;
    Some(&home.host)
}

impl Restoration {
    /// Creates the configs, and puts the lost records back into this host's own list. So this host
    /// knows the domUs as its own although they run elsewhere, and its next edits replace what the
    /// standbys have. Returns a message for each config that could not be created.
    pub(crate) fn write_configs(&self, context: Context<'_>) -> Result<Vec<Message>, Message> {
        let mut records = self.records_for_own_list.clone();
        let mut failures = Vec::new();
        for (domu, config) in &self.configs {
            let written = config.write(context, domu);
            // The own list must not know a version of the config that is not in place. A missing
            // file would then count as removed on purpose, and an older one as the next edit.
            if written.is_err() || config.older_file.is_some() {
                records.remove(domu);
            }
            if let Err(why) = written {
                failures.push(msg!("The config of {} was not restored: {}", domu, why));
            }
        }
        if !records.is_empty() {
            domu_lists::update_own(context.system, |own| own.list.domus.extend(records))?;
        }
        Ok(failures)
    }

    /// Compares the list that `standby` has sent back in `transfer` with this host's `own` list.
    fn add_from_standby(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        fleet: &Fleet,
        own: &DomuList,
        standby: &HostName,
        transfer: &ListTransfer,
    ) {
        for (domu, standby_record) in transfer.list.current_records() {
            // A peer can be a standby only for disks that it shares with this host.
            if !shares_all_resources_with(host_state, standby, standby_record) {
                continue;
            }
            let own_record = own.domus.get(domu);
            // A record is put back for its version of the config, which this host's next edit has
            // to replace. One without a config, such as that of a visitor, is not needed.
            let is_record_lost = own_record.is_none() && standby_record.config.is_some();
            // The domU has another home by now, so nothing of it is restored.
            if host_state.table.entry(domu).is_none()
                && let Some(home) = other_home(fleet, domu)
            {
                if is_record_lost {
                    self.mark_as_rehomed(domu, standby_record, home);
                }
                continue;
            }
            if is_record_lost {
                self.records_for_own_list
                    .entry(domu.clone())
                    .or_insert(standby_record.clone());
            }
            self.add_missing_parts(
                system,
                host_state,
                domu,
                own_record,
                standby_record,
                transfer,
            );
        }
    }

    /// Plans to restore what this host has lost of one domU: its start at boot, its config and its
    /// entry. `transfer` is the standby's answer, which has the texts of the configs.
    fn add_missing_parts(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        domu: &DomuName,
        own_record: Option<&ListedDomu>,
        standby_record: &ListedDomu,
        transfer: &ListTransfer,
    ) {
        // A domU that runs here needs a config, even if the own list knows the standby's version.
        let runs_without_config =
            host_state.has_domain(domu) && config_here(system, host_state, domu).is_none();
        // The standby knows that the domU starts at boot, and the own list has forgotten that.
        let has_lost_boot_start =
            own_record.is_some_and(|record| record.has_lost_start_at_boot(standby_record));
        // With `was_in_boot_folder` set again, the loss is not reported a second time.
        if has_lost_boot_start && let Some(own_record) = own_record {
            let repaired = ListedDomu {
                was_in_boot_folder: true,
                ..own_record.clone()
            };
            self.records_for_own_list.insert(domu.clone(), repaired);
        }
        let is_unlisted_here = own_record.is_none();
        // The domU used to start at boot. If the operator's file is elsewhere, it is not moved, so
        // the operator has to be told.
        if has_lost_boot_start || (is_unlisted_here && standby_record.starts_from_boot_folder()) {
            self.note_if_outside_boot_folder(system, host_state, domu);
        }
        // A lost start at boot needs the config too: if the operator has no file, one is created in
        // the boot folder.
        if has_newer_config(standby_record, own_record)
            || runs_without_config
            || has_lost_boot_start
        {
            self.add_config(system, host_state, domu, standby_record, transfer);
        }
        // If the own list knows the domU and the table has other entries, a missing entry was
        // removed on purpose.
        if is_unlisted_here || host_state.table.is_missing_or_empty() {
            self.add_entry(host_state, domu, standby_record);
        }
    }

    /// Marks a domU as removed, so that the next list tells the standbys that it is no longer this
    /// host's.
    fn mark_as_rehomed(&mut self, domu: &DomuName, listed: &ListedDomu, home: &HostName) {
        let removed = ListedDomu {
            is_removed: true,
            ..listed.clone()
        };
        self.records_for_own_list.insert(domu.clone(), removed);
        self.new_homes.insert(domu.clone(), home.clone());
    }

    /// Plans to restore a domU's entry from a standby's record, unless the table has a line for it.
    fn add_entry(&mut self, host_state: &HostState, domu: &DomuName, listed: &ListedDomu) {
        let table = &host_state.table;
        if table.entry(domu).is_some() || table.faulty_line(domu).is_some() {
            return;
        }
        let Some(mut entry) = listed.entry.clone().filter(|entry| !entry.hosts.is_empty()) else {
            return;
        };
        // The options come from a peer, and some can name a program or a file. Unless all are
        // harmless, the entry gets only `--live`.
        if !are_harmless(&entry.options) {
            entry.options = vec!["--live".to_string()];
        }
        self.entries.entry(domu.clone()).or_insert(entry);
    }

    /// Guesses an entry for each domU of this host that another host keeps, and that no list has.
    /// The entry names only that host, with `--live`.
    fn add_entries_without_list(&mut self, host_state: &HostState, fleet: &Fleet, own: &DomuList) {
        for keeper in fleet.inventories().into_iter().skip(1) {
            for domu in keeper.domus_hosted_for(&host_state.host) {
                let is_entry_lost = fleet
                    .lost_entry_note(&host_state.host, domu, Some(own))
                    .is_some();
                let is_restored_already = self.entries.contains_key(domu);
                // A line with an error is for the operator to correct, and gets no second one.
                let has_faulty_line = host_state.table.faulty_line(domu).is_some();
                if !is_entry_lost || is_restored_already || has_faulty_line {
                    continue;
                }
                // If a standby has the real entry but has not sent it, no entry is guessed. A guess
                // would replace the real one for good, with its hosts and options.
                let has_entry = |standby: &&Inventory| {
                    let list = standby.received_lists.get(&host_state.host);
                    list.is_some_and(|list| list.has_entry(domu))
                };
                if let Some(standby) = fleet.inventories().into_iter().find(has_entry) {
                    self.unfetched_entries
                        .insert(domu.clone(), standby.host.clone());
                    continue;
                }
                let entry = ListedEntry {
                    hosts: vec![keeper.host.clone()],
                    options: vec!["--live".to_string()],
                };
                self.entries.insert(domu.clone(), entry);
                self.entries_without_list.push(domu.clone());
            }
        }
    }

    fn note_if_outside_boot_folder(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        domu: &DomuName,
    ) {
        if let Some(config) = config_here(system, host_state, domu)
            && !config.is_copy()
            && !config.is_in_boot_folder()
        {
            self.outside_boot_folder.insert(domu.clone(), config.path);
        }
    }

    /// Plans to restore a domU's config from a standby's list, if that is needed.
    fn add_config(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        domu: &DomuName,
        listed: &ListedDomu,
        transfer: &ListTransfer,
    ) {
        let digest = listed.config.as_ref().map(|config| &config.digest);
        let text = digest.and_then(|digest| transfer.configs.get(digest));
        let Some(bytes) = text.and_then(|text| protocol::decode_hex(text)) else {
            return;
        };
        let operator_file =
            config_here(system, host_state, domu).filter(|config| !config.is_copy());
        let (path, older_file) = match operator_file {
            Some(operator_file) if Some(&operator_file.digest) == digest => return,
            Some(operator_file) => (
                format!("{FROM_STANDBYS_FOLDER}/{domu}.cfg"),
                Some(operator_file.path),
            ),
            None => (listed.config_path_at_home(domu), None),
        };
        let config = RestoredConfig {
            path,
            bytes,
            older_file,
        };
        self.configs.entry(domu.clone()).or_insert(config);
    }

    /// Adds a config file for each domU of the table of which this host has only a copy. A home
    /// needs a file that the operator can edit.
    fn add_copies_of_own_domus(&mut self, system: &dyn System, host_state: &HostState) {
        for entry in &host_state.table.entries {
            let domu = &entry.domu;
            let Some(copy) =
                config_here(system, host_state, domu).filter(|config| config.is_copy())
            else {
                continue;
            };
            let placement = host_state.placement(system, domu, Some(&copy.path));
            // An entry in the table does not prove that this host is the home: a visitor can have
            // one too. So the own list must agree, and no other host's list may contradict it.
            let is_listed_with_entry = host_state.own_list(system).has_entry(domu);
            if !is_listed_with_entry || host_state.has_other_home(system, domu) {
                continue;
            }
            let listed = ListedDomu {
                config_file_name: placement.config_file_name.unwrap_or_default(),
                starts_at_boot: placement.at_boot == AtBoot::Yes,
                ..ListedDomu::default()
            };
            if let Ok(bytes) = system.read(Path::new(&copy.path)) {
                self.configs.entry(domu.clone()).or_insert(RestoredConfig {
                    path: listed.config_path_at_home(domu),
                    bytes,
                    older_file: None,
                });
            }
        }
    }
}

/// Whether these options of an entry are valid, fit on one line of the table, and name neither a
/// transport nor a config file.
fn are_harmless(options: &[String]) -> bool {
    let line = format!("domu host {}", options.join(" "));
    let table = migrate_tab::parse(&line);
    let is_one_entry = matches!(&table.entries[..], [entry] if entry.options == options);
    let checked = migrate_options::check(Toolstack::Xl, options);
    is_one_entry
        && checked.is_ok_and(|parsed| !parsed.has_custom_transport && parsed.config.is_none())
}

impl RestoredConfig {
    /// Creates the file. It never overwrites one of the operator.
    fn write(&self, context: Context<'_>, domu: &DomuName) -> Result<(), Message> {
        let (system, path) = (context.system, Path::new(&self.path));
        let is_free = system
            .read(path)
            .is_err_and(|why| why.kind() == ErrorKind::NotFound);
        if self.older_file.is_none() && !is_free {
            return Err(msg!(
                "{} exists already, and is not the config of {}",
                self.path,
                domu
            ));
        }
        let written = system.replace(path, &self.bytes);
        written.map_err(|why| msg!("{}: {}", self.path, why))?;
        let Some(older) = &self.older_file else {
            context.out(msg!("Created {}.", self.path));
            return Ok(());
        };
        let text = msg!("A standby has a newer config of {}: {}", domu, self.path);
        let advice = [
            Advice::Do(msg!("Compare it with {}, and correct that file.", older)),
            OwnCommand::CheckSync.as_fix_if(msg!("the config here is right")),
        ];
        context
            .console
            .print_with_advice(To::Err, &text, &advice, 2);
        Ok(())
    }
}
