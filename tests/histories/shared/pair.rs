//! The two hosts, and what must hold after every line.

use crate::failure::{Rule, Verdict, fail};
use sim::model::sync::Comparison;
use sim::{Fleet, Kind, Lab, Ran, script};
use xen_drbd::core::drbd::Role;

pub const HOSTS: [&str; 2] = ["dom0-alpha", "dom0-beta"];
pub const DOMUS: [&str; 2] = ["web", "mail"];
pub const RESOURCE: &str = "big";

pub fn home_of(domu: &str) -> &'static str {
    HOSTS[usize::from(domu != DOMUS[0])]
}

pub fn other(host: &str) -> &'static str {
    HOSTS[usize::from(host == HOSTS[0])]
}

pub struct Pair {
    pub lab: Lab,
    pub fleet: Vec<String>,
    pub script: Vec<String>,
    /// What makes the disks ready on a Primary.
    pub activate: &'static str,
    /// Only its random numbers are used.
    dice: Fleet,
}

impl Pair {
    pub fn new(seed: u64) -> Pair {
        let mut dice = Fleet::new(seed);
        let drbd = ["8.4", "9"][dice.random_below(2) as usize];
        let (form, activate) = match dice.random_below(3) {
            0 => ("ocfs2", "mount /srv/guests"),
            _ => ("lvm", "vgchange -ay guests"),
        };
        let mut fleet = vec![format!("shared {drbd} xl {form}")];
        if dice.random_below(3) > 0 {
            let standby = |domu| format!("auto {} {domu}", other(home_of(domu)));
            fleet.extend(DOMUS.map(standby));
        }
        Pair {
            lab: script::set_up(&fleet.join("\n")).expect("a valid fleet"),
            fleet,
            script: Vec::new(),
            activate,
            dice,
        }
    }

    pub fn pick<T: Copy>(&mut self, things: &[T]) -> T {
        things[self.dice.random_below(things.len() as u64) as usize]
    }

    /// Plays a line of a scenario that is not a command.
    pub fn play(&mut self, line: impl Into<String>) -> Verdict {
        self.perform(line.into()).map(drop)
    }

    pub fn run(&mut self, host: &str, command: &str) -> Verdict<Ran> {
        let (is_undisturbed, before) = (self.lab.planned() == 0, self.roles_and_options());
        let ran = self.perform(format!("{host}$ {command}"))?;
        let ran = ran.expect("a command has a result");
        if command.starts_with("xen-") && is_undisturbed && self.roles_and_options() != before {
            return fail(Rule::Safety, "the shared resource was changed", &[&ran]);
        }
        if ["discard-my-data", "--keep"]
            .iter()
            .any(|it| ran.out.contains(it) || ran.err.contains(it))
        {
            return fail(Rule::Advice, "a side is to be discarded", &[&ran]);
        }
        Ok(ran)
    }

    fn perform(&mut self, line: String) -> Verdict<Option<Ran>> {
        self.script.push(line.clone());
        let ran = script::perform(&self.lab, &line).unwrap_or_else(|why| panic!("{line}: {why}"));
        let mut findings = self.lab.findings().into_iter();
        match findings.find(|finding| finding.kind != Kind::SplitBrain) {
            Some(finding) => {
                let what = format!("{:?} on a shared resource", finding.kind);
                fail(Rule::Safety, what, &Vec::from_iter(&ran))
            }
            None => Ok(ran),
        }
    }

    fn roles_and_options(&self) -> [(Role, (bool, String)); 2] {
        let lab = &self.lab;
        HOSTS.map(|host| (lab.role(host, RESOURCE), lab.options(host, RESOURCE)))
    }

    pub fn runs_on(&self, domu: &str) -> Option<&'static str> {
        let hosts = self.lab.runs_on(domu);
        HOSTS.into_iter().find(|it| hosts.contains(&it.to_string()))
    }

    /// Also if it is suspended there, and can be resumed.
    pub fn has_domain(&self, host: &str, domu: &str) -> bool {
        let mut domains = self.lab.domains(host).into_iter();
        domains.any(|(name, _)| name == domu || name == format!("{domu}--migratedaway"))
    }

    pub fn is_on(&self, host: &str) -> bool {
        self.lab.with(|fleet| fleet.host(host).powered)
    }

    pub fn is_connected(&self) -> bool {
        let is_connected = |host: &&str| self.lab.connection(host, RESOURCE) == "Connected";
        self.lab.with(|fleet| fleet.drbd_path(HOSTS[0], HOSTS[1])) && HOSTS.iter().all(is_connected)
    }

    pub fn is_standalone(&self) -> bool {
        let is_alone = |host: &&str| self.lab.connection(host, RESOURCE) == "StandAlone";
        HOSTS.iter().any(is_alone)
    }

    pub fn is_split(&self) -> bool {
        let [a, b] = HOSTS;
        self.lab.with(|fleet| fleet.compare(RESOURCE, a, b)) == Comparison::SplitBrain
    }

    /// Nothing that any guest has written is missing on this host.
    pub fn has_every_write(&self, host: &str) -> bool {
        let has_all_of = |domu: &&str| {
            let found = self.lab.with(|it| it.read_beat(host, RESOURCE, 0, domu));
            found >= self.lab.beats(domu)
        };
        DOMUS.iter().all(has_all_of)
    }

    /// Both hosts reach each other and have their disks ready, and no migration is unfinished.
    pub fn is_whole(&self) -> bool {
        let is_of_a_domu = |lock: &String| lock.contains("domu") || lock.contains("receive");
        let is_ready = |host: &&str| {
            let rows = self.lab.file(host, "/etc/xen/migrate-status.txt");
            let rows = rows.unwrap_or_default();
            let mut states = rows.lines().filter_map(|row| row.split_whitespace().nth(1));
            let has_disks = self.lab.with(|fleet| {
                let replica = fleet.replica(host, RESOURCE);
                fleet.stacked_on(host).count() == DOMUS.len()
                    && replica.is_some_and(|it| it.is_up_to_date())
            });
            let mut domains = self.lab.domains(host).into_iter();
            has_disks
                && !states.any(|it| ["leaving", "arriving", "returning", "here"].contains(&it))
                && domains.all(|(name, _)| self.runs_on(&name) == Some(*host))
                && !self.lab.locks(host).iter().any(is_of_a_domu)
        };
        self.is_connected()
            && self.lab.with(|fleet| fleet.ssh_path(HOSTS[0], HOSTS[1]))
            && HOSTS.iter().all(is_ready)
    }
}
