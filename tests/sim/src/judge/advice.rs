//! Advice whose condition is true succeeds.

use super::conditions::{self, Answer};
use super::{Breach, Recording, Rule, is_refused, truth};
use crate::{Fleet, Lab, Ran};

/// The programs in advice that the simulated hosts have.
const PROGRAMS: [&str; 7] = [
    "xen-migrate",
    "xen-drbd-auto",
    "xl",
    "xm",
    "drbdadm",
    "lvremove",
    "stonith_admin",
];

/// How many refusals in a row may lead to a command that works.
const LONGEST_DETOUR: usize = 3;

/// A `Fix:` or an `If …:`, with each `Then:` below it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Advice {
    /// The text above it, from the last line that is not indented.
    pub problem: String,
    pub condition: Option<String>,
    /// Each with the host to type it on.
    pub commands: Vec<(String, String)>,
}

impl Advice {
    pub fn answer(&self, fleet: &Fleet) -> Answer {
        let mut hosts = self.commands.iter().map(|(host, _)| fleet.hosts.get(host));
        if !hosts.all(|host| host.is_some_and(|it| it.powered)) {
            return Answer::No;
        }
        match &self.condition {
            None => Answer::Yes,
            Some(condition) => conditions::answer(fleet, condition, self),
        }
    }
}

/// All advice in the output of a command that can be typed on the simulated hosts.
pub fn printed_by(ran: &Ran) -> Vec<Advice> {
    let mut all: Vec<Advice> = Vec::new();
    let (mut problem, mut follows_advice) = (String::new(), false);
    for line in ran.err.lines().chain(ran.out.lines()) {
        let Some((head, host, text)) = split(line.trim(), &ran.host) else {
            if !line.starts_with(' ') {
                problem.clear();
            }
            problem += &format!("{}\n", line.trim());
            follows_advice = false;
            continue;
        };
        let commands = text.split("; ").flat_map(|part| part.split(" && "));
        let commands = commands.map(|it| (host.to_string(), it.replace("'...'", "seen")));
        match all.last_mut() {
            Some(last) if head == "Then" && follows_advice => last.commands.extend(commands),
            _ if head == "Then" => {}
            _ => {
                follows_advice = true;
                all.push(Advice {
                    problem: problem.clone(),
                    condition: head.strip_prefix("If ").map(String::from),
                    commands: commands.collect(),
                });
            }
        }
    }
    all.retain(|advice| advice.commands.iter().all(|(_, it)| is_simulated(it)));
    all
}

/// Splits `HEAD: COMMAND` and `HEAD (on HOST): COMMAND`, where HEAD is `Fix`, `Then` or `If …`.
pub fn split<'a>(line: &'a str, here: &'a str) -> Option<(&'a str, &'a str, &'a str)> {
    let (head, command) = line.split_once(": ")?;
    let there = head
        .strip_suffix(')')
        .and_then(|it| it.rsplit_once(" (on "));
    let (head, host) = there.unwrap_or((head, here));
    (matches!(head, "Fix" | "Then") || head.starts_with("If ")).then_some((head, host, command))
}

fn is_simulated(command: &str) -> bool {
    let program = command.split(' ').next().unwrap_or_default();
    let is_known = PROGRAMS.contains(&program) || command == "systemctl start pacemaker";
    is_known && !command.contains(['|', '>', '$'])
}

/// Types the commands, and agrees to their questions. It ends at the first that is refused.
fn follow(hosts: &mut Recording, advice: &Advice) -> Option<Ran> {
    for (host, command) in &advice.commands {
        let mut ran = hosts.run_and_agree(host, command);
        while let Some(longer) = hosts.lab.with(|fleet| with_more_proof(fleet, &ran)) {
            ran = hosts.run_and_agree(host, &longer);
        }
        if has_failed(&ran) {
            return Some(ran);
        }
    }
    None
}

/// Only a failover finds out that a switch is dead, too. Then it asks for the operator's word, for
/// this host or another. Returns the command with that word, if it is true.
pub fn with_more_proof(fleet: &Fleet, ran: &Ran) -> Option<String> {
    let mut lines = ran.err.lines();
    let (_, option) = lines.find_map(|line| line.split_once(", add: "))?;
    let option = option.replace("'...'", "seen");
    let is_word = option.starts_with("--dead ") || option.starts_with("--reason ");
    let is_true = is_word && is_refused(ran) && truth::is_calm(fleet);
    (is_true && !ran.command.contains(&option)).then(|| format!("{} {option}", ran.command))
}

fn has_failed(ran: &Ran) -> bool {
    match Vec::from_iter(ran.command.split(' '))[..] {
        // Their exit codes tell what they have found.
        [_, "status" | "check", ..] => false,
        // DRBD 8 complains if there is no connection to end.
        ["drbdadm", "disconnect", ..] => false,
        ["xen-migrate" | "xen-drbd-auto", ..] => is_refused(ran),
        _ => ran.code != 0,
    }
}

/// Tries advice that `ran` has printed on a copy of the hosts, if its condition can be true. While
/// something is armed, a living host cannot be asked or a resync runs, a refusal may be right.
pub fn judge(lab: &Lab, ran: &Ran, advice: &Advice) -> Result<(), Breach> {
    if !lab.with(|fleet| truth::is_calm(fleet) && advice.answer(fleet).can_be_true()) {
        return Ok(());
    }
    // A `Fix`, or the advice for a wish, cannot foresee a loss that DRBD has yet to notice.
    let states_a_fact = advice
        .condition
        .as_ref()
        .is_some_and(|it| !it.contains("should"));
    if !states_a_fact && lab.with(|fleet| truth::has_unnoticed_loss(fleet)) {
        return Ok(());
    }
    let must_wait = |fleet: &Fleet| truth::has_unnoticed_loss(fleet) || truth::has_resync(fleet);
    let mut copy = Recording::copy_after(lab, must_wait);
    if copy.lab.with(|fleet| must_wait(fleet)) {
        return Ok(());
    }
    let Some(failed) = follow(&mut copy, advice) else {
        return Ok(());
    };
    let head = advice.condition.as_ref();
    let head = head.map_or("Fix".to_string(), |condition| format!("If {condition}"));
    let what = format!("`{head}: {}` exits with {}", failed.command, failed.code);
    let mut breach = copy.breach(Rule::RefusedAdvice, what, "expect exit 0", &[ran, &failed]);
    if leads_on(&mut copy, &failed, LONGEST_DETOUR) {
        breach.rule = Rule::Detour;
    }
    Err(breach)
}

fn leads_on(hosts: &mut Recording, refusal: &Ran, steps: usize) -> bool {
    let mut all = printed_by(refusal).into_iter();
    let next = all.find(|it| hosts.lab.with(|fleet| it.answer(fleet).can_be_true()));
    match next.map(|advice| follow(hosts, &advice)) {
        None => false,
        Some(None) => true,
        Some(Some(refusal)) => steps > 1 && leads_on(hosts, &refusal, steps - 1),
    }
}
