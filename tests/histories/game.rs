//! The hosts of a history, and the scenario that is written while it is played.

use crate::failure::{Failure, Rule, Verdict, fail};
use crate::losses::Losses;
use crate::site::{Domu, Site};
use crate::situations::Situations;
use crate::stops::Stops;
use crate::words::Words;
use crate::{caps, refusals, replicas, truth};
use sim::io_errors::IoErrors;
use sim::{Finding, Fleet, Kind, Lab, Millis, Ran, script};
use std::collections::BTreeSet;

/// More than any command of a history has a reason to wait.
const LONGEST_COMMAND: Millis = 20 * 60_000;

pub struct Game<'a> {
    pub site: &'a Site,
    pub lab: Lab,
    /// The lines that were played.
    pub script: Vec<String>,
    /// The domUs that may have lost writes, within the limits that README.md states: the link has
    /// failed in dual-primary mode, or they are `unguarded`.
    at_risk: BTreeSet<&'static str>,
    /// A host without a key has sent these while a link was cut.
    unguarded: BTreeSet<&'static str>,
    /// These still have two Primaries, because a host of a migration could not be demoted.
    not_demoted: BTreeSet<&'static str>,
    /// DRBD 9 has demoted the disks of these when they rebooted, and could not promote them again.
    pub lost_in_reboot: BTreeSet<&'static str>,
    /// Each kind of failure so far, with the script up to it.
    pub failures: Vec<(Failure, Vec<String>)>,
    pub stops: Stops,
    pub words: Words,
    /// These hosts stay off.
    pub dead: BTreeSet<&'static str>,
    /// `migrate ALL` has succeeded on these, and nothing else has happened since.
    pub emptied: Vec<&'static str>,
    /// A domU, and a host on which all processes of its migration were killed.
    pub may_be_slowed: BTreeSet<(&'static str, &'static str)>,
    pub situations: Situations,
    /// What green promises was tried in this history.
    pub has_tried_green: bool,
    losses: Losses,
    errors: IoErrors,
    results_seen: usize,
    migrations_seen: usize,
    /// DRBD had lost a link or a host when the last line began, or was about to.
    was_cut: bool,
    /// All hosts and links were up when the last line began, and no accident was planned.
    was_calm: bool,
    was_disturbed: bool,
}

impl<'a> Game<'a> {
    pub fn new(site: &'a Site) -> Game<'a> {
        let lab = script::set_up(&site.fleet_lines().join("\n")).expect("a valid fleet");
        Game::on(site, lab)
    }

    fn on(site: &'a Site, lab: Lab) -> Game<'a> {
        Game {
            site,
            errors: IoErrors::on(&lab),
            lab,
            script: vec![],
            at_risk: BTreeSet::new(),
            unguarded: BTreeSet::new(),
            not_demoted: BTreeSet::new(),
            lost_in_reboot: BTreeSet::new(),
            failures: vec![],
            stops: Stops::default(),
            words: Words::default(),
            dead: BTreeSet::new(),
            emptied: vec![],
            may_be_slowed: BTreeSet::new(),
            situations: Situations::default(),
            has_tried_green: false,
            losses: Losses::default(),
            results_seen: 0,
            migrations_seen: 0,
            was_cut: false,
            was_calm: true,
            was_disturbed: false,
        }
    }

    /// Keeps a failure, so that the history can go on and one fault does not hide another.
    pub fn note(&mut self, verdict: Verdict) {
        let Err(failure) = verdict else { return };
        if !self
            .failures
            .iter()
            .any(|(earlier, _)| earlier.kind() == failure.kind())
        {
            self.failures.push((failure, self.script.clone()));
        }
    }

    pub fn truth<T>(&self, question: impl FnOnce(&Fleet) -> T) -> T {
        self.lab.with(|fleet| question(fleet))
    }

    pub fn runs_on(&self, domu: &Domu) -> Option<&'static str> {
        self.truth(|fleet| truth::runs_on(fleet, domu))
    }

    pub fn is_on(&self, host: &str) -> bool {
        self.truth(|fleet| truth::is_on(fleet, host))
    }

    pub fn hosts_on(&self) -> Vec<&'static str> {
        let mut hosts = self.site.hosts();
        hosts.retain(|host| self.is_on(host));
        hosts
    }

    /// A copy of the hosts on which nothing happens by itself: no daemon acts, and no link comes
    /// back.
    pub fn frozen_copy(&self) -> Lab {
        self.lab.with(|fleet| fleet.journal.clear());
        let mut fleet = self.lab.fleet();
        for link in fleet.links.values_mut() {
            link.mend_at = None;
        }
        Lab::from_fleet(fleet)
    }

    /// Plays on a copy of healthy hosts, and keeps only what is found there. Nothing that has
    /// happened before excuses a failure.
    pub fn try_on_a_copy(&mut self, trial: impl FnOnce(&mut Game<'a>) -> Verdict) {
        let mut copy = Game {
            script: self.script.clone(),
            stops: self.stops.clone(),
            migrations_seen: self.migrations_seen,
            ..Game::on(self.site, self.frozen_copy())
        };
        let verdict = trial(&mut copy);
        copy.note(verdict);
        self.failures.extend(copy.failures);
        self.situations.add_all(copy.situations);
    }

    /// Plays a line of a scenario that is not a command.
    pub fn play(&mut self, line: impl Into<String>) -> Verdict {
        let line = line.into();
        let is_wait = line.starts_with("wait ");
        self.perform(line);
        if is_wait && self.lab.planned() == 0 {
            self.repeat_failed_syncs();
        }
        self.judge_safety(None)
    }

    /// The simulator has no timers. Where a list of domUs has not arrived, the one that sends it again
    /// is run by hand. `chores` runs it every minute.
    fn repeat_failed_syncs(&mut self) {
        for host in self.hosts_on() {
            let own = self.lab.file(host, "/var/lib/xen-migrate/own-list.json");
            let failure = self.lab.file(host, "/run/xen-migrate/sync-failure");
            if failure.is_some() || own.is_some_and(|text| text.contains("\"failed\"")) {
                self.perform(format!("{host}$ xen-migrate check --sync-only"));
            }
        }
    }

    pub fn run(&mut self, host: &str, command: &str) -> Verdict<Ran> {
        let began = self.lab.clock();
        let agreed = replicas::agreeing(self);
        let standing = refusals::standing_at_rest(self);
        let ran = self.perform(format!("{host}$ {command}"));
        let ran = ran.expect("a command has a result");
        self.judge_safety(Some(&ran))?;
        if !self.was_disturbed {
            self.note(replicas::judge_success(self, &ran, &agreed));
            self.note(replicas::judge_connect(&ran));
        }
        if let Some(before) = standing {
            refusals::judge(self, &ran, &before);
        }
        if self.lab.clock() - began > LONGEST_COMMAND {
            return fail(Rule::Result, format!("`{command}` does not end"), &[&ran]);
        }
        Ok(ran)
    }

    fn perform(&mut self, line: String) -> Option<Ran> {
        self.errors.begin();
        let planned = self.script.last().and_then(|last| last.split_once(": "));
        self.was_cut = planned
            .is_some_and(|(_, it)| it.starts_with("cut") || it.starts_with("power"))
            || self.truth(truth::has_lost_replication);
        self.was_disturbed = self.lab.planned() > 0;
        self.was_calm = !self.was_disturbed && self.truth(truth::is_whole);
        self.lab.with(|fleet| self.losses.look(self.site, fleet));
        self.lab
            .with(|fleet| self.words.look(self.site, fleet, self.was_disturbed));
        self.script.push(line.clone());
        script::perform(&self.lab, &line).unwrap_or_else(|why| panic!("{line}: {why}"))
    }

    fn judge_safety(&mut self, ran: Option<&Ran>) -> Verdict {
        let meanwhile = self.lab.ran().split_off(self.results_seen);
        self.results_seen += meanwhile.len();
        let results: Vec<&Ran> = ran.into_iter().chain(&meanwhile).collect();
        for ran in &results {
            let reaches_all = |domu: &Domu| {
                let can_ask = |host: &&str| self.lab.with(|it| truth::can_ask(it, &ran.host, host));
                self.was_calm && domu.hosts.iter().all(can_ask)
            };
            self.stops.note(self.site, ran, reaches_all);
            self.losses.note(self.site, ran);
            self.lab
                .with(|fleet| self.words.note(self.site, fleet, ran, self.was_disturbed));
        }
        let (findings, cut) = self.lab.with(|fleet| {
            fleet.reported.clear();
            let cut = std::mem::take(&mut fleet.cut_in_dual_primary);
            (std::mem::take(&mut fleet.findings), cut)
        });
        let unguarded = self.sent_without_key_during_cut();
        for domu in &self.site.domus {
            if unguarded.iter().any(|guest| guest == domu.name) {
                self.unguarded.insert(domu.name);
            }
            if !self.truth(|fleet| truth::has_two_primaries(fleet, domu)) {
                self.not_demoted.remove(domu.name);
            } else if self.truth(|fleet| truth::is_held_open(fleet, domu))
                || self.has_copy_from_keyless(domu)
            {
                self.not_demoted.insert(domu.name);
            }
            if self.not_demoted.contains(domu.name)
                && self.truth(|fleet| truth::lacks_a_peer(fleet, domu))
            {
                self.at_risk.insert(domu.name);
            }
            let resources = truth::possible_resources(domu);
            if resources.iter().any(|name| cut.contains(name)) || self.unguarded.contains(domu.name)
            {
                self.at_risk.insert(domu.name);
            }
        }
        for finding in findings {
            if !self.is_excused(&finding) {
                // The numbers of writes differ from history to history.
                let what = finding
                    .text
                    .split(" ends at beat")
                    .next()
                    .unwrap_or_default();
                return fail(
                    Rule::Safety,
                    format!("{:?}: {what}", finding.kind),
                    &results,
                );
            }
        }
        self.losses.use_up();
        caps::judge(self, &results);
        Ok(())
    }

    fn is_excused(&mut self, finding: &Finding) -> bool {
        let text = &finding.text;
        let mut domus = self.site.domus.iter();
        let domu = domus.find(|domu| text.starts_with(domu.name));
        let domu = domu.expect("a finding begins with a domU or its resource");
        let is_about = |resource: String| text.contains(&format!("whose {resource} "));
        let is_at_risk = self.at_risk.contains(domu.name);
        if finding.kind == Kind::TwoRun && self.words.excuse_two_copies(domu) {
            self.situations
                .add("excused: two hosts called each other dead");
            self.at_risk.insert(domu.name);
            return true;
        }
        // The writes of one side are discarded later, when the two are connected again.
        if finding.kind == Kind::SplitBrain && self.words.are_mutual(domu) {
            self.at_risk.insert(domu.name);
        }
        let is_at_risk = is_at_risk || self.words.are_mutual(domu);
        match finding.kind {
            // This does no harm by itself, and must be gone at the end.
            Kind::TwoPrimaries => true,
            Kind::ForeignData => false,
            Kind::StaleData if is_about(domu.former_resource()) => false,
            // It lacks what was written while the domU did not have it.
            Kind::StaleData if is_about(domu.added_resource()) => true,
            Kind::StaleData => {
                let host = domu
                    .hosts
                    .iter()
                    .find(|host| text.contains(&format!("on {host}")));
                is_at_risk || host.is_some_and(|host| self.losses.excuses_old_data(domu, host))
            }
            Kind::SplitBrain => is_at_risk || self.losses.excuses_split_brain(domu),
            Kind::Overwritten => is_at_risk || self.losses.excuses_overwrite(domu),
            // The copy that has arrived without its disks keeps no host from starting another.
            Kind::TwoRun => {
                (self.unguarded.contains(domu.name) || self.lost_in_reboot.contains(domu.name))
                    && self.truth(|fleet| truth::runs_without_disks(fleet, domu))
            }
        }
    }

    /// A host without a key cannot remove the copy that its failed migration has left.
    fn has_copy_from_keyless(&self, domu: &Domu) -> bool {
        let is_keyless = |host| !self.site.has_key(host);
        self.runs_on(domu).is_some_and(is_keyless)
            && self.truth(|fleet| truth::copies(fleet, domu).len() > 1)
    }

    /// The domUs that a host without a key has sent since the last call, if a link was cut.
    fn sent_without_key_during_cut(&mut self) -> Vec<String> {
        let (count, guests) = self.truth(|fleet| {
            let guests = fleet.migrations[self.migrations_seen..]
                .iter()
                .filter(|migration| self.was_cut && !self.site.has_key(&migration.from))
                .map(|migration| migration.guest.clone());
            (fleet.migrations.len(), guests.collect())
        });
        self.migrations_seen = count;
        guests
    }

    /// From now on, a domU that runs on sound disks must not lose writes again.
    pub fn forget_past_risks(&mut self) {
        for domu in &self.site.domus {
            let is_sound = |fleet: &Fleet| {
                // A dead host may still have the writes that were given up.
                truth::runs_on(fleet, domu).is_some_and(|host| !truth::is_behind(fleet, domu, host))
                    && !truth::has_split_brain(fleet, domu)
                    && !truth::runs_without_disks(fleet, domu)
            };
            if self.lab.is_steady() && self.truth(is_sound) {
                self.losses.forget(domu);
                self.at_risk.remove(domu.name);
                self.unguarded.remove(domu.name);
                self.lost_in_reboot.remove(domu.name);
            }
        }
    }
}

/// Runs a command on a copy of the hosts.
pub fn run_on(lab: &Lab, host: &str, command: &str) -> Ran {
    let words = script::argv(command).expect("a valid command");
    lab.run(host, &words.iter().map(String::as_str).collect::<Vec<_>>())
}
