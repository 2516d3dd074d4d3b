//! The hosts of a cluster, and what is expected of each guest.

use super::{rules, site};
use crate::dice::Dice;
use crate::failure::Verdict;
use crate::situations::Situations;
use sim::{Lab, Ran, script};

pub type Host = &'static str;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// It keeps running as this domain, for as long as its host is on.
    Running(Host, u32),
    /// It has died with this host, and may be started once.
    Orphaned(Host),
    /// It neither runs nor starts at boot.
    Idle,
    /// By `xen-migrate stop`.
    Stopped,
    /// By `xl shutdown`. It stays off until that host goes down.
    ShutDown(Host),
    /// A typed failover has left it out.
    Excepted,
    /// It may start, and need not.
    Free,
}

#[derive(Debug, Clone)]
pub struct Guest {
    pub name: &'static str,
    /// The hosts with its disks. The first is its home.
    pub hosts: Vec<Host>,
    pub tiebreaker: Option<Host>,
    /// Not named after the guest, so that a line about them does not pass for one about it.
    pub resources: Vec<String>,
    /// A disk outside DRBD, with which no other host may start it.
    pub local_disk: Option<String>,
    pub starts_at_boot: bool,
    pub state: State,
}

impl Guest {
    pub fn members(&self) -> Vec<Host> {
        self.hosts.iter().copied().chain(self.tiebreaker).collect()
    }

    pub fn place(&self) -> Option<Host> {
        match self.state {
            State::Running(host, _) => Some(host),
            _ => None,
        }
    }

    pub fn is_orphaned(&self) -> bool {
        matches!(self.state, State::Orphaned(_))
    }
}

/// A program that always fails on a survivor.
#[derive(Debug, Clone, Copy)]
pub struct Defect {
    pub host: Host,
    pub program: &'static str,
    pub message: &'static str,
}

impl Defect {
    /// As `arm` and `disarm` name it.
    pub fn fault(&self) -> String {
        format!(
            "fails {} ever {}: {}",
            self.host, self.program, self.message
        )
    }
}

pub struct Cluster {
    pub lab: Lab,
    pub fleet: Vec<String>,
    pub script: Vec<String>,
    pub dice: Dice,
    pub situations: Situations,
    pub hosts: Vec<Host>,
    pub guests: Vec<Guest>,
    pub dead: Vec<Host>,
    /// A dead host for which neither a switch nor a person has vouched yet.
    pub unconfirmed: Option<Host>,
    /// A dead host that is up with a new system, and denies the keys.
    pub reinstalled: Option<Host>,
    pub defect: Option<Defect>,
    pub failed_disks: Vec<(Host, String)>,
    /// The length of the simulator's journal at the last death.
    pub journal_mark: usize,
}

impl Cluster {
    pub fn new(seed: u64) -> Cluster {
        let mut dice = Dice::new(seed);
        let site = site::any_site(&mut dice);
        Cluster {
            lab: script::set_up(&site.lines.join("\n")).expect("a valid fleet"),
            fleet: site.lines,
            script: Vec::new(),
            dice,
            situations: Situations::default(),
            hosts: site.hosts,
            guests: site.guests,
            dead: Vec::new(),
            unconfirmed: None,
            reinstalled: None,
            defect: None,
            failed_disks: Vec::new(),
            journal_mark: 0,
        }
    }

    pub fn count(&mut self, situation: &str) {
        self.situations.add(format!("cluster: {situation}"));
    }

    pub fn alive(&self, hosts: &[Host]) -> Vec<Host> {
        let mut hosts = hosts.to_vec();
        hosts.retain(|host| !self.dead.contains(host));
        hosts
    }

    pub fn survivors(&self) -> Vec<Host> {
        self.alive(&self.hosts)
    }

    pub fn any_survivor(&mut self) -> Host {
        self.dice.pick(&self.survivors())
    }

    /// The index of a random guest of this kind.
    pub fn any_guest(&mut self, fits: impl Fn(&Cluster, &Guest) -> bool) -> Option<usize> {
        let indices = (0..self.guests.len()).filter(|index| fits(self, &self.guests[*index]));
        let indices: Vec<usize> = indices.collect();
        (!indices.is_empty()).then(|| self.dice.pick(&indices))
    }

    /// The guests that were off only for the time being may start from now on.
    pub fn release_guests(&mut self) {
        for guest in &mut self.guests {
            if matches!(guest.state, State::ShutDown(_) | State::Excepted) {
                guest.state = State::Free;
            }
        }
    }

    pub fn has_quorum(&self) -> bool {
        self.hosts.len() == 2 || 2 * self.dead.len() < self.hosts.len()
    }

    /// What has happened since the last death.
    pub fn recent_journal(&self) -> Vec<String> {
        self.lab
            .with(|fleet| fleet.journal[self.journal_mark..].to_vec())
    }

    /// Plays a line of a scenario.
    pub fn play(&mut self, line: impl Into<String>) -> Verdict {
        self.perform(line.into()).map(drop)
    }

    pub fn run(&mut self, host: Host, command: &str) -> Verdict<Ran> {
        let ran = self.perform(format!("{host}$ {command}"))?;
        Ok(ran.expect("a command has a result"))
    }

    /// Runs a command that must succeed.
    pub fn must(&mut self, host: Host, command: &str) -> Verdict<Ran> {
        let ran = self.run(host, command)?;
        rules::has_succeeded(&ran)?;
        Ok(ran)
    }

    /// Runs a command on all survivors, in any order.
    pub fn run_everywhere(&mut self, command: &str) -> Verdict {
        let mut hosts = self.survivors();
        self.dice.shuffle(&mut hosts);
        for host in hosts {
            self.run(host, command)?;
        }
        Ok(())
    }

    fn perform(&mut self, line: String) -> Verdict<Option<Ran>> {
        let ran = script::perform(&self.lab, &line).unwrap_or_else(|why| panic!("{line}: {why}"));
        self.script.push(line);
        rules::follow_guests(self, &Vec::from_iter(&ran))?;
        Ok(ran)
    }
}
