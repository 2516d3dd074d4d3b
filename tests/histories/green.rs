//! What it promises that `status --fleet` finds no problem on any host: any one host may die, and a
//! domU may move without an alarm.
//!
//! A trial is played on a copy of the hosts. That takes time, so a history has only one.

use crate::failure::{Rule, Verdict, fail};
use crate::game::Game;
use crate::site::Domu;
use crate::steps::Pick;
use crate::{obstacles, operator, play, service, truth};
use sim::{Fleet, Ran};

/// How often the operator looks at `status --fleet` after a death.
const ROUNDS: usize = 4;

const STAGES: [&str; 7] = [
    "Incoming",
    "Suspended",
    "Ready",
    "Renamed",
    "Go",
    "Unpaused",
    "Destroyed",
];

#[derive(Debug, Clone, Copy)]
enum Trial {
    Death,
    Flaw,
    Move,
}

/// What the standbys of a domU may lack, unnoticed by DRBD.
#[derive(Debug, Clone, Copy)]
enum Flaw {
    Config,
    Kernel,
    Memory,
    Disk,
}

/// When monitoring looks at a move.
#[derive(Debug, Clone, Copy)]
enum Watch {
    /// In the middle of a live migration.
    Live,
    /// While the domU of a cold move is down.
    Cold,
    /// A whole migration passes between its looks at two hosts.
    Between,
}

/// A running domU and its host.
type Guest<'a> = (&'a Domu, &'static str);

/// The choices of a trial, which follow from the history so far.
struct Dice(Fleet);

impl Dice {
    fn pick<T: Copy>(&mut self, things: &[T]) -> T {
        let pick = Pick::at(self.0.random_below(1 << 16) as usize);
        *pick.of(things).expect("there is a choice")
    }
}

pub fn judge(game: &mut Game<'_>) {
    let guests = guests(game);
    if game.has_tried_green || guests.is_empty() {
        return;
    }
    game.has_tried_green = true;
    let mut dice = Dice(Fleet::new(game.lab.clock() + game.script.len() as u64));
    let guest = dice.pick(&guests);
    game.try_on_a_copy(
        |copy| match dice.pick(&[Trial::Death, Trial::Flaw, Trial::Move]) {
            Trial::Death => {
                let dying = dice.pick(&[&copy.site.hosts()[..], &[guest.1]].concat());
                die_and_boot(copy, dying, &mut dice)
            }
            Trial::Flaw => {
                let flaw = dice.pick(&[Flaw::Config, Flaw::Kernel, Flaw::Memory, Flaw::Disk]);
                die_beside_a_flaw(copy, guest, flaw)
            }
            Trial::Move => watch_a_move(copy, guest, &mut dice),
        },
    );
}

fn guests<'a>(game: &Game<'a>) -> Vec<Guest<'a>> {
    let domus = game.site.domus.iter();
    domus
        .filter_map(|domu| Some((domu, game.runs_on(domu)?)))
        .collect()
}

/// Either the flaw is reported, or it does no harm.
fn die_beside_a_flaw(game: &mut Game<'_>, (domu, place): Guest<'_>, flaw: Flaw) -> Verdict {
    for host in domu.hosts.iter().filter(|host| **host != place) {
        for (path, text) in obstacles::configs(game, domu, host) {
            let text = match flaw {
                Flaw::Config => {
                    game.play(format!("hide {host} {path}"))?;
                    continue;
                }
                Flaw::Kernel => with_setting(&text, "kernel", "\"/boot/vmlinuz-new\""),
                Flaw::Memory => with_setting(&text, "memory", "1000000"),
                Flaw::Disk => obstacles::with_disks(&text, &[domu.former_disk()]),
            };
            game.play(format!("file {host} {path}: {}", text.replace('\n', "\\n")))?;
        }
    }
    // With `xm` a config is a program, of which only the disks and the memory are read.
    if game.site.toolstack == "xm" && matches!(flaw, Flaw::Kernel) {
        return Ok(());
    }
    let status = game.run(place, "xen-migrate status --fleet --exit-code")?;
    if status.code != 0 {
        game.situations
            .add(format!("judged: a standby's flaw is reported, {flaw:?}"));
        return Ok(());
    }
    // The simulated `xl create` boots without its kernel.
    if matches!(flaw, Flaw::Kernel) {
        let what = format!(
            "all is green, but no standby has the kernel of {}",
            domu.name
        );
        return fail(Rule::Green, what, &[&status]);
    }
    die(game, place).map(drop)
}

fn with_setting(config: &str, key: &str, value: &str) -> String {
    let others = config.lines().filter(|line| !line.starts_with(key));
    format!("{key} = {value}\n{}\n", Vec::from_iter(others).join("\n"))
}

/// A host dies, and the operator follows the advice. Returns the domUs that ran before.
fn die<'a>(game: &mut Game<'a>, dying: &'static str) -> Verdict<Vec<&'a Domu>> {
    let domus: Vec<&Domu> = guests(game).into_iter().map(|(domu, _)| domu).collect();
    for domu in &domus {
        let is_behind = |host: &&&str| game.truth(|fleet| truth::is_behind(fleet, domu, host));
        // A failover would excuse itself with its warning of lost writes.
        if let Some(host) = domu.hosts.iter().find(is_behind) {
            let what = format!("all is green, but {host} lacks writes of {}", domu.name);
            return fail(Rule::Green, what, &[]);
        }
    }
    game.dead.insert(dying);
    game.play(format!("power off {dying}"))?;
    game.play("wait 40s")?;
    let statuses = follow_advice(game, &domus, dying)?;
    judge_running(game, &domus, "the death of a host", &statuses)?;
    Ok(domus)
}

/// On each survivor that has shared a disk with the dead host in turn, until all domUs run and
/// nothing more is advised.
fn follow_advice(game: &mut Game<'_>, domus: &[&Domu], dead: &str) -> Verdict<Vec<Ran>> {
    let mut survivors = game.hosts_on();
    survivors.retain(|host| {
        let mut all = game.site.domus.iter().map(Domu::members);
        all.any(|members| members.contains(host) && members.contains(&dead))
    });
    let mut statuses = Vec::new();
    for host in survivors.iter().cycle().take(ROUNDS) {
        let lines = game.script.len();
        statuses.push(operator::follow_status(game, host)?);
        let has_only_looked = game.script.len() == lines + 1;
        if has_only_looked && domus.iter().all(|domu| is_working(game, domu)) {
            break;
        }
    }
    Ok(statuses)
}

fn die_and_boot(game: &mut Game<'_>, dying: &'static str, dice: &mut Dice) -> Verdict {
    let has_guests = guests(game).iter().any(|(_, place)| *place == dying);
    let domus = die(game, dying)?;
    let (_, survivor) = dice.pick(&guests(game));
    game.situations.add(format!(
        "judged: all is green, and a host {} guests dies",
        if has_guests { "with" } else { "without" }
    ));
    let has_visitor_without_autostart = guests(game)
        .iter()
        .any(|(domu, place)| *place == survivor && !service::starts_at_boot(game, domu, place));
    service::run_timers_after_a_fill(game)?;
    play::power_cycle(game, &[survivor])?;
    for time in ["30s", "7m"] {
        if !domus.iter().all(|domu| is_working(game, domu)) {
            game.play(format!("wait {time}"))?;
        }
    }
    let mut statuses = Vec::new();
    if has_visitor_without_autostart
        || !domus
            .iter()
            .all(|domu| needs_no_operator(game, domu, survivor))
    {
        statuses = follow_advice(game, &domus, dying)?;
    }
    judge_running(game, &domus, "the survivor's next boot", &statuses)
}

/// Whether the domU must run by itself after that host's boot. Any other must run after the advice.
fn needs_no_operator(game: &Game<'_>, domu: &Domu, booted: &str) -> bool {
    // A tiebreaker keeps a quorum, but does not give back one that was lost while it was off.
    let may_hang = domu.tiebreaker == Some(booted) && !domu.hosts.iter().all(|it| game.is_on(it));
    service::starts_on_the_word(game, domu) && !may_hang && !obstacles::has_unused_disk(game, domu)
}

fn is_working(game: &Game<'_>, domu: &Domu) -> bool {
    game.truth(|fleet| truth::writer(fleet, domu)).is_some()
}

fn judge_running(game: &Game<'_>, domus: &[&Domu], event: &str, statuses: &[Ran]) -> Verdict {
    match domus.iter().find(|domu| !is_working(game, domu)) {
        Some(domu) => {
            let what = format!("all was green, and {} is down after {event}", domu.name);
            fail(Rule::Green, what, &Vec::from_iter(statuses))
        }
        None => Ok(()),
    }
}

/// Nothing is CRITICAL while a domU moves.
fn watch_a_move(game: &mut Game<'_>, (domu, from): Guest<'_>, dice: &mut Dice) -> Verdict {
    let (name, tool) = (domu.name, game.site.toolstack);
    let to = dice.pick(&Vec::from_iter(
        domu.hosts.iter().copied().filter(|it| *it != from),
    ));
    let (watcher, other) = dice.pick(&[(from, to), (to, from)]);
    let migrate = format!("xen-migrate migrate {name} {to}");
    let monitor = "xen-migrate status --fleet -o nagios";
    let (how, typed) = match dice.pick(&[Watch::Live, Watch::Live, Watch::Cold, Watch::Between]) {
        how @ Watch::Live => {
            let mut monitors = vec![monitor, monitor];
            // With `xm` no process of ours receives, so only the source knows that one is at work.
            if tool == "xl" || watcher == from {
                monitors.push("xen-migrate status -o nagios");
            }
            let monitor = dice.pick(&monitors);
            let stage = dice.pick(&STAGES);
            game.play(format!("at stage {name} {stage}: {watcher}$ {monitor}"))?;
            (how, game.run(from, &migrate)?)
        }
        how @ Watch::Cold => {
            game.play(format!("before {to} drbdadm primary: {watcher}$ {monitor}"))?;
            (how, game.run(from, &format!("{migrate} --cold"))?)
        }
        how @ Watch::Between => {
            game.play(format!("before {other} {tool} list: {from}$ {migrate}"))?;
            (how, game.run(watcher, monitor)?)
        }
    };
    let mut all = game.lab.ran();
    all.push(typed);
    let Some(look) = all.iter().find(|ran| ran.command.ends_with("nagios")) else {
        return Ok(());
    };
    game.situations
        .add(format!("judged: a move pages nobody, {how:?}"));
    // 2 is CRITICAL, and 3 UNKNOWN.
    if look.code > 1 {
        let what = format!("`{}` raises an alarm in a move ({how:?})", look.command);
        return fail(Rule::Green, what, &Vec::from_iter(&all));
    }
    Ok(())
}
