//! The commands that an operator types, on any host and whether or not they make sense now.

use super::rules;
use super::world::World;
use clap::{Command, CommandFactory};
use libtest_mimic::Failed;
use sim::Fleet;
use sim::driver::{Driver, Ended, Host, services};
use sim::judge::{Recording, truth};
use std::collections::BTreeSet;
use xen_drbd::cli::xen_drbd_auto::XenDrbdAutoCli;
use xen_drbd::cli::xen_migrate::XenMigrateCli;

/// Each with its weight. [`fill_in`] explains the words in capitals.
const COMMANDS: &[(usize, &str)] = &[
    (4, "xen-migrate migrate GUEST"),
    (2, "xen-migrate migrate GUEST HOLDER"),
    (2, "xen-migrate migrate GUEST --cold"),
    (2, "xen-migrate migrate ALL --partial"),
    (2, "xen-migrate reverse GUEST"),
    (1, "xen-migrate reverse ALL"),
    (2, "xen-migrate rebalance"),
    (4, "xen-migrate stop GUEST"),
    (2, "xen-migrate start GUEST"),
    (15, "xen-migrate start IDLE"),
    (4, "xen-migrate restart GUEST"),
    (1, "xen-migrate forget GUEST"),
    (1, "xen-migrate recover"),
    (1, "xen-migrate recover GUEST"),
    (
        9,
        "xen-migrate failover ALL --host DEAD --fleet --reason burnt --yes",
    ),
    (
        3,
        "xen-migrate failover ALL --host DEAD --fleet --reason burnt --except GUEST",
    ),
    (
        2,
        "xen-migrate failover ALL --host DEAD --fleet --power-off --reason burnt",
    ),
    (
        2,
        "xen-migrate failover ALL --host DEAD --reason burnt --accept-old-data",
    ),
    (1, "xen-migrate failover ALL --host DEAD --not-dead"),
    (2, "xen-migrate failover ORPHAN --reason burnt"),
    (1, "xen-drbd-auto force-start ORPHAN --reason burnt"),
    (1, "xen-migrate maintenance --for 2h --reason fan"),
    (1, "xen-migrate maintenance --end"),
    (
        2,
        "xen-migrate maintenance --cluster --for 2h --reason cables",
    ),
    (1, "xen-migrate maintenance --cluster --end"),
    (1, "xen-migrate power SPARE off"),
    (2, "xen-migrate power DEAD on"),
    (1, "xen-migrate init --write"),
    (1, "xen-migrate check --sync"),
    (2, "SETUP"),
    (1, "xen-migrate disk add NEW --size 1G --on HOLDER,OTHER"),
    (2, "xen-migrate disk grow DISK --size SIZE"),
    (9, "xen-migrate disk move DISK --from HOLDER --to OTHER"),
    (5, "xen-migrate disk move ALL --from HOLDER --to OTHER"),
    (30, "xen-migrate disk move ALL --from DEAD --to OTHER"),
    (2, "xen-migrate disk move GUEST --from HOLDER"),
    (5, "xen-migrate disk move ALL --from DEAD --accept-old-data"),
    (40, "xen-migrate disk cancel UNFINISHED"),
    (1, "xen-migrate disk cancel ALL"),
    (1, "xen-migrate disk remove DISK"),
    (15, "xen-migrate disk remove UNUSED"),
    (1, "xen-migrate disk rebuild DISK --on HOLDER"),
    (1, "xen-drbd-auto start"),
    (1, "xen-drbd-auto stop"),
    (1, "xen-drbd-auto restart"),
    (1, "xen-drbd-auto reload"),
    (1, "xen-drbd-auto force-reload"),
];

/// The verbs that change nothing, and `migrate2`, which the others run on their peers.
const NOT_DRAWN: [&str; 7] = [
    "xen-migrate status",
    "xen-migrate where",
    "xen-migrate history",
    "xen-migrate ping",
    "xen-migrate migrate2",
    "xen-drbd-auto status",
    "xen-drbd-auto explain",
];

const DISK_JOBS: &str = "/var/lib/xen-migrate/disk-jobs";

/// The beginnings of the events that change something, after which a command is interrupted.
const STEPS: [&str; 16] = [
    "write /etc/",
    "write /var/",
    "run drbdadm adjust",
    "run drbdadm primary",
    "run drbdadm secondary",
    "run drbdadm net-options",
    "run drbdadm down",
    "run drbdadm up",
    "run drbdadm resize",
    "run lvcreate",
    "run lvextend",
    "run lvrename",
    "run systemctl",
    "run xl shutdown",
    "run xl create /",
    "migration of",
];

fn draw(world: &mut World) -> (Host, String) {
    let lots = COMMANDS.iter();
    let lots = lots.flat_map(|(weight, text)| std::iter::repeat_n(*text, *weight));
    let lots: Vec<&str> = lots.collect();
    loop {
        let template = world.dice.pick(&lots);
        if let Some(command) = fill_in(world, template) {
            return (world.dice.pick(&world.living()), command);
        }
    }
}

/// `None` if nothing fits one of the words now.
fn fill_in(world: &mut World, template: &str) -> Option<String> {
    if template.contains("--cluster") && world.site.cluster.is_none()
        || template.contains("power") && !world.site.has_switches
    {
        return None;
    }
    let guest = world.dice.any_of(&world.guests())?;
    let disks = world.truth(|fleet| fleet.guests[&guest].resources.clone());
    let disk = world.dice.any_of(&disks)?;
    if template.contains("--from DEAD")
        && !world.truth(|fleet| {
            truth::holders(fleet, &guest)
                .iter()
                .any(|it| !truth::is_on(fleet, it))
        })
    {
        return None;
    }
    let has_disk = |fleet: &Fleet, host: Host| {
        fleet
            .resource(&disk)
            .is_some_and(|it| it.is_in_file_of(host))
    };
    let names = |hosts: Vec<Host>| Vec::from_iter(hosts.into_iter().map(String::from));
    // The operator is truthful: this calls every host dead that does not answer.
    let may_call_dead = !world.dead().is_empty() && world.truth(truth::is_calm);
    let can_lose_a_host = world.can_lose_a_host();
    let is_idle = world.truth(|fleet| truth::runs_on(fleet, &guest).is_none());
    let added = world.truth(|fleet| fleet.resources.len());
    let mut command = template.to_string();
    for (word, choices) in [
        ("GUEST", vec![guest.clone()]),
        ("IDLE", Vec::from_iter(is_idle.then(|| guest.clone()))),
        ("ORPHAN", Vec::from_iter(may_call_dead.then_some(guest))),
        ("DISK", vec![disk.clone()]),
        ("NEW", vec![format!("disk{added}")]),
        ("UNUSED", world.truth(unused_disks)),
        ("UNFINISHED", world.truth(unfinished_disks)),
        ("SIZE", vec!["11G".to_string(), "12G".to_string()]),
        ("HOLDER", names(world.hosts_where(has_disk))),
        (
            "OTHER",
            names(world.hosts_where(|it, host| !has_disk(it, host) && truth::is_on(it, host))),
        ),
        ("DEAD", names(world.dead())),
        ("SPARE", names(world.hosts_where(|_, _| can_lose_a_host))),
        ("SETUP", vec![world.site.setup_command()]),
    ] {
        if command.contains(word) {
            command = command.replace(word, &world.dice.any_of(&choices)?);
        }
    }
    Some(command)
}

fn unused_disks(fleet: &Fleet) -> Vec<String> {
    let mut names = Vec::from_iter(fleet.resources.iter().map(|it| it.name.clone()));
    names.retain(|name| fleet.guests.values().all(|it| !it.resources.contains(name)));
    names.retain(|name| !fleet.removed_disks.contains(name));
    names
}

fn unfinished_disks(fleet: &Fleet) -> Vec<String> {
    let hosts = fleet.hosts.values();
    let files = hosts.flat_map(|host| host.files.list(DISK_JOBS).unwrap_or_default());
    // They are called VERB-DISK.json.
    let disk = |file: String| Some(file.strip_suffix(".json")?.split_once('-')?.1.to_string());
    files.filter_map(disk).collect()
}

pub fn any(world: &mut World) -> Result<(), Ended> {
    let (host, command) = draw(world);
    type_and_judge(world, host, &command)
}

pub fn type_and_judge(world: &mut World, host: Host, command: &str) -> Result<(), Ended> {
    let ran = world.run(host, command)?;
    if ran.code == 0 {
        world.count(&format!("`{}` succeeds", verb_of(command)));
    }
    if world.hosts.lab.planned() > 0 {
        // A daemon has made the command take another way than on the copy.
        world.hosts.lab.clear_plan();
        let lines = &mut world.hosts.lines;
        let plan = lines.iter().rposition(|line| line.starts_with("after "));
        lines.remove(plan.expect("the planned accident"));
    }
    services::react(world)?;
    rules::judge_advice(world, &ran);
    Ok(())
}

/// Tries commands on a copy until one changes something, and lets an accident happen in its middle.
pub fn any_interrupted(world: &mut World) -> Result<(), Ended> {
    for _ in 0..3 {
        let (host, command) = draw(world);
        let mut copy = Recording::copy_of(&world.hosts.lab);
        let ran = copy.run_and_agree(host, &command);
        let steps = steps_in(&copy.lab.journal());
        if sim::judge::is_refused(&ran) || steps.len() < 2 {
            continue;
        }
        let index = world.dice.below(steps.len());
        let (place, step) = &steps[index];
        let nth = steps[..=index]
            .iter()
            .filter(|it| **it == steps[index])
            .count();
        let accident = any_accident(world, host);
        world.count(&format!("`{}` is interrupted", verb_of(&command)));
        world.play(format!("after {place} #{nth} {step}: {accident}"))?;
        return type_and_judge(world, host, &command);
    }
    Ok(())
}

/// Each with its host.
fn steps_in(journal: &str) -> Vec<(String, &'static str)> {
    let step = |line: &str| {
        let (head, event) = line.split_once("] ")?;
        let host = head.rsplit(' ').next()?.split_once('[')?.0;
        let step = STEPS.into_iter().find(|it| event.starts_with(it))?;
        Some((host.to_string(), step))
    };
    journal.lines().filter_map(step).collect()
}

fn any_accident(world: &mut World, typed_on: Host) -> String {
    let victim = world.dice.pick(&world.living());
    match (world.dice.below(6), super::faults::any_cut(world)) {
        (0 | 1, _) if world.can_lose_a_host() => format!("power off {victim}"),
        (2, Some(cut)) => cut,
        (3, _) => format!("terminate {typed_on}"),
        _ => format!("kill tools {typed_on}"),
    }
}

/// The verb, with its subcommand for `disk`.
fn verb_of(command: &str) -> String {
    let length = if command.contains(" disk ") { 3 } else { 2 };
    Vec::from_iter(command.split(' ').take(length)).join(" ")
}

fn add_verbs(command: &Command, before: &str, all: &mut Vec<String>) {
    let name = format!("{before}{}", command.get_name());
    for verb in command.get_subcommands().filter(|it| !it.is_hide_set()) {
        add_verbs(verb, &format!("{name} "), all);
    }
    if !command.has_subcommands() {
        all.push(name);
    }
}

/// Draws without typing, in the fleets of the first seeds with one host dead.
pub fn every_verb_is_drawn() -> Result<(), Failed> {
    let mut drawn = BTreeSet::new();
    for seed in 0..8 {
        let mut world = World::new(seed);
        world.hosts.play("pass 1s");
        world.hosts.lab.exchange_keys();
        world
            .hosts
            .play(format!("power off {}", world.site.hosts[0]));
        drawn.extend((0..300).map(|_| draw(&mut world).1));
    }
    let mut missing = Vec::new();
    for mut program in [XenMigrateCli::command(), XenDrbdAutoCli::command()] {
        add_verbs(&program, "", &mut missing);
        let prefix = format!("{} ", program.get_name());
        for command in drawn.iter().filter(|it| it.starts_with(&prefix)) {
            let parsed = program.try_get_matches_from_mut(command.split(' '));
            parsed.map_err(|why| format!("{command}: {why}"))?;
        }
    }
    missing.retain(|verb| {
        let is_drawn = |command: &String| format!("{command} ").starts_with(&format!("{verb} "));
        !NOT_DRAWN.contains(&verb.as_str()) && !drawn.iter().any(is_drawn)
    });
    match missing.is_empty() {
        true => Ok(()),
        false => Err(format!("never drawn: {}", missing.join(", ")).into()),
    }
}
