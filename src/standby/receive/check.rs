//! Checks the records and the configs in a peer's list.
//!
//! A peer may only describe a domU whose DRBD resources it shares with this host. The reasons for a
//! refusal are for the peer's operator, so "its drbd.conf" and "its xl" are those of this host.

use super::{NewConfig, Standby};
use crate::core::domu_config::DomuConfig;
use crate::core::lifecycle::permission::permit_config;
use crate::core::protocol;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, ResourceName};
use crate::core::report::xen::Toolstack;
use crate::core::storage::all_resources_of;
use crate::core::stored::domu_list::{ConfigTexts, ListedDomu};
use crate::host::act::services::write;
use crate::host::observe::domu_configs::ConfigText;
use crate::msg;
use std::collections::BTreeMap;
use std::path::Path;

/// Where the toolstack reads a config before it is accepted.
const INCOMING_FOLDER: &str = "/run/xen-migrate/incoming";

impl Standby<'_> {
    /// Checks that the peer may describe this domU.
    pub(super) fn check_permission(
        &self,
        domu: &DomuName,
        listed: &ListedDomu,
    ) -> Result<(), Message> {
        if listed.resources.is_empty() {
            return Err(msg!("it has no DRBD disk"));
        }
        // The peer must share every resource that its record names.
        self.check_shared_with_peer(listed.resources.iter())?;
        // It could name resources of its own for another host's domU. So if the domU has a config
        // here already, the peer must also share one of the resources in that config.
        permit_config(&self.view(domu), self.peer)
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

    /// The text of the domU's config, if it has to be parsed and stored. `None` if this host has it
    /// already, or if the peer has sent no text that can be decoded.
    pub(super) fn text_to_parse(
        &self,
        domu: &DomuName,
        listed: &ListedDomu,
        texts: &ConfigTexts,
    ) -> Option<(DomuName, Vec<u8>)> {
        let (system, host_state) = (self.system, self.host_state);
        let digest = &listed.config.as_ref()?.digest;
        // The config of another guest of that name must not be offered in place of the one here.
        let resources: Vec<_> = listed.resources.iter().collect();
        if listed.is_from_home() && host_state.has_own_namesake(system, domu, &resources) {
            return None;
        }
        let previous = self.previous_list.current_record(domu);
        let previous_config = previous.and_then(|previous| previous.config.as_ref());
        let is_unchanged = previous_config.is_some_and(|config| config.digest == *digest);
        // An unchanged config is taken again if this host has no file for it.
        if is_unchanged && host_state.has_config(system, domu) {
            return None;
        }
        let text = protocol::decode_hex(texts.get(digest)?)?;
        Some((domu.clone(), text))
    }

    /// Lets `xl` parse these configs in parallel, from temporary files, and checks each result. The
    /// inner error is why one config is refused.
    pub(super) fn parse_configs(
        &self,
        texts: Vec<(DomuName, Vec<u8>)>,
    ) -> Result<BTreeMap<DomuName, Result<NewConfig, Message>>, Message> {
        let (mut domus, mut files) = (Vec::new(), Vec::new());
        for (domu, bytes) in texts {
            let path = format!("{INCOMING_FOLDER}/{domu}.cfg");
            write(self.system, &path, &bytes)?;
            domus.push(domu);
            files.push(ConfigText { path, bytes });
        }
        let reader = &self.host_state.config_reader;
        let read = reader.read(self.system, Toolstack::Xl, files);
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
}
