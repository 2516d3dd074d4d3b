//! The hosts of the model, and what can happen to them.

use super::decisions::{Answer, Decisions, Round};
use stateright::{Model, Property};
use xen_drbd::core::start::StartCause;

pub const NEVER_TWICE: &str = "the domU is on one host at most";
pub const STARTED_BESIDE_A_RIVAL: &str = "it is started while another host holds its lock";

/// What the program does, and a test can leave out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Safeguard {
    /// It holds the lock until the domain exists.
    Lock,
    SecondRound,
    /// It does not take a silent host for one without the domU.
    EveryAnswer,
    /// A host tells of a guest between two domains.
    RebootFlag,
    /// Also if the second one exists by then.
    Monitor,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Guest {
    None,
    Running,
    /// It has no monitor yet, so it cannot reboot.
    Unwatched,
    /// Its `xl` is about to create the next domain.
    Rebooting,
}

/// The question to one other host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Question {
    Sent,
    Listed { has_domain: bool },
    Ended(Option<Answer>),
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Start {
    None,
    /// It holds the lock. `first`: the answers of the first round, during the second.
    Asking {
        first: Option<Round>,
        questions: Vec<Question>,
    },
    Permitted,
    Created,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Host {
    guest: Guest,
    start: Start,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    hosts: Vec<Host>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    Lock,
    /// The other host with this number among the others does its next step.
    Answers(usize),
    StaysSilent(usize),
    RoundEnds,
    Create,
    /// The start ends or is killed.
    Unlock,
    PowerFails,
    GuestEnds,
    GuestReboots,
    GuestIsBack,
    MonitorBegins,
}

pub struct SharedWalk {
    /// Why each host starts the domU.
    causes: Vec<StartCause>,
    without: Option<Safeguard>,
    decisions: Decisions,
}

impl SharedWalk {
    pub fn new(causes: &[StartCause], without: Option<Safeguard>) -> SharedWalk {
        SharedWalk {
            causes: causes.to_vec(),
            without,
            decisions: Decisions::default(),
        }
    }

    fn lacks(&self, safeguard: Safeguard) -> bool {
        self.without == Some(safeguard)
    }

    fn asking(&self, first: Option<Round>) -> Start {
        let questions = vec![Question::Sent; self.causes.len() - 1];
        Start::Asking { first, questions }
    }

    fn answer(&self, question: Question, there: &Host) -> Question {
        let Question::Listed { has_domain } = question else {
            let has_domain = matches!(there.guest, Guest::Running | Guest::Unwatched);
            return Question::Listed { has_domain };
        };
        let is_released = self.lacks(Safeguard::Lock) && there.start == Start::Permitted;
        let is_rebooting = match there.guest {
            Guest::Rebooting => !self.lacks(Safeguard::RebootFlag),
            Guest::Running => !has_domain && !self.lacks(Safeguard::Monitor),
            Guest::None | Guest::Unwatched => false,
        };
        Question::Ended(Some(Answer {
            has_domain,
            is_locked: there.start != Start::None && !is_released,
            is_rebooting,
        }))
    }

    /// A start that is refused releases its lock, and may begin again.
    fn after_round(&self, at: usize, first: Option<Round>, round: Round) -> Start {
        let may_start = |first| {
            let second = round.clone();
            self.decisions.may_start(at, self.causes[at], first, second)
        };
        match first {
            None if !may_start(round.clone()) => Start::None,
            None if self.lacks(Safeguard::SecondRound) => Start::Permitted,
            None => self.asking(Some(round)),
            Some(first) if may_start(first.clone()) => Start::Permitted,
            Some(_) => Start::None,
        }
    }
}

fn ended(questions: &[Question]) -> Option<Round> {
    let answer = |question: &Question| match question {
        Question::Ended(answer) => Some(*answer),
        _ => None,
    };
    questions.iter().map(answer).collect()
}

impl Model for SharedWalk {
    type State = World;
    type Action = (usize, Event);

    fn init_states(&self) -> Vec<World> {
        let host = Host {
            guest: Guest::None,
            start: Start::None,
        };
        vec![World {
            hosts: vec![host; self.causes.len()],
        }]
    }

    fn actions(&self, world: &World, actions: &mut Vec<(usize, Event)>) {
        for (at, host) in world.hosts.iter().enumerate() {
            let mut events = vec![Event::PowerFails];
            match &host.start {
                Start::None if host.guest == Guest::None => events.push(Event::Lock),
                Start::None => {}
                Start::Asking { questions, .. } => {
                    events.push(Event::Unlock);
                    events.extend(ended(questions).map(|_| Event::RoundEnds));
                    for (n, question) in questions.iter().enumerate() {
                        if !matches!(question, Question::Ended(_)) {
                            events.extend([Event::Answers(n), Event::StaysSilent(n)]);
                        }
                    }
                }
                Start::Permitted => events.extend([Event::Create, Event::Unlock]),
                Start::Created => events.push(Event::Unlock),
            }
            match host.guest {
                Guest::Running => events.extend([Event::GuestEnds, Event::GuestReboots]),
                Guest::Unwatched => events.extend([Event::GuestEnds, Event::MonitorBegins]),
                Guest::Rebooting => events.push(Event::GuestIsBack),
                Guest::None => {}
            }
            actions.extend(events.into_iter().map(|event| (at, event)));
        }
    }

    fn next_state(&self, before: &World, (at, event): (usize, Event)) -> Option<World> {
        let mut world = before.clone();
        let host = &mut world.hosts[at];
        match (event, &mut host.start) {
            (Event::Lock, start) => *start = self.asking(None),
            (Event::Answers(n), Start::Asking { questions, .. }) => {
                let there = &before.hosts[n + usize::from(n >= at)];
                questions[n] = self.answer(questions[n], there);
            }
            (Event::StaysSilent(n), Start::Asking { questions, .. }) => {
                let assumed = self.lacks(Safeguard::EveryAnswer).then(Answer::default);
                questions[n] = Question::Ended(assumed);
            }
            (Event::RoundEnds, Start::Asking { first, questions }) => {
                host.start = self.after_round(at, first.take(), ended(questions)?);
            }
            (Event::Create, _) => (host.guest, host.start) = (Guest::Unwatched, Start::Created),
            (Event::Unlock, start) => *start = Start::None,
            (Event::PowerFails, _) => (host.guest, host.start) = (Guest::None, Start::None),
            (Event::GuestEnds, _) => host.guest = Guest::None,
            (Event::GuestReboots, _) => host.guest = Guest::Rebooting,
            (Event::GuestIsBack | Event::MonitorBegins, _) => host.guest = Guest::Running,
            (Event::Answers(_) | Event::StaysSilent(_) | Event::RoundEnds, _) => return None,
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NEVER_TWICE, |_, world: &World| {
                let hosts = world.hosts.iter();
                hosts.filter(|host| host.guest != Guest::None).count() <= 1
            }),
            Property::sometimes(STARTED_BESIDE_A_RIVAL, |_, world: &World| {
                let mut starts = world.hosts.iter().map(|host| &host.start);
                starts.clone().any(|start| *start == Start::Created)
                    && starts.any(|start| matches!(start, Start::Asking { .. }))
            }),
        ]
    }
}
