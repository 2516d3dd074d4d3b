//! The hosts of a history, and the scenario that is written while it is played.

use super::faults;
use super::site::{Cluster, Site};
use crate::FailedHistory;
use crate::dice::Dice;
use crate::failure::{Failure, Rule};
use crate::situations::Situations;
use sim::driver::services::Services;
use sim::driver::{Driver, Ended, Host};
use sim::io_errors::IoErrors;
use sim::judge::{Breach, Recording, harm, truth};
use sim::{Fleet, Lab, Ran, script};

pub struct World {
    pub site: Site,
    pub hosts: Recording,
    pub dice: Dice,
    pub situations: Situations,
    pub failures: Vec<FailedHistory>,
    pub services: Services,
    /// What `disarm` takes.
    pub armed: Vec<String>,
    /// How often a host has died on a copy.
    pub trial_deaths: usize,
    errors: IoErrors,
}

impl World {
    pub fn new(seed: u64) -> World {
        let mut dice = Dice::new(seed);
        let site = Site::any(&mut dice);
        let lab = script::set_up(&site.lines.join("\n")).expect("a valid fleet");
        let has_watchdogs = matches!(site.cluster, Some(Cluster::Watchdog | Cluster::Qdevice));
        World {
            services: Services::new(&site.hosts, has_watchdogs),
            errors: IoErrors::on(&lab),
            hosts: Recording { lab, lines: vec![] },
            site,
            dice,
            situations: Situations::default(),
            failures: Vec::new(),
            armed: Vec::new(),
            trial_deaths: 0,
        }
    }

    pub fn copy(&mut self) -> World {
        let mut hosts = Recording::copy_of(&self.hosts.lab);
        hosts.lines.clone_from(&self.hosts.lines);
        World {
            site: self.site.clone(),
            errors: IoErrors::on(&hosts.lab),
            hosts,
            dice: Dice::new(self.dice.below(1 << 30) as u64),
            situations: Situations::default(),
            failures: Vec::new(),
            services: self.services.clone(),
            armed: self.armed.clone(),
            trial_deaths: self.trial_deaths,
        }
    }

    pub fn take_results_of(&mut self, copy: World) {
        self.situations.add_all(copy.situations);
        copy.failures.into_iter().for_each(|it| self.add(it));
    }

    pub fn truth<T>(&self, question: impl FnOnce(&Fleet) -> T) -> T {
        self.hosts.lab.with(|fleet| question(fleet))
    }

    pub fn hosts_where(&self, fits: impl Fn(&Fleet, Host) -> bool) -> Vec<Host> {
        let mut hosts = self.site.hosts.clone();
        hosts.retain(|host| self.truth(|fleet| fits(fleet, host)));
        hosts
    }

    pub fn living(&self) -> Vec<Host> {
        self.hosts_where(truth::is_on)
    }

    pub fn dead(&self) -> Vec<Host> {
        self.hosts_where(|fleet, host| !truth::is_on(fleet, host))
    }

    pub fn guests(&self) -> Vec<String> {
        self.truth(|fleet| fleet.guests.keys().cloned().collect())
    }

    /// The living hosts that have a disk of a guest. The others may have been retired.
    pub fn in_service(&self) -> Vec<Host> {
        self.hosts_where(|fleet, host| {
            let mut guests = fleet.guests.keys();
            truth::is_on(fleet, host) && guests.any(|it| truth::holders(fleet, it).contains(host))
        })
    }

    /// One host must be left to type on, and watchdogs would reset a minority.
    pub fn can_lose_a_host(&self) -> bool {
        let left = self.living().len() - 1;
        match self.site.cluster {
            Some(Cluster::Watchdog) => 2 * left > self.site.hosts.len(),
            _ => left > 0,
        }
    }

    pub fn count(&mut self, situation: &str) {
        self.situations.add(format!("everything: {situation}"));
    }

    pub fn judge_harm(&mut self, evidence: &[Ran]) -> Result<(), Ended> {
        match self.hosts.lab.with(harm::judge) {
            Ok(kinds) => {
                let lines = kinds.iter().map(|kind| format!("expect finding {kind:?}"));
                for line in lines {
                    if !self.hosts.lines.contains(&line) {
                        self.hosts.lines.push(line);
                    }
                }
                Ok(())
            }
            Err(breach) => {
                let evidence = evidence.to_vec();
                self.note(Err(Breach { evidence, ..breach }));
                Err(Ended)
            }
        }
    }

    /// `expectation` is the line with which the scenario fails.
    pub fn fail(&mut self, rule: Rule, what: String, expectation: &str, evidence: Vec<Ran>) {
        self.keep(Failure {
            rule,
            what,
            lines: vec![expectation.to_string()],
            evidence,
        });
    }

    fn keep(&mut self, failure: Failure) {
        self.add(FailedHistory {
            failure,
            fleet: self.site.lines.clone(),
            script: self.hosts.lines.clone(),
        });
    }

    fn add(&mut self, failed: FailedHistory) {
        let mut known = self.failures.iter();
        if known.all(|earlier| earlier.failure.kind() != failed.failure.kind()) {
            self.failures.push(failed);
        }
    }
}

impl Driver for World {
    fn lab(&self) -> &Lab {
        &self.hosts.lab
    }

    fn services(&self) -> &Services {
        &self.services
    }

    fn services_mut(&mut self) -> &mut Services {
        &mut self.services
    }

    fn play(&mut self, line: impl Into<String>) -> Result<(), Ended> {
        self.errors.begin();
        self.hosts.play(line);
        self.judge_harm(&[])
    }

    fn run(&mut self, host: &str, command: &str) -> Result<Ran, Ended> {
        self.errors.begin();
        let ran = self.hosts.run_and_agree(host, command);
        self.judge_harm(std::slice::from_ref(&ran))?;
        if command.starts_with("lvremove") {
            self.count("`lvremove` is followed");
        }
        // The operator heeds this warning, which stands for a stated limit.
        if ran.err.contains("Keep it off until the link works") {
            faults::mend_links_of_dead(self)?;
        }
        Ok(ran)
    }

    fn note(&mut self, verdict: Result<(), Breach>) {
        if let Err(breach) = verdict {
            self.keep(breach.into());
        }
    }

    fn pick(&mut self, hosts: &[Host]) -> Host {
        self.dice.pick(hosts)
    }

    fn shuffle(&mut self, hosts: &mut [Host]) {
        self.dice.shuffle(hosts);
    }
}
