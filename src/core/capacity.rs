//! What a host has for the domUs that it may have to start, beside their DRBD resources.

use crate::core::message::Message;
use crate::core::names::DomuName;
use crate::core::standby::volumes::SharedVolume;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The part of an inventory by which the death of another host is rehearsed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StartCapacity {
    /// The memory that the host can give domUs, in MiB.
    pub free_memory: Option<u64>,
    /// The setting `ACCEPT_LOW_MEMORY`.
    pub accepts_low_memory: bool,
    /// All network interfaces.
    pub interfaces: Vec<String>,
    pub configs: BTreeMap<DomuName, BootOutlook>,
}

/// What a start of one domU would take, by the config that the host would boot.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BootOutlook {
    /// The memory in MiB, with what Xen needs for the domain. `None`: the config does not say.
    pub memory: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub bridges: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<SharedVolume>,
    /// Why the start would fail, such as a missing kernel.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<Message>,
    /// Why `failover ALL` would refuse it: it writes to a disk that the host lacks the data of.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_disk: Option<Message>,
    /// The domU's entry here has `--ignore disks`: the operator vouches for its disks outside DRBD.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ignores_disks: bool,
    /// Whether qemu is in one of its usual places. `None`: the domU does not need it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub has_qemu: Option<bool>,
    /// The domU is meant to stay on its host: it has no disk that two hosts can use in turn.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_left_out: bool,
}
