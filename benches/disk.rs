//! How long `disk add` takes to fill a large disk on two hosts, in simulated time.

use crate::table::{Limit, Row};
use sim::script::{perform, set_up};

const GIB: u64 = 100;

pub fn rows() -> Vec<Row> {
    let add = format!("xen-migrate disk add big --size {GIB}G --on dom0-alpha,dom0-beta --yes");
    let dd = format!("dd if=/dev/zero of=/dev/vg0/plain count={}", GIB << 30);
    vec![Row {
        what: format!("disk add of {GIB} GiB on two hosts"),
        ours: seconds_of(&add),
        other: seconds_of(&dd),
        unit: "s",
        beside: "one dd of that size",
        limit: Limit::AtMost(1.2),
    }]
}

fn seconds_of(command: &str) -> f64 {
    let fleet = "pair 8.4 xl script\nstorage\ndisk-speed 150\nside-by-side";
    let lab = set_up(fleet).expect("a fleet");
    let run = |command: &str| {
        let ran = perform(&lab, &format!("dom0-alpha$ {command}")).expect("a command");
        assert!(ran.is_some_and(|it| it.code == 0), "{command}");
    };
    run(&format!("lvcreate -L {GIB}G -n plain vg0"));
    let begin = lab.clock();
    run(command);
    (lab.clock() - begin) as f64 / 1000.0
}
