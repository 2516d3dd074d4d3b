//! `setup ALL --cluster`: shows or installs the cluster that watches the hosts. `--no-cluster`
//! removes it.
//!
//! That cluster runs no domU, so it is simply restarted on all hosts when its members change. It
//! gets its fence device only once all hosts have joined.

mod qdevice;
mod qnetd;
pub(crate) mod steps;
mod switches;
mod trial;
mod watchdog;

use super::all_hosts::{FleetSetup, added_hosts};
use super::resources;
use super::retired::Retirement;
use super::steps::StepReport;
use crate::cli::xen_migrate::SetupArgs;
use crate::core::cluster::config::{COROSYNC_CONF, ClusterConfig, FENCING_LEVELS, RESOURCE_IDS};
use crate::core::cluster::plan::{ClusterFacts, ClusterWish};
use crate::core::cluster::qdevice::Qdevice;
use crate::core::cluster::status::{ClusterNode, ClusterStatus, NodeState};
use crate::core::cluster::watchdog::XEN_DRIVER;
use crate::core::config::settings::SettingsFile;
use crate::core::drbd::completion::{Completion, Goal};
use crate::core::drbd::{DrbdVersion, own_options};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{HostName, join, unique};
use crate::host::act::cluster_attributes::run_tool;
use crate::host::context::Context;
use crate::host::observe::cluster_status;
use crate::host::store::settings;
use crate::msg;
use crate::system::To;
use qnetd::Qnetd;
use std::collections::BTreeMap;
use std::time::Duration;
use steps::ClusterStep;

/// How long the hosts may take to form the cluster, and then to start its resource.
const JOIN_LIMIT: Duration = Duration::from_mins(4);

/// The size that `corosync-keygen` gives the key.
const KEY_BYTES: usize = 256;

/// Inspects all hosts, and plans and prints the cluster. With `--install` it then installs the
/// cluster, completes the guests' resources, and tries the cluster.
pub(super) fn set_up(
    setup: &mut FleetSetup<'_>,
    args: &SetupArgs,
    retirement: &mut Retirement<'_>,
) -> CommandResult {
    let context = setup.context;
    let mut facts = inspect(setup)?;
    let leaving = retirement.reached_hosts();
    for (_, member) in &mut facts.0 {
        member.online_nodes.retain(|it| !leaving.contains(it));
    }
    let wish = wish_of(context, args)?;
    let config = facts.plan(&wish).map_err(refusal)?;
    let signer = match facts.qdevice_to_enrol_with(&wish, &config) {
        Some(qdevice) => Some(examine_qnetd(setup, qdevice)?),
        None => None,
    };
    let reports = switches::ask_everywhere(setup, &facts, &config)?;
    print_plan(context, &config);
    print_watchdogs(context, &facts, &config);
    switches::print_limit(context, &config, &reports);
    print_carrier_problems(context, &facts);

    let command = format!(
        "{}{}{}",
        OwnCommand::SetupCluster,
        wish.options(),
        added_hosts(args)
    );
    if !args.install {
        let completion = resources::plan(setup, Goal::Cluster);
        resources::print_plan(setup, &completion);
        print_drbd_conf(setup, &facts, &completion);
        context.out(msg!(
            "No changes made. To install it: {}",
            Message::command(command)
        ));
        return Ok(Exit::Done);
    }
    let again = Advice::If(msg!("that is resolved"), command);
    let incomplete = Note::new(msg!("The set-up is not complete."), [again]);
    if !retirement.leave_cluster() {
        return Err(failed(incomplete.to_message()));
    }
    install(setup, args, &facts, &config, signer.as_ref())
        .map_err(|failure| failure.with_cause(incomplete.clone()))?;
    retirement.drop_keys(setup);
    // Not earlier, because a guest with the handlers waits for the cluster when it loses its standby.
    let completion = resources::plan(setup, Goal::Cluster);
    resources::install(setup, &completion);
    if setup.has_problems {
        return Err(failed(incomplete.to_message()));
    }
    try_cluster(context, &config).map_err(|failure| failure.with_cause(incomplete.clone()))?;
    print_drbd_conf(setup, &facts, &completion);
    if !completion.obstacles.is_empty() {
        context.err(incomplete.to_message());
        return Ok(Exit::PartlyFailed);
    }
    Ok(Exit::Done)
}

/// The cluster that the options and the settings ask for.
fn wish_of(context: Context<'_>, args: &SetupArgs) -> CommandResult<ClusterWish> {
    let mut wish = ClusterWish {
        watchdog: args.watchdog,
        qdevice: None,
        no_qdevice: args.no_qdevice,
        accepts_one_network: settings::read_without_warnings(context.system, SettingsFile::Migrate)
            .accepts_one_network,
    };
    if let Some(host) = &args.qdevice {
        wish.qdevice = Some(qnetd::locate(context.system, host)?);
    }
    Ok(wish)
}

fn print_carrier_problems(context: Context<'_>, facts: &ClusterFacts) {
    for (host, member) in &facts.0 {
        for problem in &member.carrier_problems {
            context.warn(msg!("Warning: {}: {}", host, problem));
        }
    }
}

/// Runs the [`trial`] of the new cluster, and says whether the cluster is ready.
fn try_cluster(context: Context<'_>, config: &ClusterConfig) -> CommandResult<()> {
    let fleet = trial::run(context)?;
    context.out(msg!(
        "The cluster is running, and watches all {} hosts.",
        config.members.len()
    ));
    if !fleet.is_cluster_ready() {
        let see = OwnCommand::StatusOfFleet.as_see();
        context.out(msg!("It is not ready yet. {}", see));
    }
    Ok(())
}

pub(super) fn remove(setup: &mut FleetSetup<'_>, args: &SetupArgs) -> CommandResult {
    let context = setup.context;
    let mut facts = inspect(setup)?;
    let members = facts.hosts_where(|facts| facts.our_config().is_some());
    if members.is_empty() {
        context.out(msg!("No host has a cluster that xen-migrate has made."));
        return Ok(Exit::Done);
    }
    setup.keep_only(&members);
    let completion = resources::plan(setup, Goal::NoCluster);
    for (host, member) in &mut facts.0 {
        let waiting = &mut member.waiting_for_cluster;
        waiting.retain(|it| !completion.frees_from_cluster(host, it));
    }
    let obstacles = facts.obstacles_to_removal();
    if !obstacles.is_empty() {
        return Err(refusal(obstacles));
    }
    if !args.install {
        resources::print_plan(setup, &completion);
        context.out(msg!(
            "Would stop and remove the cluster on: {}",
            join(members, ", ")
        ));
        context.out(msg!("No changes made. To remove it, add: {}", "--install"));
        return Ok(Exit::Done);
    }
    resources::install(setup, &completion);
    if setup.has_problems {
        let text = msg!("The cluster stays, because domUs may still wait for it.");
        return Err(failed(text));
    }
    on_all_hosts(setup, ClusterStep::StopPacemaker)?;
    on_all_hosts(setup, ClusterStep::Remove)?;
    context.out(msg!(
        "The cluster is removed. A dead host's domUs wait for you again."
    ));
    Ok(Exit::Done)
}

/// A cluster of some hosts only would leave the others without protection, or fence them.
fn inspect(setup: &mut FleetSetup<'_>) -> CommandResult<ClusterFacts> {
    let hosts = setup.host_names();
    let was_any_missed = setup.has_problems;
    let reports = setup.cluster_step(ClusterStep::Inspect(hosts.clone()));
    let facts: Option<Vec<_>> = reports.into_iter().map(|report| report.cluster).collect();
    match facts {
        Some(facts) if !was_any_missed => Ok(ClusterFacts(hosts.into_iter().zip(facts).collect())),
        _ => Err(Failure::new(
            Exit::Unreachable,
            msg!("This needs all hosts. No changes made."),
        )),
    }
}

pub(crate) fn refusal(obstacles: Vec<Note>) -> Failure {
    let lines = obstacles.iter().map(Note::to_message);
    Failure::new(
        Exit::Refused,
        msg!("No changes made.\n{}", Message::join(lines, "\n")),
    )
}

fn print_plan(context: Context<'_>, config: &ClusterConfig) {
    context.out(msg!(
        "\n{}, on every host, beside a new secret key:",
        COROSYNC_CONF
    ));
    print_indented(context, &config.corosync_conf());
    context.out(msg!("Pacemaker's options:"));
    for (name, value) in config.properties() {
        print_indented(context, &format!("{name}={value}"));
    }
    let [fence_device, resource] = RESOURCE_IDS;
    context.out(msg!(
        "Its resources:\n  {}: switches a lost host off, by power-tab.txt\n  {}: then starts that host's domUs on the others",
        fence_device,
        resource
    ));
    if config.has_watchdog {
        context.out(msg!(
            "With sbd, a host that hangs or loses its quorum resets itself."
        ));
    }
    if let Some(host) = config.preferred_survivor() {
        context.out(msg!(
            "If the two hosts lose each other, {} switches the other off.",
            host
        ));
    }
    if config.has_one_network() {
        context.out(msg!(
            "The cluster has one network. A host that loses it is fenced, although it is well."
        ));
    }
}

fn print_watchdogs(context: Context<'_>, facts: &ClusterFacts, config: &ClusterConfig) {
    let with_stray_sbd = facts.hosts_with_stray_sbd(config);
    if !with_stray_sbd.is_empty() {
        context.out(msg!(
            "sbd would reset healthy hosts in this cluster, so it gets disabled on: {}",
            join(with_stray_sbd, ", ")
        ));
    }
    if !config.has_watchdog {
        return;
    }
    if let Some(qdevice) = &config.qdevice {
        context.out(msg!(
            "If the two hosts lose each other, {} chooses the one that goes on.",
            qdevice.host
        ));
    }
    let mut with_xens = Vec::new();
    for (host, facts) in &facts.0 {
        match &facts.watchdog_device {
            Some(device) if device.exists && device.driver.as_deref() != Some(XEN_DRIVER) => {
                context.out(msg!(
                    "{} uses the watchdog {}. While it runs no domU and no cluster, prove that this resets it: {}",
                    host,
                    device.driver.as_ref().unwrap_or(&device.path),
                    Message::command(format!("sbd -w {} test-watchdog", device.path))
                ));
            }
            Some(_) => with_xens.push(host),
            None => {}
        }
    }
    if !with_xens.is_empty() {
        context.out(msg!("Xen's watchdog is used on: {}", join(with_xens, ", ")));
    }
}

/// Prints what the resources lack that `setup` leaves to the operator, if there are any.
fn print_drbd_conf(setup: &FleetSetup<'_>, facts: &ClusterFacts, completion: &Completion) {
    let context = setup.context;
    let mut resources = Vec::new();
    for (host, member) in &facts.0 {
        let unprotected = member.unprotected.iter();
        resources.extend(unprotected.filter(|it| !completion.protects(host, it)));
    }
    if resources.is_empty() {
        if completion.resources.is_empty() {
            context.out(msg!("drbd.conf needs no change."));
        }
        return;
    }
    context.out(msg!(
        "\nWhen the cluster runs, put this into drbd.conf on every host, and run there: {}\nUntil then, nothing fails over by itself on: {}",
        Message::command("drbdadm adjust all"),
        join(unique(resources), ", ")
    ));
    let has_drbd9 = !facts.hosts_where(|facts| facts.has_drbd9).is_empty();
    let version = has_drbd9.then_some(DrbdVersion::V9);
    let program = setup.program_here().trim_end_matches("xen-migrate");
    let [fencing, handlers @ ..] = own_options::for_cluster(version, &format!("{program}xen-drbd"));
    let fencing = fencing.statement();
    let mut text = if has_drbd9 {
        format!("net {{ protocol C; {fencing}; }}\nhandlers {{\n")
    } else {
        format!("net {{ protocol C; }}\ndisk {{ {fencing}; }}\nhandlers {{\n")
    };
    for handler in handlers {
        text += &format!("    {};\n", handler.statement());
    }
    print_indented(context, &(text + "}"));
}

fn print_indented(context: Context<'_>, text: &str) {
    for line in text.lines() {
        context.console.say(To::Machine, &format!("  {line}"));
    }
}

fn install(
    setup: &mut FleetSetup<'_>,
    args: &SetupArgs,
    facts: &ClusterFacts,
    config: &ClusterConfig,
    signer: Option<&Qnetd<'_>>,
) -> CommandResult<()> {
    let (context, system) = (setup.context, setup.context.system);
    setup.connect(&args.key_type);
    if setup.has_problems {
        return Err(failed(msg!("Not all hosts are connected.")));
    }
    if config.has_watchdog {
        on_all_hosts(setup, ClusterStep::PrepareWatchdog)?;
    }
    if let Some(qnetd) = signer {
        make_certificates(setup, qnetd, config)?;
    }
    if facts.loses_watchdog(config) {
        forget_watchdog(setup, config)?;
    }
    if signer.is_some() || facts.needs_restart(config) {
        context.out(msg!("\nStarting the cluster on all hosts ..."));
        on_all_hosts(setup, ClusterStep::StopPacemaker)?;
        // A new key also keeps out a host that was retired while it was off.
        let key = (0..KEY_BYTES)
            .map(|_| system.random_below(256) as u8)
            .collect();
        let step = ClusterStep::Install {
            corosync_conf: config.corosync_conf(),
            key,
        };
        on_all_hosts(setup, step)?;
    }
    on_all_hosts(setup, ClusterStep::Start)?;

    let status = wait_until_joined(context, config)?;
    for node in &status.nodes {
        if !config.has_member(&node.name) {
            let words = ["--force", "--remove", node.name.as_str()];
            run_tool(system, "crm_node", &words).map_err(failed)?;
        }
    }
    configure_pacemaker(context, config)?;
    wait_for_all(context, config, |node| node.is_watching).map_err(|hosts| {
        failed(msg!(
            "Pacemaker has not started its resource on {}; see crm_mon -1 -r -f.",
            hosts
        ))
    })?;
    Ok(())
}

/// Logs in to the machine, and refuses one that would die with a member.
fn examine_qnetd<'a>(setup: &mut FleetSetup<'a>, qdevice: &Qdevice) -> CommandResult<Qnetd<'a>> {
    let host = &qdevice.host;
    let qnetd = Qnetd::log_in(setup.context, host);
    let identity = qnetd.identity()?;
    let reports = setup.cluster_step(ClusterStep::ListGuests);
    if setup.has_problems {
        return Err(failed(msg!("This needs all hosts. No changes made.")));
    }
    for (member, report) in setup.host_names().iter().zip(reports) {
        if identity.is_called(member.as_str())
            || report.guests.iter().any(|it| identity.is_guest(it))
        {
            let text = msg!(
                "{} would die with {}. The qdevice must be a third machine, and no domU of the pair.",
                host,
                member
            );
            return Err(refusal(vec![text.into()]));
        }
    }
    qnetd.check_that_it_runs()?;
    setup.cluster_step(ClusterStep::ProbeQdevice(qdevice.address));
    if setup.has_problems {
        return Err(Failure::new(Exit::Unreachable, msg!("No changes made.")));
    }
    Ok(qnetd)
}

fn make_certificates(
    setup: &mut FleetSetup<'_>,
    qnetd: &Qnetd<'_>,
    config: &ClusterConfig,
) -> CommandResult<()> {
    let step = ClusterStep::RequestCertificate {
        authority: qnetd.authority()?,
        cluster_name: config.name(),
    };
    let reports = on_all_hosts(setup, step)?;
    let mut certificates = BTreeMap::new();
    for (host, report) in setup.host_names().into_iter().zip(reports) {
        let certificate = qnetd.sign(&config.name(), &report.certificate_request)?;
        certificates.insert(host, certificate);
    }
    on_all_hosts(setup, ClusterStep::ImportCertificate(certificates)).map(drop)
}

/// Pacemaker does not start without sbd while its configuration counts on a watchdog. So every host
/// must get the new one before sbd goes.
fn forget_watchdog(setup: &mut FleetSetup<'_>, config: &ClusterConfig) -> CommandResult<()> {
    let context = setup.context;
    on_all_hosts(setup, ClusterStep::Start)?;
    wait_until_joined(context, config)?;
    for (id, _) in FENCING_LEVELS {
        let level = format!("<fencing-level id=\"{id}\"/>");
        let words = ["--delete", "--xml-text", &level];
        run_tool(context.system, "cibadmin", &words).map_err(failed)?;
    }
    configure_pacemaker(context, config)
}

fn configure_pacemaker(context: Context<'_>, config: &ClusterConfig) -> CommandResult<()> {
    let xml = config.pacemaker_xml();
    let words = [
        "--modify",
        "--allow-create",
        "--scope",
        "configuration",
        "--xml-text",
        &xml,
    ];
    run_tool(context.system, "cibadmin", &words).map_err(failed)?;
    Ok(())
}

fn wait_until_joined(context: Context<'_>, config: &ClusterConfig) -> CommandResult<ClusterStatus> {
    wait_for_all(context, config, |node| node.state == NodeState::Online).map_err(|hosts| {
        failed(msg!(
            "These have not joined the cluster: {}. Corosync needs the UDP ports 5405 and 5406.",
            hosts
        ))
    })
}

/// Fails if the step fails anywhere, since the next one would not be safe then.
fn on_all_hosts(setup: &mut FleetSetup<'_>, step: ClusterStep) -> CommandResult<Vec<StepReport>> {
    let reports = setup.cluster_step(step);
    if setup.has_problems {
        return Err(failed(msg!(
            "The cluster may be stopped now. Until it runs, nothing fails over, and a domU can stall if its standby dies."
        )));
    }
    Ok(reports)
}

/// Waits until all members are as wanted. The error names those that are not.
fn wait_for_all(
    context: Context<'_>,
    config: &ClusterConfig,
    is_as_wanted: fn(&ClusterNode) -> bool,
) -> Result<ClusterStatus, String> {
    let poll = context.poll(JOIN_LIMIT, Duration::from_secs(2));
    loop {
        let status = cluster_status::status(context.system).unwrap_or_default();
        let mut missing: Vec<HostName> = config.names();
        missing.retain(|host| !status.node(host).is_some_and(is_as_wanted));
        if missing.is_empty() {
            return Ok(status);
        }
        if !poll.pause() {
            return Err(join(missing, ", "));
        }
    }
}
