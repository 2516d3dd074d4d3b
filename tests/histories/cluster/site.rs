//! The hosts and guests with which a history begins.

use super::fleet::{Guest, Host, State};
use crate::dice::Dice;
use crate::site::DOMUS;

const HOSTS: [Host; 5] = ["h1", "h2", "h3", "h4", "h5"];

pub struct Site {
    pub hosts: Vec<Host>,
    pub guests: Vec<Guest>,
    /// As in `--- fleet`.
    pub lines: Vec<String>,
}

pub fn any_site(dice: &mut Dice) -> Site {
    // Small fleets are quick, but only five hosts keep a quorum after two deaths.
    let mut hosts = HOSTS[..dice.pick(&[2, 2, 2, 2, 2, 2, 2, 2, 3, 3, 3, 3, 4, 5, 5])].to_vec();
    dice.shuffle(&mut hosts);
    let drbd = dice.pick(&["8.4", "9"]);

    let mut lines = Vec::new();
    for host in &hosts {
        lines.extend([format!("host {host} {drbd} xl"), format!("root-ssh {host}")]);
    }
    lines.push("introduce".to_string());
    if dice.one_in(4) {
        lines.push("side-by-side".to_string());
    }
    let count = (hosts.len() - 1).max(dice.pick(&[1, 2, 2, 3]));
    let mut guests = Vec::new();
    for (index, name) in DOMUS.into_iter().chain(["wiki"]).take(count).enumerate() {
        // A chain, so that every host belongs to the fleet.
        let host = |offset: usize| hosts[(index + offset) % hosts.len()];
        let mut guest = Guest {
            name,
            hosts: vec![host(0), host(1)],
            tiebreaker: None,
            resources: vec![format!("r{index}a")],
            local_disk: None,
            starts_at_boot: true,
            state: State::Free,
        };
        dice.shuffle(&mut guest.hosts);
        if drbd == "9" && hosts.len() > 2 {
            match dice.below(3) {
                0 => guest.hosts.push(host(2)),
                1 => guest.tiebreaker = Some(host(2)),
                _ => {}
            }
        }
        match dice.below(10) {
            0 => guest.resources.push(format!("r{index}b")),
            1 => guest.local_disk = Some(format!("/dev/vg0/local{index}")),
            2 => (guest.state, guest.starts_at_boot) = (State::Idle, false),
            _ => {}
        }
        lines.extend(guest_lines(&guest, 2 * index + 1));
        guests.push(guest);
    }
    Site {
        hosts,
        guests,
        lines,
    }
}

fn guest_lines(guest: &Guest, first_minor: usize) -> Vec<String> {
    let (name, home) = (guest.name, guest.hosts[0]);
    let (mut lines, mut disks) = (Vec::new(), Vec::new());
    for (index, resource) in guest.resources.iter().enumerate() {
        let members = guest.members().join(",");
        lines.push(format!(
            "resource {resource} {} {members}",
            first_minor + index
        ));
        lines.push(format!("handlers {resource}"));
        if let Some(host) = guest.tiebreaker {
            lines.push(format!("diskless {resource} {host}"));
            lines.push(format!("quorum {resource}"));
        }
        disks.push(format!("drbd:{resource},{},w", ["xvda", "xvdb"][index]));
    }
    if let Some(path) = &guest.local_disk {
        disks.push(format!("phy:{path},xvdc,w"));
    }
    lines.push(format!("domu {name} 64 {home} {}", disks.join(" ")));
    lines.push(format!(
        "table {home}: {name} {}",
        guest.hosts[1..].join(",")
    ));
    if guest.starts_at_boot {
        lines.push(format!("starts {home} {name}"));
    }
    lines
}
