//! The list of domUs that each host sends to its standbys, so that a failover starts what that host
//! would have started. [`crate::core::stored::domu_list`] says what a list holds.
//!
//! * [`describe`]: how a host derives its own list.
//! * [`accept`]: what a standby takes from a list.
//! * [`delivery`]: when a list has to be sent.
//! * [`selection`]: what a list means for a failover.
//!
//! A list never permits a start. The gate decides from the state of DRBD which domUs may start, and
//! the list only chooses among those. Nothing in a list depends on a clock.

pub(crate) mod accept;
pub(crate) mod delivery;
pub(crate) mod describe;
pub mod selection;
#[cfg(test)]
mod tests;
