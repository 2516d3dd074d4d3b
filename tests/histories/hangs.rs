//! Guests that cannot write, and resyncs that stand still.

use crate::failure::{Rule, Verdict, fail};
use crate::game::Game;
use crate::site::Domu;
use crate::steps::{Hang, Pick};
use crate::{reports, service, truth};
use sim::Quirk;

pub fn cause(game: &mut Game<'_>, hang: Hang, pick: Pick) -> Verdict {
    let mut running = Vec::new();
    for domu in &game.site.domus {
        if domu.setup.has_quorum || !matches!(hang, Hang::NoQuorum(_)) {
            running.extend(service::place_in_service(game, domu).map(|place| (domu, place)));
        }
    }
    let Some(&(domu, place)) = pick.of(&running) else {
        return Ok(());
    };
    match hang {
        Hang::Suspended => {
            game.run(place, &format!("drbdadm suspend-io {}", domu.name))?;
        }
        Hang::NoQuorum(words) => {
            for other in domu.members().into_iter().filter(|it| *it != place) {
                game.play(format!("{words} {place} {other}"))?;
            }
        }
        Hang::StalledResync => stall_resync(game, domu, place)?,
    }
    game.play("wait 40s")?;
    reports::judge(game)
}

fn stall_resync(game: &mut Game<'_>, domu: &Domu, place: &'static str) -> Verdict {
    let mut others = domu.hosts.iter().filter(|it| **it != place);
    let Some(other) = others.find(|host| game.is_on(host)) else {
        return Ok(());
    };
    game.play(format!("arm stalled-resync {}", domu.name))?;
    game.play(format!("cut drbd {place} {other}"))?;
    game.play("wait 40s")?;
    game.play(format!("mend {place} {other}"))?;
    game.play("wait 40s")?;
    // It takes two looks to tell it from a slow one.
    game.run(place, "xen-migrate status")?;
    game.play("wait 16m")?;
    if !game.truth(|fleet| truth::has_stalled_resync(fleet, domu, place)) {
        return Ok(());
    }
    game.situations.add("judged: a stalled resync is reported");
    let status = game.run(place, "xen-migrate status --exit-code")?;
    let words = format!("the resync of {} has made no progress", domu.name);
    if status.code == 0 || !status.err.contains(&words) {
        let what = format!("`status` misses that the resync of {} stalls", domu.name);
        game.note(fail(Rule::Truth, what, &[&status]));
    }
    Ok(())
}

/// Snapshots are finished, and resyncs go on.
pub fn end_all(game: &mut Game<'_>) -> Verdict {
    for quirk in game.truth(|fleet| fleet.quirks.clone()) {
        if let Quirk::StalledResync(resource) = quirk {
            game.play(format!("disarm stalled-resync {resource}"))?;
            game.play("wait 5s")?;
        }
    }
    for domu in &game.site.domus {
        for host in &domu.hosts {
            if game.truth(|fleet| truth::is_suspended_by_user(fleet, domu, host)) {
                game.run(host, &format!("drbdadm resume-io {}", domu.name))?;
            }
        }
    }
    Ok(())
}
