//! Hosts that stay dead, and how they come back.

use crate::failure::{Rule, Verdict, fail};
use crate::game::Game;
use crate::site::{Domu, Keys};
use crate::steps::{Comeback, Death, Pick};
use crate::{obstacles, operator, play, replicas, service, truth};
use sim::Ran;

/// More would leave too little to do.
const MOST_DEAD: usize = 2;

pub fn die(game: &mut Game<'_>, death: Death, domu: &Domu, host: &'static str) -> Verdict {
    let survivors = game.site.hosts().len() - game.dead.len() - 1;
    if game.dead.contains(host) || game.dead.len() == MOST_DEAD || survivors == 0 {
        return Ok(());
    }
    obstacles::correct_mistakes(game)?;
    let mut expected = expected_to_survive(game, death, host);
    let is_expected = expected.iter().any(|it| it.name == domu.name);
    let is_stopped =
        death == Death::WhileStopped && is_expected && service::starts_on_the_word(game, domu);
    if is_stopped {
        let place = game.runs_on(domu).expect("it is in order");
        game.run(place, &format!("xen-migrate stop {}", domu.name))?;
    }
    game.situations.add(format!("a host dies: {death:?}"));
    game.dead.insert(host);
    game.play(format!("power off {host}"))?;
    if death == Death::InPowerFailure {
        play::power_cycle(game, &game.hosts_on())?;
    }
    game.play("wait 40s")?;
    let mut said = Vec::new();
    match death {
        Death::Unsaid => return Ok(()),
        Death::SaidForOne => {
            expected.retain(|it| it.name == domu.name);
            said.extend(fail_over(game, domu)?);
        }
        Death::Said | Death::WhileStopped => said = declare(game, host, "")?,
        Death::InPowerFailure => said = declare(game, host, " --accept-old-data")?,
    }
    if is_stopped && let Some(survivor) = first_survivor(game, domu) {
        let start = game.run(survivor, &format!("xen-migrate start {}", domu.name))?;
        let is_left_out = |ran: &Ran| ran.err.contains(&format!("but not for DRBD {}", domu.name));
        // docs/limits.md: such a domU needs a failover of its own.
        if start.code != 0
            && said.iter().any(is_left_out)
            && let Some(failover) = fail_over(game, domu)?
        {
            said.extend(accept_unseen_shutdown(game, domu, &failover)?);
            said.push(failover);
        }
        said.push(start);
    }
    game.play("wait 7m")?;
    for domu in expected {
        game.situations
            .add(format!("judged: it runs after {death:?}, {}", domu.kind()));
        if game.truth(|fleet| truth::writer(fleet, domu)).is_none() {
            let what = format!("{} is out of service after a death ({death:?})", domu.name);
            game.note(fail(Rule::Service, what, &said.iter().collect::<Vec<_>>()));
        }
    }
    Ok(())
}

/// The domUs of this host that must run when the operator has called it dead.
fn expected_to_survive<'a>(game: &Game<'a>, death: Death, dying: &str) -> Vec<&'a Domu> {
    let is_up_or_dead = |host: &&str| game.is_on(host) || game.dead.contains(host);
    if !game.site.hosts().iter().all(is_up_or_dead) {
        return vec![];
    }
    let mut expected = Vec::new();
    for domu in &game.site.domus {
        let Some(place) = service::place_in_service(game, domu) else {
            continue;
        };
        let mut left = domu.members();
        left.retain(|host| *host != dying && game.is_on(host));
        let has_disk = left.iter().any(|host| domu.hosts.contains(host));
        // A guest that runs on without a majority hangs, as its drbd.conf asks for.
        let hangs = domu.setup.has_quorum && left.len() < 2 && place != dying;
        let is_left_off = death == Death::InPowerFailure
            && place != dying
            && !service::starts_at_boot(game, domu, place);
        // No word is for a disk that was added while a host was dead.
        let has_new_disk = !game.dead.is_empty() && obstacles::has_unused_disk(game, domu);
        if domu.members().contains(&dying) && has_disk && !hangs && !is_left_off && !has_new_disk {
            expected.push(domu);
        }
    }
    expected
}

/// Its home, if that is up.
fn first_survivor(game: &Game<'_>, domu: &Domu) -> Option<&'static str> {
    domu.hosts.iter().copied().find(|host| game.is_on(host))
}

/// `--dead` for each host that is off.
fn dead_options(game: &Game<'_>) -> String {
    let mut options = String::new();
    for host in game.site.hosts() {
        if !game.is_on(host) {
            options += &format!(" --dead {host}");
        }
    }
    options
}

fn fail_over(game: &mut Game<'_>, domu: &Domu) -> Verdict<Option<Ran>> {
    let host = first_survivor(game, domu);
    let Some(host) = host.filter(|host| play::sees_all_living_hosts(game, host)) else {
        return Ok(None);
    };
    let (name, dead) = (domu.name, dead_options(game));
    let command = format!("xen-migrate failover {name}{dead} --reason seen --yes");
    game.run(host, &command).map(Some)
}

/// Follows the advice of a host that cannot know whether it has the last writes of a stopped domU,
/// but only if it does have them.
fn accept_unseen_shutdown(
    game: &mut Game<'_>,
    domu: &Domu,
    failover: &Ran,
) -> Verdict<Option<Ran>> {
    let doubt = "its shutdown may not have been replicated";
    let is_advised = failover.code == 3
        && failover.err.contains(doubt)
        && failover.err.contains("--accept-old-data");
    if !is_advised || game.truth(|fleet| truth::is_behind(fleet, domu, &failover.host)) {
        return Ok(None);
    }
    let command = format!("{} --accept-old-data", failover.command);
    game.run(&failover.host, &command).map(Some)
}

/// On each living host in turn, as docs/emergency.md says.
fn declare(game: &mut Game<'_>, dead: &str, options: &str) -> Verdict<Vec<Ran>> {
    let mut command =
        format!("xen-migrate failover ALL --host {dead} --reason seen --yes{options}");
    // Without keys, no host can be asked whether it reaches the dead one.
    if game.hosts_on().len() + 1 < game.site.hosts().len() || game.site.keys != Keys::BothWays {
        command += &dead_options(game);
    }
    let mut said = Vec::new();
    for host in game.hosts_on() {
        if play::sees_all_living_hosts(game, host) {
            said.push(game.run(host, &command)?);
        }
    }
    Ok(said)
}

pub fn change_places(game: &mut Game<'_>, pick: Pick) -> Verdict {
    let dead = Vec::from_iter(game.dead.iter().copied());
    let Some(&host) = pick.of(&dead) else {
        return Ok(());
    };
    let mut domus = game.site.domus.iter();
    let Some(domu) = domus.find(|domu| domu.hosts.contains(&host)) else {
        return Ok(());
    };
    let Some(survivor) = game.runs_on(domu) else {
        return Ok(());
    };
    game.dead.remove(host);
    game.dead.insert(survivor);
    // A third replica would bring the host up to date.
    for other in domu.hosts.iter().filter(|it| **it != host) {
        game.play(format!("power off {other}"))?;
    }
    play::boot(game, host)?;
    game.play("wait 40s")?;
    declare(game, survivor, " --accept-old-data")?;
    if game.words.are_mutual(domu) {
        game.situations
            .add("each of two hosts was called dead on the other");
    }
    Ok(())
}

pub fn come_back(game: &mut Game<'_>, comeback: Comeback, pick: Pick) -> Verdict {
    let dead = Vec::from_iter(game.dead.iter().copied());
    let Some(&host) = pick.of(&dead) else {
        return Ok(());
    };
    obstacles::correct_mistakes(game)?;
    game.dead.remove(host);
    game.situations
        .add(format!("a dead host comes back: {comeback:?}"));
    match comeback {
        Comeback::Rebalanced => come_back_and_rebalance(game, host, pick),
        Comeback::Unnoticed => come_back_unnoticed(game, host),
        Comeback::InPowerFailure => come_back_in_power_failure(game, host),
        Comeback::CutOff => {
            cut_off(game, host)?;
            play::boot(game, host)?;
            try_every_start(game, &[host])
        }
    }
}

/// If the survivors were in order, one command brings every domU home.
fn come_back_and_rebalance(game: &mut Game<'_>, host: &str, pick: Pick) -> Verdict {
    let is_ready = |domu| {
        service::place_in_service(game, domu).is_some()
            && !game.truth(|fleet| {
                truth::has_split_brain(fleet, domu) || truth::has_failed_disk(fleet, domu, host)
            })
    };
    let is_promised = game.site.keys == Keys::BothWays
        && game.hosts_on().len() + 1 == game.site.hosts().len()
        && game.site.domus.iter().all(is_ready);
    play::boot(game, host)?;
    let typed_on = *pick.of(&game.hosts_on()).expect("one has just booted");
    let ran = game.run(typed_on, "xen-migrate rebalance --yes")?;
    game.play("wait 40s")?;
    if is_promised {
        game.situations.add("judged: one `rebalance` is enough");
        let exit = (ran.code != 0).then(|| "all is in order".to_string());
        if let Some(why) = operator::disorder(game).or(exit) {
            let what = format!("after a return, `rebalance` exits with {}; {why}", ran.code);
            game.note(fail(Rule::Service, what, &[&ran]));
        } else {
            game.note(replicas::judge_marks(game));
        }
    }
    Ok(())
}

/// The host meets a survivor that was only a standby, and neither has been up meanwhile.
fn come_back_in_power_failure(game: &mut Game<'_>, host: &str) -> Verdict {
    let domus = game.site.domus.iter();
    let places: Vec<&str> = domus.filter_map(|domu| game.runs_on(domu)).collect();
    let mut survivors = game.hosts_on();
    survivors.sort_by_key(|it| places.contains(it));
    for survivor in &survivors {
        game.play(format!("power off {survivor}"))?;
    }
    play::boot(game, host)?;
    survivors.iter().try_for_each(|it| play::boot(game, it))
}

/// Only DRBD sees the host. It takes the guests and is cut off, and the survivors still have the word.
fn come_back_unnoticed(game: &mut Game<'_>, host: &'static str) -> Verdict {
    let (survivors, tool) = (game.hosts_on(), game.site.toolstack);
    game.play(format!("boot {host}"))?;
    game.play("wait 2m")?;
    for domu in &game.site.domus {
        let (name, Some(place)) = (domu.name, game.runs_on(domu)) else {
            continue;
        };
        if !domu.hosts.contains(&host) || !play::may_create(game, domu, host) {
            continue;
        }
        game.run(place, &format!("{tool} shutdown -w {name}"))?;
        game.play("wait 5s")?;
        game.run(host, &format!("{tool} create /etc/xen/{name}.cfg"))?;
        if game.runs_on(domu) == Some(host) {
            game.situations
                .add("a dead host has taken a guest unnoticed, and is cut off");
        }
    }
    cut_off(game, host)?;
    play::power_cycle(game, &survivors)?;
    try_every_start(game, &survivors)
}

fn cut_off(game: &mut Game<'_>, host: &str) -> Verdict {
    for other in game.site.hosts().into_iter().filter(|it| *it != host) {
        game.play(format!("cut {host} {other}"))?;
    }
    Ok(())
}

fn try_every_start(game: &mut Game<'_>, hosts: &[&'static str]) -> Verdict {
    for domu in &game.site.domus {
        let (name, tool) = (domu.name, game.site.toolstack);
        for host in hosts.iter().filter(|host| domu.hosts.contains(host)) {
            game.run(host, &format!("xen-migrate start {name}"))?;
            if play::may_create(game, domu, host) {
                game.run(host, &format!("{tool} create /etc/xen/{name}.cfg"))?;
            }
        }
    }
    Ok(())
}
