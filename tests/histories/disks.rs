//! Disks that fail below DRBD, and are replaced.

use crate::failure::{Rule, Verdict, fail};
use crate::game::Game;
use crate::site::Domu;
use crate::{operator, service, truth};

/// Only while another disk gets every write. No program can save a domU that has lost its last one.
pub fn may_fail(game: &Game<'_>, domu: &Domu, host: &str) -> bool {
    let is_spare = |other: &&str| {
        *other != host && game.truth(|fleet| truth::has_every_write(fleet, domu, other))
    };
    domu.hosts.contains(&host)
        && game.is_on(host)
        && game.lab.is_steady()
        && domu.hosts.iter().any(is_spare)
}

/// A domU that was in order can leave a disk that has failed.
pub fn leave(game: &mut Game<'_>, domu: &Domu, to: &str) -> Verdict {
    let is_whole = game.truth(truth::is_whole);
    let place = service::place_in_service(game, domu);
    let Some(from) = place.filter(|from| is_whole && game.site.has_key(from)) else {
        return Ok(());
    };
    // A visitor can only go home.
    let to = if from == domu.home() { to } else { domu.home() };
    let name = domu.name;
    game.play(format!("fail disk {from} {name}"))?;
    game.play("wait 40s")?;
    let ran = game.run(from, &format!("xen-migrate migrate {name} {to}"))?;
    game.situations.add("judged: a domU leaves a failed disk");
    if ran.code != 0 || game.truth(|fleet| truth::writer(fleet, domu)) != Some(to) {
        let what = format!("{name} cannot leave its failed disk");
        game.note(fail(Rule::Service, what, &[&ran]));
    }
    Ok(())
}

/// Puts in new disks, and types what `status` prints for them.
pub fn replace_all(game: &mut Game<'_>) -> Verdict {
    for domu in &game.site.domus {
        for host in &domu.hosts {
            if !game.is_on(host) || !game.truth(|fleet| truth::has_failed_disk(fleet, domu, host)) {
                continue;
            }
            game.situations.add("a disk has failed, and is replaced");
            // A host without a key sees only itself.
            let typed_on = if game.site.has_key(host) {
                host
            } else {
                domu.home()
            };
            if !game.is_on(typed_on) {
                continue;
            }
            for each in &game.site.domus {
                if each.hosts.contains(host)
                    && game.truth(|fleet| truth::has_failed_disk(fleet, each, host))
                {
                    game.play(format!("replace disk {host} {}", each.name))?;
                }
            }
            let status = game.run(typed_on, "xen-migrate status --fleet")?;
            operator::follow_only(game, &status, "the disk has been replaced")?;
            operator::follow_only(game, &status, "all these disks have been replaced")?;
            // Lost connections come first, also one between its two peers, and the advice about
            // the disk after them.
            let is_connected = game.truth(|fleet| {
                let mut hosts = domu.hosts.iter();
                truth::is_connected_to_all(fleet, domu, host)
                    && !hosts.any(|on| truth::is_standalone(fleet, domu, on))
            });
            // So does any other problem of the domU. `put_in_order` follows the rest.
            let is_due = is_connected && !operator::puts_off_the_disk(&status, domu.name);
            if is_due && game.truth(|fleet| truth::has_failed_disk(fleet, domu, host)) {
                let what = format!("no advice attaches the new disk of {}", domu.name);
                return fail(Rule::Advice, what, &[&status]);
            }
        }
    }
    Ok(())
}
