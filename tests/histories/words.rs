//! The operator's word that a host is dead: what it promises, and what it excuses.

use crate::site::{Domu, Site};
use crate::truth;
use sim::{Fleet, Ran};
use std::collections::BTreeSet;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Word {
    domu: &'static str,
    said_on: &'static str,
    dead: &'static str,
}

#[derive(Default)]
pub struct Words {
    /// The disks of the two hosts have not been connected since.
    said: BTreeSet<Word>,
    /// The domU ran when this was said, and the dead host has been off ever since.
    promised: BTreeSet<Word>,
    /// The two hosts could not reach each other when the last line began, or an accident was planned.
    unheard: BTreeSet<Word>,
    /// These ran twice when the last line began.
    twice: BTreeSet<&'static str>,
    /// Each ran on a standby without having migrated there, when its home was last up.
    strays: BTreeSet<&'static str>,
}

impl Words {
    /// Before each line.
    pub fn look(&mut self, site: &Site, fleet: &Fleet, is_disturbed: bool) {
        self.promised.retain(|word| !truth::is_on(fleet, word.dead));
        for domu in &site.domus {
            self.said.retain(|word| {
                word.domu != domu.name
                    || !truth::are_connected(fleet, domu, word.said_on, word.dead)
            });
        }
        self.note_strays(site, fleet);
        self.unheard.clone_from(&self.said);
        self.unheard.retain(|word| {
            let (a, b) = (word.said_on, word.dead);
            is_disturbed || !fleet.ssh_path(a, b) && !fleet.drbd_path(a, b)
        });
        let domus = site.domus.iter();
        let twice = domus.filter(|domu| truth::runs_twice(fleet, domu));
        self.twice = twice.map(|domu| domu.name).collect();
    }

    fn note_strays(&mut self, site: &Site, fleet: &Fleet) {
        for domu in site
            .domus
            .iter()
            .filter(|it| truth::is_on(fleet, it.home()))
        {
            self.strays.remove(domu.name);
            if let Some(host) = truth::runs_on(fleet, domu)
                && host != domu.home()
                && truth::row(fleet, domu, host).is_none()
            {
                self.strays.insert(domu.name);
            }
        }
    }

    /// Nothing on its host named its home, so it could not migrate before either.
    pub fn is_stray(&self, domu: &Domu) -> bool {
        self.strays.contains(domu.name)
    }

    pub fn note(&mut self, site: &Site, fleet: &Fleet, ran: &Ran, was_disturbed: bool) {
        let typed: Vec<&str> = ran.command.split(' ').collect();
        let ["xen-migrate", "failover", what, ..] = typed[..] else {
            return;
        };
        if typed.contains(&"--not-dead") {
            // It takes the word back on every host that it reaches.
            let is_told =
                |host: &str| host == ran.host || was_disturbed || fleet.ssh_path(&ran.host, host);
            self.promised
                .retain(|word| !is_told(word.said_on) || !typed.contains(&word.dead));
            return;
        }
        for domu in &site.domus {
            let Some(&said_on) = domu.hosts.iter().find(|host| **host == ran.host) else {
                continue;
            };
            let runs = truth::writer(fleet, domu)
                .is_some_and(|on| on == said_on || truth::are_connected(fleet, domu, on, said_on));
            // The failover of one domU also speaks for the others that run.
            let is_named = what == "ALL" || what == domu.name;
            if !is_named && truth::runs_on(fleet, domu).is_none() {
                continue;
            }
            for &dead in domu.hosts.iter().filter(|host| **host != said_on) {
                let word = Word {
                    domu: domu.name,
                    said_on,
                    dead,
                };
                let is_confirmed = ran.err.contains(&format!("{dead} counts as dead"));
                if is_confirmed || ran.killed && !truth::is_on(fleet, dead) {
                    self.said.insert(word);
                }
                // `failover` then says of a domU that it was asked for that the word is not for this disk.
                let is_apart = truth::is_standalone(fleet, domu, said_on)
                    && (!is_named || ran.err.contains("but not for DRBD"));
                if is_confirmed && runs && !was_disturbed && !is_apart {
                    self.promised.insert(word);
                }
            }
        }
    }

    /// Whether a living host was told that this one is dead.
    pub fn promises(&self, fleet: &Fleet, domu: &Domu, dead: &str) -> bool {
        self.promised.iter().any(|word| {
            word.domu == domu.name && word.dead == dead && truth::is_on(fleet, word.said_on)
        })
    }

    /// The second copy has begun while two hosts that were called dead on each other were cut apart.
    pub fn excuse_two_copies(&self, domu: &Domu) -> bool {
        let is_unheard = self.unheard.iter().any(|word| word.domu == domu.name);
        self.are_mutual(domu) && (is_unheard || self.ran_twice(domu))
    }

    /// When the last line began.
    pub fn ran_twice(&self, domu: &Domu) -> bool {
        self.twice.contains(domu.name)
    }

    /// Each of two hosts was called dead on the other.
    pub fn are_mutual(&self, domu: &Domu) -> bool {
        let mut words = self.said.iter().filter(|word| word.domu == domu.name);
        words.any(|word| {
            self.said.contains(&Word {
                said_on: word.dead,
                dead: word.said_on,
                ..*word
            })
        })
    }
}
