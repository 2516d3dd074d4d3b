//! What a host tells `check` about `xendomains`, Xen's own service that saves and starts domUs.

use crate::core::advice::Advice;
use crate::core::inventory::Config;
use crate::core::names::DomuName;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The setting with the folder for memory images. If it is empty, nothing is saved or restored.
pub(crate) const SAVE: &str = "XENDOMAINS_SAVE";

/// The setting with the folder of the configs that are started at boot.
pub(crate) const AUTO: &str = "XENDOMAINS_AUTO";

pub(crate) const USUAL_AUTO_FOLDER: &str = "/etc/xen/auto";

/// What xendomains does on a host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct XendomainsSeen {
    /// The file that makes it save the domUs at shutdown.
    pub saving_set_in: Option<String>,
    /// The domUs that it starts at boot.
    pub starts: BTreeMap<DomuName, AutoFix>,
}

/// How to keep xendomains from starting a domU.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AutoFix {
    Command(String),
    /// The config is where it belongs, and the setting in this file is wrong.
    ClearSetting(String),
    /// It is not known whether this config is a link, or what links to it.
    ByHand(String),
}

impl XendomainsSeen {
    /// As far as the configs tell, for a release that does not send it.
    pub(crate) fn by_configs(configs: &[Config]) -> XendomainsSeen {
        let folder = format!("{USUAL_AUTO_FOLDER}/");
        let mut seen = XendomainsSeen::default();
        for config in configs {
            if let Some(path) = config.files().find(|it| it.starts_with(&folder)) {
                seen.starts
                    .insert(config.domu.clone(), AutoFix::ByHand(path.clone()));
            }
        }
        seen
    }
}

impl AutoFix {
    pub(crate) fn advice(&self) -> Advice {
        match self {
            AutoFix::Command(command) => Advice::Fix(command.clone()),
            AutoFix::ClearSetting(file) => clear_setting(AUTO, file),
            AutoFix::ByHand(path) => Advice::Do(msg!(
                "Keep its config in /etc/xen/drbd-auto/ instead of {}.",
                path
            )),
        }
    }
}

pub(crate) fn clear_setting(name: &str, file: &str) -> Advice {
    Advice::Do(msg!("Set {} in {}.", format!("{name}=\"\""), file))
}
