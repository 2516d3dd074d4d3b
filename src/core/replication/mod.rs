//! What follows from the replicas that several hosts show of one resource.
//!
//! * [`absent_host`]: whether a host that is absent may hold newer data, or run the guest.
//! * [`connect`]: whether two replicas may connect.
//! * [`forgotten_writes`]: which disk a reconnect would leave without some writes.
//! * [`unreplicated_writes`]: when a replica refuses to be overwritten.
//! * [`mismatch`] and [`verify`]: whether connected disks agree.
//! * [`missing_in_kernel`]: what the kernel lacks of drbd.conf.
//! * [`thirds`]: what changes while a third replica is away.
//! * [`shared`] and [`write_reach`]: a resource with two Primaries, and whether they have diverged.

pub(crate) mod absent_host;
pub(crate) mod connect;
pub(crate) mod forgotten_writes;
pub(crate) mod mismatch;
mod missing_in_kernel;
pub(crate) mod routine_verify;
pub(crate) mod shared;
pub(crate) mod thirds;
pub(crate) mod unreplicated_writes;
pub(crate) mod verify;
pub(crate) mod write_reach;
