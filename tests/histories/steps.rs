//! What can happen in a history. A step names hosts and domUs by a [`Pick`], which is resolved when
//! the step is played. So a history stays playable when it is shrunk.

/// One of the things that are possible at the time.
#[derive(Debug, Clone, Copy)]
pub struct Pick(usize);

impl Pick {
    pub fn at(index: usize) -> Pick {
        Pick(index)
    }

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
    /// The hosts that have called a host dead die, and it comes back and calls them dead.
    ChangePlaces(Pick),
    MoveWithoutThird(Absence, Command, Option<Accident>),
    Hang(Hang, Pick),
    MakeBusy(Target),
    /// The operator gives the domU this cap.
    SetCap(Target, u32),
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
    /// The other survivor does, and then the domU is stopped and started.
    StartAfterOthersBoot,
    Start,
    Create,
    Migrate,
    MigrateCold,
}

#[derive(Debug, Clone, Copy)]
pub enum Comeback {
    Rebalanced,
    Unnoticed,
    /// The survivors lose their power. It boots first, and those that ran a guest boot last.
    InPowerFailure,
    /// It reaches no other host.
    CutOff,
}

/// Of a third replica or a tiebreaker.
#[derive(Debug, Clone, Copy)]
pub enum Absence {
    Off,
    CutOff,
}

#[derive(Debug, Clone, Copy)]
pub enum Hang {
    /// With `drbdadm suspend-io`.
    Suspended,
    /// The domU's host loses both others: the words of the action.
    NoQuorum(&'static str),
    StalledResync,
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
    /// The value of `--max-pause`.
    pub max_pause: Option<&'static str>,
}

impl Command {
    pub fn new(verb: Verb, target: Target) -> Command {
        Command {
            verb,
            target,
            max_pause: None,
        }
    }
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
    /// Before or after the n-th change of the domU's cap.
    Cap(&'static str, u32),
}

#[derive(Debug, Clone, Copy)]
pub enum Interruption {
    Fault(Fault),
    KillCaller,
    /// The caller, and all of xen-drbd on the domU's host.
    KillAll,
    /// The domU's absent hosts are back, and try to start it.
    Return,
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
