//! What a host needs to start a domU, apart from its DRBD resources: memory, bridges and a config
//! that boots. It is used to predict whether a failover would succeed.

use crate::core::host_facts::needs::ConsolePort;
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::report::stored_note::StoredNote;
use crate::core::storage::volumes::SharedVolume;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The part of an inventory that tells which domUs a host could start if another host died.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StartCapacity {
    /// The memory that the host can give domUs, in MiB.
    pub free_memory: Option<u64>,
    /// All memory of the machine, in MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total_memory: Option<u64>,
    /// This and the next are only in an answer about all domUs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub xen_version: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drbd_version: Option<String>,
    /// The setting `ACCEPT_LOW_MEMORY`.
    pub accepts_low_memory: bool,
    /// All network interfaces.
    pub interfaces: Vec<String>,
    /// What each domU needs for which the host has a config.
    pub configs: BTreeMap<DomuName, DomuStartNeeds>,
}

/// What one domU needs in order to start, according to the config that the host would boot.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DomuStartNeeds {
    /// The memory in MiB, with what Xen needs for the domain. `None`: the config does not say.
    pub memory: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub bridges: Vec<String>,
    /// Its writable disks that lie on a shared resource.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<SharedVolume>,
    /// Why the start would fail, such as a missing kernel.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<Message>,
    /// Why `start` would be refused. It is only for a domU of the boot folder, which may be down
    /// without having a view.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start_refusal: Option<StoredNote>,
    /// Why `failover ALL` would refuse the domU: it writes to a disk whose data this host lacks.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "local_disk")]
    pub local_disk_refusal: Option<Message>,
    /// The domU's entry here has `--ignore disks`: the operator vouches for its disks outside DRBD.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ignores_disks: bool,
    /// Whether qemu is in one of its usual places. `None`: the domU does not need it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub has_qemu: Option<bool>,
    /// Likewise for the UEFI firmware.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub has_uefi_firmware: Option<bool>,
    /// The vendor and model of each PCI device in the config, by its address.
    pub pci_models: BTreeMap<String, String>,
    /// The bridge and the MAC address of each network card that has a fixed one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cards: Vec<(String, String)>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub console_ports: Vec<ConsolePort>,
    /// The domU is meant to stay on its host: it has no disk that two hosts can use in turn.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[serde(rename = "is_left_out")]
    pub stays_on_its_host: bool,
}
