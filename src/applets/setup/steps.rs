//! What each host does for `setup ALL`. The host on which that is typed runs `setup ALL --step` on
//! the others as root, with a [`SetupStep`] on standard input, and reads a [`StepReport`].

use super::cluster;
use super::cluster::steps::ClusterStep;
use crate::cli::common::BadValue;
use crate::cli::xen_migrate;
use crate::core::cluster::plan::MemberFacts;
use std::collections::BTreeMap;
use std::io;
use std::mem;
use std::net::IpAddr;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::key;
use super::way_back::{authorized_keys_path, plain_key};
use crate::cli::common::Verbosity;
use crate::core::cluster::qdevice::Guest;
use crate::core::cluster::readiness::Readiness;
use crate::core::exit::{CommandResult, Exit, failed};
use crate::core::inventory::InventoryScope;
use crate::core::login::key_lines::{key_line, with_fleet_key};
use crate::core::message::Message;
use crate::core::names::{HostName, join, unique};
use crate::fleet;
use crate::fleet::{FleetRequest, WithoutKey};
use crate::host::act::add_lines::add_lines;
use crate::host::context::Context;
use crate::host::observe::{hostname, inspect};
use crate::host::store::{migrate_tab, status_file};
use crate::migration::verbosity::VerbosityFilter;
use crate::msg;
use crate::peer::{addresses, host_keys, ssh};
use crate::standby;
use crate::system::{System, To};

const MAX_STEP_BYTES: usize = 1024 * 1024;

/// The steps, in their order. Each can be repeated.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum SetupStep {
    /// Report the name of this host, and its peers.
    Describe,
    /// Create the migration key, and report it with the addresses from which it comes to `hosts`.
    Prepare {
        key_type: String,
        hosts: Vec<HostName>,
    },
    /// Admit these hosts to `program`, which is this one, and trust their host keys.
    Admit {
        program: String,
        hosts: Vec<AdmittedHost>,
    },
    /// Try these hosts, and send the lists.
    Test(Vec<HostName>),
    /// Ask the switches for these hosts.
    AskSwitches(Vec<HostName>),
    Cluster(ClusterStep),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct AdmittedHost {
    /// The name that it gives itself.
    pub host: HostName,
    /// All names by which some host calls it.
    pub names: Vec<HostName>,
    pub public_key: String,
    pub from: Vec<IpAddr>,
    pub host_keys: Vec<String>,
}

/// What the steps find. Each fills in its own fields.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StepReport {
    pub host: Option<HostName>,
    pub peers: Vec<HostName>,
    pub public_key: String,
    pub host_keys: Vec<String>,
    pub sources: BTreeMap<HostName, Vec<IpAddr>>,
    pub readiness: Option<Readiness>,
    pub cluster: Option<MemberFacts>,
    pub guests: Vec<Guest>,
    pub certificate_request: Vec<u8>,
    /// What could not be done.
    pub problems: Vec<Message>,
}

/// Runs `setup ALL --step`.
pub(super) fn serve(context: Context<'_>) -> CommandResult {
    let input = context.system.read_input(MAX_STEP_BYTES).map_err(failed)?;
    let step = serde_json::from_slice(&input).map_err(failed)?;
    let report = serde_json::to_string(&perform(context, &step)).map_err(failed)?;
    context.console.say(To::Machine, &report);
    Ok(Exit::Done)
}

pub(super) fn perform(context: Context<'_>, step: &SetupStep) -> StepReport {
    let mut report = StepReport::default();
    if let Err(why) = try_step(context, step, &mut report) {
        report.problems.push(why);
    }
    report
}

fn try_step(
    context: Context<'_>,
    step: &SetupStep,
    report: &mut StepReport,
) -> Result<(), Message> {
    let system = context.system;
    let us = hostname::host(system)?;
    report.host = Some(us.clone());
    match step {
        SetupStep::Describe => describe(system, &us, report),
        SetupStep::Prepare { key_type, hosts } => prepare(context, &us, key_type, hosts, report),
        SetupStep::Admit { program, hosts } => {
            let program = xen_migrate::program(program).map_err(|BadValue(why)| why)?;
            for host in hosts {
                report.problems.extend(admit(system, &program, host).err());
            }
            Ok(())
        }
        SetupStep::Test(hosts) => test(context, hosts, report),
        SetupStep::AskSwitches(hosts) => {
            report.readiness = Some(cluster::switches::ask_here(system, &us, hosts)?);
            Ok(())
        }
        SetupStep::Cluster(step) => cluster::steps::perform(system, &us, step, report),
    }
}

fn describe(system: &dyn System, us: &HostName, report: &mut StepReport) -> Result<(), Message> {
    let drbd = inspect::read_drbd_conf(system, us);
    report
        .peers
        .extend(drbd.peer_names().filter_map(|name| name.parse().ok()));
    report
        .problems
        .extend(drbd.conf_read_error().map(Message::plain));
    for entry in migrate_tab::read(system)?.entries {
        report.peers.extend(entry.hosts);
    }
    report.peers = unique(mem::take(&mut report.peers));
    Ok(())
}

fn prepare(
    context: Context<'_>,
    us: &HostName,
    key_type: &str,
    hosts: &[HostName],
    report: &mut StepReport,
) -> Result<(), Message> {
    let system = context.system;
    status_file::ensure_duplicate(system)?;
    // Every host would say that it has created its key.
    let quiet = Verbosity {
        verbose: false,
        quiet: true,
    };
    let console = &VerbosityFilter {
        console: context.console,
        verbosity: quiet,
    };
    let public_key = key::ensure_public_key(Context { console, ..context }, us, key_type);
    report.public_key = public_key.map_err(|failure| failure.text())?;
    report.host_keys = host_keys::own(system);
    for host in hosts {
        // The test names a host for which no address was found.
        if let Ok(sources) = addresses::source_addresses(system, host) {
            report.sources.insert(host.clone(), sources);
        }
    }
    Ok(())
}

fn admit(system: &dyn System, program: &str, peer: &AdmittedHost) -> Result<(), Message> {
    trust_host_keys(system, peer)?;

    // The line is made here from plain parts, so no other host chooses what its key may run.
    let host = &peer.host;
    let (kind, key) =
        plain_key(&peer.public_key).ok_or_else(|| msg!("{} has sent no usable key", host))?;
    if peer.from.is_empty() {
        return Err(msg!("unknown from which address {} connects", host));
    }
    let public_key = format!("{kind} {key} xen-migrate@{host}");
    let line = key_line(&join(&peer.from, ","), program, host, &public_key);

    let path = authorized_keys_path(system);
    let file_error = |why: io::Error| msg!("{}: {}", path, why);
    let before = match system.read(Path::new(&path)) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => Vec::new(),
        read => read.map_err(file_error)?,
    };
    let after = with_fleet_key(&before, host, key, &line)
        .ok_or_else(|| msg!("{} has the key of {} with another command", path, host))?;
    if after != before {
        system
            .replace(Path::new(&path), &after)
            .map_err(file_error)?;
        system.log(&format!("setup: {host} may pass commands to this host"));
    }
    Ok(())
}

fn trust_host_keys(system: &dyn System, peer: &AdmittedHost) -> Result<(), Message> {
    let keys: Vec<_> = peer
        .host_keys
        .iter()
        .filter_map(|key| plain_key(key))
        .collect();
    if keys.is_empty() {
        return Ok(());
    }
    let mut lines = Vec::new();
    for name in &peer.names {
        let name = ssh::route(system, name)
            .unwrap_or_default()
            .name_in_known_hosts(name);
        let known = host_keys::known(system, &system.real_path(ssh::KNOWN_HOSTS), &name);
        for (kind, key) in &keys {
            if !known.contains(&format!("{kind} {key}")) {
                lines.push(format!("{name} {kind} {key}"));
            }
        }
    }
    let path = system.resolve(Path::new(ssh::KNOWN_HOSTS));
    let path = path.unwrap_or_else(|_| ssh::KNOWN_HOSTS.to_string());
    add_lines(system, &path, "", &unique(lines)).map_err(|why| msg!("{}: {}", path, why))
}

/// Asks the hosts with the migration key, which also makes this host remember them.
fn test(context: Context<'_>, hosts: &[HostName], report: &mut StepReport) -> Result<(), Message> {
    let here = fleet::full_inventory(context, &InventoryScope::default(), None)?;
    let request = FleetRequest::about(&here, &[], WithoutKey::AskNobody);
    let fleet = fleet::ask(context.system, here, &request, hosts);
    for host in hosts {
        if let Some(no_answer) = fleet.no_answer(host) {
            report.problems.push(msg!(
                "cannot log in to {}: {}",
                host,
                no_answer.in_one_line()
            ));
        } else if !fleet.accepts_commands(host) {
            report
                .problems
                .push(msg!("{} accepts no commands from it", host));
        }
    }
    standby::send::sync_after_command(context);
    Ok(())
}
