//! Histories that draw every verb among all kinds of fault, with and without the cluster. They
//! expect nothing of a single command: only the rules of the judge must hold.

mod chores;
mod commands;
mod faults;
mod rules;
mod site;
mod world;

pub use commands::every_verb_is_drawn;

use crate::FailedHistory;
use sim::driver::{Driver, Ended, services};
use world::World;

const EPISODES: usize = 6;

type Step = fn(&mut World) -> Result<(), Ended>;

/// Faults between features need two or three things in a row, which single steps would seldom be.
const KINDS_OF_EPISODE: [&[Step]; 14] = [
    &[commands::any],
    &[commands::any, commands::any],
    &[commands::any_interrupted, commands::any],
    &[commands::any_interrupted, commands::any],
    &[
        commands::any_interrupted,
        faults::death_or_return,
        pause,
        commands::any,
    ],
    &[faults::any],
    &[faults::any, commands::any],
    &[faults::death_or_return, pause, commands::any],
    &[
        faults::death_or_return,
        pause,
        rules::take_advice,
        commands::any,
    ],
    &[
        faults::cut,
        commands::any,
        pause,
        faults::death_or_return,
        pause,
        commands::any,
    ],
    &[faults::cut, chores::any, pause, faults::death_or_return],
    &[chores::any],
    &[chores::any, faults::any],
    &[rules::take_advice],
];

pub fn play(seed: u64) -> Vec<FailedHistory> {
    let mut world = World::new(seed);
    // Whatever has ended it is among the failures.
    let _ = episodes(&mut world);
    world.situations.count();
    world.failures
}

fn episodes(world: &mut World) -> Result<(), Ended> {
    set_up(world)?;
    for _ in 0..EPISODES {
        let episode = world.dice.pick(&KINDS_OF_EPISODE);
        for step in episode {
            step(world)?;
        }
        // Otherwise the next thing happens before anything has reacted.
        if !world.dice.one_in(6) {
            pause(world)?;
        }
    }
    faults::repair_all(world)?;
    rules::advice_leads_to_ok(world)
}

fn set_up(world: &mut World) -> Result<(), Ended> {
    if world.site.has_switches {
        world.play("pacemaker")?;
    }
    let host = world.dice.pick(&world.site.hosts);
    let ran = world.run(host, &world.site.setup_command())?;
    assert_eq!(ran.code, 0, "{}", ran.err);
    services::start_and_stop_resources(world)?;
    world.play("pass 1s")?;
    services::timers(world)
}

fn pause(world: &mut World) -> Result<(), Ended> {
    services::half_a_minute(world)?;
    if !world.dice.one_in(3) {
        services::timers(world)?;
    }
    rules::judge(world);
    Ok(())
}
