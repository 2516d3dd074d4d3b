//! The state of the model: two hosts and the DRBD resource between them, and everything that can
//! happen next.

use super::drbd::{Command, Link, Pair, Rules};
use super::program::{Outcome, Phase, Program};
use super::story::{EventLog, name};
use stateright::{Model, Property};
use std::collections::{HashMap, HashSet};
use std::sync::Mutex;
use xen_drbd::core::start::claim::ClaimStep;
use xen_drbd::core::start::hotplug::AttachReason;

#[derive(Debug, Clone)]
pub struct Setup {
    pub rules: Rules,
    /// How often each failure can happen.
    pub most: Limits,
    /// Steps that are removed from the program.
    pub without: Vec<ClaimStep>,
    /// Whether a command that survives its program keeps the domU's lock.
    pub children_keep_the_lock: bool,
    /// Whether a host waits until the disks have been free for a minute, if two Primaries are
    /// always allowed.
    pub waits_a_minute: bool,
    /// Whether `block-drbd` is that of xen-drbd, or the script of drbd-utils.
    pub has_our_script: bool,
    /// Whether [`HEALS`] is checked in every state.
    pub asks_for_healing: bool,
}

/// How often each of these can still happen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Limits {
    /// Power failure of a host.
    pub power: u8,
    /// The link is cut.
    pub cuts: u8,
    /// The program is killed.
    pub kills: u8,
    /// The program is killed, and the command that it has started continues.
    pub orphans: u8,
    /// The domU cannot be created.
    pub failures: u8,
    /// An operator runs the command that status names.
    pub persons: u8,
    /// The guest reboots.
    pub reboots: u8,
    /// An operator runs `xl create`.
    pub creates: u8,
}

/// The domU on one host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Domu {
    None,
    Building,
    Runs,
    /// The toolstack has ended its domain, and creates it again within a minute.
    Reboots,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Dom0 {
    pub program: Program,
    pub domu: Domu,
    /// The history file says that options have to be restored. It is in `/run`, so it survives the
    /// program but not a reboot.
    pub guarded: bool,
    /// A command that has survived its killed program and has not taken effect yet.
    pub orphan: Option<Command>,
    /// The last look found the domU free.
    pub free: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct SystemState {
    pub pair: Pair,
    pub dom0s: [Dom0; 2],
    pub left: Limits,
    /// A domU was started although the other host had newer data.
    pub old_start: bool,
    /// A resync has discarded writes of a guest.
    pub lost_writes: bool,
    /// A guest did not get its disk back after a reboot.
    pub stayed_down: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Action {
    Boot(usize),
    PowerOff(usize),
    /// `xen-drbd-auto start` after a kill.
    Start(usize),
    Step(usize, Outcome),
    Kill(usize),
    KillLeavingACommand(usize),
    /// The command of a killed program takes effect.
    Orphan(usize),
    /// `xl create` ends after its program was killed.
    XlGoesOn(usize),
    Write(usize),
    Reboot(usize),
    Rebooted(usize),
    XlCreate(usize),
    Cut,
    Mend,
    Notice(usize),
    Deliver(usize),
    Handshake,
    Synced,
    /// `drbdadm adjust` on both hosts.
    Adjust,
}

pub struct Walk {
    pub setup: Setup,
    pub begin: SystemState,
    /// For each state, whether it ends well without further failures.
    heals: Mutex<HashMap<SystemState, bool>>,
    /// The properties with a reported violation. The checker would keep the last one, but the first
    /// is the shortest.
    reported: Mutex<HashSet<&'static str>>,
}

impl SystemState {
    /// Both hosts have booted while the link was cut, and wait.
    pub fn apart(setup: &Setup) -> SystemState {
        let mut state = SystemState::new(setup);
        state.pair.cable = false;
        for at in [0, 1] {
            state = state.after(setup, Action::Boot(at), &mut EventLog::silent());
        }
        state
    }

    /// Both hosts are off.
    pub fn new(setup: &Setup) -> SystemState {
        let dom0 = Dom0 {
            program: Program::Gone,
            domu: Domu::None,
            guarded: false,
            orphan: None,
            free: false,
        };
        let left = setup.most;
        SystemState {
            pair: Pair::new(&setup.rules),
            dom0s: [dom0; 2],
            left,
            old_start: false,
            lost_writes: false,
            stayed_down: false,
        }
    }

    pub fn runs(&self, at: usize) -> bool {
        self.dom0s[at].domu == Domu::Runs
    }

    /// The program does nothing, and has nothing left to restore.
    fn is_done(&self, at: usize) -> bool {
        self.is_at_rest(at) && !self.dom0s[at].guarded && self.dom0s[at].orphan.is_none()
    }

    fn is_at_rest(&self, at: usize) -> bool {
        !matches!(self.dom0s[at].program, Program::At { .. })
    }

    pub fn actions(&self, setup: &Setup, actions: &mut Vec<Action>) {
        let (pair, left) = (&self.pair, &self.left);
        for at in [0, 1] {
            let (end, dom0) = (&pair.ends[at], &self.dom0s[at]);
            if !end.on {
                actions.push(Action::Boot(at));
                continue;
            }
            match dom0.program {
                Program::Gone => {}
                Program::Killed => actions.push(Action::Start(at)),
                Program::Idle { waits } => {
                    actions.push(Action::Step(at, Outcome::Works));
                    if waits
                        && dom0.domu == Domu::None
                        && end.shown == Some(true)
                        && self.lasts(1 - at)
                    {
                        actions.push(Action::Step(at, Outcome::MuchLater));
                    }
                }
                Program::At { .. } => {
                    actions.push(Action::Step(at, Outcome::Works));
                    if self.is_creating(at) && left.failures > 0 {
                        actions.push(Action::Step(at, Outcome::Fails));
                    }
                    if self.may_give_up(at) {
                        actions.push(Action::Step(at, Outcome::GivesUp));
                    }
                }
            }
            if !matches!(dom0.program, Program::Gone | Program::Killed) {
                if left.kills > 0 {
                    actions.push(Action::Kill(at));
                }
                if left.orphans > 0 && dom0.orphan.is_none() && self.next_command(at).is_some() {
                    actions.push(Action::KillLeavingACommand(at));
                }
            }
            if dom0.orphan.is_some() {
                actions.push(Action::Orphan(at));
            }
            if self.xl_is_alone(at) {
                actions.push(Action::XlGoesOn(at));
            }
            if self.runs(at) {
                actions.push(Action::Write(at));
                // A guest reboots only outside of claims, which take less time than a guest runs.
                if left.reboots > 0 && [0, 1].iter().all(|at| self.is_at_rest(*at)) {
                    actions.push(Action::Reboot(at));
                }
            }
            if dom0.domu == Domu::Reboots {
                actions.push(Action::Rebooted(at));
            }
            if left.creates > 0 && dom0.domu == Domu::None && self.is_at_rest(at) {
                actions.push(Action::XlCreate(at));
            }
            if left.power > 0 {
                actions.push(Action::PowerOff(at));
            }
            if end.link == Link::Connected && !pair.is_live() {
                actions.push(Action::Notice(at));
            }
            if end.pending_two.is_some() && pair.is_live() {
                actions.push(Action::Deliver(at));
            }
        }
        if !pair.cable {
            actions.push(Action::Mend);
        } else if left.cuts > 0 {
            actions.push(Action::Cut);
        }
        if pair.cable && pair.ends.iter().all(|e| e.on && e.link == Link::Connecting) {
            actions.push(Action::Handshake);
        }
        if pair.is_live() && pair.source.is_some() {
            actions.push(Action::Synced);
        }
        if left.persons > 0 && self.may_be_adjusted(setup) {
            actions.push(Action::Adjust);
        }
    }

    /// Ten minutes are longer than any claim, and than DRBD shows an outdated state. So if a host
    /// has shown the same for ten minutes, it is true, and the other host's program has ended or
    /// has nothing to do.
    fn lasts(&self, at: usize) -> bool {
        self.pair.is_live() && (self.is_done(at) || self.dom0s[at].program == Program::Killed)
    }

    /// `xl create` still runs, and its program does not.
    fn xl_is_alone(&self, at: usize) -> bool {
        let waited_for = matches!(
            self.dom0s[at].program,
            Program::At {
                action: ClaimStep::Create,
                phase: Phase::Check,
                ours: true,
                ..
            }
        );
        self.dom0s[at].domu == Domu::Building && !waited_for
    }

    /// status names this command if the config file always allows two Primaries. The operator runs
    /// it while no program does anything.
    fn may_be_adjusted(&self, setup: &Setup) -> bool {
        setup.rules.file.two_primaries
            && self.pair.ends.iter().all(|e| e.on)
            && self.pair.ends.iter().any(|e| e.link == Link::StandAlone)
            && [0, 1].iter().all(|at| self.is_at_rest(*at))
    }

    /// The state after an event.
    pub fn after(&self, setup: &Setup, action: Action, log: &mut EventLog<'_>) -> SystemState {
        let mut next = self.clone();
        let rules = &setup.rules;
        match action {
            Action::Boot(at) => {
                log.add(|| format!("{} boots", name(at)));
                next.pair.power_on(at);
                next.dom0s[at].program = Program::Idle { waits: true };
            }
            Action::PowerOff(at) => {
                log.add(|| format!("{} loses its power", name(at)));
                next.left.power -= 1;
                next.pair.power_off(rules, at);
                next.dom0s[at] = SystemState::new(setup).dom0s[at];
            }
            Action::Start(at) => {
                log.add(|| format!("xen-drbd-auto is started again on {}", name(at)));
                next.dom0s[at].program = Program::Idle { waits: true };
            }
            Action::Step(at, outcome) => {
                if outcome == Outcome::Fails {
                    next.left.failures -= 1;
                }
                next.step(setup, at, outcome, log);
            }
            Action::Kill(at) => {
                log.add(|| format!("xen-drbd-auto on {} is killed", name(at)));
                next.left.kills -= 1;
                next.dom0s[at].program = Program::Killed;
            }
            Action::KillLeavingACommand(at) => {
                next.left.orphans -= 1;
                next.dom0s[at].orphan = self.next_command(at);
                next.dom0s[at].program = Program::Killed;
                log.add(|| {
                    format!(
                        "xen-drbd-auto on {} is killed; what it has begun goes on alone",
                        name(at)
                    )
                });
            }
            Action::Orphan(at) => {
                if let Some(command) = next.dom0s[at].orphan.take() {
                    let _ = next.command(setup, at, command, log);
                }
            }
            Action::XlGoesOn(at) => next.run_domu(at, log),
            Action::Write(at) => {
                log.add(|| format!("web on {} writes", name(at)));
                next.pair.write(at);
            }
            Action::Reboot(at) => {
                log.add(|| format!("web on {} reboots", name(at)));
                next.left.reboots -= 1;
                next.detach(setup, at, log);
            }
            Action::Rebooted(at) => {
                next.attach(setup, at, AttachReason::Reboot, log);
                next.stayed_down |= !next.runs(at);
            }
            Action::XlCreate(at) => {
                log.add(|| format!("a person types `xl create` on {}", name(at)));
                next.left.creates -= 1;
                next.attach(setup, at, AttachReason::Start, log);
            }
            Action::Cut => {
                log.add(|| "the link is cut; neither end knows".to_string());
                next.left.cuts -= 1;
                next.pair.cable = false;
            }
            Action::Mend => {
                log.add(|| "the link works again".to_string());
                next.pair.cable = true;
            }
            Action::Notice(at) => next.pair.lose(rules, at, log),
            Action::Deliver(at) => {
                next.pair.deliver(at);
                let word = if next.pair.ends[at].two { "yes" } else { "no" };
                log.add(|| format!("{} learns that allow-two-primaries={word}", name(at)));
            }
            Action::Handshake => next.pair.handshake(log),
            Action::Synced => {
                log.add(|| "the resync is over".to_string());
                next.lost_writes |= next.pair.synced();
            }
            Action::Adjust => {
                log.add(|| {
                    "a person types `drbdadm adjust web` on both, as status says".to_string()
                });
                next.left.persons -= 1;
                for at in [0, 1] {
                    next.pair.adjust(rules, at);
                }
            }
        }
        next.pair.refresh();
        next
    }

    /// web runs on exactly one of two connected hosts, all options are those of the config file,
    /// and nothing waits.
    fn is_well(&self, setup: &Setup) -> bool {
        self.pair.is_live()
            && self
                .pair
                .ends
                .iter()
                .all(|e| e.whole && e.pending_two.is_none())
            && self.runs(0) != self.runs(1)
            && [0, 1].iter().all(|at| {
                self.is_done(*at)
                    && self.pair.ends[*at].fencing
                        == setup.rules.file.fencing.prevents_lone_promotion()
                    && self.pair.ends[*at].primary == self.runs(*at)
            })
    }

    /// The next event if nothing fails any more: first those that need no program, then the program
    /// of one host, then that of the other.
    fn next_undisturbed(&self, setup: &Setup) -> Option<Action> {
        let mut actions = Vec::new();
        SystemState {
            left: NOTHING_FAILS,
            ..self.clone()
        }
        .actions(setup, &mut actions);
        if self.may_be_adjusted(setup) {
            actions.push(Action::Adjust);
        }
        // An unused Primary is demoted before the operator runs a command.
        let is_idle_primary = |at: usize| self.pair.ends[at].primary && !self.runs(at);
        let rank = |action: &Action| match action {
            Action::Mend | Action::Boot(_) => 0,
            Action::Orphan(_) | Action::XlGoesOn(_) | Action::Rebooted(_) | Action::Start(_) => 1,
            Action::Notice(_) | Action::Deliver(_) => 2,
            Action::Handshake | Action::Synced => 3,
            Action::Adjust if !is_idle_primary(0) && !is_idle_primary(1) => 4,
            Action::Step(at, Outcome::Works) if !self.is_at_rest(*at) => 5 + at,
            Action::Step(_, Outcome::GivesUp) => 7,
            Action::Step(at, Outcome::Works) if is_idle_primary(*at) => 8,
            Action::Step(at, Outcome::Works) => 9 + at,
            Action::Adjust => 11,
            _ => usize::MAX,
        };
        actions.retain(|action| rank(action) < usize::MAX);
        // Looks that change nothing are not repeated.
        actions.retain(|action| {
            !matches!(action, Action::Step(..)) || self.after_undisturbed(setup, *action) != *self
        });
        actions.into_iter().min_by_key(rank)
    }

    fn after_undisturbed(&self, setup: &Setup, action: Action) -> SystemState {
        let mut from = self.clone();
        from.left.persons = 1;
        SystemState {
            left: self.left,
            ..from.after(setup, action, &mut EventLog::silent())
        }
    }
}

/// More steps than any state needs to end well.
const LONGEST_UNDISTURBED: usize = 150;

pub const NOTHING_FAILS: Limits = Limits {
    power: 0,
    cuts: 0,
    kills: 0,
    orphans: 0,
    failures: 0,
    persons: 0,
    reboots: 0,
    creates: 0,
};

impl Walk {
    pub fn new(setup: Setup, begin: SystemState) -> Walk {
        Walk {
            setup,
            begin,
            heals: Mutex::default(),
            reported: Mutex::default(),
        }
    }

    /// Whether web runs once in the end if nothing fails any more. A split brain counts as well,
    /// because [`NO_SPLIT`] reports it. Results are remembered, so a walk costs about one step for
    /// each state.
    pub fn heals(&self, state: &SystemState) -> bool {
        let mut known = self.heals.lock().expect("nobody panics with it");
        let mut way = vec![SystemState {
            left: NOTHING_FAILS,
            old_start: false,
            lost_writes: false,
            stayed_down: false,
            ..state.clone()
        }];
        let well = loop {
            let here = &way[way.len() - 1];
            if let Some(well) = known.get(here) {
                break *well;
            }
            if here.is_well(&self.setup) || here.pair.is_split() {
                break true;
            }
            match here.next_undisturbed(&self.setup) {
                Some(action) if way.len() < LONGEST_UNDISTURBED => {
                    way.push(here.after_undisturbed(&self.setup, action))
                }
                _ => break false,
            }
        };
        known.extend(way.into_iter().map(|state| (state, well)));
        well
    }

    /// Describes the events that follow if nothing fails any more.
    pub fn undisturbed_events(&self, state: &SystemState) -> Vec<String> {
        let mut log = Vec::new();
        let mut here = state.clone();
        while let Some(action) = here
            .next_undisturbed(&self.setup)
            .filter(|_| log.len() < LONGEST_UNDISTURBED && !here.is_well(&self.setup))
        {
            here.left.persons = 1;
            here = here.after(&self.setup, action, &mut EventLog::new(&mut log));
        }
        log
    }

    /// False only for the first violation of a property.
    fn first(&self, property: &'static str, holds: bool) -> bool {
        holds
            || !self
                .reported
                .lock()
                .expect("nobody panics with it")
                .insert(property)
    }
}

/// The properties, with the names under which the checker reports violations.
pub const NEVER_TWO: &str = "web never executes on both";
pub const COMES_BACK: &str = "a guest that reboots comes back";
pub const NO_SPLIT: &str = "no split brain";
pub const NO_TWO_HISTORIES: &str = "never do both ends have writes that the other one lacks";
pub const NOT_OLD: &str = "web is never started on data older than the other end's";
pub const NOTHING_LOST: &str = "no resync throws a guest's writes away";
pub const ONE_PRIMARY: &str = "never are both Primary";
pub const FENCING_BACK: &str = "who is done has put its fencing back";
pub const FLAG_BACK: &str =
    "when both are done and connected, allow-two-primaries is as in the file";
pub const HEALS: &str = "when nothing more goes wrong, web runs once and all is put back";
pub const ENDS_WELL: &str = "in a calm world all ways end there";
pub const NOT_APART: &str = "in a calm world nobody starts it before the link is back";
/// Must be found: otherwise the model does nothing.
pub const STARTED: &str = "web is started";

impl Model for Walk {
    type State = SystemState;
    type Action = Action;

    fn init_states(&self) -> Vec<SystemState> {
        vec![self.begin.clone()]
    }

    fn actions(&self, state: &SystemState, actions: &mut Vec<Action>) {
        state.actions(&self.setup, actions);
    }

    fn next_state(&self, last: &SystemState, action: Action) -> Option<SystemState> {
        let next = last.after(&self.setup, action, &mut EventLog::silent());
        (next != *last).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NEVER_TWO, |walk: &Walk, w: &SystemState| {
                walk.first(NEVER_TWO, !(w.runs(0) && w.runs(1)))
            }),
            Property::always(COMES_BACK, |walk: &Walk, w: &SystemState| {
                walk.first(COMES_BACK, !w.stayed_down)
            }),
            Property::always(NO_SPLIT, |walk: &Walk, w: &SystemState| {
                walk.first(NO_SPLIT, !w.pair.is_split())
            }),
            Property::always(NO_TWO_HISTORIES, |walk: &Walk, w: &SystemState| {
                walk.first(NO_TWO_HISTORIES, !w.pair.ends.iter().all(|e| e.ahead))
            }),
            Property::always(NOT_OLD, |walk: &Walk, w: &SystemState| {
                walk.first(NOT_OLD, !w.old_start)
            }),
            Property::always(NOTHING_LOST, |walk: &Walk, w: &SystemState| {
                walk.first(NOTHING_LOST, !w.lost_writes)
            }),
            Property::always(ONE_PRIMARY, |walk: &Walk, w: &SystemState| {
                walk.first(ONE_PRIMARY, !w.pair.ends.iter().all(|e| e.primary))
            }),
            Property::always(FENCING_BACK, |walk: &Walk, w: &SystemState| {
                let file = walk.setup.rules.file.fencing.prevents_lone_promotion();
                let is_so = [0, 1].iter().all(|at| {
                    !w.is_done(*at) || !w.pair.ends[*at].on || w.pair.ends[*at].fencing == file
                });
                walk.first(FENCING_BACK, is_so)
            }),
            Property::always(FLAG_BACK, |walk: &Walk, w: &SystemState| {
                let quiet = w.pair.is_live()
                    && w.is_done(0)
                    && w.is_done(1)
                    && w.pair.ends.iter().all(|e| e.pending_two.is_none());
                let file = walk.setup.rules.file.two_primaries;
                walk.first(
                    FLAG_BACK,
                    !quiet || w.pair.ends.iter().all(|e| e.two == file),
                )
            }),
            Property::always(HEALS, |walk: &Walk, w: &SystemState| {
                walk.first(HEALS, !walk.setup.asks_for_healing || walk.heals(w))
            }),
            Property::always(ENDS_WELL, |walk: &Walk, w: &SystemState| {
                let over = walk.setup.most == NOTHING_FAILS && walk.next_states(w).is_empty();
                walk.first(ENDS_WELL, !over || w.is_well(&walk.setup))
            }),
            Property::always(NOT_APART, |walk: &Walk, w: &SystemState| {
                let apart = walk.setup.most == NOTHING_FAILS && !w.pair.cable;
                walk.first(NOT_APART, !apart || !(w.runs(0) || w.runs(1)))
            }),
            Property::sometimes(STARTED, |walk: &Walk, w: &SystemState| {
                !walk.first(STARTED, !(w.runs(0) || w.runs(1)))
            }),
        ]
    }
}
