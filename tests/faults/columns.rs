//! The faults, and their repair.

use crate::fleets::{ALPHA, BETA, DELTA, GAMMA};
use crate::steps;
use crate::tasks::Task;
use crate::world::World;
use sim::driver::{Driver, Ended, Host, services};

/// An index into the `sides` of a task.
type Side = usize;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    Death(Host),
    Reboot(Host),
    Blackout,
    DrbdCut,
    SshCut,
    FailedDisk(Side),
    FullVar,
    GuestEnds,
}

/// The position chooses the fleet, so a new column goes to the end.
pub const COLUMNS: [Fault; 15] = [
    Fault::Death(ALPHA),
    Fault::Death(BETA),
    Fault::Death(GAMMA),
    Fault::Reboot(ALPHA),
    Fault::Reboot(BETA),
    Fault::Reboot(GAMMA),
    Fault::Blackout,
    Fault::DrbdCut,
    Fault::SshCut,
    Fault::FailedDisk(0),
    Fault::FailedDisk(1),
    Fault::FullVar,
    Fault::GuestEnds,
    Fault::Death(DELTA),
    Fault::Reboot(DELTA),
];

impl Fault {
    pub fn name(self, task: &Task) -> String {
        let name = match self {
            Fault::Death(host) => format!("{host}-dies"),
            Fault::Reboot(host) => format!("{host}-reboots"),
            Fault::Blackout => "blackout".to_string(),
            Fault::DrbdCut => "drbd-cut".to_string(),
            Fault::SshCut => "ssh-cut".to_string(),
            Fault::FailedDisk(side) => format!("disk-fails-on-{}", task.sides[side]),
            Fault::FullVar => "var-full".to_string(),
            Fault::GuestEnds => "guest-ends".to_string(),
        };
        name.replace("dom0-", "")
    }

    /// The host that a fleet must have for it.
    pub fn victim(self) -> Option<Host> {
        match self {
            Fault::Death(host) | Fault::Reboot(host) => Some(host),
            _ => None,
        }
    }

    /// Whether guests run on while it lasts, so that only a start would show what it does.
    pub fn spares_guests(self) -> bool {
        matches!(
            self,
            Fault::DrbdCut | Fault::SshCut | Fault::FailedDisk(_) | Fault::FullVar
        )
    }

    /// What happens in its first moment, as actions of a scenario.
    pub fn actions(self, world: &World, task: &Task) -> Vec<String> {
        let sides = task.sides.map(|host| present_name(world, host));
        let [near, far] = sides;
        let subjects = task.subjects.iter();
        match self {
            Fault::Death(host) => vec![format!("power off {}", present_name(world, host))],
            Fault::Reboot(_) => Vec::new(),
            Fault::Blackout => {
                Vec::from_iter(world.living().iter().map(|it| format!("power off {it}")))
            }
            Fault::DrbdCut => vec![format!("cut drbd {near} {far}")],
            Fault::SshCut => vec![format!("cut ssh {near} {far}")],
            Fault::FailedDisk(side) => {
                Vec::from_iter(subjects.map(|disk| format!("fail disk {} {disk}", sides[side])))
            }
            Fault::FullVar => vec![format!("arm disk-full {near} /var")],
            Fault::GuestEnds => Vec::from_iter(subjects.map(|it| format!("guest {it} ends -"))),
        }
    }

    /// What follows by itself. `were_on` are the hosts that lived before.
    pub fn go_on(self, world: &mut World, were_on: &[Host]) -> Result<(), Ended> {
        self.go_down(world)?;
        self.come_back(world, were_on)
    }

    /// The first half of that. A second fault strikes after it.
    pub fn go_down(self, world: &mut World) -> Result<(), Ended> {
        match self {
            Fault::Death(_) => reset_a_minority(world),
            Fault::Reboot(host) => evacuate_and_shut_down(world, present_name(world, host)),
            Fault::Blackout => world.play("wait 30s"),
            _ => Ok(()),
        }
    }

    /// The second half: a reboot and a blackout end by themselves.
    pub fn come_back(self, world: &mut World, were_on: &[Host]) -> Result<(), Ended> {
        match self {
            Fault::Reboot(host) => boot_and_reverse(world, present_name(world, host)),
            Fault::Blackout => boot(world, were_on),
            _ => Ok(()),
        }
    }

    /// All that the program cannot repair, except for hosts that are off.
    pub fn repair(self, world: &mut World, task: &Task) -> Result<(), Ended> {
        let sides = task.sides.map(|host| present_name(world, host));
        match self {
            Fault::DrbdCut | Fault::SshCut => world.play(format!("mend {} {}", sides[0], sides[1])),
            Fault::FullVar => world.play(format!("disarm disk-full {} /var", sides[0])),
            Fault::FailedDisk(side) => replace_failed_disks(world, sides[side]),
            _ => Ok(()),
        }
    }
}

/// A task may have renamed the host.
fn present_name(world: &World, host: Host) -> Host {
    let mut hosts = world.layout.hosts(world.extra).into_iter();
    world.services.hosts[hosts.position(|it| it == host).expect("a host")]
}

pub fn boot(world: &mut World, hosts: &[Host]) -> Result<(), Ended> {
    for host in hosts {
        if !world.living().contains(host) && !world.scrapped.contains(host) {
            world.play(format!("boot {host}"))?;
            services::react(world)?;
        }
    }
    Ok(())
}

/// The first half of a reboot, as systemd does it.
fn evacuate_and_shut_down(world: &mut World, host: Host) -> Result<(), Ended> {
    if world.living().contains(&host) {
        world.run(host, "xen-migrate migrate ALL --shutdown")?;
        services::shut_down(world, host)?;
        services::half_a_minute(world)?;
    }
    Ok(())
}

/// The second half, which brings the guests back. It also switches on a host that was off before.
fn boot_and_reverse(world: &mut World, host: Host) -> Result<(), Ended> {
    boot(world, &[host])?;
    steps::let_things_settle(world)?;
    if world.living().contains(&host) {
        world.run(host, "xen-migrate reverse ALL --evacuated")?;
    }
    Ok(())
}

/// What watchdogs do to the hosts that have just lost their majority.
fn reset_a_minority(world: &mut World) -> Result<(), Ended> {
    let services = &world.services;
    if !services.has_watchdogs || services.watching.is_empty() || services::has_quorum(world) {
        return Ok(());
    }
    let minority = services::members(world);
    for host in &minority {
        world.play(format!("power off {host}"))?;
    }
    boot(world, &minority)
}

fn replace_failed_disks(world: &mut World, host: Host) -> Result<(), Ended> {
    let failed = world.truth(|fleet| {
        let resources = fleet.resources.iter();
        let failed = resources.filter(|it| it.on.get(host).is_some_and(|it| it.broken));
        Vec::from_iter(failed.map(|it| it.name.clone()))
    });
    for resource in failed {
        world.play(format!("replace disk {host} {resource}"))?;
    }
    Ok(())
}
