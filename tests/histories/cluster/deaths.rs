//! A host dies, and its fence is prompt, late, or fails.

use super::fleet::{Cluster, Defect, Guest, Host, State};
use super::{pacemaker, rules};
use crate::failure::{Rule, Verdict, fail};

/// In rounds of monitors. The first retry is due after 30 seconds, which a monitor may just miss.
const ONE_RETRY: usize = 2;

/// Later retries come every five minutes.
const SLOWEST_RETRY: usize = 11;

const DEFECTS: [(&str, &str); 3] = [
    ("xl list", "cannot connect to xenstore"),
    ("xl create", "domain build has broken down"),
    ("ssh", "ssh: connect to host port 22: No route to host"),
];

pub fn death(cluster: &mut Cluster) -> Verdict {
    let victim = match cluster.any_guest(|_, guest| guest.place().is_some()) {
        Some(index) if cluster.dice.one_in(2) => cluster.guests[index].place().expect("it runs"),
        _ => cluster.any_survivor(),
    };
    if cluster.dead.is_empty() && cluster.dice.one_in(6) {
        fail_a_disk(cluster, victim)?;
    }
    if cluster
        .guests
        .iter()
        .any(|it| it.tiebreaker == Some(victim))
    {
        cluster.count("a tiebreaker dies");
    }
    cluster.journal_mark = cluster.lab.with(|fleet| fleet.journal.len());
    cluster.dead.push(victim);
    if !cluster.has_quorum() {
        cluster.count("a death takes the quorum");
        return failing_fence(cluster, victim);
    }
    match cluster.dice.below(4) {
        0 => late_fence(cluster, victim),
        1 if cluster.reinstalled.is_none() => failing_fence(cluster, victim),
        _ => prompt_fence(cluster, victim),
    }
}

fn fail_a_disk(cluster: &mut Cluster, victim: Host) -> Verdict {
    let Some(index) = cluster.any_guest(|_, guest| guest.hosts.contains(&victim)) else {
        return Ok(());
    };
    cluster.count("a disk fails before its host");
    let resource = cluster.guests[index].resources[0].clone();
    cluster.play(format!("fail disk {victim} {resource}"))?;
    cluster.failed_disks.push((victim, resource));
    pacemaker::monitor(cluster)
}

/// The fence completes while DRBD's handlers wait, or even before DRBD has noticed the loss.
fn prompt_fence(cluster: &mut Cluster, victim: Host) -> Verdict {
    let fencer = cluster.any_survivor();
    cluster.play(format!("node {victim} lost"))?;
    if cluster.dice.one_in(3) {
        cluster.count("a running host is fenced");
        cluster.play(format!("fence {victim} from {fencer}"))?;
    } else {
        cluster.count("a prompt fence");
        cluster.play(format!("power off {victim}"))?;
        cluster.play(format!("in 22s: fence {victim} from {fencer}"))?;
        cluster.play("wait 30s")?;
    }
    rules::has_succeeded(&last_fence(cluster))?;
    if cluster.hosts.len() == 5 && cluster.dead.len() == 1 && cluster.dice.one_in(4) {
        return death_during_the_failover(cluster);
    }
    unattended_failover(cluster, "a prompt fence")
}

/// A second host dies before it has acted, or between a promotion and the start.
fn death_during_the_failover(cluster: &mut Cluster) -> Verdict {
    cluster.count("a second death during the first failover");
    cluster.play("wait 30s")?;
    let victim = cluster.any_survivor();
    cluster.dead.push(victim);
    if cluster.dice.one_in(2) {
        cluster.play(format!("before {victim} xl create: power off {victim}"))?;
        cluster.run(victim, "hosts monitor")?;
        cluster.lab.clear_plan();
    }
    prompt_fence(cluster, victim)
}

fn last_fence(cluster: &Cluster) -> sim::Ran {
    cluster.lab.ran().pop().expect("the fence agent has run")
}

/// The host loses its power together with its BMC, and DRBD's handlers give up.
fn unplug(cluster: &mut Cluster, victim: Host) -> Verdict {
    cluster.unconfirmed = Some(victim);
    cluster.play(format!("unplug {victim}"))?;
    cluster.play(format!("node {victim} lost"))?;
    if cluster.has_quorum() {
        let fencer = cluster.any_survivor();
        cluster.play(format!("fence {victim} from {fencer}"))?;
        let fence = last_fence(cluster);
        if fence.code == 0 {
            return fail(Rule::Safety, "a silent switch completes a fence", &[&fence]);
        }
    } else {
        cluster.run_everywhere("hosts stop")?;
    }
    // The simulator runs a handler to its end, so this takes five minutes if a guest stalls.
    pacemaker::monitor(cluster)?;
    cluster.unconfirmed = None;
    Ok(())
}

fn late_fence(cluster: &mut Cluster, victim: Host) -> Verdict {
    cluster.count("a late fence");
    unplug(cluster, victim)?;
    let host = cluster.any_survivor();
    if cluster.dice.one_in(2) {
        cluster.must(host, &format!("stonith_admin --confirm {victim}"))?;
    } else {
        cluster.play(format!("plug {victim}"))?;
        cluster.play(format!("fence {victim} from {host}"))?;
        rules::has_succeeded(&last_fence(cluster))?;
    }
    unattended_failover(cluster, "a late fence")?;
    rules::stalled_went_first(cluster)
}

fn unattended_failover(cluster: &mut Cluster, after: &str) -> Verdict {
    if cluster.dice.one_in(4) {
        let (program, message) = cluster.dice.pick(&DEFECTS);
        let host = cluster.any_survivor();
        let defect = Defect {
            host,
            program,
            message,
        };
        cluster.count(&format!("`{program}` fails on a survivor"));
        cluster.play(format!("arm {}", defect.fault()))?;
        cluster.defect = Some(defect);
    }
    pacemaker::notify(cluster)?;
    // DRBD may notice the loss only now.
    cluster.play("wait 25s")?;
    rules::nothing_stalls(cluster, after)?;
    pacemaker::monitor_until(cluster, ONE_RETRY, |it| {
        !it.guests.iter().any(Guest::is_orphaned)
    })?;
    rules::orphans_run(cluster, after)?;
    rules::log_says_why(cluster)?;
    rules::status_says_why(cluster)?;
    end_a_failed_over_guest(cluster)?;

    if let Some(defect) = cluster.defect.take() {
        cluster.play(format!("disarm {}", defect.fault()))?;
        pacemaker::monitor(cluster)?;
        pacemaker::monitor_until(cluster, SLOWEST_RETRY, rules::is_failed_over)?;
        rules::orphans_run(cluster, "the repair of a survivor")?;
    }
    Ok(())
}

/// A person types the failover.
fn failing_fence(cluster: &mut Cluster, victim: Host) -> Verdict {
    cluster.count("a typed failover");
    unplug(cluster, victim)?;
    let mut command = format!("xen-migrate failover ALL --host {victim} --fleet --yes");
    if cluster.dead.len() == 1 && cluster.dice.one_in(3) {
        cluster.count("--power-off");
        cluster.play(format!("plug {victim}"))?;
        command += " --power-off";
    }
    // A switch that is off already is no proof.
    command += " --reason burnt";
    if let [earlier, _] = cluster.dead[..] {
        command += &format!(" --dead {earlier}");
        // That asks for the guests of the earlier one, too.
        cluster.release_guests();
    }
    if let Some(index) = cluster.any_guest(|cluster, guest| {
        guest.state == State::Orphaned(victim) && rules::can_run(cluster, guest)
    }) && cluster.dice.one_in(3)
    {
        cluster.count("--except");
        cluster.guests[index].state = State::Excepted;
        command += &format!(" --except {}", cluster.guests[index].name);
    }

    let host = cluster.any_survivor();
    let ran = cluster.run(host, &command)?;
    if !rules::is_failed_over(cluster) {
        return fail(
            Rule::Service,
            "a typed failover leaves a guest down",
            &[&ran],
        );
    }
    let states: Vec<State> = cluster.guests.iter().map(|guest| guest.state).collect();
    if states.contains(&State::Orphaned(victim)) && ran.code == 0 {
        return fail(
            Rule::Result,
            "a failover succeeds with a guest down",
            &[&ran],
        );
    }
    // A failover that starts nothing also exits with 6 for a guest that was down before.
    if states
        .iter()
        .all(|it| matches!(it, State::Running(..) | State::Stopped | State::Excepted))
    {
        rules::succeeds_unless_frozen(cluster, &ran)?;
    }
    rules::says_why(
        cluster,
        "failover",
        &format!("{}{}", ran.err, ran.out),
        &[&ran],
    )?;
    let view = cluster.run(host, "crm_mon")?;
    if cluster.has_quorum() && view.out.contains("unclean=\"true\"") {
        return fail(Rule::Result, "a failover has not told the cluster", &[&ran]);
    }
    pacemaker::notify(cluster)?;
    rules::nothing_stalls(cluster, "a typed failover")?;
    rules::stalled_went_first(cluster)?;
    pacemaker::monitor(cluster)?;
    rules::status_says_why(cluster)?;
    end_a_failed_over_guest(cluster)
}

/// Sometimes a guest ends after its failover. No retry may start it again.
fn end_a_failed_over_guest(cluster: &mut Cluster) -> Verdict {
    let is_taken_over = |cluster: &Cluster, guest: &Guest| {
        guest.place().is_some() && cluster.dead.contains(&guest.hosts[0])
    };
    if let Some(index) = cluster.any_guest(is_taken_over)
        && cluster.dice.one_in(3)
    {
        cluster.count("a guest is shut down after its failover");
        shut_down(cluster, index)?;
        for _ in 0..ONE_RETRY {
            pacemaker::monitor(cluster)?;
        }
    }
    Ok(())
}

pub fn shut_down(cluster: &mut Cluster, index: usize) -> Verdict {
    let guest = &mut cluster.guests[index];
    let (name, host) = (guest.name, guest.place().expect("it runs"));
    guest.state = State::ShutDown(host);
    cluster.must(host, &format!("xl shutdown -w {name}"))?;
    Ok(())
}
