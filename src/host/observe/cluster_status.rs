//! Asks Pacemaker for its status with `crm_mon`, which also shows whether it is running.

use crate::system::{Call, CallError, Output, System};
use std::time::Duration;

pub(crate) fn is_running(system: &dyn System) -> bool {
    crm_mon(system).is_ok_and(|output| output.is_success())
}

/// Runs `crm_mon`, which fails if Pacemaker is not running.
pub(crate) fn crm_mon(system: &dyn System) -> Result<Output, CallError> {
    system.run(&Call::new("crm_mon", ["--output-as=xml"]).with_time_limit(Duration::from_secs(20)))
}
