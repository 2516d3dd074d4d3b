//! Which hosts have answered, where each domU is, and where its home is.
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
//! | where it belongs | [`Domu::placement`] | `core/placement` |
//! | whom to ask for a domU that has left | [`Trail`] | `trail.rs` |
//! | whether a host is blank | [`Fleet::blank`] | `blank.rs` |
//! | whose entries are lost | [`Fleet::lost_entries_problem`] | `lost_entries.rs` |
//! | which disks a missing host was using | [`Fleet::unclaimed_disk_problems`] | `last_use.rs` |
//! | whether connected disks disagree | [`Domu::mismatches`] | `mismatches.rs` |
//! | which peers and disks this host misses | [`Fleet::gaps_here`] | `gaps.rs` |
//! | whether a resync stands still | [`stalled_resyncs`] | `resync.rs` |
//! | whether a host keeps its quorum without others | yes or no | `quorum.rs` |

mod blank;
mod domu;
mod gaps;
mod hosts;
mod last_use;
mod listing;
mod location;
mod lost_entries;
mod mismatches;
mod namesakes;
pub(crate) mod on_host;
pub(crate) mod quorum;
pub(crate) mod resync;
mod trail;
mod unseen_hosts;

pub use domu::Domu;
pub(crate) use hosts::{AnswerStatus, mark_mistyped_hosts};
pub use hosts::{Fleet, HostAnswer, NoAnswer, NoAnswerKind, ProbeResult, WitnessedGuests};
pub(crate) use location::Location;
pub use namesakes::Namesake;
pub(crate) use on_host::{Activity, DiskOnHost, DomuOnHost, is_useless_migration_domain};
pub(crate) use resync::{
    ResyncProgress, is_resyncing, resync_progress, stalled_resyncs, still_resyncs,
};
pub(crate) use trail::{Trail, TrailSources, third_primary};
