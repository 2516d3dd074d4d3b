//! The three hosts, and everything that can happen next.

use super::decisions::{Decisions, Link, View};
use stateright::{Model, Property};
use xen_drbd::core::start::claim::Proof;

pub const NEVER_TWICE: &str = "web never runs twice";
pub const NEVER_OLD: &str = "web never starts on old data";
/// These three must be found: otherwise the model does nothing.
pub const ARRIVES: &str = "the target starts web without the third host";
pub const ROLLS_BACK: &str = "the source starts web again without the third host";
pub const THIRD_STARTS: &str = "the third host starts web";

pub const SOURCE: usize = 0;
pub const TARGET: usize = 1;
const THIRD: usize = 2;
const PAIRS: [(usize, usize); 3] = [(SOURCE, TARGET), (SOURCE, THIRD), (TARGET, THIRD)];

pub struct ColdWalk {
    has_quorum: bool,
    without: Option<Safeguard>,
    decisions: Decisions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Safeguard {
    /// The third host counts only if it is StandAlone. Without this, it is enough that it is away.
    DisconnectThirds,
    /// It is disconnected before the shutdown.
    WhileItRuns,
    /// The connections are checked again after the promotion.
    SecondLook,
}

/// What the move does before it asks the target to start the domU.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Preparation {
    Disconnect(usize),
    /// The move ends unless this host is connected to its partner alone.
    Check(usize),
    ShutDown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Move {
    /// So many steps are done.
    Preparing(usize),
    /// The target may start it at any time, and so may the source, which has got no answer.
    Asked,
    Failed,
}

/// A start, with what it has decided on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Program {
    Idle,
    Promoting(View),
    Checking(View),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Host {
    is_primary: bool,
    runs: bool,
    program: Program,
    has_row: bool,
    holds_off: bool,
    /// Its disk has all that the guest has written.
    is_newest: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    hosts: [Host; 3],
    connected: [[bool; 3]; 3],
    cold_move: Move,
    has_started_old: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// The next step of the move.
    Prepare,
    /// The next step of a start.
    Step(usize),
    Stop(usize),
    /// The host ends the move, and calls the third one again.
    Recover(usize),
    /// After a power failure.
    Reboot(usize),
    Lose(usize, usize),
    /// With the resync.
    Connect(usize, usize),
}

impl World {
    fn set_connected(&mut self, a: usize, b: usize, is_connected: bool) {
        (self.connected[a][b], self.connected[b][a]) = (is_connected, is_connected);
    }

    fn may_connect(&self, a: usize, b: usize) -> bool {
        let (first, second) = (self.hosts[a], self.hosts[b]);
        let is_disconnected_for_move = b == THIRD && first.holds_off;
        let are_both_primary = first.is_primary && second.is_primary;
        let has_old_primary = [first, second]
            .iter()
            .any(|it| it.is_primary && !it.is_newest);
        !is_disconnected_for_move && !are_both_primary && !has_old_primary
    }

    /// An old disk catches up with each connected one, also by way of another.
    fn resync(&mut self) {
        for (a, b) in PAIRS.into_iter().chain(PAIRS) {
            if self.connected[a][b] && (self.hosts[a].is_newest || self.hosts[b].is_newest) {
                (self.hosts[a].is_newest, self.hosts[b].is_newest) = (true, true);
            }
        }
    }

    /// Every guest writes all the time, unless it lacks its quorum.
    fn write(&mut self, needs_quorum: bool) {
        for host in 0..3 {
            let connected = self.connected[host];
            if !self.hosts[host].runs || needs_quorum && !connected.contains(&true) {
                continue;
            }
            for other in (0..3).filter(|other| *other != host) {
                self.hosts[other].is_newest &= connected[other];
            }
        }
    }

    fn stop(&mut self, host: usize) {
        (self.hosts[host].runs, self.hosts[host].is_primary) = (false, false);
    }

    fn is_preparing(&self) -> bool {
        matches!(self.cold_move, Move::Preparing(_))
    }

    fn is_broken(&self) -> bool {
        self.has_started_old || self.runs_twice()
    }

    fn runs_twice(&self) -> bool {
        self.hosts.iter().filter(|host| host.runs).count() > 1
    }
}

impl ColdWalk {
    pub fn new(has_quorum: bool, without: Option<Safeguard>) -> ColdWalk {
        ColdWalk {
            has_quorum,
            without,
            decisions: Decisions::new(has_quorum),
        }
    }

    fn view(&self, world: &World, host: usize) -> View {
        let here = world.hosts[host];
        let seems_held_off =
            here.holds_off || here.has_row && self.without == Some(Safeguard::DisconnectThirds);
        let link = |peer: usize| {
            if world.connected[host][peer] && world.hosts[peer].is_primary {
                Link::Primary
            } else if world.connected[host][peer] {
                Link::Secondary
            } else if peer == THIRD && seems_held_off {
                Link::StandAlone
            } else {
                Link::Connecting
            }
        };
        View {
            host,
            is_primary: here.is_primary,
            has_row: here.has_row,
            links: [SOURCE, TARGET, THIRD].map(link),
        }
    }

    fn preparations(&self) -> Vec<Preparation> {
        use Preparation::{Check, Disconnect, ShutDown};
        let disconnect_for_move = [
            Disconnect(SOURCE),
            Check(SOURCE),
            Disconnect(TARGET),
            Check(TARGET),
        ];
        match self.without {
            Some(Safeguard::DisconnectThirds) => vec![Check(SOURCE), Check(TARGET), ShutDown],
            Some(Safeguard::WhileItRuns) => {
                [ShutDown].into_iter().chain(disconnect_for_move).collect()
            }
            Some(Safeguard::SecondLook) | None => {
                disconnect_for_move.into_iter().chain([ShutDown]).collect()
            }
        }
    }

    fn prepare(&self, world: &mut World, done: usize) {
        let steps = self.preparations();
        world.cold_move = if done + 1 == steps.len() {
            Move::Asked
        } else {
            Move::Preparing(done + 1)
        };
        match steps[done] {
            Preparation::Disconnect(host) => {
                world.hosts[host].holds_off = !world.connected[host][THIRD];
            }
            Preparation::Check(host) => {
                let link = self.view(world, host).links[THIRD];
                if link != Link::StandAlone || !world.connected[SOURCE][TARGET] {
                    world.cold_move = Move::Failed;
                }
            }
            Preparation::ShutDown => world.stop(SOURCE),
        }
    }

    fn step(&self, world: &mut World, host: usize) {
        let view = self.view(world, host);
        let here = &mut world.hosts[host];
        match here.program {
            Program::Idle if self.decisions.proof(view).is_some() => {
                here.program = Program::Promoting(view);
            }
            Program::Idle => {}
            Program::Promoting(_) if view.links.contains(&Link::Primary) => {
                here.program = Program::Idle;
            }
            Program::Promoting(before) => {
                here.is_primary = true;
                here.program = Program::Checking(before);
            }
            Program::Checking(before) => {
                here.runs = self.without == Some(Safeguard::SecondLook)
                    || self.decisions.holds(before, view);
                here.is_primary = here.runs;
                here.program = Program::Idle;
                world.has_started_old |= here.runs && !here.is_newest;
            }
        }
    }

    /// The host is about to create the domU, because the third one is held off.
    fn starts_without_third(&self, world: &World, host: usize) -> bool {
        let Program::Checking(before) = world.hosts[host].program else {
            return false;
        };
        self.decisions.proof(before) == Some(Proof::DisconnectedForMove)
            && self.decisions.holds(before, self.view(world, host))
    }
}

impl Model for ColdWalk {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        let host = |host: usize| Host {
            is_primary: host == SOURCE,
            runs: host == SOURCE,
            program: Program::Idle,
            has_row: host != THIRD,
            holds_off: false,
            is_newest: host != THIRD,
        };
        let mut world = World {
            hosts: [SOURCE, TARGET, THIRD].map(host),
            connected: [[false; 3]; 3],
            cold_move: Move::Preparing(0),
            has_started_old: false,
        };
        world.set_connected(SOURCE, TARGET, true);
        vec![world]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        if world.is_broken() {
            return;
        }
        if world.is_preparing() {
            events.push(Event::Prepare);
        }
        for (host, here) in world.hosts.iter().enumerate() {
            events.push(Event::Reboot(host));
            if host == SOURCE && world.is_preparing() {
                continue;
            }
            if here.runs {
                events.push(Event::Stop(host));
            } else if !here.has_row || world.cold_move == Move::Asked {
                events.push(Event::Step(host));
            }
            if here.has_row && here.program == Program::Idle {
                events.push(Event::Recover(host));
            }
        }
        for (a, b) in PAIRS {
            if world.connected[a][b] {
                events.push(Event::Lose(a, b));
            } else if world.may_connect(a, b) {
                events.push(Event::Connect(a, b));
            }
        }
    }

    fn next_state(&self, last: &World, event: Event) -> Option<World> {
        let mut world = last.clone();
        match event {
            Event::Prepare => {
                let Move::Preparing(done) = world.cold_move else {
                    return None;
                };
                self.prepare(&mut world, done);
            }
            Event::Step(host) => self.step(&mut world, host),
            Event::Stop(host) => world.stop(host),
            Event::Recover(host) => {
                (world.hosts[host].has_row, world.hosts[host].holds_off) = (false, false);
            }
            Event::Reboot(host) => {
                world.stop(host);
                world.hosts[host].program = Program::Idle;
                world.hosts[host].holds_off = false;
                for other in 0..3 {
                    world.set_connected(host, other, false);
                }
                if host == SOURCE && world.is_preparing() {
                    world.cold_move = Move::Failed;
                }
            }
            Event::Lose(a, b) => world.set_connected(a, b, false),
            Event::Connect(a, b) => world.set_connected(a, b, true),
        }
        world.resync();
        world.write(self.has_quorum);
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NEVER_TWICE, |_, world: &World| !world.runs_twice()),
            Property::always(NEVER_OLD, |_, world: &World| !world.has_started_old),
            Property::sometimes(ARRIVES, |walk: &Self, world| {
                walk.starts_without_third(world, TARGET)
            }),
            Property::sometimes(ROLLS_BACK, |walk: &Self, world| {
                walk.starts_without_third(world, SOURCE)
            }),
            Property::sometimes(THIRD_STARTS, |_, world: &World| world.hosts[THIRD].runs),
        ]
    }
}
