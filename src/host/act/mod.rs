//! Single changes to this host, each of which checks that it has worked.

pub(crate) mod actions;
pub(crate) mod add_lines;
pub(crate) mod cap;
pub(crate) mod cluster_attributes;
pub(crate) mod connections;
pub(crate) mod hotplug_tasks;
pub(crate) mod login_scope;
pub(crate) mod outdate;
pub(crate) mod routine_verify;
pub(crate) mod services;
pub(crate) mod shutdown;
pub(crate) mod stalls;
