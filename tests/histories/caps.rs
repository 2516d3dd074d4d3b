//! Busy guests, and the caps with which `--max-pause` slows them.

use crate::failure::{Rule, Verdict, fail};
use crate::game::Game;
use crate::play::Typed;
use crate::site::Domu;
use crate::steps::Verb;
use crate::truth;
use sim::Ran;

/// A migration cannot set so high a cap, so it is never mistaken for one that is left.
const ABOVE_OURS: u32 = 150;

/// Without a limit its last copy takes a second.
pub fn make_busy(game: &mut Game<'_>, domu: &Domu) -> Verdict {
    let line = format!("arm rewrites {} 99 500", domu.name);
    if game.script.contains(&line) {
        return Ok(());
    }
    game.play(line)
}

pub fn set_own(game: &mut Game<'_>, domu: &Domu, cap: u32) -> Verdict {
    let Some(host) = game.runs_on(domu).filter(|_| game.site.toolstack == "xl") else {
        return Ok(());
    };
    let is_slowed = game.truth(|fleet| !truth::slowed_on(fleet, domu).is_empty());
    let cap = if is_slowed { ABOVE_OURS } else { cap };
    game.run(host, &format!("xl sched-credit2 -d {} -c {cap}", domu.name))?;
    Ok(())
}

/// After each line. A cap stays only where all processes of its migration were killed.
pub fn judge(game: &mut Game<'_>, results: &[&Ran]) {
    for domu in &game.site.domus {
        let slowed = game.truth(|fleet| truth::slowed_on(fleet, domu));
        for &host in &slowed {
            if game.may_be_slowed.contains(&(domu.name, host)) {
                game.situations.add("a cap is left by kill -9");
            } else {
                let what = format!("{} does not have its own cap on {host}", domu.name);
                game.note(fail(Rule::Result, what, results));
            }
        }
    }
}

/// After each step.
pub fn forget_lifted(game: &mut Game<'_>) {
    for domu in &game.site.domus {
        let slowed = game.truth(|fleet| truth::slowed_on(fleet, domu));
        game.may_be_slowed
            .retain(|(name, host)| *name != domu.name || slowed.contains(host));
    }
}

/// After a command. `recover` on its host leaves no cap.
pub fn judge_command(game: &mut Game<'_>, typed: &Typed<'_>, ran: &Ran) {
    if ran.err.contains("Slowing ") {
        let has_own = game.truth(|fleet| truth::has_own_cap(fleet, typed.domu));
        let own = if has_own { " with its own cap" } else { "" };
        game.situations
            .add(format!("a guest{own} is slowed, exit {}", ran.code));
    }
    let is_slowed = game.truth(|fleet| truth::slowed_on(fleet, typed.domu).contains(&typed.host));
    if matches!(typed.verb, Verb::Recover | Verb::RecoverAll) && ran.code == 0 && is_slowed {
        let what = format!("`{}` succeeds, and leaves a cap", ran.command);
        game.note(fail(Rule::Result, what, &[ran]));
    }
}
