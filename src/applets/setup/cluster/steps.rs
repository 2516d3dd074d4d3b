//! What each host does for `setup ALL --cluster` and `--no-cluster`.

use crate::core::cluster::config::{COROSYNC_CONF, FENCE_AGENT, RESOURCE_IDS, WATCHDOG_SECONDS};
use crate::core::cluster::plan::MemberFacts;
use crate::core::cluster::status::NodeState;
use crate::core::drbd::{DrbdVersion, Fencing};
use crate::core::message::{Message, ToMessage};
use crate::core::names::HostName;
use crate::core::protocol::hex;
use crate::host::act::add_lines::add_lines;
use crate::host::observe::inspect::drbd_state;
use crate::host::observe::{cib, cluster_status};
use crate::host::store::power_tab;
use crate::msg;
use crate::peer::addresses;
use crate::system::{Call, System};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

const AUTHKEY: &str = "/etc/corosync/authkey";
const CONF_BEFORE: &str = "/etc/corosync/corosync.conf.before-xen-drbd";
const CIB_FOLDER: &str = "/var/lib/pacemaker/cib";
const SBD_SETTINGS: &str = "/etc/default/sbd";
const WATCHDOG_MODULES: &str = "/etc/modules-load.d/xen-drbd.conf";
const HOSTS_AGENT: &str = "/usr/lib/ocf/resource.d/xen-drbd/hosts";

/// Below the limit of root's login.
const SERVICE_LIMIT: Duration = Duration::from_secs(240);

/// The steps, in their order. Each can be repeated.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(in crate::applets::setup) enum ClusterStep {
    /// Report the facts, with the routes to these hosts.
    Inspect(Vec<HostName>),
    PrepareWatchdog,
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
}

/// Only `Inspect` returns facts.
pub(in crate::applets::setup) fn perform(
    system: &dyn System,
    us: &HostName,
    step: &ClusterStep,
) -> Result<Option<MemberFacts>, Message> {
    match step {
        ClusterStep::Inspect(hosts) => return inspect(system, us, hosts).map(Some),
        ClusterStep::StopPacemaker => run(system, "systemctl", &["stop", "pacemaker"])?,
        ClusterStep::Install { corosync_conf, key } => install(system, corosync_conf, key)?,
        ClusterStep::PrepareWatchdog => prepare_watchdog(system)?,
        ClusterStep::Start => start(system)?,
        ClusterStep::Remove => remove(system)?,
    }
    Ok(None)
}

fn inspect(system: &dyn System, us: &HostName, hosts: &[HostName]) -> Result<MemberFacts, Message> {
    let drbd = drbd_state(system, us);
    if !drbd.read_errors.is_empty() {
        return Err(Message::plain(drbd.read_errors.join("; ")));
    }
    let text_of = |path| -> Result<Option<String>, Message> {
        Ok(read(system, path)?.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
    };
    let sbd_settings = text_of(SBD_SETTINGS)?.unwrap_or_default();
    let mut sbd_devices = sbd_settings
        .lines()
        .filter_map(|line| line.trim().strip_prefix("SBD_DEVICE="));
    let programs = [
        "/usr/sbin/corosync",
        "/usr/sbin/pacemakerd",
        "/usr/sbin/crm_mon",
    ];
    let mut other_resources = cib::resource_ids(system)?;
    other_resources.retain(|id| !RESOURCE_IDS.contains(&id.as_str()));

    let mut facts = MemberFacts {
        has_pacemaker: programs.iter().all(|path| exists(system, path)),
        has_sbd: exists(system, "/usr/sbin/sbd"),
        has_sbd_device: sbd_devices.any(|devices| devices.contains('/')),
        has_softdog: exists(system, "/sys/module/softdog/refcnt"),
        corosync_conf: text_of(COROSYNC_CONF)?,
        key_digest: read(system, AUTHKEY)?.map(|key| hex(&Sha256::digest(key))),
        other_resources,
        switched_hosts: power_tab::read(system)
            .map_err(|note| note.to_message())?
            .hosts(),
        drbd_addresses: drbd.conf.addresses.clone(),
        has_drbd9: drbd.major_version == Some(DrbdVersion::V9),
        unprotected: cluster_status::unprotected_resources(system, &drbd),
        ..MemberFacts::default()
    };
    for node in cluster_status::status(system).unwrap_or_default().nodes {
        if node.state != NodeState::Offline {
            facts.online_nodes.push(node.name);
        }
    }
    for host in hosts.iter().filter(|host| *host != us) {
        if let Ok(sources) = addresses::source_addresses(system, host) {
            facts.sources.insert(host.clone(), sources);
        }
    }
    for (configured, in_force) in drbd
        .conf
        .resources
        .iter()
        .zip(cluster_status::fencing_in_force(system, &drbd))
    {
        let would_wait = [&in_force, &configured.options.fencing].contains(&&Fencing::Stonith);
        if would_wait && drbd.conf.with_our_handler.contains(&configured.resource) {
            facts.waiting_for_cluster.push(configured.resource.clone());
        }
    }
    Ok(facts)
}

fn install(system: &dyn System, corosync_conf: &str, key: &[u8]) -> Result<(), Message> {
    run(system, "systemctl", &["stop", "corosync"])?;
    // The plan has made sure that this is only the package's cluster of one host, without resources.
    if cluster_status::our_config(system).is_none() {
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

fn prepare_watchdog(system: &dyn System) -> Result<(), Message> {
    // Xen itself resets the machine if Dom0 stops feeding this one.
    if !exists(system, "/dev/watchdog") {
        run(system, "modprobe", &["xen_wdt"])?;
        write(system, WATCHDOG_MODULES, b"xen_wdt\n")?;
    }
    let timeout = format!("SBD_WATCHDOG_TIMEOUT={WATCHDOG_SECONDS}");
    add_lines(system, SBD_SETTINGS, "", &[timeout]).map_err(file_error(SBD_SETTINGS))
}

fn start(system: &dyn System) -> Result<(), Message> {
    // The package has these links. An installation by hand gets them here.
    for path in [HOSTS_AGENT, &format!("/usr/sbin/{FENCE_AGENT}")] {
        if !exists(system, path) {
            let link = system.real_path(path);
            let folder = link.rsplit_once('/').map_or("/", |(folder, _)| folder);
            run(system, "mkdir", &["-p", "-m", "755", "--", folder])?;
            run(
                system,
                "ln",
                &["-sfn", "--", &system.own_executable(), &link],
            )?;
        }
    }
    let mut enable = vec!["enable", "corosync", "pacemaker"];
    if cluster_status::our_config(system).is_some_and(|config| config.has_watchdog) {
        enable.push("sbd");
    }
    run(system, "systemctl", &enable)?;
    run(system, "systemctl", &["start", "corosync", "pacemaker"])
}

fn remove(system: &dyn System) -> Result<(), Message> {
    let Some(config) = cluster_status::our_config(system) else {
        return Ok(());
    };
    run(system, "systemctl", &["stop", "corosync"])?;
    let mut disable = vec!["disable", "corosync", "pacemaker"];
    if config.has_watchdog {
        disable.push("sbd");
    }
    run(system, "systemctl", &disable)?;
    remove_cib(system)?;
    delete(system, AUTHKEY)?;
    delete(system, WATCHDOG_MODULES)?;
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

fn run(system: &dyn System, program: &str, words: &[&str]) -> Result<(), Message> {
    let call = Call::new(program, words.iter().copied()).with_time_limit(SERVICE_LIMIT);
    let output = system.run(&call)?;
    if output.is_success() {
        return Ok(());
    }
    Err(msg!("{}: {}", call.to_string(), output.stderr.trim()))
}

fn exists(system: &dyn System, path: &str) -> bool {
    system.access(Path::new(path)).is_ok()
}

fn file_error(path: &str) -> impl Fn(io::Error) -> Message {
    move |why| msg!("{}: {}", path, why)
}

fn read(system: &dyn System, path: &str) -> Result<Option<Vec<u8>>, Message> {
    match system.read(Path::new(path)) {
        Err(why) if why.kind() == ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(file_error(path)),
    }
}

fn write(system: &dyn System, path: &str, bytes: &[u8]) -> Result<(), Message> {
    system
        .replace(Path::new(path), bytes)
        .map_err(file_error(path))
}

fn delete(system: &dyn System, path: &str) -> Result<(), Message> {
    system.remove(Path::new(path)).map_err(file_error(path))
}
