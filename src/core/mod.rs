//! Decisions and plain data. No I/O, no clock, no randomness, no log; imports nothing but itself.
//!
//! Terms (see also `docs/glossary.md`):
//!
//! * **Dom0**: a Xen host. **domU**: a guest. **home**: the Dom0 whose table lists the domU.
//!   **peer**: another Dom0.
//! * **away**: migrated from its home to a peer. **visiting**: on a peer of its home.
//! * **resource**, **role**, **connection state**, **disk state**: as in DRBD. **replica**: a
//!   resource as one host has it.
//! * **claim**: set `allow-two-primaries=no` and `fencing=resource-only` at run time, so that DRBD
//!   refuses to promote while a peer is Primary or unreachable; promote; check the peers again.
//! * **table**: `migrate-tab.txt`. **state file**: `migrate-status.txt`.
//! * **fault**: an error in a file. **refusal**: nothing was changed. **failure**: something may
//!   have been changed.
//! * **snapshot**: what one host shows of one domU. **inventory**: what it shows of all of them.
//!   **here**, **there**: this host and the other one, or their snapshots. **us**: the name of
//!   this host.
//! * **gate**: [`start::may_start`], which decides every start.
//! * **round** has two meanings. In `xen-drbd-auto` it is one check of all domUs, whose results are
//!   the **boot state**. In a live migration it is one pass over the guest's memory.
//! * **mark**: the record of the last `stop` or `start`. **takeover**: the record that a host keeps
//!   a domU in place of its dead home. **list**: what a host tells its standbys about its domUs.
//! * **declaration**: an operator's statement that a host is dead. **witness**: another host that
//!   is asked whether it can reach that one. **third**: a host with a replica that takes no part in
//!   a migration.
//! * **orphan**: a domU that is down after its host's death.
//! * **domains** of a domU: what `xl list` shows of it on one host. A migration gives them names
//!   such as `web--incoming`. In messages, a **copy** is always a config that a peer has sent.
//! * **settle** a migration: inspect both hosts and act, until it is finished or rolled back.
//! * **transport**: the command that `xl migrate -s` runs to carry the memory to the target.

pub mod absence;
pub mod action;
pub(crate) mod advice;
pub mod asked;
pub mod autostart;
pub mod batch;
pub mod capacity;
pub(crate) mod command;
pub(crate) mod contact;
pub(crate) mod cpu;
pub mod damage;
pub mod dead_host;
pub(crate) mod diagnostic;
pub mod domu_config;
pub mod drbd;
pub(crate) mod event;
pub mod exit;
pub mod failover;
pub(crate) mod fencing;
pub(crate) mod file_error;
pub mod fleet;
pub(crate) mod health;
pub(crate) mod history;
pub mod inventory;
pub(crate) mod lifecycle;
pub mod lock_holder;
pub(crate) mod login;
pub mod message;
pub(crate) mod migrate_options;
pub mod migrate_tab;
pub mod migration;
pub mod names;
pub(crate) mod needs;
pub mod network;
pub mod pause;
pub mod placement;
pub mod plain_text;
#[cfg(test)]
pub(crate) mod property;
pub mod protocol;
pub(crate) mod rename;
pub mod right_host;
pub(crate) mod settings;
pub(crate) mod similar;
pub mod snapshot;
pub mod standby;
pub mod start;
pub mod status_file;
pub mod storage;
pub mod stored_note;
pub(crate) mod table_cell;
pub mod wire;
pub mod xen;
pub mod xendomains;
