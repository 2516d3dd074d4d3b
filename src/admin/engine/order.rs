//! What a host can be told to do, and what it answers.
//!
//! [`super::hosts`] sends an [`AdminOrder`], [`super::serve`] carries it out, and an
//! [`AdminAnswer`] comes back. Both travel as JSON, and a host of the release before must still
//! understand them. So a name that changes here keeps its old spelling in JSON.

use super::decide::file_change::FileChange;
use super::decide::job::{DiskJob, DiskStep, ImageFormat};
use super::decide::survey::HostDisks;
use crate::admin::engine::decide::snapshots::{DiskToWrite, NewVolume};
use crate::core::config::plain_text::FileText;
use crate::core::domu_config::DomuConfig;
use crate::core::host_facts::cpu::Cpuid;
use crate::core::host_facts::network::Bridges;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, ResourceName};
use crate::core::report::size::Size;
use crate::core::report::stored_note::StoredMessage;
use crate::core::stored::guest_snapshot::{GuestSnapshot, HeldReplica};
use crate::msg;
use crate::peer::root_program::RootStep;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum AdminOrder {
    /// Tell this host's part of the survey. Xen is slow to ask, so the configs of the domUs are
    /// read only `with_domus`, and all else that the host has of them only `with_records`.
    Inspect {
        with_domus: bool,
        #[serde(default)]
        with_records: bool,
    },
    ExamineImage(String),
    /// The same for an image whose format the operator has named.
    ExamineImageAs(String, ImageFormat),
    /// Check that this host has the address, and reaches the others from it.
    Probe {
        own: IpAddr,
        others: Vec<SocketAddr>,
    },
    /// Have LVM and `drbdadm` judge these steps, and change nothing.
    Rehearse(Box<DiskJob>, Vec<DiskStep>),
    /// Tell what hardware these domUs have here, for a [`Trial`] on another host.
    ReadHardware(Configs),
    /// Tell what these domUs would lack here.
    Try(Trial),
    /// Save these jobs, so that they outlast an interruption.
    Save(Vec<DiskJob>),
    /// End these jobs unfinished.
    Forget(Vec<DiskJob>),
    /// End this job, and remember that for the hosts that miss it.
    Cancel(Box<DiskJob>),
    /// Do these steps, unless another command has taken over the saved job.
    Steps(Box<DiskJob>, Vec<DiskStep>),
    /// Do steps whose job is not saved, as those of `cancel` and `remove`, or the changes to a
    /// guest's files.
    TakeOut(Box<DiskJob>, Vec<DiskStep>),
    /// Send the lists of domUs to the standbys, from which a new standby gets the configs.
    SendLists,
    /// Reconnect the resource if its resync is stuck.
    EndStuckResync(Box<DiskJob>),
    /// End this job, whose work is done.
    Finish {
        job: Box<DiskJob>,
        has_old_host_left: bool,
    },
    Snapshot(SnapshotOrder),
    Guest(GuestOrder),
}

impl AdminOrder {
    /// Whether it does no harm to give it again after its answer was lost.
    pub(super) fn can_be_repeated(&self) -> bool {
        match self {
            AdminOrder::Inspect { .. } | AdminOrder::SendLists => true,
            AdminOrder::Steps(_, steps) => steps.iter().all(|it| it.fill().is_some()),
            _ => false,
        }
    }
}

impl RootStep for AdminOrder {
    const ARGUMENTS: &str = "disk --step";
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum AdminAnswer {
    Done,
    Host(Box<HostDisks>),
    Image {
        size: Size,
        resolved_path: String,
        #[serde(default)]
        version: Option<String>,
        #[serde(default, skip_serializing_if = "ImageFormat::is_raw")]
        format: ImageFormat,
        /// Only a device has one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        sector_size: Option<u32>,
    },
    Config(Box<TriedConfig>),
    Hardware(Hardware),
    /// How far a step of a rollback has come, and how many bytes it has written.
    WrittenBack {
        reached: u64,
        written: u64,
    },
    Obstacles(Vec<(DomuName, StoredMessage)>),
    Failed(StoredMessage),
}

impl AdminAnswer {
    pub(crate) fn unexpected() -> Message {
        msg!("its answer does not fit the question")
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum GuestOrder {
    /// Tell what this config means, and what a start from it would lack here.
    TryConfig(DomuName, FileText),
    ReplaceConfig(DomuName, FileChange),
    /// Make the image for cloud-init at [`super::serve::guest::seed_path`], from the user data and
    /// the id of the instance.
    MakeSeed(DomuName, FileText, u32),
    DeleteSeed(DomuName),
    /// Erase what the host remembers of a removed domU. While one of its hosts is dead, its stop
    /// mark stays.
    Forget {
        domu: DomuName,
        has_dead_hosts: bool,
    },
}

/// A config as the toolstack reads it, and what a start from it would lack on that host.
#[derive(Serialize, Deserialize)]
pub(crate) struct TriedConfig {
    pub config: DomuConfig,
    pub obstacles: Vec<StoredMessage>,
}

/// The steps of a snapshot, and then those of a rollback. Each `u32` without a name is the id of a
/// snapshot.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum SnapshotOrder {
    Save(GuestSnapshot),
    /// Hold the writes to these replicas until `Release`, but for no more than `seconds`.
    Hold {
        id: u32,
        replicas: Vec<HeldReplica>,
        seconds: u64,
    },
    Create(u32, Vec<NewVolume>),
    Release(u32),
    /// Remember that these are deleted, for the hosts that miss it.
    #[serde(rename = "note-deleted")]
    RecordDeleted(Vec<u32>),
    Delete(Vec<u32>),

    /// Give up the role that an interrupted rollback has left.
    Demote(Vec<ResourceName>),
    /// Promote the disks, and mark them as half-written.
    BeginRollback(GuestSnapshot, Vec<DiskToWrite>),
    /// Copy the blocks that differ from `offset` on, for a limited time.
    WriteBack {
        id: u32,
        disk: DiskToWrite,
        offset: u64,
    },
    /// Replace the marks by the first blocks, and demote the disks.
    EndRollback(GuestSnapshot, Vec<DiskToWrite>),
}

/// What the host that runs the domUs offers them.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Hardware {
    /// The CPUID that a running domU has booted with, and whether it is `pv`, `pvh` or `hvm`.
    pub cpus: BTreeMap<DomuName, (Cpuid, String)>,
    pub bridges: Bridges,
    /// The models of the PCI devices in their configs.
    pub pci_models: BTreeSet<String>,
}

/// The bytes of each domU's config, in hex.
pub(crate) type Configs = BTreeMap<DomuName, String>;

/// The domUs that a host is to become the standby of. They are tried together, because the death of
/// their present host would bring them all at once.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Trial {
    pub configs: Configs,
    /// The domUs whose standby it is already. They need their memory too.
    pub earlier: Configs,
    /// What the domUs have on their present host.
    pub present: Hardware,
}
