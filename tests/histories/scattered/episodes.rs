//! What happens to a scattered fleet, and what must hold afterwards.

use sim::Ran;
use sim::judge::alarms;

use super::fleet::{Guest, Scattered};
use crate::failure::{Rule, Verdict, fail};

const AUTHORIZED_KEYS: &str = "/root/.ssh/authorized_keys";

pub fn all(fleet: &mut Scattered) -> Verdict {
    let ran = fleet.run_anywhere("xen-migrate setup ALL --install")?;
    expect(ran.code == 0, Rule::Result, "setup has failed", &ran)?;
    let older = (fleet.below(3) == 0).then(|| fleet.any_survivor());
    if let Some(host) = older {
        // To the others, an older release is a host that takes no commands.
        let lines = fleet.lab.file(host, AUTHORIZED_KEYS).expect("its keys");
        let lines = lines.replace(" --fleet", "").replace('\n', "\\n");
        fleet.play(format!("write {host} {AUTHORIZED_KEYS}: {lines}"))?;
    }
    for _ in 0..3 {
        chore(fleet, older)?;
    }
    fleet.sync()?;
    death(fleet, older)?;
    if fleet.dead.len() == 1 && fleet.below(2) == 0 {
        fleet.sync()?;
        death(fleet, older)?;
    }
    all_return(fleet)
}

fn expect(holds: bool, rule: Rule, what: &str, ran: &Ran) -> Verdict {
    if holds {
        Ok(())
    } else {
        fail(rule, what, &[ran])
    }
}

/// Types the commands that the output has for the older host. Returns their results.
fn follow_advice(fleet: &mut Scattered, ran: &Ran, older: Option<&str>) -> Verdict<Vec<Ran>> {
    let mut results = Vec::new();
    let Some(host) = older else {
        return Ok(results);
    };
    for line in ran.err.lines().chain(ran.out.lines()) {
        if let Some(command) = line.trim().strip_prefix(&format!("Fix (on {host}): ")) {
            results.push(fleet.run(host, &sim::judge::advice::with_answers(command))?);
        }
    }
    Ok(results)
}

/// Moves, stops or starts a guest.
fn chore(fleet: &mut Scattered, older: Option<&str>) -> Verdict {
    let index = fleet.below(fleet.guests.len());
    let guest = fleet.guests[index].clone();
    let (name, home) = (&guest.name, guest.hosts[0]);
    let mut typed_on = fleet.any_survivor();
    let (command, wanted) = match (fleet.runs_on(&guest), fleet.below(4)) {
        // A standby starts the guest itself.
        (None, _) => {
            if guest.hosts.contains(&typed_on) {
                typed_on = home;
            }
            (format!("start {name}"), Some(home))
        }
        (Some(_), 0) => (format!("stop {name}"), None),
        (Some(host), 1) if host != home => {
            // A host through which the guest has passed would fetch it for itself.
            if guest.hosts.contains(&typed_on) && typed_on != host {
                typed_on = home;
            }
            (format!("reverse {name}"), Some(home))
        }
        (Some(host), _) => {
            let others: Vec<_> = guest
                .hosts
                .iter()
                .copied()
                .filter(|other| *other != host)
                .collect();
            let to = fleet.pick(&others).expect("a standby");
            (format!("migrate {name} {to}"), Some(to))
        }
    };
    let ran = fleet.run(typed_on, &format!("xen-migrate {command}"))?;
    if ran.code != 0 && older.is_some_and(|host| guest.hosts.contains(&host)) {
        // The refusal has changed nothing, and its advice is the released one.
        return expect(
            matches!(ran.code, 2 | 3),
            Rule::Result,
            "a refusal has another code",
            &ran,
        );
    }
    fleet.guests[index].is_off = wanted.is_none();
    expect(
        ran.code == 0 && fleet.runs_on(&guest) == wanted,
        Rule::Result,
        "a chore has failed",
        &ran,
    )
}

fn power_off(fleet: &mut Scattered, host: &'static str) -> Verdict {
    fleet.dead.push(host);
    fleet.play(format!("power off {host}"))?;
    fleet.play("pass 60s").map(drop)
}

/// The guests that should run, and do not.
fn down_guests(fleet: &Scattered) -> Vec<Guest> {
    let mut guests = fleet.guests.clone();
    guests.retain(|guest| !guest.is_off && fleet.runs_on(guest).is_none());
    guests
}

fn failover_command(fleet: &Scattered) -> String {
    let (last, earlier) = fleet.dead.split_last().expect("a dead host");
    let also: String = earlier
        .iter()
        .map(|host| format!(" --dead {host}"))
        .collect();
    format!("xen-migrate failover ALL --host {last}{also} --fleet --reason off --yes")
}

fn death(fleet: &mut Scattered, older: Option<&str>) -> Verdict {
    let victim = fleet.any_survivor();
    power_off(fleet, victim)?;
    alarms::missing_guests_are_critical(&fleet.lab)?;
    let mut startable = down_guests(fleet);
    startable.retain(|guest| !fleet.alive(&guest.hosts).is_empty());

    let status = fleet.run_anywhere("xen-migrate status --fleet --problems --exit-code")?;
    expect(
        status.code != 0,
        Rule::Green,
        "status is green without a host",
        &status,
    )?;
    let is_advised = status
        .err
        .contains(&format!("xen-migrate failover {victim}"));
    expect(
        is_advised || startable.is_empty(),
        Rule::Advice,
        "status lacks the command",
        &status,
    )?;

    if let Some(guest) = startable.first() {
        interrupt_a_failover(fleet, guest)?;
    }
    let ran = fleet.run_anywhere(&failover_command(fleet))?;
    let down = down_guests(fleet);
    expect(
        (ran.code == 0) == down.is_empty(),
        Rule::Result,
        "the exit code is wrong",
        &ran,
    )?;
    let is_named = |guest: &Guest| ran.err.contains(&guest.name) || ran.out.contains(&guest.name);
    expect(
        down.iter().all(is_named),
        Rule::Truth,
        "a guest is down without a word",
        &ran,
    )?;

    let followed = follow_advice(fleet, &ran, older)?;
    if down_guests(fleet)
        .iter()
        .any(|guest| !fleet.alive(&guest.hosts).is_empty())
    {
        let evidence: Vec<&Ran> = [&ran].into_iter().chain(&followed).collect();
        return fail(
            Rule::Advice,
            "a guest with a good disk stays down",
            &evidence,
        );
    }
    let is_revived = |guest: &Guest| guest.is_off && fleet.runs_on(guest).is_some();
    expect(
        !fleet.guests.iter().any(is_revived),
        Rule::Result,
        "a stopped guest runs",
        &ran,
    )
}

/// Sometimes a first failover is killed, loses its host, or has a second one beside it.
fn interrupt_a_failover(fleet: &mut Scattered, guest: &Guest) -> Verdict {
    let typed_on = fleet.any_survivor();
    let command = failover_command(fleet);
    let may_die = fleet.dead.len() == 1 && !guest.hosts.contains(&typed_on);
    let action = match fleet.below(6) {
        0 => format!("kill tools {typed_on}"),
        1 => format!("{}$ {command}", fleet.any_survivor()),
        2 if may_die => format!("power off {typed_on}"),
        _ => return Ok(()),
    };
    let standby = fleet.alive(&guest.hosts)[0];
    fleet.play(format!(
        "before {standby} xl create /run/xen-drbd-auto/{}.cfg: {action}",
        guest.name
    ))?;
    fleet.run(typed_on, &command)?;
    if fleet.lab.planned() > 0 {
        fleet.lab.clear_plan();
    } else if action.starts_with("power off") {
        fleet.dead.push(typed_on);
    }
    fleet.play("pass 60s").map(drop)
}

fn all_return(fleet: &mut Scattered) -> Verdict {
    while let Some(host) = fleet.pick(&fleet.dead.clone()) {
        fleet.dead.retain(|other| *other != host);
        fleet.play(format!("boot {host}"))?;
        let boot = fleet.run(host, "xen-drbd-auto start")?;
        fleet.play("pass 70s")?;
        // The daemon ends that by itself, and starts the domU in its next round.
        if boot.out.contains("waiting: interrupted migration") {
            fleet.play("pass 6m")?;
        }
    }
    let ran = fleet.run_anywhere("xen-migrate rebalance --yes")?;
    let is_in_place =
        |guest: &Guest| fleet.runs_on(guest) == (!guest.is_off).then_some(guest.hosts[0]);
    let is_done = ran.code == 0 && fleet.guests.iter().all(is_in_place);
    expect(is_done, Rule::Advice, "one rebalance is not enough", &ran)?;

    fleet.sync()?;
    let status = fleet.run_anywhere("xen-migrate status --fleet --exit-code")?;
    expect(
        status.code == 0,
        Rule::Truth,
        "something is left at the end",
        &status,
    )
}
