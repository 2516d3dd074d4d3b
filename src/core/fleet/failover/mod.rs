//! The plan of a failover: which survivor starts which domU. `crate::failover` carries it out, and
//! the gate of each start has the last word.
//!
//! | question | answer | file |
//! | --- | --- | --- |
//! | what a dead host leaves behind | [`Orphans`] | `orphans/` |
//! | how much memory a host can spare | [`HostRoom`] | `room.rs` |
//! | what would stay down if a host died now | [`Rehearsal`] | `rehearsal/` |
//! | why it would | [`FailoverObstacle`] | `risk.rs` |

mod orphans;
mod rehearsal;
pub(crate) mod risk;
mod room;

pub(crate) use orphans::Orphan;
pub(crate) use orphans::{AskedFor, Consent, Orphans, PlanLimits, RoomPlan};
pub(crate) use rehearsal::Rehearsal;
pub(crate) use risk::FailoverObstacle;
pub(crate) use room::{HostRoom, MemoryUse, PlannedGuest};
