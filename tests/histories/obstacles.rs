//! What an operator leaves in the way of a migration: edited configs, and disks that Dom0 holds open.

use crate::failure::Verdict;
use crate::game::Game;
use crate::site::Domu;
use crate::steps::Obstacle;
use crate::truth;
use sim::{Fleet, Quirk};

pub fn put(game: &mut Game<'_>, obstacle: Obstacle, domu: &Domu, host: &str) -> Verdict {
    if !game.is_on(host) {
        return Ok(());
    }
    match obstacle {
        // A daemon that waits would start the domU from this config, and nothing could check that.
        Obstacle::FormerDisk if game.truth(|fleet| has_daemon(fleet, host)) => Ok(()),
        // No config would be left that names the added disk, which may be Primary.
        Obstacle::FormerDisk
            if game.runs_on(domu).is_none() && config_has(game, domu, host, &domu.added_disk()) =>
        {
            Ok(())
        }
        Obstacle::FormerDisk => write_config(game, domu, host, &[domu.former_disk()]),
        Obstacle::AddedDisk => write_config(game, domu, host, &domu.disks_with_added()),
        Obstacle::AddedDiskIsDown => {
            for on in &domu.hosts {
                write_config(game, domu, on, &domu.disks_with_added())?;
            }
            let down = format!("drbdadm down {}", domu.added_resource());
            game.run(host, &down)?;
            game.play("wait 5s")
        }
        Obstacle::HeldOpen(time) => game.play(format!("arm held-open {host} {} {time}", domu.name)),
    }
}

/// Whether a config names the former disk of its domU. Whoever starts it from that gets old data.
pub fn has_wrong_config(game: &Game<'_>) -> bool {
    let is_wrong = |domu: &Domu| any_config_has(game, domu, &domu.former_disk());
    game.site.domus.iter().any(is_wrong)
}

/// Whether the hosts of a domU have different configs, or one cannot start it from its own.
pub fn is_half_edited(game: &Game<'_>, domu: &Domu) -> bool {
    let disks = right_disks(game, domu);
    domu.hosts.iter().any(|host| {
        !has_disks(game, domu, host, &disks)
            || game.truth(|fleet| truth::is_added_disk_down(fleet, domu, host))
    })
}

/// Whether a config has a disk that the guest gets only at its next start.
pub fn has_unused_disk(game: &Game<'_>, domu: &Domu) -> bool {
    any_config_has(game, domu, &domu.added_disk())
        && !game.truth(|fleet| truth::uses_added_disk(fleet, domu))
}

/// Undoes what is a mistake. A disk that was added on some hosts only is none.
pub fn correct_mistakes(game: &mut Game<'_>) -> Verdict {
    for domu in &game.site.domus {
        let disks = right_disks(game, domu);
        for host in &domu.hosts {
            if config_has(game, domu, host, &domu.former_disk()) {
                write_config(game, domu, host, &disks)?;
            }
            if game.truth(|fleet| truth::is_added_disk_down(fleet, domu, host)) {
                game.run(host, &format!("drbdadm up {}", domu.added_resource()))?;
                game.play("wait 5s")?;
            }
        }
    }
    Ok(())
}

/// Afterwards all hosts of a domU have the same config, and Dom0 opens no more disks.
pub fn remove_all(game: &mut Game<'_>) -> Verdict {
    correct_mistakes(game)?;
    for domu in &game.site.domus {
        let disks = right_disks(game, domu);
        for host in &domu.hosts {
            write_config(game, domu, host, &disks)?;
        }
    }
    for quirk in game.truth(|fleet| fleet.quirks.clone()) {
        if let Quirk::HeldOpen(host, resource, millis) = quirk {
            let seconds = millis / 1000;
            game.play(format!("disarm held-open {host} {resource} {seconds}s"))?;
        }
    }
    Ok(())
}

fn has_daemon(fleet: &Fleet, host: &str) -> bool {
    let mut processes = fleet.host(host).processes.iter();
    processes.any(|process| process.alive && process.command.contains(" daemon"))
}

/// A disk that was added anywhere is meant to stay.
fn right_disks(game: &Game<'_>, domu: &Domu) -> Vec<String> {
    if any_config_has(game, domu, &domu.added_disk())
        || game.truth(|fleet| truth::uses_added_disk(fleet, domu))
    {
        domu.disks_with_added()
    } else {
        domu.disks()
    }
}

/// The paths and texts of the domU's configs on a host.
pub fn configs(game: &Game<'_>, domu: &Domu, host: &str) -> Vec<(String, String)> {
    let mut configs = Vec::new();
    for folder in ["/etc/xen", "/etc/xen/drbd-auto"] {
        let path = format!("{folder}/{}.cfg", domu.name);
        if let Some(text) = game.lab.file(host, &path) {
            configs.push((path, text));
        }
    }
    configs
}

fn config_has(game: &Game<'_>, domu: &Domu, host: &str, disk: &str) -> bool {
    let configs = configs(game, domu, host);
    configs.iter().any(|(_, text)| text.contains(disk))
}

fn any_config_has(game: &Game<'_>, domu: &Domu, disk: &str) -> bool {
    let mut hosts = domu.hosts.iter();
    hosts.any(|host| config_has(game, domu, host, disk))
}

fn has_disks(game: &Game<'_>, domu: &Domu, host: &str, disks: &[String]) -> bool {
    let configs = configs(game, domu, host);
    configs.iter().all(|(_, it)| *it == with_disks(it, disks))
}

fn write_config(game: &mut Game<'_>, domu: &Domu, host: &str, disks: &[String]) -> Verdict {
    for (path, before) in configs(game, domu, host) {
        let text = with_disks(&before, disks);
        if text != before {
            game.play(format!("file {host} {path}: {}", text.replace('\n', "\\n")))?;
        }
    }
    Ok(())
}

pub fn with_disks(config: &str, disks: &[String]) -> String {
    let (start, _) = config.split_once("disk ").expect("the last line has disks");
    format!("{start}disk    = [ '{}' ]\n", disks.join("', '"))
}
