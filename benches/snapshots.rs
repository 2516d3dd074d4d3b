//! How long a snapshot holds a guest's writes, and how long a rollback takes, in simulated time.
//!
//! The simulated LVM makes the snapshots of one host one after the other, as the lock of a real
//! volume group does.

use crate::table::{Limit, Row};
use sim::Lab;
use sim::script::{perform, set_up};

const GIB: u64 = 100;

pub fn rows() -> Vec<Row> {
    let row = |what: String, ours, other, beside, limit| Row {
        what,
        ours,
        other,
        unit: "s",
        beside,
        limit: Limit::AtMost(limit),
    };
    let mut rows = Vec::new();
    for (disks, beside) in [(1, "one lvcreate"), (8, "one lvcreate for each")] {
        let lab = guest_with(disks, 1);
        let lvcreate = seconds_of(&lab, "lvcreate --snapshot -L 4m -n plain vg0/d0");
        seconds_of(&lab, "xen-migrate snapshot db --yes");
        let what = format!("writes held by a snapshot of {disks} disk(s)");
        let all = lvcreate * f64::from(disks);
        rows.push(row(what, seconds_held(&lab), all, beside, 1.5));
    }
    let lab = guest_with(1, GIB);
    seconds_of(&lab, "xen-migrate snapshot db --yes");
    let read = lab.with(|fleet| fleet.disk_time(2 * (GIB << 30))) as f64 / 1000.0;
    let rollback = seconds_of(&lab, "xen-migrate rollback db --yes");
    let what = format!("rollback of {GIB} GiB");
    rows.push(row(what, rollback, read, "one read of both volumes", 1.2));
    rows
}

/// dom0-alpha runs db on so many disks.
fn guest_with(disks: u8, gib: u64) -> Lab {
    let lab = set_up("pair 8.4 xl script\nintroduce\nstorage\nside-by-side").expect("a fleet");
    let mut lines = Vec::new();
    for disk in 0..disks {
        let add = format!("disk add d{disk} --size {gib}G --on dom0-alpha,dom0-beta --yes");
        seconds_of(&lab, &format!("xen-migrate {add}"));
        lines.push(format!("'drbd:d{disk},xvd{},w'", char::from(b'a' + disk)));
    }
    let config = format!(
        "name = 'db'\ntype = 'pvh'\nmemory = 64\nkernel = '/root/domu/vmlinuz'\ndisk = [ {} ]\n",
        lines.join(", ")
    );
    lab.put("dom0-alpha", "/etc/xen/drbd-auto/db.cfg", &config);
    seconds_of(&lab, "xen-migrate start db");
    perform(&lab, "disk-speed 150").expect("a speed");
    lab
}

fn seconds_of(lab: &Lab, command: &str) -> f64 {
    let begin = lab.clock();
    let ran = perform(lab, &format!("dom0-alpha$ {command}")).expect("a command");
    assert!(ran.is_some_and(|it| it.code == 0), "{command}");
    (lab.clock() - begin) as f64 / 1000.0
}

/// From the first line of the journal about `suspend-io` to the last about `resume-io`.
fn seconds_held(lab: &Lab) -> f64 {
    let journal = lab.journal();
    let time_of = |line: Option<&str>| -> f64 {
        let time = line.and_then(|it| it.split_whitespace().next());
        time.and_then(|it| it.parse().ok()).expect("a time")
    };
    let began = journal.lines().find(|it| it.contains("suspend-io"));
    let ended = journal.lines().rfind(|it| it.contains("resume-io"));
    time_of(ended) - time_of(began)
}
