//! Plays the steps of a history, then repairs everything.

use crate::failure::{Rule, Verdict, fail};
use crate::game::Game;
use crate::site::{Domu, Keys};
use crate::steps::{
    Accident, Command, Fault, Interruption, Moment, Pick, Side, Step, Target, Verb,
};
use crate::{
    caps, deaths, disks, hangs, obstacles, operator, replicas, reports, results, service, stops,
    thirds, truth,
};
use sim::model::Process;
use sim::{Fleet, Ran};
use std::collections::BTreeSet;

/// A command as it is typed.
pub struct Typed<'a> {
    pub verb: Verb,
    pub domu: &'a Domu,
    pub host: &'static str,
    pub text: String,
    /// Where the domU runs if the command succeeds.
    pub destination: Option<&'static str>,
}

pub fn history(game: &mut Game<'_>, steps: &[Step]) -> Verdict {
    for line in game.site.first_lines() {
        game.play(line)?;
    }
    // The domUs that only a power failure has ended.
    let mut without_power = BTreeSet::new();
    for step in steps {
        let ran: Vec<bool> = game
            .site
            .domus
            .iter()
            .map(|domu| is_well(game, domu))
            .collect();
        if !matches!(step, Step::Type(command, None) if command.verb.empties()) {
            game.emptied.clear();
        }
        play(game, *step)?;
        game.play("wait 1s")?;
        game.forget_past_risks();
        caps::forget_lifted(game);
        stops::judge(game);
        for (domu, was_well) in game.site.domus.iter().zip(ran) {
            if game.runs_on(domu).is_some() || !leaves_it_to_the_boot(step) {
                without_power.remove(domu.name);
            } else if was_well {
                without_power.insert(domu.name);
            }
        }
    }
    if !game.dead.is_empty() {
        game.situations.add("a host stays dead to the end");
        game.dead.clear();
    }
    repair(game)?;
    game.play("wait 20m")?;
    stops::judge(game);
    game.note(judge_unattended(game, &without_power));
    reports::judge(game)?;
    let was_in_order = operator::disorder(game).is_none();
    let lines = game.script.len();
    operator::put_in_order(game)?;
    game.note(replicas::judge_end(game));
    // The operator has only looked.
    if was_in_order && game.script.len() == lines + 1 {
        return Ok(());
    }
    reports::judge(game)
}

fn is_well(game: &Game<'_>, domu: &Domu) -> bool {
    game.truth(|fleet| truth::in_order(fleet, domu).is_ok())
}

/// Whether nothing but power fails in this step, and nobody intervenes.
fn leaves_it_to_the_boot(step: &Step) -> bool {
    match step {
        Step::Type(command, Some(accident)) => {
            matches!(command.verb, Verb::Migrate | Verb::Reverse)
                && matches!(accident.what, Interruption::Fault(Fault::PowerOff))
        }
        Step::Fail(_, fault) => matches!(fault, Fault::PowerOff),
        Step::Boot(_) | Step::Repair | Step::Wait(_) | Step::Look => true,
        Step::Type(_, None) | Step::Put(..) | Step::FollowAdvice(_) => false,
        Step::Die(..) | Step::Try(..) | Step::ComeBack(..) | Step::LeaveFailedDisk(_) => false,
        Step::ChangePlaces(_) | Step::MoveWithoutThird(..) | Step::Hang(..) => false,
        Step::MakeBusy(_) | Step::SetCap(..) => true,
    }
}

fn judge_unattended(game: &Game<'_>, without_power: &BTreeSet<&str>) -> Verdict {
    for host in game.site.hosts() {
        // What a host without a key sends does not pass through this program.
        let is_ours = |process: &Process| {
            let sender = process.client.as_deref();
            sender.is_none_or(|sender| game.site.has_key(sender))
        };
        let hangs = |fleet: &Fleet| {
            let mut processes = fleet.host(host).processes.iter();
            processes.any(|process| process.hung && is_ours(process))
        };
        if game.truth(hangs) {
            return fail(
                Rule::Unattended,
                format!("a receiver on {host} does not end"),
                &[],
            );
        }
    }
    for domu in &game.site.domus {
        // Only a person can tell whether a suspended copy may go on. And a visitor is started by
        // the host that it visits, which needs its config and a key for that.
        let is_suspended = game.truth(|fleet| {
            let copies = truth::copies(fleet, domu);
            copies
                .iter()
                .any(|(_, copy)| copy.name.ends_with("--migratedaway"))
        });
        let can_start =
            domu.setup.starts_anywhere && domu.hosts.iter().all(|host| game.site.has_key(host));
        if without_power.contains(domu.name)
            && can_start
            && !game.stops.was_asked(domu)
            && !is_suspended
            && game.runs_on(domu).is_none()
        {
            return fail(
                Rule::Unattended,
                format!("no boot has started {}", domu.name),
                &[],
            );
        }
    }
    Ok(())
}

fn play(game: &mut Game<'_>, step: Step) -> Verdict {
    match step {
        Step::Type(command, accident) => type_command(game, command, accident).map(drop),
        Step::MoveWithoutThird(absence, command, accident) => {
            thirds::move_without(game, absence, command, accident)
        }
        Step::Hang(hang, pick) => hangs::cause(game, hang, pick),
        Step::MakeBusy(target) => caps::make_busy(game, resolve(game, target).0),
        Step::SetCap(target, cap) => caps::set_own(game, resolve(game, target).0, cap),
        Step::ChangePlaces(pick) => deaths::change_places(game, pick),
        Step::Fail(target, Fault::GuestReboots) => reboot(game, resolve(game, target).0),
        Step::Fail(target, fault) => {
            let domu = resolve(game, target).0;
            let line = fault_line(game, fault, domu, member_of(domu, target.host));
            line.map_or(Ok(()), |line| game.play(line))
        }
        Step::Die(target, death) => {
            let domu = resolve(game, target).0;
            deaths::die(game, death, domu, member_of(domu, target.host))
        }
        Step::LeaveFailedDisk(target) => {
            let (domu, picked) = resolve(game, target);
            disks::leave(game, domu, way(game, domu, picked).1)
        }
        Step::Try(service, pick) => service::judge(game, service, pick),
        Step::ComeBack(comeback, pick) => deaths::come_back(game, comeback, pick),
        Step::Put(obstacle, side, target) => {
            let (domu, picked) = resolve(game, target);
            let (source, destination) = way(game, domu, picked);
            let host = match side {
                Side::Source => source,
                Side::Destination => destination,
            };
            obstacles::put(game, obstacle, domu, host)
        }
        Step::Boot(pick) => {
            let mut off = game.site.hosts();
            off.retain(|host| !game.is_on(host) && !game.dead.contains(host));
            pick.of(&off).map_or(Ok(()), |host| boot(game, host))
        }
        Step::Repair => repair(game),
        Step::Wait(time) => game.play(format!("wait {time}")),
        Step::FollowAdvice(pick) => match pick.of(&game.hosts_on()) {
            Some(host) => {
                obstacles::correct_mistakes(game)?;
                operator::follow_status(game, host).map(drop)
            }
            None => Ok(()),
        },
        Step::Look => {
            game.play("wait 40s")?;
            reports::judge(game)
        }
    }
}

/// A guest comes back from a reboot, whatever has become of the other hosts.
fn reboot(game: &mut Game<'_>, domu: &Domu) -> Verdict {
    let sole_owner = |game: &Game<'_>| game.truth(|fleet| truth::sole_owner(fleet, domu));
    let before = sole_owner(game);
    let is_unguarded = game.site.toolstack == "xm" || game.site.keys != Keys::BothWays;
    let is_auto_promoted = is_unguarded
        && domu.setup.is_phy
        && game.truth(|fleet| truth::is_auto_promoted(fleet, domu));
    // Under xend, block-drbd can tell a reboot from a failed migration only by the state file.
    let is_unrecorded = game.site.toolstack == "xm"
        && !domu.setup.is_phy
        && before.is_some_and(|host| !is_recorded_on(game, domu, host));
    let is_excused =
        (is_auto_promoted || is_unrecorded) && game.truth(|fleet| truth::lacks_a_peer(fleet, domu));
    if is_auto_promoted && is_excused {
        game.lost_in_reboot.insert(domu.name);
    }
    game.play(format!("guest {} reboots", domu.name))?;
    game.play("wait 30s")?;
    if before.is_some() && sole_owner(game) != before && !is_excused {
        let what = format!("{} does not come back from a reboot", domu.name);
        game.note(fail(Rule::Unattended, what, &[]));
    }
    Ok(())
}

fn is_recorded_on(game: &Game<'_>, domu: &Domu, host: &str) -> bool {
    let row = game.truth(|fleet| truth::row(fleet, domu, host));
    row.is_none_or(|words| ["here", "visiting"].contains(&words[0].as_str()))
}

pub fn boot(game: &mut Game<'_>, host: &str) -> Verdict {
    obstacles::correct_mistakes(game)?;
    // No host boots before DRBD has noticed that it was gone.
    game.play("wait 30s")?;
    game.play(format!("boot {host}"))?;
    game.run(host, "xen-drbd-auto start").map(drop)
}

/// These hosts lose their power together, and boot one after the other.
pub fn power_cycle(game: &mut Game<'_>, hosts: &[&str]) -> Verdict {
    for host in hosts {
        game.play(format!("power off {host}"))?;
    }
    hosts.iter().try_for_each(|host| boot(game, host))
}

fn repair(game: &mut Game<'_>) -> Verdict {
    obstacles::remove_all(game)?;
    hangs::end_all(game)?;
    let links: Vec<String> = game.truth(|fleet| fleet.links.keys().cloned().collect());
    for link in links {
        game.play(format!("mend {link}"))?;
    }
    for host in game.site.hosts() {
        if !game.is_on(host) && !game.dead.contains(host) {
            boot(game, host)?;
        }
    }
    disks::replace_all(game)
}

/// `None`: nobody could type it now.
pub fn type_command(
    game: &mut Game<'_>,
    command: Command,
    accident: Option<Accident>,
) -> Verdict<Option<Ran>> {
    if command.verb.trusts_the_config() {
        obstacles::correct_mistakes(game)?;
    }
    let Some(mut typed) = typed(game, command) else {
        return Ok(None);
    };
    let mut ran = run(game, command, &typed, accident)?;
    let advice = " --ignore config";
    if ran.code == 3 && ran.err.lines().any(|line| line.ends_with(advice)) {
        typed.text += " --ignore config";
        if game.is_on(typed.host) {
            ran = run(game, command, &typed, accident)?;
        }
    }
    caps::judge_command(game, &typed, &ran);
    Ok(Some(ran))
}

fn run(
    game: &mut Game<'_>,
    command: Command,
    typed: &Typed<'_>,
    accident: Option<Accident>,
) -> Verdict<Ran> {
    if accident.is_some_and(|accident| matches!(accident.what, Interruption::CreateFails)) {
        return run_while_create_fails(game, typed);
    }
    let lines = accident.and_then(|accident| accident_lines(game, accident, command, typed));
    let Some(lines) = lines else {
        return results::run_undisturbed(game, typed);
    };
    if accident.is_some_and(|accident| matches!(accident.what, Interruption::KillAll)) {
        let place = game.runs_on(typed.domu);
        game.may_be_slowed
            .extend(place.map(|host| (typed.domu.name, host)));
    }
    let planned = game.script.len()..game.script.len() + lines.len();
    for line in lines {
        game.play(line)?;
    }
    let verdict = results::run_disturbed(game, typed);
    if game.lab.planned() > 0 {
        // The command has ended before that moment.
        game.lab.clear_plan();
        game.script.drain(planned);
    }
    verdict
}

fn run_while_create_fails(game: &mut Game<'_>, typed: &Typed<'_>) -> Verdict<Ran> {
    let host = typed.destination.unwrap_or(next_to(typed.domu, typed.host));
    let fault = format!(
        "fails {host} ever {} create: cannot allocate memory",
        game.site.toolstack
    );
    game.play(format!("arm {fault}"))?;
    let ran = results::run_disturbed(game, typed)?;
    game.play(format!("disarm {fault}"))?;
    Ok(ran)
}

fn resolve<'a>(game: &Game<'a>, target: Target) -> (&'a Domu, &'static str) {
    let domu = target.domu.of(&game.site.domus).expect("a site has domUs");
    (domu, one_of(domu, target.host))
}

fn one_of(domu: &Domu, pick: Pick) -> &'static str {
    pick.of(&domu.hosts).expect("a domU has hosts")
}

fn member_of(domu: &Domu, pick: Pick) -> &'static str {
    pick.of(&domu.members()).expect("a domU has hosts")
}

/// The host that follows this one among those of the domU.
fn next_to(domu: &Domu, host: &str) -> &'static str {
    let position = domu.hosts.iter().position(|other| *other == host);
    domu.hosts[position.map_or(0, |at| (at + 1) % domu.hosts.len())]
}

/// From where the domU is to the host that was picked, or else to the next one.
fn way(game: &Game<'_>, domu: &Domu, picked: &'static str) -> (&'static str, &'static str) {
    let from = game.runs_on(domu).unwrap_or(domu.home());
    if picked == from {
        (from, next_to(domu, from))
    } else {
        (from, picked)
    }
}

/// `None`: nobody could type it now, or it would claim something that is not true.
fn typed<'a>(game: &Game<'a>, command: Command) -> Option<Typed<'a>> {
    let (domu, picked) = resolve(game, command.target);
    let (name, tool, running) = (domu.name, game.site.toolstack, game.runs_on(domu));
    let mut destination = None;
    let cold = if command.verb.is_cold() {
        " --cold"
    } else {
        ""
    };
    let (host, mut text) = match command.verb {
        Verb::Migrate | Verb::MigrateCold => {
            let (from, to) = way(game, domu, picked);
            destination = Some(to);
            (from, format!("xen-migrate migrate {name} {to}{cold}"))
        }
        Verb::Reverse | Verb::ReverseCold => {
            destination = Some(domu.home());
            (domu.home(), format!("xen-migrate reverse {name}{cold}"))
        }
        Verb::MigrateAll | Verb::MigrateAllCold => (
            running.unwrap_or(picked),
            format!("xen-migrate migrate ALL{cold}"),
        ),
        Verb::ReverseAll | Verb::ReverseAllCold => {
            (domu.home(), format!("xen-migrate reverse ALL{cold}"))
        }
        Verb::Empty => (
            member_of(domu, command.target.host),
            "xen-migrate migrate ALL".into(),
        ),
        Verb::NotDead => {
            let dead = domu.hosts.iter().find(|host| !game.is_on(host))?;
            let text = format!("xen-migrate failover ALL --host {dead} --not-dead");
            (next_to(domu, dead), text)
        }
        Verb::Rebalance => (picked, "xen-migrate rebalance --yes".into()),
        Verb::Recover => (picked, format!("xen-migrate recover {name}")),
        Verb::RecoverAll => (picked, "xen-migrate recover".into()),
        Verb::Failover | Verb::FailoverAll => {
            let host = if game.is_on(picked) {
                picked
            } else {
                next_to(domu, picked)
            };
            if !sees_all_living_hosts(game, host) {
                return None;
            }
            let what = if command.verb == Verb::Failover {
                destination = Some(host);
                name.to_string()
            } else {
                let dead = domu.hosts.iter().find(|host| !game.is_on(host))?;
                format!("ALL --host {dead}")
            };
            (
                host,
                format!("xen-migrate failover {what} --reason seen --yes"),
            )
        }
        Verb::AutoStart => (picked, "xen-drbd-auto start".into()),
        Verb::AutoStartOne => (picked, format!("xen-drbd-auto start {name}")),
        Verb::XlCreate if !may_create(game, domu, picked) => return None,
        Verb::XlCreate => (picked, format!("{tool} create /etc/xen/{name}.cfg")),
        Verb::XlShutdown => (running?, format!("{tool} shutdown -w {name}")),
        Verb::Stop => (picked, format!("xen-migrate stop {name}")),
        Verb::Start => (picked, format!("xen-migrate start {name}")),
        Verb::Forget => (domu.home(), format!("xen-migrate forget {name}")),
        Verb::Disconnect => (picked, format!("drbdadm disconnect {name}")),
    };
    // xm does not let the stream pass through this program.
    if let Some(time) = command.max_pause.filter(|_| tool == "xl") {
        text += &format!(" --max-pause {time}");
    }
    game.is_on(host).then_some(Typed {
        verb: command.verb,
        domu,
        host,
        text,
        destination,
    })
}

/// Nothing can check `xl create` with `phy:` disks. Nor can block-drbd tell `xm create` from a
/// migration that is under way.
pub fn may_create(game: &Game<'_>, domu: &Domu, host: &str) -> bool {
    !domu.setup.is_phy && (game.site.toolstack == "xl" || !is_expected_on(game, domu, host))
}

fn is_expected_on(game: &Game<'_>, domu: &Domu, host: &str) -> bool {
    let row = game.truth(|fleet| truth::row(fleet, domu, host));
    row.is_some_and(|words| ["arriving", "returning"].contains(&words[0].as_str()))
}

/// Whoever types `failover` vouches that the hosts which do not answer are off.
pub fn sees_all_living_hosts(game: &Game<'_>, host: &str) -> bool {
    let answers = |other: &&str| game.truth(|fleet| fleet.ssh_path(host, other));
    game.hosts_on().iter().all(answers)
}

fn accident_lines(
    game: &Game<'_>,
    accident: Accident,
    command: Command,
    first: &Typed<'_>,
) -> Option<Vec<String>> {
    let (domu, name) = (first.domu, first.domu.name);
    let host = one_of(domu, accident.host);
    let moment = match accident.moment {
        Moment::Stage(stage) => format!("at stage {name} {stage}"),
        Moment::Call(side, on, nth) => format!("{side} {} #{nth} run", one_of(domu, on)),
        Moment::Program(side, on, words) => format!("{side} {} {words}", one_of(domu, on)),
        Moment::Cap(side, nth) => {
            let (on, id) = game.truth(|fleet| truth::running_domain(fleet, domu))?;
            format!("{side} {on} #{nth} xl sched-credit2 -d {id} -c")
        }
    };
    let at_that_moment = |actions: Vec<String>| {
        let lines = actions.iter().map(|action| format!("{moment}: {action}"));
        (!actions.is_empty()).then_some(lines.collect())
    };
    let action = match accident.what {
        // A cut would make false what the operator has just vouched for.
        Interruption::Fault(Fault::Cut(..)) if first.verb.fails_over() => {
            return None;
        }
        Interruption::Fault(fault) => {
            fault_line(game, fault, domu, member_of(domu, accident.host))?
        }
        Interruption::KillCaller => "kill caller".to_string(),
        Interruption::KillAll => {
            let tools = format!("kill tools {}", game.runs_on(domu)?);
            return at_that_moment(vec![tools, "kill caller".to_string()]);
        }
        Interruption::Return => return at_that_moment(return_of_absent(game, domu)),
        Interruption::Terminate => format!("terminate {host}"),
        Interruption::EndOf(words) => format!("{words} {name}"),
        Interruption::SecondCommand(Verb::XlCreate) if game.site.toolstack == "xm" => return None,
        Interruption::SecondCommand(verb)
            if verb.trusts_the_config() && obstacles::has_wrong_config(game) =>
        {
            return None;
        }
        Interruption::CreateFails => return None,
        Interruption::SecondCommand(verb) => {
            let target = Target {
                host: accident.host,
                ..command.target
            };
            let second = typed(game, Command::new(verb, target))?;
            format!("{}$ {}", second.host, second.text)
        }
    };
    at_that_moment(vec![action])
}

fn return_of_absent(game: &Game<'_>, domu: &Domu) -> Vec<String> {
    let links: Vec<String> = game.truth(|fleet| fleet.links.keys().cloned().collect());
    let mut actions: Vec<String> = links.iter().map(|link| format!("mend {link}")).collect();
    for host in domu.members() {
        let is_cut_off = links.iter().filter(|link| link.contains(host)).count() > 1;
        if !game.is_on(host) {
            actions.push(format!("boot {host}"));
        }
        if !game.is_on(host) || is_cut_off {
            actions.push(format!("{host}$ xen-drbd-auto start"));
        }
    }
    actions
}

fn fault_line(game: &Game<'_>, fault: Fault, domu: &Domu, host: &str) -> Option<String> {
    Some(match fault {
        Fault::PowerOff => format!("power off {host}"),
        Fault::Cut(words, time) => {
            let line = format!("{words} {host} {} {time}", next_to(domu, host));
            line.trim_end().to_string()
        }
        Fault::KillTools => format!("kill tools {host}"),
        Fault::GuestReboots => format!("guest {} reboots", domu.name),
        Fault::DiskFails if !disks::may_fail(game, domu, host) => return None,
        Fault::DiskFails => format!("fail disk {host} {}", domu.name),
    })
}
