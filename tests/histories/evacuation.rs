//! `migrate ALL` succeeds only if its host may go down.

use crate::failure::{Rule, fail};
use crate::game::Game;
use crate::truth;
use sim::{Fleet, Ran};

/// After an undisturbed `migrate ALL`. The hosts that were emptied just before go down with this one.
pub fn judge(game: &mut Game<'_>, host: &'static str, ran: &Ran) {
    if ran.code != 0 {
        if ran.err.contains("needs this host") {
            game.situations.add("`migrate ALL`: the host must stay up");
        }
        return;
    }
    let is_empty = |fleet: &Fleet, host: &str| {
        let mut domus = game.site.domus.iter();
        domus.all(|domu| truth::runs_on(fleet, domu) != Some(host))
    };
    let mut fleet = game.frozen_copy().fleet();
    let mut hosts = game.emptied.clone();
    hosts.retain(|other| *other != host && is_empty(&fleet, other));
    hosts.push(host);
    let mut writing = Vec::from_iter(&game.site.domus);
    writing.retain(|domu| truth::writer(&fleet, domu).is_some());
    // A tiebreaker that cannot be asked cannot tell that it is about to go down.
    let is_unheard = |other: &str| hosts.contains(&other) && !truth::can_ask(&fleet, host, other);
    writing.retain(|domu| !domu.tiebreaker.is_some_and(is_unheard));
    for host in &hosts {
        fleet.power_off(host);
    }
    fleet.pass(sim::model::sync::NOTICE + 1000);
    let count = hosts.len();
    game.situations
        .add(format!("judged: `migrate ALL` lets {count} go down"));
    for domu in writing {
        if truth::writer(&fleet, domu).is_none() {
            let (names, name) = (hosts.join(" and "), domu.name);
            let what = format!("`{}` succeeds, but {name} needs {names}", ran.command);
            game.note(fail(Rule::Service, what, &[ran]));
        }
    }
    game.emptied = hosts;
}
