//! What a host reports of its resources.

use super::change::{is_busy, why_uneditable};
use crate::core::config::plain_text::FileText;
use crate::core::drbd::completion::ReplicaOptions;
use crate::core::drbd::conf_text::head_of_our_resource;
use crate::core::drbd::own_options::HANDLERS;
use crate::core::drbd::{Connection, DrbdVersion, Replica, ResourceConfig};
use crate::core::inventory::{UnfinishedDisk, domu_of};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::drbd::dump_xml::layout::parse_layout;
use crate::drbd::dump_xml::options::parse_options;
use crate::drbd::kernel_options::KernelOptions;
use crate::host::act::services::read;
use crate::host::observe::conflicts::{self, ExternallyManagedDomus};
use crate::host::observe::inspect::{DrbdState, host_state};
use crate::host::store::disk_jobs;
use crate::peer::root_program::handler_program;
use crate::system::System;
use crate::{msg, xen};
use std::collections::{BTreeMap, BTreeSet};

/// What the guests of this host do with the resources.
#[derive(Default)]
struct Uses {
    writers: BTreeMap<ResourceName, BTreeSet<DomuName>>,
    shared: BTreeSet<ResourceName>,
    /// Why there may be further ones.
    gap: Option<Message>,
}

/// `dump` is the text from which `drbd` was read.
pub(in crate::setup) fn read_all(
    system: &dyn System,
    us: &HostName,
    drbd: &DrbdState,
    dump: &str,
) -> Result<Vec<ReplicaOptions>, Message> {
    let version = match drbd.major_version {
        Some(version @ (DrbdVersion::V84 | DrbdVersion::V9)) => version,
        None if !drbd.conf.resources.is_empty() => {
            let load = Message::command("modprobe drbd");
            return Err(msg!("the version of DRBD is not known; load it: {}", load));
        }
        // DRBD 8.3 neither names the file of a resource, nor changes an option while connected.
        _ => return Ok(Vec::new()),
    };
    let defined = with_files(system, drbd, dump)?;
    if defined.is_empty() {
        return Ok(Vec::new());
    }
    let mut options = parse_options(dump).map_err(Message::plain)?;
    let in_kernel = KernelOptions::read(system, version)?;
    let mut uses = uses(system);
    let jobs: Vec<UnfinishedDisk> = disk_jobs::read_all(system);
    let managed = ExternallyManagedDomus::read(system);
    let has_other_manager = conflicts::has_other_manager(system)
        || conflicts::starts_at_boot(system, &["drbd-reactor", "heartbeat"]) == Some(true);
    let drbd = drbd.clone().with_current_replicas(system);
    let mut all = Vec::new();
    for (configured, path, text) in defined {
        let name = &configured.resource;
        let guests = uses.writers.remove(name).unwrap_or_default();
        let hosts = configured.hosts().filter_map(|it| it.parse().ok());
        let is_named = |hosts: &[String]| {
            !hosts.is_empty() && hosts.iter().all(|it| it.parse::<HostName>().is_ok())
        };
        let replica = drbd.replicas.iter().find(|it| it.resource == *name);
        let mut devices = configured.volumes.iter().map(|it| &it.device);
        all.push(ReplicaOptions {
            resource: name.clone(),
            version,
            hosts: hosts.chain([us.clone()]).collect(),
            has_unnamed_host: !configured.peers.iter().all(|it| is_named(&it.hosts)),
            options: options.remove(name.as_str()).unwrap_or_default(),
            in_kernel: in_kernel.of(name),
            program: handler_program(),
            names_a_handler: text.option_of(name, HANDLERS[0]).is_some(),
            is_from_disk_add: devices.any(|it| text.contains(&head_of_our_resource(name, it))),
            is_foreign: uses.shared.contains(name) || drbd.conf.managed_by_linstor.contains(name),
            may_be_promoted_by_others: has_other_manager
                || drbd.conf.promoted_at_boot.contains(name)
                || guests.iter().any(|it| managed.refusal(it).is_some()),
            is_busy: is_busy(system, &guests) || jobs.iter().any(|job| job.resource == *name),
            why_uneditable: why_uneditable(system, &path, &text),
            guests,
            why_guests_unknown: uses.gap.clone(),
            may_be_connecting: drbd.check_was_read().is_err()
                || replica.is_some_and(is_trying_to_connect),
            path,
        });
    }
    Ok(all)
}

/// The resources of this host, each with the path and the text of the file that `drbdadm` names.
fn with_files<'a>(
    system: &dyn System,
    drbd: &'a DrbdState,
    dump: &str,
) -> Result<Vec<(&'a ResourceConfig, String, FileText)>, Message> {
    let mut found = Vec::new();
    if drbd.conf.resources.is_empty() {
        return Ok(found);
    }
    for layout in parse_layout(dump).map_err(Message::plain)?.resources {
        if let Some(configured) = drbd.configured_resource(&layout.name)
            && layout.file.starts_with('/')
            && let Some(bytes) = read(system, &layout.file)?
        {
            found.push((configured, layout.file, FileText::of_bytes(&bytes)));
        }
    }
    Ok(found)
}

fn is_trying_to_connect(replica: &Replica) -> bool {
    let mut peers = replica.peers.iter();
    peers.any(|it| {
        !matches!(
            it.connection,
            Connection::Connected | Connection::StandAlone
        )
    })
}

fn uses(system: &dyn System) -> Uses {
    let mut uses = Uses::default();
    let here = match host_state(system, None) {
        Ok(here) => here,
        // A tiebreaker need not have Xen.
        Err(_) if xen::is_absent(system) => return uses,
        Err(why) => {
            uses.gap = Some(why.message_after_changes());
            return uses;
        }
    };
    uses.gap = here
        .unreadable_configs(system, &|_| false)
        .into_iter()
        .next();
    for config in here.all_configs(system) {
        uses.shared.extend(config.shared_resources.clone());
        for resource in &config.resources {
            if !config.read_only.contains(resource) {
                uses.add_writer(resource, config.domu.clone());
            }
        }
    }
    for (domain, disks) in here.domains_with_disks(system) {
        for disk in disks.iter().filter(|it| it.writable) {
            if let (Some(resource), Some(domu)) = (&disk.resource, domu_of(&domain.name)) {
                uses.add_writer(resource, domu);
            }
        }
    }
    uses
}

impl Uses {
    fn add_writer(&mut self, resource: &ResourceName, domu: DomuName) {
        let writers = self.writers.entry(resource.clone());
        writers.or_default().insert(domu);
    }
}
