//! Plans and creates the config files to restore. Their text comes from a standby, or from a copy
//! that this host still has.

use super::RestorationPlanner;
use crate::core::fleet::model::Location;
use crate::core::placement::{AtBoot, Home};
use crate::core::protocol;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::stored::domu_list::{ListTransfer, ListedDomu};
use crate::core::view::ConfigView;
use crate::host::context::Context;
use crate::msg;
use crate::system::To;
use std::io::ErrorKind;
use std::path::Path;

/// Where the newer config of a standby is put, for the operator to compare.
const FROM_STANDBYS_FOLDER: &str = "/var/lib/xen-migrate/from-standbys";

/// A config file that is to be created.
#[derive(Debug)]
pub(crate) struct RestoredConfig {
    path: String,
    bytes: Vec<u8>,
    /// The path of the operator's older file, if there is one. Then the config is only put into
    /// [`FROM_STANDBYS_FOLDER`], for comparison.
    pub(super) older_file: Option<String>,
}

impl RestorationPlanner<'_> {
    /// The config file that this host has for the domU, be it the operator's or a copy.
    pub(super) fn config_here(&self, domu: &DomuName) -> Option<ConfigView> {
        let (config, _disks) = self.host_state.find_config(self.system, domu);
        config
    }

    /// For a domU that used to start at boot: records if the operator's file is outside the boot
    /// folder. That file is not moved, so the operator has to be told.
    pub(super) fn record_if_outside_boot_folder(&mut self, domu: &DomuName) {
        if let Some(config) = self.config_here(domu)
            && !config.is_copy()
            && !config.is_in_boot_folder()
        {
            self.plan
                .outside_boot_folder
                .insert(domu.clone(), config.path);
        }
    }

    /// Plans to restore the config in a standby's record, unless the standby has not sent its text
    /// in `transfer`, or the operator's file has the same text.
    pub(super) fn add_config(
        &mut self,
        domu: &DomuName,
        listed: &ListedDomu,
        transfer: &ListTransfer,
    ) {
        let digest = listed.config.as_ref().map(|config| &config.digest);
        let text = digest.and_then(|digest| transfer.configs.get(digest));
        let Some(bytes) = text.and_then(|text| protocol::decode_hex(text)) else {
            return;
        };
        let operator_file = self.config_here(domu).filter(|config| !config.is_copy());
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
        self.plan.configs.entry(domu.clone()).or_insert(config);
    }

    /// Adds a config file for each domU of the table of which this host has only a copy. A home
    /// needs a file that the operator can edit.
    pub(super) fn add_copies_of_own_domus(&mut self) {
        let (system, host_state) = (self.system, self.host_state);
        for entry in &host_state.table.entries {
            let domu = &entry.domu;
            let Some(copy) = self.config_here(domu).filter(|config| config.is_copy()) else {
                continue;
            };
            // An entry in the table does not prove that this host is the home: a visitor can have
            // one too. So the other hosts must agree, and none of them may run the domU.
            let in_fleet = self.fleet.domu(domu);
            let is_kept_here = host_state.own_list(system).has_entry(domu)
                || host_state.has_domain(domu)
                || in_fleet.location == Location::Stopped;
            let by_all_hosts = in_fleet.placement;
            if by_all_hosts.home != Home::Here
                || by_all_hosts.is_claimed_by_unseen_host
                || !is_kept_here
            {
                continue;
            }
            // A copy that cannot be read is left out.
            let Ok(bytes) = system.read(Path::new(&copy.path)) else {
                continue;
            };
            let config = RestoredConfig {
                path: self.path_for_copy(domu, &copy.path),
                bytes,
                older_file: None,
            };
            self.plan.configs.entry(domu.clone()).or_insert(config);
        }
    }

    /// Where the config belongs on the domU's new home, by the same rule as for one from a standby:
    /// in the boot folder if the domU starts at boot, and otherwise in `/etc/xen`.
    fn path_for_copy(&self, domu: &DomuName, copy_path: &str) -> String {
        let (system, host_state) = (self.system, self.host_state);
        // The former home may not have sent a list since it has given the domU up.
        let lists = host_state.received_lists(system).values();
        let mut records = lists.filter_map(|list| list.current_record(domu));
        if let Some(at_former_home) = records.find(|listed| listed.is_from_former_home()) {
            return at_former_home.config_path_at_home(domu);
        }
        let placement = host_state.placement(system, domu, Some(copy_path));
        let record = ListedDomu {
            config_file_name: placement.config_file_name.unwrap_or_default(),
            starts_at_boot: placement.at_boot == AtBoot::Yes,
            ..ListedDomu::default()
        };
        record.config_path_at_home(domu)
    }
}

impl RestoredConfig {
    /// Creates the file. It never overwrites one of the operator.
    pub(super) fn write(&self, context: Context<'_>, domu: &DomuName) -> Result<(), Message> {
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
        context.print_with_advice(To::Err, &text, &advice);
        Ok(())
    }
}
