//! What happens before, between and after the deaths.

use super::deaths::{death, shut_down};
use super::fleet::{Cluster, Guest, Host, State};
use super::{pacemaker, rules};
use crate::failure::{Rule, Verdict, fail};

/// The timer's command.
const SYNC: &str = "xen-migrate check --sync-only";

pub fn all(cluster: &mut Cluster) -> Verdict {
    set_up(cluster)?;
    death(cluster)?;
    live_on(cluster)?;
    let count = cluster.hosts.len();
    if cluster.dead.len() == 1 && (count == 5 || (count > 2 && cluster.dice.one_in(4))) {
        cluster.count("a second death");
        cluster.run_everywhere(SYNC)?;
        if count == 5 && cluster.dice.one_in(4) {
            reinstall(cluster, cluster.dead[0])?;
            return death(cluster);
        }
        death(cluster)?;
        live_on(cluster)?;
    }
    // The return takes as long as all the rest.
    if cluster.dice.one_in(2) {
        return Ok(());
    }
    all_return(cluster)?;
    if cluster.dice.one_in(3) {
        cluster.count("a death after the return");
        death(cluster)?;
    }
    Ok(())
}

fn set_up(cluster: &mut Cluster) -> Verdict {
    for guest in cluster
        .guests
        .clone()
        .iter()
        .filter(|it| !it.starts_at_boot)
    {
        cluster.play(format!(
            "hide {} /etc/xen/drbd-auto/{}.cfg",
            guest.hosts[0], guest.name
        ))?;
    }
    cluster.play("pacemaker")?;
    let host = cluster.any_survivor();
    cluster.must(host, "xen-migrate setup ALL --cluster --install")?;
    cluster.run_everywhere("hosts start")?;
    if let Some(index) = cluster.any_guest(is_in_service) {
        let Guest { name, hosts, .. } = cluster.guests[index].clone();
        match cluster.dice.below(8) {
            0 => stop(cluster, index)?,
            1 => {
                cluster.guests[index].state = State::Free;
                cluster.must(
                    hosts[0],
                    &format!("xen-migrate migrate {name} {}", hosts[1]),
                )?;
            }
            2 => shut_down(cluster, index)?,
            _ => {}
        }
    }
    cluster.run_everywhere(SYNC)
}

fn reinstall(cluster: &mut Cluster, host: Host) -> Verdict {
    cluster.count("the first victim is being reinstalled");
    cluster.reinstalled = Some(host);
    cluster.play(format!("plug {host}"))?;
    cluster.play(format!("replace {host}"))?;
    pacemaker::monitor(cluster)
}

fn is_in_service(cluster: &Cluster, guest: &Guest) -> bool {
    guest.place().is_some() && guest.local_disk.is_none() && rules::can_run(cluster, guest)
}

fn stop(cluster: &mut Cluster, index: usize) -> Verdict {
    let guest = &mut cluster.guests[index];
    let (name, host) = (guest.name, guest.place().expect("it runs"));
    guest.state = State::Stopped;
    cluster
        .must(host, &format!("xen-migrate stop {name}"))
        .map(drop)
}

fn start(cluster: &mut Cluster, index: usize, host: Host) -> Verdict {
    cluster.guests[index].state = State::Free;
    let name = cluster.guests[index].name;
    let ran = cluster.must(host, &format!("xen-migrate start {name}"))?;
    if cluster.guests[index].place().is_none() {
        return fail(Rule::Result, format!("`start` leaves {name} down"), &[&ran]);
    }
    rules::nothing_stalls(cluster, "its start")
}

/// Nothing waits for a dead host, however its fence went.
fn live_on(cluster: &mut Cluster) -> Verdict {
    let Some(index) = cluster.any_guest(|cluster, guest| {
        is_in_service(cluster, guest) && cluster.alive(&guest.members()) != guest.members()
    }) else {
        return Ok(());
    };
    let host = cluster.guests[index].place().expect("it runs");
    if cluster.dice.one_in(3) {
        cluster.count("stop and start on a survivor");
        stop(cluster, index)?;
        start(cluster, index, host)?;
    }
    // A tiebreaker keeps DRBD's quorum, but does not give it back after a boot.
    let holds_a_quorum = cluster.guests.iter().any(|guest| {
        guest.tiebreaker.is_some()
            && guest.members().contains(&host)
            && cluster.alive(&guest.hosts) != guest.hosts
    });
    if !holds_a_quorum && cluster.dice.one_in(3) {
        reboot(cluster, host)?;
    }
    Ok(())
}

fn reboot(cluster: &mut Cluster, host: Host) -> Verdict {
    cluster.count("a survivor reboots");
    cluster.run(host, "hosts stop")?;
    cluster.run(host, "systemctl stop pacemaker")?;
    for index in 0..cluster.guests.len() {
        if cluster.guests[index].place() == Some(host) {
            cluster.guests[index].state = if cluster.guests[index].starts_at_boot {
                State::Orphaned(host)
            } else {
                State::Free
            };
            cluster.must(
                host,
                &format!("xl shutdown -w {}", cluster.guests[index].name),
            )?;
        }
    }
    cluster.run(host, "drbdadm down all")?;
    cluster.dead.push(host);
    cluster.play(format!("power off {host}"))?;
    pacemaker::boot(cluster, host)?;
    pacemaker::monitor(cluster)?;
    pacemaker::monitor_until(cluster, 2, rules::is_failed_over)?;
    rules::orphans_run(cluster, "a survivor's reboot")?;
    rules::nothing_stalls(cluster, "a survivor's reboot")
}

/// The dead hosts boot, and one `rebalance` puts everything back.
fn all_return(cluster: &mut Cluster) -> Verdict {
    cluster.count("return and rebalance");
    cluster.release_guests();
    for guest in &mut cluster.guests {
        if guest.is_orphaned() && !guest.starts_at_boot {
            guest.state = State::Free;
        }
    }
    while !cluster.dead.is_empty() {
        let host = cluster.dice.pick(&cluster.dead);
        cluster.play(format!("plug {host}"))?;
        pacemaker::boot(cluster, host)?;
    }
    let replaced = std::mem::take(&mut cluster.failed_disks);
    for (host, resource) in &replaced {
        cluster.play(format!("replace disk {host} {resource}"))?;
        cluster.must(host, &format!("drbdadm create-md {resource}"))?;
        cluster.must(host, &format!("drbdadm attach {resource}"))?;
    }
    pacemaker::monitor(cluster)?;
    for (host, resource) in &replaced {
        accept_data_if_advised(cluster, host, resource)?;
    }
    pacemaker::monitor_until(cluster, 2, rules::is_failed_over)?;
    rules::orphans_run(cluster, "the return of all hosts")?;
    while let Some(index) =
        cluster.any_guest(|_, guest| matches!(guest.state, State::Free | State::Idle))
    {
        start(cluster, index, cluster.guests[index].hosts[0])?;
    }
    rebalance(cluster)?;

    pacemaker::monitor(cluster)?;
    cluster.run_everywhere(SYNC)?;
    // A local disk is rightly reported.
    if cluster.guests.iter().all(|it| it.local_disk.is_none()) {
        let host = cluster.any_survivor();
        cluster.must(host, "xen-migrate status --fleet --exit-code")?;
    }
    rules::nothing_stalls(cluster, "the return of all hosts")
}

/// DRBD 9 leaves the copy of a Consistent disk Consistent, and only a person may accept that data.
fn accept_data_if_advised(cluster: &mut Cluster, host: Host, resource: &str) -> Verdict {
    let commands = format!("drbdadm primary --force {resource}; drbdadm secondary {resource}");
    let advice = format!("If {host} has the best data that is left: {commands}");
    let status = cluster.run(host, "xen-migrate status --fleet")?;
    if status.err.contains(&advice) {
        for command in commands.split("; ") {
            cluster.must(host, command)?;
        }
    }
    Ok(())
}

fn rebalance(cluster: &mut Cluster) -> Verdict {
    let is_away = |guest: &Guest| guest.place().is_some_and(|host| host != guest.hosts[0]);
    for guest in cluster.guests.iter_mut().filter(|guest| is_away(guest)) {
        guest.state = State::Free;
    }
    let host = cluster.any_survivor();
    let ran = cluster.must(host, "xen-migrate rebalance --yes")?;
    if cluster
        .guests
        .iter()
        .any(|it| is_away(it) || it.state == State::Free)
    {
        return fail(Rule::Advice, "one rebalance is not enough", &[&ran]);
    }
    Ok(())
}
