//! Plays recorded events on simulated hosts, and describes those as the recorder does the real ones.

use super::recording::{Outcome, Sequence};
use crate::bare::*;
use sim::model::races::Race;
use sim::model::{Fleet, Replica};
use std::collections::BTreeSet;
use xen_drbd::core::drbd::{DrbdVersion, Replication};

pub struct Player {
    it: Bare,
    version: DrbdVersion,
    hosts: Vec<&'static str>,
    /// In the order in which they were first seen.
    generations: Vec<u64>,
    writes: Writes,
}

#[derive(Clone, Default)]
struct Writes {
    /// The event, the host, and that host's number for the write.
    done: Vec<(usize, String, u64)>,
    /// The event and the host of those that wait. They keep the device open.
    blocked: Vec<(usize, String)>,
}

/// The exit code of a command that the recorder has given up on.
const KILLED: i32 = 137;

fn named(letter: &str) -> String {
    format!("dom0-{letter}")
}

fn letter_of(host: &str) -> &str {
    host.trim_start_matches("dom0-")
}

impl Player {
    pub fn new(sequence: &Sequence) -> Player {
        let hosts = match sequence.version {
            DrbdVersion::V9 => vec![A, B, C],
            _ => vec![A, B],
        };
        let conf = conf(sequence.has_fencing, sequence.has_quorum);
        Player {
            it: Bare::new(sequence.version, &hosts, conf),
            version: sequence.version,
            hosts,
            generations: Vec::new(),
            writes: Writes::default(),
        }
    }

    /// Tries the ways that DRBD's races may go, until one is real. If none is, this returns the outcome
    /// of the usual way.
    pub fn play(
        &mut self,
        place: usize,
        event: &str,
        is_real: impl Fn(&Outcome) -> bool,
    ) -> Outcome {
        let fleet = self.it.0.with(|fleet| fleet.clone());
        let (generations, writes) = (self.generations.clone(), self.writes.clone());
        let mut ways = vec![BTreeSet::new()];
        let mut outcomes = Vec::new();
        while let Some(unusual) = ways.get(outcomes.len()).cloned() {
            self.it.0.with(|it| {
                it.clone_from(&fleet);
                it.races.unusual.clone_from(&unusual);
                it.races.met.clear();
            });
            (self.generations, self.writes) = (generations.clone(), writes.clone());
            let outcome = self.play_once(place, event);
            if is_real(&outcome) {
                return outcome;
            }
            outcomes.push(outcome);
            for race in self.it.0.with(|it| it.races.met.clone()) {
                let way = &unusual | &BTreeSet::from([race]);
                if !ways.contains(&way) {
                    ways.push(way);
                }
            }
        }
        outcomes.swap_remove(0)
    }

    fn play_once(&mut self, place: usize, event: &str) -> Outcome {
        let code = self.perform(place, event);
        // One resync may follow another.
        self.it.0.pass(25_000);
        for (place, host) in std::mem::take(&mut self.writes.blocked) {
            self.it.0.with(|f| f.close_device(&host, "r0", 0));
            self.write(place, host);
        }
        let fleet = self.it.0.with(|fleet| fleet.clone());
        let mut outcome = Outcome {
            code,
            ..Outcome::default()
        };
        for host in self.hosts.clone() {
            let state = self.describe(&fleet, host);
            outcome.hosts.insert(letter_of(host).to_string(), state);
        }
        outcome
    }

    fn perform(&mut self, place: usize, event: &str) -> i32 {
        let lab = &self.it.0;
        match event.split(' ').collect::<Vec<_>>()[..] {
            ["begin"] => {}
            ["power-off", host] => lab.with(|f| f.power_off(&named(host))),
            ["boot", host] => lab.with(|f| f.boot(&named(host))),
            ["cut", host, ref peers @ ..] => {
                for peer in peers {
                    lab.with(|f| f.cut(&named(host), &named(peer), true, true, None));
                }
            }
            ["mend", host, ref peers @ ..] => {
                let mut peers = peers.to_vec();
                lab.with(|f| f.races.order(Race::ConnectsInReverse, &mut peers));
                for peer in peers {
                    lab.with(|f| f.mend(&named(host), &named(peer)));
                }
            }
            [host, "write"] => return self.write(place, named(host)),
            [host, ref words @ ..] => return self.it.code_of(&named(host), &self.command(words)),
            [] => unreachable!(),
        }
        0
    }

    fn write(&mut self, place: usize, host: String) -> i32 {
        let before = self.it.0.with(|f| f.replica(&host, "r0").unwrap().clone());
        if self.it.writes(&host) {
            self.writes.done.push((place, host, before.issued));
            0
        } else if before.has_data() {
            self.it.0.with(|f| f.open_device(&host, "r0", 0));
            self.writes.blocked.push((place, host));
            KILLED
        } else {
            1
        }
    }

    fn command(&self, words: &[&str]) -> String {
        match *words {
            ["outdate"] => "drbdsetup outdate 0".to_string(),
            [
                verb @ ("connect" | "disconnect" | "invalidate" | "invalidate-remote"),
                peer,
                ref options @ ..,
            ] => {
                let connection = match self.version {
                    DrbdVersion::V9 => format!("r0:{}", named(peer)),
                    _ => "r0".to_string(),
                };
                [&["drbdadm", verb], options, &[&connection]]
                    .concat()
                    .join(" ")
            }
            _ => format!("drbdadm {} r0", words.join(" ")),
        }
    }

    fn describe(&mut self, fleet: &Fleet, host: &str) -> String {
        let replica = fleet.replica(host, "r0").unwrap();
        let mut parts = if replica.up {
            self.describe_kernel(replica)
        } else if fleet.host(host).powered {
            vec!["down".to_string()]
        } else {
            vec!["off".to_string()]
        };
        let mut data = "data".to_string();
        for (place, writer, number) in &self.writes.done {
            if replica.writes.has(writer, *number) {
                data += &format!(" {place}");
            }
        }
        parts.push(data);
        parts.join(", ")
    }

    fn describe_kernel(&mut self, replica: &Replica) -> Vec<String> {
        let current = self.generation(replica, replica.current);
        let mut own = format!("{} {} {current}", replica.role, replica.disks[0]);
        if !replica.has_quorum() {
            own += " no-quorum";
        }
        let mut parts = vec![own];
        for (peer, link) in &replica.peers {
            let state = match link.replication {
                Replication::Off | Replication::Established => link.state.to_string(),
                _ => link.replication.to_string(),
            };
            let disk = &link.seen_disks[0];
            let base = self.generation(replica, link.base);
            parts.push(format!("{} {state} {disk} {base}", letter_of(peer)));
        }
        parts
    }

    fn generation(&mut self, replica: &Replica, uuid: u64) -> String {
        // The lowest bit only tells a role.
        let uuid = uuid & !1;
        if uuid == 0 || replica.is_diskless() {
            return "-".to_string();
        }
        if !self.generations.contains(&uuid) {
            self.generations.push(uuid);
        }
        let position = self.generations.iter().position(|it| *it == uuid);
        format!("g{}", position.unwrap() + 1)
    }
}
