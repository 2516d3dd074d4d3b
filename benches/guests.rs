//! How long the commands of a guest's life take, in simulated time.

use crate::table::{Limit, Row};
use sim::Lab;
use sim::script::{perform, set_up};

/// In an order in which each can follow the one before.
const VERBS: [&str; 10] = [
    "hosts",
    "create new --image /root/small.vhd --type pvh --on h01,h02 --yes",
    "disk add new-data --size 1G --for new --yes",
    "edit new --memory 2G --yes",
    "restart new --force --yes",
    "snapshot new --yes",
    "create twin --from new --yes",
    "migrate new h02 --make-home --yes",
    "rollback new --yes",
    "remove new --yes",
];

pub fn rows() -> Vec<Row> {
    let mut rows = vec![
        create_row(100, 100, Limit::AtMost(1.2)),
        create_row(100, 2000, Limit::AtMost(1.2)),
        // The checks and the start take longer than the copy of a small image.
        create_row(2, 20, Limit::None.with_goal(Limit::AtMost(1.2))),
    ];
    let [few, many] = [(4, 8), (20, 200)].map(|(hosts, guests)| fleet_of(hosts, guests));
    for verb in VERBS {
        let command = format!("xen-migrate {verb}");
        let words = verb
            .split(' ')
            .filter(|it| !it.contains(['/', ',']) && *it != "--yes");
        rows.push(Row {
            what: format!(
                "{}, with 200 guests on 20 hosts",
                Vec::from_iter(words.take(3)).join(" ")
            ),
            ours: seconds_of(&many, &command),
            other: seconds_of(&few, &command),
            unit: "s",
            beside: "8 guests on 4 hosts",
            limit: Limit::None,
        });
    }
    rows
}

fn create_row(image_gib: u64, disk_gib: u64, limit: Limit) -> Row {
    let lab = fleet_of(2, 2);
    lab.put(
        "h01",
        "/root/full.vhd",
        &format!("conectix size={image_gib}G"),
    );
    perform(&lab, "disk-speed 150").expect("a speed");
    let create = format!(
        "xen-migrate create new --image /root/full.vhd --size {disk_gib}G --vg big --type pvh --yes"
    );
    Row {
        what: format!("create from {image_gib} GiB onto {disk_gib} GiB"),
        ours: seconds_of(&lab, &create),
        other: lab.with(|fleet| fleet.disk_time(image_gib << 30)) as f64 / 1000.0,
        unit: "s",
        beside: "one copy of the image",
        limit,
    }
}

fn fleet_of(hosts: u32, guests: u32) -> Lab {
    let groups = "group h01 big 3000\ngroup h02 big 3000";
    let fleet =
        format!("scattered 8.4 {hosts} {guests}\nstorage\n{groups}\nwrite-zeroes\nside-by-side");
    let lab = set_up(&fleet).expect("a fleet");
    lab.put("h01", "/root/small.vhd", "conectix size=1G");
    lab
}

fn seconds_of(lab: &Lab, command: &str) -> f64 {
    let begin = lab.clock();
    let ran = perform(lab, &format!("h01$ {command}")).expect("a command");
    assert!(ran.is_some_and(|it| it.code == 0), "{command}");
    (lab.clock() - begin) as f64 / 1000.0
}
