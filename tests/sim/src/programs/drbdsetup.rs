//! `drbdsetup`.

use crate::model::resource_files::TERMS;
use crate::model::{Fleet, Replica, Resource};
use crate::programs::drbd_size;
use crate::programs::drbdadm::{Target, generations};
use crate::programs::drbdadm_change::{may_be_outdated, net_error, outdate, resume_io, set_role};
use crate::programs::{Ctx, Printed, drbd_text};
use serde_json::Value;
use xen_drbd::core::drbd::{Connection, DrbdVersion, Fencing, Protocol};

/// Of the usage that LINBIT's drbdsetup prints, the first line.
const USAGE_84: &str = "\nUSAGE: drbdsetup command device arguments options\n";

pub fn run(ctx: &Ctx<'_>, args: &[&str]) -> Printed {
    let generation = ctx.lab.with(|f| f.host(ctx.host).drbd);
    let options: Vec<&str> = args
        .iter()
        .filter(|a| a.starts_with('-'))
        .copied()
        .collect();
    let words: Vec<&str> = args
        .iter()
        .filter(|a| !a.starts_with('-'))
        .copied()
        .collect();
    let Some((command, operands)) = words.split_first() else {
        return Printed {
            code: 20,
            out: USAGE_84.to_string(),
            ..Printed::default()
        };
    };
    if generation == DrbdVersion::V83 {
        return run83(ctx, &words);
    }
    match *command {
        "status" => status(ctx, generation, operands.first().copied(), &options),
        "events2" => events2(ctx, operands.first().copied(), &options),
        "show" => show(
            ctx,
            generation,
            operands.first().copied(),
            options.contains(&"--json"),
        ),
        "role" | "cstate" | "dstate" | "primary" | "secondary" => {
            on_one(ctx, generation, command, operands)
        }
        "get-gi" | "show-gi" => ctx
            .lab
            .with(|f| meta_data(f, ctx.host, command, operands))
            .unwrap_or_else(|| Printed::fail(10, "No such peer device\n")),
        "resize" => on_minor(ctx, operands, |f, host, name| {
            drbd_size::resize(f, host, name, &options)
        }),
        "suspend-io" => on_minor(ctx, operands, |f, host, name| {
            f.replica_mut(host, name)
                .expect("it is up")
                .suspended_by_user = true;
            Printed::ok("")
        }),
        "resume-io" => on_minor(ctx, operands, resume_io),
        "check-resize" => on_minor(ctx, operands, drbd_size::note_size),
        "new-current-uuid" if options == ["--clear-bitmap"] => {
            on_minor(ctx, operands, drbd_size::skip_first_sync)
        }
        "down" => match ctx
            .lab
            .with(|f| f.drbd_down(ctx.host, operands.first().unwrap_or(&"")))
        {
            Ok(()) => Printed::ok(""),
            Err(refusal) => Printed::fail(11, format!("State change failed: {}\n", refusal.text())),
        },
        "disk-options" if generation == DrbdVersion::V84 => {
            set_options(ctx, generation, operands, &options)
        }
        "peer-device-options" if generation == DrbdVersion::V9 => {
            set_options(ctx, generation, operands, &options)
        }
        "outdate" => ctx.lab.with(|f| outdate_minor(f, ctx.host, operands)),
        "net-options"
            if !options
                .iter()
                .any(|it| it.starts_with("--allow-two-primaries")) =>
        {
            set_net_options(ctx, generation, operands, &options)
        }
        "net-options" if generation == DrbdVersion::V9 => net_options(ctx, operands, &options),
        _ => Printed {
            code: 20,
            out: USAGE_84.to_string(),
            err: format!("drbdsetup: invalid command '{command}'\n"),
            signal: None,
        },
    }
}

/// `net-options` takes a peer's node id on DRBD 9, and the addresses of both ends on 8.4.
fn set_net_options(
    ctx: &Ctx<'_>,
    generation: DrbdVersion,
    operands: &[&str],
    options: &[&str],
) -> Printed {
    let operand = ctx.lab.with(|f| {
        for resource in up(f, ctx.host) {
            let end =
                |host: &str| format!("ipv4:{}:{}", f.host(host).drbd_address(), resource.port);
            for (peer, link) in &resource.on[ctx.host].peers {
                if generation == DrbdVersion::V9 {
                    if operands == [&resource.name, &resource.on[peer].node_id.to_string()] {
                        return Some(resource.name.clone());
                    }
                } else if link.state != Connection::StandAlone
                    && operands == [end(ctx.host), end(peer)]
                {
                    return Some(resource.volumes_on(ctx.host)[0].minor.to_string());
                }
            }
        }
        None
    });
    match operand {
        Some(operand) if generation == DrbdVersion::V9 => {
            let (fencing, others): (Vec<&str>, Vec<&str>) =
                options.iter().partition(|it| it.starts_with("--fencing="));
            net_options(ctx, operands, &fencing);
            set_options(ctx, generation, &[&operand], &others)
        }
        Some(operand) => set_options(ctx, generation, &[&operand], options),
        None => Printed::fail(10, "Failure: (162) Invalid configuration request\n"),
    }
}

/// The terms, DRBD 8's fencing, and the options of the resync's rate. The model has them once for the whole resource.
fn set_options(
    ctx: &Ctx<'_>,
    generation: DrbdVersion,
    operands: &[&str],
    options: &[&str],
) -> Printed {
    ctx.lab.with(|f| {
        let resource = find(f, ctx.host, generation, operands.first().unwrap_or(&""));
        let name = resource.map_or(String::new(), |it| it.name.clone());
        if !f.replica(ctx.host, &name).is_some_and(|it| it.up) {
            return Printed::fail(10, "Failure: (127) Device minor not allocated\n");
        }
        for option in options {
            let replica = f.replica_mut(ctx.host, &name).expect("it is up");
            let rates = &mut replica.options.rates;
            match option.trim_start_matches('-').split_once('=') {
                Some(("fencing", value)) if generation == DrbdVersion::V84 => {
                    f.set_fencing(ctx.host, &name, value.into())
                }
                Some((term, value)) if TERMS.contains(&term) => {
                    f.set_term(ctx.host, &name, term, value)
                }
                // These are the defaults, which `show` leaves out.
                Some(
                    (name @ "c-min-rate", "250")
                    | (name @ "c-fill-target", "100")
                    | (name @ "c-max-rate", "102400")
                    | (name @ "max-buffers", "2048"),
                ) => drop(rates.remove(name)),
                Some((name, value)) if name.starts_with("c-") || name == "max-buffers" => {
                    drop(rates.insert(name.into(), value.into()))
                }
                _ => return Printed::fail(20, format!("{option} is not simulated\n")),
            }
        }
        Printed::ok("")
    })
}

fn rate_lines(replica: &Replica) -> String {
    let rates = replica.options.rates.iter();
    let rates = rates.filter(|(name, _)| name.starts_with("c-"));
    String::from_iter(rates.map(|(name, value)| format!("                {name:16}\t{value};\n")))
}

fn net_lines(replica: &Replica, indent: usize) -> String {
    let mut lines = String::new();
    if let Some(buffers) = replica.options.rates.get("max-buffers") {
        lines += &format!("{:indent$}max-buffers     \t{buffers};\n", "");
    }
    for name in TERMS {
        if let Some(value) = replica.options.term(name) {
            lines += &format!("{:indent$}{name:16}\t\"{value}\";\n", "");
        }
    }
    lines
}

/// Runs a command that takes a minor with every version of DRBD.
fn on_minor(
    ctx: &Ctx<'_>,
    operands: &[&str],
    command: impl Fn(&mut Fleet, &str, &str) -> Printed,
) -> Printed {
    ctx.lab.with(|f| {
        let resource = find(
            f,
            ctx.host,
            DrbdVersion::V84,
            operands.first().unwrap_or(&""),
        );
        match resource
            .filter(|it| it.on[ctx.host].up)
            .map(|it| it.name.clone())
        {
            Some(name) => command(f, ctx.host, &name),
            None => Printed::fail(10, "Failure: (127) Device minor not allocated\n"),
        }
    })
}

/// `outdate MINOR`. The model outdates all volumes of the resource.
fn outdate_minor(f: &mut Fleet, host: &str, operands: &[&str]) -> Printed {
    let minor = operands.first().copied().unwrap_or_default();
    let Some(name) = find(f, host, DrbdVersion::V84, minor).map(|r| r.name.clone()) else {
        let why = format!("Cannot determine minor device number of device '{minor}'\n");
        return Printed::fail(20, why);
    };
    let is_v9 = f.host(host).drbd == DrbdVersion::V9;
    let why = if is_v9 && f.replica(host, &name).is_some_and(|it| it.is_diskless()) {
        "(-11) Device is diskless, the requested operation requires a disk"
    } else if !may_be_outdated(f, host, &name) {
        "(-6) Refusing to be Outdated while Connected"
    } else {
        return outdate(f, host, &name);
    };
    Printed::fail(11, format!("{minor}: State change failed: {why}\n"))
}

/// `get-gi RESOURCE NODE VOLUME` on DRBD 9, `get-gi MINOR` on 8.4.
fn meta_data(f: &Fleet, host: &str, command: &str, operands: &[&str]) -> Option<Printed> {
    let version = f.host(host).drbd;
    let resource = find(f, host, version, operands.first()?)?;
    let replica = resource.on.get(host).filter(|replica| replica.up)?;
    let mut volumes = resource.volumes_on(host).into_iter();
    let (peer, volume) = match (version, operands) {
        (DrbdVersion::V9, [_, node, number]) => {
            let mut hosts = resource.on.iter();
            let (peer, _) = hosts.find(|(_, other)| other.node_id.to_string() == *node)?;
            let volume = volumes.position(|v| v.number.to_string() == *number)?;
            replica.peers.get(peer)?;
            (Some(peer.clone()), volume)
        }
        (DrbdVersion::V84, [minor]) => (None, volumes.position(|v| v.minor.to_string() == *minor)?),
        _ => return None,
    };
    let target = Target {
        resource: resource.name.clone(),
        volume: Some(volume),
        peer,
    };
    Some(generations(version, command, resource, replica, &target))
}

/// 8.3 has the minor first: `drbdsetup MINOR role`.
fn run83(ctx: &Ctx<'_>, words: &[&str]) -> Printed {
    match words {
        [minor, "show"] => ctx.lab.with(|f| {
            let resource = find(f, ctx.host, DrbdVersion::V83, minor)
                .filter(|r| r.on.get(ctx.host).is_some_and(|r| r.up));
            Printed::ok(resource.map_or_else(String::new, |r| show83(f, ctx.host, r)))
        }),
        [minor, "resume-io"] => on_minor(ctx, &[minor], resume_io),
        [minor, command] => on_one(ctx, DrbdVersion::V83, command, &[minor]),
        _ => Printed {
            code: 20,
            out: USAGE_84.to_string(),
            ..Printed::default()
        },
    }
}

/// The resource of an operand, which is a name for DRBD 9 and a minor for DRBD 8.
fn find<'a>(f: &'a Fleet, host: &str, generation: DrbdVersion, word: &str) -> Option<&'a Resource> {
    f.resources
        .iter()
        .filter(|r| r.on.contains_key(host))
        .filter(|r| match generation {
            DrbdVersion::V9 => r.name == word,
            _ => r
                .volumes_on(host)
                .iter()
                .any(|v| v.minor.to_string() == word || v.device == word),
        })
        // A removed resource may have had the same minor.
        .min_by_key(|r| !r.on[host].up)
}

fn up<'a>(f: &'a Fleet, host: &str) -> Vec<&'a Resource> {
    f.resources
        .iter()
        .filter(|r| r.on.get(host).is_some_and(|r| r.up))
        .collect()
}

fn status(ctx: &Ctx<'_>, generation: DrbdVersion, name: Option<&str>, options: &[&str]) -> Printed {
    let json = options.contains(&"--json");
    if json && generation == DrbdVersion::V84 {
        return Printed {
            code: 20,
            out: USAGE_84.to_string(),
            err: "status: unrecognized option '--json'\n".to_string(),
            signal: None,
        };
    }
    ctx.lab.with(|f| {
        let all = up(f, ctx.host);
        let chosen: Vec<&&Resource> = all
            .iter()
            .filter(|r| name.is_none_or(|n| n == "all" || r.name == n))
            .collect();
        let missing = name.is_some_and(|n| n != "all") && chosen.is_empty();
        let mut printed = Printed::default();
        if json {
            let list: Vec<Value> = chosen
                .iter()
                .filter_map(|r| drbd_text::status_json(f, ctx.host, r))
                .collect();
            printed.out = json_text(&list);
        } else {
            chosen
                .iter()
                .for_each(|r| printed.out += &drbd_text::status(f, ctx.host, r));
            if all.is_empty() {
                printed.out = "# No currently configured DRBD found.\n".to_string();
            }
        }
        if missing {
            printed.err = format!("{}: No such resource\n", name.unwrap_or_default());
            printed.code = 10;
        }
        printed
    })
}

/// A JSON array as drbdsetup prints it: brackets on lines of their own, and an empty line at the
/// end.
fn json_text(list: &[Value]) -> String {
    let items: Vec<String> = list
        .iter()
        .map(|v| serde_json::to_string_pretty(v).unwrap_or_default())
        .collect();
    if items.is_empty() {
        "[\n]\n\n".to_string()
    } else {
        format!("[\n{}\n]\n\n", items.join(",\n"))
    }
}

fn events2(ctx: &Ctx<'_>, name: Option<&str>, options: &[&str]) -> Printed {
    let name = name.filter(|n| *n != "all");
    let dump = || -> Vec<String> {
        ctx.lab.with(|f| {
            let chosen = f
                .resources
                .iter()
                .filter(|r| name.is_none_or(|n| r.name == n));
            chosen
                .flat_map(|r| drbd_text::events2(f, ctx.host, r, options.contains(&"--statistics")))
                .collect()
        })
    };
    let mut known = dump();
    let mut out: String = known.iter().map(|l| format!("{l}\n")).collect();
    out += "exists -\n";
    if options.contains(&"--now") {
        return Printed::ok(out);
    }
    // Without `--now` the events go on until the watching process stops the program.
    let Some(watch) = ctx.watch else {
        return Printed::ok(out);
    };
    out.lines().for_each(|l| watch.line(l));
    while !watch.is_stopped() && ctx.lab.with(|f| f.is_alive(ctx.host, ctx.caller)) {
        ctx.lab.pass(500);
        let now = dump();
        for line in changes(&known, &now) {
            watch.line(&line);
            out += &line;
            out.push('\n');
        }
        known = now;
        watch.tick();
    }
    Printed {
        signal: Some(15),
        out,
        ..Printed::default()
    }
}

/// The events between two dumps. Like DRBD, they show only the fields that changed.
fn changes(before: &[String], after: &[String]) -> Vec<String> {
    let key = |line: &str| {
        let identifying = [
            "name:",
            "peer-node-id:",
            "conn-name:",
            "volume:",
            "minor:",
            "local:",
            "peer:",
        ];
        let words = line
            .split(' ')
            .skip(1)
            .enumerate()
            .filter(|(n, w)| *n == 0 || identifying.iter().any(|k| w.starts_with(k)));
        words.map(|(_, w)| w).collect::<Vec<_>>().join(" ")
    };
    let mut lines = Vec::new();
    for line in after {
        match before.iter().find(|b| key(b) == key(line)) {
            Some(old) if old == line => {}
            Some(old) => {
                let old: Vec<&str> = old.split(' ').collect();
                let changed: Vec<&str> = line
                    .split(' ')
                    .skip(1)
                    .filter(|w| !old.contains(w))
                    .collect();
                lines.push(format!("change {} {}", key(line), changed.join(" ")));
            }
            None => lines.push(line.replacen("exists", "create", 1)),
        }
    }
    for line in before
        .iter()
        .filter(|b| !after.iter().any(|a| key(a) == key(b)))
    {
        lines.push(format!("destroy {}", key(line)));
    }
    lines
}

fn on_one(ctx: &Ctx<'_>, generation: DrbdVersion, command: &str, operands: &[&str]) -> Printed {
    let Some(word) = operands.first().copied() else {
        return Printed {
            code: 20,
            out: USAGE_84.to_string(),
            ..Printed::default()
        };
    };
    if command == "primary" {
        let lost = ctx.lab.with(|f| {
            let name = find(f, ctx.host, generation, word)?.name.clone();
            Some(f.fenced_before_promotion(ctx.host, &name))
        });
        lost.iter()
            .flatten()
            .for_each(|call| ctx.lab.call_handler(call));
    }
    ctx.lab.with(|f| {
        let Some(resource) = find(f, ctx.host, generation, word).cloned() else {
            return if generation == DrbdVersion::V9 {
                Printed::fail(
                    10,
                    if command == "role" {
                        format!("{word}: Unknown resource\n")
                    } else {
                        format!("{word}: Failure: (158) Unknown resource\n{word}: No such connection\n")
                    },
                )
            } else if word.parse::<u32>().is_ok() {
                Printed::fail(
                    10,
                    format!("{word}: Failure: (127) Device minor not allocated\nadditional info from kernel:\nunknown minor\n"),
                )
            } else {
                Printed::fail(20, format!("Cannot determine minor device number of device '{word}'\n"))
            };
        };
        if matches!(command, "primary" | "secondary") {
            return set_role(f, ctx.host, command, &resource.name);
        }
        let Some(replica) = resource.on.get(ctx.host).filter(|r| r.up) else {
            return Printed::fail(
                10,
                if generation == DrbdVersion::V9 {
                    format!("{word}: Unknown resource\n")
                } else {
                    format!("{word}: Failure: (127) Device minor not allocated\nadditional info from kernel:\nunknown minor\n")
                },
            );
        };
        let v9 = generation == DrbdVersion::V9;
        Printed::ok(match command {
            "role" if v9 => format!("{}\n", replica.role),
            "role" => drbd_text::roles8(replica) + "\n",
            "cstate" if v9 => {
                let peer =
                    operands.get(1).and_then(|n| resource.on.iter().find(|(_, r)| r.node_id.to_string() == **n)).map(|(h, _)| h);
                peer.and_then(|p| replica.peers.get(p)).map_or_else(String::new, |l| format!("{}\n", l.state))
            }
            "cstate" => drbd_text::peer8(replica).map_or_else(String::new, |(_, l)| drbd_text::cstate8(l) + "\n"),
            _ => drbd_text::disks(replica, 0) + "\n",
        })
    })
}

/// Unlike drbdadm, `drbdsetup net-options` changes only the options on its command line.
fn net_options(ctx: &Ctx<'_>, operands: &[&str], options: &[&str]) -> Printed {
    let [name, ..] = operands else {
        return Printed::fail(20, USAGE_84);
    };
    ctx.lab.with(|f| {
        if !f.replica(ctx.host, name).is_some_and(|r| r.up) {
            return Printed::fail(
                10,
                format!("{name}: Failure: (158) Unknown resource\nadditional info from kernel:\nunknown resource\n"),
            );
        }
        let node = operands.get(1).and_then(|node| node.parse().ok());
        let mut peers = f.other_hosts(ctx.host, name);
        peers.retain(|peer| node.is_none() || f.replica(peer, name).map(|r| r.node_id) == node);
        for peer in &peers {
            for option in options {
                match option.trim_start_matches('-').split_once('=') {
                    Some(("allow-two-primaries", v)) => {
                        if let Err(refusal) = f.set_two_primaries_with(ctx.host, name, peer, v == "yes") {
                            let text = net_error(refusal, DrbdVersion::V9, name, "");
                            return Printed::fail(10, text.split("Command '").next().unwrap_or_default());
                        }
                    }
                    Some(("fencing", v)) => f.set_fencing_of(ctx.host, name, peer, &Fencing::from(v)),
                    _ => {}
                }
            }
        }
        Printed::ok("")
    })
}

fn show(ctx: &Ctx<'_>, generation: DrbdVersion, name: Option<&str>, json: bool) -> Printed {
    ctx.lab.with(|f| {
        let all = up(f, ctx.host);
        let chosen: Vec<&&Resource> = all
            .iter()
            .filter(|r| name.is_none_or(|n| n == "all" || r.name == n))
            .collect();
        if json {
            let list: Vec<String> = chosen.iter().map(|r| show_json(f, ctx.host, r)).collect();
            return Printed::ok(if list.is_empty() {
                "[\n]\n".to_string()
            } else {
                format!("[\n{}\n]\n", list.join(",\n"))
            });
        }
        if all.is_empty() {
            return Printed::ok("# No currently configured DRBD found.\n");
        }
        Printed::ok(
            chosen
                .iter()
                .map(|r| {
                    if generation == DrbdVersion::V9 {
                        show9(f, ctx.host, r)
                    } else {
                        show84(f, ctx.host, r)
                    }
                })
                .collect::<String>(),
        )
    })
}

fn show9(f: &Fleet, host: &str, resource: &Resource) -> String {
    let Some(replica) = resource.on.get(host) else {
        return String::new();
    };
    let mut out = format!("resource \"{}\" {{\n", resource.name);
    let compat = f.host(host).compat_84;
    if compat {
        out += "    # This resource is in drbd-8.4 compatibility mode!\n";
    }
    // 8.4 compatibility switches auto-promote off without showing it.
    let by_hand = !compat && !replica.options.auto_promote;
    if by_hand || replica.options.quorum {
        out += "    options {\n";
        if by_hand {
            out += "        auto-promote    \tno;\n";
        }
        if replica.options.quorum {
            out += "        quorum          \tmajority;\n";
        }
        out += "    }\n";
    }
    out += &format!(
        "    _this_host {{\n        node-id\t\t\t{};\n",
        replica.node_id
    );
    for volume in &resource.volumes_on(host) {
        out += &format!(
            "        volume {} {{\n            device\t\t\tminor {};\n            disk\t\t\t\"{}\";\n            meta-disk\t\t\tinternal;\n",
            volume.number, volume.minor, volume.disk
        );
        if let Some(limit) = size_line(replica) {
            out += &format!("            disk {{\n{limit}            }}\n");
        }
        out += "        }\n";
    }
    out += "    }\n";
    for (peer, link) in &replica.peers {
        let node = resource.on.get(peer).map_or(0, |r| r.node_id);
        out += &format!("    connection {{\n        _peer_node_id {node};\n        path {{\n");
        out += &format!(
            "            _this_host ipv4 {}:{};\n",
            f.host(host).drbd_address(),
            resource.port
        );
        out += &format!(
            "            _remote_host ipv4 {}:{};\n        }}\n",
            f.host(peer).drbd_address(),
            resource.port
        );
        if link.state == Connection::StandAlone {
            out += "        _is_standalone;\n";
        }
        out += "        net {\n";
        out += &net_lines(replica, 12);
        let net = replica.options.net(peer);
        if net.protocol != Protocol::C {
            out += &format!("            protocol        \t{};\n", net.protocol);
        }
        if net.two_primaries {
            out += "            allow-two-primaries\tyes;\n";
        }
        if net.fencing != Fencing::DontCare {
            out += &format!("            fencing         \t{};\n", net.fencing);
        }
        out += &format!("            _name           \t\"{peer}\";\n        }}\n");
        let rates = rate_lines(replica);
        for volume in resource.volumes.iter().filter(|_| !rates.is_empty()) {
            out += &format!(
                "        volume {} {{\n            disk {{\n{rates}            }}\n        }}\n",
                volume.number
            );
        }
        out += "    }\n";
    }
    out + "}\n\n"
}

fn show84(f: &Fleet, host: &str, resource: &Resource) -> String {
    let Some(replica) = resource.on.get(host) else {
        return String::new();
    };
    let mut out = format!("resource {} {{\n    options {{\n    }}\n", resource.name);
    let connected = replica
        .peers
        .iter()
        .find(|(_, l)| l.state != Connection::StandAlone);
    if let Some((peer, _)) = connected {
        out += "    net {\n";
        out += &net_lines(replica, 8);
        if replica.options.two_primaries {
            out += "        allow-two-primaries\tyes;\n";
        }
        out += &format!(
            "    }}\n    _remote_host {{\n        address\t\t\tipv4 {}:{};\n    }}\n",
            f.host(peer).drbd_address(),
            resource.port
        );
    }
    out += "    _this_host {\n";
    if connected.is_some() {
        out += &format!(
            "        address\t\t\tipv4 {}:{};\n",
            f.host(host).drbd_address(),
            resource.port
        );
    }
    for volume in &resource.volumes_on(host) {
        // The options of a disk go with it.
        if replica.is_diskless() {
            out += &format!(
                "        volume {} {{\n            device\t\t\tminor {};\n        }}\n",
                volume.number, volume.minor
            );
            continue;
        }
        out += &format!(
            "        volume {} {{\n            device\t\t\tminor {};\n            disk\t\t\t\"{}\";\n            meta-disk\t\t\tinternal;\n            disk {{\n",
            volume.number, volume.minor, volume.disk
        );
        if replica.options.fencing != Fencing::DontCare {
            out += &format!(
                "                fencing         \t{};\n",
                replica.options.fencing
            );
        }
        out += &size_line(replica).unwrap_or_default();
        out += &rate_lines(replica);
        out += "            }\n        }\n";
    }
    out + "    }\n}\n"
}

fn size_line(replica: &Replica) -> Option<String> {
    let sectors = replica.size_limit? / 512;
    Some(format!(
        "                size            \t{sectors}s; # bytes\n"
    ))
}

/// `drbdsetup MINOR show` has no resource around the sections, and marks the defaults.
fn show83(f: &Fleet, host: &str, resource: &Resource) -> String {
    let Some(replica) = resource.on.get(host) else {
        return String::new();
    };
    let mark = if replica.options.fencing == Fencing::DontCare {
        " _is_default"
    } else {
        ""
    };
    let mut out = format!(
        "disk {{\n\tsize            \t0s _is_default; # bytes\n\tfencing         \t{}{mark};\n}}\n",
        replica.options.fencing
    );
    let connected = replica
        .peers
        .iter()
        .find(|(_, l)| l.state != Connection::StandAlone);
    if connected.is_some() {
        out += "net {\n\ttimeout         \t60 _is_default; # 1/10 seconds\n";
        if replica.options.two_primaries {
            out += "\tallow-two-primaries;\n";
        }
        out += "}\nprotocol C;\n";
    }
    let volume = &resource.volumes[0];
    out += &format!(
        "_this_host {{\n\tdevice\t\t\tminor {};\n\tdisk\t\t\t\"{}\";\n\tmeta-disk\t\tinternal;\n",
        volume.minor, volume.disk
    );
    if let Some((peer, _)) = connected {
        let address = |h: &str| {
            format!(
                "\taddress\t\t\tipv4 {}:{};\n}}\n",
                f.host(h).drbd_address(),
                resource.port
            )
        };
        return out + &address(host) + "_remote_host {\n" + &address(peer);
    }
    out + "}\n"
}

fn show_json(f: &Fleet, host: &str, resource: &Resource) -> String {
    let Some(replica) = resource.on.get(host) else {
        return String::new();
    };
    let connections: Vec<Value> = replica
        .peers
        .iter()
        .map(|(peer, link)| {
            let mut net = serde_json::Map::new();
            let options = replica.options.net(peer);
            if options.two_primaries {
                net.insert("allow-two-primaries".into(), Value::Bool(true));
            }
            if options.fencing != Fencing::DontCare {
                net.insert("fencing".into(), Value::String(options.fencing.to_string()));
            }
            net.insert("_name".into(), Value::String(peer.clone()));
            let mut connection = serde_json::json!({
                "path": { "_this_host": format!("ipv4 {}:{}", f.host(host).drbd_address(), resource.port),
                          "_remote_host": format!("ipv4 {}:{}", f.host(peer).drbd_address(), resource.port) },
                "net": net, "volumes": [], "_peer_node_id": resource.on.get(peer).map_or(0, |r| r.node_id) });
            if link.state == Connection::StandAlone {
                connection["_is_standalone"] = Value::Bool(true);
            }
            connection
        })
        .collect();
    let volumes: Vec<Value> = resource
        .volumes_on(host)
        .iter()
        .map(|v| serde_json::json!({ "volume_nr": v.number, "device_minor": v.minor, "backing-disk": v.disk, "meta-disk": "internal" }))
        .collect();
    let value = serde_json::json!({ "resource": resource.name,
        "_this_host": { "node-id": replica.node_id, "volumes": volumes }, "connections": connections });
    serde_json::to_string_pretty(&value).unwrap_or_default()
}
