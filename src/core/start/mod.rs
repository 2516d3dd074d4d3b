//! Decides whether a domU may be started on this host, whoever asks for it.
//!
//! * [`may_start`]: the one decision. Only it makes the [`Permit`] that a start needs.
//! * [`claim`]: the steps of a start, and the checks between them.
//! * [`shared`]: what takes the place of a claim on a shared resource.
//! * [`hotplug`]: tells a start from the other reasons for which Xen attaches a disk.

mod absent;
mod cause;
pub mod claim;
mod decision;
mod doubts;
mod elsewhere;
pub(crate) mod forecast;
mod gate;
pub mod hotplug;
mod idle_peer;
pub(crate) mod local_disks;
mod replicas;
pub(crate) mod restart;
pub mod shared;
mod visit;

pub use cause::StartCause;
pub use decision::{Decision, NoStartReason};
pub use doubts::DiskDoubt;
pub use gate::{PeerAnswers, Permit, StartFacts, decide, may_start};
