//! The parts of `failover --fleet` that a survivor does: starting its share, and saving that the
//! hosts are dead.
//!
//! Each part is a `failover ALL` with hidden options, in a worker process of its own. The worker
//! for another host passes its command on, and so do its signals.

use crate::cli::xen_migrate::{FailoverArgs, FailoverPart};
use crate::core::exit::{CommandResult, Exit};
use crate::core::fleet::{Fleet, RoomPlan};
use crate::core::names::{HostName, join, unique};
use crate::failover::overlooked;
use crate::failover::whole_host::{self, ask, declaration, select, workers};
use crate::fleet;
use crate::host::context::Context;
use crate::host::observe::{hostname, inspect};
use crate::host::store::history;
use crate::migration::recover;
use crate::msg;
use crate::system::{To, WorkerEvent};

/// How many hosts save the declaration at the same time. Each logs in to all others for that, and
/// sshd turns away more than ten logins at once.
const MAX_PARALLEL_DECLARATIONS: usize = 8;

/// Does the part that `args` names, here or on the host of `--on`.
pub(in crate::failover) fn run_part(
    context: Context<'_>,
    args: &FailoverArgs,
    dead: &HostName,
) -> CommandResult {
    let us = hostname::host(context.system)?;
    if let Some(host) = &args.part.on {
        return fleet::pass_command(context, &us, host, part_words(args, dead, &args.part));
    }
    if args.part.only_declare {
        return declare(context, args, dead);
    }
    // The failover of each domU makes all checks and probes itself.
    let replicas = inspect::drbd_state(context.system, &us).replicas;
    let exits = workers::run_failovers(context, args, dead, &us, &replicas, &args.part.share);
    Ok(recover::combined_exit(&exits))
}

/// Probes the dead hosts, and saves the declaration as a `failover ALL` with nothing to start does.
fn declare(context: Context<'_>, args: &FailoverArgs, dead: &HostName) -> CommandResult {
    let all_dead = whole_host::named_dead_hosts(args, dead);
    let host_state = whole_host::inspect_with_copies(context)?;
    let cache = host_state.to_cache();
    let fleet = ask::ask_fleet_with_host_state(context, host_state, &all_dead)?;
    let selection = select::find_orphans(context, args, &fleet, &all_dead);
    let exit =
        declaration::declare_and_repair(context, args, &fleet.here.host, &selection.declaration);
    crate::failover::warn_of_maintenance(context);
    if overlooked::report_broken_configs(context, args, cache) {
        return Ok(exit.combined_with(Exit::PartlyFailed));
    }
    Ok(exit)
}

/// The verb and the options of a part.
fn part_words(args: &FailoverArgs, dead: &HostName, part: &FailoverPart) -> Vec<String> {
    let mut words = vec![
        "failover".to_string(),
        "ALL".to_string(),
        format!("--host={dead}"),
        format!("--reason={}", args.reason.trim()),
    ];
    words.extend(args.dead.iter().map(|host| format!("--dead={host}")));
    words.extend(args.except.iter().map(|domu| format!("--except={domu}")));
    words.extend(part.share.iter().map(|domu| format!("--share={domu}")));
    for (flag, is_set) in [
        ("--yes", true),
        ("--only-declare", part.only_declare),
        ("--accept-old-data", args.accept_old_data),
        ("--unattended", args.unattended),
        ("--dry-run", args.dry_run),
        ("--verbose", args.verbosity.verbose),
        ("--quiet", args.verbosity.quiet),
    ] {
        if is_set {
            words.push(flag.to_string());
        }
    }
    words
}

/// Runs the parts of one failover on the survivors.
pub(super) struct PartRunner<'a> {
    pub context: Context<'a>,
    pub args: &'a FailoverArgs,
    pub dead: &'a HostName,
    pub fleet: &'a Fleet,
}

impl PartRunner<'_> {
    /// Whether the host can be made to do its parts.
    pub(super) fn can_command(&self, host: &HostName) -> bool {
        *host == self.fleet.here.host || self.fleet.accepts_commands(host)
    }

    fn argv(&self, host: &HostName, part: &FailoverPart) -> Vec<String> {
        let mut argv = vec!["xen-migrate".to_string()];
        argv.extend(part_words(self.args, self.dead, part));
        if *host != self.fleet.here.host {
            argv.push(format!("--on={}", self.fleet.contact_name_of(host)));
        } else {
            let deniers = self.fleet.hosts_that_deny_the_key();
            argv.extend(deniers.iter().map(|host| format!("--denied-by={host}")));
        }
        argv.extend(history::worker_options(self.context));
        argv
    }

    /// Has all hosts start their shares side by side, and returns the exit code of each.
    pub(super) fn start_shares(&self, plan: &RoomPlan) -> Vec<Exit> {
        let context = self.context;
        let mut shares = Vec::from_iter(plan.shares());
        shares.retain(|(host, _)| self.can_command(host));
        let mut waiting = shares.iter();
        let mut last_speaker = None;
        let mut exits = Vec::new();
        context.system.run_workers(&mut |event| {
            match event {
                WorkerEvent::SlotFree if !context.should_stop() => {
                    let (host, share) = waiting.next()?;
                    let share = share.clone();
                    return Some(self.argv(
                        host,
                        &FailoverPart {
                            share,
                            ..FailoverPart::default()
                        },
                    ));
                }
                WorkerEvent::SlotFree => {}
                // A result names its host. An error does not.
                WorkerEvent::Line {
                    to: To::Out, line, ..
                } => context.console.say(To::Out, line),
                WorkerEvent::Line { worker, line, .. } => {
                    if last_speaker.replace(worker) != Some(worker) {
                        context.err(msg!("On {}:", shares[worker].0));
                    }
                    context.console.say(To::Err, line);
                }
                WorkerEvent::Ended { code, .. } => {
                    exits.push(code.map_or(Exit::Failed, Exit::from_code))
                }
            }
            None
        });
        exits
    }

    /// Has these hosts save that the others are dead. Returns whether all have succeeded.
    pub(super) fn declare_on(&self, mut waiting: Vec<&HostName>) -> bool {
        let context = self.context;
        let part = FailoverPart {
            only_declare: true,
            ..FailoverPart::default()
        };
        let mut begun: Vec<(&HostName, Vec<String>)> = Vec::new();
        let mut running: Vec<&HostName> = Vec::new();
        let mut has_failed = false;
        context.system.run_workers(&mut |event| {
            match event {
                WorkerEvent::SlotFree => {
                    if running.len() == MAX_PARALLEL_DECLARATIONS || context.should_stop() {
                        return None;
                    }
                    let is_free = |host: &&HostName| {
                        !running.iter().any(|other| self.would_collide(host, other))
                    };
                    let host = waiting.remove(waiting.iter().position(is_free)?);
                    running.push(host);
                    begun.push((host, Vec::new()));
                    return Some(self.argv(host, &part));
                }
                WorkerEvent::Line { worker, line, .. } => begun[worker].1.push(line.to_string()),
                WorkerEvent::Ended { worker, code } => {
                    running.retain(|host| *host != begun[worker].0);
                    has_failed |= code != Some(0);
                }
            }
            None
        });
        print_outputs(context, &begun);
        !has_failed && waiting.is_empty()
    }

    /// Whether two survivors have a resource in common with a dead host. A declaration may promote
    /// and resync such a resource, so they take turns.
    fn would_collide(&self, host: &HostName, other: &HostName) -> bool {
        let all_dead = whole_host::named_dead_hosts(self.args, self.dead);
        let mut resources = self
            .fleet
            .inventory_of(host)
            .into_iter()
            .flat_map(|it| &it.configured);
        resources.any(|resource| {
            resource.has_host(other) && all_dead.iter().any(|dead| resource.has_host(dead))
        })
    }
}

/// Prints the output of each host. What several have said alike is printed once.
fn print_outputs(context: Context<'_>, outputs: &[(&HostName, Vec<String>)]) {
    for lines in unique(outputs.iter().map(|(_, lines)| lines)) {
        if lines.is_empty() {
            continue;
        }
        let hosts = outputs
            .iter()
            .filter(|(_, other)| other == lines)
            .map(|(host, _)| host);
        context.err(msg!("On {}:", join(hosts, ", ")));
        for line in lines {
            context.console.say(To::Err, line);
        }
    }
}
