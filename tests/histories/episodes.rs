//! The random steps of a history. An episode is one step, or several that seldom meet by chance.

use crate::steps::{
    Absence, Accident, Comeback, Command, Death, Fault, Hang, Interruption, Moment, Obstacle, Pick,
    Service, Side, Step, Target, Verb,
};
use proptest::prelude::*;
use proptest::sample::select;

pub fn any_steps() -> impl Strategy<Value = Vec<Step>> {
    let episode = prop_oneof![
        36 => any_step().prop_map(|step| vec![step]),
        6 => any_hindered_move(),
        1 => any_command_across_a_cut(),
        1 => any_cut_at_the_handover(),
        2 => any_short_death(),
        1 => any_death_after_a_cut(),
        3 => any_life_without_a_host(),
        2 => any_maintenance_after_a_loss(),
        1 => any_change_of_places(),
        3 => any_move_without_a_third(),
        2 => any_hang(),
        3 => any_slowed_move(),
    ];
    // A history shrinks by losing episodes. Others in their place would not be simpler.
    prop::collection::vec(episode.no_shrink(), 1..=20).prop_map(|episodes| episodes.concat())
}

fn any_step() -> impl Strategy<Value = Step> {
    let accident = prop::option::weighted(0.5, any_accident());
    let command = (any_verb(), any_target()).prop_map(|(verb, target)| Command::new(verb, target));
    prop_oneof![
        22 => (command, accident).prop_map(|(command, accident)| Step::Type(command, accident)),
        5 => (any_target(), any_fault()).prop_map(|(target, fault)| Step::Fail(target, fault)),
        3 => any_pick().prop_map(Step::Boot),
        3 => Just(Step::Repair),
        3 => select(vec!["5s", "40s", "7m"]).prop_map(Step::Wait),
        3 => any_pick().prop_map(Step::FollowAdvice),
        3 => Just(Step::Look),
        1 => any_target().prop_map(Step::LeaveFailedDisk),
    ]
}

/// Obstacles, and a migration that meets them: from the domU's home, or back to it.
fn any_hindered_move() -> impl Strategy<Value = Vec<Step>> {
    let obstacle = prop_oneof![
        3 => Just(Obstacle::FormerDisk),
        2 => Just(Obstacle::AddedDisk),
        1 => Just(Obstacle::AddedDiskIsDown),
        2 => select(vec!["3s", "4m", "4m"]).prop_map(Obstacle::HeldOpen),
    ];
    let side = select(vec![Side::Source, Side::Destination]);
    let obstacles = prop::collection::vec((obstacle, side), 1..=2);
    let verb = prop_oneof![
        3 => Just(Verb::MigrateCold),
        2 => Just(Verb::ReverseCold),
        3 => Just(Verb::MigrateAllCold),
        1 => Just(Verb::ReverseAllCold),
        2 => Just(Verb::Migrate),
        1 => Just(Verb::Reverse),
    ];
    let accident = prop::option::weighted(0.5, any_accident());
    (any_target(), obstacles, verb, accident).prop_map(|(target, obstacles, verb, accident)| {
        let mut steps = vec![Step::Repair];
        if matches!(
            verb,
            Verb::Reverse | Verb::ReverseCold | Verb::ReverseAllCold
        ) {
            steps.push(undisturbed(Verb::Migrate, target));
        }
        for (obstacle, side) in obstacles {
            steps.push(Step::Put(obstacle, side, target));
        }
        steps.push(Step::Type(Command::new(verb, target), accident));
        steps
    })
}

/// A command on a host that is cut off from the next one.
fn any_command_across_a_cut() -> impl Strategy<Value = Vec<Step>> {
    let verb = select(vec![Verb::Stop, Verb::Stop, Verb::Start, Verb::Forget]);
    (any_target(), verb).prop_map(|(target, verb)| {
        let cut = Step::Fail(target, Fault::Cut("cut", ""));
        vec![cut, Step::Wait("40s"), undisturbed(verb, target)]
    })
}

/// A link fails while a migration has two Primaries, and is repaired.
fn any_cut_at_the_handover() -> impl Strategy<Value = Vec<Step>> {
    let stage = select(vec!["Ready", "Go", "Unpaused"]);
    (any_target(), stage, any_pick()).prop_map(|(target, stage, host)| {
        let cut = Accident {
            moment: Moment::Stage(stage),
            host,
            what: Interruption::Fault(Fault::Cut("cut", "")),
        };
        let migration = Step::Type(Command::new(Verb::Migrate, target), Some(cut));
        let (wait, recover) = (Step::Wait("40s"), undisturbed(Verb::Recover, target));
        vec![
            Step::Repair,
            wait,
            migration,
            wait,
            Step::Repair,
            wait,
            recover,
        ]
    })
}

/// The home of a domU dies and comes back. Meanwhile a survivor may get resyncs from the other.
fn any_short_death() -> impl Strategy<Value = Vec<Step>> {
    (any_pick(), 0..=2_usize, any_comeback()).prop_map(|(domu, boots, comeback)| {
        let home = Target {
            domu,
            host: Pick::at(0),
        };
        let mut steps = vec![
            Step::Repair,
            Step::Wait("40s"),
            Step::Die(home, Death::Said),
        ];
        steps.extend(vec![Step::Try(Service::StartAfterOthersBoot, domu); boots]);
        steps.push(Step::ComeBack(comeback, domu));
        steps
    })
}

/// A host stops replicating and then dies, so that a failover may lose writes.
fn any_death_after_a_cut() -> impl Strategy<Value = Vec<Step>> {
    let verb = select(vec![Verb::Failover, Verb::FailoverAll]);
    (any_target(), any::<bool>(), verb).prop_map(|(target, is_on_purpose, verb)| {
        let cut = if is_on_purpose {
            undisturbed(Verb::Disconnect, target)
        } else {
            Step::Fail(target, Fault::Cut("cut drbd", ""))
        };
        let (wait, death) = (Step::Wait("40s"), Step::Fail(target, Fault::PowerOff));
        vec![cut, wait, death, wait, undisturbed(verb, target)]
    })
}

/// A host dies, and the others go on. Unless it comes back here, it is dead in all later episodes.
fn any_life_without_a_host() -> impl Strategy<Value = Vec<Step>> {
    use prop::bool::weighted;
    let death = prop_oneof![
        4 => Just(Death::Said),
        1 => Just(Death::SaidForOne),
        1 => Just(Death::WhileStopped),
        2 => Just(Death::InPowerFailure),
        1 => Just(Death::Unsaid),
    ];
    let service = select(vec![
        Service::Boot,
        Service::PowerFailure,
        Service::StartAfterOthersBoot,
        Service::Start,
        Service::Create,
        Service::Migrate,
        Service::MigrateCold,
    ]);
    let day = prop_oneof![
        12 => (service, any_pick()).prop_map(|(service, pick)| Step::Try(service, pick)),
        4 => any_step(),
        1 => any_target().prop_map(|target| undisturbed(Verb::NotDead, target)),
    ];
    let before = (weighted(0.8), weighted(0.3));
    let days = prop::collection::vec(day, 1..=5);
    let comeback = prop::option::weighted(0.6, any_comeback());
    (any_target(), before, death, days, comeback).prop_map(
        |(target, (is_repaired, is_away), death, days, comeback)| {
            let mut steps = Vec::new();
            if is_repaired {
                steps.extend([Step::Repair, Step::Wait("40s")]);
            }
            steps.extend(is_away.then_some(undisturbed(Verb::Migrate, target)));
            steps.push(Step::Die(target, death));
            steps.extend(days);
            steps.extend(comeback.map(|comeback| Step::ComeBack(comeback, target.host)));
            steps
        },
    )
}

fn any_comeback() -> impl Strategy<Value = Comeback> {
    prop_oneof![
        3 => Just(Comeback::Rebalanced),
        2 => Just(Comeback::Unnoticed),
        2 => Just(Comeback::InPowerFailure),
        1 => Just(Comeback::CutOff),
    ]
}

/// Each of two hosts is called dead on the other, and then both are up.
fn any_change_of_places() -> impl Strategy<Value = Vec<Step>> {
    let comeback = prop_oneof![any_comeback(), Just(Comeback::CutOff)];
    (any_target(), comeback).prop_map(|(target, comeback)| {
        vec![
            Step::Repair,
            Step::Wait("40s"),
            Step::Die(target, Death::Said),
            Step::ChangePlaces(target.host),
            Step::ComeBack(comeback, target.host),
        ]
    })
}

fn any_move_without_a_third() -> impl Strategy<Value = Vec<Step>> {
    let absence = select(vec![Absence::Off, Absence::CutOff]);
    let verb = select(vec![Verb::MigrateCold, Verb::MigrateCold, Verb::Migrate]);
    let comeback = (any_moment(), any_pick()).prop_map(|(moment, host)| Accident {
        moment,
        host,
        what: Interruption::Return,
    });
    let accident = prop::option::weighted(0.6, prop_oneof![comeback, any_accident()]);
    (any_target(), absence, verb, accident).prop_map(|(target, absence, verb, accident)| {
        let step = Step::MoveWithoutThird(absence, Command::new(verb, target), accident);
        vec![Step::Repair, Step::Wait("40s"), step]
    })
}

/// It lasts until the next repair.
fn any_hang() -> impl Strategy<Value = Vec<Step>> {
    let hang = select(vec![
        Hang::Suspended,
        Hang::NoQuorum("cut"),
        Hang::NoQuorum("cut drbd"),
        Hang::StalledResync,
    ]);
    (hang, any_pick())
        .prop_map(|(hang, pick)| vec![Step::Repair, Step::Wait("40s"), Step::Hang(hang, pick)])
}

/// A busy guest is migrated with `--max-pause`, and then something else happens to it.
fn any_slowed_move() -> impl Strategy<Value = Vec<Step>> {
    let own_cap = prop::option::weighted(0.4, select(vec![60, 200]));
    let verb = prop_oneof![
        4 => Just(Verb::Migrate),
        1 => Just(Verb::Reverse),
        1 => Just(Verb::MigrateAll),
    ];
    let max_pause = select(vec!["100ms", "300ms", "300ms"]).prop_map(Some);
    let moment = (select(vec!["before", "after"]), 1..=3_u32);
    let what = prop_oneof![Just(Interruption::KillAll), any_interruption()];
    let at_a_cap = (moment, any_pick(), what).prop_map(|((side, nth), host, what)| Accident {
        moment: Moment::Cap(side, nth),
        host,
        what,
    });
    let accident = prop::option::weighted(0.8, prop_oneof![3 => at_a_cap, 1 => any_accident()]);
    let command = (verb, any_target(), max_pause).prop_map(|(verb, target, max_pause)| Command {
        verb,
        target,
        max_pause,
    });
    let episode = command.prop_flat_map(|it| (Just(it), any_step_after_a_cap(it.target)));
    (episode, own_cap, accident).prop_map(|((command, next), own_cap, accident)| {
        let target = command.target;
        let mut steps = vec![Step::Repair, Step::Wait("40s"), Step::MakeBusy(target)];
        if command.verb == Verb::Reverse {
            steps.push(undisturbed(Verb::Migrate, target));
        }
        steps.extend(own_cap.map(|cap| Step::SetCap(target, cap)));
        steps.extend([Step::Type(command, accident), next]);
        steps
    })
}

fn any_step_after_a_cap(target: Target) -> impl Strategy<Value = Step> {
    select(vec![
        Step::Look,
        Step::Fail(target, Fault::GuestReboots),
        Step::SetCap(target, 200),
        undisturbed(Verb::Recover, target),
        undisturbed(Verb::Migrate, target),
        undisturbed(Verb::Reverse, target),
    ])
}

/// A domU may lose a disk or a host, and then one or two of its hosts are emptied.
fn any_maintenance_after_a_loss() -> impl Strategy<Value = Vec<Step>> {
    let loss = select(vec![
        Some(Fault::DiskFails),
        Some(Fault::DiskFails),
        Some(Fault::PowerOff),
        None,
    ]);
    let hosts = prop::collection::vec(any_pick(), 1..=2);
    (any_target(), loss, hosts).prop_map(|(target, loss, hosts)| {
        let wait = Step::Wait("40s");
        let mut steps = vec![Step::Repair, wait];
        if let Some(fault) = loss {
            steps.extend([Step::Fail(target, fault), wait]);
        }
        for host in hosts {
            steps.push(undisturbed(Verb::Empty, Target { host, ..target }));
        }
        steps
    })
}

fn undisturbed(verb: Verb, target: Target) -> Step {
    Step::Type(Command::new(verb, target), None)
}

fn any_pick() -> impl Strategy<Value = Pick> {
    // Twelve is a multiple of each number of hosts or domUs.
    (0..12_usize).prop_map(Pick::at)
}

fn any_target() -> impl Strategy<Value = Target> {
    (any_pick(), any_pick()).prop_map(|(domu, host)| Target { domu, host })
}

fn any_verb() -> impl Strategy<Value = Verb> {
    let weights = [
        (12, Verb::Migrate),
        (5, Verb::Reverse),
        (2, Verb::MigrateAll),
        (2, Verb::ReverseAll),
        (2, Verb::Rebalance),
        (3, Verb::Recover),
        (1, Verb::RecoverAll),
        (4, Verb::Failover),
        (2, Verb::FailoverAll),
        (2, Verb::AutoStart),
        (1, Verb::AutoStartOne),
        (1, Verb::XlCreate),
        (1, Verb::XlShutdown),
        (1, Verb::Disconnect),
        (2, Verb::MigrateCold),
        (1, Verb::ReverseCold),
        (1, Verb::MigrateAllCold),
        (2, Verb::Stop),
        (2, Verb::Start),
        (1, Verb::Forget),
    ];
    prop::strategy::Union::new_weighted(weights.map(|(weight, verb)| (weight, Just(verb))).to_vec())
}

fn any_fault() -> impl Strategy<Value = Fault> {
    let cut = (
        select(vec!["cut", "cut", "cut drbd", "cut ssh"]),
        select(vec!["", "", "5s", "60s"]),
    );
    prop_oneof![
        5 => Just(Fault::PowerOff),
        4 => cut.prop_map(|(words, time)| Fault::Cut(words, time)),
        1 => Just(Fault::KillTools),
        1 => Just(Fault::GuestReboots),
        1 => Just(Fault::DiskFails),
    ]
}

fn any_accident() -> impl Strategy<Value = Accident> {
    (any_moment(), any_pick(), any_interruption()).prop_map(|(moment, host, what)| Accident {
        moment,
        host,
        what,
    })
}

fn any_moment() -> impl Strategy<Value = Moment> {
    let stage = select(vec![
        "Connect",
        "Incoming",
        "Memory50",
        "Suspended",
        "Received",
        "Ready",
        "Renamed",
        "Go",
        "TargetRenamed",
        "Unpaused",
        "Reported",
        "Destroyed",
    ]);
    let call = (select(vec!["before", "after"]), any_pick(), 1..36_u32);
    let words = select(vec![
        "shutdown",
        "drbdadm secondary",
        "drbdadm primary",
        "create",
    ]);
    let program = (select(vec!["before", "after"]), any_pick(), words);
    prop_oneof![
        2 => stage.prop_map(Moment::Stage),
        2 => call.prop_map(|(side, host, nth)| Moment::Call(side, host, nth)),
        1 => program.prop_map(|(side, host, words)| Moment::Program(side, host, words)),
    ]
}

fn any_interruption() -> impl Strategy<Value = Interruption> {
    // The first command stands still until the second has ended, so the second is none that would
    // wait for it.
    let second = select(vec![
        Verb::Migrate,
        Verb::Reverse,
        Verb::Recover,
        Verb::Failover,
        Verb::AutoStart,
        Verb::AutoStartOne,
        Verb::XlCreate,
        Verb::Stop,
        Verb::Start,
    ]);
    let part = select(vec!["kill sender", "kill receiver", "end transport"]);
    prop_oneof![
        11 => any_fault().prop_map(Interruption::Fault),
        2 => Just(Interruption::KillCaller),
        1 => Just(Interruption::Terminate),
        2 => part.prop_map(Interruption::EndOf),
        3 => Just(Interruption::CreateFails),
        4 => second.prop_map(Interruption::SecondCommand),
    ]
}
