//! What the admin does, and what happens to the hosts.

use super::admin::{Admin, Guest, GuestState, HOSTS, RESOURCES, other};
use crate::failure::{Rule, Verdict, fail};
use sim::Ran;
use sim::judge::alarms;

pub fn any(admin: &mut Admin) -> Verdict {
    match admin.below(13) {
        0..=2 => add(admin),
        3 | 4 => edit(admin),
        5 => rename(admin),
        6 => remove(admin),
        7 => stop_or_start(admin),
        8 => shut_down(admin),
        9 => move_or_return(admin),
        10 => change_home(admin),
        11 => power_failure(admin),
        _ => death(admin),
    }
}

pub fn add(admin: &mut Admin) -> Verdict {
    let Some(disk) = admin.free_disk() else {
        return Ok(());
    };
    let home = HOSTS[admin.below(2) as usize];
    let guest = Guest {
        name: admin.new_name(),
        home,
        disk,
        memory: 256,
        rank: (admin.below(4) > 0).then(|| 10 + admin.below(80)),
        state: GuestState::Running(home),
    };
    admin.guests.push(guest.clone());
    admin.write_config(&guest)?;
    admin.write_table(home)?;
    start_somehow(admin, &guest)
}

fn start_somehow(admin: &mut Admin, guest: &Guest) -> Verdict {
    let command = match admin.below(3) {
        0 => format!("xen-migrate start {}", guest.name),
        1 => format!("xen-drbd-auto start {}", guest.name),
        _ => format!("xl create {}", guest.path()),
    };
    let ran = admin.run(guest.home, &command)?;
    admin.judge(&ran)?;
    admin.minute()
}

/// The timer may run at any point of a chore.
fn maybe_a_minute(admin: &mut Admin) -> Verdict {
    if admin.below(3) == 0 {
        admin.minute()
    } else {
        Ok(())
    }
}

/// Shuts down a guest that runs at its home, and returns its index.
fn one_shut_down(admin: &mut Admin) -> Verdict<Option<usize>> {
    let Some(index) = admin.guest(Guest::is_running_at_home) else {
        return Ok(None);
    };
    let Guest { name, home, .. } = admin.guests[index].clone();
    admin.run(home, &format!("xl shutdown -w {name}"))?;
    maybe_a_minute(admin)?;
    Ok(Some(index))
}

fn edit(admin: &mut Admin) -> Verdict {
    let Some(index) = one_shut_down(admin)? else {
        return Ok(());
    };
    if admin.below(2) == 0
        && let Some(disk) = admin.free_disk()
    {
        admin.guests[index].disk = disk;
    }
    admin.guests[index].memory += 16;
    let guest = admin.guests[index].clone();
    admin.play(format!(
        "file {} {}: name = \"{}",
        guest.home,
        guest.path(),
        guest.name
    ))?;
    maybe_a_minute(admin)?;
    admin.write_config(&guest)?;
    maybe_a_minute(admin)?;
    start_somehow(admin, &guest)
}

fn rename(admin: &mut Admin) -> Verdict {
    let Some(index) = one_shut_down(admin)? else {
        return Ok(());
    };
    let old = admin.guests[index].clone();
    admin.play(format!("hide {} {}", old.home, old.path()))?;
    admin.guests[index].name = admin.new_name();
    let guest = admin.guests[index].clone();
    admin.write_config(&guest)?;
    maybe_a_minute(admin)?;
    admin.write_table(guest.home)?;
    start_somehow(admin, &guest)
}

fn remove(admin: &mut Admin) -> Verdict {
    let Some(index) = one_shut_down(admin)? else {
        return Ok(());
    };
    let guest = admin.guests.remove(index);
    admin.play(format!("hide {} {}", guest.home, guest.path()))?;
    maybe_a_minute(admin)?;
    admin.write_table(guest.home)?;
    admin.minute()
}

fn shut_down(admin: &mut Admin) -> Verdict {
    if let Some(index) = one_shut_down(admin)? {
        admin.guests[index].state = GuestState::Down;
    }
    admin.minute()
}

fn stop_or_start(admin: &mut Admin) -> Verdict {
    let Some(index) = admin.guest(|_| true) else {
        return Ok(());
    };
    let Guest {
        name, home, state, ..
    } = admin.guests[index].clone();
    let (verb, state) = match state {
        GuestState::Running(_) => ("stop", GuestState::Stopped),
        GuestState::Stopped | GuestState::Down => ("start", GuestState::Running(home)),
    };
    admin.guests[index].state = state;
    let ran = admin.run(home, &format!("xen-migrate {verb} {name}"))?;
    admin.judge(&ran)?;
    admin.minute()
}

fn move_or_return(admin: &mut Admin) -> Verdict {
    let Some(index) = admin.guest(|it| matches!(it.state, GuestState::Running(_))) else {
        return Ok(());
    };
    let guest = admin.guests[index].clone();
    let (verb, to) = if guest.is_running_at_home() {
        ("migrate", other(guest.home))
    } else {
        ("reverse", guest.home)
    };
    admin.guests[index].state = GuestState::Running(to);
    let ran = admin.run(guest.home, &format!("xen-migrate {verb} {}", guest.name))?;
    admin.judge(&ran)?;
    admin.minute()
}

fn change_home(admin: &mut Admin) -> Verdict {
    let Some(index) = admin.guest(Guest::is_running_at_home) else {
        return Ok(());
    };
    let old = admin.guests[index].clone();
    let home = other(old.home);
    admin.guests[index].home = home;
    admin.write_table(old.home)?;
    maybe_a_minute(admin)?;
    admin.write_table(home)?;
    maybe_a_minute(admin)?;
    rebalance(admin)?;
    admin.run(home, "xen-migrate init --write")?;
    admin.play(format!("hide {} {}", old.home, old.path()))?;
    admin.minute()
}

fn rebalance(admin: &mut Admin) -> Verdict {
    for guest in &mut admin.guests {
        if let GuestState::Running(host) = &mut guest.state {
            *host = guest.home;
        }
    }
    let host = HOSTS[admin.below(2) as usize];
    let ran = admin.run(host, "xen-migrate rebalance --yes")?;
    admin.judge(&ran)?;
    admin.minute()
}

/// Starting at boot follows each guest to the host that it visits.
fn power_failure(admin: &mut Admin) -> Verdict {
    // Only `start` ends the visit of a guest that stays down.
    if admin
        .guests
        .iter()
        .any(|it| it.rank.is_none() && it.state == GuestState::Running(other(it.home)))
    {
        return Ok(());
    }
    for guest in &mut admin.guests {
        guest.state = match (guest.state, guest.rank) {
            (GuestState::Running(_), None) => GuestState::Down,
            (GuestState::Down, Some(_)) => GuestState::Running(guest.home),
            (state, _) => state,
        };
    }
    for action in ["power off", "boot"] {
        for host in HOSTS {
            admin.play(format!("{action} {host}"))?;
        }
    }
    admin.play("wait 5m")?;
    admin.run(HOSTS[0], "xen-drbd-auto start")?;
    let ran = admin.run(HOSTS[1], "xen-drbd-auto start")?;
    admin.play("wait 10m")?;
    admin.judge(&ran)?;
    admin.minute()
}

pub fn death(admin: &mut Admin) -> Verdict {
    let dead = HOSTS[admin.below(2) as usize];
    let survivor = other(dead);
    // The home of a guest that is down reports that with exit 6.
    let is_in_the_way = |it: &Guest| it.home == survivor && it.state == GuestState::Down;
    while let Some(index) = admin.guest(is_in_the_way) {
        admin.guests[index].state = GuestState::Stopped;
        admin.run(
            survivor,
            &format!("xen-migrate stop {}", admin.guests[index].name),
        )?;
    }
    let mut at_boot = Vec::new();
    for guest in &mut admin.guests {
        let would_boot = guest.state == GuestState::Down && guest.rank.is_some();
        if guest.state == GuestState::Running(dead) || would_boot {
            guest.state = GuestState::Running(survivor);
            if guest.home == dead && guest.rank.is_some() {
                at_boot.push((guest.path(), guest.name.clone()));
            }
        }
    }
    admin.play(format!("power off {dead}"))?;
    admin.play("pass 60s")?;
    alarms::missing_guests_are_critical(&admin.lab)?;
    let failover = format!("xen-migrate failover ALL --host {dead} --reason burnt --yes");
    let ran = admin.run(survivor, &failover)?;
    admin.judge(&ran)?;
    judge_order(at_boot, &ran)?;
    if admin.below(3) == 0 {
        replace(admin, dead)?;
    } else {
        admin.play(format!("boot {dead}"))?;
        admin.play("wait 5m")?;
    }
    let ran = admin.run(dead, "xen-drbd-auto start")?;
    admin.play("wait 10m")?;
    admin.judge(&ran)?;
    admin.minute()?;
    rebalance(admin)
}

/// `at_boot`: the path and name of each guest that the dead host started at its boot.
fn judge_order(mut at_boot: Vec<(String, String)>, failover: &Ran) -> Verdict {
    at_boot.sort();
    let position = |name: &str| failover.out.find(&format!("{name} is now running"));
    let positions: Vec<_> = at_boot.iter().map(|(_, name)| position(name)).collect();
    if !positions.is_sorted() || failover.err.contains("guess") {
        return fail(
            Rule::Result,
            "a failover has not followed the list",
            &[failover],
        );
    }
    Ok(())
}

/// A blank machine takes the place of the dead host, and gets its files from the survivor.
fn replace(admin: &mut Admin, host: &'static str) -> Verdict {
    admin.play(format!("replace {host}"))?;
    admin.play(format!("file {host} /root/domu/vmlinuz: x"))?;
    admin.play("pass 30s")?;
    for name in RESOURCES {
        admin.run(host, &format!("drbdadm create-md {name}"))?;
        admin.run(host, &format!("drbdadm up {name}"))?;
    }
    admin.run(other(host), &format!("xen-migrate setup {host} --install"))?;
    admin.play("wait 15m")?;
    admin.run(host, "xen-migrate init --write").map(drop)
}
