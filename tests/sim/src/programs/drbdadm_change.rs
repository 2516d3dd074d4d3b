//! `drbdadm`: the commands that change something. Errors and exit codes were measured with 8.4.11
//! and 9.2.16.

use crate::model::Fleet;
use crate::model::drbd::JUST_CREATED;
use crate::model::drbd::Refusal;
use crate::model::lvm::LogicalVolume;
use crate::model::net_options::NetRefusal;
use crate::programs::drbd_size;
use crate::programs::drbdadm::{Arguments, Target, no_minor, terminated};
use crate::programs::{Ctx, Printed, drbdadm_disk};
use xen_drbd::core::drbd::{Connection, Disk, DrbdVersion, Fencing, Role};

/// Runs a command for each resource on the command line.
pub fn run(ctx: &Ctx<'_>, command: &str, arguments: &Arguments<'_>) -> Printed {
    if command == "net-options" && arguments.generation == DrbdVersion::V83 {
        let option = arguments.options.first().copied().unwrap_or("net-options");
        return Printed::fail(
            1,
            format!("drbdadm: unrecognized option '{option}'\ntry 'drbdadm help'\n"),
        );
    }
    if arguments
        .options
        .iter()
        .any(|o| matches!(*o, "-d" | "--dry-run"))
    {
        return Printed::ok("");
    }
    let mut printed = Printed::default();
    let mut done: Vec<&str> = Vec::new();
    for target in &arguments.targets {
        if done.contains(&target.resource.as_str()) {
            continue;
        }
        done.push(&target.resource);
        let is_forced = arguments
            .options
            .iter()
            .any(|option| option.contains("force"));
        if command == "primary" && !is_forced {
            let name = &target.resource;
            let lost = ctx.lab.with(|f| f.fenced_before_promotion(ctx.host, name));
            lost.iter().for_each(|call| ctx.lab.call_handler(call));
        }
        let one = ctx
            .lab
            .with(|f| action(f, ctx.host, command, arguments, target));
        printed.out += &one.out;
        printed.err += &one.err;
        printed.code = printed.code.max(one.code);
    }
    printed
}

fn action(
    f: &mut Fleet,
    host: &str,
    command: &str,
    arguments: &Arguments<'_>,
    target: &Target,
) -> Printed {
    let name = target.resource.as_str();
    let (Some(resource), Some(replica)) = (f.resource(name), f.replica(host, name)) else {
        return Printed::default();
    };
    let up = replica.up;
    match command {
        "up" | "adjust" | "connect" | "net-options" if !f.has_drbd_address(host) => {
            let address = f.host(host).drbd_address();
            let place = format!("drbd.d/{name}.res:1: in resource {name}, on {host}");
            Printed::fail(
                10,
                format!("{place}:\n\tIP {address} not found on this host.\n"),
            )
        }
        "create-md" => drbdadm_disk::create_md(f, host, arguments, name),
        "up" | "adjust" | "attach" if replica.blank => {
            drbdadm_disk::no_meta_data(arguments.generation, resource, "apply-al")
        }
        "attach" if replica.is_late => drbdadm_disk::no_device(arguments.generation, resource),
        "attach" if replica.broken => Printed::fail(
            10,
            format!(
                "{name}: Failure: (104) Can not open backing device.\n{}",
                terminated(
                    arguments.generation,
                    "attach",
                    &minor(f, name).to_string(),
                    10
                )
            ),
        ),
        "primary" | "secondary" | "suspend-io" | "resume-io" | "resize" if !up => {
            not_up(f, arguments.generation, command, name)
        }
        "primary" => {
            let force = arguments
                .options
                .iter()
                .any(|o| matches!(*o, "--force" | "--overwrite-data-of-peer"));
            if force && f.has_storage && replica.current == JUST_CREATED && !replica.has_good_peer()
            {
                drbd_size::begin_first_sync(f, host, name);
            }
            let result = f.promote(host, name, force, true);
            role_result(f, arguments.generation, command, name, result)
        }
        "secondary" => {
            let result = f.demote(host, name);
            role_result(f, arguments.generation, command, name, result)
        }
        "up" if up => already_up(f, arguments.generation, name),
        "up" => {
            f.drbd_up(host, name);
            Printed::ok("")
        }
        "down" => match f.drbd_down(host, name) {
            Ok(()) => Printed::ok(""),
            Err(Refusal::Declined) => role_result(
                f,
                arguments.generation,
                command,
                name,
                Err(Refusal::Declined),
            ),
            Err(refusal) => Printed::fail(
                11,
                format!(
                    "{name}: State change failed: ({}) {}\nadditional info from kernel:\nfailed to demote\n{}",
                    refusal.number(),
                    refusal.text(),
                    terminated(arguments.generation, "down", name, 11)
                ),
            ),
        },
        "net-options" => net_options(f, host, arguments, target),
        "disk-options" => disk_options(f, host, arguments, name),
        "connect" => connect(f, host, arguments, target),
        "check-resize" if !up || replica.is_diskless() => {
            f.change_volumes(host, name, LogicalVolume::move_metadata_by_note);
            Printed::ok("")
        }
        "resize" | "check-resize" => match drbd_size::resize(f, host, name, &[]) {
            Printed { code: 0, .. } => drbd_size::note_size(f, host, name),
            failure => failure,
        },
        // The model keeps the connection until the next `adjust`, for what the metadata knows of it.
        "disconnect" | "del-peer" => disconnect(f, host, arguments, target),
        "forget-peer" => forget_peer(f, host, target),
        "adjust" => adjust(f, host, arguments, name),
        // On 9 it calls drbdsetup with one word too many, and then falls back on drbdmeta.
        "outdate"
            if up
                && (arguments.generation == DrbdVersion::V9 || !may_be_outdated(f, host, name)) =>
        {
            let minor = minor(f, name);
            Printed::fail(20, format!("Device '{minor}' is configured!\n"))
        }
        "outdate" => outdate(f, host, name),
        "detach" => {
            f.detach(host, name);
            Printed::ok("")
        }
        "attach" => {
            f.attach_backing_disk(host, name);
            Printed::ok("")
        }
        "suspend-io" => {
            let replica = f.replica_mut(host, name).expect("just seen");
            replica.suspended_by_user = true;
            Printed::ok("")
        }
        "resume-io" => resume_io(f, host, name),
        "invalidate" => invalidate(f, host, target),
        "invalidate-remote" => {
            for peer in peers_of(f, host, target) {
                f.invalidate_peer(host, name, &peer);
            }
            Printed::ok("")
        }
        "verify" => {
            for peer in peers_of(f, host, target) {
                f.begin_verify(name, host, &peer);
            }
            Printed::ok("")
        }
        _ => Printed::ok(""),
    }
}

/// The source is the first peer with good data. Without any connection, the disk waits for one.
fn invalidate(f: &mut Fleet, host: &str, target: &Target) -> Printed {
    let (name, named) = (target.resource.as_str(), peers_of(f, host, target));
    let links = Vec::from_iter(f.replica(host, name).expect("just seen").connected());
    let mut sources = links.iter().filter(|(peer, _)| named.contains(peer));
    if let Some((peer, _)) = sources.find(|(_, link)| link.is_up_to_date()) {
        let peer = peer.to_string();
        f.begin_ordered_sync(name, &peer, host);
    } else if links.is_empty() {
        let replica = f.replica_mut(host, name).expect("just seen");
        replica.disks.fill(Disk::Inconsistent);
    } else {
        return Printed::fail(17, "State change failed\n");
    }
    Printed::ok("")
}

pub fn outdate(f: &mut Fleet, host: &str, name: &str) -> Printed {
    let is_v9 = f.host(host).drbd == DrbdVersion::V9;
    // With DRBD 8 the mark vanishes at once while it is connected (`sanitize_state`).
    if let Some(replica) = f.replica_mut(host, name)
        && (is_v9 || replica.connected().next().is_none())
    {
        replica.outdate();
    }
    f.refresh_seen();
    Printed::ok("")
}

/// DRBD refuses to outdate a Primary, and DRBD 9 also its neighbour (`local_disk_may_be_outdated`).
pub fn may_be_outdated(f: &Fleet, host: &str, name: &str) -> bool {
    let replica = f.replica(host, name);
    let is_v9 = f.host(host).drbd == DrbdVersion::V9;
    replica
        .is_some_and(|r| r.role != Role::Primary && (!is_v9 || r.is_stable() || !r.may_be_newest()))
}

fn minor(f: &Fleet, name: &str) -> u32 {
    f.resource(name).map_or(0, |r| r.volumes[0].minor)
}

fn not_up(f: &Fleet, generation: DrbdVersion, command: &str, name: &str) -> Printed {
    Printed::fail(
        10,
        if generation == DrbdVersion::V9 {
            unknown(command, name, name)
        } else {
            no_minor(generation, command, minor(f, name))
        },
    )
}

/// DRBD 9's error for a resource that the kernel does not have.
fn unknown(command: &str, name: &str, operand: &str) -> String {
    format!(
        "{name}: Failure: (158) Unknown resource\nadditional info from kernel:\nunknown resource\n{}",
        terminated(DrbdVersion::V9, command, operand, 10)
    )
}

fn already_up(f: &Fleet, generation: DrbdVersion, name: &str) -> Printed {
    let (minor, disk) = (
        minor(f, name),
        f.resource(name)
            .map(|r| r.volumes[0].disk.clone())
            .unwrap_or_default(),
    );
    Printed::fail(
        1,
        if generation == DrbdVersion::V9 {
            format!(
                "new-minor {name} {minor} 0: sysfs node '/sys/devices/virtual/block/drbd{minor}' (already? still?) exists\n{name}: Failure: (161) Minor or volume exists already (delete it first)\n{}",
                terminated(generation, "new-minor", &format!("{name} {minor} 0"), 10)
            )
        } else {
            format!(
                "Device '{minor}' is configured!\nCommand 'drbdmeta {minor} v08 {disk} internal apply-al' terminated with exit code 20\n"
            )
        },
    )
}

/// The output of a change of role.
fn role_result(
    f: &Fleet,
    generation: DrbdVersion,
    command: &str,
    name: &str,
    result: Result<(), Refusal>,
) -> Printed {
    let Err(refusal) = result else {
        return Printed::ok("");
    };
    let operand = if generation == DrbdVersion::V9 {
        name.to_string()
    } else {
        minor(f, name).to_string()
    };
    let mut err = format!(
        "{operand}: State change failed: ({}) {}\n",
        refusal.number(),
        refusal.text()
    );
    if refusal == Refusal::HeldOpen && generation == DrbdVersion::V9 {
        err += &format!(
            "additional info from kernel:\ndrbd{} opened by xenwatch (pid 24) at 2026-01-01 00:00:31.657\n",
            minor(f, name)
        );
    }
    err += &terminated(generation, command, &operand, refusal.exit());
    if generation == DrbdVersion::V83 {
        err += &format!(
            "drbdadm {command} {name}: exited with code {}\n",
            refusal.exit()
        );
    }
    Printed::fail(refusal.exit(), err)
}

/// The value of the option `--name=value`.
fn value<'a>(arguments: &Arguments<'a>, name: &str) -> Option<&'a str> {
    arguments
        .options
        .iter()
        .find_map(|o| match o.strip_prefix("--")?.split_once('=') {
            Some((n, v)) if n == name => Some(v),
            None if o.strip_prefix("--") == Some(name) => Some("yes"),
            _ => None,
        })
}

fn net_options(f: &mut Fleet, host: &str, arguments: &Arguments<'_>, target: &Target) -> Printed {
    let name = target.resource.as_str();
    let Some(replica) = f.replica(host, name).cloned() else {
        return Printed::default();
    };
    let v9 = arguments.generation == DrbdVersion::V9;
    let operand = net_operand(f, host, arguments, name);
    if !replica.up {
        return Printed::fail(
            10,
            if v9 {
                unknown("net-options", name, &operand)
            } else {
                unknown_connection("net-options", &operand)
            },
        );
    }
    if !v9
        && replica
            .peers
            .values()
            .all(|l| l.state == Connection::StandAlone)
    {
        return Printed::fail(10, unknown_connection("net-options", &operand));
    }
    let mut peers = f.other_hosts(host, name);
    if let Some(only) = &target.peer {
        peers.retain(|peer| peer == only);
        if peers.is_empty() {
            let text = format!("Not a valid connection ({name}:{only}) for this host\n");
            return Printed::fail(1, text);
        }
    }
    for peer in peers {
        // DRBD 9's drbdadm also sends the net options of the config file each time.
        let file = replica.configured.net(&peer);
        let two = value(arguments, "allow-two-primaries")
            .map(|v| v == "yes")
            .or((v9 && file.two_primaries).then_some(true));
        let fencing = value(arguments, "fencing")
            .map(Fencing::from)
            .or(Some(file.fencing).filter(|fencing| *fencing != Fencing::DontCare));
        if let Some(two) = two
            && let Err(refusal) = f.set_two_primaries_with(host, name, &peer, two)
        {
            let text = net_error(refusal, arguments.generation, name, &operand);
            return Printed::fail(10, text);
        }
        if v9 && let Some(fencing) = fencing {
            f.set_fencing_of(host, name, &peer, &fencing);
        }
    }
    Printed::ok("")
}

pub fn net_error(
    refusal: NetRefusal,
    generation: DrbdVersion,
    name: &str,
    operand: &str,
) -> String {
    let who = if generation == DrbdVersion::V9 {
        name
    } else {
        "??"
    };
    let why = match refusal {
        NetRefusal::BothPrimary => {
            "(164) Can not clear allow_two_primaries as long as\nthere a primaries on both sides"
        }
        NetRefusal::NotProtocolC => "(139) Protocol C required",
    };
    format!(
        "{who}: Failure: {why}\n{}",
        terminated(generation, "net-options", operand, 10)
    )
}

/// 8.4's error for a connection that does not exist.
fn unknown_connection(command: &str, operand: &str) -> String {
    format!(
        "??: Failure: (162) Invalid configuration request\nadditional info from kernel:\nunknown connection\n{}",
        terminated(DrbdVersion::V84, command, operand, 10)
    )
}

/// The arguments that `drbdadm` passes to `drbdsetup net-options`.
fn net_operand(f: &Fleet, host: &str, arguments: &Arguments<'_>, name: &str) -> String {
    let (Some(resource), Some(replica)) = (f.resource(name), f.replica(host, name)) else {
        return String::new();
    };
    let Some(peer) = replica.peers.keys().next() else {
        return String::new();
    };
    let named = |option: &str| value(arguments, option).is_some();
    if arguments.generation == DrbdVersion::V9 {
        let node = resource.on.get(peer).map_or(0, |r| r.node_id);
        let mut words = vec![
            name.to_string(),
            node.to_string(),
            format!("--_name={peer}"),
        ];
        if replica.configured.two_primaries && !named("allow-two-primaries") {
            words.push("--allow-two-primaries=yes".to_string());
        }
        words.push("--protocol=C".to_string());
        words.extend(arguments.options.iter().map(|o| (*o).to_string()));
        words.join(" ")
    } else {
        let mut words = vec![addresses(f, host, peer, resource.port)];
        words.extend(arguments.options.iter().map(|o| (*o).to_string()));
        words.join(" ")
    }
}

fn addresses(f: &Fleet, host: &str, peer: &str, port: u16) -> String {
    format!(
        "ipv4:{}:{port} ipv4:{}:{port}",
        f.host(host).drbd_address(),
        f.host(peer).drbd_address()
    )
}

fn disk_options(f: &mut Fleet, host: &str, arguments: &Arguments<'_>, name: &str) -> Printed {
    if arguments.generation == DrbdVersion::V83 {
        return Printed::fail(1, "drbdadm: Unknown command 'disk-options'\n");
    }
    if !f.replica(host, name).is_some_and(|r| r.up) {
        return not_up(f, arguments.generation, "disk-options", name);
    }
    match value(arguments, "fencing") {
        Some(_) if arguments.generation == DrbdVersion::V9 => Printed::fail(
            1,
            "drbdadm: unrecognized option '--fencing'\ntry 'drbdadm help'\n",
        ),
        Some(fencing) if f.replica(host, name).is_some_and(|r| r.is_diskless()) => {
            let minor = minor(f, name);
            let operand = format!("{minor} --fencing={fencing}");
            let ended = terminated(arguments.generation, "disk-options", &operand, 10);
            let why = "Failure: (138) Device does not have a disk-config";
            Printed::fail(10, format!("{minor}: {why}\n{ended}"))
        }
        Some(fencing) => {
            f.set_fencing(host, name, Fencing::from(fencing));
            Printed::ok("")
        }
        None => Printed::ok(""),
    }
}

fn peers_of(f: &Fleet, host: &str, target: &Target) -> Vec<String> {
    let all = f
        .replica(host, &target.resource)
        .map(|r| r.peers.keys().cloned().collect::<Vec<_>>())
        .unwrap_or_default();
    all.into_iter()
        .filter(|p| target.peer.as_ref().is_none_or(|t| t == p))
        .collect()
}

fn connect(f: &mut Fleet, host: &str, arguments: &Arguments<'_>, target: &Target) -> Printed {
    let name = target.resource.as_str();
    let v9 = arguments.generation == DrbdVersion::V9;
    let Some(replica) = f.replica(host, name).cloned() else {
        return Printed::default();
    };
    // DRBD 8 keeps no address without a connection, and drbdadm passes those of the file.
    let mut links = replica.peers.values();
    if !v9 && replica.up && links.all(|link| link.state == Connection::StandAlone) {
        f.learn_peers(host, name);
    }
    let discard = arguments.options.contains(&"--discard-my-data");
    let mut printed = Printed::default();
    for peer in peers_of(f, host, target) {
        let port = f.resource(name).map_or(0, |r| r.port);
        let flag = if replica.configured.two_primaries {
            " --allow-two-primaries=yes"
        } else {
            ""
        };
        let operand = format!(
            "{name} {} --protocol=C{flag}",
            addresses(f, host, &peer, port)
        );
        if !replica.up {
            let operand = if v9 { name.to_string() } else { operand };
            printed = Printed::fail(
                10,
                format!(
                    "{name}: Failure: (158) Unknown resource\nadditional info from kernel:\nunknown resource\n{}",
                    terminated(arguments.generation, "connect", &operand, 10)
                ),
            );
            continue;
        }
        let stand_alone = f
            .replica(host, name)
            .and_then(|r| r.peers.get(&peer))
            .is_some_and(|l| l.state == Connection::StandAlone);
        if !stand_alone {
            let (why, operand) = if v9 {
                let node = f.replica(&peer, name).map_or(0, |r| r.node_id);
                let why = "(125) Device has a net-config (use disconnect first)";
                (why, format!("{name} {node}"))
            } else {
                ("(102) Local address(port) already in use.", operand)
            };
            let extra = if discard { " --discard-my-data" } else { "" };
            let ended = terminated(arguments.generation, "connect", &(operand + extra), 10);
            // drbdadm does not go on to the other peers.
            return Printed::fail(10, format!("{name}: Failure: {why}\n{ended}"));
        }
        // 8.4 makes a new connection with the options of the config file; 9 keeps the options in
        // force.
        if !v9 && let Some(mine) = f.replica_mut(host, name) {
            mine.options.two_primaries = mine.configured.two_primaries;
            mine.options.take_terms_of(&mine.configured);
        }
        f.connect(host, name, &peer, discard);
    }
    printed
}

fn disconnect(f: &mut Fleet, host: &str, arguments: &Arguments<'_>, target: &Target) -> Printed {
    let name = target.resource.as_str();
    let v9 = arguments.generation == DrbdVersion::V9;
    let port = f.resource(name).map_or(0, |r| r.port);
    let mut printed = Printed::default();
    for peer in peers_of(f, host, target) {
        let Some(replica) = f.replica(host, name) else {
            continue;
        };
        let alone = replica
            .peers
            .get(&peer)
            .is_some_and(|l| l.state == Connection::StandAlone);
        if !replica.up && v9 {
            printed = Printed::fail(10, unknown("disconnect", name, name));
        } else if !replica.up || (alone && !v9) {
            printed = Printed::fail(
                10,
                unknown_connection("disconnect", &addresses(f, host, &peer, port)),
            );
        } else if arguments.options.contains(&"--force") {
            f.drop_connection(host, name, &peer);
        } else if let Err(refusal) = f.may_disconnect(host, name, &peer) {
            return role_result(f, arguments.generation, "disconnect", name, Err(refusal));
        } else if !alone {
            f.disconnect(host, name, &peer);
        }
    }
    printed
}

/// The kernel refuses it before a `del-peer` (`drbd_adm_forget_peer`). The message was not recorded.
fn forget_peer(f: &mut Fleet, host: &str, target: &Target) -> Printed {
    let name = target.resource.as_str();
    for peer in peers_of(f, host, target) {
        let Some(replica) = f.replica_mut(host, name) else {
            continue;
        };
        let link = replica.peers.get(&peer);
        if link.is_some_and(|it| it.state != Connection::StandAlone) {
            let why = "Device has a net-config (use disconnect first)";
            return Printed::fail(10, format!("{name}: Failure: (125) {why}\n"));
        }
        replica.peers.remove(&peer);
    }
    Printed::ok("")
}

fn adjust(f: &mut Fleet, host: &str, arguments: &Arguments<'_>, name: &str) -> Printed {
    if f.drbd_up(host, name) {
        return Printed::ok("");
    }
    let Some(configured) = f.replica(host, name).map(|r| r.configured.clone()) else {
        return Printed::default();
    };
    if f.replica(host, name)
        .is_some_and(|r| r.is_diskless() && !r.broken && !r.is_late)
    {
        f.attach_backing_disk(host, name);
    }
    drbd_size::lift_limit(f, host, name);
    if let Some(replica) = f.replica_mut(host, name) {
        replica.options.take_terms_of(&configured);
    }
    f.learn_peers(host, name);
    let mut refused = None;
    for peer in f.other_hosts(host, name) {
        let file = configured.net(&peer);
        f.set_fencing_of(host, name, &peer, &file.fencing);
        let set = f.set_two_primaries_with(host, name, &peer, file.two_primaries);
        refused = refused.or(set.err());
    }
    for peer in f
        .replica(host, name)
        .map(|r| r.peers.keys().cloned().collect::<Vec<_>>())
        .unwrap_or_default()
    {
        f.connect(host, name, &peer, false);
    }
    if let Some(refusal) = refused {
        return Printed::fail(
            10,
            net_error(
                refusal,
                arguments.generation,
                name,
                &net_operand(f, host, arguments, name),
            ),
        );
    }
    Printed::ok("")
}

/// `drbdsetup primary` and `drbdsetup secondary`.
pub fn set_role(f: &mut Fleet, host: &str, command: &str, name: &str) -> Printed {
    let generation = f.host(host).drbd;
    if !f.replica(host, name).is_some_and(|r| r.up) {
        return not_up(f, generation, command, name);
    }
    let result = if command == "primary" {
        f.promote(host, name, false, true)
    } else {
        f.demote(host, name)
    };
    let mut printed = role_result(f, generation, command, name, result);
    // This line comes from drbdadm only.
    printed.err = printed
        .err
        .lines()
        .filter(|l| !l.starts_with("Command '"))
        .map(|l| format!("{l}\n"))
        .collect();
    printed
}

pub(super) fn resume_io(f: &mut Fleet, host: &str, name: &str) -> Printed {
    let replica = f.replica_mut(host, name).expect("it is up");
    replica.suspended_by_user = false;
    for peer in Vec::from_iter(replica.peers.keys().cloned()) {
        f.resume(host, name, &peer);
    }
    Printed::ok("")
}
