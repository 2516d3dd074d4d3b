//! Two of three go on: a domU moves while its third replica or its tiebreaker is away.

use crate::failure::{Rule, Verdict, fail};
use crate::game::Game;
use crate::site::Keys;
use crate::steps::{Absence, Accident, Command, Pick, Target, Verb};
use crate::{obstacles, play, service, truth};

/// Nobody has called the third host dead.
pub fn move_without(
    game: &mut Game<'_>,
    absence: Absence,
    command: Command,
    accident: Option<Accident>,
) -> Verdict {
    let mut movable = Vec::new();
    for (index, domu) in game.site.domus.iter().enumerate() {
        if domu.members().len() == 3 && game.truth(truth::is_whole) {
            movable.extend(service::place_in_service(game, domu).map(|from| (index, domu, from)));
        }
    }
    let Some(&(index, domu, from)) = command.target.domu.of(&movable) else {
        return Ok(());
    };
    // A visitor can only go home.
    let standby = command.target.host.of(&domu.hosts[1..]);
    let to = *standby
        .filter(|_| from == domu.home())
        .unwrap_or(&domu.home());
    let mut members = domu.members().into_iter();
    let third = members.find(|host| ![from, to].contains(host));
    let third = third.expect("it has three hosts");
    // Only the third disk shows that the marks of a cancelled resync are harmless.
    if game.truth(|fleet| truth::has_marks(fleet, domu, from, to)) {
        game.run(from, &format!("xen-migrate recover {}", domu.name))?;
    }
    match absence {
        Absence::Off => game.play(format!("power off {third}"))?,
        Absence::CutOff => {
            game.play(format!("cut {third} {from}"))?;
            game.play(format!("cut {third} {to}"))?;
        }
    }
    game.play("wait 40s")?;
    let position = domu.hosts.iter().position(|host| *host == to);
    let target = Target {
        domu: Pick::at(index),
        host: Pick::at(position.expect("it has a disk")),
    };
    let is_promised = accident.is_none()
        && game.site.keys == Keys::BothWays
        && !obstacles::has_unused_disk(game, domu);
    let ran = play::type_command(game, Command { target, ..command }, accident)?;
    let Some(ran) = ran.filter(|_| is_promised) else {
        return Ok(());
    };
    let how = if command.verb == Verb::MigrateCold {
        "cold"
    } else {
        "live"
    };
    game.situations
        .add(format!("judged: a {how} move of two, {}", domu.kind()));
    if ran.code != 0 || game.truth(|fleet| truth::writer(fleet, domu)) != Some(to) {
        let what = format!("a {how} move of {} fails without a third", domu.name);
        game.note(fail(Rule::Service, what, &[&ran]));
    }
    Ok(())
}
