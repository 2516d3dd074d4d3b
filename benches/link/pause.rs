//! The last copy of a busy guest over 1 Gbit/s: with `--max-pause 1s`, without it, and over plain
//! ssh.

use crate::link::hosts::{Hosts, Migrated, Way};
use crate::link::memory::Memory;
use crate::link::{self, Link};
use crate::table::{Limit, Row};

pub const NAME: &str = "pause";

pub fn rows() -> Vec<Row> {
    let Some([limited, unlimited, plain]) = link::from_namespace::<[Migrated; 3]>(NAME) else {
        return vec![];
    };
    let mut rows = Vec::new();
    for (other, beside) in [(unlimited, "without the option"), (plain, "plain ssh")] {
        let row = |what: &str, time: fn(&Migrated) -> f64, limit| Row {
            what: format!("busy guest, --max-pause 1s: {what}"),
            ours: time(&limited),
            other: time(&other),
            unit: "s",
            beside,
            limit,
        };
        rows.extend([
            row("last copy", |it| it.last_copy, Limit::AtMost(0.1)),
            row("whole time", |it| it.whole, Limit::AtMost(1.0)),
            row("work lost", |it| it.work_lost, Limit::None),
        ]);
    }
    rows
}

/// Once each: plain ssh takes two minutes, and the link alone decides that.
pub fn measure(hosts: &Hosts) -> [Migrated; 3] {
    let memory = Memory::half_compressible(link::size_in_mib());
    let _link = Link::gigabit();
    [Way::OursWithMaxPause, Way::Ours, Way::Ssh].map(|way| hosts.migrate(way, &memory))
}
