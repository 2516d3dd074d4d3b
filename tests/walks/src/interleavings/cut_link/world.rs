//! The hosts, the requests between them, and everything that can happen next.

use super::decisions::{Decisions, Metadata, Request, View};
use stateright::{Model, Property};
use std::collections::BTreeSet;
use xen_drbd::core::drbd::DrbdVersion;

pub const NEVER_TWICE: &str = "web never runs twice";
pub const NEVER_OLD: &str = "web never starts on old data";
pub const NEVER_ALL_OUTDATED: &str =
    "a replica with all writes is always left that is not outdated";
/// Must be found: otherwise the model does nothing.
pub const STARTED_ALONE: &str = "a host starts web without DRBD's link";

pub struct CutLinkWalk {
    drbd: DrbdVersion,
    hosts: usize,
    without: Option<Safeguard>,
    decisions: Decisions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Safeguard {
    /// A host that has asked for an equal replica does not yield to a later name.
    Bid,
    BidOnDisk,
    /// The other hosts confirm again after the promotion.
    SecondRequest,
    /// A host compares the asker's generation with its own.
    Generations,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Program {
    Idle,
    /// It waits for the answer. A request with a bid comes before the promotion, any other after it.
    Asking(Request),
    Promoting {
        is_alone: bool,
    },
    Checking {
        is_alone: bool,
    },
    Creating {
        is_alone: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Host {
    is_on: bool,
    is_primary: bool,
    is_outdated: bool,
    has_bid: bool,
    runs: bool,
    program: Program,
    metadata: Metadata,
    /// Its disk has all that the guest has written.
    is_newest: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    hosts: Vec<Host>,
    is_connected: bool,
    /// The requests for whose answer nobody waits.
    orphans: BTreeSet<Request>,
    last_generation: u8,
    /// How many more kills, power failures and lost answers there may be.
    faults: u8,
    /// How often DRBD may still connect.
    repairs: u8,
    has_started_old: bool,
    has_started_alone: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// The next step of a start.
    Step(usize),
    Write(usize),
    Stop(usize),
    /// The timer of the first host looks after the second.
    Timer(usize, usize),
    /// The program ends without a rollback. A cut of ssh does no more than that to a request.
    Kill(usize),
    PowerOff(usize),
    Boot(usize),
    Arrive(Request),
    Cut,
    /// With the resync.
    Connect,
}

impl World {
    /// Without the peers, unless one has begun already.
    fn begin_generation(&mut self, host: usize) {
        let metadata = &mut self.hosts[host].metadata;
        if !self.is_connected && metadata.bitmap == 0 {
            self.last_generation += 1;
            metadata.bitmap = metadata.current;
            metadata.current = self.last_generation;
        }
    }

    /// `None`: a split brain, or the one that is behind is Primary.
    fn connect(&mut self) -> Option<()> {
        let source = (0..2).find(|&host| {
            let (source, target) = (self.hosts[host], self.hosts[1 - host]);
            let (ours, theirs) = (source.metadata, target.metadata);
            let is_ahead = ours.current == theirs.current || ours.bitmap == theirs.current;
            is_ahead && !source.is_outdated && !target.is_primary
        })?;
        self.hosts[source].metadata.bitmap = 0;
        let (from, target) = (self.hosts[source], &mut self.hosts[1 - source]);
        (target.metadata, target.is_newest) = (from.metadata, from.is_newest);
        target.is_outdated = false;
        self.is_connected = true;
        Some(())
    }

    fn end_program(&mut self, host: usize) {
        if let Program::Asking(request) = self.hosts[host].program {
            self.orphans.insert(request);
        }
        self.hosts[host].program = Program::Idle;
    }

    fn request(&self, from: usize, to: usize, has_bid: bool) -> Request {
        let Metadata { current, bitmap } = self.hosts[from].metadata;
        Request {
            from,
            to,
            current,
            bitmap,
            has_bid,
        }
    }

    fn view(&self, host: usize) -> View {
        let here = self.hosts[host];
        View {
            is_primary: here.is_primary,
            is_outdated: here.is_outdated,
            has_bid: here.has_bid,
            metadata: here.metadata,
            peer: self.is_connected.then(|| self.hosts[1 - host].is_primary),
        }
    }
}

impl CutLinkWalk {
    pub fn new(drbd: DrbdVersion, hosts: usize, without: Option<Safeguard>) -> CutLinkWalk {
        CutLinkWalk {
            drbd,
            hosts,
            without,
            decisions: Decisions::default(),
        }
    }

    /// Returns whether the host that is asked confirms.
    fn deliver(&self, world: &mut World, request: Request) -> bool {
        let mut view = world.view(request.to);
        match self.without {
            Some(Safeguard::Bid) => view.has_bid = false,
            Some(Safeguard::Generations) => view.metadata.current = request.current,
            _ => {}
        }
        let there = &mut world.hosts[request.to];
        let yields = there.is_on && self.decisions.yields(view, request);
        there.is_outdated |= yields;
        yields
    }

    /// The next step of a start. `None`: it is rolled back.
    fn step(&self, world: &mut World, host: usize) -> Option<Program> {
        let view = world.view(host);
        let first_peer = usize::from(host == 0);
        match world.hosts[host].program {
            Program::Idle => {
                // An interrupted claim may have left it Primary.
                world.hosts[host].is_primary = false;
                if view.is_outdated {
                    return None;
                }
                if world.is_connected {
                    return Some(Program::Promoting { is_alone: false });
                }
                world.hosts[host].has_bid = true;
                Some(Program::Asking(world.request(host, first_peer, true)))
            }
            Program::Asking(request) => {
                if !self.deliver(world, request) {
                    return None;
                }
                let next = (request.to + 1..self.hosts).find(|other| *other != host);
                Some(match next {
                    Some(to) => Program::Asking(Request { to, ..request }),
                    None if request.has_bid => Program::Promoting { is_alone: true },
                    None => Program::Creating { is_alone: true },
                })
            }
            // A connected Primary refuses. Fencing refuses without the peer, unless it was lifted.
            Program::Promoting { is_alone } => {
                if view.is_outdated || !view.peer.map_or(is_alone, |is_primary| !is_primary) {
                    return None;
                }
                world.hosts[host].is_primary = true;
                Some(Program::Checking { is_alone })
            }
            Program::Checking { is_alone } => {
                if !self.decisions.holds(view, is_alone) {
                    return None;
                }
                let asks_again = self.without != Some(Safeguard::SecondRequest);
                Some(if is_alone && !world.is_connected && asks_again {
                    Program::Asking(world.request(host, first_peer, false))
                } else {
                    Program::Creating { is_alone }
                })
            }
            Program::Creating { is_alone } => {
                world.hosts[host].runs = true;
                world.has_started_old |= !world.hosts[host].is_newest;
                world.has_started_alone |= is_alone;
                Some(Program::Idle)
            }
        }
    }

    fn run_timer(&self, world: &mut World, host: usize, other: usize) {
        let here = world.hosts[host];
        if world.is_connected {
            let has_orphan = world.orphans.iter().any(|it| it.from == host);
            world.hosts[host].has_bid &= has_orphan || here.program != Program::Idle;
        } else if here.metadata.bitmap != 0 && !here.is_outdated {
            let request = world.request(host, other, false);
            self.deliver(world, request);
        }
    }
}

impl Model for CutLinkWalk {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        let host = Host {
            is_on: true,
            is_primary: false,
            is_outdated: false,
            has_bid: false,
            runs: false,
            program: Program::Idle,
            metadata: Metadata {
                current: 1,
                bitmap: 0,
            },
            is_newest: true,
        };
        let is_pair = self.hosts == 2;
        vec![World {
            hosts: vec![host; self.hosts],
            is_connected: is_pair,
            orphans: BTreeSet::new(),
            last_generation: 1,
            faults: 2,
            repairs: if is_pair { 2 } else { 0 },
            has_started_old: false,
            has_started_alone: false,
        }]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        for (host, here) in world.hosts.iter().enumerate() {
            if !here.is_on {
                events.push(Event::Boot(host));
                continue;
            }
            if here.runs {
                events.extend([Event::Write(host), Event::Stop(host)]);
            } else {
                events.push(Event::Step(host));
            }
            let others = (0..self.hosts).filter(|other| *other != host);
            events.extend(others.map(|other| Event::Timer(host, other)));
            if world.faults > 0 {
                events.push(Event::PowerOff(host));
                events.extend((here.program != Program::Idle).then_some(Event::Kill(host)));
            }
        }
        events.extend(world.orphans.iter().copied().map(Event::Arrive));
        if world.is_connected {
            events.push(Event::Cut);
        } else if world.repairs > 0 && world.hosts.iter().all(|host| host.is_on) {
            events.push(Event::Connect);
        }
    }

    fn next_state(&self, last: &World, event: Event) -> Option<World> {
        let mut world = last.clone();
        match event {
            Event::Step(host) => {
                let next = self.step(&mut world, host);
                world.hosts[host].is_primary &= next.is_some();
                world.hosts[host].program = next.unwrap_or(Program::Idle);
            }
            Event::Write(host) => {
                world.begin_generation(host);
                for other in (0..self.hosts).filter(|other| *other != host) {
                    world.hosts[other].is_newest &= world.is_connected;
                }
            }
            Event::Stop(host) => {
                let here = &mut world.hosts[host];
                (here.runs, here.is_primary) = (false, false);
            }
            Event::Timer(host, other) => self.run_timer(&mut world, host, other),
            Event::Kill(host) => {
                world.faults -= 1;
                world.end_program(host);
            }
            Event::PowerOff(host) => {
                world.faults -= 1;
                world.end_program(host);
                world.is_connected = false;
                let here = &mut world.hosts[host];
                (here.is_on, here.is_primary, here.runs) = (false, false, false);
                here.has_bid &= self.without != Some(Safeguard::BidOnDisk);
            }
            Event::Boot(host) => world.hosts[host].is_on = true,
            Event::Arrive(request) => {
                world.orphans.remove(&request);
                self.deliver(&mut world, request);
            }
            Event::Cut => world.is_connected = false,
            Event::Connect => {
                world.repairs -= 1;
                world.connect()?;
            }
        }
        // DRBD 8.4 does not wait for a write to begin a generation.
        for host in 0..self.hosts {
            if self.drbd == DrbdVersion::V84 && world.hosts[host].is_primary {
                world.begin_generation(host);
            }
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NEVER_TWICE, |_, world: &World| {
                world.hosts.iter().filter(|host| host.runs).count() < 2
            }),
            Property::always(NEVER_OLD, |_, world: &World| !world.has_started_old),
            Property::always(NEVER_ALL_OUTDATED, |_, world: &World| {
                world
                    .hosts
                    .iter()
                    .any(|host| host.is_newest && !host.is_outdated)
            }),
            Property::sometimes(STARTED_ALONE, |_, world: &World| world.has_started_alone),
        ]
    }
}
