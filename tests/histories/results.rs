//! Judges a command by what it does, and its dry run and `check` by the command.

use crate::failure::{Rule, Verdict, fail};
use crate::game::{Game, run_on};
use crate::play::Typed;
use crate::site::Site;
use crate::steps::Verb;
use crate::truth;
use sim::{Lab, Ran};

/// Runs a command in whose middle something happens.
pub fn run_disturbed(game: &mut Game<'_>, typed: &Typed<'_>) -> Verdict {
    let before = game.runs_on(typed.domu);
    let ran = game.run(typed.host, &typed.text)?;
    // A host may lose its power after the command has looked at it for the last time.
    let all_are_on = typed.domu.hosts.iter().all(|host| game.is_on(host));
    let is_lost =
        before.is_some() && game.runs_on(typed.domu).is_none() && !game.stops.was_asked(typed.domu);
    let is_migration = matches!(typed.verb, Verb::Migrate | Verb::Reverse);
    if is_migration && all_are_on && is_lost && !ran.killed && [0, 3, 4].contains(&ran.code) {
        let what = format!(
            "`{}` exits with {}, and the domU is down",
            typed.text, ran.code
        );
        return fail(Rule::Result, what, &[&ran]);
    }
    Ok(())
}

pub fn run_undisturbed(game: &mut Game<'_>, typed: &Typed<'_>) -> Verdict {
    // Until DRBD has noticed a loss, two looks may well differ.
    // And a dry run does not try the link between two other hosts.
    let is_blind = typed.verb == Verb::Rebalance
        && game.truth(|fleet| truth::is_cut_beyond(fleet, typed.host));
    let copy =
        (has_dry_run(typed.verb) && game.lab.is_steady() && !is_blind).then(|| game.frozen_copy());
    let forecast = match &copy {
        Some(copy) => Some(forecast(game.site, copy, typed)?),
        None => None,
    };
    let ran = game.run(typed.host, &typed.text)?;
    if ran.code == 0 {
        game.note(judge_success(game, typed, &ran));
        let is_told = |host: &&str| game.truth(|fleet| truth::can_ask(fleet, typed.host, host));
        if typed.verb == Verb::Stop && typed.domu.hosts.iter().all(is_told) {
            game.stops.promise(typed.domu);
        }
    }
    if let (Some(copy), Some(forecast)) = (copy, forecast)
        && forecast.judge(&ran).is_err()
    {
        // A daemon or a link that came back may have changed something meanwhile.
        game.note(forecast.judge(&run_on(&copy, typed.host, &typed.text)));
    }
    Ok(())
}

fn has_dry_run(verb: Verb) -> bool {
    use Verb::*;
    matches!(
        verb,
        Migrate
            | Reverse
            | MigrateCold
            | ReverseCold
            | MigrateAll
            | ReverseAll
            | Rebalance
            | Failover
            | FailoverAll
    )
}

fn judge_success(game: &Game<'_>, typed: &Typed<'_>, ran: &Ran) -> Verdict {
    for domu in &game.site.domus {
        let place = game.runs_on(domu);
        let is_wrong = match typed.destination {
            Some(destination) => domu.name == typed.domu.name && place != Some(destination),
            None => typed.verb == Verb::MigrateAll && place == Some(typed.host),
        };
        if is_wrong {
            let place = place.unwrap_or("no host");
            let what = format!(
                "`{}` succeeds, and {} runs on {place}",
                typed.text, domu.name
            );
            return fail(Rule::Result, what, &[ran]);
        }
    }
    Ok(())
}

struct Forecast {
    dry_run: Ran,
    check: Option<Ran>,
}

fn forecast(site: &Site, copy: &Lab, typed: &Typed<'_>) -> Verdict<Forecast> {
    let summary = || -> Vec<Vec<String>> {
        copy.with(|fleet| {
            site.domus
                .iter()
                .map(|domu| truth::summary(fleet, domu))
                .collect()
        })
    };
    let before = summary();
    let dry_run = run_on(copy, typed.host, &format!("{} --dry-run", typed.text));
    let check = check(copy, typed);
    if summary() != before {
        let what = format!("`{}` or `check` changes something", dry_run.command);
        return fail(Rule::Forecast, what, &[&dry_run]);
    }
    Ok(Forecast { dry_run, check })
}

/// Only for a migration from the domU's home, where it runs: otherwise `check` is about the way back.
fn check(copy: &Lab, typed: &Typed<'_>) -> Option<Ran> {
    let (domu, to) = (typed.domu, typed.destination?);
    let place = copy.with(|fleet| truth::runs_on(fleet, domu));
    if typed.verb != Verb::Migrate || place != Some(domu.home()) {
        return None;
    }
    let command = format!("xen-migrate check {} --peer {to}", domu.name);
    Some(run_on(copy, typed.host, &command))
}

impl Forecast {
    fn judge(&self, ran: &Ran) -> Verdict {
        let (dry_run, succeeds) = (&self.dry_run, ran.code == 0);
        // A dry run says that it cannot tell what follows a recovery, nor see a host without a key.
        let said = format!("{}{}", dry_run.out, dry_run.err);
        let is_open = said.contains("would be recovered") || said.contains("was not checked");
        if !is_open && (dry_run.code == 0) != succeeds {
            let what = format!(
                "`{}` exits with {}, its dry run with {}",
                ran.command, ran.code, dry_run.code
            );
            return fail(Rule::Forecast, what, &[dry_run, ran]);
        }
        if let Some(check) = &self.check
            && (check.code == 0) != succeeds
        {
            let what = format!(
                "`{}` exits with {}, `check` with {}",
                ran.command, ran.code, check.code
            );
            return fail(Rule::Forecast, what, &[check, ran]);
        }
        Ok(())
    }
}
