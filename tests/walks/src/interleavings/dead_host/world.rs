//! The two hosts, and everything that can happen next.

use super::decisions::{Decisions, Metadata, View};
use stateright::{Model, Property};
use xen_drbd::core::drbd::DrbdVersion;

pub const NEVER_TWICE: &str = "web never runs twice";
pub const NEVER_OLD: &str = "web never starts on old data";
/// Must be found: otherwise the model does nothing.
pub const STARTED_ALONE: &str = "a host that has booted alone starts web";

const POWER_FAILURES: u8 = 3;
const CUTS: u8 = 2;

pub struct DeadHostWalk {
    pub drbd: DrbdVersion,
    pub operator: Operator,
    pub without: Option<Safeguard>,
    decisions: Decisions,
}

/// Either calls a host dead only while it is off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operator {
    /// Not on a host that has fallen behind it.
    Careful,
    SeesOnlyThePower,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Safeguard {
    /// The word counts only while the bitmap UUID is the same.
    Metadata,
    /// That is checked again after the promotion.
    SecondLook,
    /// The disk must be ahead of the dead host, so a stopped one is made to begin a generation.
    OwnGeneration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Program {
    Idle,
    Promoting { by_word: bool },
    Checking { by_word: bool },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Host {
    is_on: bool,
    is_primary: bool,
    runs: bool,
    program: Program,
    metadata: Metadata,
    /// Its disk has all that the guest has written.
    is_newest: bool,
    /// Its metadata when the other host was called dead.
    word: Option<Metadata>,
    has_booted_since_word: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    hosts: [Host; 2],
    is_connected: bool,
    is_cut: bool,
    last_generation: u8,
    power_failures: u8,
    cuts: u8,
    has_started_old: bool,
    has_started_alone: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    PowerOff(usize),
    Boot(usize),
    Cut,
    Mend,
    /// With the resync.
    Connect,
    /// On this host, the other one is called dead.
    CallDead(usize),
    Stop(usize),
    /// The next step of a start.
    Step(usize),
}

impl World {
    /// Without the peer, unless one has begun already.
    fn begin_generation(&mut self, host: usize) {
        let metadata = &mut self.hosts[host].metadata;
        if !self.is_connected && metadata.bitmap == 0 {
            self.last_generation += 1;
            metadata.bitmap = metadata.current;
            metadata.current = self.last_generation;
        }
    }

    /// Every guest writes, all the time.
    fn write(&mut self) {
        for host in 0..2 {
            if self.hosts[host].runs && !self.is_connected {
                self.begin_generation(host);
                self.hosts[1 - host].is_newest = false;
            }
        }
    }

    /// The host from which the other one is brought up to date. `None`: a split brain, or the one
    /// that is behind is Primary.
    fn sync_source(&self) -> Option<usize> {
        (0..2).find(|&host| {
            let (source, target) = (self.hosts[host], self.hosts[1 - host]);
            let (ours, theirs) = (source.metadata, target.metadata);
            !target.is_primary && (ours.current == theirs.current || ours.bitmap == theirs.current)
        })
    }

    fn connect(&mut self, source: usize) {
        self.is_connected = true;
        self.hosts[source].metadata.bitmap = 0;
        self.hosts[1 - source].metadata = self.hosts[source].metadata;
        self.hosts[1 - source].is_newest = self.hosts[source].is_newest;
    }
}

impl DeadHostWalk {
    pub fn new(drbd: DrbdVersion, operator: Operator, without: Option<Safeguard>) -> DeadHostWalk {
        DeadHostWalk {
            drbd,
            operator,
            without,
            decisions: Decisions::default(),
        }
    }

    fn view(&self, world: &World, host: usize) -> View {
        let here = world.hosts[host];
        let is_checking = matches!(here.program, Program::Checking { .. });
        // Metadata that proves the word, whatever the disk has.
        let blind = Metadata {
            current: 2,
            bitmap: 1,
        };
        let word = here.word.map(|then| match self.without {
            Some(Safeguard::Metadata) => (blind, blind),
            Some(Safeguard::SecondLook) if is_checking => (blind, blind),
            Some(Safeguard::OwnGeneration) if is_checking || then == here.metadata => {
                (blind, blind)
            }
            _ => (then, here.metadata),
        });
        View {
            is_primary: here.is_primary,
            peer: world.is_connected.then(|| world.hosts[1 - host].is_primary),
            word,
        }
    }

    /// DRBD 8.4 does not wait for a write to begin a generation.
    fn after_promotion_or_loss(&self, world: &mut World) {
        for host in 0..2 {
            if self.drbd == DrbdVersion::V84 && world.hosts[host].is_primary {
                world.begin_generation(host);
            }
        }
    }

    fn step(&self, world: &mut World, host: usize) {
        let view = self.view(world, host);
        let here = &mut world.hosts[host];
        match here.program {
            Program::Idle => {
                if self.decisions.may_start(view) {
                    let by_word = view.peer.is_none();
                    here.program = Program::Promoting { by_word };
                }
            }
            // A connected Primary refuses. Fencing refuses without the peer, unless it was lifted.
            Program::Promoting { by_word } => {
                here.is_primary = view.peer.map_or(by_word, |is_primary| !is_primary);
                here.program = if here.is_primary {
                    Program::Checking { by_word }
                } else {
                    Program::Idle
                };
            }
            Program::Checking { by_word } => {
                here.runs = self.decisions.holds(view, by_word);
                here.is_primary = here.runs;
                here.program = Program::Idle;
                world.has_started_old |= here.runs && !here.is_newest;
                world.has_started_alone |= here.runs && by_word && here.has_booted_since_word;
            }
        }
    }

    fn would_call_dead(&self, world: &World, host: usize) -> bool {
        let (here, other) = (world.hosts[host], world.hosts[1 - host]);
        let is_behind = other.metadata.bitmap != 0;
        !other.is_on
            && here.program == Program::Idle
            && (!is_behind || self.operator == Operator::SeesOnlyThePower)
    }
}

impl Model for DeadHostWalk {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        let host = Host {
            is_on: true,
            is_primary: false,
            runs: false,
            program: Program::Idle,
            metadata: Metadata {
                current: 1,
                bitmap: 0,
            },
            is_newest: true,
            word: None,
            has_booted_since_word: false,
        };
        vec![World {
            hosts: [host; 2],
            is_connected: true,
            is_cut: false,
            last_generation: 1,
            power_failures: 0,
            cuts: 0,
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
            events.push(if here.runs {
                Event::Stop(host)
            } else {
                Event::Step(host)
            });
            if world.power_failures < POWER_FAILURES {
                events.push(Event::PowerOff(host));
            }
            if self.would_call_dead(world, host) {
                events.push(Event::CallDead(host));
            }
        }
        if world.is_cut {
            events.push(Event::Mend);
        } else if world.cuts < CUTS {
            events.push(Event::Cut);
        }
        if !world.is_cut && !world.is_connected && world.hosts.iter().all(|host| host.is_on) {
            events.push(Event::Connect);
        }
    }

    fn next_state(&self, last: &World, event: Event) -> Option<World> {
        let mut world = last.clone();
        match event {
            Event::PowerOff(host) => {
                world.power_failures += 1;
                world.is_connected = false;
                let here = &mut world.hosts[host];
                (here.is_on, here.is_primary, here.runs) = (false, false, false);
                here.program = Program::Idle;
                here.has_booted_since_word = here.word.is_some();
            }
            Event::Boot(host) => world.hosts[host].is_on = true,
            Event::Cut => {
                world.cuts += 1;
                (world.is_cut, world.is_connected) = (true, false);
            }
            Event::Mend => world.is_cut = false,
            Event::Connect => world.connect(world.sync_source()?),
            Event::CallDead(host) => {
                if self.without != Some(Safeguard::OwnGeneration) {
                    world.begin_generation(host);
                }
                let here = &mut world.hosts[host];
                (here.word, here.has_booted_since_word) = (Some(here.metadata), false);
            }
            Event::Stop(host) => {
                let here = &mut world.hosts[host];
                (here.runs, here.is_primary) = (false, false);
            }
            Event::Step(host) => self.step(&mut world, host),
        }
        self.after_promotion_or_loss(&mut world);
        world.write();
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NEVER_TWICE, |_, world: &World| {
                !world.hosts.iter().all(|host| host.runs)
            }),
            Property::always(NEVER_OLD, |_, world: &World| !world.has_started_old),
            Property::sometimes(STARTED_ALONE, |_, world: &World| world.has_started_alone),
        ]
    }
}
