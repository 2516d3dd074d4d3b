//! `create`, `disk add --for`, `edit`, `migrate --make-home` and `remove`: the commands for a whole
//! guest that need root's own login. [`crate::admin::guest::decide`] decides.
//!
//! They are made of disk jobs, of the writes of a move, and of `start` and `stop` on the domU's
//! host. So each start passes the gate.

pub(super) mod add_disk;
mod choose_hosts;
mod config;
pub(crate) mod create;
pub(crate) mod decide;
pub(crate) mod edit;
pub(crate) mod make_home;
mod new_disks;
pub(crate) mod remove;
mod tasks;
mod template;

use super::engine::failure::refused;
use super::engine::hosts::AdminHosts;
use crate::core::report::exit::CommandResult;
use crate::core::report::names::HostName;
use crate::msg;

/// A host with 0.9.0 knows none of the orders, and would drop a guest's part of a job.
pub(super) fn check_takes_part(hosts: &AdminHosts<'_>, host: &HostName) -> CommandResult<()> {
    if hosts
        .survey
        .find(host)
        .is_some_and(|it| !it.takes_guest_orders)
    {
        return Err(refused(msg!("{} needs a newer xen-drbd for this.", host)));
    }
    Ok(())
}
