//! Has any host do a piece of work, over root's login.
//!
//! The host on which a command was typed drives it. The others only answer.
//!
//! 1. [`command`] takes the lock, and [`hosts`] finds the hosts.
//! 2. Each host tells of its disks and guests. Together that is the survey ([`decide::survey`]), from
//!    which the verb makes its plan.
//! 3. The verb sends [`order`]s, which [`serve`] carries out on each host, on this one too. A
//!    [`decide::job`] is work that is saved on the hosts first, so that it outlasts an interruption.
//! 4. After each step the survey is refreshed, and the next step is decided from it.

pub(crate) mod command;
pub(crate) mod decide;
pub(crate) mod failure;
pub(crate) mod free_space;
pub(crate) mod guest_orders;
pub(crate) mod hosts;
pub(crate) mod order;
pub(crate) mod progress;
pub(crate) mod serve;
