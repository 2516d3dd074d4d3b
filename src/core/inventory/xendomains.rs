//! What a host tells `check` about `xendomains`, Xen's own service that saves and starts domUs.
//!
//! Three things are reported, each with its correction: xendomains saves the domUs at shutdown, it
//! starts some at boot, or it does not shut them down with the host. It knows nothing of DRBD, so
//! it would start or restore a domU that another host is running.

use crate::core::report::advice::Advice;
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The setting with the folder for memory images. If it is empty, nothing is saved or restored.
pub(crate) const SAVE_SETTING: &str = "XENDOMAINS_SAVE";

/// The setting with the folder of the configs that are started at boot.
pub(crate) const AUTO_SETTING: &str = "XENDOMAINS_AUTO";

/// The setting with the options of a last `xl shutdown`. If it is empty, that is left out.
pub(crate) const SHUTDOWN_ALL_SETTING: &str = "XENDOMAINS_SHUTDOWN_ALL";

/// The folder of the administrator's scripts that OpenRC runs at boot and at shutdown.
pub(crate) const OPENRC_LOCAL: &str = "/etc/local.d";

/// The usual value of [`AUTO_SETTING`].
pub(crate) const USUAL_AUTO_FOLDER: &str = "/etc/xen/auto";

/// What xendomains does on a host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct XendomainsView {
    /// The path of the settings file that makes it save the domUs at shutdown. `None`: it does not.
    pub saving_set_in: Option<String>,
    /// The domUs that it starts at boot, each with the way to prevent that.
    pub starts: BTreeMap<DomuName, AutoFolderFix>,
    /// Why it does not shut the domUs down with the host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_shutdown: Option<NoShutdownReason>,
}

/// Why the domUs lose their power when their host shuts down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NoShutdownReason {
    /// The service is off. The text is the shell command that enables it.
    Disabled(String),
    /// Its settings leave our domUs out. The text is the path of their file.
    Settings(String),
    /// The script of Alpine and Gentoo stops only the domUs that it starts.
    OpenRc,
}

impl NoShutdownReason {
    /// What is wrong, and how to correct it.
    pub(crate) fn describe(&self) -> (Message, Advice) {
        let left_out = msg!("xendomains does not shut the domUs down with the host");
        match self {
            NoShutdownReason::Disabled(command) => (
                msg!("xendomains is off, so nothing shuts the domUs down with the host"),
                Advice::Fix(command.clone()),
            ),
            NoShutdownReason::Settings(file) => {
                // Only `-F` reaches a guest without PV drivers, such as a plain Windows.
                let setting = format!("{SHUTDOWN_ALL_SETTING}=\"-a -w -F\"");
                (left_out, Advice::Do(msg!("Set {} in {}.", setting, file)))
            }
            NoShutdownReason::OpenRc => {
                let advice = msg!(
                    "Run {} from an executable file {}.",
                    "xl shutdown --all --wait -F",
                    format!("{OPENRC_LOCAL}/xen.stop")
                );
                (left_out, Advice::Do(advice))
            }
        }
    }
}

/// How to keep xendomains from starting a domU.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AutoFolderFix {
    /// A shell command that takes the config out of the folder of xendomains.
    Command(String),
    /// The path of a settings file. The config is where it belongs, and [`AUTO_SETTING`] is wrong.
    ClearSetting(String),
    /// The path of the config. The operator has to look: it may be a link, or have links to it.
    ByHand(String),
}

impl AutoFolderFix {
    pub(crate) fn advice(&self) -> Advice {
        match self {
            AutoFolderFix::Command(command) => Advice::Fix(command.clone()),
            AutoFolderFix::ClearSetting(file) => clear_setting(AUTO_SETTING, file),
            AutoFolderFix::ByHand(path) => Advice::Do(msg!(
                "Keep its config in /etc/xen/drbd-auto/ instead of {}.",
                path
            )),
        }
    }
}

/// The advice to set `name` to the empty string in `file`.
pub(crate) fn clear_setting(name: &str, file: &str) -> Advice {
    Advice::Do(msg!("Set {} in {}.", format!("{name}=\"\""), file))
}
