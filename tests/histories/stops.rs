//! DomUs that were stopped on purpose.

use crate::failure::{Rule, fail};
use crate::game::Game;
use crate::site::{Domu, Site};
use sim::Ran;
use std::collections::BTreeSet;

#[derive(Default)]
pub struct Stops {
    /// `stop` or `forget` was typed for these, so they may be shown as off.
    asked: BTreeSet<&'static str>,
    /// All hosts of these were told, so they must stay off.
    promised: BTreeSet<&'static str>,
}

impl Stops {
    pub fn was_asked(&self, domu: &Domu) -> bool {
        self.asked.contains(domu.name)
    }

    pub fn promise(&mut self, domu: &Domu) {
        self.promised.insert(domu.name);
    }

    pub fn note(&mut self, site: &Site, ran: &Ran) {
        let words: Vec<&str> = ran.command.split(' ').collect();
        let [_, verb, what, ..] = words[..] else {
            return;
        };
        for domu in site.domus.iter().filter(|domu| what.contains(domu.name)) {
            if matches!(verb, "stop" | "forget") {
                self.asked.insert(domu.name);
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
            && game.stops.promised.remove(domu.name)
        {
            let what = format!("{} was stopped, and runs on {host}", domu.name);
            game.note(fail(Rule::Result, what, &[]));
        }
    }
}
