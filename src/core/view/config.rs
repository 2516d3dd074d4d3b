//! The config file of a domU on one host, what a start from it would use, and when it is sent to
//! another host.

use crate::core::domu_config::rivals::RivalConfigs;
use crate::core::domu_config::settings::Settings;
use crate::core::domu_config::{BOOT_FOLDER, CONFIG_COPIES_FOLDER};
use crate::core::host_facts::needs::Needs;
use crate::core::report::names::{ResourceName, join, unique};
use crate::core::report::xen::Toolstack;
use crate::core::storage::{DiskView, Promoter, own_resources_of, writable_disks_only_in};
use crate::core::view::{DomuView, ResourceView};
use serde::{Deserialize, Serialize};

/// The config file of a domU on one host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigView {
    pub path: String,
    /// SHA-256 of its bytes, in hex; empty where they could not be read.
    pub digest: String,
    /// Why the file, which has the domU's name, could not be read or understood.
    #[serde(default)]
    #[serde(rename = "trouble")]
    pub read_error: Option<String>,
    /// The config's settings. `None`: it could not be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<Settings>,
    /// What a start from it would use. `None`: it could not be read, or the host has an older
    /// version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "boot")]
    pub requirements: Option<ConfigRequirements>,
    /// The files of its folder that define the domU, if there are several. If none of them counts,
    /// `read_error` says so too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rivals: Option<RivalConfigs>,
    /// It is in the boot folder and has the disk of another domU, so nothing starts from it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_foreign_disk: bool,
}

impl ConfigView {
    /// Whether this is a copy that a peer has sent because this host had no config of its own.
    pub(crate) fn is_copy(&self) -> bool {
        self.path.starts_with(CONFIG_COPIES_FOLDER)
    }

    /// Whether the file is in the folder from which domUs are started at boot.
    pub(crate) fn is_in_boot_folder(&self) -> bool {
        self.path.starts_with(BOOT_FOLDER)
    }
}

/// What a start from a config would use. A running domain of the domU may use something else.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConfigRequirements {
    pub disks: Vec<DiskView>,
    /// The resources of these disks that are not in [`DomuView::replicas`], because the running
    /// domain does not use them.
    pub other_replicas: Vec<ResourceView>,
    pub bridges: Vec<String>,
    pub needs: Needs,
    /// Why the config cannot be started on its host.
    pub obstacle: Option<String>,
}

impl DomuView {
    /// What a start from the domU's config on this host would use, if that is known.
    pub(crate) fn config_requirements(&self) -> Option<&ConfigRequirements> {
        self.config.found()?.requirements.as_ref()
    }

    /// The domU's own resources, followed by those that only its config file names.
    pub(crate) fn resources_with_those_of_config(&self) -> Vec<ResourceName> {
        let of_config = self
            .config_requirements()
            .map(|requirements| own_resources_of(&requirements.disks));
        let all = self.resources().chain(of_config.unwrap_or_default());
        unique(all.cloned())
    }

    /// Whether this host sends its config to `there`, which has the disks but no config, or an
    /// older copy of it. With `xm` no config is copied, because `xm` runs it as a program.
    pub(crate) fn should_send_config_to(&self, there: &DomuView) -> bool {
        let Some(config_here) = self.config.found().filter(|c| c.read_error.is_none()) else {
            return false;
        };
        let is_needed = match there.config.found() {
            None => true,
            // A file of the operator is never replaced. A copy is replaced if it differs from the
            // operator's file here, but not by another copy.
            Some(config_there) => {
                config_there.is_copy()
                    && !config_here.is_copy()
                    && config_there.digest != config_here.digest
            }
        };
        let is_on_drbd = !self.replicas.is_empty() || !self.shared_replicas.is_empty();
        let mut shared = self.shared_replicas.iter();
        let has_disks = self.resources().all(|name| there.replica(name).is_some())
            && shared.all(|resource| resource.configured.has_host(&there.host));
        let is_xl = [self.toolstack, there.toolstack] == [Toolstack::Xl; 2];
        is_needed
            && is_xl
            && is_on_drbd
            && has_disks
            // `there` may have taken the domU over, with a copy that names a disk which the config
            // here lacks. That copy may be all that shows where the newest data is, so it stays.
            && !has_other_disks_in_copy(self, there)
    }

    /// The shell command with which the operator can create the domU.
    ///
    /// It first promotes the `phy:` disks that nothing else promotes: `xl create` would succeed
    /// without that, but the domU would have no disk.
    pub(crate) fn create_command(&self) -> String {
        let by_hand = self.disks.iter().filter(|d| d.promoter == Promoter::Nobody);
        let promote = own_resources_of(by_hand)
            .into_iter()
            .map(|name| format!("drbdadm primary {name} && "));
        let config = self.config.found();
        let config = config.map_or("its config file", |c| c.path.as_str());
        format!("{}{} create {config}", join(promote, ""), self.toolstack)
    }
}

/// The disks in a host's config. `None`: the view does not tell.
pub(crate) fn config_disks(view: &DomuView) -> Option<&[DiskView]> {
    match view.config_requirements() {
        Some(requirements) => Some(&requirements.disks),
        // Not every view has the requirements. Its `disks` are the config's if the domU has no domain on
        // that host, and otherwise the domain's.
        None if view.domains.is_empty() => view.disks.known().map(Vec::as_slice),
        None => None,
    }
}

/// Whether `there` has taken the domU over, and its copy of the config names a disk that the home's
/// config lacks. The domU may have written to that disk since, and the copy may be all that shows
/// where the newest data is. So such a copy must not be replaced.
pub(crate) fn has_other_disks_in_copy(home: &DomuView, there: &DomuView) -> bool {
    let (Some(disks_at_home), Some(disks_there)) = (config_disks(home), config_disks(there)) else {
        return false;
    };
    there.takeover().is_some()
        && there.config.found().is_some_and(ConfigView::is_copy)
        && writable_disks_only_in(disks_there, disks_at_home)
            .next()
            .is_some()
}
