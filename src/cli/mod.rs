//! The command lines: plain data, read by clap.

pub mod block_drbd;
pub mod common;
pub mod drbd_handler;
pub mod lifecycle;
pub mod migrate;
pub mod resource_agent;
pub mod send_stream;
pub mod status;
pub mod xen_drbd_auto;
pub mod xen_migrate;
