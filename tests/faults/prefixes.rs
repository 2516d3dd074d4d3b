//! The hosts after the first steps of a task. Cells share that work, but each gets hosts of its own,
//! which are the same whichever cell has played the steps.

use crate::fleets::{Extra, Layout};
use crate::steps;
use crate::tasks::Task;
use crate::world::{Saved, World};
use sim::Fleet;
use std::collections::BTreeMap;
use std::sync::Mutex;

/// The name of the fleet, its extra host, and the lines of each step.
type Key = (String, Option<Extra>, Vec<Vec<&'static str>>);

static PLAYED: Mutex<BTreeMap<Key, Saved>> = Mutex::new(BTreeMap::new());

/// It ends early with the first failure.
pub fn after(task: &Task, count: usize, layout: Layout) -> World {
    let lines = task.steps[..count].iter().map(|step| step.lines.clone());
    let key = (layout.name(), task.extra, lines.collect());
    let saved = PLAYED.lock().expect("not poisoned").get(&key).cloned();
    if let Some(saved) = saved {
        return World::from(saved);
    }
    let world = play(task, count, layout);
    if world.failures.is_empty() && !world.truth(runs_a_program) {
        let saved = world.save();
        PLAYED.lock().expect("not poisoned").insert(key, saved);
    }
    world
}

/// Whatever ends a step is among the failures of the world.
fn play(task: &Task, count: usize, layout: Layout) -> World {
    let Some(last) = count.checked_sub(1) else {
        let mut world = World::new(layout, task.extra);
        let _ = world.set_up();
        return world;
    };
    let mut world = after(task, last, layout);
    if world.failures.is_empty() && steps::must_succeed(&mut world, &task.steps[last].lines).is_ok()
    {
        let _ = steps::let_things_settle(&mut world);
    }
    world
}

/// A copy would lack it. It is the daemon of a boot, or a receiver.
fn runs_a_program(fleet: &Fleet) -> bool {
    let mut processes = fleet.hosts.values().flat_map(|host| &host.processes);
    processes.any(|it| it.alive)
}
