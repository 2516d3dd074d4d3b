//! The command lines of all applets, as plain data that clap fills in. The doc comments of the clap
//! types are the help texts.

pub mod block_drbd;
pub(crate) mod common;
pub mod disk;
pub(crate) mod drbd_handler;
pub(crate) mod drbd_helper;
pub(crate) mod guests;
pub(crate) mod hosts;
pub(crate) mod lifecycle;
pub(crate) mod migrate;
pub mod power;
pub(crate) mod resource_agent;
pub mod send_stream;
pub mod snapshot;
pub(crate) mod status;
pub(crate) mod verb_groups;
pub mod xen_drbd_auto;
pub mod xen_migrate;
