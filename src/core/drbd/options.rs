//! The options in force, compared with those of drbd.conf.

use crate::core::snapshot::ReplicaSeen;

impl ReplicaSeen {
    /// The options in force differ from drbd.conf, or could not be read.
    pub fn is_changed(&self) -> bool {
        self.options.as_ref() != Some(&self.configured.options)
    }

    /// Dual-primary mode is enabled, and not by drbd.conf.
    pub fn is_open(&self) -> bool {
        let is_enabled = self.options.as_ref().is_some_and(|o| o.two_primaries);
        is_enabled && !self.configured.options.two_primaries
    }
}
