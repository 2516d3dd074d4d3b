//! Decisions and plain data. No I/O, no clock, no randomness, no log; imports nothing but itself.
//!
//! Decisions that have only one user lie beside it, in a folder `decide`.
//!
//! The terms of the source follow. Those that operators see too are in `docs/glossary.md`.
//!
//! # Hosts
//!
//! * **here**, **there**: this host and the other one, or their views. **us**: this host's
//!   name.
//! * **same host**: two names that resolve alike, such as `alpha` and `Alpha.example.org`
//!   (`HostResolver`).
//! * A host **answers** if it sends the reply that was asked for. It **responds** if anything comes
//!   back, even a refused login or an error (`PeerState`, `NoAnswerKind`).
//! * **unanswered**: asked, and without an answer for whatever reason (`Fleet::unanswered_hosts`);
//!   `AnswerStatus::Unanswered` also requires that no witness reaches it. **silent**: nothing came
//!   back at all (`NoAnswer::is_silence`). **may be dead**: silent or mistyped, and neither DRBD
//!   nor a witness shows that it is up (`Fleet::may_be_dead`).
//! * **probe**: an attempt to reach a host, only to learn whether it is up (`Peers::probe`).
//!   **witness**: another host that is asked whether it can reach that one (`Reachability`).
//! * **partner**: the other host of a migration. In `check`, a host of the domU's table entry, or
//!   its home if it is visiting. **third**: a host with a replica that takes no part in a
//!   migration.
//! * **shutting down**: `migrate --shutdown` has begun, and the host accepts no domU
//!   (`why_shutting_down`). **emptied**: `migrate ALL` has moved all domUs away, so a reboot may
//!   follow. **may go down**: either, so nobody counts on it for a disk or a quorum
//!   (`may_go_down`).
//!
//! # DomUs
//!
//! * **table entry**: a line of `migrate-tab.txt` (`TableEntry`). **state entry**: a line of the
//!   state file, `migrate-status.txt` (`StateEntry`).
//! * **own entry**: a table entry that does not name this host as a target (`is_own_entry`). One
//!   that does was copied from the home.
//! * To **forward** a visitor is to send it on to a third host. That leaves a **forwarding entry**:
//!   the state entry `Passed`. A table entry may serve only to forward, and so proves no home.
//! * **home**: `placement/home.rs` says whose domU it is. **namesake**: another guest of the same
//!   name, with another home and other disks (`Namesake`).
//! * **domains** of a domU: what `xl list` shows of it on one host. A migration gives them names
//!   such as `web--incoming`.
//! * **stop mark**: the record of the last `stop` or `start` (`StopMark`). **takeover**: the record
//!   that a host keeps a domU in place of its home (`Takeover`). **orphan**: a domU that is down
//!   after its host's death.
//!
//! # Disks
//!
//! * **disk**: a block device of a domU (`DiskView`), or, said of a host, its replica.
//!   **resource**: what DRBD mirrors; a domU's disk may be one, lie on one, or have none
//!   (`DiskKind`). **own resource**: one that is itself the domU's disk, unlike a shared resource,
//!   whose roles and options this program never changes.
//! * **exclusive**: no other domU may use the disk at the same time, so its roles tell where the
//!   domU is. Those of the other two kinds do not: **read-only**, which the domU only reads while
//!   it writes to another disk, and **shared**, on a shared resource (`DiskSharing`).
//! * **link**: the other end of a resource, as one host sees it (`DrbdLink`). It has several hosts
//!   for a section `on alpha beta`, of which one has the disk, and none if drbd.conf names no host
//!   (`floating`) or is not known.
//! * An **absent** host or link has a disk of the resource and is not connected (`absent_links`).
//!   That is DRBD's view: the host may well answer. An *absent disk* of a domU is one whose path is
//!   not there, and may yet appear on a shared resource (`is_absent_disk`).
//! * **generation**: DRBD's current UUID, which names a version of the data. **bitmap UUID**: the
//!   last generation that a disk had in common with a peer (`BitmapUuids`).
//! * A disk is **ahead** of an absent host if it has begun a generation without it. That does not
//!   make it the newest: in a split brain both sides are ahead (`is_ahead_of_absent_peers`).
//! * A generation is **left behind** when a replica goes on from it without another (`StaleGenerations`).
//!   **old data**: a disk has such a generation, although DRBD may call it UpToDate.
//! * **outlived disk**: a peer's disk that has failed while the guest ran on without it.
//!
//! # Migrations
//!
//! * **in flight**: begun, and its end is not recorded: `Leaving`, `Returning` or `Arriving`
//!   (`MigrationState::is_in_flight`). **unfinished**: in flight, or DRBD's options are still to be
//!   restored (`StateEntry::is_unfinished`).
//! * **end**: the source or the target. **settle**: inspect both ends and act, until the migration
//!   is finished or rolled back (`Session::settle`).
//! * **transport**: the command that `xl migrate -s` runs to carry the memory to the target.
//!
//! # Starts and failovers
//!
//! * **gate**: [`start::may_start`], which decides every start. **proof**: its reason to believe
//!   that no other host uses a resource (`Proof`).
//! * **claim**: make a resource Primary for a start: set the fencing that the proof calls for,
//!   promote, and check the peers again (`start::claim`).
//! * **forced** promotion: one that overrules DRBD's refusal to promote without the absent hosts.
//!   Only a declaration allows it (`Proof::allows_force`).
//! * **declared dead**: an operator has said so in a failover, and the **declaration** is saved
//!   (`DeadHost`). It **covers** the disks that it names, and on a shared resource only the domUs
//!   that it names. It **counts** for a covered disk only while that has the bitmap UUIDs of then
//!   (`DiskDeclaration::check_still_counts`). Any sign of life of the host ends it.
//! * **survivors**: the hosts with a disk of a resource that are still connected while another is
//!   absent.
//! * **round**, in `xen-drbd-auto`: one check of all domUs. Its results are kept in the **boot
//!   state** (`BootState`).
//!
//! # Messages
//!
//! Between hosts (`RequestKind`):
//!
//! * **view**: what one host shows of one domU (`DomuView`). Its kinds differ in what is
//!   read:
//!   * **full**: everything (`ViewPurpose::General`). What could not be read is named in
//!     `read_errors`, and never counts as permission.
//!   * for **sending**: without the free memory and the block devices. For an **arrival**: only
//!     what it takes to check the domains and replicas.
//!   * **minimal**: no disks, config or DRBD options, and only the replicas that the caller or the
//!     state entry names (`minimal_view`).
//!   * **short**: a peer's answer before a `reverse`. For a running visitor from the host that
//!     asks, it may leave out DRBD, config and memory (`RequestKind::ShortView`).
//! * An **empty field** can thus mean "not read". A field of type `IfRequested` tells
//!   `NotRequested` from known to be empty; a plain one, such as `free_memory` or
//!   `shared_replicas`, does not.
//! * **inquiry**: a request for what a view leaves out because it is seldom needed, such as the
//!   CPUID (`Inquiry`). **details**: the answer (`Details`).
//! * **inventory**: what one host shows of all its domUs, or of those asked for (`Inventory`).
//!   **survey**: the request for it. A `Fleet` is this host's inventory with the others' answers.
//!
//! To people:
//!
//! * **fault**: an error in a file, or, as `PeerFault`, the way in which a request has failed.
//!   **refusal**: nothing was changed. **failure**: something may have been changed.
//! * **note**: a message with advice (`Note`). **finding**: a note with a code, a subject and a
//!   severity (`Finding`). What a host stores is its **record**, and what the cluster stores
//!   about a host is an **attribute**.

pub mod action;
pub mod autostart;
pub mod batch;
pub mod cluster;
pub mod command_forwarding;
pub mod config;
pub mod domu_config;
pub mod drbd;
pub mod failover;
pub(crate) mod fencing;
pub mod fleet;
pub mod host_facts;
pub mod inventory;
pub(crate) mod lifecycle;
pub(crate) mod login;
pub mod memory_stream;
pub mod migration;
pub(crate) mod packing;
pub(crate) mod paths;
pub mod pause;
pub mod placement;
pub(crate) mod power;
#[cfg(test)]
pub(crate) mod property;
pub mod protocol;
pub(crate) mod replication;
pub mod report;
pub mod standby;
pub mod start;
pub mod storage;
pub mod stored;
pub mod view;
