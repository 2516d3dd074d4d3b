//! sbd and its watchdog device: what a host has, and what it should have.

use crate::core::config::plain_text::{byte_lines, searchable};
use crate::core::config::settings::shell_value;
use serde::{Deserialize, Serialize};

pub(crate) const SBD_SETTINGS: &str = "/etc/default/sbd";

/// Loads the watchdog's driver at boot. Without a device, sbd and Pacemaker do not start.
pub(crate) const MODULES_FILE: &str = "/etc/modules-load.d/xen-drbd.conf";

/// With this driver, Xen itself resets the machine.
pub(crate) const XEN_DRIVER: &str = "xen_wdt";

/// How long sbd may not feed the watchdog.
pub(crate) const WATCHDOG_SECONDS: u32 = 20;

/// The same in a pair with a qdevice. A stall of eight seconds leaves the watchdog unfed for nine.
pub(crate) const SHORT_WATCHDOG_SECONDS: u32 = 12;

const TIMEOUT_SETTING: &str = "SBD_WATCHDOG_TIMEOUT";

/// How long a host that has booted keeps out of Pacemaker. If it joined before its fence had ended,
/// it would be reset again. That takes the time to notice, a silent switch, and the watchdog's wait.
pub(crate) const START_DELAY_SECONDS: u32 = 90;

/// The device that sbd opens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WatchdogDevice {
    pub path: String,
    pub exists: bool,
    /// Its kernel module, if sysfs tells.
    pub driver: Option<String>,
}

impl WatchdogDevice {
    /// The text of [`MODULES_FILE`]. Its first line also records which watchdog was set up.
    /// `identity` is what the driver calls itself, and is empty if sysfs does not tell.
    pub(crate) fn modules_file(&self, identity: &str) -> String {
        match &self.driver {
            Some(driver) => format!("# {driver}\n{driver}\n"),
            None if identity.is_empty() => format!("{XEN_DRIVER}\n"),
            None => format!("# {identity}\n{XEN_DRIVER}\n"),
        }
    }

    /// The watchdog that was set up, and this one, if they differ. Linux numbers watchdogs in the
    /// order in which their drivers are loaded, so that can happen at any boot.
    pub(crate) fn change(&self, identity: &str, modules_file: &str) -> Option<(String, String)> {
        let recorded = modules_file.lines().next()?.trim_start_matches("# ");
        // Releases up to 0.7 named Xen's driver for any whose module they did not know.
        if modules_file.starts_with(XEN_DRIVER) && self.driver.is_none() {
            return None;
        }
        let present = self.driver.as_deref().unwrap_or(identity);
        let has_changed = self.exists && !present.is_empty() && present != recorded;
        has_changed.then(|| (recorded.to_string(), present.to_string()))
    }
}

/// The text of [`SBD_SETTINGS`].
pub(crate) struct SbdSettings(pub String);

impl SbdSettings {
    pub(crate) fn has_disk(&self) -> bool {
        shell_value(&self.0, "SBD_DEVICE").is_some_and(|devices| devices.contains('/'))
    }

    pub(crate) fn device(&self) -> &str {
        let named = shell_value(&self.0, "SBD_WATCHDOG_DEV").filter(|path| !path.is_empty());
        named.unwrap_or("/dev/watchdog")
    }

    pub(crate) fn watchdog_seconds(&self) -> Option<u32> {
        shell_value(&self.0, TIMEOUT_SETTING)?.parse().ok()
    }

    pub(crate) fn has_our_values(&self, watchdog_seconds: u32) -> bool {
        our_values(watchdog_seconds, START_DELAY_SECONDS)
            .iter()
            .all(|(name, value)| shell_value(&self.0, name) == Some(value.as_str()))
    }
}

/// The bytes of [`SBD_SETTINGS`] with our values at the end, in place of any lines that set them.
pub(crate) fn with_our_values(file: &[u8], watchdog_seconds: u32, start_delay: u32) -> Vec<u8> {
    let values = our_values(watchdog_seconds, start_delay);
    let mut text = Vec::new();
    for bytes in byte_lines(file) {
        let line = searchable(bytes);
        if values
            .iter()
            .all(|(name, _)| shell_value(&line, name).is_none())
        {
            text.extend(bytes);
            text.push(b'\n');
        }
    }
    for (name, value) in values {
        text.extend(format!("{name}={value}\n").bytes());
    }
    text
}

fn our_values(watchdog_seconds: u32, start_delay: u32) -> [(&'static str, String); 3] {
    [
        // Otherwise sbd does not notice the loss of the quorum.
        ("SBD_PACEMAKER", "yes".to_string()),
        (TIMEOUT_SETTING, watchdog_seconds.to_string()),
        ("SBD_DELAY_START", start_delay.to_string()),
    ]
}

#[test]
fn the_other_settings_of_sbd_keep_their_encoding() {
    let edited = with_our_values(b"# caf\xe9\nSBD_PACEMAKER=no\nA=voil\xc3\xa0\n", 5, 0);
    assert!(edited.starts_with(b"# caf\xe9\nA=voil\xc3\xa0\nSBD_PACEMAKER=yes\n"));
}
