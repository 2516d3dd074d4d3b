//! This Dom0: what it shows, what is done to it, and the files that it keeps.

pub(crate) mod act;
pub mod context;
pub(crate) mod disk_doubts;
pub(crate) mod local_disks;
pub(crate) mod observe;
pub(crate) mod outlived_disks;
pub(crate) mod peers;
pub(crate) mod placement;
pub(crate) mod start_facts;
pub(crate) mod store;
