//! The two hosts, and what their admin means to have on them.

use crate::failure::{Rule, Verdict, fail};
use sim::{Fleet, Kind, Lab, Ran, script};
use xen_drbd::core::drbd::Role;

pub const HOSTS: [&str; 2] = ["dom0-alpha", "dom0-beta"];
pub const RESOURCES: [&str; 5] = ["r1", "r2", "r3", "r4", "r5"];

pub fn other(host: &str) -> &'static str {
    HOSTS[usize::from(host == HOSTS[0])]
}

/// A domU as its admin has set it up.
#[derive(Debug, Clone)]
pub struct Guest {
    pub name: String,
    pub home: &'static str,
    pub disk: &'static str,
    pub memory: u64,
    /// The number before the name of its file in `drbd-auto`; `None` if it does not start at boot.
    pub rank: Option<u64>,
    pub state: GuestState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GuestState {
    Running(&'static str),
    /// By `xen-migrate stop`.
    Stopped,
    /// By `xl shutdown`, or with its host.
    Down,
}

impl Guest {
    pub fn path(&self) -> String {
        match self.rank {
            Some(rank) => format!("/etc/xen/drbd-auto/{rank}-{}.cfg", self.name),
            None => format!("/etc/xen/{}.cfg", self.name),
        }
    }

    pub fn is_running_at_home(&self) -> bool {
        self.state == GuestState::Running(self.home)
    }
}

pub struct Admin {
    pub lab: Lab,
    pub fleet: Vec<String>,
    pub script: Vec<String>,
    pub guests: Vec<Guest>,
    names: u64,
    /// Only its random numbers are used.
    dice: Fleet,
}

impl Admin {
    pub fn new(seed: u64) -> Admin {
        let mut dice = Fleet::new(seed);
        let drbd = ["8.4", "9"][dice.random_below(2) as usize];
        let mut fleet = HOSTS.map(|host| format!("host {host} {drbd} xl")).to_vec();
        fleet.push("introduce".to_string());
        fleet.extend(HOSTS.map(|host| format!("file {host} /root/domu/vmlinuz: x")));
        for (index, name) in RESOURCES.iter().enumerate() {
            fleet.push(format!("resource {name} {} {}", index + 1, HOSTS.join(",")));
            fleet.push(format!("guarded {name}"));
        }
        Admin {
            lab: script::set_up(&fleet.join("\n")).expect("a valid fleet"),
            fleet,
            script: Vec::new(),
            guests: Vec::new(),
            names: 0,
            dice,
        }
    }

    pub fn below(&mut self, limit: u64) -> u64 {
        self.dice.random_below(limit)
    }

    pub fn pick<T: Copy>(&mut self, things: &[T]) -> Option<T> {
        let count = things.len().max(1) as u64;
        things.get(self.below(count) as usize).copied()
    }

    /// The index of one of the guests that are wanted.
    pub fn guest(&mut self, is_wanted: impl Fn(&Guest) -> bool) -> Option<usize> {
        let mut indexes: Vec<usize> = (0..self.guests.len()).collect();
        indexes.retain(|index| is_wanted(&self.guests[*index]));
        self.pick(&indexes)
    }

    pub fn free_disk(&mut self) -> Option<&'static str> {
        let mut free = RESOURCES.to_vec();
        free.retain(|name| self.guests.iter().all(|guest| guest.disk != *name));
        self.pick(&free)
    }

    pub fn new_name(&mut self) -> String {
        self.names += 1;
        format!("guest{}", self.names)
    }

    /// Plays a line of a scenario that is not a command.
    pub fn play(&mut self, line: impl Into<String>) -> Verdict {
        self.perform(line.into()).map(drop)
    }

    /// Runs a command that must succeed.
    pub fn run(&mut self, host: &str, command: &str) -> Verdict<Ran> {
        let ran = self.perform(format!("{host}$ {command}"))?;
        let ran = ran.expect("a command has a result");
        if ran.code != 0 {
            return fail(Rule::Result, "a chore has failed", &[&ran]);
        }
        Ok(ran)
    }

    fn perform(&mut self, line: String) -> Verdict<Option<Ran>> {
        self.script.push(line.clone());
        let ran = script::perform(&self.lab, &line).unwrap_or_else(|why| panic!("{line}: {why}"));
        // The simulator cannot copy a disk, so to it a new one is stale. `judge` compares the disks.
        let mut findings = self.lab.findings().into_iter();
        match findings.find(|finding| finding.kind != Kind::StaleData) {
            Some(finding) => fail(
                Rule::Safety,
                format!("{:?}", finding.kind),
                &Vec::from_iter(&ran),
            ),
            None => Ok(ran),
        }
    }

    pub fn write_config(&mut self, guest: &Guest) -> Verdict {
        let Guest {
            name,
            home,
            disk,
            memory,
            ..
        } = guest;
        let lines = [
            format!("name = \"{name}\""),
            "type = \"pvh\"".to_string(),
            "kernel = \"/root/domu/vmlinuz\"".to_string(),
            format!("memory = {memory}"),
            format!("disk = [ 'drbd:{disk},xvda,w' ]"),
        ];
        self.play(format!(
            "file {home} {}: {}",
            guest.path(),
            lines.join("\\n")
        ))
    }

    pub fn write_table(&mut self, host: &str) -> Verdict {
        let mut text = "# domUs\\n".to_string();
        for guest in self.guests.iter().filter(|guest| guest.home == host) {
            text += &format!("{} {} --live\\n", guest.name, other(host));
        }
        self.play(format!("file {host} /etc/xen/migrate-tab.txt: {text}"))
    }

    /// A minute passes, in which the timers of both hosts run.
    pub fn minute(&mut self) -> Verdict {
        let first = HOSTS[self.below(2) as usize];
        self.play("wait 60s")?;
        for host in [first, other(first)] {
            self.run(host, "xen-migrate check --sync-only")?;
        }
        Ok(())
    }

    /// Exactly the guests run that should, each from its last config.
    pub fn judge(&self, evidence: &Ran) -> Verdict {
        let mut running = 0;
        for guest in &self.guests {
            let GuestState::Running(host) = guest.state else {
                continue;
            };
            running += 1;
            if self.lab.runs_on(&guest.name) != [host] {
                return fail(
                    Rule::Service,
                    "a domU does not run where it should",
                    &[evidence],
                );
            }
            let memory = self.lab.with(|fleet| {
                let mut domains = fleet.host(host).domains.iter();
                domains.find(|it| it.name == guest.name).map(|it| it.memory)
            });
            if self.lab.role(host, guest.disk) != Role::Primary || memory != Some(guest.memory) {
                return fail(Rule::Safety, "a domU runs from an old config", &[evidence]);
            }
        }
        let names = (1..=self.names).map(|number| format!("guest{number}"));
        if names
            .filter(|name| !self.lab.runs_on(name).is_empty())
            .count()
            != running
        {
            return fail(Rule::Safety, "a domU runs that should not", &[evidence]);
        }
        Ok(())
    }
}
