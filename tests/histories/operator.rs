//! An operator who types what the program advises, and nothing else. Where advice has a condition,
//! the operator knows the truth.

use crate::failure::{Rule, Verdict, fail};
use crate::game::Game;
use crate::site::{HOSTS, Keys};
use crate::truth;
use sim::Ran;
use sim::judge::advice;
use sim::judge::conditions::Answer;

/// How often the operator looks at `status --fleet` before giving up.
const ROUNDS: usize = 12;

/// How far the operator follows the advice of advised commands, before looking again.
const DEPTH: usize = 3;

/// The output up to the next line that is not indented.
struct Problem {
    text: String,
    advice: Vec<Advice>,
}

impl Problem {
    /// DomUs whose problems have one cause are named together.
    fn is_about(&self, domu: &str) -> bool {
        let subject = self.text.split(':').next().unwrap_or_default();
        subject.split(", ").any(|it| it == domu)
    }
}

struct Advice {
    when: When,
    host: String,
    command: String,
}

enum When {
    Always,
    If(String),
    /// After the command before it.
    Then,
}

/// With all hosts and links up, follows the advice until every domU is at home and in order.
pub fn put_in_order(game: &mut Game<'_>) -> Verdict {
    let hosts: Vec<&str> = game
        .site
        .hosts()
        .into_iter()
        .filter(|host| game.site.has_key(host))
        .collect();
    // Any host will do, so the history chooses one.
    let host = hosts[game.script.len() % hosts.len()];
    let mut states = Vec::new();
    for _ in 0..ROUNDS {
        let status = follow_status(game, host)?;
        if status.code == 0 {
            if disorder(game).is_none() {
                return Ok(());
            }
            if !start_what_was_stopped(game)? {
                rebalance(game, host)?;
            }
        }
        game.play("wait 90s")?;
        let domus = game.site.domus.iter();
        let state: Vec<_> =
            game.truth(|fleet| domus.map(|domu| truth::summary(fleet, domu)).collect());
        let texts = problems(&status).into_iter().map(|it| it.text);
        let state = (state, Vec::from_iter(texts));
        if states.iter().filter(|earlier| **earlier == state).count() >= 2 {
            break;
        }
        states.push(state);
    }
    let status = game.run(host, "xen-migrate status --fleet --exit-code")?;
    let what = match (problems(&status).first(), disorder(game)) {
        (Some(problem), _) => format!(
            "no advice ends this: {}",
            problem.text.lines().next().unwrap_or_default()
        ),
        (None, Some(why)) => format!("nothing is advised, but {why}"),
        (None, None) if status.code == 0 => return Ok(()),
        (None, None) => "a problem has no advice".to_string(),
    };
    fail(Rule::Advice, what, &[&status])
}

/// Returns whether there was any.
fn start_what_was_stopped(game: &mut Game<'_>) -> Verdict<bool> {
    let mut was_any = false;
    for domu in &game.site.domus {
        if game.stops.was_asked(domu) && game.runs_on(domu).is_none() {
            let ran = game.run(domu.home(), &format!("xen-migrate start {}", domu.name))?;
            follow(game, &ran, &mut vec![], DEPTH)?;
            was_any = true;
        }
    }
    Ok(was_any)
}

/// Without a problem before it, `rebalance` is all that it takes.
fn rebalance(game: &mut Game<'_>, host: &str) -> Verdict {
    let is_ready = |domu| game.truth(|fleet| truth::in_order(fleet, domu).is_ok());
    let were_ready = game.site.domus.iter().all(is_ready);
    let ran = game.run(host, "xen-migrate rebalance --yes")?;
    game.play("wait 40s")?;
    let has_all_keys = game.site.keys == Keys::BothWays;
    if let Some(why) = disorder(game).filter(|_| were_ready && has_all_keys || ran.code == 0) {
        let what = format!("`rebalance` exits with {}, and {why}", ran.code);
        game.note(fail(Rule::Advice, what, &[&ran]));
    }
    follow(game, &ran, &mut vec![], DEPTH)
}

pub fn disorder(game: &Game<'_>) -> Option<String> {
    game.site.domus.iter().find_map(
        |domu| match game.truth(|fleet| truth::in_order(fleet, domu)) {
            Ok(host) if host == domu.home() => None,
            Ok(host) => Some(format!("{} is away on {host}", domu.name)),
            Err(why) => Some(format!("{}: {why}", domu.name)),
        },
    )
}

/// Types `status --fleet`, and what it advises.
pub fn follow_status(game: &mut Game<'_>, host: &str) -> Verdict<Ran> {
    let status = game.run(host, "xen-migrate status --fleet --exit-code")?;
    follow(game, &status, &mut vec![], DEPTH)?;
    Ok(status)
}

/// Whether the domU has advice, but none yet for a replaced disk.
pub fn puts_off_the_disk(status: &Ran, domu: &str) -> bool {
    let mut own = problems(status);
    own.retain(|it| it.is_about(domu));
    let mut advice = own.iter().flat_map(|it| &it.advice);
    !own.is_empty() && !advice.any(|it| it.command.contains("create-md"))
}

/// Types the first advice with this condition that holds.
pub fn follow_only(game: &mut Game<'_>, ran: &Ran, condition: &str) -> Verdict {
    for problem in problems(ran) {
        for advice in &problem.advice {
            if matches!(&advice.when, When::If(it) if it == condition)
                && holds(game, condition, advice, &problem)
            {
                return type_advice(game, advice, &mut vec![], 0);
            }
        }
    }
    Ok(())
}

/// `typed`: the commands of xen-drbd that led here. Advice that goes in a circle is not followed.
fn follow(game: &mut Game<'_>, ran: &Ran, typed: &mut Vec<String>, depth: usize) -> Verdict {
    for problem in problems(ran) {
        let mut applies = false;
        for advice in &problem.advice {
            applies = match &advice.when {
                When::Always => true,
                When::Then => applies,
                When::If(condition) => holds(game, condition, advice, &problem),
            };
            if applies && game.is_on(&advice.host) {
                type_advice(game, advice, typed, depth)?;
            }
        }
    }
    Ok(())
}

/// This operator gives up data if that starts a domU. With all hosts and links up, there is nothing
/// to wait for.
fn holds(game: &Game<'_>, condition: &str, advice: &Advice, problem: &Problem) -> bool {
    let advice = advice::Advice {
        problem: problem.text.clone(),
        condition: Some(condition.to_string()),
        commands: vec![(advice.host.clone(), advice.command.clone())],
    };
    game.truth(|fleet| match advice.answer(fleet) {
        Answer::Yes | Answer::Gladly | Answer::Reluctantly => true,
        Answer::Later => truth::is_whole(fleet),
        Answer::Unwanted | Answer::OnlyAPersonKnows | Answer::No => false,
    })
}

fn type_advice(
    game: &mut Game<'_>,
    advice: &Advice,
    typed: &mut Vec<String>,
    depth: usize,
) -> Verdict {
    for command in advice
        .command
        .split("; ")
        .flat_map(|part| part.split(" && "))
    {
        let command = sim::judge::advice::with_answers(command);
        let line = format!("{}$ {command}", advice.host);
        // Looking at the advice again is the next round.
        if typed.last() == Some(&line) || command.contains(" status") {
            continue;
        }
        typed.push(line);
        let ran = game.run(&advice.host, &command)?;
        carry_key(game, &ran)?;
        game.play("wait 5s")?;
        if depth > 0 {
            follow(game, &ran, typed, depth - 1)?;
        }
    }
    Ok(())
}

/// Adds the line that `setup` prints to `authorized_keys` on the peer.
fn carry_key(game: &mut Game<'_>, ran: &Ran) -> Verdict {
    const KEYS: &str = "/root/.ssh/authorized_keys";
    let peer = ran.command.strip_prefix("xen-migrate setup ");
    let line = ran.out.lines().find(|line| line.starts_with("from="));
    let Some((peer, line)) = peer.filter(|peer| HOSTS.contains(peer)).zip(line) else {
        return Ok(());
    };
    let before = game.lab.file(peer, KEYS).unwrap_or_default();
    let text = format!("{before}{line}\n").replace('\n', "\\n");
    game.play(format!("write {peer} {KEYS}: {text}"))
}

/// The problems that have advice.
fn problems(ran: &Ran) -> Vec<Problem> {
    let mut problems: Vec<Problem> = Vec::new();
    for line in ran.err.lines().chain(ran.out.lines()) {
        let advice = advice(line.trim(), &ran.host);
        match problems.last_mut() {
            Some(problem) if line.starts_with(' ') || advice.is_some() => {
                problem.text += &format!("\n{line}");
                problem.advice.extend(advice);
            }
            _ => problems.push(Problem {
                text: line.to_string(),
                advice: advice.into_iter().collect(),
            }),
        }
    }
    problems.retain(|problem| !problem.advice.is_empty());
    problems
}

/// Reads `Fix: COMMAND`, `If CONDITION: COMMAND` and `Then: COMMAND`, each also with `(on HOST)`.
fn advice(line: &str, as_seen_from: &str) -> Option<Advice> {
    let (head, command) = line.split_once(": ")?;
    let program = command.split(' ').next()?;
    if !["xen-migrate", "xen-drbd-auto", "xl", "xm", "drbdadm"].contains(&program) {
        return None;
    }
    let on = |host| Some((head.strip_suffix(&format!(" (on {host})"))?, host));
    let (head, host) = HOSTS
        .into_iter()
        .find_map(on)
        .unwrap_or((head, as_seen_from));
    let when = match head {
        "Fix" => When::Always,
        "Then" => When::Then,
        _ => When::If(head.strip_prefix("If ")?.to_string()),
    };
    Some(Advice {
        when,
        host: host.to_string(),
        command: command.to_string(),
    })
}
