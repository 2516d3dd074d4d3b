//! The hosts of a scattered fleet, and what their admin means to have on them.

use sim::{Fleet, Lab, Ran, script};

use crate::failure::{Rule, Verdict, fail};

const HOSTS: [&str; 8] = ["h1", "h2", "h3", "h4", "h5", "h6", "h7", "h8"];

#[derive(Debug, Clone)]
pub struct Guest {
    pub name: String,
    /// The hosts with its disk. The first is its home.
    pub hosts: Vec<&'static str>,
    /// By `xen-migrate stop`.
    pub is_off: bool,
}

pub struct Scattered {
    pub lab: Lab,
    pub fleet: Vec<String>,
    pub script: Vec<String>,
    pub hosts: Vec<&'static str>,
    pub dead: Vec<&'static str>,
    pub guests: Vec<Guest>,
    /// Only its random numbers are used.
    dice: Fleet,
}

impl Scattered {
    pub fn new(seed: u64) -> Scattered {
        let mut dice = Fleet::new(seed);
        let mut below = |limit: usize| dice.random_below(limit as u64) as usize;
        let hosts = HOSTS[..4 + below(5)].to_vec();
        let count = hosts.len();
        let pairs: Vec<[usize; 2]> = match below(3) {
            0 => (0..count).map(|n| [n, (n + 1) % count]).collect(),
            1 => (1..count).map(|n| [0, n]).collect(),
            _ => (1..count).map(|n| [n - 1, n]).collect(),
        };
        let drbd = ["8.4", "9"][below(2)];

        let mut fleet = Vec::new();
        for host in &hosts {
            fleet.extend([format!("host {host} {drbd} xl"), format!("root-ssh {host}")]);
        }
        if below(2) == 0 {
            fleet.push("side-by-side".to_string());
        }
        let mut guests = Vec::new();
        for (index, pair) in pairs.iter().enumerate() {
            let mut with_disk = pair.map(|n| hosts[n]).to_vec();
            if below(3) == 0 {
                with_disk.reverse();
            }
            let third = hosts[below(count)];
            if drbd == "9" && below(2) == 0 && !with_disk.contains(&third) {
                with_disk.push(third);
            }
            let (name, home) = (format!("g{}", index + 1), with_disk[0]);
            fleet.extend([
                format!("resource {name} {} {}", index + 1, with_disk.join(",")),
                format!("guarded {name}"),
                format!("domu {name} 64 {home} drbd:{name},xvda,w"),
                format!("auto {home} {name}"),
                format!("starts {home} {name}"),
                format!("table {home}: {name} {}", with_disk[1..].join(",")),
            ]);
            guests.push(Guest {
                name,
                hosts: with_disk,
                is_off: false,
            });
        }
        Scattered {
            lab: script::set_up(&fleet.join("\n")).expect("a valid fleet"),
            fleet,
            script: Vec::new(),
            hosts,
            dead: Vec::new(),
            guests,
            dice,
        }
    }

    pub fn below(&mut self, limit: usize) -> usize {
        self.dice.random_below(limit as u64) as usize
    }

    pub fn pick<T: Clone>(&mut self, things: &[T]) -> Option<T> {
        things.get(self.below(things.len().max(1))).cloned()
    }

    pub fn alive(&self, hosts: &[&'static str]) -> Vec<&'static str> {
        hosts
            .iter()
            .copied()
            .filter(|host| !self.dead.contains(host))
            .collect()
    }

    pub fn any_survivor(&mut self) -> &'static str {
        self.pick(&self.alive(&self.hosts)).expect("a survivor")
    }

    pub fn runs_on(&self, guest: &Guest) -> Option<&'static str> {
        let running = self.lab.runs_on(&guest.name);
        guest
            .hosts
            .iter()
            .copied()
            .find(|host| running.iter().any(|name| name == host))
    }

    /// Plays a line of a scenario.
    pub fn play(&mut self, line: impl Into<String>) -> Verdict<Option<Ran>> {
        let line = line.into();
        self.script.push(line.clone());
        let ran = script::perform(&self.lab, &line).unwrap_or_else(|why| panic!("{line}: {why}"));
        match self.lab.findings().first() {
            Some(finding) => fail(
                Rule::Safety,
                format!("{:?}", finding.kind),
                &Vec::from_iter(&ran),
            ),
            None => Ok(ran),
        }
    }

    pub fn run(&mut self, host: &str, command: &str) -> Verdict<Ran> {
        Ok(self
            .play(format!("{host}$ {command}"))?
            .expect("a command has a result"))
    }

    /// Types a command on any host that is up.
    pub fn run_anywhere(&mut self, command: &str) -> Verdict<Ran> {
        let host = self.any_survivor();
        self.run(host, command)
    }

    /// The timer runs on each host.
    pub fn sync(&mut self) -> Verdict {
        for host in self.alive(&self.hosts) {
            self.run(host, "xen-migrate check --sync-only")?;
        }
        Ok(())
    }
}
