//! A `Fix:` works. Advice under a true condition works too, or is refused without a change and with
//! the next step. Those steps lead to no circle, and do no harm.

use super::conditions::{self, Answer};
use super::refusals::{self, Standing};
use super::{Breach, Recording, Rule, copies, harm, is_refused, truth};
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

/// How many refusals in a row are followed.
const LONGEST_DETOUR: usize = 4;

/// A person must decide, and the output says how.
const UNDECIDED: i32 = 5;

const PARTLY_DONE: i32 = 6;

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
    /// Panics if the table of conditions lacks that of this advice.
    pub fn answer(&self, fleet: &Fleet) -> Answer {
        let answer = self.answer_of_table(fleet);
        let answer = answer.unwrap_or_else(|| panic!("{}", self.lacks_answer()));
        let mut hosts = self.commands.iter().map(|(host, _)| fleet.hosts.get(host));
        if !hosts.all(|host| host.is_some_and(|it| it.powered)) {
            return Answer::No;
        }
        answer
    }

    fn answer_of_table(&self, fleet: &Fleet) -> Option<Answer> {
        match &self.condition {
            None => Some(Answer::Yes),
            Some(condition) => conditions::answer(fleet, condition, self),
        }
    }

    fn lacks_answer(&self) -> String {
        format!("tests/sim/src/judge/conditions.rs lacks `{}`", self.head())
    }

    fn command_line(&self) -> String {
        let commands = self.commands.iter().map(|(_, command)| command.as_str());
        Vec::from_iter(commands).join("; ")
    }

    fn head(&self) -> String {
        let condition = self.condition.as_ref();
        condition.map_or("Fix".to_string(), |it| format!("If {it}"))
    }
}

/// Each condition in the output has its answer, also if its command cannot be typed here.
pub fn conditions_are_known(lab: &Lab, ran: &Ran) -> Result<(), Breach> {
    for advice in all_printed_by(ran) {
        let is_sentence = advice.commands[0].1.ends_with('.');
        if !is_sentence && lab.with(|fleet| advice.answer_of_table(fleet)).is_none() {
            return Err(Breach {
                rule: Rule::UnknownCondition,
                advice: Some(advice.command_line()),
                what: advice.lacks_answer(),
                lines: Vec::new(),
                evidence: vec![ran.clone()],
            });
        }
    }
    Ok(())
}

/// All advice in the output of a command that can be typed on the simulated hosts.
pub fn printed_by(ran: &Ran) -> Vec<Advice> {
    let mut all = all_printed_by(ran);
    all.retain(|advice| advice.commands.iter().all(|(_, it)| is_simulated(it)));
    all
}

/// The same, and the advice with other programs.
pub fn all_printed_by(ran: &Ran) -> Vec<Advice> {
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

/// A command that has not succeeded.
struct Setback {
    ran: Ran,
    change: Option<String>,
}

/// Types the commands, and agrees to their questions. It ends at the first that does not succeed.
fn follow(hosts: &mut Recording, advice: &Advice) -> Option<Setback> {
    for (position, (host, command)) in advice.commands.iter().enumerate() {
        let before = hosts.lab.with(|fleet| Standing::of(fleet));
        let mut ran = hosts.run_and_agree(host, command);
        while let Some(longer) = hosts.lab.with(|fleet| with_more_proof(fleet, &ran)) {
            ran = hosts.run_and_agree(host, &longer);
        }
        // The commands that follow are meant to do the rest.
        let is_continued = ran.code == PARTLY_DONE && position + 1 < advice.commands.len();
        if !has_succeeded(&ran) && !is_continued {
            let change = hosts.lab.with(|fleet| before.first_change(fleet));
            return Some(Setback { ran, change });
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

/// An advised command with the options that answer its questions, for an operator without a terminal.
pub fn with_answers(command: &str) -> String {
    let is_failover = command.contains(" failover ");
    let needs_no_reason = ["--reason", "--power-off", "--not-dead"];
    let mut command = command.replace("'...'", "seen");
    if is_failover && !needs_no_reason.iter().any(|it| command.contains(it)) {
        command += " --reason seen";
    }
    let asking = [" --keep ", " rollback ", " --delete"];
    let asks = is_failover
        || command.ends_with(" rebalance")
        || asking.iter().any(|it| command.contains(it));
    if asks && !command.contains(" --yes") {
        command += " --yes";
    }
    command
}

fn has_succeeded(ran: &Ran) -> bool {
    match Vec::from_iter(ran.command.split(' '))[..] {
        // Their exit codes tell what they have found.
        [_, "status" | "check", ..] => true,
        // DRBD 8 complains if there is no connection to end.
        ["drbdadm", "disconnect", ..] => true,
        _ => ran.code == 0,
    }
}

fn must_wait(fleet: &Fleet) -> bool {
    truth::has_unnoticed_loss(fleet) || truth::has_resync(fleet)
}

/// Tries advice that `ran` has printed on a copy of the hosts, if its condition can be true. While
/// something is armed, a living host cannot be asked or a resync runs, a failure may be right.
pub fn judge(lab: &Lab, ran: &Ran, advice: &Advice) -> Result<(), Breach> {
    if !lab.with(|fleet| advice.answer(fleet).can_be_true() && truth::is_calm(fleet)) {
        return Ok(());
    }
    // A `Fix` cannot foresee a loss that DRBD has yet to notice.
    if advice.condition.is_none() && lab.with(|fleet| truth::has_unnoticed_loss(fleet)) {
        return Ok(());
    }
    let mut copy = Recording::copy_after(lab, must_wait);
    if copy.lab.with(|fleet| must_wait(fleet)) {
        return Ok(());
    }
    works_without_harm(&mut copy, ran, advice).map_err(|breach| Breach {
        advice: Some(advice.command_line()),
        ..breach
    })
}

fn works_without_harm(copy: &mut Recording, ran: &Ran, advice: &Advice) -> Result<(), Breach> {
    // What was found before is no fault of the advice.
    let is_harmed_already = copy.lab.with(harm::judge).is_err();
    let verdict = try_advice(copy, advice, &mut vec![ran.clone()]);
    // Harm comes first, so that an excuse for the lesser breach does not hide it.
    match copy.lab.with(harm::judge) {
        Err(harm) if !is_harmed_already => {
            let what = format!("{}, after `{}`", harm.what, advice.head());
            Err(copy.breach(Rule::Harm, what, "look", &[ran]))
        }
        _ => verdict,
    }
}

/// `story` has the command that gave the first advice, and each setback since.
fn try_advice(hosts: &mut Recording, advice: &Advice, story: &mut Vec<Ran>) -> Result<(), Breach> {
    let missing = hosts.lab.with(|fleet| truth::missing_guests(fleet)).len();
    let working = hosts.lab.with(|fleet| working_guests(fleet));
    let Some(setback) = follow(hosts, advice) else {
        return Ok(());
    };
    let ran = &setback.ran;
    if ran.code == PARTLY_DONE
        && hosts.lab.with(|fleet| {
            has_started_all_it_can(fleet, missing)
                || awaits_only_a_host_key(fleet, ran, working)
                || leaves_a_guest_frozen(fleet, ran, working)
        })
    {
        return Ok(());
    }
    let is_repeated = story[1..].iter().any(|it| is_same_result(it, ran));
    story.push(ran.clone());
    let breach = |hosts: &Recording, story: &[Ran], rule, why: &str| {
        let (head, command) = (advice.head(), &ran.command);
        let what = format!("`{head}: {command}` exits with {}{why}", ran.code);
        Err(hosts.breach(rule, what, "expect exit 0", &Vec::from_iter(story)))
    };
    let is_wanted = |it: &Advice| hosts.lab.with(|fleet| it.answer(fleet)) <= Answer::Gladly;
    let next = printed_by(ran).into_iter().find(is_wanted);
    let is_ours = ran.command.starts_with("xen-");
    if !is_ours || !(is_refused(ran) || ran.code == UNDECIDED) {
        // What is partly done is no success, until its own advice has done the rest.
        let is_finished = ran.code == PARTLY_DONE
            && next.is_some_and(|next| follow(hosts, &next).is_none())
            && follow(hosts, advice).is_none();
        if is_finished {
            return Ok(());
        }
        return breach(hosts, story, Rule::FailedAdvice, "");
    }
    if let Some(why) = fault_of_refusal(advice, &setback) {
        return breach(hosts, story, Rule::RefusedAdvice, &why);
    }
    if is_repeated {
        return breach(hosts, story, Rule::Circle, ", as before");
    }
    // What a person has to decide takes several pieces of advice, which the histories follow.
    let Some(next) = next.filter(|_| is_refused(ran) && story.len() <= LONGEST_DETOUR) else {
        return Ok(());
    };
    let setbacks = story.len();
    try_advice(hosts, &next, story)?;
    // The step has worked. Unless it takes the place of the advice, it must have cleared its way.
    if story.len() == setbacks && !is_in_place_of(&next, ran) {
        hosts.play("wait 90s");
        return try_advice(hosts, advice, story);
    }
    Ok(())
}

/// Some of the guests that were missing work again, and no living host has the disks of the others.
fn has_started_all_it_can(fleet: &Fleet, missing_before: usize) -> bool {
    let is_out_of_reach = |guest: &String| {
        truth::resources_of(fleet, guest).iter().any(|resource| {
            let mut replicas = resource.on.iter();
            !replicas.any(|(host, it)| truth::is_on(fleet, host) && copies::is_whole(it))
        })
    };
    let missing = truth::missing_guests(fleet);
    (1..missing_before).contains(&missing.len()) && missing.iter().all(is_out_of_reach)
}

/// Also those that no table names, because their home is a new machine.
fn working_guests(fleet: &Fleet) -> usize {
    let guests = fleet.guests.keys();
    guests.filter(|it| truth::works(fleet, it)).count()
}

/// Some guests work again, and the failover names one that cannot write, for which it may not exit with 0.
fn leaves_a_guest_frozen(fleet: &Fleet, ran: &Ran, working_before: usize) -> bool {
    let is_named = |guest: &&String| ran.err.contains(&format!("{guest}: cannot write"));
    working_guests(fleet) > working_before
        && fleet
            .guests
            .keys()
            .filter(is_named)
            .any(|it| !truth::works(fleet, it))
}

/// Some guests work again, and the command says how to accept a new machine, which is up to a person.
fn awaits_only_a_host_key(fleet: &Fleet, ran: &Ran, working_before: usize) -> bool {
    let mut commands = all_printed_by(ran).into_iter().flat_map(|it| it.commands);
    working_guests(fleet) > working_before
        && commands.any(|(_, command)| command.starts_with("ssh-keygen "))
}

/// It repeats the command with other words or on another host, or is a failover.
fn is_in_place_of(step: &Advice, refusal: &Ran) -> bool {
    let verb = |command: &str| command.split(' ').nth(1).map(String::from);
    step.commands.iter().any(|(_, command)| {
        verb(command) == verb(&refusal.command) || command.starts_with("xen-migrate failover")
    })
}

/// Times and counts aside.
fn is_same_result(a: &Ran, b: &Ran) -> bool {
    let words = |ran: &Ran| ran.err.replace(|it: char| it.is_ascii_digit(), "");
    a.host == b.host && a.command == b.command && words(a) == words(b)
}

/// The end of the sentence that tells its exit code.
fn fault_of_refusal(advice: &Advice, setback: &Setback) -> Option<String> {
    let ran = &setback.ran;
    if is_refused(ran) && advice.condition.is_none() {
        return Some(String::new());
    }
    if let Some(change) = setback.change.as_ref().filter(|_| is_refused(ran)) {
        return Some(format!(", but: {change}"));
    }
    (!refusals::names_next_step(ran)).then(|| ", and names no next step".to_string())
}
