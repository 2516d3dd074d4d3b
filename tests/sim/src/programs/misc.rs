//! Small programs (`hostname`, `ip`, `ssh-keygen` and so on), and the files in `/proc` and `/sys`.

use crate::Lab;
use crate::hotplug::{OUR_SCRIPT, SCRIPT_PATH};
use crate::model::Fleet;
use crate::programs::{Ctx, Printed, drbd_text, pacemaker};
use xen_drbd::core::drbd::DrbdVersion;

pub fn run(ctx: &Ctx<'_>, name: &str, args: &[&str]) -> Option<Printed> {
    let printed = match (name, args) {
        ("true" | ":", _) => Printed::ok(""),
        ("false", _) => Printed::fail(1, ""),
        ("echo", words) => Printed::ok(words.join(" ") + "\n"),
        // Root's commands begin in its home.
        ("cat", [path]) if !path.starts_with('/') => cat(ctx, &format!("/root/{path}")),
        ("cat", [path]) => cat(ctx, path),
        ("cp", [from, to]) => copy(ctx, from, to),
        ("mv", [from, to]) => rename(ctx, from, to),
        ("touch", [path]) => {
            ctx.lab.put(ctx.host, path, "");
            Printed::ok("")
        }
        ("rm", ["-f", paths @ ..]) => {
            for path in paths {
                ctx.lab.with(|f| f.host_mut(ctx.host).files.remove(path));
            }
            Printed::ok("")
        }
        ("busctl", args) => busctl(ctx, args),
        ("chmod", [mode, path]) => {
            let mode = u32::from_str_radix(mode, 8).ok();
            let done = mode.and_then(|mode| {
                ctx.lab
                    .with(|f| f.host_mut(ctx.host).files.allow(path, mode))
                    .ok()
            });
            done.map_or_else(
                || Printed::fail(1, format!("chmod: cannot access '{path}'\n")),
                |()| Printed::ok(""),
            )
        }
        ("sleep", [time]) => {
            ctx.lab
                .pass((time.parse::<f64>().unwrap_or(0.0) * 1000.0) as u64);
            Printed::ok("")
        }
        ("hostname", []) | ("uname", ["-n"]) | ("hostname", ["-s"]) => {
            Printed::ok(format!("{}\n", ctx.host))
        }
        ("hostname", ["-f" | "--fqdn"]) => {
            Printed::ok(ctx.lab.with(|f| f.host(ctx.host).fqdn.clone()) + "\n")
        }
        ("hostname", ["-I"]) => {
            Printed::ok(ctx.lab.with(|f| f.host(ctx.host).address.clone()) + " \n")
        }
        ("uname", ["-r"]) => Printed::ok("6.1.0-56-amd64\n"),
        ("dd", [input, "of=/dev/null", ..]) => read_device(ctx, input),
        ("df", ["-P", path]) => disk_free(ctx, path),
        ("getent", [database, name]) => getent(ctx, database, name),
        ("xen-cpuid", ["-p", domain @ ..]) => xen_cpuid(ctx, domain.first().copied()),
        ("ip", args) => ip(ctx, args),
        ("dmesg", _) => Printed::ok(ctx.lab.with(|f| f.kernel_log(ctx.host))),
        ("systemctl", ["start", .., unit]) if unit.starts_with("drbd@") => {
            let name = unit.trim_start_matches("drbd@").trim_end_matches(".target");
            super::drbdadm::run(ctx, &["adjust", &name.replace("\\x2d", "-")])
        }
        ("ssh-keygen", ["-R", host] | ["-f", _, "-R", host]) => super::host_keys::forget(ctx, host),
        ("ssh-keygen", ["-F", host, "-f", path]) => super::host_keys::find(ctx, host, path),
        ("ssh-keygen", args) => keygen(ctx, args),
        ("brctl" | "bridge", _) => Printed::ok(""),
        ("env", [_, _, "replace-block-drbd"]) => {
            let printed = copy(ctx, SCRIPT_PATH, &format!("{SCRIPT_PATH}.before-xen-drbd"));
            ctx.lab.put(ctx.host, SCRIPT_PATH, OUR_SCRIPT);
            printed
        }
        ("env", [_, _, "add-drbd-helper"]) => {
            use crate::model::helper::{OUR_HELPER, PARAMETER};
            let option = format!("options drbd usermode_helper={OUR_HELPER}\n");
            let put = |path, text: &str| ctx.lab.put(ctx.host, path, text);
            put("/etc/modprobe.d/00-xen-drbd.conf", &option);
            put(OUR_HELPER, "");
            put(PARAMETER, &format!("{OUR_HELPER}\n"));
            Printed::ok("")
        }
        ("modprobe", ["drbd"]) => Printed::ok(""),
        ("systemctl", ["enable", "drbd"]) => {
            ctx.lab.put(
                ctx.host,
                "/etc/systemd/system/multi-user.target.wants/drbd.service",
                "",
            );
            Printed::ok("")
        }
        ("env", [file, "crm_attribute", "-n", option, "-v", value]) => {
            pacemaker::set_stored_option(ctx, file.strip_prefix("CIB_file=")?, option, value)
        }
        (
            "crm_mon" | "cibadmin" | "crm_attribute" | "crm_node" | "stonith_admin" | "systemctl"
            | "pkill" | "modprobe" | "mkdir" | "ln",
            args,
        ) => return pacemaker::run(ctx, name, args),
        _ => return None,
    };
    Some(printed)
}

fn copy(ctx: &Ctx<'_>, from: &str, to: &str) -> Printed {
    let Some(text) = ctx.lab.file(ctx.host, from) else {
        return Printed::fail(
            1,
            format!("cannot stat '{from}': No such file or directory\n"),
        );
    };
    ctx.lab.put(ctx.host, to, &text);
    Printed::ok("")
}

fn rename(ctx: &Ctx<'_>, from: &str, to: &str) -> Printed {
    let printed = copy(ctx, from, to);
    ctx.lab.with(|f| f.host_mut(ctx.host).files.remove(from));
    printed
}

/// `busctl` can only move processes to a new scope.
fn busctl(ctx: &Ctx<'_>, args: &[&str]) -> Printed {
    let pids = args.iter().skip_while(|word| **word != "PIDs").skip(3);
    for pid in pids.take_while(|word| word.parse::<u32>().is_ok()) {
        // All simulated commands have the pid of this process, which differs in each run.
        let is_caller = **pid == std::process::id().to_string();
        let path = format!("/proc/{}/cgroup", if is_caller { "self" } else { pid });
        ctx.lab.put(
            ctx.host,
            &path,
            "0::/system.slice/xen-drbd-domu-PID.scope\n",
        );
    }
    Printed::ok("")
}

/// `dd` can only read a DRBD device.
fn read_device(ctx: &Ctx<'_>, input: &str) -> Printed {
    let minor = input.strip_prefix("if=/dev/drbd");
    let is_read = ctx.lab.with(|fleet| {
        let resource = fleet.resources.iter().find(|resource| {
            let mut volumes = resource.volumes.iter();
            resource.on.contains_key(ctx.host)
                && volumes.any(|volume| minor == Some(&volume.minor.to_string()))
        });
        let name = resource.map(|resource| resource.name.clone());
        name.is_some_and(|name| fleet.request(ctx.host, &name))
    });
    if is_read {
        Printed::ok("")
    } else {
        Printed::fail(1, format!("dd: cannot read {input}\n"))
    }
}

/// The policies of the host, or that of one domain.
fn xen_cpuid(ctx: &Ctx<'_>, id: Option<&str>) -> Printed {
    ctx.lab.with(|f| {
        let host = f.host(ctx.host);
        let Some(id) = id else {
            return Printed::ok(host.cpu.policy("PV Max") + &host.cpu.policy("HVM Max"));
        };
        match host.domains.iter().find(|d| d.id.to_string() == id) {
            Some(domain) => Printed::ok(domain.cpu.policy(&format!("Domain {id}"))),
            None => Printed::fail(1, "xen-cpuid: No such process\n"),
        }
    })
}

fn cat(ctx: &Ctx<'_>, path: &str) -> Printed {
    let text = virtual_file(ctx.lab, ctx.host, path)
        .or_else(|| ctx.lab.with(|f| f.host(ctx.host).files.text(path)));
    text.map_or_else(
        || Printed::fail(1, format!("cat: {path}: No such file or directory\n")),
        Printed::ok,
    )
}

fn getent(ctx: &Ctx<'_>, database: &str, name: &str) -> Printed {
    let found = ctx.lab.with(|f| {
        f.resolve(name)
            .map(|h| (f.host(&h).address.clone(), f.host(&h).fqdn.clone(), h))
    });
    match (database, found) {
        ("ahosts" | "ahostsv4", Some((address, _, _))) => Printed::ok(format!(
            "{address}      STREAM {name}\n{address}      DGRAM  \n{address}      RAW    \n"
        )),
        ("hosts", Some((address, fqdn, short))) => {
            Printed::ok(format!("{address}       {fqdn} {short}\n"))
        }
        ("ahosts" | "ahostsv4" | "hosts", None) => Printed::fail(2, ""),
        _ => Printed::fail(1, format!("Unknown database: {database}\n")),
    }
}

/// `ip -o route get ADDRESS` and `ip -o link show`.
fn ip(ctx: &Ctx<'_>, args: &[&str]) -> Printed {
    let words: Vec<&str> = args
        .iter()
        .filter(|a| !a.starts_with('-'))
        .copied()
        .collect();
    match words.as_slice() {
        ["route", "get", address] => {
            let (known, mine) = ctx
                .lab
                .with(|f| (f.resolve(address), f.host(ctx.host).address.clone()));
            match known {
                Some(h) if h == ctx.host => Printed::ok(format!(
                    "local {address} dev lo src {mine} uid 0 \\    cache <local> \n"
                )),
                _ => Printed::ok(format!(
                    "{address} dev xenbr0 src {mine} uid 0 \\    cache \n"
                )),
            }
        }
        ["address", "show"] => Printed::ok(ctx.lab.with(|f| addresses(f, ctx.host))),
        ["address", verb @ ("replace" | "del"), _, "dev", "lo"] => {
            ctx.lab.with(|f| {
                if let Some(cable) = &mut f.host_mut(ctx.host).direct_cable {
                    cable.has_address_on_loopback = *verb == "replace";
                }
            });
            Printed::ok("")
        }
        ["link", "show", "type", "bridge"] | ["link", "show"] | ["link"] => {
            let bridges = ctx.lab.with(|f| f.host(ctx.host).bridges.clone());
            let mut out = String::new();
            for (n, bridge) in bridges.iter().enumerate() {
                out += &format!(
                    "{}: {bridge}: <BROADCAST,MULTICAST,UP,LOWER_UP> mtu 1500 qdisc noqueue state UP mode DEFAULT group default qlen 1000\\    link/ether 52:54:00:00:00:{n:02x} brd ff:ff:ff:ff:ff:ff\n",
                    n + 3
                );
            }
            Printed::ok(out)
        }
        ["link", "show", "dev", name] | ["link", "show", name] => {
            if ctx
                .lab
                .with(|f| f.host(ctx.host).bridges.iter().any(|b| b == name))
            {
                Printed::ok(format!(
                    "3: {name}: <BROADCAST,MULTICAST,UP,LOWER_UP> mtu 1500 qdisc noqueue state UP mode DEFAULT group default qlen 1000\n"
                ))
            } else {
                Printed::fail(1, format!("Device \"{name}\" does not exist.\n"))
            }
        }
        _ => Printed::fail(255, "Object is unknown, try \"ip help\".\n"),
    }
}

/// `ip -o address show`
fn addresses(f: &Fleet, host: &str) -> String {
    let here = f.host(host);
    let mut found = vec![(1, "lo", "127.0.0.1"), (3, "xenbr0", here.address.as_str())];
    match &here.second_address {
        Some(address) if f.has_address_on_card(host) => found.push((9, "eth9", address)),
        Some(address) if f.has_drbd_address(host) => found.push((1, "lo", address)),
        _ => {}
    }
    let mut lines = String::new();
    for (index, name, address) in found {
        lines += &format!("{index}: {name}    inet {address}/24 scope global {name}\n");
    }
    lines
}

/// Writes two files that look like a key pair. The part after the key type is unique.
fn keygen(ctx: &Ctx<'_>, args: &[&str]) -> Printed {
    let after = |flag: &str| {
        args.iter()
            .position(|a| *a == flag)
            .and_then(|i| args.get(i + 1))
            .copied()
    };
    let Some(path) = after("-f") else {
        return Printed::fail(1, "Too many arguments.\n");
    };
    if let Some(text) = args.contains(&"-y").then(|| {
        ctx.lab
            .with(|f| f.host(ctx.host).files.text(&format!("{path}.pub")))
    }) {
        return text.map_or_else(
            || {
                Printed::fail(
                    255,
                    format!("Load key \"{path}\": No such file or directory\n"),
                )
            },
            Printed::ok,
        );
    }
    if ctx
        .lab
        .with(|f| f.host(ctx.host).files.text(path))
        .is_some()
    {
        return Printed {
            code: 1,
            out: format!("{path} already exists.\nOverwrite (y/n)? "),
            ..Printed::default()
        };
    }
    let kind = after("-t").unwrap_or("rsa");
    let comment = after("-C").map_or_else(|| format!("root@{}", ctx.host), str::to_string);
    ctx.lab.with(|f| {
        let blob = format!("AAAA{:016X}{:016X}", f.random_below(u64::MAX), f.random_below(u64::MAX));
        let files = &mut f.host_mut(ctx.host).files;
        let _ = files.write(
            path,
            format!("-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAA{blob}\n-----END OPENSSH PRIVATE KEY-----\n").as_bytes(),
            0o600,
        );
        let _ = files.write(&format!("{path}.pub"), format!("{} {blob} {comment}\n", key_type(kind)).as_bytes(), 0o644);
    });
    Printed::ok(format!(
        "Generating public/private {kind} key pair.\nYour identification has been saved in {path}\nYour public key has been saved in {path}.pub\n"
    ))
}

fn key_type(kind: &str) -> &'static str {
    if kind == "rsa" {
        "ssh-rsa"
    } else {
        "ssh-ed25519"
    }
}

pub fn virtual_file(lab: &Lab, host: &str, path: &str) -> Option<String> {
    lab.with(|f| {
        let here = f.host(host);
        match path {
            "/proc/drbd" => Some(drbd_text::proc_drbd(f, host)),
            "/proc/net/tcp" => Some(drbd_text::tcp_table(f, host)),
            "/sys/module/drbd/version" => {
                Some(format!("{}\n", drbd_text::kernel_version(here.drbd)))
            }
            "/proc/sys/kernel/hostname" | "/etc/hostname" => Some(format!("{host}\n")),
            "/proc/sys/kernel/random/boot_id" => Some(format!(
                "{:08x}-0000-4000-8000-{:012x}\n",
                here.boots,
                f.seed & 0xffff_ffff_ffff
            )),
            "/etc/hosts" => Some(format!(
                "127.0.0.1\tlocalhost\n127.0.1.1\t{} {host}\n",
                here.fqdn
            )),
            "/sys/hypervisor/version/major" => Some(format!("{}\n", here.xl.or(here.xm)?.major)),
            "/sys/hypervisor/version/minor" => Some(format!("{}\n", here.xl.or(here.xm)?.minor)),
            "/sys/hypervisor/version/extra" => Some(".7\n".to_string()),
            "/sys/hypervisor/properties/capabilities" => Some(format!("{}\n", here.cpu.xen_caps())),
            "/proc/cpuinfo" => Some(here.cpu.cpuinfo()),
            // Dom0 itself uses 320 MiB.
            "/proc/meminfo" => Some(format!(
                "MemAvailable: {} kB\n",
                here.dom0_memory.saturating_sub(320) * 1024
            )),
            "/proc/uptime" => Some(format!(
                "{:.2} 0.00\n",
                (f.clock - here.booted_at) as f64 / 1000.0
            )),
            _ => None,
        }
    })
}

/// `drbdadm --version`.
pub fn drbd_versions(generation: DrbdVersion, utils: (u32, u32)) -> String {
    let (major, minor) = utils;
    let code = format!("0x{major:02x}{minor:02x}00");
    let (api, kernel) = match generation {
        DrbdVersion::V83 => {
            return format!(
                "DRBDADM_BUILDTAG=GIT-hash:\\ a798fa7e274428a357657fb52f0ecf40192c1985\\ build\\ by\\ buildd@host\\,\\ 2014-01-01\\ 00:00:00\nDRBDADM_API_VERSION=88\nDRBD_KERNEL_VERSION_CODE=0x080310\nDRBDADM_VERSION_CODE={code}\nDRBDADM_VERSION={major}.{minor}.0\n"
            );
        }
        DrbdVersion::V84 => (1, "DRBD_KERNEL_VERSION_CODE=0x08040b\n".to_string()),
        DrbdVersion::V9 => (
            2,
            "DRBD_KERNEL_VERSION_CODE=0x090210\nDRBD_KERNEL_VERSION=9.2.16\n".to_string(),
        ),
    };
    format!(
        "DRBDADM_BUILDTAG=GIT-hash:\\ 409097fe02187f83790b88ac3e0d94f3c167adab\\ reproducible\\ build\\,\\ 2023-01-09\\ 14:51:18\nDRBDADM_API_VERSION={api}\n{kernel}DRBDADM_VERSION_CODE={code}\nDRBDADM_VERSION={major}.{minor}.0\n"
    )
}

fn disk_free(ctx: &Ctx<'_>, path: &str) -> Printed {
    let figures = if ctx.lab.with(|fleet| fleet.is_disk_full(ctx.host, path)) {
        "8000000 8000000 0 100%"
    } else {
        "8000000 2000000 5600000 27%"
    };
    Printed::ok(format!(
        "Filesystem 1024-blocks Used Available Capacity Mounted on\n/dev/sda1 {figures} /\n"
    ))
}
