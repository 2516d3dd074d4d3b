//! When the judge is asked, and the rules that need a history to go on.

use super::chores::config_path;
use super::world::World;
use crate::failure::Rule;
use sim::Ran;
use sim::driver::{Driver, Ended, Host, operator, services};
use sim::judge::{advice, alarms, copies, truth};

const STATUS: &str = "xen-migrate status --fleet --exit-code";

const TABLE: &str = "/etc/xen/migrate-tab.txt";

/// How often the operator looks at `status --fleet` before giving up.
const ROUNDS: usize = 6;

/// How many halves of a minute a cluster has for a failover: the fence, and one retry.
const FAILOVER_TIME: usize = 4;

const MOST_TRIAL_DEATHS: usize = 2;

/// After an episode. It changes nothing on the hosts.
pub fn judge(world: &mut World) {
    if !world.truth(truth::missing_guests).is_empty() {
        world.count("judged: a guest is down");
    }
    world.note(alarms::missing_guests_are_critical(&world.hosts.lab));
    let Some(host) = world.dice.any_of(&world.in_service()) else {
        return;
    };
    let mut copy = world.copy();
    let status = copy.hosts.run(host, STATUS);
    judge_advice(&mut copy, &status);
    if status.code == 0 && world.trial_deaths < MOST_TRIAL_DEATHS && world.dice.one_in(2) {
        world.trial_deaths += 1;
        let _ = any_host_may_die(&mut copy, host);
    }
    world.take_results_of(copy);
}

/// Judges each `lvremove`, and tries one piece of advice.
pub fn judge_advice(world: &mut World, ran: &Ran) {
    world.note(copies::judge(&world.hosts.lab, ran));
    world.note(advice::conditions_are_known(&world.hosts.lab, ran));
    let mut all = advice::printed_by(ran);
    all.retain(|it| world.truth(|fleet| it.answer(fleet).can_be_true()));
    let Some(advice) = world.dice.any_of(&all) else {
        return;
    };
    world.count("judged: advice");
    world.note(advice::judge(&world.hosts.lab, ran, &advice));
}

/// `status --fleet` is OK on `reader`. So a host dies, and all guests of that fleet that worked must
/// work again. A move can split the hosts into two fleets.
fn any_host_may_die(world: &mut World, reader: &str) -> Result<(), Ended> {
    let mut guests = world.guests();
    guests.retain(|guest| world.truth(|fleet| truth::works(fleet, guest)));
    guests.retain(|guest| world.truth(|fleet| truth::is_in_fleet_of(fleet, reader, guest)));
    let busy = world.hosts_where(|fleet, host| !fleet.host(host).domains.is_empty());
    let victim = world
        .dice
        .pick(&[world.living(), busy.clone(), busy].concat());
    world.count("judged: a death after OK");
    // A failover would excuse itself with its warning of lost writes.
    if let Some(guest) = guests
        .iter()
        .find(|it| !world.truth(|fleet| truth::is_mirrored(fleet, it)))
    {
        let what = format!("all is OK, but a standby lacks writes of {guest}");
        world.fail(Rule::Green, what, "expect exit 1", Vec::new());
        return Ok(());
    }
    // Only a start could have shown this fault.
    for fault in world
        .armed
        .clone()
        .iter()
        .filter(|it| it.contains("xl create"))
    {
        world.play(format!("disarm {fault}"))?;
    }
    world.play(format!("power off {victim}"))?;
    let first_down = |world: &World| {
        let mut guests = guests.iter();
        guests.find(|guest| !world.truth(|fleet| truth::works(fleet, guest)))
    };
    let mut evidence = Vec::new();
    for _ in 0..FAILOVER_TIME {
        services::half_a_minute(world)?;
        let Some(guest) = first_down(world) else {
            return Ok(());
        };
        if world.site.cluster.is_none() {
            let standbys = world.hosts_where(|fleet, host| {
                truth::is_on(fleet, host) && truth::holders(fleet, guest).contains(host)
            });
            for host in standbys {
                evidence.push(follow_status_on(world, host)?);
            }
        }
    }
    if let Some(guest) = first_down(world) {
        let host = world.dice.pick(&world.living());
        evidence.push(world.run(host, STATUS)?);
        let what = format!("all was OK, and {guest} is down after the death of {victim}");
        let place = world.hosts_where(|fleet, host| {
            truth::is_on(fleet, host) && truth::holders(fleet, guest).contains(host)
        });
        let expectation = format!(
            "expect runs {guest} on {}",
            place.first().unwrap_or(&victim)
        );
        world.fail(Rule::Green, what, &expectation, evidence);
    }
    Ok(())
}

pub fn take_advice(world: &mut World) -> Result<(), Ended> {
    follow_status(world).map(drop)
}

fn follow_status(world: &mut World) -> Result<Ran, Ended> {
    let hosts = world.in_service();
    let host = world.dice.any_of(&hosts).unwrap_or(world.living()[0]);
    follow_status_on(world, host)
}

/// Types `status --fleet`, and the first advice that applies to each problem.
fn follow_status_on(world: &mut World, host: Host) -> Result<Ran, Ended> {
    let status = world.run(host, STATUS)?;
    operator::follow(world, &status)?;
    delete_second_entries(world, &status)?;
    move_configs_to_their_disks(world, &status)?;
    Ok(status)
}

/// This advice has no command: "Delete its line on the one that is not its home."
fn delete_second_entries(world: &mut World, status: &Ran) -> Result<(), Ended> {
    let lines = status.err.lines();
    for line in lines.filter(|line| line.ends_with("list it as their own")) {
        let Some((guests, hosts)) = line.split_once(": both ") else {
            continue;
        };
        let host = hosts.split(' ').next().unwrap_or_default();
        let table = world.hosts.lab.file(host, TABLE).unwrap_or_default();
        let mut kept = Vec::from_iter(table.lines());
        kept.retain(|entry| {
            guests
                .split(", ")
                .all(|it| entry.split(' ').next() != Some(it))
        });
        world.play(format!("file {host} {TABLE}: {}\\n", kept.join("\\n")))?;
    }
    Ok(())
}

/// Nor has the alarm of a config whose disk has moved away before any list had its guest.
fn move_configs_to_their_disks(world: &mut World, status: &Ran) -> Result<(), Ended> {
    for guest in world.truth(truth::missing_guests) {
        let path = config_path(&guest);
        let holders = world.hosts_where(|fleet, host| {
            truth::is_on(fleet, host) && truth::holders(fleet, &guest).contains(host)
        });
        let former = world.living().into_iter().find(|host| {
            !holders.contains(host)
                && status
                    .err
                    .contains(&format!("{host}: the domU of {path} may be down"))
        });
        if let (Some(former), Some(home)) = (former, holders.first()) {
            let text = world.hosts.lab.file(former, &path).unwrap_or_default();
            world.play(format!("file {home} {path}: {}", text.replace('\n', "\\n")))?;
            world.play(format!("hide {former} {path}"))?;
            world.run(home, &format!("xen-migrate start {guest}"))?;
        }
    }
    Ok(())
}

/// With all hosts and links up, the advice starts every guest, and a healthy fleet is OK.
pub fn advice_leads_to_ok(world: &mut World) -> Result<(), Ended> {
    let mut problems = Vec::new();
    for round in 0..ROUNDS {
        services::half_a_minute(world)?;
        if round > 0 {
            world.play("wait 90s")?;
        }
        services::timers(world)?;
        let status = follow_status(world)?;
        if status.code == 0 {
            world.count("judged: OK at the end");
            world.note(alarms::judge(&world.hosts.lab));
            return any_host_may_die(world, &status.host);
        }
        let problem = first_problem(&status);
        let is_stuck = problems.iter().filter(|it| **it == problem).count() >= 2;
        let is_guest_down = !world.truth(truth::missing_guests).is_empty();
        if is_stuck && !is_guest_down && !world.truth(truth::is_healthy) {
            break;
        }
        problems.push(problem);
    }
    let host = world.dice.pick(&world.in_service());
    let status = world.run(host, STATUS)?;
    let problem = first_problem(&status);
    if let Some(guest) = world.truth(truth::missing_guests).first() {
        let what = format!("no advice starts {guest}: {problem}");
        world.fail(Rule::Advice, what, "expect exit 0", vec![status]);
    } else if status.code != 0 && world.truth(truth::is_healthy) {
        let what = format!("a healthy fleet is not OK: {problem}");
        world.fail(Rule::Green, what, "expect exit 0", vec![status]);
    } else if status.code != 0 {
        world.count(&format!("left at the end: {problem}"));
    }
    Ok(())
}

fn first_problem(status: &Ran) -> String {
    let mut lines = status.err.lines().chain(status.out.lines());
    let problem = lines.find(|line| line.contains(": "));
    problem.unwrap_or_default().to_string()
}
