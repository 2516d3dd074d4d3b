//! What happens to the pair.

use super::pair::{DOMUS, HOSTS, Pair, RESOURCE, home_of, other};
use crate::failure::{Rule, Verdict, fail};
use sim::Ran;

type Episode = fn(&mut Pair) -> Verdict;

const STAGES: [&str; 9] = [
    "Incoming",
    "Memory50",
    "Suspended",
    "Received",
    "Ready",
    "Renamed",
    "Go",
    "Unpaused",
    "Reported",
];

pub fn any(pair: &mut Pair) -> Verdict {
    let episode = pair.pick::<Episode>(&[
        migrate, migrate, migrate, migrate, start, start, start, stop, end_guest, fault, fail_over,
        repair, repair, look,
    ]);
    episode(pair)
}

fn living_host(pair: &mut Pair) -> Option<&'static str> {
    let host = pair.pick(&HOSTS);
    [host, other(host)].into_iter().find(|it| pair.is_on(it))
}

/// A fault, or a second command.
fn accident(pair: &mut Pair, domu: &str) -> String {
    let ([a, b], host) = (HOSTS, pair.pick(&HOSTS));
    match pair.pick(&[0, 1, 2, 2, 3, 4, 5, 5, 6, 7]) {
        0 => format!("power off {host}"),
        1 => format!("kill tools {host}"),
        2 => format!("cut ssh {a} {b} 90s"),
        3 => format!("cut drbd {a} {b} 90s"),
        4 => format!("guest {domu} reboots"),
        5 => format!("{host}$ xen-migrate start {domu}"),
        6 => format!("{host}$ xen-drbd-auto start"),
        _ => format!("{host}$ xen-migrate recover {domu}"),
    }
}

/// Runs a command, in half of the cases with an accident at this moment. Also returns whether nothing
/// was in its way.
fn run(pair: &mut Pair, host: &str, command: &str, domu: &str, at: &str) -> Verdict<(Ran, bool)> {
    let (was_whole, is_disturbed) = (pair.is_whole(), pair.pick(&[true, false]));
    let (accident, length) = (accident(pair, domu), pair.script.len());
    if is_disturbed && HOSTS.iter().all(|host| pair.is_on(host)) {
        pair.play(format!("{at}: {accident}"))?;
    }
    let ran = pair.run(host, command)?;
    if pair.lab.planned() > 0 {
        pair.lab.clear_plan();
        pair.script.remove(length);
    }
    pair.play("pass 20s")?;
    Ok((ran, was_whole && !is_disturbed))
}

fn migrate(pair: &mut Pair) -> Verdict {
    let domu = pair.pick(&DOMUS);
    let (Some(source), home) = (pair.runs_on(domu), home_of(domu)) else {
        return Ok(());
    };
    if !pair.is_on(home) {
        return Ok(());
    }
    let verb = if source == home { "migrate" } else { "reverse" };
    let (option, at) = if pair.pick(&[true, false, false]) {
        let call = pair.pick(&["xl shutdown", "xl create", "xl list", "ssh"]);
        let (side, host) = (pair.pick(&["before", "after"]), pair.pick(&HOSTS));
        (" --cold", format!("{side} {host} {call}"))
    } else {
        ("", format!("at stage {domu} {}", pair.pick(&STAGES)))
    };
    let command = format!("xen-migrate {verb} {domu}{option}");
    let (ran, was_calm) = run(pair, home, &command, domu, &at)?;
    if was_calm && (ran.code != 0 || pair.runs_on(domu) != Some(other(source))) {
        return fail(Rule::Result, "an undisturbed move has failed", &[&ran]);
    }
    Ok(())
}

fn start(pair: &mut Pair) -> Verdict {
    let (domu, Some(host)) = (pair.pick(&DOMUS), living_host(pair)) else {
        return Ok(());
    };
    let by_name = format!("xen-migrate start {domu}");
    let command = pair.pick(&[by_name.as_str(), "xen-drbd-auto start"]);
    let call = pair.pick(&["xl create", "ssh", "#2 ssh", "#3 ssh"]);
    let at = format!("{} {host} {call}", pair.pick(&["before", "after"]));
    let (ran, was_calm) = run(pair, host, command, domu, &at)?;
    if was_calm && command == by_name && host == home_of(domu) && pair.runs_on(domu).is_none() {
        return fail(Rule::Result, "an undisturbed start has failed", &[&ran]);
    }
    Ok(())
}

fn stop(pair: &mut Pair) -> Verdict {
    let (domu, Some(host)) = (pair.pick(&DOMUS), living_host(pair)) else {
        return Ok(());
    };
    let ran = pair.run(host, &format!("xen-migrate stop {domu}"))?;
    if ran.code == 0 && pair.runs_on(domu).is_some() {
        return fail(Rule::Result, "a stopped domU runs", &[&ran]);
    }
    Ok(())
}

fn end_guest(pair: &mut Pair) -> Verdict {
    let domu = pair.pick(&DOMUS);
    if pair.runs_on(domu).is_some() {
        let how = pair.pick(&["ends -", "reboots"]);
        pair.play(format!("guest {domu} {how}"))?;
        pair.play("pass 20s")?;
    }
    Ok(())
}

fn fault(pair: &mut Pair) -> Verdict {
    let ([a, b], host) = (HOSTS, pair.pick(&HOSTS));
    let line = match pair.pick(&[0, 0, 0, 1, 1, 2]) {
        0 => format!("power off {host}"),
        1 => format!("cut ssh {a} {b}"),
        _ => format!("cut {a} {b}"),
    };
    pair.play(line)?;
    pair.play("pass 30s")
}

/// The operator is truthful, and goes on only where no write is lost.
fn fail_over(pair: &mut Pair) -> Verdict {
    let Some(host) = living_host(pair) else {
        return Ok(());
    };
    let dead = other(host);
    if !pair.has_every_write(host) || pair.is_split() {
        return Ok(());
    }
    pair.play(format!("power off {dead}"))?;
    pair.play("pass 30s")?;
    let command = format!("xen-migrate failover ALL --host {dead} --reason dead --yes");
    let ran = pair.run(host, &command)?;
    for domu in DOMUS {
        let is_named = ran.out.contains(domu) || ran.err.contains(domu);
        if pair.runs_on(domu).is_none() && !is_named {
            return fail(Rule::Truth, format!("{domu} is passed over"), &[&ran]);
        }
    }
    Ok(())
}

/// The hosts boot as the manual has it: they promote and activate, and the daemon starts.
pub fn repair(pair: &mut Pair) -> Verdict {
    let [a, b] = HOSTS;
    pair.play(format!("mend {a} {b}"))?;
    let mut booting = HOSTS.to_vec();
    booting.retain(|host| !pair.is_on(host));
    for host in &booting {
        pair.play(format!("boot {host}"))?;
    }
    pair.play("pass 30s")?;
    for host in &booting {
        pair.run(host, "xen-drbd-auto start")?;
    }
    if pair.is_connected() {
        for host in HOSTS {
            pair.run(host, &format!("drbdadm primary {RESOURCE}"))?;
            pair.run(host, pair.activate)?;
        }
    }
    pair.play("wait 7m")
}

/// What is down is reported on its home, unless it was stopped on purpose.
fn look(pair: &mut Pair) -> Verdict {
    let domu = pair.pick(&DOMUS);
    let home = home_of(domu);
    if !pair.is_on(home) {
        return Ok(());
    }
    let status = pair.run(
        home,
        &format!("xen-migrate status {domu} --fleet --exit-code"),
    )?;
    let is_excused = status.out.contains(" off ") || status.out.contains(" migrating ");
    match pair.runs_on(domu) {
        None if status.code == 0 && !is_excused => fail(
            Rule::Truth,
            format!("{domu} is down unreported"),
            &[&status],
        ),
        Some(host) if pair.is_whole() && !status.out.contains(&format!("running  {host}")) => fail(
            Rule::Truth,
            format!("{domu} is not shown running"),
            &[&status],
        ),
        _ => Ok(()),
    }
}

/// A copy that `recover` leaves to a person is given up.
pub fn free_if_frozen(pair: &mut Pair, domu: &str) -> Verdict {
    if pair.runs_on(domu).is_some() {
        return Ok(());
    }
    for host in HOSTS {
        for (name, _) in pair.lab.domains(host) {
            if name.starts_with(domu) {
                pair.run(host, &format!("xl destroy {name}"))?;
                pair.run(host, &format!("xen-migrate recover {domu}"))?;
            }
        }
    }
    Ok(())
}
