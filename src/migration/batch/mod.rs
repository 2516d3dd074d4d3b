//! `migrate` and `reverse` for several domUs: inspect all hosts, plan all migrations, then print
//! the plan, refuse it or run it ([`command`]).
//!
//! Each migration is a process of its own, which runs the `xen-migrate migrate DOMU` or
//! `xen-migrate reverse DOMU` that a person could type.
//!
//! A run goes through these modules:
//!
//! 1. `request` and `selection` turn the command line into a list of domUs.
//! 2. `candidates` finds the hosts that each may migrate to, with `outgoing` for `migrate` and
//!    `returning` for `reverse`. The plan itself is made in `core::batch`.
//! 3. `workers` runs the plan, `progress` follows it, and `report` prints the plan and the summary.
//!
//! `retry` repeats a run for `--wait`, or the migration of a single domU, and `evacuation` repeats
//! it for `--shutdown`. `recover_first` recovers interrupted migrations before a run. After
//! `migrate ALL`, `remaining` and `going_down` find what still keeps this host from going down.
//!
//! [`super::command`] decides whether a command line is a batch. [`super::rebalance`], which
//! migrates every domU to its home, uses `forecast` for its dry run.

mod candidates;
mod command;
mod deadline;
mod evacuation;
pub(crate) mod forecast;
mod going_down;
mod lock;
pub(crate) mod outgoing;
mod print_once;
mod progress;
pub(crate) mod recover_first;
pub(crate) mod remaining;
pub(crate) mod report;
mod request;
mod result;
mod retry;
pub(crate) mod returning;
mod run;
mod selection;
mod setbacks;
mod targets;
mod workers;

pub(crate) use request::BatchRequest;
pub(crate) use retry::run_with_retries;
