//! What Pacemaker shows of the hosts, and the cluster that `setup ALL --cluster` makes of them.
//!
//! That cluster *watches hosts*: it decides who is alive and switches the others off, and knows no
//! domU. A host that leaves it cleanly keeps running its domUs, so only a completed fence proves
//! anything there. A fence *stands* from its completion until its host shows life again. It is then
//! taken out of Pacemaker's history, so that it can never count twice.
//!
//! * [`status`] reads `crm_mon`, and [`attributes`] what the hosts have recorded about each other.
//! * [`config`] has corosync.conf and Pacemaker's configuration, and [`plan`] decides on them.
//! * [`lead`] says how long a fence waits, and [`failed_fence`] why the last one has failed.
//! * [`watchdog`] and [`qdevice`] are its optional parts, and [`installation`] says what a host lacks.
//! * [`daemons`] is what Corosync and sbd show.
//! * [`readiness`] is what a host has checked, and [`switch_check`] when it asks its switches.
//! * [`unattended`] has the rules for a failover without a person.

pub(crate) mod attributes;
pub(crate) mod config;
pub mod daemons;
pub mod failed_fence;
pub mod installation;
pub(crate) mod lead;
pub mod maintenance;
pub(crate) mod plan;
pub(crate) mod qdevice;
pub mod readiness;
pub mod status;
pub mod switch_check;
pub mod unattended;
pub(crate) mod watchdog;

use crate::core::report::names::{HostName, ResourceName};
use readiness::Readiness;
use serde::{Deserialize, Serialize};
use status::ClusterStatus;
use unattended::FenceRecord;

/// What a host on which the cluster is set up tells `status --fleet` and `check`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterReport {
    /// The hosts of its corosync.conf.
    pub members: Vec<HostName>,
    pub has_watchdog: bool,
    pub installation: installation::Installation,
    pub maintenance: Option<maintenance::ClusterMaintenance>,
    /// `None`: Pacemaker does not answer there.
    pub status: Option<ClusterStatus>,
    /// It has given no status in time, and may be running all the same.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unresponsive: bool,
    pub daemons: daemons::Daemons,
    /// The hosts for which its power-tab.txt has a switch.
    pub switched_hosts: Vec<HostName>,
    pub readiness: Readiness,
    /// See [`unattended::is_protected`].
    pub unprotected: Vec<ResourceName>,
    pub fences: Vec<FenceRecord>,
    /// Pacemaker's fencer on this host does not list all fence devices.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_fence_device: bool,
}

impl ClusterReport {
    pub(crate) fn corosync(&self) -> Option<&daemons::CorosyncView> {
        self.daemons.corosync.as_ref()
    }
}
