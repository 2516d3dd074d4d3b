//! The hosts of a cell, and the scenario that is written while it is played.

use crate::fleets::{ALPHA, Cluster, Extra, Layout};
use sim::driver::services::{self, Services};
use sim::driver::{Driver, Ended, Host};
use sim::io_errors::IoErrors;
use sim::judge::{Breach, Recording, Rule, harm, truth};
use sim::{Fleet, Lab, Ran, script};

/// A rule that a cell has broken.
pub struct Failure {
    /// One word, as in `failing.txt`.
    pub rule: String,
    /// One line.
    pub what: String,
    /// A file for `tests/scenarios`.
    pub scenario: String,
}

impl Failure {
    /// The same for failures that differ only in their hosts and guests.
    pub fn symptom(&self) -> String {
        let mut words = Vec::new();
        for word in self.what.split(' ') {
            words.push(match word.trim_end_matches([',', ':']) {
                name if name.starts_with("dom0-") => "HOST",
                "web" | "mail" | "wiki" => "DOMU",
                _ => word,
            });
        }
        words.join(" ")
    }
}

pub struct World {
    pub layout: Layout,
    pub extra: Option<Extra>,
    pub hosts: Recording,
    pub services: Services,
    /// The machines that never boot again.
    pub scrapped: Vec<Host>,
    pub failures: Vec<Failure>,
    errors: IoErrors,
}

/// What threads can share of a world. That lacks its failures, and the programs that are running.
#[derive(Clone)]
pub struct Saved {
    layout: Layout,
    extra: Option<Extra>,
    fleet: Fleet,
    lines: Vec<String>,
    services: Services,
    scrapped: Vec<Host>,
}

impl From<Saved> for World {
    fn from(saved: Saved) -> World {
        let lab = Lab::from_fleet(saved.fleet);
        World {
            layout: saved.layout,
            extra: saved.extra,
            errors: IoErrors::on(&lab),
            hosts: Recording {
                lab,
                lines: saved.lines,
            },
            services: saved.services,
            scrapped: saved.scrapped,
            failures: Vec::new(),
        }
    }
}

impl World {
    pub fn new(layout: Layout, extra: Option<Extra>) -> World {
        let lab = script::set_up(&layout.lines(extra).join("\n")).expect("a valid fleet");
        let has_watchdogs = layout.cluster == Some(Cluster::Watchdog);
        World {
            layout,
            extra,
            errors: IoErrors::on(&lab),
            hosts: Recording { lab, lines: vec![] },
            services: Services::new(&layout.hosts(extra), has_watchdogs),
            scrapped: Vec::new(),
            failures: Vec::new(),
        }
    }

    /// Installs the keys and the cluster.
    pub fn set_up(&mut self) -> Result<(), Ended> {
        for line in self.layout.first_script_lines(self.extra) {
            self.play(line)?;
        }
        if self.layout.cluster.is_some() {
            self.play("pacemaker")?;
            for host in self.living() {
                self.accept_bmcs(host)?;
            }
        }
        let ran = self.run(ALPHA, &self.setup_command(&[]))?;
        assert_eq!(ran.code, 0, "{}", ran.err);
        services::react(self)?;
        self.play("pass 1s")?;
        services::timers(self)
    }

    /// Adds a comment to the scenario.
    pub fn remark(&mut self, text: &str) {
        self.hosts.lines.push(format!("# {text}"));
    }

    pub fn accept_bmcs(&mut self, host: Host) -> Result<(), Ended> {
        self.play(format!(
            "file {host} /etc/default/xen-migrate: ACCEPT_BMC_ONLY=yes\\n"
        ))
    }

    pub fn setup_command(&self, options: &[&str]) -> String {
        let members = self.hosts_where(has_a_disk).len() + usize::from(options.contains(&"--add"));
        let command = self.layout.setup_command(members);
        [&[command.as_str()], options].concat().join(" ")
    }

    /// A copy in which no daemon acts.
    pub fn copy(&self) -> World {
        World::from(self.save())
    }

    pub fn save(&self) -> Saved {
        Saved {
            layout: self.layout,
            extra: self.extra,
            fleet: Recording::copy_of(&self.hosts.lab).lab.with(std::mem::take),
            lines: self.hosts.lines.clone(),
            services: self.services.clone(),
            scrapped: self.scrapped.clone(),
        }
    }

    pub fn truth<T>(&self, question: impl FnOnce(&Fleet) -> T) -> T {
        self.hosts.lab.with(|fleet| question(fleet))
    }

    pub fn hosts_where(&self, fits: impl Fn(&Fleet, Host) -> bool) -> Vec<Host> {
        let mut hosts = self.services.hosts.clone();
        hosts.retain(|host| self.truth(|fleet| fits(fleet, host)));
        hosts
    }

    pub fn living(&self) -> Vec<Host> {
        self.hosts_where(truth::is_on)
    }

    /// The living hosts that have a disk. The others are new, or retired.
    pub fn in_service(&self) -> Vec<Host> {
        self.hosts_where(|fleet, host| truth::is_on(fleet, host) && has_a_disk(fleet, host))
    }

    fn judge_harm(&mut self) -> Result<(), Ended> {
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
                self.note(Err(breach));
                Err(Ended)
            }
        }
    }

    /// `expectation` has the lines with which the scenario fails.
    pub fn fail(&mut self, rule: &str, what: String, expectation: &str) {
        let fleet = self.layout.lines(self.extra).join("\n");
        let script = self.hosts.lines.join("\n");
        self.keep(Failure {
            scenario: format!(
                "# {rule}: {what}\n--- fleet\n{fleet}\n--- script\n{script}\n{expectation}\n"
            ),
            rule: rule.to_string(),
            what,
        });
    }

    pub fn take_failures_of(&mut self, copy: World) {
        copy.failures.into_iter().for_each(|it| self.keep(it));
    }

    fn keep(&mut self, failure: Failure) {
        if self.failures.iter().all(|it| it.rule != failure.rule) {
            self.failures.push(failure);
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
        self.judge_harm()
    }

    fn note(&mut self, verdict: Result<(), Breach>) {
        let Err(mut breach) = verdict else {
            return;
        };
        let rule = match breach.what.split_once(':') {
            // A listed split brain must not excuse a guest that runs twice.
            Some((kind, _)) if breach.rule == Rule::Harm => kind.to_string(),
            _ => format!("{:?}", breach.rule),
        };
        for ran in &breach.evidence {
            breach
                .lines
                .push(format!("# {}$ {}", ran.host, ran.command));
            breach.lines.extend(comments(ran));
        }
        self.fail(&rule, breach.what, &breach.lines.join("\n"));
    }

    fn run(&mut self, host: &str, command: &str) -> Result<Ran, Ended> {
        self.errors.begin();
        let ran = self.hosts.run_and_agree(host, command);
        self.hosts.lines.extend(comments(&ran));
        self.judge_harm()?;
        Ok(ran)
    }
}

fn has_a_disk(fleet: &Fleet, host: Host) -> bool {
    let mut resources = fleet.resources.iter();
    resources.any(|it| truth::hosts_of(it).contains(&host))
}

/// The output of a command, so that the scenario can be read without playing it.
fn comments(ran: &Ran) -> Vec<String> {
    let said = ran.err.lines().chain(ran.out.lines());
    let mut lines = Vec::from_iter(
        said.filter(|it| !it.is_empty())
            .map(|it| format!("#   {it}")),
    );
    if ran.code != 0 {
        lines.push(format!("#   exit {}", ran.code));
    }
    lines
}
