//! What the hosts show together. Every command that shows a domU, or chooses a host for one, reads this.
//!
//! | part | question |
//! | --- | --- |
//! | [`model`] | What is so: which hosts have answered, and where is each domU? |
//! | [`failover`] | Which survivor starts which domU, after a host's death or if it died now? |
//! | [`diagnosis`] | What is wrong, and what should the operator do? |
//!
//! Each part uses only those above it, although all three add methods to [`model::Fleet`] and
//! [`model::Domu`].
//!
//! The inventories are a few seconds apart, so a domU that migrates meanwhile may be seen on both
//! hosts or on neither. Nothing in this folder permits to start one.

pub mod diagnosis;
pub(crate) mod failover;
pub mod model;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
