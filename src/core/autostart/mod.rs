//! Decides which domUs may be started at boot.
//!
//! * [`decide`](decide()): the decision about one domU: fault, exists, migrated, ignored, claim or
//!   wait.
//! * [`claim`]: the steps of a start, and the checks between them.
//! * [`history`]: the decisions since boot.

pub mod claim;
pub mod decide;
pub mod elsewhere;
pub mod evidence;
pub mod history;
pub mod hotplug;
pub mod pause;

pub use crate::core::autostart::decide::{Decision, DomuFacts, decide};
pub use crate::core::autostart::evidence::Evidence;
