//! This Dom0: what it shows, what is done to it, and the files that it keeps.

pub mod act;
pub mod context;
pub mod observe;
pub mod store;
