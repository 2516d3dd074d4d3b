//! The last copy of a busy guest over 1 Gbit/s: with `--max-pause 1s`, and over plain ssh.

use crate::link::hosts::{Hosts, Migrated, Way};
use crate::link::memory::Memory;
use crate::link::{self, Link};
use crate::table::{Limit, Row};

pub const NAME: &str = "pause";

pub fn rows() -> Vec<Row> {
    let Some([ours, plain]) = link::from_namespace::<[Migrated; 2]>(NAME) else {
        return vec![];
    };
    let row = |what: &str, ours, other, limit| Row {
        what: format!("busy guest, --max-pause 1s: {what}"),
        ours,
        other,
        unit: "s",
        beside: "plain ssh",
        limit,
    };
    vec![
        row(
            "last copy",
            ours.last_copy,
            plain.last_copy,
            Limit::AtMost(0.1),
        ),
        row("whole time", ours.whole, plain.whole, Limit::AtMost(1.0)),
        row("work lost", ours.work_lost, plain.work_lost, Limit::None),
    ]
}

/// Once each: plain ssh takes two minutes, and the link alone decides that.
pub fn measure(hosts: &Hosts) -> [Migrated; 2] {
    let memory = Memory::half_compressible(link::size_in_mib());
    let _link = Link::gigabit();
    [Way::OursWithMaxPause, Way::Ssh].map(|way| hosts.migrate(way, &memory))
}
