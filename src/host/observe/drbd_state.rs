//! Reads what drbd.conf and the kernel say of all DRBD resources of this host. A failure is recorded
//! in [`DrbdState::read_errors`], so that the rest of the host can still be inspected.

use crate::core::drbd::links::{DrbdLink, links, resource_connected_to};
use crate::core::drbd::{ConfiguredVolume, DrbdVersion, Replica, ResourceConfig};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::view::ResourceView;
use crate::drbd::get_gi::ReadAhead;
use crate::drbd::{self, DrbdError, ParsedDrbdConf, ShowOutput};
use crate::host::observe::block_layers::sector_size;
use crate::host::store::arrival::CachedDrbdConf;
use crate::host::store::autostart_files::try_boot_state;
use crate::host::store::{growing_disks, owed_resyncs};
use crate::system::{CallError, Look, Output};
use std::cell::{LazyCell, OnceCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// A disk that has not appeared so long after the boot counts as failed. It is still attached if it
/// comes.
const LATE_DISK_LIMIT: Duration = Duration::from_mins(10);

/// DRBD on this host: drbd.conf, and the resources in the kernel.
#[derive(Debug, Clone, Default)]
pub(crate) struct DrbdState {
    /// `None` if the kernel module is not loaded, or its version could not be read.
    pub major_version: Option<DrbdVersion>,
    /// The parsed drbd.conf.
    pub conf: ParsedDrbdConf,
    /// The resources in the kernel.
    pub replicas: Vec<Replica>,
    /// What could not be read, and why.
    pub read_errors: Vec<String>,
    /// The way to the UUIDs. Only in a report on the whole host are they read ahead, and kept.
    pub metadata: Rc<ReadAhead>,
    /// The resources below which LVM has merged a snapshot. They are read when first needed.
    pub merged: Rc<OnceCell<BTreeSet<ResourceName>>>,
}

/// Reads drbd.conf and asks the kernel.
pub(crate) fn drbd_state(system: &dyn Look, host: &HostName) -> DrbdState {
    read_drbd_conf(system, host).with_current_replicas(system)
}

/// Reads drbd.conf and DRBD's version. `replicas` stays empty until [`DrbdState::with_current_replicas`].
pub(crate) fn read_drbd_conf(system: &dyn Look, host: &HostName) -> DrbdState {
    parse_drbd_conf(system, host, system.query(&drbd::argv::dump_xml()))
}

/// Like [`read_drbd_conf`], for a caller that has run [`drbd::argv::dump_xml`] itself. The version,
/// and which devices are in 8.4 compatibility mode, are still read from the kernel.
pub(crate) fn parse_drbd_conf(
    system: &dyn Look,
    host: &HostName,
    dump: Result<Output, CallError>,
) -> DrbdState {
    let mut state = DrbdState::default();
    match drbd::major_version(system) {
        Ok(version) => state.major_version = version,
        Err(why) => state.read_errors.push(format!("DRBD's version: {why}")),
    }
    match drbd::configuration(dump, host.as_str()) {
        Ok(conf) => state.conf = conf,
        Err(why) => state.read_errors.push(format!("drbd.conf: {why}")),
    }
    if state.major_version == Some(DrbdVersion::V9) {
        // The kernel has no auto-promote for a resource in 8.4 compatibility mode, whatever
        // drbd.conf says.
        let minors_in_84_mode = drbd::minors_in_84_mode(system);
        for resource in &mut state.conf.resources {
            let mut volumes = resource.volumes.iter();
            if volumes.any(|volume| minors_in_84_mode.contains(&volume.minor)) {
                resource.auto_promote = false;
            }
        }
    }
    state
}

/// The options that the kernel has for all resources.
pub(crate) fn options_in_force(system: &dyn Look) -> ShowOutput {
    drbd::parse_show_all(system.query(&drbd::argv::show_all()))
}

pub(super) fn uptime(system: &dyn Look) -> Option<Duration> {
    let text = system.read_text("/proc/uptime").ok()?;
    let seconds = text.split(['.', ' ']).next()?.parse().ok()?;
    Some(Duration::from_secs(seconds))
}

impl DrbdState {
    /// The state for a caller that does not need DRBD. It counts as unreadable, not as a host
    /// without resources.
    pub(super) fn unread() -> DrbdState {
        DrbdState {
            read_errors: vec!["drbd.conf was not read".to_string()],
            ..DrbdState::default()
        }
    }

    /// Takes drbd.conf as `migrate2` has saved it for an arriving domU, and asks the kernel.
    pub(crate) fn from_cached_conf(system: &dyn Look, cached: CachedDrbdConf) -> DrbdState {
        let mut state = DrbdState {
            major_version: Some(cached.major_version),
            ..DrbdState::default()
        };
        state.conf.resources = cached.resources;
        state.with_current_replicas(system)
    }

    /// Fills in `replicas` from the kernel. A failure goes into `read_errors`.
    pub(crate) fn with_current_replicas(mut self, system: &dyn Look) -> DrbdState {
        self.metadata = Rc::default();
        self.merged = Rc::default();
        match self.replicas_in_kernel(system) {
            Ok(mut replicas) => {
                let mut missing = self.find_missing_addresses(system, &mut replicas);
                for configured in &mut self.conf.resources {
                    configured.missing_address = missing.remove(&configured.resource);
                }
                self.replicas = replicas;
            }
            Err(why) => {
                self.replicas.clear();
                self.read_errors.push(format!("DRBD's roles: {why}"));
            }
        }
        let boot_state = LazyCell::new(|| try_boot_state(system).unwrap_or_default());
        for replica in &mut self.replicas {
            replica.has_late_disk = replica.volumes.iter().any(|it| it.disk.is_lost())
                && boot_state.late_disks.contains(&replica.resource)
                && uptime(system).is_none_or(|it| it < LATE_DISK_LIMIT);
        }
        self
    }

    /// Asks the kernel again. drbd.conf is not read again.
    pub(crate) fn query_replicas(&self, system: &dyn Look) -> Result<Vec<Replica>, DrbdError> {
        let mut replicas = self.replicas_in_kernel(system)?;
        if self.major_version == Some(DrbdVersion::V84)
            && replicas.iter().any(Replica::is_standalone)
        {
            self.find_missing_addresses(system, &mut replicas);
        }
        Ok(replicas)
    }

    fn replicas_in_kernel(&self, system: &dyn Look) -> Result<Vec<Replica>, DrbdError> {
        let Some(version) = self.major_version else {
            return Ok(vec![]);
        };
        let mut replicas = drbd::replicas(system, version, &self.conf.resources)?;
        if version == DrbdVersion::V9 {
            owed_resyncs::apply(system, &mut replicas);
        }
        Ok(replicas)
    }

    /// A resource with the options in force; `None` if drbd.conf does not have it. Its `options`
    /// are `None` if it is down, or if they cannot be read. That is not recorded in `read_errors`.
    pub(crate) fn replica_with_options(
        &self,
        system: &dyn Look,
        name: &ResourceName,
    ) -> Option<ResourceView> {
        let mut resource = self.resource_without_options(name)?;
        self.add_options(system, &mut resource, None);
        Some(resource)
    }

    /// Adds what `resource_without_options` leaves out. `all_options` has the options of all
    /// resources, if they were read together.
    pub(crate) fn add_options(
        &self,
        system: &dyn Look,
        resource: &mut ResourceView,
        all_options: Option<&ShowOutput>,
    ) {
        let name = &resource.replica.resource;
        resource.is_growing = growing_disks::is_growing(system, name);
        let sizes = resource.configured.volumes.iter().flat_map(|volume| {
            // DRBD 9 gives the device the largest size of all its replicas.
            let device = format!("/dev/drbd{}", volume.minor);
            sector_size(system, &device).max(sector_size(system, &volume.disk))
        });
        resource.sector_size = sizes.max();
        // Only a resource that is up has options in force.
        if resource.replica.is_up()
            && let Some(version) = self.major_version
            && let Some(running) =
                drbd::running_options(system, version, &resource.configured, all_options)
        {
            resource.options = Some(running.options);
            resource.connections = running.connections;
            resource.policies = running.policies;
        }
    }

    /// A resource as it was read, without the options in force. No program is run for it.
    pub(crate) fn resource_without_options(&self, name: &ResourceName) -> Option<ResourceView> {
        let in_kernel = self.kernel_replica(name).cloned();
        Some(ResourceView {
            configured: self.configured_resource(name)?.clone(),
            replica: in_kernel.unwrap_or_else(|| Replica::unknown(name)),
            options: None,
            connections: BTreeMap::new(),
            policies: Vec::new(),
            owed_verify: None,
            is_growing: false,
            sector_size: None,
        })
    }

    /// The read errors, if they may be the reason why drbd.conf shows no resource. Then the
    /// resource behind a disk is unknown.
    pub(crate) fn conf_read_error(&self) -> Option<String> {
        let may_be_unread = self.conf.resources.is_empty() && !self.read_errors.is_empty();
        may_be_unread.then(|| self.read_errors.join("; "))
    }

    /// Fails with all that could not be read.
    pub(crate) fn check_was_read(&self) -> Result<(), Message> {
        if self.read_errors.is_empty() {
            return Ok(());
        }
        Err(Message::plain(self.read_errors.join("; ")))
    }

    /// The names of the other hosts that have disks in drbd.conf. A tiebreaker is left out,
    /// because it need not be a Dom0.
    pub(crate) fn peer_names(&self) -> impl Iterator<Item = &String> {
        let peers = self.conf.resources.iter().flat_map(|it| &it.peers);
        peers.filter(|it| !it.diskless).flat_map(|it| &it.hosts)
    }

    /// A resource in drbd.conf.
    pub(crate) fn configured_resource(&self, name: &ResourceName) -> Option<&ResourceConfig> {
        self.conf.resources.iter().find(|c| &c.resource == name)
    }

    pub(crate) fn is_in_conf(&self, host: &HostName) -> bool {
        let resources = &self.conf.resources;
        resources.iter().any(|resource| resource.has_host(host))
    }

    /// A resource in the kernel.
    pub(crate) fn kernel_replica(&self, name: &ResourceName) -> Option<&Replica> {
        self.replicas.iter().find(|r| r.resource == *name)
    }

    /// The volumes that drbd.conf has for a resource.
    pub(super) fn configured_volumes(&self, name: &ResourceName) -> &[ConfiguredVolume] {
        self.configured_resource(name).map_or(&[], |it| &it.volumes)
    }

    /// The links of a resource that is in the kernel.
    pub(crate) fn links_of(&self, name: &ResourceName) -> Vec<DrbdLink<'_>> {
        let replica = self.kernel_replica(name);
        replica.map_or(Vec::new(), |it| links(it, self.configured_resource(name)))
    }

    /// The hosts that have a disk of the resource and are connected.
    pub(crate) fn connected_hosts(&self, name: &ResourceName) -> Vec<HostName> {
        let links = self.links_of(name);
        let hosts = links.iter().filter_map(DrbdLink::connected_host_with_disk);
        hosts.cloned().collect()
    }

    /// A resource that is connected to `host`, which proves that `host` is up.
    pub(crate) fn resource_connected_to(&self, host: &HostName) -> Option<&ResourceName> {
        resource_connected_to(&self.replicas, &self.conf.resources, host)
    }

    /// Only these versions show all options in one call, and have a `get-gi` that is understood.
    pub(super) fn is_84_or_9(&self) -> bool {
        matches!(self.major_version, Some(DrbdVersion::V84 | DrbdVersion::V9))
    }

    /// Marks the diskless peers that break no tie. Only the kernel shows that, so this runs a
    /// program if a resource with a quorum has such a peer.
    pub(super) fn with_tiebreakers(mut self, system: &dyn Look) -> DrbdState {
        let shown = LazyCell::new(|| options_in_force(system));
        for resource in self.conf.resources.iter_mut().filter(|it| it.quorum) {
            for peer in resource.peers.iter_mut().filter(|peer| peer.diskless) {
                let names = shown.peers_that_break_no_tie(resource.resource.as_str());
                // What could not be read must not count for the quorum.
                peer.breaks_no_tie = !shown.has(resource.resource.as_str())
                    || peer.hosts.iter().any(|host| names.contains(&host.as_str()));
            }
        }
        self
    }
}
