//! What each host does for `setup ALL --cluster` and `--no-cluster`.

use super::{qdevice, watchdog};
use crate::core::cluster::config::{
    COROSYNC_CONF, ClusterConfig, FENCE_AGENT, HOSTS_AGENT, RESOURCE_IDS,
};
use crate::core::cluster::plan::MemberFacts;
use crate::core::cluster::qdevice::Guest;
use crate::core::cluster::status::NodeState;
use crate::core::cluster::watchdog::START_DELAY_SECONDS;
use crate::core::drbd::{DrbdVersion, Fencing};
use crate::core::paths::folder_of;
use crate::core::protocol::hex;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::report::stored_note::StoredNote;
use crate::host::act::services::{delete, make_folder, read, run, write};
use crate::host::observe::carrier::carrier_problems;
use crate::host::observe::cluster_daemons::{self, QdeviceDaemon};
use crate::host::observe::inspect::drbd_state;
use crate::host::observe::{cib, cluster_installation, cluster_status};
use crate::host::store::{cluster_maintenance, power_tab};
use crate::pacemaker::maintenance;
use crate::peer::addresses;
use crate::setup::steps::StepReport;
use crate::system::System;
use crate::xen;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

const AUTHKEY: &str = "/etc/corosync/authkey";
const CONF_BEFORE: &str = "/etc/corosync/corosync.conf.before-xen-drbd";
const CIB_FOLDER: &str = "/var/lib/pacemaker/cib";

/// The steps, in their order. Each can be repeated.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ClusterStep {
    /// Report the facts, with the routes to these hosts.
    Inspect(Vec<HostName>),
    /// Report only the facts about the cluster itself.
    InspectMembership,
    ListGuests,
    ProbeQdevice(IpAddr),
    PrepareWatchdog,
    /// Trust the qdevice's authority, and report what it has to sign.
    RequestCertificate {
        authority: String,
        cluster_name: String,
    },
    ImportCertificate(BTreeMap<HostName, Vec<u8>>),
    /// Leave the cluster cleanly. All hosts do that before any stops Corosync, because a host that
    /// loses its quorum while Pacemaker runs is reset by its watchdog.
    StopPacemaker,
    /// Stop Corosync, and give it these files.
    Install {
        corosync_conf: String,
        key: Vec<u8>,
    },
    Start,
    Remove,
    BeginMaintenance {
        time: Duration,
        reason: String,
    },
    EndMaintenance,
}

pub(in crate::setup) fn perform(
    system: &dyn System,
    us: &HostName,
    step: &ClusterStep,
    report: &mut StepReport,
) -> Result<(), Message> {
    match step {
        ClusterStep::Inspect(hosts) => {
            let table = power_tab::read(system).map_err(|note| {
                report.cause = Some(StoredNote::of(&note));
                note.what
            })?;
            report.cluster = Some(MemberFacts {
                switched_hosts: table.hosts(),
                ..inspect(system, us, hosts)?
            });
        }
        ClusterStep::InspectMembership => report.cluster = Some(membership(system)?),
        ClusterStep::ProbeQdevice(address) => qdevice::probe(system, *address)?,
        ClusterStep::ListGuests => report.guests = guests(system)?,
        ClusterStep::PrepareWatchdog => watchdog::prepare_device(system)?,
        ClusterStep::RequestCertificate {
            authority,
            cluster_name,
        } => {
            report.certificate_request =
                qdevice::request_certificate(system, authority, cluster_name)?;
        }
        ClusterStep::ImportCertificate(certificates) => {
            let own = certificates.get(us).map_or(&[][..], Vec::as_slice);
            qdevice::import_certificate(system, own)?;
        }
        ClusterStep::StopPacemaker => stop_pacemaker(system)?,
        ClusterStep::Install { corosync_conf, key } => install(system, corosync_conf, key)?,
        ClusterStep::Start => start(system)?,
        ClusterStep::Remove => remove(system)?,
        ClusterStep::BeginMaintenance { time, reason } => {
            maintenance::begin(system, *time, reason)?
        }
        ClusterStep::EndMaintenance => maintenance::end(system)?,
    }
    Ok(())
}

fn inspect(system: &dyn System, us: &HostName, hosts: &[HostName]) -> Result<MemberFacts, Message> {
    let drbd = drbd_state(system, us);
    drbd.check_was_read()?;
    let programs = [
        "/usr/sbin/corosync",
        "/usr/sbin/pacemakerd",
        "/usr/sbin/crm_mon",
    ];
    let sbd_settings = cluster_installation::sbd_settings(system);
    let mut facts = MemberFacts {
        has_pacemaker: programs.iter().all(|path| system.exists(path)),
        has_sbd: system.exists("/usr/sbin/sbd"),
        has_sbd_device: sbd_settings.has_disk(),
        watchdog_seconds: Some(sbd_settings.watchdog_seconds().unwrap_or(0)),
        uses_sbd: cluster_installation::uses_sbd_without_disk(system),
        watchdog_device: Some(cluster_installation::watchdog_device(system)),
        has_qdevice_program: system.exists("/usr/sbin/corosync-qdevice"),
        has_certificate: qdevice::has_certificate(system),
        is_qdevice_connected: qdevice::has_certificate(system)
            && cluster_daemons::qdevice(system) == QdeviceDaemon::Connected,
        has_softdog: cluster_installation::has_softdog(system),
        key_digest: read(system, AUTHKEY)?.map(|key| hex(&Sha256::digest(key))),
        is_in_maintenance: cluster_maintenance::read(system).is_some(),
        drbd_addresses: drbd.conf.addresses.clone(),
        carrier_problems: carrier_problems(system, &drbd.conf),
        has_drbd9: drbd.major_version == Some(DrbdVersion::V9),
        unprotected: cluster_status::unprotected_resources(system, &drbd),
        ..membership(system)?
    };
    for host in hosts.iter().filter(|host| *host != us) {
        if let Ok(sources) = addresses::source_addresses(system, host) {
            facts.sources.insert(host.clone(), sources);
        }
    }
    let fencing = cluster_status::fencing_in_force(system, &drbd, |_| false);
    for (configured, in_force) in drbd.conf.resources.iter().zip(fencing) {
        let would_wait = [&in_force, &configured.options.fencing].contains(&&Fencing::Stonith);
        if would_wait && drbd.conf.with_our_handler.contains(&configured.resource) {
            facts.waiting_for_cluster.push(configured.resource.clone());
        }
    }
    Ok(facts)
}

fn membership(system: &dyn System) -> Result<MemberFacts, Message> {
    let conf = read(system, COROSYNC_CONF)?;
    let mut facts = MemberFacts {
        corosync_conf: conf.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()),
        other_resources: cib::resource_ids(system)?,
        ..MemberFacts::default()
    };
    facts
        .other_resources
        .retain(|id| !RESOURCE_IDS.contains(&id.as_str()));
    for node in cluster_status::status(system).unwrap_or_default().nodes {
        if node.state != NodeState::Offline {
            facts.online_nodes.push(node.name);
        }
    }
    Ok(facts)
}

fn guests(system: &dyn System) -> Result<Vec<Guest>, Message> {
    let toolstack = xen::detect_toolstack(system, None)?;
    let mut guests = Vec::new();
    for domain in xen::domains(system, toolstack)? {
        if domain.id != 0 {
            let stored = xen::stored_config(system, toolstack, domain.id);
            guests.push(Guest {
                name: domain.name,
                uuid: stored.ok().and_then(|stored| stored.uuid),
            });
        }
    }
    Ok(guests)
}

fn stop_pacemaker(system: &dyn System) -> Result<(), Message> {
    let has_watchdog = cluster_status::our_config(system).is_some_and(|it| it.has_watchdog);
    // sbd ends second: a Pacemaker that has started with it waits for it at the end.
    run(system, "systemctl", &["stop", "pacemaker"])?;
    if !has_watchdog {
        watchdog::end_stray_sbd(system)?;
    }
    Ok(())
}

fn install(system: &dyn System, corosync_conf: &str, key: &[u8]) -> Result<(), Message> {
    run(system, "systemctl", &["stop", "corosync"])?;
    if let Some(before) = cluster_status::our_config(system) {
        if let Some(after) = ClusterConfig::parse(corosync_conf) {
            watchdog::lengthen_wait(system, &before, &after)?;
        }
    } else {
        // The plan has made sure that this is only the package's cluster of one host, without
        // resources.
        if let Some(before) = read(system, COROSYNC_CONF)? {
            write(system, CONF_BEFORE, &before)?;
        }
        remove_cib(system)?;
    }
    write(system, AUTHKEY, key)?;
    write(system, COROSYNC_CONF, corosync_conf.as_bytes())?;
    system.log("setup: this host is a member of the cluster");
    Ok(())
}

fn start(system: &dyn System) -> Result<(), Message> {
    // The package has these links. An installation by hand gets them here.
    for path in [HOSTS_AGENT, &format!("/usr/sbin/{FENCE_AGENT}")] {
        if !system.exists(path) {
            make_folder(system, folder_of(path))?;
            let link = system.real_path(path);
            run(
                system,
                "ln",
                &["-sfn", "--", &system.own_executable(), &link],
            )?;
        }
    }
    let config = cluster_status::our_config(system);
    if config
        .as_ref()
        .is_some_and(|config| config.qdevice.is_some())
    {
        qdevice::enable(system)?;
    } else {
        qdevice::disable(system)?;
    }
    let Some(config) = config.filter(|config| config.has_watchdog) else {
        watchdog::disable(system)?;
        return start_services(system);
    };
    watchdog::enable(system)?;
    // Only a host that has crashed needs the delay.
    watchdog::write_settings(system, config.watchdog_seconds(), 0)?;
    let started = start_services(system);
    watchdog::write_settings(system, config.watchdog_seconds(), START_DELAY_SECONDS)?;
    started
}

fn start_services(system: &dyn System) -> Result<(), Message> {
    run(system, "systemctl", &["enable", "corosync", "pacemaker"])?;
    run(system, "systemctl", &["start", "corosync", "pacemaker"])
}

fn remove(system: &dyn System) -> Result<(), Message> {
    if cluster_status::our_config(system).is_none() {
        return Ok(());
    }
    maintenance::remove_files(system)?;
    run(system, "systemctl", &["stop", "corosync"])?;
    qdevice::disable(system)?;
    watchdog::disable(system)?;
    run(system, "systemctl", &["disable", "corosync", "pacemaker"])?;
    remove_cib(system)?;
    delete(system, AUTHKEY)?;
    // This comes last: while the file is ours, the step can be repeated.
    match read(system, CONF_BEFORE)? {
        Some(before) => write(system, COROSYNC_CONF, &before)?,
        None => delete(system, COROSYNC_CONF)?,
    }
    system.log("setup: the cluster is removed from this host");
    delete(system, CONF_BEFORE)
}

/// Pacemaker would fall back on the earlier versions that it keeps there.
fn remove_cib(system: &dyn System) -> Result<(), Message> {
    for name in system.list(Path::new(CIB_FOLDER)).unwrap_or_default() {
        if name.starts_with("cib") {
            delete(system, &format!("{CIB_FOLDER}/{name}"))?;
        }
    }
    Ok(())
}
