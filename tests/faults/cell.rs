//! One cell: a task up to a step, a fault or two, the time while that lasts, and the way back to OK.

use crate::columns::{self, COLUMNS, Fault};
use crate::fleets::{LAYOUTS, Layout};
use crate::recovery::{self, STATUS};
use crate::tasks::{Step, Task};
use crate::world::{Failure, World};
use crate::{comeback, prefixes, steps};
use sim::Ran;
use sim::driver::{Driver, Ended, Host, operator, services};
use sim::judge::{advice, alarms, copies, truth};
use sim::model::{Millis, Resource};

/// How long a resync has run when the fault strikes.
const MIDDLE: Millis = 10_000;

/// How much longer than usual a command may take, until the operator presses ^C.
const PATIENCE: Millis = 45_000;

/// How many halves of a minute a cluster has for a failover: the fence, and one retry.
const FAILOVER_TIME: usize = 4;

#[derive(Clone, Copy)]
struct Row {
    task: &'static Task,
    step: usize,
    is_midway: bool,
}

pub struct Cell {
    /// `TASK/STEP/FAULT/FLEET`, or with `FAULT+SECOND`.
    pub name: String,
    row: Row,
    fault: Fault,
    /// It strikes while the first one lasts.
    second: Option<Fault>,
    layout: Layout,
}

pub fn all(tasks: &'static [Task]) -> Vec<Cell> {
    let mut cells = Vec::new();
    for task in tasks {
        for (index, step) in task.steps.iter().enumerate() {
            let name = format!("{}/{}", task.name, step.name);
            let row = |is_midway| Row {
                task,
                step: index,
                is_midway,
            };
            if step.stops_midway {
                cells.extend(cells_of(&format!("{name}-midway"), row(true)));
            }
            if step.stops_after {
                cells.extend(cells_of(&name, row(false)));
            }
            if step.has_pairs {
                cells.extend(pairs_of(&name, row(false)));
            }
        }
    }
    cells
}

/// The row's name chooses its first fleet, so no other row changes when one is added. A column is
/// left out only if no fleet of the task has its host.
fn cells_of(name: &str, row: Row) -> Vec<Cell> {
    let mut cells = Vec::new();
    for (column, fault) in COLUMNS.into_iter().enumerate() {
        let mut layouts = LAYOUTS.to_vec();
        layouts.retain(|layout| {
            let hosts = layout.hosts(row.task.extra);
            row.task.fits(layout) && fault.victim().is_none_or(|it| hosts.contains(&it))
        });
        if !layouts.is_empty() {
            let layout = layouts[(number_of(name) + column) % layouts.len()];
            let name = format!("{name}/{}/{}", fault.name(row.task), layout.name());
            cells.push(Cell {
                name,
                row,
                fault,
                second: None,
                layout,
            });
        }
    }
    cells
}

/// Each pair of columns in both orders, on the fleets with three replicas.
fn pairs_of(name: &str, row: Row) -> Vec<Cell> {
    let mut layouts = LAYOUTS.to_vec();
    layouts.retain(|layout| layout.has_three_replicas() && row.task.fits(layout));
    let hosts = layouts[0].hosts(row.task.extra);
    let mut faults = COLUMNS.to_vec();
    faults.retain(|fault| fault.victim().is_none_or(|it| hosts.contains(&it)));

    let mut cells = Vec::new();
    for (column, &fault) in faults.iter().enumerate() {
        for (second_column, &second) in faults.iter().enumerate() {
            if fault == second {
                continue;
            }
            // The two orders of a pair get different fleets.
            let turn = column + second_column + usize::from(column > second_column);
            let layout = layouts[(number_of(name) + turn) % layouts.len()];
            let pair = format!("{}+{}", fault.name(row.task), second.name(row.task));
            cells.push(Cell {
                name: format!("{name}/{pair}/{}", layout.name()),
                row,
                fault,
                second: Some(second),
                layout,
            });
        }
    }
    cells
}

/// The same on every machine, and with every Rust.
pub fn number_of(name: &str) -> usize {
    crc32fast::hash(name.as_bytes()) as usize / 2
}

impl Cell {
    pub fn play(&self) -> Vec<Failure> {
        let Row {
            task,
            step,
            is_midway,
        } = self.row;
        let done = step + usize::from(!is_midway);
        let mut world = prefixes::after(task, done, self.layout);
        if world.failures.is_empty() {
            // Whatever has ended it is among the failures.
            let _ = self.play_on(&mut world, &task.steps[done..]);
        }
        world.failures
    }

    /// `left` are the steps that the task has not finished.
    fn play_on(&self, world: &mut World, left: &[Step]) -> Result<(), Ended> {
        let Row {
            task, is_midway, ..
        } = self.row;
        let needs_no_command = is_for_the_cluster(world, self.fault);
        let were_on = match is_midway {
            true => self.strike_midway(world, &left[0])?,
            false => self.strike(world, "")?,
        };
        if let Some(second) = self.second {
            self.add_second_fault(world, second, &were_on)?;
        } else {
            self.fault.go_on(world, &were_on)?;
            let_the_services_act(world)?;
            if needs_no_command {
                comeback::judge_without_commands(world, &[]);
            }
        }
        self.judge_while_it_lasts(world)?;

        world.remark("The repair");
        self.fault.repair(world, task)?;
        if let Some(second) = self.second {
            second.repair(world, task)?;
        }
        columns::boot(world, &were_on)?;
        let mut is_ok = recovery::put_in_order(world)?;
        let mut is_refused = false;
        if left.len() > usize::from(is_midway) || is_midway && !is_ok {
            is_refused = !finish(world, left, is_midway, is_ok)?;
            is_ok = recovery::put_in_order(world)?;
        }
        judge_the_end(world, !is_refused && !is_ok)
    }

    /// Returns the hosts that were on.
    fn strike(&self, world: &mut World, moment: &str) -> Result<Vec<Host>, Ended> {
        let were_on = world.living();
        world.remark("The fault");
        for action in self.fault.actions(world, self.row.task) {
            world.play(format!("{moment}{action}"))?;
        }
        Ok(were_on)
    }

    /// The timers and the cluster have seen the first fault, but no person has. The hosts of a
    /// reboot or a blackout are still off.
    fn add_second_fault(
        &self,
        world: &mut World,
        second: Fault,
        were_on: &[Host],
    ) -> Result<(), Ended> {
        self.fault.go_down(world)?;
        let_the_services_act(world)?;
        let needs_no_command = is_for_the_cluster(world, second);
        let were_down = world.truth(truth::missing_guests);
        let are_on = world.living();

        world.remark("The second fault");
        for action in second.actions(world, self.row.task) {
            world.play(action)?;
        }
        second.go_on(world, &are_on)?;

        // A host that has died meanwhile does not come back.
        let mut returning = were_on.to_vec();
        returning.retain(|host| second != Fault::Death(host));
        if self.fault.victim().is_none_or(|it| returning.contains(&it)) {
            self.fault.come_back(world, &returning)?;
        }
        let_the_services_act(world)?;
        if needs_no_command {
            comeback::judge_without_commands(world, &were_down);
        }
        Ok(())
    }

    /// The fault strikes while the step's last command waits, or in the resync that it has begun.
    fn strike_midway(&self, world: &mut World, step: &Step) -> Result<Vec<Host>, Ended> {
        let (last, first) = step.lines.split_last().expect("a line");
        steps::must_succeed(world, first)?;
        let Some((host, command)) = last.split_once("$ xen-migrate ") else {
            steps::must_succeed(world, &[last])?;
            // Only the timer connects a link that DRBD has given up.
            if world.layout.has_direct_cable() {
                services::timers(world)?;
            }
            world.play(format!("wait {MIDDLE}ms"))?;
            if !world.truth(truth::has_resync) {
                return Err(fail_for_no_resync(world, last));
            }
            return self.strike(world, "");
        };
        let command = format!("xen-migrate {command}");
        if let Some(moment) = step.moment {
            return self.strike_at(world, moment, host, &command);
        }
        let Some((middle, end)) = rehearse(world, host, &command) else {
            steps::must_succeed(world, &[last])?;
            return Err(fail_for_no_resync(world, last));
        };
        let were_on = self.strike(world, &format!("in {middle}ms: "))?;
        // Who reboots a host has stopped waiting, and nobody waits for ever.
        let patience = match self.fault {
            Fault::Reboot(_) => middle,
            _ => end + PATIENCE,
        };
        steps::type_in(world, &format!("{host} for {patience}ms"), &command)?;
        Ok(were_on)
    }

    fn strike_at(
        &self,
        world: &mut World,
        moment: &str,
        host: &str,
        command: &str,
    ) -> Result<Vec<Host>, Ended> {
        let were_on = self.strike(world, &format!("{moment}: "))?;
        if let Fault::Reboot(_) = self.fault {
            world.play(format!("{moment}: terminate {host}"))?;
        }
        steps::type_in(world, &format!("{host} for 2m"), command)?;
        if world.lab().planned() > 0 {
            return Err(steps::fail(world, format!("`{moment}` has not come"), ""));
        }
        Ok(were_on)
    }

    fn judge_while_it_lasts(&self, world: &mut World) -> Result<(), Ended> {
        judge_the_guests(world);
        if self.fault.spares_guests() || self.second.is_some_and(Fault::spares_guests) {
            let mut copy = world.copy();
            let _ = self.end_the_guest(&mut copy);
            world.take_failures_of(copy);
        }
        let Some(host) = world.in_service().first().copied() else {
            return Ok(());
        };
        let status = world.run(host, STATUS)?;
        for advice in advice::printed_by(&status) {
            world.note(advice::judge(&world.hosts.lab, &status, &advice));
        }
        operator::follow(world, &status)
    }

    fn end_the_guest(&self, world: &mut World) -> Result<(), Ended> {
        let mut guests = self.row.task.subjects.iter();
        let Some(guest) = guests.find(|it| world.truth(|fleet| truth::works(fleet, it))) else {
            return Ok(());
        };
        world.play(format!("guest {guest} ends -"))?;
        services::half_a_minute(world)?;
        judge_the_guests(world);
        Ok(())
    }
}

/// Whether it is a death, and the cluster says that it is ready for one.
fn is_for_the_cluster(world: &World, fault: Fault) -> bool {
    matches!(fault, Fault::Death(_)) && comeback::is_cluster_ready(world)
}

/// The timers run once, and a cluster has the time for a failover.
fn let_the_services_act(world: &mut World) -> Result<(), Ended> {
    for round in 0..FAILOVER_TIME {
        services::half_a_minute(world)?;
        if round == 1 {
            services::timers(world)?;
        }
        if round >= 1 && world.truth(truth::missing_guests).is_empty() {
            break;
        }
    }
    Ok(())
}

fn judge_the_guests(world: &mut World) {
    world.note(alarms::judge(&world.hosts.lab));
    comeback::judge(world);
}

/// Runs a command on a copy. Returns when it is in the middle of the resync, or of filling a slow
/// disk, and when it ends.
fn rehearse(world: &World, host: &str, command: &str) -> Option<(Millis, Millis)> {
    let mut copy = world.copy();
    let began = copy.lab().clock();
    if !matches!(steps::type_in(&mut copy, host, command), Ok(None)) {
        return None;
    }
    let end = copy.lab().clock() - began;
    if world.truth(|fleet| fleet.disk_speed.is_some()) {
        return Some((end / 2, end));
    }
    let journal = copy.lab().journal();
    let line = journal.lines().find(|it| it.contains(": web resync to "))?;
    let seconds = line.split_whitespace().next()?;
    let resync: Millis = seconds.replace('.', "").parse().ok()?;
    Some((resync - began + MIDDLE, end))
}

/// The row would test less than its name says.
fn fail_for_no_resync(world: &mut World, line: &str) -> Ended {
    steps::fail(world, format!("`{line}` begins no resync"), "")
}

/// Goes on with the task. False: a command is refused, as it may be after a failover.
fn finish(
    world: &mut World,
    mut steps: &[Step],
    is_midway: bool,
    is_ok: bool,
) -> Result<bool, Ended> {
    world.remark("The rest of the task");
    if is_midway {
        // The manual says to type it again. It is refused if the advice has done that already.
        let last = steps[0].lines.last().expect("a line");
        if !is_ok && last.contains("$ xen-migrate disk ") {
            steps::perform(world, last)?;
        }
        steps = &steps[1..];
    }
    for step in steps {
        steps::wait_for_resyncs(world)?;
        if let Some(ran) = steps::perform_all(world, &step.lines)? {
            return Ok(has_failed(&ran));
        }
    }
    Ok(true)
}

/// Whether one of our commands has begun its work and not ended it, which is no refusal.
fn has_failed(ran: &Ran) -> bool {
    ran.command.starts_with("xen-migrate") && matches!(ran.code, 1 | 5)
}

/// Each guest works, unless no copy of it is left. `owes_ok`: no step was refused, and the
/// operator has not seen OK.
fn judge_the_end(world: &mut World, owes_ok: bool) -> Result<(), Ended> {
    world.note(alarms::judge(&world.hosts.lab));
    let mut lost = world.truth(|fleet| Vec::from_iter(fleet.guests.keys().cloned()));
    lost.retain(|guest| is_lost(world, guest));
    let mut missing = world.truth(truth::missing_guests).into_iter();
    let down = missing.find(|it| !lost.contains(it));
    if down.is_none() && !(owes_ok && lost.is_empty()) {
        return Ok(());
    }
    let Some(host) = world.in_service().first().copied() else {
        return Ok(());
    };
    let status = world.run(host, STATUS)?;
    let problem = recovery::first_problem(&status);
    if let Some(guest) = down {
        world.fail(
            "NeverStarts",
            format!("no advice starts {guest}: {problem}"),
            "expect exit 0",
        );
    } else if status.code != 0 {
        world.fail(
            "NeverOk",
            format!("no advice ends this: {problem}"),
            "expect exit 0",
        );
    }
    Ok(())
}

/// No machine has a whole copy of one of its disks, however old.
fn is_lost(world: &World, guest: &str) -> bool {
    let has_copy = |resource: &Resource| {
        let mut replicas = resource.on.iter();
        replicas.any(|(host, it)| !world.scrapped.contains(&host.as_str()) && copies::is_whole(it))
    };
    world.truth(|fleet| !truth::resources_of(fleet, guest).into_iter().all(has_copy))
}
