//! Exit codes 3 and 4 promise that guests, disks and placements are as they were.

use crate::failure::{Rule, fail};
use crate::game::Game;
use crate::truth;
use sim::judge::refusals::Standing;
use sim::{Fleet, Ran};

/// `None`: something may change without the next command.
pub fn standing_at_rest(game: &Game<'_>) -> Option<Standing> {
    let is_at_rest = game.lab.planned() == 0 && game.lab.is_steady() && !game.truth(acts_by_itself);
    is_at_rest.then(|| game.truth(Standing::of))
}

pub fn judge(game: &mut Game<'_>, ran: &Ran, before: &Standing) {
    if ![3, 4].contains(&ran.code) || !ran.command.starts_with("xen-migrate ") {
        return;
    }
    game.situations
        .add(format!("judged: exit {} has changed nothing", ran.code));
    if let Some(change) = game.truth(|fleet| before.first_change(fleet)) {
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
