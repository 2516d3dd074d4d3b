//! After the operator's word that a host is dead, the survivors work as usual.

use crate::failure::{Rule, Verdict, fail};
use crate::game::Game;
use crate::site::{Domu, Keys};
use crate::steps::{Pick, Service};
use crate::{obstacles, play, reports, truth};
use sim::Ran;

/// The host of a domU that is in order but for hosts that are off, and has nothing in its way.
pub fn place_in_service(game: &Game<'_>, domu: &Domu) -> Option<&'static str> {
    let is_calm = game.lab.is_steady()
        && game.truth(|fleet| fleet.links.is_empty() && !truth::holds_disks_open(fleet))
        && !obstacles::is_half_edited(game, domu)
        && !game.stops.was_asked(domu);
    let place = game.truth(|fleet| truth::in_order_among_the_living(fleet, domu));
    place.filter(|_| is_calm)
}

/// The same for a domU that has lost a host, and needs no further word.
fn promised_place(game: &Game<'_>, domu: &Domu) -> Option<&'static str> {
    let mut off = domu.members();
    off.retain(|host| !game.is_on(host));
    let is_covered = |host: &&str| {
        domu.tiebreaker == Some(host) || game.truth(|fleet| game.words.promises(fleet, domu, host))
    };
    // The word is for the disks that the guest had then.
    let has_new_disk = obstacles::has_unused_disk(game, domu);
    let is_promised =
        starts_on_the_word(game, domu) && !off.is_empty() && off.iter().all(is_covered);
    place_in_service(game, domu).filter(|_| is_promised && !has_new_disk)
}

/// With three replicas each start asks the other survivor, which takes a key.
pub fn starts_on_the_word(game: &Game<'_>, domu: &Domu) -> bool {
    game.site.keeps_the_word() && (game.site.keys == Keys::BothWays || domu.hosts.len() == 2)
}

/// A visitor needs its config in `/etc/xen/drbd-auto`, unless it was taken over from its home.
pub fn starts_at_boot(game: &Game<'_>, domu: &Domu, place: &str) -> bool {
    place == domu.home() || domu.setup.starts_anywhere || !game.is_on(domu.home())
}

/// A host that has filled a peer's disk starts nothing without that peer, until its timer has seen
/// the disk in use. That takes a minute on real hosts, and the simulator has no timers.
pub fn run_timers_after_a_fill(game: &mut Game<'_>) -> Verdict {
    for host in game.hosts_on() {
        let record = game.truth(|fleet| fleet.host(host).record());
        let filled = record["filled_peers"].as_array();
        if filled.is_some_and(|peers| !peers.is_empty()) {
            game.run(host, "xen-migrate check --sync-only")?;
        }
    }
    Ok(())
}

pub fn judge(game: &mut Game<'_>, service: Service, pick: Pick) -> Verdict {
    let mut promised = Vec::new();
    for domu in &game.site.domus {
        promised.extend(promised_place(game, domu).map(|place| (domu, place)));
    }
    let Some(&(domu, place)) = pick.of(&promised) else {
        return Ok(());
    };
    obstacles::correct_mistakes(game)?;
    let (name, tool) = (domu.name, game.site.toolstack);
    let mut others = domu.hosts.clone();
    others.retain(|host| *host != place && game.is_on(host));
    // Without a key, a host cannot see that the target has lost the third one, too.
    let can_send = game.site.has_key(place) && !game.words.is_stray(domu);
    if matches!(service, Service::Migrate | Service::MigrateCold) && !can_send {
        return Ok(());
    }
    run_timers_after_a_fill(game)?;
    if let (Service::StartAfterOthersBoot, Some(other)) = (service, others.first()) {
        play::power_cycle(game, &[other])?;
        game.play("wait 7m")?;
    }
    let commands = match (service, others.first()) {
        (Service::Boot, _) => return judge_boot(game, service, &promised, &[place]),
        (Service::PowerFailure, _) => {
            return judge_boot(game, service, &promised, &game.hosts_on());
        }
        (Service::Start | Service::StartAfterOthersBoot, _) => vec![
            format!("xen-migrate stop {name}"),
            format!("xen-migrate start {name}"),
        ],
        // `block-drbd` cannot ask the other survivor.
        (Service::Create, None) if play::may_create(game, domu, place) => vec![
            format!("{tool} shutdown -w {name}"),
            format!("{tool} create /etc/xen/{name}.cfg"),
        ],
        (Service::Migrate, Some(to)) => vec![format!("xen-migrate migrate {name} {to}")],
        (Service::MigrateCold, Some(to)) => vec![format!("xen-migrate migrate {name} {to} --cold")],
        (Service::Create | Service::Migrate | Service::MigrateCold, _) => return Ok(()),
    };
    let mut results = Vec::new();
    for command in commands {
        results.push(game.run(place, &command)?);
        game.play("wait 5s")?;
    }
    judge_outcome(game, service, domu, &results);
    Ok(())
}

fn judge_boot(
    game: &mut Game<'_>,
    service: Service,
    promised: &[(&Domu, &'static str)],
    hosts: &[&'static str],
) -> Verdict {
    let mut expected = promised.to_vec();
    expected.retain(|(domu, place)| !hosts.contains(place) || starts_at_boot(game, domu, place));
    // A tiebreaker keeps a quorum, but does not give back one that was lost while it was off.
    expected.retain(|(domu, place)| {
        hosts.contains(place) || !domu.tiebreaker.is_some_and(|it| hosts.contains(&it))
    });
    play::power_cycle(game, hosts)?;
    game.play("wait 7m")?;
    for (domu, _) in expected {
        judge_outcome(game, service, domu, &[]);
    }
    Ok(())
}

fn judge_outcome(game: &mut Game<'_>, service: Service, domu: &Domu, results: &[Ran]) {
    game.situations.add(format!(
        "judged: {service:?} without a host, {}",
        domu.kind()
    ));
    let place = game.truth(|fleet| truth::writer(fleet, domu));
    let verdict = match place.filter(|_| results.iter().all(|ran| ran.code == 0)) {
        Some(place) => reports::judge_listed(game, domu, place),
        None => {
            let what = format!("{service:?} of {} fails without a host", domu.name);
            fail(Rule::Service, what, &results.iter().collect::<Vec<_>>())
        }
    };
    game.note(verdict);
}
