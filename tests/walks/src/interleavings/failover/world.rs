//! The three hosts, and everything that can happen next.

use super::decisions::{Decisions, Verdict};
use stateright::{Model, Property};

pub const HOSTS: [usize; 3] = [0, 1, 2];

pub const NEVER_TWICE: &str = "web never runs twice";
pub const NEVER_REACHABLE: &str =
    "web is not started if its host could be reached when the command was typed";
/// Must be found: otherwise the model does nothing.
pub const STARTED: &str = "a failover starts web";

pub struct FailoverWalk {
    pub operator: Operator,
    pub budget: Budget,
    pub without: Option<Safeguard>,
    decisions: Decisions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operator {
    /// Confirms only if the hosts in the question are off.
    Truthful,
    /// Confirms everything. Nothing fails while the command runs.
    SaysYes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Safeguard {
    /// The hosts that answer are asked whether they reach the silent one.
    Witnesses,
    /// An answer says whether a process there holds the domU's lock.
    Locks,
    /// A forced promotion is rolled back if a further peer is lost meanwhile.
    LostPeers,
}

/// How often each of these can still happen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Budget {
    pub power_failures: u8,
    pub cuts: u8,
    pub failovers: u8,
}

/// What a host shows of itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct View {
    pub is_primary: bool,
    pub runs: bool,
    pub is_locked: bool,
    pub peers: [Shown; 3],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Shown {
    Connecting,
    Secondary,
    Primary,
}

/// What a failover has found out so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Findings {
    /// The host that is named with `--dead`, beside the one that the command assumes.
    pub named_dead: Option<usize>,
    /// Of this host, too. `None`: silent, or not asked yet.
    pub views: [Option<View>; 3],
    /// By witness and silent host. `None`: the witnesses were not asked.
    pub probe_results: Option<[[Heard; 3]; 3]>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Heard {
    Alive,
    Silent,
    NoAnswer,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Program {
    Idle,
    /// These hosts are still to answer.
    Asking(Findings, [bool; 3]),
    AskingWitnesses(Findings),
    Confirmed(Findings),
    Promoting(Claim),
    Checking(Claim),
}

/// A start that has passed all checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Claim {
    pub by_force: bool,
    /// The host's last look at itself.
    pub before: View,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    /// The host to which web was migrated from its home, host 0.
    away_on: Option<usize>,
    /// `None`: it is off.
    hosts: [Option<View>; 3],
    programs: [Program; 3],
    /// By the number of the host that is not on the cable.
    ssh_is_cut: [bool; 3],
    drbd_is_cut: [bool; 3],
    left: Budget,
    has_started: bool,
    /// When the command was typed, a host that ran web could be reached. Only for one operator.
    was_reachable: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    PowerOff(usize),
    Boot(usize),
    Cut(Cable, usize, usize),
    /// DRBD on the first host notices that the second is lost.
    Notice(usize, usize),
    Connect(usize, usize),
    Type {
        on: usize,
        dead: Option<usize>,
    },
    Answer {
        from: usize,
        to: usize,
    },
    Step(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cable {
    Ssh,
    Drbd,
    Both,
}

fn others(host: usize) -> impl Iterator<Item = usize> {
    HOSTS.into_iter().filter(move |other| *other != host)
}

fn third(one: usize, other: usize) -> usize {
    3 - one - other
}

const BOOTED: View = View {
    is_primary: false,
    runs: false,
    is_locked: false,
    peers: [Shown::Connecting; 3],
};

impl World {
    fn new(runs_on: usize, away_on: Option<usize>, left: Budget) -> World {
        let mut world = World {
            away_on,
            hosts: [Some(BOOTED); 3],
            programs: [Program::Idle; 3],
            ssh_is_cut: [false; 3],
            drbd_is_cut: [false; 3],
            left,
            has_started: false,
            was_reachable: false,
        };
        for host in HOSTS {
            for other in others(host) {
                world.view(host).peers[other] = Shown::Secondary;
            }
        }
        world.view(runs_on).is_primary = true;
        world.view(runs_on).runs = true;
        world.show_roles();
        world
    }

    fn view(&mut self, host: usize) -> &mut View {
        self.hosts[host].as_mut().expect("a host that is on")
    }

    fn shows_connected(&self, host: usize, other: usize) -> bool {
        self.hosts[host].is_some_and(|view| view.peers[other] != Shown::Connecting)
    }

    fn is_replicating(&self, one: usize, other: usize) -> bool {
        !self.drbd_is_cut[third(one, other)]
            && self.shows_connected(one, other)
            && self.shows_connected(other, one)
    }

    fn answers(&self, host: usize, asker: usize) -> bool {
        self.hosts[host].is_some() && !self.ssh_is_cut[third(host, asker)]
    }

    fn runs(&self, host: usize) -> bool {
        self.hosts[host].is_some_and(|view| view.runs)
    }

    fn is_primary(&self, host: usize) -> bool {
        self.hosts[host].is_some_and(|view| view.is_primary)
    }

    /// Directly, or by way of the third host.
    fn can_reach(&self, from: usize, host: usize) -> bool {
        let directly = |from| self.answers(host, from) || self.is_replicating(from, host);
        let witness = third(from, host);
        directly(from) || self.answers(witness, from) && directly(witness)
    }

    fn show_roles(&mut self) {
        for host in HOSTS {
            for other in others(host) {
                if self.is_replicating(host, other) {
                    self.view(host).peers[other] = if self.is_primary(other) {
                        Shown::Primary
                    } else {
                        Shown::Secondary
                    };
                }
            }
        }
    }

    fn end_program(&mut self, host: usize) {
        self.programs[host] = Program::Idle;
        self.view(host).is_locked = false;
    }

    fn probe_results(&self, asker: usize) -> [[Heard; 3]; 3] {
        let mut heard = [[Heard::NoAnswer; 3]; 3];
        for witness in others(asker).filter(|witness| self.answers(*witness, asker)) {
            let host = third(asker, witness);
            let is_alive = self.shows_connected(witness, host) || self.answers(host, witness);
            heard[witness][host] = if is_alive {
                Heard::Alive
            } else {
                Heard::Silent
            };
        }
        heard
    }

    /// Without two Primaries allowed, a connected Primary refuses even `--force`. Without `--force`,
    /// `fencing` refuses while any peer is lost.
    fn promote(&mut self, host: usize, claim: Claim) {
        let mut is_refused = false;
        for other in others(host) {
            if self.is_replicating(host, other) {
                is_refused |= self.is_primary(other);
            } else {
                self.view(host).peers[other] = Shown::Connecting;
                is_refused |= !claim.by_force;
            }
        }
        if is_refused {
            self.end_program(host);
        } else {
            self.view(host).is_primary = true;
            self.programs[host] = Program::Checking(claim);
        }
    }
}

impl FailoverWalk {
    pub fn new(operator: Operator, budget: Budget, without: Option<Safeguard>) -> FailoverWalk {
        FailoverWalk {
            operator,
            budget,
            without,
            decisions: Decisions::default(),
        }
    }

    fn decide(&self, world: &mut World, host: usize, findings: Findings) {
        match self.decisions.decide(world.away_on, host, findings) {
            Verdict::AskWitnesses => world.programs[host] = Program::AskingWitnesses(findings),
            Verdict::Start { dead, .. }
                if self.operator == Operator::SaysYes
                    || HOSTS
                        .iter()
                        .all(|it| !dead[*it] || world.hosts[*it].is_none()) =>
            {
                world.programs[host] = Program::Confirmed(findings);
            }
            Verdict::Start { .. } | Verdict::Refused => world.end_program(host),
        }
    }

    fn step(&self, world: &mut World, host: usize) {
        let now = *world.view(host);
        match world.programs[host] {
            Program::Idle | Program::Asking(..) => {}
            Program::AskingWitnesses(mut findings) => {
                findings.probe_results = Some(match self.without {
                    Some(Safeguard::Witnesses) => [[Heard::Silent; 3]; 3],
                    _ => world.probe_results(host),
                });
                self.decide(world, host, findings);
            }
            Program::Confirmed(findings) => {
                match self.decisions.recheck(world.away_on, host, findings, now) {
                    Some(by_force) => {
                        world.programs[host] = Program::Promoting(Claim {
                            by_force,
                            before: now,
                        })
                    }
                    None => world.end_program(host),
                }
            }
            Program::Promoting(claim) => world.promote(host, claim),
            Program::Checking(mut claim) => {
                if self.without == Some(Safeguard::LostPeers) {
                    claim.before = now;
                }
                if self.decisions.holds(host, claim, now) {
                    world.has_started = true;
                    world.view(host).runs = true;
                } else {
                    world.view(host).is_primary = false;
                }
                world.end_program(host);
            }
        }
    }

    fn answer(&self, world: &mut World, from: usize, to: usize) {
        let Program::Asking(mut findings, mut open) = world.programs[to] else {
            return;
        };
        if world.answers(from, to) {
            let mut view = *world.view(from);
            view.is_locked &= self.without != Some(Safeguard::Locks);
            findings.views[from] = Some(view);
        }
        open[from] = false;
        if open.contains(&true) {
            world.programs[to] = Program::Asking(findings, open);
        } else {
            self.decide(world, to, findings);
        }
    }

    fn failures(&self, world: &World, events: &mut Vec<Event>) {
        let is_typing = world.programs != [Program::Idle; 3];
        let is_over = !is_typing && world.left.failovers == 0;
        if is_over || is_typing && self.operator == Operator::SaysYes {
            return;
        }
        for host in HOSTS {
            if world.hosts[host].is_none() {
                events.push(Event::Boot(host));
            } else if world.left.power_failures > 0 {
                events.push(Event::PowerOff(host));
            }
            for other in others(host).filter(|other| *other > host && world.left.cuts > 0) {
                let cable = third(host, other);
                if !world.ssh_is_cut[cable] && !world.drbd_is_cut[cable] {
                    let cables = [Cable::Ssh, Cable::Drbd, Cable::Both];
                    events.extend(cables.map(|it| Event::Cut(it, host, other)));
                }
            }
        }
    }
}

impl Model for FailoverWalk {
    type State = World;
    type Action = Event;

    /// At home, migrated, and started on another host without a migration.
    fn init_states(&self) -> Vec<World> {
        [(0, None), (1, Some(1)), (2, Some(1))]
            .map(|(runs_on, away_on)| World::new(runs_on, away_on, self.budget))
            .to_vec()
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        self.failures(world, events);
        for host in HOSTS.into_iter().filter(|it| world.hosts[*it].is_some()) {
            for other in others(host) {
                let (ours, theirs) = (
                    world.shows_connected(host, other),
                    world.shows_connected(other, host),
                );
                if ours && !world.is_replicating(host, other) {
                    events.push(Event::Notice(host, other));
                }
                let has_cable =
                    world.hosts[other].is_some() && !world.drbd_is_cut[third(host, other)];
                let are_both_primary = world.is_primary(host) && world.is_primary(other);
                if host < other && !ours && !theirs && has_cable && !are_both_primary {
                    events.push(Event::Connect(host, other));
                }
            }
            match world.programs[host] {
                Program::Idle if world.left.failovers > 0 && !world.runs(host) => {
                    let dead = others(host).map(Some).chain([None]);
                    events.extend(dead.map(|dead| Event::Type { on: host, dead }));
                }
                Program::Idle => {}
                Program::Asking(_, open) => {
                    let open = others(host).filter(|other| open[*other]);
                    events.extend(open.map(|from| Event::Answer { from, to: host }));
                }
                _ => events.push(Event::Step(host)),
            }
        }
    }

    fn next_state(&self, last: &World, event: Event) -> Option<World> {
        let mut world = last.clone();
        match event {
            Event::PowerOff(host) => {
                world.left.power_failures -= 1;
                world.hosts[host] = None;
                world.programs[host] = Program::Idle;
            }
            Event::Boot(host) => world.hosts[host] = Some(BOOTED),
            Event::Cut(cable, one, other) => {
                world.left.cuts -= 1;
                world.ssh_is_cut[third(one, other)] = cable != Cable::Drbd;
                world.drbd_is_cut[third(one, other)] = cable != Cable::Ssh;
            }
            Event::Notice(host, other) => world.view(host).peers[other] = Shown::Connecting,
            Event::Connect(one, other) => {
                world.view(one).peers[other] = Shown::Secondary;
                world.view(other).peers[one] = Shown::Secondary;
            }
            Event::Type { on, dead } => {
                world.left.failovers -= 1;
                world.was_reachable = self.operator == Operator::SaysYes
                    && others(on).any(|other| world.runs(other) && world.can_reach(on, other));
                world.view(on).is_locked = true;
                let mut findings = Findings {
                    named_dead: dead,
                    views: [None; 3],
                    probe_results: None,
                };
                findings.views[on] = world.hosts[on];
                world.programs[on] = Program::Asking(findings, HOSTS.map(|it| it != on));
            }
            Event::Answer { from, to } => self.answer(&mut world, from, to),
            Event::Step(host) => self.step(&mut world, host),
        }
        world.show_roles();
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NEVER_TWICE, |_, world: &World| {
                HOSTS.iter().filter(|host| world.runs(**host)).count() < 2
            }),
            Property::always(NEVER_REACHABLE, |walk: &Self, world: &World| {
                walk.operator == Operator::Truthful || !(world.has_started && world.was_reachable)
            }),
            Property::sometimes(STARTED, |_, world: &World| world.has_started),
        ]
    }
}
