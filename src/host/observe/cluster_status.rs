//! Asks Pacemaker for its status.

use crate::system::{Call, CallError, Output, System};
use std::time::Duration;

pub(crate) fn is_running(system: &dyn System) -> bool {
    crm_mon(system).is_ok_and(|output| output.ok())
}

/// Runs `crm_mon`, which fails if Pacemaker is not running.
pub(crate) fn crm_mon(system: &dyn System) -> Result<Output, CallError> {
    system.run(&Call::new("crm_mon", ["--output-as=xml"]).within(Duration::from_secs(20)))
}
