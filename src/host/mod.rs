//! This Dom0: what it shows, what is done to it, and the files that it keeps.
//!
//! * `observe` reads its domains, DRBD and configs, `act` changes it, and `store` keeps its files
//!   and locks.
//! * `remember` saves what `observe` has seen.
//! * `placement` saves where a domU belongs, and `peers` asks the other hosts.
//! * `context` is what every command is given: the system, the console and the common options.
//! * `start_facts` collects what the gate needs to know before a start. `disk_doubts`,
//!   `stale_generations`, `local_disks` and `old_copies` look at the disks of a domU that is to be
//!   started.

pub(crate) mod act;
pub mod context;
pub(crate) mod cut_links;
pub(crate) mod demotion;
pub(crate) mod disk_doubts;
pub(crate) mod local_disks;
pub(crate) mod merged_volumes;
pub(crate) mod observe;
pub(crate) mod old_copies;
pub(crate) mod peers;
pub(crate) mod placement;
pub(crate) mod programs;
pub(crate) mod remember;
pub(crate) mod resolver;
pub(crate) mod snapshots;
pub(crate) mod stale_generations;
pub(crate) mod start_facts;
pub(crate) mod store;
pub mod write_hold;
