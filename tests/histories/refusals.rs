//! Exit codes 3 and 4 promise that guests, disks and placements are as they were.

use crate::failure::{Rule, fail};
use crate::game::Game;
use crate::site::{Domu, HOSTS};
use crate::truth;
use serde_json::Value;
use sim::{Fleet, Ran};
use std::collections::BTreeSet;

/// All that a refusal must leave alone.
pub struct Standing {
    facts: BTreeSet<String>,
    /// Each host with one that it calls dead. Any command may notice that such a host is back.
    called_dead: BTreeSet<(&'static str, &'static str)>,
}

/// `None`: something may change without the next command.
pub fn standing_at_rest(game: &Game<'_>) -> Option<Standing> {
    let is_at_rest = game.lab.planned() == 0 && game.lab.is_steady() && !game.truth(acts_by_itself);
    is_at_rest.then(|| standing(game))
}

pub fn judge(game: &mut Game<'_>, ran: &Ran, before: &Standing) {
    if ![3, 4].contains(&ran.code) || !ran.command.starts_with("xen-migrate ") {
        return;
    }
    game.situations
        .add(format!("judged: exit {} has changed nothing", ran.code));
    let after = standing(game);
    let mut changes: Vec<String> = after.facts.difference(&before.facts).cloned().collect();
    changes.extend(
        before
            .facts
            .difference(&after.facts)
            .map(|it| format!("no more {it}")),
    );
    for (host, dead) in after.called_dead.difference(&before.called_dead) {
        changes.push(format!("{host} calls {dead} dead"));
    }
    if let Some(change) = changes.first() {
        let what = format!("`{}` exits with {}, but: {change}", ran.command, ran.code);
        game.note(fail(Rule::Result, what, &[ran]));
    }
}

/// A daemon or a receiver waits, a link is about to come back, or a disk to be released.
fn acts_by_itself(fleet: &Fleet) -> bool {
    let mut processes = fleet.hosts.values().flat_map(|host| &host.processes);
    processes.any(|it| it.alive && (it.client.is_some() || it.command.contains(" daemon")))
        || fleet.links.values().any(|link| link.mend_at.is_some())
        || truth::holds_disks_open(fleet)
}

fn standing(game: &Game<'_>) -> Standing {
    let mut facts = BTreeSet::new();
    for domu in &game.site.domus {
        let lines = game.truth(|fleet| [truth::summary(fleet, domu), details(fleet, domu)]);
        facts.extend(
            lines
                .concat()
                .iter()
                .map(|it| format!("{} on {it}", domu.name)),
        );
    }
    let mut called_dead = BTreeSet::new();
    for host in game.site.hosts() {
        let file = json(game.lab.file(host, "/var/lib/xen-migrate/dead-hosts.json")).to_string();
        let is_named = |dead: &&str| file.contains(&format!("\"host\":\"{dead}\""));
        called_dead.extend(HOSTS.into_iter().filter(is_named).map(|dead| (host, dead)));
    }
    Standing { facts, called_dead }
}

/// What [`truth::summary`] leaves out: a restart, a connection, a stop mark and a takeover.
fn details(fleet: &Fleet, domu: &Domu) -> Vec<String> {
    let mut lines = Vec::new();
    for (host, domain) in truth::copies(fleet, domu) {
        lines.push(format!("{host}: domain {}", domain.id));
    }
    for &host in &domu.hosts {
        let path = format!("/var/lib/xen-migrate/domus/{}.json", domu.name);
        let notes = json(fleet.host(host).files.text(&path));
        lines.push(format!("{host}: stopped {}", notes["mark"]["off"] == true));
        lines.push(format!("{host}: takeover {}", notes["takeover"]));
        lines.push(format!(
            "{host}: StandAlone {}",
            truth::is_standalone(fleet, domu, host)
        ));
        lines.push(format!(
            "{host}: UpToDate {}",
            truth::is_up_to_date(fleet, domu, host)
        ));
    }
    lines
}

fn json(text: Option<String>) -> Value {
    serde_json::from_str(&text.unwrap_or_default()).unwrap_or_default()
}
