//! Where each domU is, where its home is, and what is wrong with it. Every command that shows a
//! domU, or chooses a host for one, reads this model.
//!
//! A [`Fleet`] is the inventory of this host and the answers of those that were asked. `status`
//! without `--fleet` asks none, and is otherwise the same.
//!
//! | question | answer | file |
//! | --- | --- | --- |
//! | which hosts have answered | [`AnswerStatus`] | `hosts.rs` |
//! | what one host has of a domU | [`DomuOnHost`] | `on_host/` |
//! | what all hosts have of it | [`Domu`] | `domu.rs` |
//! | which domUs there are | [`Fleet::domus`] | `listing/` |
//! | whether another guest has its name | [`Domu::namesakes`] | `namesakes.rs` |
//! | where it is | [`Location`] | `location.rs` |
//! | which hosts may have it, unseen | [`Domu::possible_unseen_hosts`] | `unseen_hosts.rs` |
//! | where it belongs | [`Domu::placement`] | `../placement` |
//! | the columns STATE and DRBD | [`DomuState`], [`DrbdHealth`] | `state_column.rs`, `drbd_column.rs` |
//! | what is wrong | [`Problem`] | `diagnosis/`, `disk_diagnosis/`, `disk_in_use.rs`; its words and advice: `problem_note.rs` |
//! | whether a host is blank | [`Fleet::blank`] | `blank.rs` |
//! | whose entries are lost, or were moved | [`Fleet::lost_entries_problem`], [`Problem`] | `lost_entries.rs`, `rehoming.rs` |
//! | whether connected disks disagree | [`Domu::mismatches`] | `mismatches.rs` |
//! | whether a standby's own disk has failed | [`failed_disk_problem`] | `failed_disk.rs` |
//! | which peers and disks this host misses | [`Fleet::gaps_here`] | `gaps.rs` |
//! | whether a bridge has lost its uplink | [`Problem::NoUplink`] | `uplinks.rs` |
//! | whether a resync stands still | [`stalled_resyncs`] | `resync.rs` |
//! | whether DRBD has left a resync stuck | [`Standstill`] | `stuck_resync.rs` |
//! | how to start it if it is down | [`DomuOnHost::how_to_start`] | `how_to_start.rs` |
//! | which problems have one cause | [`Cause`] | `causes.rs` |
//! | whether it is down | [`Verdict`] | `verdict.rs` |
//! | which disks a missing host was using | [`Fleet::unclaimed_disk_problems`] | `last_use.rs` |
//! | how urgent it is, and how it is treated | [`Problem::traits`] | `problem.rs`, `severity.rs` |
//! | which problem gets the command | [`Domu::problems_in_order`] | `order.rs` |
//! | with which host `recover` works | [`Domu::recovery_peer`] | `recovery.rs` |
//! | which standby was disconnected | [`Domu::disconnected_standby`] | `standby.rs` |
//! | whom to ask for a domU that has left | [`Trail`] | `trail.rs` |
//! | who needs this host to stay up | [`Dependent`] | `dependents.rs` |
//! | whether a host keeps its quorum without others | yes or no | `quorum.rs` |
//! | what a dead host leaves behind | [`Orphans`] | `orphans/` |
//! | how much memory a host can spare | [`HostRoom`] | `room.rs` |
//! | what would stay down if a host died now | [`Rehearsal`] | `rehearsal/`, `failover_risk.rs` |
//!
//! The inventories are a few seconds apart, so a domU that migrates meanwhile may be seen on both
//! hosts or on neither. The model alone never permits to start one.

mod after_fence;
mod blank;
mod causes;
mod cluster;
mod cluster_daemons;
mod dependents;
mod diagnosis;
mod disk_diagnosis;
mod disk_in_use;
mod domu;
mod drbd_column;
mod failed_disk;
mod failover_risk;
mod gaps;
mod hosts;
mod how_to_recover;
mod how_to_start;
mod last_use;
mod listing;
mod location;
mod lost_entries;
mod mismatches;
mod namesakes;
mod on_host;
mod order;
mod orphans;
mod power_off;
mod problem;
mod problem_note;
mod quorum;
mod readiness;
mod recovery;
mod rehearsal;
mod rehoming;
mod resync;
mod room;
mod severity;
mod standby;
mod state_column;
mod stuck_resync;
mod trail;
mod unseen_hosts;
mod uplinks;
mod verdict;
mod votes;

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

pub(crate) use causes::{Cause, CausedProblem, join_by_cause};
pub(crate) use dependents::{Certainty, Dependency, DependencyFacts, Dependent};
pub(crate) use diagnosis::running_twice_warning;
pub use domu::Domu;
pub(crate) use drbd_column::DrbdHealth;
pub(crate) use failed_disk::failed_disk_problem;
pub(crate) use failover_risk::FailoverObstacle;
pub(crate) use hosts::{AnswerStatus, mark_mistyped_hosts};
pub use hosts::{Fleet, HostAnswer, NoAnswer, NoAnswerKind, ProbeResult};
pub(crate) use location::Location;
pub use namesakes::Namesake;
pub(crate) use on_host::{Activity, DiskOnHost, DomuOnHost, is_useless_migration_domain};
pub use orphans::Orphan;
pub(crate) use orphans::{AskedFor, Consent, Orphans, PlanLimits, RoomPlan};
pub use problem::Problem;
pub(crate) use problem::{DomuProblem, InCheck, Trait};
pub(crate) use problem_note::how_to_bring_up;
pub(crate) use recovery::EntryCorrection;
pub(crate) use rehearsal::Rehearsal;
pub(crate) use resync::{
    ResyncProgress, is_resyncing, resync_progress, stalled_resyncs, still_resyncs,
};
pub(crate) use room::{HostRoom, MemoryUse, PlannedGuest};
pub(crate) use state_column::DomuState;
pub(crate) use stuck_resync::{Remedy, Standstill, may_have_standstill, standstills};
pub(crate) use trail::{Trail, TrailSources, third_primary};
pub(crate) use verdict::Verdict;
pub use verdict::WitnessedGuests;
pub(crate) use votes::Resets;
