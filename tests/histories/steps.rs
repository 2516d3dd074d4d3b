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
    Put(Obstacle, Side, Target),
    Boot(Pick),
    /// A host loses its power, and neither `Boot` nor `Repair` brings it back.
    Die(Target, Death),
    /// What must work on the survivors is tried.
    Try(Service, Pick),
    ComeBack(Comeback, Pick),
    /// The disk below a running domU fails, and the domU is migrated off it.
    LeaveFailedDisk(Target),
    /// Hosts are switched on, links are mended, disks are replaced, and obstacles are removed.
    Repair,
    Wait(&'static str),
    /// The operator does what `status --fleet` advises on this host, as far as it applies.
    FollowAdvice(Pick),
    /// What the hosts report is compared with the truth.
    Look,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Death {
    /// The operator calls the host dead with `failover ALL`.
    Said,
    /// With `failover DOMU`.
    SaidForOne,
    /// The domU was stopped before, and is started after the word.
    WhileStopped,
    /// All hosts lose their power, and the others come back.
    InPowerFailure,
    Unsaid,
}

#[derive(Debug, Clone, Copy)]
pub enum Service {
    /// The host of a domU loses its power, and boots.
    Boot,
    /// All survivors do.
    PowerFailure,
    Start,
    Create,
    Migrate,
    MigrateCold,
}

#[derive(Debug, Clone, Copy)]
pub enum Comeback {
    Rebalanced,
    Unnoticed,
    /// It reaches no other host.
    CutOff,
}

/// What is in the way of a later migration.
#[derive(Debug, Clone, Copy)]
pub enum Obstacle {
    /// The config on this host names another resource, on which the domU once was.
    FormerDisk,
    /// The config on this host gets one more disk.
    AddedDisk,
    /// All configs get it, but its resource is down on this host.
    AddedDiskIsDown,
    /// Dom0 keeps the first disk open for so long after the guest has closed it.
    HeldOpen(&'static str),
}

/// A host of the next migration.
#[derive(Debug, Clone, Copy)]
pub enum Side {
    Source,
    Destination,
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
    MigrateAllCold,
    ReverseAllCold,
    Stop,
    Start,
    Forget,
    /// `migrate ALL` on any host of the domU's drbd.conf.
    Empty,
    NotDead,
}

impl Verb {
    pub fn is_cold(self) -> bool {
        use Verb::*;
        matches!(
            self,
            MigrateCold | ReverseCold | MigrateAllCold | ReverseAllCold
        )
    }

    /// Whether it moves running domUs to other hosts.
    pub fn moves(self) -> bool {
        use Verb::*;
        self.is_cold()
            || matches!(
                self,
                Migrate | Reverse | MigrateAll | ReverseAll | Rebalance | Empty
            )
    }

    pub fn empties(self) -> bool {
        matches!(self, Verb::MigrateAll | Verb::MigrateAllCold | Verb::Empty)
    }

    pub fn fails_over(self) -> bool {
        matches!(self, Verb::Failover | Verb::FailoverAll)
    }

    /// Whether it starts a domU that runs nowhere, so that nothing tells which disks are right.
    pub fn trusts_the_config(self) -> bool {
        use Verb::*;
        self.fails_over() || matches!(self, AutoStart | AutoStartOne | XlCreate | Start)
    }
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
    /// Before or after the first program with these words on one of the domU's hosts.
    Program(&'static str, Pick, &'static str),
}

#[derive(Debug, Clone, Copy)]
pub enum Interruption {
    Fault(Fault),
    KillCaller,
    Terminate,
    /// A part of `xl migrate` ends: the words of the action.
    EndOf(&'static str),
    SecondCommand(Verb),
    /// The toolstack fails to create the next domain on the destination.
    CreateFails,
}

#[derive(Debug, Clone, Copy)]
pub enum Fault {
    PowerOff,
    /// The words of the action, and for how long.
    Cut(&'static str, &'static str),
    KillTools,
    GuestReboots,
    DiskFails,
}

pub fn any_steps() -> impl Strategy<Value = Vec<Step>> {
    let episode = prop_oneof![
        36 => any_step().prop_map(|step| vec![step]),
        6 => any_hindered_move(),
        1 => any_command_across_a_cut(),
        1 => any_death_after_a_cut(),
        3 => any_life_without_a_host(),
        2 => any_maintenance_after_a_loss(),
    ];
    // A history shrinks by losing episodes. Others in their place would not be simpler.
    prop::collection::vec(episode.no_shrink(), 1..=20).prop_map(|episodes| episodes.concat())
}

fn any_step() -> impl Strategy<Value = Step> {
    let accident = prop::option::weighted(0.5, any_accident());
    let command = (any_verb(), any_target()).prop_map(|(verb, target)| Command { verb, target });
    prop_oneof![
        22 => (command, accident).prop_map(|(command, accident)| Step::Type(command, accident)),
        5 => (any_target(), any_fault()).prop_map(|(target, fault)| Step::Fail(target, fault)),
        3 => any_pick().prop_map(Step::Boot),
        3 => Just(Step::Repair),
        3 => select(vec!["5s", "40s", "7m"]).prop_map(Step::Wait),
        3 => any_pick().prop_map(Step::FollowAdvice),
        3 => Just(Step::Look),
        1 => any_target().prop_map(Step::LeaveFailedDisk),
    ]
}

/// Obstacles, and a migration that meets them: from the domU's home, or back to it.
fn any_hindered_move() -> impl Strategy<Value = Vec<Step>> {
    let obstacle = prop_oneof![
        3 => Just(Obstacle::FormerDisk),
        2 => Just(Obstacle::AddedDisk),
        1 => Just(Obstacle::AddedDiskIsDown),
        2 => select(vec!["3s", "4m", "4m"]).prop_map(Obstacle::HeldOpen),
    ];
    let side = select(vec![Side::Source, Side::Destination]);
    let obstacles = prop::collection::vec((obstacle, side), 1..=2);
    let verb = prop_oneof![
        3 => Just(Verb::MigrateCold),
        2 => Just(Verb::ReverseCold),
        3 => Just(Verb::MigrateAllCold),
        1 => Just(Verb::ReverseAllCold),
        2 => Just(Verb::Migrate),
        1 => Just(Verb::Reverse),
    ];
    let accident = prop::option::weighted(0.5, any_accident());
    (any_target(), obstacles, verb, accident).prop_map(|(target, obstacles, verb, accident)| {
        let mut steps = vec![Step::Repair];
        if matches!(
            verb,
            Verb::Reverse | Verb::ReverseCold | Verb::ReverseAllCold
        ) {
            steps.push(undisturbed(Verb::Migrate, target));
        }
        for (obstacle, side) in obstacles {
            steps.push(Step::Put(obstacle, side, target));
        }
        steps.push(Step::Type(Command { verb, target }, accident));
        steps
    })
}

/// A command on a host that is cut off from the next one.
fn any_command_across_a_cut() -> impl Strategy<Value = Vec<Step>> {
    let verb = select(vec![Verb::Stop, Verb::Stop, Verb::Start, Verb::Forget]);
    (any_target(), verb).prop_map(|(target, verb)| {
        let cut = Step::Fail(target, Fault::Cut("cut", ""));
        vec![cut, Step::Wait("40s"), undisturbed(verb, target)]
    })
}

/// A host stops replicating and then dies, so that a failover may lose writes.
fn any_death_after_a_cut() -> impl Strategy<Value = Vec<Step>> {
    let verb = select(vec![Verb::Failover, Verb::FailoverAll]);
    (any_target(), any::<bool>(), verb).prop_map(|(target, is_on_purpose, verb)| {
        let cut = if is_on_purpose {
            undisturbed(Verb::Disconnect, target)
        } else {
            Step::Fail(target, Fault::Cut("cut drbd", ""))
        };
        let (wait, death) = (Step::Wait("40s"), Step::Fail(target, Fault::PowerOff));
        vec![cut, wait, death, wait, undisturbed(verb, target)]
    })
}

/// A host dies, and the others go on. Unless it comes back here, it is dead in all later episodes.
fn any_life_without_a_host() -> impl Strategy<Value = Vec<Step>> {
    use prop::bool::weighted;
    let death = prop_oneof![
        4 => Just(Death::Said),
        1 => Just(Death::SaidForOne),
        1 => Just(Death::WhileStopped),
        2 => Just(Death::InPowerFailure),
        1 => Just(Death::Unsaid),
    ];
    let service = select(vec![
        Service::Boot,
        Service::PowerFailure,
        Service::Start,
        Service::Create,
        Service::Migrate,
        Service::MigrateCold,
    ]);
    let day = prop_oneof![
        12 => (service, any_pick()).prop_map(|(service, pick)| Step::Try(service, pick)),
        4 => any_step(),
        1 => any_target().prop_map(|target| undisturbed(Verb::NotDead, target)),
    ];
    let comeback = prop_oneof![
        3 => Just(Comeback::Rebalanced),
        2 => Just(Comeback::Unnoticed),
        1 => Just(Comeback::CutOff),
    ];
    let before = (weighted(0.8), weighted(0.3));
    let days = prop::collection::vec(day, 1..=5);
    let comeback = prop::option::weighted(0.6, comeback);
    (any_target(), before, death, days, comeback).prop_map(
        |(target, (is_repaired, is_away), death, days, comeback)| {
            let mut steps = Vec::new();
            if is_repaired {
                steps.extend([Step::Repair, Step::Wait("40s")]);
            }
            steps.extend(is_away.then_some(undisturbed(Verb::Migrate, target)));
            steps.push(Step::Die(target, death));
            steps.extend(days);
            steps.extend(comeback.map(|comeback| Step::ComeBack(comeback, target.host)));
            steps
        },
    )
}

/// A domU may lose a disk or a host, and then one or two of its hosts are emptied.
fn any_maintenance_after_a_loss() -> impl Strategy<Value = Vec<Step>> {
    let loss = select(vec![
        Some(Fault::DiskFails),
        Some(Fault::DiskFails),
        Some(Fault::PowerOff),
        None,
    ]);
    let hosts = prop::collection::vec(any_pick(), 1..=2);
    (any_target(), loss, hosts).prop_map(|(target, loss, hosts)| {
        let wait = Step::Wait("40s");
        let mut steps = vec![Step::Repair, wait];
        if let Some(fault) = loss {
            steps.extend([Step::Fail(target, fault), wait]);
        }
        for host in hosts {
            steps.push(undisturbed(Verb::Empty, Target { host, ..target }));
        }
        steps
    })
}

fn undisturbed(verb: Verb, target: Target) -> Step {
    Step::Type(Command { verb, target }, None)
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
        (1, Verb::MigrateAllCold),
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
        1 => Just(Fault::DiskFails),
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
    let words = select(vec![
        "shutdown",
        "drbdadm secondary",
        "drbdadm primary",
        "create",
    ]);
    let program = (select(vec!["before", "after"]), any_pick(), words);
    let moment = prop_oneof![
        2 => stage.prop_map(Moment::Stage),
        2 => call.prop_map(|(side, host, nth)| Moment::Call(side, host, nth)),
        1 => program.prop_map(|(side, host, words)| Moment::Program(side, host, words)),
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
        3 => Just(Interruption::CreateFails),
        4 => second.prop_map(Interruption::SecondCommand),
    ];
    (moment, any_pick(), what).prop_map(|(moment, host, what)| Accident { moment, host, what })
}
