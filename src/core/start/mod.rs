//! Decides whether a domU may be started.
//!
//! * [`decide`](decide()): the decision about one domU: fault, exists, migrated, ignored, claim or
//!   wait.
//! * [`claim`]: the steps of a start, and the checks between them.

pub mod claim;
pub mod decide;
pub(crate) mod elsewhere;
pub(crate) mod evidence;
pub mod hotplug;

pub use crate::core::start::decide::{Decision, DomuFacts, decide};
pub(crate) use crate::core::start::evidence::Evidence;
