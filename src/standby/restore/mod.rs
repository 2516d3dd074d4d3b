//! Gets table entries and configs back from the standbys, for `init` and `setup ALL` on a host that
//! is blank or was restored, and on the new home of a domU. No file of the operator is overwritten.
//!
//! Each standby still has the list that this host has sent it, with one *record* for each domU: its
//! entry, the version of its config, and whether it starts at boot. This host keeps the same list
//! as its *own list*, which may now be lost or old.
//!
//! The own list tells a loss from a removal. If the operator removes a domU's entry or config, the
//! own list still has a record of that domU. What only a standby knows was lost.
//!
//! [`plan_restoration`] compares the lists. This file decides what each domU lacks, and [`entries`]
//! and [`configs`] work out what to write. [`Restoration::write_configs`] then creates the config
//! files, and `init` adds the entries to the table.
//!
//! The standbys are asked one after the other. If several offer an entry or a config for the same
//! domU, the first offer is taken.

mod configs;
mod entries;
pub(crate) mod lost_record;

use self::configs::RestoredConfig;
use crate::core::fleet::model::Fleet;
use crate::core::lifecycle::events::PlacementWrite;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::report::xen::Toolstack;
use crate::core::standby::describe::marked_as_removed;
use crate::core::stored::domu_list::{DomuList, ListTransfer, ListedDomu, ListedEntry};
use crate::core::stored::domu_record::{self, StopMark};
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::placement;
use crate::host::store::{domu_lists, record, state_file};
use crate::msg;
use crate::peer::RemoteHost;
use crate::system::System;
use std::collections::BTreeMap;

/// What this host lacks of its own domUs.
#[derive(Debug, Default)]
pub(crate) struct Restoration {
    // What is to be written.
    pub entries: BTreeMap<DomuName, ListedEntry>,
    pub configs: BTreeMap<DomuName, RestoredConfig>,
    /// The records to write into this host's own list: those that it has lost, marked as removed if
    /// the domU has a new home, and those whose start at boot is repaired.
    records_for_own_list: BTreeMap<DomuName, ListedDomu>,
    marks: BTreeMap<DomuName, StopMark>,
    /// For its domUs that are visiting other hosts.
    state_entries: Vec<StateEntry>,

    // What the operator is told.
    /// The former domUs of this host, each with its new home.
    pub new_homes: BTreeMap<DomuName, HostName>,
    /// The domUs that used to start at boot, and whose config the operator now has outside the boot
    /// folder (`/etc/xen/drbd-auto`). Each comes with the path of that file, which is not moved.
    pub outside_boot_folder: BTreeMap<DomuName, String>,
    /// The domUs in `entries` of which no standby has a list, and so no config.
    pub entries_without_list: Vec<DomuName>,
    /// The domUs whose entry could not be fetched, each with a standby whose list has it.
    pub unfetched_entries: BTreeMap<DomuName, HostName>,
}

impl Restoration {
    /// Creates the configs, and puts the lost records back into this host's own list. So this host
    /// knows the domUs as its own although they run elsewhere, and its next edits replace what the
    /// standbys have. Returns a message for each config that could not be created.
    pub(crate) fn write_configs(&self, context: Context<'_>) -> Result<Vec<Message>, Message> {
        // These come first: without them a config would start a domU that is off, or away.
        for (domu, mark) in &self.marks {
            placement::save_here(context.system, domu, &PlacementWrite::Mark(mark.clone()))?;
        }
        for entry in &self.state_entries {
            state_file::update(context.system, |file| {
                if file.state_entry(&entry.domu).is_none() {
                    file.set_entry(entry.clone());
                }
            })?;
        }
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
}

pub(crate) fn save_lost_replicas(system: &dyn System, fleet: &Fleet) -> Result<(), Message> {
    record::update(system, |record| {
        record.lost_replicas.clone_from(&fleet.here.lost_replicas)
    })
}

/// Asks the hosts that have answered for the lists that this one had sent them, and plans what to
/// restore from those.
pub(crate) fn plan_restoration(
    system: &dyn System,
    host_state: &HostState,
    fleet: &Fleet,
) -> Restoration {
    // `xm` runs a config as a program, so none is taken from a peer.
    if host_state.toolstack == Toolstack::Xm {
        return Restoration::default();
    }
    let own = domu_lists::read_own(system);
    let mut planner = RestorationPlanner {
        system,
        host_state,
        fleet,
        own_list: &own.list,
        plan: Restoration::default(),
    };
    // The first inventory is this host's.
    for standby in &fleet.inventories()[1..] {
        let host = fleet.contact_name_of(&standby.host);
        let peer = RemoteHost::new(system, &host_state.host, host);
        // A standby that does not send the list counts as having an empty one. If it has an entry
        // that is needed, `add_entries_without_list` records that.
        let transfer = peer.stored_list().unwrap_or_default();
        planner.add_from_standby(host, &transfer);
    }
    planner.add_entries_without_list();
    planner.add_copies_of_own_domus();
    planner.plan
}

/// The plan so far, with what is known of this host and the others.
struct RestorationPlanner<'a> {
    system: &'a dyn System,
    host_state: &'a HostState,
    fleet: &'a Fleet,
    own_list: &'a DomuList,
    plan: Restoration,
}

impl RestorationPlanner<'_> {
    /// Compares the own list with the one that `standby` has sent back. `transfer` has that list,
    /// and the texts of the configs.
    fn add_from_standby(&mut self, standby: &HostName, transfer: &ListTransfer) {
        let (host_state, fleet) = (self.host_state, self.fleet);
        for (domu, standby_record) in transfer.list.current_records() {
            // A peer can be a standby only for disks that it shares with this host.
            if !self.shares_all_resources_with(standby, standby_record) {
                continue;
            }
            // A standby takes a new config only if it names the version that it replaces, so the
            // own list needs each record with a version. Others do not matter, such as the record
            // of a visitor, which only lists the disks in use.
            let is_record_lost =
                !self.own_list.domus.contains_key(domu) && standby_record.config.is_some();
            let records = &mut self.plan.records_for_own_list;
            // A domU that has another home by now is not restored.
            if host_state.table.entry(domu).is_none()
                && let Some(home) = fleet.other_host_with_own_entry(domu)
            {
                // The next list then tells the standbys that it is no longer this host's.
                if is_record_lost {
                    records.insert(domu.clone(), marked_as_removed(standby_record));
                    self.plan.new_homes.insert(domu.clone(), home.clone());
                }
                continue;
            }
            if is_record_lost {
                records
                    .entry(domu.clone())
                    .or_insert(standby_record.clone());
                self.add_mark_and_visit(domu, standby_record);
            }
            self.add_missing_parts(domu, standby_record, transfer);
        }
    }

    fn add_mark_and_visit(&mut self, domu: &DomuName, standby_record: &ListedDomu) {
        let (in_fleet, us) = (self.fleet.domu(domu), &self.host_state.host);
        let marks = in_fleet.stop_mark().into_iter().chain(&standby_record.mark);
        if let Some(mark) = domu_record::newest(marks.filter(|mark| mark.is_well_formed())) {
            self.plan.marks.insert(domu.clone(), mark.clone());
        }
        for there in in_fleet.on_other_answering_hosts() {
            if let Some(visit) = there.state_entry
                && visit.state == MigrationState::Visiting
                && visit.home_for(there.host) == us
            {
                let away = StateEntry::new(domu, MigrationState::Away, there.host, visit.since);
                self.plan.state_entries.push(away);
            }
        }
    }

    /// Whether the domU has DRBD resources, and drbd.conf here shares all of them with `host`. For
    /// a replica that is lost with its part of drbd.conf, that of `host` has to tell.
    fn shares_all_resources_with(&self, host: &HostName, listed: &ListedDomu) -> bool {
        let is_shared = |name| match self.host_state.drbd.configured_resource(name) {
            Some(configured) => configured.may_have_host(host),
            None => self.fleet.here.lost_replicas.contains(name),
        };
        !listed.resources.is_empty() && listed.resources.iter().all(is_shared)
    }

    /// Decides which parts of one domU to restore: its start at boot, its config and its entry.
    /// `add_config` and `add_entry` leave out what is here already.
    fn add_missing_parts(
        &mut self,
        domu: &DomuName,
        standby_record: &ListedDomu,
        transfer: &ListTransfer,
    ) {
        let own_list = self.own_list;
        let runs_without_config =
            self.host_state.has_domain(domu) && self.config_here(domu).is_none();
        let Some(own_record) = own_list.domus.get(domu) else {
            // The own list does not know the domU, so whatever is missing here was lost.
            if standby_record.starts_from_boot_folder() {
                self.record_if_outside_boot_folder(domu);
            }
            self.add_config(domu, standby_record, transfer);
            self.add_entry(domu, standby_record);
            return;
        };

        // The own list knows the domU. So what is missing was removed on purpose, unless one of
        // the following shows a loss.
        let has_lost_start_at_boot = own_record.has_lost_start_at_boot(standby_record);
        if has_lost_start_at_boot {
            self.repair_start_at_boot(domu, own_record);
        }
        // For a lost start at boot, this creates the config in the boot folder if there is none.
        if has_lost_start_at_boot
            || runs_without_config
            || has_newer_config(standby_record, own_record)
        {
            self.add_config(domu, standby_record, transfer);
        }
        if self.host_state.table.is_missing_or_empty() {
            self.add_entry(domu, standby_record);
        }
    }

    /// Handles a domU that starts at boot according to a standby, while the own list says that its
    /// config has never been in the boot folder. So the own list is new, or from a backup. Had
    /// the operator moved the config out of that folder, `was_in_boot_folder` would still be set.
    fn repair_start_at_boot(&mut self, domu: &DomuName, own_record: &ListedDomu) {
        // The standbys report the loss for each list that comes without this flag.
        let repaired = ListedDomu {
            was_in_boot_folder: true,
            ..own_record.clone()
        };
        let records = &mut self.plan.records_for_own_list;
        records.insert(domu.clone(), repaired);
        self.record_if_outside_boot_folder(domu);
    }
}

/// Whether the standby has a version of the config that the own list does not know.
fn has_newer_config(standby_record: &ListedDomu, own_record: &ListedDomu) -> bool {
    let (Some(theirs), own) = (&standby_record.config, own_record.config.as_ref()) else {
        return false;
    };
    own.is_none_or(|own| !own.is_same_or_newer_than(theirs))
}
