//! `xl create`, with the texts of Xen 4.17.

use crate::model::Version;
use crate::model::domu_config::{self, DomuConfig};
use crate::model::xen::{AttachError, CreateError};
use crate::programs::{Ctx, Printed, xl};

pub const NO_SUCH_CPU: &str = "libxl: error: libxl_sched.c:62:libxl__set_vcpuaffinity: Setting vcpu affinity: Invalid argument";

pub fn create(ctx: &Ctx<'_>, version: Version, args: &[&str]) -> Printed {
    let (mut path, mut assignments, mut paused, mut dry, mut quiet) =
        (None, Vec::new(), false, false, false);
    let mut args = args.iter().copied();
    while let Some(arg) = args.next() {
        match arg {
            "-p" => paused = true,
            "-n" | "--dryrun" => dry = true,
            "-q" | "--quiet" => quiet = true,
            "-f" | "--defconfig" => path = args.next(),
            "-c" | "-d" | "-e" | "-F" | "-i" | "-V" | "-A" => {}
            a if a.starts_with("--defconfig=") => path = a.split_once('=').map(|(_, p)| p),
            a if a.starts_with('-') => {
                return Printed::fail(
                    2,
                    format!("option `{}' not supported.\n", a.trim_start_matches('-')),
                );
            }
            a if a.contains('=') => assignments.push(a),
            a if path.is_none() => path = Some(a),
            _ => {
                return Printed::fail(2, "Usage: xl [-vfN] create <ConfigFile> [options] [vars]\n");
            }
        }
    }
    let Some(path) = path else {
        return Printed::fail(2, "'xl create' requires a config file.\n");
    };
    let Some(mut text) = ctx
        .lab
        .with(|f| f.host(ctx.host).files.text(path))
        .or_else(|| (path == "/dev/null").then(String::new))
    else {
        return Printed::fail(
            3,
            format!("Failed to read config file: {path}: No such file or directory\n"),
        );
    };
    for assignment in assignments {
        text += &format!("\n{assignment}\n");
    }
    let mut err = if quiet {
        String::new()
    } else {
        format!("Parsing config from {path}\n")
    };
    let config = match domu_config::parse(&text) {
        Ok(config) => config,
        Err(why) => {
            return Printed::fail(
                1,
                format!("{err}{path}:{why}\nFailed to parse config: Invalid argument\n"),
            );
        }
    };
    if config.name.is_empty() {
        return Printed::fail(1, err + "Domain name must be specified.\n");
    }
    // xl goes on with its default (`xlu_cfg_get_long`).
    for (index, line) in text.lines().enumerate() {
        if let Some((key, value)) = line.split_once('=')
            && key.trim() == "memory"
            && let Some(quoted) = value.split(['"', '\'']).nth(1)
            && value.trim_start().starts_with(['"', '\''])
            && quoted.parse::<u64>().is_err()
        {
            let number = index + 1;
            err += &format!("{path}:{number}: warning: parameter `memory' is not a valid number\n");
        }
    }
    // An older xl goes on without the VLAN (`parse_nic_config`).
    if version < xl::WITH_VLANS {
        for vlan in config.vlans.iter().flatten() {
            err += &format!("unrecognized argument `vlan={vlan}'\n");
        }
    }
    if dry {
        return Printed {
            out: xl::config_json(&config, version),
            err,
            ..Printed::default()
        };
    }
    match build(ctx, &config, paused) {
        Ok(id) => {
            ctx.lab
                .with(|f| f.log(format!("{}: domain {} ({id}) made", ctx.host, config.name)));
            Printed {
                err,
                ..Printed::default()
            }
        }
        Err((code, text)) => {
            err += &text;
            Printed::fail(code, err)
        }
    }
}

/// Creates a domain and attaches its disks. The error is xl's exit code and text.
pub fn build(ctx: &Ctx<'_>, config: &DomuConfig, paused: bool) -> Result<u32, (i32, String)> {
    let lab = ctx.lab;
    if !wait_for_dom0_to_shrink(ctx, config.memory) {
        return Err((143, String::new()));
    }
    let made = lab.with(|f| f.make_domain(ctx.host, config, &config.name, None));
    let next = lab.with(|f| f.host(ctx.host).next_domid);
    let id = match made {
        Ok(id) => id,
        Err(CreateError::NameTaken) => {
            let id = next - 1;
            return Err((
                3,
                format!(
                    "libxl: error: libxl_domain.c:81:libxl__domain_rename: Domain {id}:Domain with name \"{}\" already exists.\nlibxl: error: libxl_create.c:1296:initiate_domain_create: Domain {id}:cannot make domain: -6\n{}",
                    config.name,
                    gone(id)
                ),
            ));
        }
        Err(CreateError::NoSuchCpu) => {
            return Err((3, format!("{NO_SUCH_CPU}\n{}", gone(next - 1))));
        }
        Err(CreateError::NoMemory) => {
            let id = next - 1;
            return Err((
                3,
                format!(
                    "xc: error: panic: xg_dom_boot.c:119: xc_dom_boot_mem_init: can't allocate low memory for domain: Out of memory\nlibxl: error: libxl_dom.c:586:libxl__build_dom: xc_dom_boot_mem_init failed: Cannot allocate memory\nlibxl: error: libxl_create.c:1640:domcreate_rebuild_done: Domain {id}:cannot (re-)build domain: -3\n{}",
                    gone(id)
                ),
            ));
        }
    };
    lab.pass(700);
    if let Err(failed) = lab.boot_domain(ctx.host, id) {
        let text = not_attached(&failed, id, 1000 + id * 7);
        lab.with(|f| f.remove_domain(ctx.host, id));
        return Err((3, text + &gone(id)));
    }
    lab.with(|f| {
        let guest = config.name.clone();
        let beat = f
            .host(ctx.host)
            .domains
            .iter()
            .find(|d| d.id == id)
            .map_or(0, |domain| {
                let found = domain
                    .disks
                    .iter()
                    .filter(|d| d.open)
                    .filter_map(|d| domu_config::resource_behind(d, &f.resources));
                found
                    .map(|(resource, volume)| f.read_beat(ctx.host, &resource, volume, &guest))
                    .min()
                    .unwrap_or(0)
            });
        if let Some(domain) = f.host_mut(ctx.host).domain_by_id(id) {
            domain.complete = true;
            domain.paused = paused;
            domain.beat = beat;
        }
    });
    // The guest writes at once, so that the invariants notice a disk with old data.
    lab.pass(200);
    Ok(id)
}

/// With autoballoon, Dom0 gives up one GiB in a second. False if xl is ended meanwhile.
fn wait_for_dom0_to_shrink(ctx: &Ctx<'_>, needed: u64) -> bool {
    let host = ctx
        .lab
        .with(|f| (f.host(ctx.host).autoballoon, f.host(ctx.host).free_memory()));
    let (true, free) = host else {
        return true;
    };
    for _ in 0..needed.saturating_sub(free) / 1024 {
        ctx.lab.pass(1000);
        if let Some(watch) = ctx.watch {
            watch.tick();
            if watch.is_stopped() {
                return false;
            }
        }
    }
    true
}

/// libxl's messages for a disk that could not be attached.
pub fn not_attached(failed: &AttachError, id: u32, pid: u32) -> String {
    if let Some(path) = &failed.missing {
        return format!(
            "libxl: error: libxl_device.c:420:libxl__device_disk_set_backend: Disk vdev=xvda failed to stat: {path}: No such file or directory\n"
        );
    }
    let script = &failed.script;
    let why = if script == "block" {
        "Device is mounted in a guest domain,\nand so cannot be mounted now."
    } else {
        "error detected."
    };
    let default = format!("/etc/xen/scripts/{script} failed; {why}");
    let error = failed.error.as_ref().unwrap_or(&default);
    format!(
        "libxl: error: libxl_exec.c:117:libxl_report_child_exitstatus: /etc/xen/scripts/{script} add [{pid}] exited with error status 1\nlibxl: error: libxl_device.c:1337:device_hotplug_child_death_cb: script: {error}\nlibxl: error: libxl_create.c:1672:domcreate_launch_dm: Domain {id}:unable to add disk devices\n"
    )
}

/// libxl's messages when it destroys a partly created domain.
pub fn gone(id: u32) -> String {
    format!(
        "libxl: error: libxl_domain.c:1183:libxl__destroy_domid: Domain {id}:Non-existant domain\nlibxl: error: libxl_domain.c:1137:domain_destroy_callback: Domain {id}:Unable to destroy guest\nlibxl: error: libxl_domain.c:1064:domain_destroy_cb: Domain {id}:Destruction of domain failed\n"
    )
}
