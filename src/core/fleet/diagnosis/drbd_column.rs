//! Sums up the state of all DRBD disks of a domU in one word, its [`DrbdHealth`].
//!
//! That word is shown in the column DRBD of `status`, and as the label `drbd` of the metrics.

use crate::core::drbd::{Disk, Role};
use crate::core::fleet::model::{DiskOnHost, Domu, DomuOnHost, Location, is_resyncing};
use crate::core::replication::write_reach;
use crate::core::report::table_cell::{Color, TableCell};
use crate::msg;

/// The state of a domU's DRBD disks, ordered from best to worst. A domU is as healthy as its worst
/// disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DrbdHealth {
    /// No disk is on DRBD.
    NoDisks,
    Ok,
    /// All hosts are connected, but a disk is not UpToDate.
    Outdated,
    DualPrimary,
    Resync,
    /// A host is missing, and two others have every write.
    Degraded,
    ResyncStalled,
    NotConnected,
    /// The domU runs on a disk that is Secondary, which it can neither read nor write.
    Secondary,
    /// The disk of the host that is shown, or that of a peer, has failed.
    DiskFailed,
    /// A backing device has not appeared since its host's boot.
    DiskLate,
    /// The resource is not up on any host that has answered.
    Down,
    StandAlone,
    /// Primary on several hosts that are not connected, so each has data that the others lack.
    SplitBrain,
    /// DRBD holds back the domU's reads and writes.
    Suspended,
    NoQuorum,
    /// No disk was found, but this host could not read everything.
    Unknown,
}

impl<'a> Domu<'a> {
    /// Each disk once, with the host whose view of it is shown. That is the first host on which the
    /// disk is up, beginning with the one that has the domU. If it is up nowhere, it is the first
    /// host that has the disk.
    pub(crate) fn disks_to_display(&self) -> Vec<(&DomuOnHost<'a>, &DiskOnHost<'a>)> {
        let its_host = match &self.location {
            // No host has the domU, so the one with the remains of its migration comes first.
            Location::OnlyLeftoverDomain(host) => self.on(host),
            location => location.host().and_then(|host| self.on(host)),
        };
        let mut shown: Vec<(&DomuOnHost<'a>, &DiskOnHost<'a>)> = Vec::new();
        for on_host in its_host.into_iter().chain(&self.hosts) {
            for disk in &on_host.disks {
                match shown.iter_mut().find(|(_, it)| it.name() == disk.name()) {
                    Some(known) if !known.1.replica.is_up() && disk.replica.is_up() => {
                        *known = (on_host, disk)
                    }
                    Some(_) => {}
                    None => shown.push((on_host, disk)),
                }
            }
        }
        shown
    }

    /// The state of the domU's worst disk.
    pub(crate) fn drbd_health(&self) -> DrbdHealth {
        let shown = self.disks_to_display();
        let has_disks = !shown.is_empty();
        if !has_disks && self.here().has_read_errors() {
            return DrbdHealth::Unknown;
        }
        let mut worst = DrbdHealth::NoDisks;
        for (on_host, disk) in shown {
            worst = worst.max(health_of_disk(disk));
            if self.has_split_brain(disk) {
                worst = worst.max(DrbdHealth::SplitBrain);
            }
            // While a command migrates, recovers or starts the domU, the roles are still changing.
            if !self.is_busy() && on_host.runs_on_secondary(disk) {
                worst = worst.max(DrbdHealth::Secondary);
            }
        }
        if self.disks().any(|disk| disk.replica.has_late_disk) {
            worst = worst.max(DrbdHealth::DiskLate);
        }
        if has_disks && self.is_dual_primary_enabled() {
            worst = worst.max(DrbdHealth::DualPrimary);
        }
        if self.resync_problem().is_some() {
            worst = worst.max(DrbdHealth::ResyncStalled);
        }
        worst
    }

    /// Whether two hosts are Primary for this disk, and each has writes that the other lacks.
    fn has_split_brain(&self, disk: &DiskOnHost<'_>) -> bool {
        let mut primaries = Vec::new();
        for on_host in &self.hosts {
            if let Some(disk_there) = on_host.disk(disk.name())
                && disk_there.is_primary()
            {
                primaries.push((on_host.host, disk_there.links.clone()));
            }
        }
        write_reach::any_diverged(&primaries)
    }

    /// Whether a migration has enabled dual-primary mode on a host. A setting in drbd.conf does not
    /// count.
    fn is_dual_primary_enabled(&self) -> bool {
        self.hosts.iter().any(|on_host| match on_host.view {
            Some(view) => view.is_dual_primary_enabled(),
            None => on_host
                .state_entry
                .is_some_and(|entry| !entry.resources_to_restore.is_empty()),
        })
    }
}

impl DomuOnHost<'_> {
    /// Whether the domU runs here and writes to this disk, which is Secondary.
    pub fn runs_on_secondary(&self, disk: &DiskOnHost<'_>) -> bool {
        let is_written = self
            .view
            .iter()
            .flat_map(|view| &view.disks)
            .any(|attached| attached.writable && attached.resource.as_ref() == Some(disk.name()));
        is_written && self.running_domain().is_some() && disk.replica.role == Role::Secondary
    }
}

/// The state of one disk, as its host shows it. The first case that applies counts. Their order is
/// not quite that of [`DrbdHealth`]: "degraded" is an exception to "not connected", for example.
fn health_of_disk(disk: &DiskOnHost<'_>) -> DrbdHealth {
    let replica = disk.replica;
    // `is_diskless` means on purpose, by `disk none` in drbd.conf.
    let is_own_disk_fine = replica.is_up_to_date() || disk.is_diskless();
    // A `client` is a peer that has no disk on purpose.
    let peer_disks: Vec<&Disk> = replica
        .peers
        .iter()
        .flat_map(|peer| &peer.volumes)
        .filter(|volume| !volume.client)
        .map(|volume| &volume.disk)
        .collect();
    if disk.lacks_quorum() {
        DrbdHealth::NoQuorum
    } else if disk.suspension().is_some() {
        DrbdHealth::Suspended
    } else if replica.is_standalone() {
        DrbdHealth::StandAlone
    } else if !replica.is_up() {
        DrbdHealth::Down
    } else if disk.has_failed() || peer_disks.iter().any(|disk| disk.is_lost()) {
        DrbdHealth::DiskFailed
    } else if !replica.is_connected() && do_two_hosts_get_every_write(disk) {
        DrbdHealth::Degraded
    } else if !replica.is_connected() {
        DrbdHealth::NotConnected
    } else if is_resyncing(replica) {
        DrbdHealth::Resync
    } else if !disk.is_shared() && disk.is_primary() && replica.peer_is_primary() {
        DrbdHealth::DualPrimary
    } else if !is_own_disk_fine || peer_disks.iter().any(|disk| **disk != Disk::UpToDate) {
        DrbdHealth::Outdated
    } else {
        DrbdHealth::Ok
    }
}

/// Whether two hosts are up to date, and this host or a connected peer is Primary. Without such a
/// Primary, the domU may be writing on a host that is not connected.
fn do_two_hosts_get_every_write(disk: &DiskOnHost<'_>) -> bool {
    let has_writer = disk.is_primary() || disk.replica.peer_is_primary();
    // This host counts as the first of the two if its disk is UpToDate.
    let are_two_up_to_date = disk.second_up_to_date_link().is_some();
    has_writer && are_two_up_to_date
}

impl DrbdHealth {
    pub(crate) fn cell(&self) -> TableCell {
        self.label_and_cell().1
    }

    /// The label in the metrics. It stays the same if the table is worded differently one day.
    pub(crate) fn label(&self) -> &'static str {
        self.label_and_cell().0
    }

    fn label_and_cell(&self) -> (&'static str, TableCell) {
        match self {
            DrbdHealth::NoDisks => ("-", TableCell::plain("-")),
            DrbdHealth::Ok => ("ok", Color::Green.cell(msg!("ok"))),
            DrbdHealth::Outdated => ("outdated", Color::Yellow.cell(msg!("outdated"))),
            DrbdHealth::DualPrimary => ("dual-primary", Color::Yellow.cell(msg!("dual-primary"))),
            DrbdHealth::Resync => ("resync", Color::Yellow.cell(msg!("resync"))),
            DrbdHealth::Degraded => ("degraded", Color::Yellow.cell(msg!("degraded"))),
            DrbdHealth::ResyncStalled => {
                ("resync stalled", Color::Red.cell(msg!("resync stalled")))
            }
            DrbdHealth::Suspended => ("suspended", Color::Red.cell(msg!("suspended"))),
            DrbdHealth::NoQuorum => ("no quorum", Color::Red.cell(msg!("no quorum"))),
            DrbdHealth::NotConnected => ("not connected", Color::Red.cell(msg!("not connected"))),
            DrbdHealth::Secondary => ("Secondary", Color::Red.cell("Secondary")),
            DrbdHealth::DiskFailed => ("disk failed", Color::Red.cell(msg!("disk failed"))),
            DrbdHealth::DiskLate => ("disk failed", Color::Red.cell(msg!("disk late"))),
            DrbdHealth::Down => ("down", Color::Red.cell(msg!("down"))),
            DrbdHealth::StandAlone => ("StandAlone", Color::Red.cell("StandAlone")),
            DrbdHealth::SplitBrain => ("split brain", Color::Red.cell(msg!("split brain"))),
            DrbdHealth::Unknown => ("unknown", Color::Red.cell(msg!("unknown"))),
        }
    }
}
