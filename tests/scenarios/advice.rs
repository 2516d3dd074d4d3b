//! Checks that `Fix: COMMAND` helps. The command is run on the host where it was printed, on a copy
//! of the hosts as they were then, and the problem above it must be gone. Alternatively, the
//! command itself says what an operator has to know or decide first.

use crate::operator::type_command;
use sim::io_errors::IoErrors;
use sim::judge::advice::split;
use sim::script::{Advised, argv};
use sim::{Kind, Lab, Quirk, Ran};

/// A problem, and the host and text of each command below it.
type Problem = (String, Vec<(String, String)>);

/// More problems than any scenario has. Advice that makes new ones would be followed for ever.
const MOST_PROBLEMS: usize = 30;

/// Follows each `Fix:` in turn, until no problem is left.
pub fn follow(advised: &Advised) -> Result<(), String> {
    let lab = Lab::from_fleet(advised.fleet.clone());
    // No command changes an answer that the scenario has made up.
    lab.with(|fleet| {
        fleet
            .quirks
            .retain(|it| !matches!(it, Quirk::Instead { code: 0, .. }))
    });
    let errors = IoErrors::on(&lab);
    let run = |host: &str, words: &[String]| {
        errors.begin();
        lab.run(host, &words.iter().map(String::as_str).collect::<Vec<_>>())
    };
    let (mut last, mut followed) = (advised.ran.clone(), Vec::<Problem>::new());
    while let Some(problem) = problems(&last).into_iter().next() {
        let (what, fixes) = &problem;
        let mut said = String::new();
        let (at_home, found) = (at_home(&lab), harm(&lab));
        for (host, command) in fixes {
            for command in command.split("; ").flat_map(|c| c.split(" && ")) {
                let words = argv(command)?;
                let words: Vec<&str> = words.iter().map(String::as_str).collect();
                errors.begin();
                said += &format!("{host}$ {command}\n{}", type_command(&lab, host, &words));
            }
        }
        lab.pass(40_000);
        let story = |why: &str| {
            let Ran { host, command, .. } = &advised.ran;
            Err(format!("{why}: {host}$ {command}\n  {what}\n{said}"))
        };
        if followed.len() == MOST_PROBLEMS {
            return story("the advice does not end");
        }
        if harm(&lab) > found {
            return story("this did harm");
        }
        let stays = |(domu, host): &(String, String)| lab.runs_on(domu) == [host.as_str()];
        if !at_home.iter().all(stays) {
            return story("this has moved a domU away from its home");
        }
        let leads_on = said.lines().map(str::trim_start).any(|line| {
            let same = fixes.iter().any(|(_, command)| line.ends_with(command));
            line.starts_with("If ") || line.starts_with("See") || line.starts_with("Fix") && !same
        });
        // Only connecting tells whether it is a split brain, and the advice goes on from there.
        let leads_on = leads_on
            || last.err.contains("If it is StandAlone again")
            || last.err.contains("has the data to keep");
        last = run(&advised.ran.host, &advised.words);
        if problems(&last).contains(&problem) && (!leads_on || followed.contains(&problem)) {
            return story("this did not help");
        }
        if leads_on {
            return Ok(());
        }
        followed.push(problem);
    }
    Ok(())
}

/// How often a domU ran twice or on old data, or a split brain began. [`Kind::TwoPrimaries`] is
/// left out, because it is found again as time passes.
fn harm(lab: &Lab) -> usize {
    let found = lab.findings().into_iter();
    found.filter(|f| f.kind != Kind::TwoPrimaries).count()
}

/// The domUs that run on their home, with that host.
fn at_home(lab: &Lab) -> Vec<(String, String)> {
    let domus = lab.fleet().acknowledged.into_keys();
    let homes = domus.filter_map(|domu| {
        let [host] = &lab.runs_on(&domu)[..] else {
            return None;
        };
        let table = lab.file(host, "/etc/xen/migrate-tab.txt")?;
        let mut names = table.lines().map(|line| line.split_whitespace().next());
        names
            .any(|name| name == Some(&domu))
            .then(|| (domu, host.clone()))
    });
    homes.collect()
}

/// The problems with a `Fix:`, and all commands below each.
fn problems(ran: &Ran) -> Vec<Problem> {
    let mut all: Vec<Problem> = Vec::new();
    for said in [&ran.err, &ran.out] {
        let lines: Vec<&str> = said.lines().collect();
        let indent = |line: &str| line.len() - line.trim_start().len();
        for (n, line) in lines.iter().enumerate() {
            let Some(("Fix", host, fix)) = split(line.trim_start(), &ran.host) else {
                continue;
            };
            let above = lines[..n].iter().rfind(|l| indent(l) < indent(line));
            let what = above.map_or("", |line| line.trim_start());
            let what = what.replace(|c: char| c.is_ascii_digit(), "N");
            let command = (host.to_string(), fix.to_string());
            match all.last_mut().filter(|(above, _)| *above == what) {
                Some((_, commands)) => commands.push(command),
                None => all.push((what, vec![command])),
            }
        }
    }
    all.retain(|(_, fixes)| fixes.iter().any(|(host, _)| *host == ran.host));
    all
}
