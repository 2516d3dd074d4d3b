//! The list of domUs that each host sends to its standbys, so that a failover starts what that host
//! would have started.
//!
//! * [`list`]: what a list holds.
//! * [`describe`]: how a host derives its own list.
//! * [`accept`]: what a standby takes from a list.
//! * [`delivery`]: when a list has to be sent.
//! * [`selection`]: what a list means for a failover.
//!
//! A list never permits a start: it only chooses among the domUs that DRBD's proof lets start.
//! Nothing in it depends on a clock.

pub(crate) mod accept;
pub(crate) mod delivery;
pub(crate) mod describe;
pub mod list;
pub mod selection;
#[cfg(test)]
mod tests;
pub mod volumes;
