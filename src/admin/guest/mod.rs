//! The verbs for a whole guest that need root's own login: [`create`], [`edit`], [`remove`], `disk
//! add --for` ([`add_disk`]) and `migrate --make-home` ([`make_home`]).
//!
//! Each verb surveys the hosts, makes a plan with the rules in [`decide`], prints it, asks, and
//! then carries it out. If it is interrupted, the operator types it again, and it finds what is
//! left to do.
//!
//! The verbs are built from disk jobs ([`new_disks`]), from steps that write a guest's files
//! ([`tasks`]), and from an ordinary `start` or `stop` on the guest's host. So no guest is started
//! without the checks of `start`.
//!
//! [`super::engine::decide::guest`] defines the words for a guest's hosts, such as *keeper*.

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
