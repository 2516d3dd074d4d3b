//! `drbdadm`: its command line, and the commands that only print.

use crate::model::{Fleet, Replica, Resource, Version};
use crate::programs::drbd_gi::MetaData;
use crate::programs::{Ctx, Printed, drbd_text, drbdadm_change, drbdadm_conf, drbdadm_disk, misc};
use xen_drbd::core::drbd::{Disk, DrbdVersion};

/// A resource or volume on the command line.
#[derive(Debug, Clone)]
pub struct Target {
    pub resource: String,
    /// The index of the volume in the resource.
    pub volume: Option<usize>,
    /// The peer in `RES:PEER`.
    pub peer: Option<String>,
}

pub struct Arguments<'a> {
    /// The version of DRBD on the host.
    pub generation: DrbdVersion,
    /// The arguments that begin with a dash.
    pub options: Vec<&'a str>,
    pub targets: Vec<Target>,
}

pub fn run(ctx: &Ctx<'_>, args: &[&str]) -> Printed {
    let (generation, utils) = ctx
        .lab
        .with(|f| (f.host(ctx.host).drbd, f.host(ctx.host).utils));
    if args.iter().any(|a| matches!(*a, "--version" | "-V")) {
        return Printed::ok(misc::drbd_versions(generation, (utils.major, utils.minor)));
    }
    if let ["-c", "-", "dump-xml", ..] = args {
        return drbdadm_conf::dump_xml_of_input(ctx, generation);
    }
    let args = args.iter().copied().filter(|arg| *arg != "--");
    let (options, words): (Vec<&str>, Vec<&str>) = args.partition(|arg| arg.starts_with('-'));
    let Some((command, operands)) = words.split_first() else {
        return Printed {
            code: 1,
            out: "\nUSAGE: drbdadm COMMAND [OPTION...] {all|RESOURCE...}\n\nNo command specified\n"
                .to_string(),
            ..Printed::default()
        };
    };
    // The model calls the handlers of drbd.conf itself.
    if EVENTS.contains(command) {
        return Printed::ok("");
    }
    if let Err(why) = ctx.lab.with(|f| f.read_resource_files(ctx.host)) {
        return Printed::fail(10, why);
    }
    if *command == "sh-resources" {
        return sh_resources(ctx, generation, operands);
    }
    if !COMMANDS.contains(command) {
        return Printed::fail(1, format!("drbdadm: Unknown command '{command}'\n"));
    }
    if *command == "sh-nop" {
        return Printed::ok("");
    }
    let operands = match operands {
        [] if matches!(*command, "status" | "dump" | "dump-xml") => &["all"],
        [] => {
            return Printed {
                code: 1,
                out: format!(
                    "USAGE: drbdadm {command} [OPTION...] {{all|RESOURCE...}}\n\nVersion: {}.{}.0 (api:1)\n\nNo resource names specified\n",
                    utils.major, utils.minor
                ),
                ..Printed::default()
            };
        }
        operands => operands,
    };
    let targets = match ctx.lab.with(|f| targets(f, ctx.host, command, operands)) {
        Ok(targets) => targets,
        Err(printed) => return printed,
    };
    let arguments = Arguments {
        generation,
        options,
        targets,
    };
    match *command {
        "dump" => drbdadm_conf::dump(ctx, &arguments, operands == ["all"]),
        "dump-xml" => drbdadm_conf::dump_xml(ctx, &arguments, operands == ["all"]),
        "sh-resource" | "sh-dev" | "sh-minor" | "sh-ll-dev" => sh(ctx, command, &arguments),
        "role" | "state" | "cstate" | "dstate" | "status" | "get-gi" | "show-gi" => {
            show(ctx, command, &arguments)
        }
        _ => drbdadm_change::run(ctx, command, &arguments),
    }
}

const EVENTS: [&str; 8] = [
    "out-of-sync",
    "split-brain",
    "before-resync-source",
    "fence-peer",
    "disconnected",
    "initial-split-brain",
    "before-resync-target",
    "after-resync-target",
];

/// The commands that are simulated, besides `sh-resources`.
const COMMANDS: [&str; 37] = [
    "resize",
    "check-resize",
    "del-peer",
    "forget-peer",
    "role",
    "state",
    "cstate",
    "dstate",
    "status",
    "primary",
    "secondary",
    "net-options",
    "disk-options",
    "connect",
    "disconnect",
    "create-md",
    "up",
    "down",
    "adjust",
    "dump",
    "dump-xml",
    "sh-resource",
    "sh-dev",
    "sh-minor",
    "sh-ll-dev",
    "sh-nop",
    "outdate",
    "attach",
    "detach",
    "invalidate",
    "invalidate-remote",
    "verify",
    "wait-connect",
    "get-gi",
    "show-gi",
    "suspend-io",
    "resume-io",
];

fn sh_resources(ctx: &Ctx<'_>, generation: DrbdVersion, operands: &[&str]) -> Printed {
    let names = ctx.lab.with(|f| f.resources_of(ctx.host));
    let out = if generation == DrbdVersion::V9 {
        names.iter().map(|n| format!("{n}\n")).collect()
    } else {
        names.join(" ") + "\n"
    };
    let err = if operands.is_empty() {
        ""
    } else {
        "This command will ignore resource names!\n"
    };
    Printed {
        out,
        err: err.to_string(),
        ..Printed::default()
    }
}

/// Finds the resources on the command line, or fails as `drbdadm` does.
fn targets(
    f: &Fleet,
    host: &str,
    command: &str,
    operands: &[&str],
) -> Result<Vec<Target>, Printed> {
    let all = f.resources.iter().filter(|r| r.is_in_file_of(host));
    let all: Vec<&Resource> = all.collect();
    let mut targets = Vec::new();
    for (at, word) in operands.iter().enumerate() {
        // As drbdadm 9.22: the first peer that is named hides the others of its resource.
        if let Some((resource, peer)) = word.split_once(':')
            && command == "get-gi"
            && operands[..at]
                .iter()
                .any(|it| it.starts_with(&format!("{resource}:")))
        {
            return Err(Printed::fail(
                1,
                format!("Connection '{peer}' has the ignore flag set\n"),
            ));
        }
        match *word {
            "all" => targets.extend(all.iter().map(|r| Target {
                resource: r.name.clone(),
                volume: None,
                peer: None,
            })),
            word => targets.push(target(f.host(host).drbd, &all, command, word)?),
        }
    }
    Ok(targets)
}

/// Finds `RES`, `RES/VOLUME`, `RES:PEER`, `RES:PEER/VOLUME` or `minor-N`.
fn target(
    generation: DrbdVersion,
    all: &[&Resource],
    command: &str,
    word: &str,
) -> Result<Target, Printed> {
    if let Some(minor) = word.strip_prefix("minor-") {
        let found = all.iter().find_map(|r| {
            let mut minors = r.volumes.iter().map(|v| v.minor.to_string());
            Some((r, minors.position(|m| m == minor)?))
        });
        let (resource, at) = found.ok_or_else(|| not_defined(generation, word))?;
        // 8.4 takes a minor for a volume, which `sh-resource` refuses.
        if generation == DrbdVersion::V84 && command == "sh-resource" {
            return Err(whole_resources_only(command));
        }
        return Ok(Target {
            resource: resource.name.clone(),
            volume: Some(at),
            peer: None,
        });
    }
    if word.starts_with('/') {
        let rest = match generation {
            DrbdVersion::V83 => return Err(not_defined(generation, word)),
            DrbdVersion::V84 => word.trim_start_matches('/'),
            DrbdVersion::V9 => word.rsplit('/').next().unwrap_or(word),
        };
        return Err(Printed::fail(20, format!("{rest} is not a valid number\n")));
    }
    let (name, number) = word
        .split_once('/')
        .map_or((word, None), |(n, v)| (n, Some(v)));
    let (name, peer) = name
        .split_once(':')
        .map_or((name, None), |(n, p)| (n, Some(p.to_string())));
    let operand = word;
    let word = word.split(':').next().unwrap_or(word);
    let takes_volumes = command.starts_with("sh-") || command.ends_with("-gi");
    let resource = all.iter().find(|r| r.name == name);
    let resource = resource.ok_or_else(|| not_defined(generation, word))?;
    if peer
        .as_ref()
        .is_some_and(|it| !resource.on.contains_key(it))
    {
        let why = format!("Not a valid connection ({operand}) for this host\n");
        return Err(Printed::fail(1, why));
    }
    let volume = match number {
        None => None,
        Some(_) if generation == DrbdVersion::V83 => return Err(not_defined(generation, word)),
        Some(_) if generation == DrbdVersion::V9 && !takes_volumes => {
            return Err(whole_resources_only(command));
        }
        Some(number) => {
            let mut numbers = resource.volumes.iter().map(|v| v.number.to_string());
            match numbers.position(|n| n == number) {
                None if generation == DrbdVersion::V9 => {
                    return Err(Printed::fail(
                        1,
                        format!("Resource '{name}' has no volume {number}\n"),
                    ));
                }
                None => return Err(not_defined(generation, word)),
                found => found,
            }
        }
    };
    Ok(Target {
        resource: name.to_string(),
        volume,
        peer,
    })
}

fn not_defined(generation: DrbdVersion, word: &str) -> Printed {
    let tail = if generation == DrbdVersion::V83 {
        "."
    } else {
        " (for this host)."
    };
    Printed::fail(1, format!("'{word}' not defined in your config{tail}\n"))
}

fn whole_resources_only(command: &str) -> Printed {
    Printed::fail(
        1,
        format!("{command} operates on whole resources, but you specified a specific volume!\n"),
    )
}

/// The indexes of the volumes that a target stands for.
pub fn volumes(resource: &Resource, target: &Target) -> Vec<usize> {
    target
        .volume
        .map_or_else(|| (0..resource.volumes.len()).collect(), |at| vec![at])
}

fn sh(ctx: &Ctx<'_>, command: &str, arguments: &Arguments<'_>) -> Printed {
    ctx.lab.with(|f| {
        let mut out = String::new();
        for target in &arguments.targets {
            let Some(resource) = f.resource(&target.resource) else {
                continue;
            };
            if command == "sh-resource" {
                out += &format!("{}\n", resource.name);
                continue;
            }
            for at in volumes(resource, target) {
                let volume = &resource.volumes_on(ctx.host)[at];
                out += &match command {
                    "sh-dev" => format!("{}\n", volume.device),
                    "sh-minor" => format!("{}\n", volume.minor),
                    _ => format!("{}\n", volume.disk),
                };
            }
        }
        Printed::ok(out)
    })
}

/// For example `Command 'drbdsetup-84 role 0' terminated with exit code 10`.
pub fn terminated(generation: DrbdVersion, command: &str, operand: &str, code: i32) -> String {
    match generation {
        DrbdVersion::V83 => {
            format!("Command 'drbdsetup {operand} {command}' terminated with exit code {code}\n")
        }
        DrbdVersion::V84 => {
            format!("Command 'drbdsetup-84 {command} {operand}' terminated with exit code {code}\n")
        }
        DrbdVersion::V9 => {
            format!("Command 'drbdsetup {command} {operand}' terminated with exit code {code}\n")
        }
    }
}

/// DRBD 8's error for a minor that the kernel does not have.
pub fn no_minor(generation: DrbdVersion, command: &str, minor: u32) -> String {
    let what = if generation == DrbdVersion::V83 {
        String::new()
    } else {
        "additional info from kernel:\nunknown minor\n".to_string()
    };
    format!(
        "{minor}: Failure: (127) Device minor not allocated\n{what}{}",
        terminated(generation, command, &minor.to_string(), 10)
    )
}

fn show(ctx: &Ctx<'_>, command: &str, arguments: &Arguments<'_>) -> Printed {
    if command == "status" {
        return status(ctx, arguments);
    }
    let command = if command == "state" { "role" } else { command };
    let mut printed = Printed::default();
    ctx.lab.with(|f| {
        for target in &arguments.targets {
            let Some(resource) = f.resource(&target.resource) else {
                continue;
            };
            let one = show_one(f, ctx.host, arguments.generation, command, resource, target);
            printed.out += &one.out;
            printed.err += &one.err;
            printed.code = printed.code.max(one.code);
        }
    });
    printed
}

fn show_one(
    f: &Fleet,
    host: &str,
    generation: DrbdVersion,
    command: &str,
    resource: &Resource,
    target: &Target,
) -> Printed {
    let Some(replica) = resource.on.get(host) else {
        return Printed::default();
    };
    match command {
        "dstate" | "get-gi" | "show-gi" if replica.blank && !replica.up => {
            drbdadm_disk::no_meta_data(generation, resource, command)
        }
        // drbdadm reads the meta data, which has Consistent instead of UpToDate.
        "dstate" if !replica.up => {
            let disks = volumes(resource, target).into_iter();
            let disks = disks.map(|at| match &replica.disks[at] {
                Disk::UpToDate => format!("{}\n", Disk::Consistent),
                disk => format!("{disk}\n"),
            });
            Printed::ok(disks.collect::<String>())
        }
        "get-gi" | "show-gi" => generations(generation, command, resource, replica, target),
        _ if generation == DrbdVersion::V9 && !replica.up => not_up9(command, resource, replica),
        _ if generation == DrbdVersion::V9 => {
            let utils = f.host(host).utils;
            Printed::ok(show9(utils, command, resource, replica, target))
        }
        _ => show8(generation, command, resource, replica, target),
    }
}

/// For each volume and each peer that the target stands for.
pub fn generations(
    version: DrbdVersion,
    command: &str,
    resource: &Resource,
    replica: &Replica,
    target: &Target,
) -> Printed {
    let mut printed = Printed::default();
    for volume in volumes(resource, target) {
        for peer in replica.peers.keys() {
            if target.peer.as_ref().is_some_and(|only| only != peer) {
                continue;
            }
            let meta_data = MetaData {
                version,
                resource,
                replica,
                peer,
                volume,
            };
            let one = meta_data.print(command);
            printed.out += &one.out;
            printed.err += &one.err;
            printed.code = printed.code.max(one.code);
        }
    }
    printed
}

fn not_up9(command: &str, resource: &Resource, replica: &Replica) -> Printed {
    let name = &resource.name;
    let err = match command {
        "role" => format!(
            "{name}: Unknown resource\n{}",
            terminated(DrbdVersion::V9, "role", name, 10)
        ),
        _ => {
            let peer = replica.peers.keys().next();
            let node = peer
                .and_then(|p| resource.on.get(p))
                .map_or(0, |r| r.node_id);
            format!(
                "{name}: Failure: (158) Unknown resource\n{name}: No such connection\n{}",
                terminated(DrbdVersion::V9, command, &format!("{name} {node}"), 10)
            )
        }
    };
    Printed::fail(10, err)
}

fn show9(
    utils: Version,
    command: &str,
    resource: &Resource,
    replica: &Replica,
    target: &Target,
) -> String {
    match command {
        "role" => {
            // drbd-utils 9.22 ignore the peer and print the local role.
            let peer = target.peer.as_ref();
            let peer = peer.filter(|_| utils >= Version::new(9, 24));
            match peer.and_then(|p| replica.peers.get(p)) {
                Some(link) => format!("{}\n", link.seen_role),
                None => format!("{}\n", replica.role),
            }
        }
        "cstate" => replica
            .peers
            .iter()
            .filter(|(p, _)| target.peer.as_ref().is_none_or(|t| t == *p))
            .map(|(_, l)| format!("{}\n", l.state))
            .collect(),
        _ => volumes(resource, target)
            .into_iter()
            .map(|at| drbd_text::disks(replica, at) + "\n")
            .collect(),
    }
}

fn show8(
    generation: DrbdVersion,
    command: &str,
    resource: &Resource,
    replica: &Replica,
    target: &Target,
) -> Printed {
    let mut printed = Printed::default();
    for at in volumes(resource, target) {
        if !replica.up {
            printed.err += &no_minor(generation, command, resource.volumes[at].minor);
            if generation == DrbdVersion::V83 {
                let name = &resource.name;
                printed.err += &format!("drbdadm {command} {name}: exited with code 10\n");
            }
            printed.code = 10;
            continue;
        }
        printed.out += &match command {
            "role" => drbd_text::roles8(replica),
            "cstate" => drbd_text::peer8(replica)
                .map_or_else(|| "StandAlone".to_string(), |(_, l)| drbd_text::cstate8(l)),
            _ => drbd_text::disks(replica, at),
        };
        printed.out.push('\n');
    }
    printed
}

fn status(ctx: &Ctx<'_>, arguments: &Arguments<'_>) -> Printed {
    if let Some(option) = arguments
        .options
        .iter()
        .find(|o| !matches!(**o, "--verbose" | "-v"))
    {
        return Printed::fail(
            1,
            format!("drbdadm: unrecognized option '{option}'\ntry 'drbdadm help'\n"),
        );
    }
    if arguments.generation == DrbdVersion::V83 {
        return ctx.lab.with(|f| status83(f, ctx.host));
    }
    ctx.lab.with(|f| {
        let mut printed = Printed::default();
        for target in &arguments.targets {
            let Some(resource) = f.resource(&target.resource) else {
                continue;
            };
            if resource.on.get(ctx.host).is_some_and(|r| r.up) {
                printed.out += &drbd_text::status(f, ctx.host, resource);
                continue;
            }
            if arguments.generation == DrbdVersion::V9
                && !f
                    .resources
                    .iter()
                    .any(|r| r.on.get(ctx.host).is_some_and(|r| r.up))
            {
                printed.out = "# No currently configured DRBD found.\n".to_string();
            }
            printed.err += &format!(
                "{0}: No such resource\n{1}",
                resource.name,
                terminated(arguments.generation, "status", &resource.name, 10)
            );
            printed.code = 10;
        }
        printed
    })
}

fn status83(f: &Fleet, host: &str) -> Printed {
    let mut out =
        "<drbd-status version=\"8.3.16\" api=\"88\">\n<resources config_file=\"/etc/drbd.conf\">\n"
            .to_string();
    for resource in &f.resources {
        let Some(replica) = resource.on.get(host) else {
            continue;
        };
        let minor = resource.volumes[0].minor;
        let name = &resource.name;
        match drbd_text::peer8(replica).filter(|_| replica.up) {
            Some((_, link)) => {
                let seen = link.seen_disks.first().cloned().unwrap_or(Disk::Unknown);
                out += &format!(
                    "<resource minor=\"{minor}\" name=\"{name}\" cs=\"{}\" ro1=\"{}\" ro2=\"{}\" ds1=\"{}\" ds2=\"{seen}\" />\n",
                    drbd_text::cstate8(link),
                    replica.role,
                    link.seen_role,
                    replica.disks[0]
                );
            }
            None => {
                out += &format!(
                    "<!-- resource minor=\"{minor}\" name=\"{name}\" not available or not yet created -->\n"
                )
            }
        }
    }
    Printed::ok(out + "</resources>\n</drbd-status>\n")
}
