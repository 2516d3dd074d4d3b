//! Judges a command by what it does, and its dry run and `check` by the command.

use crate::failure::{Rule, Verdict, fail};
use crate::game::{Game, run_on};
use crate::play::Typed;
use crate::site::{Domu, Site};
use crate::steps::Verb;
use crate::{evacuation, truth};
use sim::{Lab, Ran};

/// Runs a command in whose middle something happens.
pub fn run_disturbed(game: &mut Game<'_>, typed: &Typed<'_>) -> Verdict<Ran> {
    let before = running(game);
    let others_before = game.lab.ran().len();
    let ran = game.run(typed.host, &typed.text)?;
    if ran.killed {
        return Ok(ran);
    }
    // A second command may start what `stop` has shut down.
    if typed.verb == Verb::Stop && ran.code == 0 && game.lab.ran().len() == others_before {
        game.note(judge_success(game, typed, &ran));
    }
    let mut lost = lost(game, &before);
    // A host may lose its power after the command has looked at it for the last time.
    lost.retain(|domu| domu.hosts.iter().all(|host| game.is_on(host)));
    lost.retain(|domu| !game.stops.was_asked(domu));
    if typed.verb.moves() && !lost.is_empty() && [0, 3, 4].contains(&ran.code) {
        return left_down(&ran, &lost);
    }
    if typed.verb.is_cold() && lost.len() > 1 {
        return left_down(&ran, &lost);
    }
    Ok(ran)
}

fn running<'a>(game: &Game<'a>) -> Vec<&'a Domu> {
    let domus = game.site.domus.iter();
    domus.filter(|domu| game.runs_on(domu).is_some()).collect()
}

fn lost<'a>(game: &Game<'a>, before: &[&'a Domu]) -> Vec<&'a Domu> {
    let domus = before.iter().copied();
    domus.filter(|domu| game.runs_on(domu).is_none()).collect()
}

fn left_down<T>(ran: &Ran, lost: &[&Domu]) -> Verdict<T> {
    let names: Vec<&str> = lost.iter().map(|domu| domu.name).collect();
    let (command, code, names) = (&ran.command, ran.code, names.join(" and "));
    let what = format!("`{command}` exits with {code}, and leaves {names} down");
    fail(Rule::Result, what, &[ran])
}

pub fn run_undisturbed(game: &mut Game<'_>, typed: &Typed<'_>) -> Verdict<Ran> {
    // Until DRBD has noticed a loss, two looks may well differ.
    let is_steady = game.lab.is_steady();
    // A dry run does not try the link between two other hosts, nor whether a disk can be demoted.
    let is_blind = game.truth(truth::holds_disks_open)
        || typed.verb == Verb::Rebalance
            && game.truth(|fleet| truth::is_cut_beyond(fleet, typed.host));
    let has_dry_run = typed.verb.moves() || typed.verb.fails_over();
    let copy = (has_dry_run && is_steady && !is_blind).then(|| game.frozen_copy());
    let forecast = match &copy {
        Some(copy) => Some(forecast(game.site, copy, typed)?),
        None => None,
    };
    let before = running(game);
    let ran = game.run(typed.host, &typed.text)?;
    let lost = lost(game, &before);
    if typed.verb.moves() && is_steady && !lost.is_empty() {
        game.note(left_down(&ran, &lost));
    }
    if typed.verb.empties() && is_steady {
        evacuation::judge(game, typed.host, &ran);
    }
    if ran.code == 0 {
        game.note(judge_success(game, typed, &ran));
        if typed.verb == Verb::Stop && game.runs_on(typed.domu).is_none() {
            game.stops.promise(typed.domu, &ran);
        }
    }
    if let (Some(copy), Some(forecast)) = (copy, forecast)
        && forecast.judge(&ran).is_err()
    {
        // A daemon or a link that came back may have changed something meanwhile.
        game.note(forecast.judge(&run_on(&copy, typed.host, &typed.text)));
    }
    Ok(ran)
}

fn judge_success(game: &Game<'_>, typed: &Typed<'_>, ran: &Ran) -> Verdict {
    for domu in &game.site.domus {
        let place = game.runs_on(domu);
        let is_wrong = match typed.destination {
            // A second copy is judged where it starts.
            Some(destination) => {
                let hosts = game.lab.runs_on(domu.name);
                domu.name == typed.domu.name && !hosts.iter().any(|on| on == destination)
            }
            None if typed.verb == Verb::Stop => {
                domu.name == typed.domu.name
                    && place.is_some_and(|on| !is_beyond_stop(game, domu, on, ran))
            }
            None => typed.verb.empties() && place == Some(typed.host),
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

/// Two hosts have called each other dead, and `stop` has said that it could not reach the host of the other copy.
fn is_beyond_stop(game: &Game<'_>, domu: &Domu, host: &str, ran: &Ran) -> bool {
    let may_run_twice = game.words.ran_twice(domu) || game.words.are_mutual(domu);
    may_run_twice && ran.err.contains(&format!("{host} was not told"))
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
    let ignores = typed.text.contains("--ignore");
    // `check` is also about the next start, from the config and from the disks.
    let cannot_start = copy.with(|fleet| {
        let mut hosts = domu.hosts.iter();
        hosts.any(|host| {
            truth::is_added_disk_down(fleet, domu, host)
                || truth::has_failed_disk(fleet, domu, host)
        })
    });
    if typed.verb != Verb::Migrate || cannot_start || ignores || place != Some(domu.home()) {
        return None;
    }
    let command = format!("xen-migrate check {} --peer {to}", domu.name);
    Some(run_on(copy, typed.host, &command))
}

impl Forecast {
    fn judge(&self, ran: &Ran) -> Verdict {
        let (dry_run, succeeds) = (&self.dry_run, ran.code == 0);
        // Only the copy shows whether a guest is too busy for `--max-pause`.
        if ran.err.contains("cancelled: the last round") {
            return Ok(());
        }
        // A dry run says that it cannot tell what follows a recovery, nor see a host without a key.
        let said = format!("{}{}", dry_run.out, dry_run.err);
        let is_open = said.contains("would be recovered")
            || said.contains("to be recovered first")
            || said.contains("was not checked");
        if !is_open && (dry_run.code == 0) != succeeds {
            let what = format!(
                "`{}` exits with {}, its dry run with {}",
                ran.command, ran.code, dry_run.code
            );
            return fail(Rule::Forecast, what, &[dry_run, ran]);
        }
        // `check` only warns of what ends by itself.
        if let Some(check) = &self.check
            && !ran.err.contains(" busy: ")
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
