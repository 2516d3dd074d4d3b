//! Whether a member has what `setup ALL --cluster` would install today, and whether that works.

use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::HostName;
use crate::msg;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Installation {
    /// An older release has written it, or it was edited.
    pub is_outdated: bool,
    /// sbd is enabled or runs, although the cluster has no watchdog.
    pub has_stray_sbd: bool,
    pub lacks_watchdog_device: bool,
    /// The watchdog that was set up, and the other one that sbd's device is now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changed_watchdog: Option<(String, String)>,
    /// The cluster has a watchdog, and softdog is loaded.
    pub has_softdog: bool,
    pub qdevice: Option<QdeviceReport>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QdeviceReport {
    pub host: HostName,
    /// The host has its vote.
    pub is_connected: bool,
    /// corosync-qdevice does not run on the host.
    #[serde(default)]
    pub is_stopped: bool,
}

impl Installation {
    /// `setup` is the advice to run the set-up again.
    pub(crate) fn problems(&self, setup: &Advice) -> Vec<Note> {
        let mended_by_setup = |what| Note::new(what, [setup.clone()]);
        let mut notes = Vec::new();
        if self.has_stray_sbd {
            notes.push(mended_by_setup(msg!(
                "sbd is enabled without --watchdog, and can reset this host when another one leaves"
            )));
        }
        if self.lacks_watchdog_device {
            notes.push(mended_by_setup(msg!(
                "there is no watchdog device, so Pacemaker cannot start"
            )));
        }
        if let Some((recorded, present)) = &self.changed_watchdog {
            let what = msg!(
                "sbd has the watchdog {} instead of {}, and that one may not reset the host",
                present,
                recorded
            );
            let advice = msg!(
                "Blacklist the driver of {} in /etc/modprobe.d/, leave SBD_WATCHDOG_DEV at /dev/watchdog, and reboot the host.",
                present
            );
            notes.push(Note::new(what, [Advice::Do(advice)]));
        }
        if self.has_softdog {
            let what =
                msg!("softdog is loaded; it hangs with Dom0's kernel, while the domUs go on");
            notes.push(Note::new(what, [OwnCommand::ProposeCluster.as_see()]));
        }
        if self.is_outdated {
            notes.push(mended_by_setup(msg!(
                "the cluster's configuration is outdated"
            )));
        }
        notes
    }
}
