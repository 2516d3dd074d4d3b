//! What each host does for `setup ALL`. The host on which that is typed runs `setup ALL --step` on
//! the others as root, with a [`SetupStep`] on standard input, and reads a [`StepReport`].

use super::cluster::steps::ClusterStep;
use super::defaults::DefaultChange;
use super::way_back::obstacle_of_own_sshd;
use super::{cluster, defaults, harden, key, resources, retired};
use crate::cli::common;
use crate::cli::common::{BadValue, Verbosity};
use crate::core::cluster::plan::MemberFacts;
use crate::host::observe::inspect::{DrbdState, parse_drbd_conf};
use crate::host::observe::{hostname, readiness};
use crate::power;
use crate::setup::init;
use std::collections::BTreeMap;

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::admit::{AdmittedHost, add_spellings, admit};
use crate::core::cluster::qdevice::Guest;
use crate::core::cluster::readiness::Readiness;
use crate::core::drbd::completion::{ReplicaOptions, ResourceChange};
use crate::core::inventory::InventoryScope;
use crate::core::login;
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::HostName;
use crate::core::report::stored_note::StoredNote;
use crate::drbd;
use crate::fleet;
use crate::fleet::{FleetRequest, WithoutKey};
use crate::host::context::Context;
use crate::host::store::{migrate_tab, remembered_fleet, state_file};
use crate::migration::verbosity::VerbosityFilter;
use crate::msg;
use crate::peer::root_program::RootStep;
use crate::peer::ssh::{self, SshFailure};
use crate::peer::{PeerFault, RemoteHost, addresses, failed_login, host_keys};
use crate::standby;
use crate::system::{System, To};

const MAX_STEP_BYTES: usize = 1024 * 1024;

/// The steps, in their order. Each can be repeated.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum SetupStep {
    /// Report the name of this host, and its peers.
    Describe,
    /// Replace the dangerous defaults, and report the resources again.
    Harden {
        /// 0.10.0 refuses the step without this key.
        secrets: [String; 0],
    },
    /// Change the options of a resource, in drbd.conf and in the kernel.
    ChangeResource(ResourceChange),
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
    /// Try these hosts, get back from them what a blank host has lost, and send the lists.
    Test(Vec<HostName>),
    /// The same for a host that has reported `denied_by`, after its lines were mended. Only this
    /// step looks into a denial, because sshd locks out a host that keeps failing.
    TestAgain(Vec<HostName>),
    /// Drop the keys of these hosts.
    Retire(Vec<HostName>),
    /// Ask the switches for these hosts.
    AskSwitches(Vec<HostName>),
    Cluster(ClusterStep),
}

impl RootStep for SetupStep {
    const ARGUMENTS: &str = "setup ALL --step";
}

/// What the steps find. Each fills in its own fields.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct StepReport {
    pub host: Option<HostName>,
    pub peers: Vec<HostName>,
    /// The hosts whose keys `setup ALL` has installed here.
    pub members: Vec<HostName>,
    /// The hosts from which `disk move` has taken a replica, and that were not dropped.
    pub former_hosts: Vec<HostName>,
    /// What the step `Harden` would change on this host by itself.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pending_changes: Vec<Message>,
    /// A version that cannot change their options does not report them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resources: Option<Vec<ReplicaOptions>>,
    pub public_key: String,
    pub host_keys: Vec<String>,
    /// By the exact name, since two names of a host can have different routes.
    pub sources: BTreeMap<String, Vec<IpAddr>>,
    /// The hosts that have denied the migration key.
    pub denied_by: Vec<HostName>,
    pub readiness: Option<Readiness>,
    pub cluster: Option<MemberFacts>,
    pub guests: Vec<Guest>,
    pub certificate_request: Vec<u8>,
    /// What the operator is told besides.
    pub notes: Vec<Message>,
    /// What could not be done.
    pub problems: Vec<Message>,
    /// The last of them with its advice, whose commands a `Message` would not keep whole.
    pub cause: Option<StoredNote>,
}

impl StepReport {
    /// `kept` is the path of the old file, if the change has edited one.
    pub(super) fn add_outcome(&mut self, change: Message, kept: Result<Option<String>, Message>) {
        match kept {
            Ok(None) => self.notes.push(msg!("done: {}", change)),
            Ok(Some(path)) => {
                let note = msg!("done: {} (the old file is {})", change, path);
                self.notes.push(note);
            }
            Err(why) => self.problems.push(msg!("could not {}: {}", change, why)),
        }
    }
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
    // Every host would say which files it has created.
    let quiet = Verbosity {
        verbose: false,
        quiet: true,
    };
    let console = &VerbosityFilter {
        console: context.console,
        verbosity: quiet,
    };
    let context = Context { console, ..context };
    match step {
        SetupStep::Describe => describe(system, &us, report)?,
        SetupStep::Harden { .. } => {
            harden::here(system, &us, report);
            read_resources(system, &us, report);
        }
        SetupStep::ChangeResource(change) => {
            report.add_outcome(change.describe(), resources::change::make(system, change));
        }
        SetupStep::Prepare { key_type, hosts } => prepare(context, &us, key_type, hosts, report)?,
        SetupStep::Admit { program, hosts } => {
            let program = common::program(program).map_err(|BadValue(why)| why)?;
            for host in hosts {
                let admitted = admit(system, &us, &program, host);
                report.problems.extend(admitted.err());
            }
            if hosts.iter().any(|host| host.was_denied) {
                let show_lines = OwnCommand::PrintKeyLines.as_see();
                let obstacle = obstacle_of_own_sshd(system, &us, show_lines);
                report.problems.extend(obstacle.map(|it| it.to_message()));
            }
        }
        SetupStep::Test(hosts) | SetupStep::TestAgain(hosts) => {
            let explains_denials = matches!(step, SetupStep::TestAgain(_));
            test(context, hosts, explains_denials, report)?;
        }
        SetupStep::Retire(hosts) => {
            for host in hosts {
                retired::drop_here(system, host)?;
            }
        }
        SetupStep::AskSwitches(hosts) => {
            power::checks::ask_all(system, hosts)?;
            report.readiness = Some(readiness::read(system, &us, hosts));
        }
        SetupStep::Cluster(step) => cluster::steps::perform(system, &us, step, report)?,
    }
    Ok(())
}

fn describe(system: &dyn System, us: &HostName, report: &mut StepReport) -> Result<(), Message> {
    let drbd = read_resources(system, us, report);
    let peers = drbd.peer_names().filter_map(|name| name.parse().ok());
    add_spellings(&mut report.peers, peers);
    let pending = defaults::pending(system, &drbd);
    if !pending.contains(&DefaultChange::MisplacedFencing) {
        let error = drbd.conf_read_error();
        report.problems.extend(error.map(Message::plain));
    }
    for entry in migrate_tab::read(system)?.entries {
        add_spellings(&mut report.peers, entry.hosts);
    }
    report.members = remembered_fleet::members(system);
    report.pending_changes = pending.iter().map(|it| it.describe()).collect();
    report.former_hosts = retired::former_hosts(system);

    Ok(())
}

/// Reports the resources, and returns drbd.conf.
fn read_resources(system: &dyn System, us: &HostName, report: &mut StepReport) -> DrbdState {
    let dump = system.run(&drbd::argv::dump_xml());
    let text = dump.as_ref().map_or(String::new(), |it| it.stdout.clone());
    let drbd = parse_drbd_conf(system, us, dump);
    let resources = resources::facts::read_all(system, us, &drbd, &text);
    report.problems.extend(resources.as_ref().err().cloned());
    report.resources = Some(resources.unwrap_or_default());
    drbd
}

fn prepare(
    context: Context<'_>,
    us: &HostName,
    key_type: &str,
    hosts: &[HostName],
    report: &mut StepReport,
) -> Result<(), Message> {
    let system = context.system;
    state_file::ensure_duplicate(system)?;
    let public_key = key::ensure_public_key(context, us, key_type);
    report.public_key = public_key.map_err(|failure| failure.text())?;
    report.host_keys = host_keys::own(system);
    for host in hosts {
        // The test names a host for which no address was found.
        if let Ok(sources) = addresses::source_addresses(system, host) {
            report.sources.insert(host.to_string(), sources);
        }
    }
    Ok(())
}

/// Looks for the cause of a failed login, which takes further logins.
fn cause_of_failed_login(system: &dyn System, us: &HostName, host: &HostName) -> Option<Note> {
    let remote = RemoteHost::new(system, us, host);
    let error = remote.ping().err()?;
    if error.fault == PeerFault::Unreachable(SshFailure::UnknownHostKey) {
        let what = msg!(
            "Its host key must be in {}, whatever UserKnownHostsFile says.",
            ssh::KNOWN_HOSTS
        );
        return Some(what.into());
    }
    if !error.is_key_denied() {
        return failed_login::wrong_port(system, host, &error);
    }
    let facts = failed_login::facts(&remote);
    Some(match login::obstacle(&facts, host) {
        Some(obstacle) => obstacle.record_with(OwnCommand::PrintKeyLines.as_see()),
        None => login::note_for_unexplained_denial(host, facts.source_address),
    })
}

/// Asks the hosts with the migration key, which also makes this host remember them.
fn test(
    context: Context<'_>,
    hosts: &[HostName],
    explains_denials: bool,
    report: &mut StepReport,
) -> Result<(), Message> {
    let here = fleet::full_inventory(context, &InventoryScope::default())?;
    let request = FleetRequest::about(&here, &[], WithoutKey::AskNobody);
    let mut fleet = fleet::ask(context.system, here, &request, hosts);
    report.denied_by = fleet.hosts_that_deny_the_key();
    for host in hosts {
        if let Some(no_answer) = fleet.no_answer(host) {
            let mut problem = msg!("cannot log in to {}: {}", host, no_answer.in_one_line());
            if (explains_denials || !report.denied_by.contains(host))
                && let Some(cause) = cause_of_failed_login(context.system, &fleet.here.host, host)
            {
                problem += msg!("\n  {}", cause.to_message());
            }
            report.problems.push(problem);
        } else if !fleet.accepts_commands(host) {
            let problem = msg!("{} accepts no commands from it", host);
            report.problems.push(problem);
        }
    }
    report.notes = init::restore_if_blank(context, &mut fleet)?;
    standby::send::sync_after_command(context);
    Ok(())
}

#[test]
fn the_released_steps_and_reports_stay() {
    crate::peer::released::assert_reads_and_writes::<SetupStep>("setup-step");
    crate::peer::released::assert_reads_and_writes::<StepReport>("setup-report");
}
