//! Whether a member has what `setup ALL --cluster` would install today, and whether that works.

use crate::core::advice::{Advice, Note};
use crate::core::command::OwnCommand;
use crate::core::names::HostName;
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
    /// The cluster has a watchdog, and softdog is loaded.
    pub has_softdog: bool,
    pub qdevice: Option<QdeviceReport>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QdeviceReport {
    pub host: HostName,
    pub is_connected: bool,
}

impl Installation {
    pub(crate) fn problems(&self) -> Vec<Note> {
        let mended_by_setup = |what| Note::new(what, [OwnCommand::SetupCluster.as_fix()]);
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
        if let Some(qdevice) = self.qdevice.as_ref().filter(|it| !it.is_connected) {
            let what = msg!(
                "no connection to the qdevice {}: this host resets itself if the other one dies or reboots",
                qdevice.host
            );
            let see = Advice::See("journalctl -u corosync-qdevice".to_string());
            let replace = Advice::Do(msg!(
                "If it is gone for good, repeat the set-up with another --qdevice."
            ));
            notes.push(Note::new(what, [see, replace]));
        }
        notes
    }
}
