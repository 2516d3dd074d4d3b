//! `drbdadm create-md`, and disks without meta data. The messages are the main ones of
//! `drbdmeta.c` in drbd-utils; they were not recorded.

use crate::model::{Fleet, Resource};
use crate::programs::drbdadm::Arguments;
use crate::programs::{Ctx, Printed};
use xen_drbd::core::drbd::DrbdVersion;

const CREATED: &str = "initializing activity log\nWriting meta data...\nNew drbd meta data block successfully created.\n";

const NOT_CONFIRMED: &str = "Do you really want to overwrite the existing meta-data?\nstdin not a TTY, not waiting for confirmation\n";

/// Asks nothing: existing meta data is overwritten only with `--force`.
pub fn create_md(f: &mut Fleet, host: &str, arguments: &Arguments<'_>, name: &str) -> Printed {
    let (Some(resource), Some(replica)) = (f.resource(name), f.replica(host, name)) else {
        return Printed::default();
    };
    let refuse = |code: i32, why: &str| {
        let ended = terminated(arguments.generation, resource, "create-md", code);
        Printed::fail(code, format!("{why}{ended}"))
    };
    if replica.client {
        return Printed::default();
    }
    if replica.broken {
        let disk = &resource.volumes[0].disk;
        return refuse(20, &format!("open({disk}) failed: Input/output error\n"));
    }
    if replica.up && !replica.is_diskless() {
        let minor = resource.volumes[0].minor;
        return refuse(20, &format!("Device '{minor}' is configured!\n"));
    }
    if !replica.blank && !arguments.options.contains(&"--force") {
        return refuse(1, NOT_CONFIRMED);
    }
    let printed = Printed::ok(CREATED.repeat(resource.volumes.len()));
    f.replica_mut(host, name)
        .expect("just seen")
        .create_meta_data();
    f.change_volumes(host, name, |it| {
        (it.metadata_end, it.slots) = (Some(it.bytes), None)
    });
    f.log(format!("{host}: {name} has new meta data"));
    printed
}

/// `dd if=/dev/drbdN`, as a read from the device.
pub fn dd(ctx: &Ctx<'_>, args: &[&str]) -> Printed {
    let device = args.iter().find_map(|arg| arg.strip_prefix("if="));
    let device = device.unwrap_or_default();
    ctx.lab.with(|f| {
        let has_device = |r: &&Resource| {
            r.on.contains_key(ctx.host) && r.volumes.iter().any(|v| v.device == device)
        };
        let name = f.resources.iter().find(has_device).map(|r| r.name.clone());
        if name.is_some_and(|name| f.request(ctx.host, &name)) {
            Printed::ok("")
        } else {
            Printed::fail(
                1,
                format!("dd: error reading '{device}': Input/output error\n"),
            )
        }
    })
}

/// The error of a command of `drbdmeta` on a blank disk.
pub fn no_meta_data(generation: DrbdVersion, resource: &Resource, command: &str) -> Printed {
    let ended = terminated(generation, resource, command, 255);
    Printed::fail(1, format!("No valid meta data found\n{ended}"))
}

/// The error of an attach whose backing device is not there.
pub fn no_device(generation: DrbdVersion, resource: &Resource) -> Printed {
    let disk = &resource.volumes[0].disk;
    let ended = terminated(generation, resource, "apply-al", 20);
    Printed::fail(
        1,
        format!("open({disk}) failed: No such file or directory\n{ended}"),
    )
}

fn terminated(generation: DrbdVersion, resource: &Resource, command: &str, code: i32) -> String {
    let format = if generation == DrbdVersion::V9 {
        "v09"
    } else {
        "v08"
    };
    let (minor, disk) = (resource.volumes[0].minor, &resource.volumes[0].disk);
    format!(
        "Command 'drbdmeta {minor} {format} {disk} internal {command}' terminated with exit code {code}\n"
    )
}
