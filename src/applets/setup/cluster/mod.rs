//! `setup ALL --cluster`: shows or installs the cluster that watches the hosts. `--no-cluster`
//! removes it.
//!
//! That cluster runs no domU, so it is simply restarted on all hosts when its members change. It
//! gets its fence device only once all hosts have joined.

pub(super) mod steps;

use super::all_hosts::FleetSetup;
use super::steps::SetupStep;
use crate::cli::xen_migrate::SetupArgs;
use crate::core::advice::Advice;
use crate::core::advice::Note;
use crate::core::cluster::config::{COROSYNC_CONF, ClusterConfig, RESOURCE_IDS};
use crate::core::cluster::plan::ClusterFacts;
use crate::core::cluster::status::{ClusterNode, ClusterStatus, NodeState};
use crate::core::command::OwnCommand;
use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::core::message::{Message, ToMessage};
use crate::core::names::{HostName, join, unique};
use crate::core::power::{WayReading, has_power};
use crate::host::context::Context;
use crate::host::observe::cluster_status;
use crate::msg;
use crate::power;
use crate::system::{SleepEnd, To};
use std::time::Duration;
use steps::ClusterStep;

/// How long the hosts may take to form the cluster, and then to start its resource.
const JOIN_LIMIT: Duration = Duration::from_secs(240);

/// The size that `corosync-keygen` gives the key.
const KEY_BYTES: usize = 256;

pub(super) fn set_up(setup: &mut FleetSetup<'_>, args: &SetupArgs) -> CommandResult {
    let context = setup.context;
    let facts = inspect(setup)?;
    let config = facts.plan(args.watchdog).map_err(refusal)?;
    check_switches(context, &config)?;
    print_plan(context, &config);

    let command = if args.watchdog {
        format!("{} --watchdog", OwnCommand::SetupCluster)
    } else {
        OwnCommand::SetupCluster.to_string()
    };
    if !args.install {
        print_drbd_conf(context, &facts, setup.program_here());
        context.out(msg!(
            "No changes made. To install it: {}",
            Message::command(command)
        ));
        return Ok(Exit::Done);
    }
    let again = Advice::Do(msg!(
        "The set-up is not complete. Repeat it: {}",
        Message::command(command)
    ));
    install(setup, args, &facts, &config).map_err(|failure| failure.with_advice(again))?;
    context.out(msg!(
        "The cluster is running, and watches all {} hosts.",
        config.members.len()
    ));
    print_drbd_conf(context, &facts, setup.program_here());
    Ok(Exit::Done)
}

pub(super) fn remove(setup: &mut FleetSetup<'_>, args: &SetupArgs) -> CommandResult {
    let context = setup.context;
    let facts = inspect(setup)?;
    let members = facts.hosts_where(|facts| facts.our_config().is_some());
    if members.is_empty() {
        context.out(msg!("No host has a cluster that xen-migrate has made."));
        return Ok(Exit::Done);
    }
    let obstacles = facts.obstacles_to_removal();
    if !obstacles.is_empty() {
        return Err(refusal(obstacles));
    }
    if !args.install {
        context.out(msg!(
            "Would stop and remove the cluster on: {}",
            join(members, ", ")
        ));
        context.out(msg!("No changes made. To remove it, add: {}", "--install"));
        return Ok(Exit::Done);
    }
    setup.keep_only(&members);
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
    let reports = setup.on_each_host(|_| SetupStep::Cluster(ClusterStep::Inspect(hosts.clone())));
    let facts: Option<Vec<_>> = reports.into_iter().map(|report| report.cluster).collect();
    match facts {
        Some(facts) if !was_any_missed => Ok(ClusterFacts(hosts.into_iter().zip(facts).collect())),
        _ => Err(Failure::new(
            Exit::Unreachable,
            msg!("This needs all hosts. No changes made."),
        )),
    }
}

fn refusal(obstacles: Vec<Note>) -> Failure {
    let lines = obstacles.iter().map(Note::to_message);
    Failure::new(
        Exit::Refused,
        msg!("No changes made.\n{}", Message::join(lines, "\n")),
    )
}

/// Every host is up, so a switch that says "off" is another machine's, and would prove a lie.
fn check_switches(context: Context<'_>, config: &ClusterConfig) -> CommandResult<()> {
    let table = power::read_table(context.system)?;
    let mut obstacles = Vec::new();
    let ways: Vec<_> = table
        .ways
        .iter()
        .filter(|way| config.has_member(&way.host))
        .collect();
    let mut readings = power::read(context.system, &ways);
    for host in config.names() {
        let own: Vec<_> = readings
            .extract_if(.., |reading| reading.way.host.same_host(&host))
            .collect();
        let see = OwnCommand::Power(&host).as_see();
        if let Some(what) = own.iter().find_map(WayReading::fault_if_host_is_up) {
            obstacles.push(Note::new(msg!("{}: {}", host, what), [see]));
        } else if !own.is_empty() && has_power(&own).is_none() && !config.has_watchdog {
            obstacles.push(Note::new(
                msg!("{}: none of its switches answers", host),
                [see],
            ));
        }
    }
    if obstacles.is_empty() {
        Ok(())
    } else {
        Err(refusal(obstacles))
    }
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
    if config.members[0].addresses.len() == 1 {
        context.out(msg!(
            "The cluster has one network. A host that loses it is fenced, although it is well."
        ));
    }
}

/// Prints what the operator has to add to drbd.conf, if anything.
fn print_drbd_conf(context: Context<'_>, facts: &ClusterFacts, program: &str) {
    let resources = unique(facts.0.iter().flat_map(|(_, facts)| &facts.unprotected));
    if resources.is_empty() {
        context.out(msg!("drbd.conf needs no change."));
        return;
    }
    let executable = format!("{}xen-drbd", program.trim_end_matches("xen-migrate"));
    context.out(msg!(
        "\nWhen the cluster runs, put this into drbd.conf on every host, and run there: {}\nUntil then, nothing fails over by itself on: {}",
        Message::command("drbdadm adjust all"),
        join(resources, ", ")
    ));
    let fencing = if facts.hosts_where(|facts| facts.has_drbd9).is_empty() {
        "net { protocol C; }\ndisk { fencing resource-and-stonith; }"
    } else {
        "net { protocol C; fencing resource-and-stonith; }"
    };
    print_indented(
        context,
        &format!(
            "\
{fencing}
handlers {{
    fence-peer \"{executable} fence-peer\";
    after-resync-target \"{executable} after-resync-target\";
}}"
        ),
    );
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
) -> CommandResult<()> {
    let (context, system) = (setup.context, setup.context.system);
    setup.connect(&args.key_type);
    if setup.has_problems {
        return Err(failed(msg!("Not all hosts are connected.")));
    }
    if config.has_watchdog {
        on_all_hosts(setup, ClusterStep::PrepareWatchdog)?;
    }
    if facts.needs_restart(config) {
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

    let status = wait_for_all(context, config, |node| node.state == NodeState::Online)
        .map_err(|hosts| failed(msg!("These have not joined the cluster: {}. Corosync needs the UDP ports 5405 and 5406.", hosts)))?;
    for retired in status
        .nodes
        .iter()
        .filter(|node| !config.has_member(&node.name))
    {
        let words = ["--force", "--remove", retired.name.as_str()];
        cluster_status::run_tool(system, "crm_node", &words).map_err(failed)?;
    }
    let xml = config.pacemaker_xml();
    let words = [
        "--modify",
        "--allow-create",
        "--scope",
        "configuration",
        "--xml-text",
        &xml,
    ];
    cluster_status::run_tool(system, "cibadmin", &words).map_err(failed)?;
    wait_for_all(context, config, |node| node.is_watching).map_err(|hosts| {
        failed(msg!(
            "Pacemaker has not started its resource on {}; see crm_mon -1 -r -f.",
            hosts
        ))
    })?;
    Ok(())
}

/// Fails if the step fails anywhere, since the next one would not be safe then.
fn on_all_hosts(setup: &mut FleetSetup<'_>, step: ClusterStep) -> CommandResult<()> {
    setup.on_each_host(|_| SetupStep::Cluster(step.clone()));
    if setup.has_problems {
        return Err(failed(msg!(
            "The cluster may be stopped now. Until it runs, nothing fails over, and a domU can stall if its standby dies."
        )));
    }
    Ok(())
}

/// Waits until all members are as wanted. The error names those that are not.
fn wait_for_all(
    context: Context<'_>,
    config: &ClusterConfig,
    is_as_wanted: fn(&ClusterNode) -> bool,
) -> Result<ClusterStatus, String> {
    let until = context.system.clock() + JOIN_LIMIT;
    loop {
        let status = cluster_status::status(context.system).unwrap_or_default();
        let mut missing: Vec<HostName> = config.names();
        missing.retain(|host| !status.node(host).is_some_and(is_as_wanted));
        if missing.is_empty() {
            return Ok(status);
        }
        if context.system.clock() >= until
            || context.sleep(Duration::from_secs(2)) == SleepEnd::Interrupted
        {
            return Err(join(missing, ", "));
        }
    }
}
