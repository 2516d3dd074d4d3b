//! What is wrong with a domU, a host or the cluster, and what the operator should do about it.
//!
//! | question | answer | file |
//! | --- | --- | --- |
//! | whether a domU is down | [`Verdict`] | `verdict.rs` |
//! | what is wrong with it | [`Problem`] | `of_domu/`, `of_disk/`, `disk_in_use.rs` |
//! | the words and the advice for that | a note | `problem_note/` |
//! | how urgent it is, and how it is treated | [`Problem::traits`] | `problem.rs`, `severity.rs` |
//! | which problem gets the command | the first | `order.rs` |
//! | which problems have one cause | [`Cause`] | `causes.rs` |
//! | the columns STATE and DRBD | [`DomuState`], [`DrbdHealth`] | `state_column.rs`, `drbd_column.rs` |
//! | how to start it, or to recover it | advice | `how_to_start.rs`, `how_to_recover.rs` |
//! | with which host `recover` works | [`EntryCorrection`] | `recovery.rs` |
//! | whether its entry was moved | a problem | `rehoming.rs` |
//! | whether its replicas may differ | a problem | `mismatches.rs` |
//! | whether DRBD has left a resync stuck | [`Standstill`] | `stuck_resync.rs` |
//! | whether a standby has failed, or was disconnected | a problem | `failed_disk.rs`, `standby.rs` |
//! | whether a bridge has lost its uplink | [`Problem::NoUplink`] | `uplinks.rs` |
//! | what a blank host lacks | a note | `blank.rs` |
//! | who needs this host to stay up | [`Dependent`] | `dependents/` |
//! | whether a host may be switched off | yes, or why not | `power_off.rs` |
//! | whether the cluster would fail a host over | findings | `cluster/` |

mod blank;
mod causes;
mod cluster;
mod dependents;
mod disk_in_use;
mod drbd_column;
mod failed_disk;
mod how_to_recover;
mod how_to_start;
mod mismatches;
mod of_disk;
mod of_domu;
mod order;
mod power_off;
mod problem;
mod problem_note;
mod recovery;
mod rehoming;
mod severity;
mod standby;
mod state_column;
pub(crate) mod stuck_resync;
mod uplinks;
mod verdict;

pub(crate) use causes::{Cause, CausedProblem, join_by_cause};
pub(crate) use cluster::votes::Resets;
pub(crate) use dependents::{Certainty, Dependency, DependencyFacts, Dependent};
pub(crate) use drbd_column::DrbdHealth;
pub(crate) use failed_disk::failed_disk_problem;
pub(crate) use of_domu::running_twice_warning;
pub use problem::Problem;
pub(crate) use problem::{DomuProblem, InCheck, Trait};
pub(crate) use problem_note::how_to_bring_up;
pub(crate) use recovery::EntryCorrection;
pub(crate) use state_column::DomuState;
pub(crate) use stuck_resync::{Remedy, Standstill, may_have_standstill, standstills};
pub(crate) use verdict::Verdict;
