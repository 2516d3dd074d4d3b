//! What can happen in a history. A step names hosts and domUs by a [`Pick`], which is resolved when
//! the step is played. So a history stays playable when it is shrunk.

use proptest::prelude::*;
use proptest::sample::select;

/// One of the things that are possible at the time.
#[derive(Debug, Clone, Copy)]
pub struct Pick(usize);

impl Pick {
    pub fn of<T>(self, things: &[T]) -> Option<&T> {
        things.get(self.0.checked_rem(things.len())?)
    }
}

#[derive(Debug, Clone, Copy)]
pub enum Step {
    Type(Command, Option<Accident>),
    Fail(Target, Fault),
    Boot(Pick),
    /// All hosts are switched on, and all links are mended.
    Repair,
    Wait(&'static str),
    /// The operator does what `status --fleet` advises on this host, as far as it applies.
    FollowAdvice(Pick),
    /// What the hosts report is compared with the truth.
    Look,
}

/// A domU, and one of the hosts with its disks.
#[derive(Debug, Clone, Copy)]
pub struct Target {
    pub domu: Pick,
    pub host: Pick,
}

#[derive(Debug, Clone, Copy)]
pub struct Command {
    pub verb: Verb,
    pub target: Target,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    Migrate,
    Reverse,
    MigrateAll,
    ReverseAll,
    Rebalance,
    Recover,
    RecoverAll,
    Failover,
    FailoverAll,
    AutoStart,
    AutoStartOne,
    XlCreate,
    XlShutdown,
    Disconnect,
    MigrateCold,
    ReverseCold,
    Stop,
    Start,
    Forget,
}

/// A fault or a second command in the middle of a command.
#[derive(Debug, Clone, Copy)]
pub struct Accident {
    pub moment: Moment,
    pub host: Pick,
    pub what: Interruption,
}

#[derive(Debug, Clone, Copy)]
pub enum Moment {
    Stage(&'static str),
    /// Before or after the n-th program on one of the domU's hosts.
    Call(&'static str, Pick, u32),
}

#[derive(Debug, Clone, Copy)]
pub enum Interruption {
    Fault(Fault),
    KillCaller,
    Terminate,
    /// A part of `xl migrate` ends: the words of the action.
    EndOf(&'static str),
    SecondCommand(Verb),
}

#[derive(Debug, Clone, Copy)]
pub enum Fault {
    PowerOff,
    /// The words of the action, and for how long.
    Cut(&'static str, &'static str),
    KillTools,
    GuestReboots,
}

pub fn any_steps() -> impl Strategy<Value = Vec<Step>> {
    let accident = prop::option::weighted(0.5, any_accident());
    let command = (any_verb(), any_target()).prop_map(|(verb, target)| Command { verb, target });
    let step = prop_oneof![
        22 => (command, accident).prop_map(|(command, accident)| Step::Type(command, accident)),
        5 => (any_target(), any_fault()).prop_map(|(target, fault)| Step::Fail(target, fault)),
        3 => any_pick().prop_map(Step::Boot),
        3 => Just(Step::Repair),
        3 => select(vec!["5s", "40s", "7m"]).prop_map(Step::Wait),
        3 => any_pick().prop_map(Step::FollowAdvice),
        3 => Just(Step::Look),
    ];
    // A history shrinks by losing steps. Other steps in their place would not be simpler.
    prop::collection::vec(step.no_shrink(), 1..=24)
}

fn any_pick() -> impl Strategy<Value = Pick> {
    // Twelve is a multiple of each number of hosts or domUs.
    (0..12_usize).prop_map(Pick)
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
    ]
}

fn any_accident() -> impl Strategy<Value = Accident> {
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
    let moment = prop_oneof![
        stage.prop_map(Moment::Stage),
        call.prop_map(|(side, host, nth)| Moment::Call(side, host, nth)),
    ];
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
    let what = prop_oneof![
        11 => any_fault().prop_map(Interruption::Fault),
        2 => Just(Interruption::KillCaller),
        1 => Just(Interruption::Terminate),
        2 => part.prop_map(Interruption::EndOf),
        4 => second.prop_map(Interruption::SecondCommand),
    ];
    (moment, any_pick(), what).prop_map(|(moment, host, what)| Accident { moment, host, what })
}
