//! DomUs that were stopped on purpose.

use crate::failure::{Rule, fail};
use crate::game::Game;
use crate::site::{Domu, Site};
use sim::Ran;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default, Clone)]
pub struct Stops {
    /// `stop` or `forget` was typed for these and not refused, and no `start` has told all their
    /// hosts since. So they may be shown as off.
    asked: BTreeSet<&'static str>,
    /// These must stay off, except on the hosts of which `stop` has said that they were not told.
    promised: BTreeMap<&'static str, Vec<&'static str>>,
}

impl Stops {
    pub fn was_asked(&self, domu: &Domu) -> bool {
        self.asked.contains(domu.name)
    }

    pub fn promise(&mut self, domu: &Domu, ran: &Ran) {
        let mut untold = domu.hosts.clone();
        untold.retain(|host| ran.err.contains(&format!("{host} was not told")));
        self.promised.insert(domu.name, untold);
    }

    /// `reaches_all`: whether the command could ask all hosts of a domU, from start to end.
    pub fn note(&mut self, site: &Site, ran: &Ran, reaches_all: impl Fn(&Domu) -> bool) {
        let words: Vec<&str> = ran.command.split(' ').collect();
        let [program, verb, what, ..] = words[..] else {
            return;
        };
        for domu in site.domus.iter().filter(|domu| what.contains(domu.name)) {
            let is_refused = !ran.killed && [2, 3, 4].contains(&ran.code);
            if matches!(verb, "stop" | "forget") && !is_refused {
                self.asked.insert(domu.name);
            }
            let has_told_all = ran.code == 0 && !ran.err.contains("was not told");
            if program == "xen-migrate" && verb == "start" && has_told_all && reaches_all(domu) {
                self.asked.remove(domu.name);
            }
            // Whoever names a domU may start it.
            if matches!(verb, "start" | "failover" | "create") {
                self.promised.remove(domu.name);
            }
        }
    }
}

pub fn judge(game: &mut Game<'_>) {
    for domu in &game.site.domus {
        if let Some(host) = game.runs_on(domu)
            && let Some(untold) = game.stops.promised.remove(domu.name)
            && !untold.contains(&host)
        {
            let what = format!("{} was stopped, and runs on {host}", domu.name);
            game.note(fail(Rule::Result, what, &[]));
        }
    }
}
