//! `xen-drbd-auto` on one host, step by step. All decisions are made by the code of `core`:
//! `decide`, `ClaimStep::next`, `fenced`, `holds`, `stands`, `BootState`, and the calls that change
//! options.
//!
//! Only the actions are written again here: a command and the check of its result are two steps,
//! and options are restored in the order of `host/act/actions` (read, set, check, repeat).

use super::drbd::{Command, Refusal, other};
use super::state::{Domu, Setup, SystemState};
use super::story::{EventLog, name};
use std::sync::LazyLock;
use xen_drbd::core::autostart::boot_state::{BootState, StartOutcome};
use xen_drbd::core::drbd::{ConfiguredPeer, ConfiguredVolume, Options, ResourceConfig};
use xen_drbd::core::placement::Placement;
use xen_drbd::core::report::message::Message;
use xen_drbd::core::report::names::{DomuName, ResourceName};
use xen_drbd::core::report::xen::{BlockDevice, Domain, DomainState};
use xen_drbd::core::start::claim::{
    ClaimStep, NewDomuState, Proof, check_after_promotion, has_runtime_options, new_domu_state,
    options_during_claim,
};
use xen_drbd::core::start::{Decision, PeerAnswers, StartCause, StartFacts, decide};
use xen_drbd::core::storage::{DiskView, Promoter};
use xen_drbd::core::stored::state_file::Moment;
use xen_drbd::drbd::argv;

pub static WEB: LazyLock<DomuName> = LazyLock::new(|| "web".parse().expect("a name"));
pub static RESOURCE: LazyLock<ResourceName> = LazyLock::new(|| "web".parse().expect("a name"));
pub static DISKS: LazyLock<[DiskView; 1]> = LazyLock::new(|| {
    [DiskView {
        vdev: "xvda".into(),
        target: "/dev/drbd1".into(),
        resource: Some(RESOURCE.clone()),
        stack: None,
        may_be_on: Vec::new(),
        promoter: Promoter::Nobody,
        writable: true,
        cdrom: false,
    }]
});
const FILE: &str = "web.cfg";
/// With two nodes, quorum proves nothing.
const PROOF: Proof = Proof::AllPeersSecondary;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Program {
    /// It is not needed: the host is off, or no domU is waiting.
    Gone,
    Killed,
    /// It waits for the next look.
    Idle {
        /// A domU is waiting. Otherwise only options have to be restored.
        waits: bool,
    },
    /// It is in the middle of a claim, or of restoring options.
    At {
        action: ClaimStep,
        phase: Phase,
        why: Why,
        /// This claim has created the domU on this host.
        ours: bool,
    },
}

/// The progress of a [`ClaimStep`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Phase {
    Begin,
    /// These commands have to be run.
    Commands(Command, Option<Command>),
    /// The commands have run; the result has to be checked.
    Check,
    /// The result was not as wanted. Try again or give up.
    Again,
}

/// Why a [`ClaimStep`] is done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Why {
    Claim {
        /// The claim has failed and is being undone.
        failed: bool,
    },
    /// Restoring what an interrupted claim has left.
    Release { waits: bool },
}

/// The result of a step that may end in several ways.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// Everything works.
    Works,
    /// The domU cannot be created.
    Fails,
    /// More than ten minutes have passed since the last look, without a change.
    MuchLater,
    /// The program stops trying to restore the options.
    GivesUp,
}

impl SystemState {
    /// Runs the next step of the program on one host.
    pub fn step(&mut self, setup: &Setup, at: usize, outcome: Outcome, log: &mut EventLog<'_>) {
        match self.dom0s[at].program {
            Program::Gone | Program::Killed => {}
            Program::Idle { waits } => self.look(setup, at, waits, outcome, log),
            Program::At {
                action,
                phase,
                why,
                ours,
            } => {
                let mut progress = StepProgress {
                    action,
                    phase,
                    why,
                    ours,
                    success: None,
                };
                self.work(setup, at, &mut progress, outcome, log);
                self.go_on(setup, at, progress, log);
            }
        }
        self.pair.refresh();
    }

    /// The command that the next step runs, if it runs one.
    pub fn next_command(&self, at: usize) -> Option<Command> {
        match self.dom0s[at].program {
            Program::At {
                phase: Phase::Commands(command, _),
                ..
            } => Some(command),
            Program::At {
                action: ClaimStep::Promote,
                ..
            } => Some(Command::Primary),
            Program::At {
                action: ClaimStep::Demote,
                ..
            } => Some(Command::Secondary),
            _ => None,
        }
    }

    /// Whether the program can stop trying now.
    pub fn may_give_up(&self, at: usize) -> bool {
        matches!(
            self.dom0s[at].program,
            Program::At {
                phase: Phase::Again,
                ..
            }
        )
    }

    /// Whether the next step creates the domU.
    pub fn is_creating(&self, at: usize) -> bool {
        matches!(
            self.dom0s[at].program,
            Program::At {
                action: ClaimStep::Create,
                phase: Phase::Begin,
                ..
            }
        )
    }

    /// Looks and decides, in one step. The action that follows is another step.
    fn look(
        &mut self,
        setup: &Setup,
        at: usize,
        waits: bool,
        outcome: Outcome,
        log: &mut EventLog<'_>,
    ) {
        let mut still = waits;
        if waits {
            let decision = self.decision(setup, at);
            log.add(|| format!("xen-drbd-auto on {} looks: {decision:?}", name(at)));
            let is_free = matches!(decision, Decision::MayStart(_));
            let was_free = std::mem::replace(&mut self.dom0s[at].free, is_free);
            // As in `BootState::delay_claim_if_maybe_rebooting`. A reboot ends within this minute, or DRBD has shown
            // a Primary since.
            let rebooting = self.dom0s.iter().any(|dom0| dom0.domu == Domu::Reboots);
            let waits = setup.waits_a_minute && setup.rules.file.two_primaries;
            let decision = match is_free && waits && (!was_free || rebooting) {
                true => Decision::wait(Message::default()),
                false => decision,
            };
            if let Decision::MayStart(_) = decision {
                self.dom0s[at].free = false;
                let why = Why::Claim { failed: false };
                self.enter(
                    setup,
                    at,
                    StepProgress {
                        action: ClaimStep::FIRST,
                        phase: Phase::Begin,
                        why,
                        ours: false,
                        success: None,
                    },
                );
                return;
            }
            still = self.note(
                at,
                StartOutcome::Decided(decision),
                outcome == Outcome::MuchLater,
            );
        }
        let dom0 = &mut self.dom0s[at];
        if dom0.guarded && !dom0.is_busy(setup) {
            // `round::release` does not demote the disk of a domU on this host.
            let action = if dom0.domu == Domu::None {
                ClaimStep::Demote
            } else {
                ClaimStep::RestoreOptions
            };
            let why = Why::Release { waits: still };
            log.add(|| format!("{} puts back what an earlier claim has left", name(at)));
            dom0.program = Program::At {
                action,
                phase: Phase::Begin,
                why,
                ours: false,
            };
        } else {
            self.end_round(at, still, log);
        }
    }

    /// Calls `core::start::decide` with what this host shows.
    pub fn decision(&self, setup: &Setup, at: usize) -> Decision {
        let dom0 = &self.dom0s[at];
        let here = dom0.domain();
        decide(&StartFacts {
            domu: &WEB,
            disks: &*DISKS,
            domains: here.iter().collect(),
            state_entry: None,
            replicas: &[self.pair.replica(&RESOURCE, at)],
            interrupted_claims: &self.boot_state(at).resources_to_restore_for(&WEB),
            configured: &[self.file(setup, at)],
            trust_quorum: false,
            dead_peers: &[],
            cause: StartCause::Boot,
            placement: Placement::AT_HOME,
            why_host_takes_no_domus: None,
            answers: &PeerAnswers::default(),
            doubts: &[],
            outlived_peer_disks: &[],
            disk_jobs: &[],
            local_disk_users: &[],
            lock_holder: dom0.is_busy(setup).then(|| {
                xen_drbd::core::host_facts::lock_holder::LockHolder::running(
                    "a command that has outlived its program",
                )
            }),
            read_errors: &[],
        })
    }

    /// The resource in the config file: one volume, and the other host.
    pub fn file(&self, setup: &Setup, at: usize) -> ResourceConfig {
        ResourceConfig {
            resource: RESOURCE.clone(),
            volumes: vec![ConfiguredVolume {
                number: 0,
                minor: 1,
                device: "/dev/drbd1".to_string(),
                disk: "/dev/vg0/web".to_string(),
                implicit: true,
            }],
            options: setup.rules.file.clone(),
            peers: vec![ConfiguredPeer {
                name: Some(name(other(at)).to_string()),
                hosts: vec![],
                has_connection: true,
                ..ConfiguredPeer::default()
            }],
            auto_promote: false,
            quorum: false,
            missing_address: None,
        }
    }

    /// Adds a look to the diary. Returns whether the domU still waits.
    fn note(&self, at: usize, outcome: StartOutcome, much_later: bool) -> bool {
        let mut boot_state = self.boot_state(at);
        boot_state.record_outcome(FILE, Some("web"), Moment(0), outcome.clone());
        if much_later {
            // The program looks every six minutes at the latest.
            (1..=3).for_each(|look| {
                boot_state.record_outcome(FILE, Some("web"), Moment(360 * look), outcome.clone())
            });
        }
        boot_state.waiting_domus().next().is_some()
    }

    fn boot_state(&self, at: usize) -> BootState {
        let mut boot_state = BootState::default();
        if self.dom0s[at].guarded {
            boot_state.record_options_changed(&RESOURCE, &WEB);
        }
        boot_state
    }

    /// Ends a round: the daemon waits, or ends if nothing is left to wait for.
    fn end_round(&mut self, at: usize, waits: bool, log: &mut EventLog<'_>) {
        self.dom0s[at].program = if waits || self.boot_state(at).has_pending_work() {
            Program::Idle { waits }
        } else {
            Program::Gone
        };
        if self.dom0s[at].program == Program::Gone {
            log.add(|| format!("nobody waits any more on {}", name(at)));
        }
    }

    /// Does one step of the current [`ClaimStep`].
    fn work(
        &mut self,
        setup: &Setup,
        at: usize,
        progress: &mut StepProgress,
        outcome: Outcome,
        log: &mut EventLog<'_>,
    ) {
        let rules = &setup.rules;
        if let Phase::Commands(command, then) = progress.phase {
            let done = self.command(setup, at, command, log);
            progress.phase = then.map_or(Phase::Check, |then| Phase::Commands(then, None));
            match done {
                Ok(()) => {}
                // `actions::restore_configured_options` tries again after this error.
                Err(Refusal::BothPrimary) if progress.action == ClaimStep::RestoreOptions => {
                    progress.phase = Phase::Again
                }
                Err(_) => progress.success = Some(false),
            }
            return;
        }
        if outcome == Outcome::GivesUp {
            log.add(|| {
                format!(
                    "{} does not try any longer to put the options back",
                    name(at)
                )
            });
            progress.success = Some(false);
            return;
        }
        let first = matches!(progress.phase, Phase::Begin | Phase::Again);
        if matches!(
            progress.action,
            ClaimStep::SetFencing | ClaimStep::RestoreOptions
        ) {
            log.add(|| {
                format!(
                    "{} reads the options of web: {}",
                    name(at),
                    self.options_in_words(setup, at)
                )
            });
        }
        match progress.action {
            ClaimStep::SaveBootState => {
                log.add(|| format!("{} writes down what it will have to put back", name(at)));
                self.dom0s[at].guarded = true;
                progress.success = Some(true);
            }
            ClaimStep::SetFencing if !has_runtime_options(rules.major_version) => {
                progress.success = Some(true)
            }
            ClaimStep::SetFencing => match self.pair.options(rules, at) {
                None => progress.success = Some(false),
                Some(now) if first => progress.set(setup, &now, &options_during_claim(&now, PROOF)),
                Some(now) => progress.success = Some(now == options_during_claim(&now, PROOF)),
            },
            ClaimStep::RestoreOptions if !has_runtime_options(rules.major_version) => {
                progress.success = Some(true)
            }
            ClaimStep::RestoreOptions => match self.pair.options(rules, at) {
                Some(now) if first => progress.set(setup, &now, &rules.file),
                Some(now) if now == rules.file => progress.success = Some(true),
                _ => progress.phase = Phase::Again,
            },
            ClaimStep::Promote => {
                progress.success = Some(self.command(setup, at, Command::Primary, log).is_ok())
            }
            // `actions::demote` runs no command if the resource is Secondary already.
            ClaimStep::Demote if !self.pair.ends[at].primary => {
                log.add(|| format!("{} sees that web is Secondary", name(at)));
                progress.success = Some(true);
            }
            ClaimStep::Demote => {
                progress.success = Some(self.command(setup, at, Command::Secondary, log).is_ok())
            }
            ClaimStep::CheckDrbd => {
                let seen = check_after_promotion(
                    &self.pair.replica(&RESOURCE, at),
                    &self.file(setup, at),
                    PROOF,
                );
                log.add(|| match &seen {
                    Ok(()) => format!("{} looks again: it holds", name(at)),
                    Err(why) => format!("{} looks again: {why:?}", name(at)),
                });
                progress.success = Some(seen.is_ok());
            }
            ClaimStep::Create if first => {
                if outcome == Outcome::Fails || self.dom0s[at].domu != Domu::None {
                    log.add(|| format!("{} cannot create web", name(at)));
                    progress.success = Some(false);
                } else {
                    log.add(|| format!("{} begins to create web", name(at)));
                    self.begin_domu(at);
                    (progress.ours, progress.phase) = (true, Phase::Check);
                }
            }
            ClaimStep::Create => {
                self.run_domu(at, log);
                progress.success = Some(true);
            }
            ClaimStep::CheckDomu => {
                let here = self.dom0s[at].domain();
                let disk = BlockDevice {
                    vdev: "51712".into(),
                    state: if self.pair.ends[at].open { 4 } else { 6 },
                };
                let stands = new_domu_state(here.as_ref(), &[disk]);
                log.add(|| format!("{} looks at the disk of web: {stands:?}", name(at)));
                progress.success = Some(!matches!(stands, NewDomuState::Dead(_)));
            }
            ClaimStep::Destroy => {
                log.add(|| match progress.ours {
                    true => format!(
                        "{} steps back: it destroys the web that it created",
                        name(at)
                    ),
                    false => format!("{} steps back", name(at)),
                });
                if progress.ours {
                    self.end_domu(at);
                }
                progress.success = Some(true);
            }
        }
    }

    fn options_in_words(&self, setup: &Setup, at: usize) -> String {
        self.pair
            .options(&setup.rules, at)
            .map_or("there are none".to_string(), |options| {
                let word = if options.two_primaries { "yes" } else { "no" };
                format!("allow-two-primaries={word} fencing={}", options.fencing)
            })
    }

    /// Runs drbdadm.
    pub fn command(
        &mut self,
        setup: &Setup,
        at: usize,
        command: Command,
        log: &mut EventLog<'_>,
    ) -> Result<(), Refusal> {
        let mut heard = Vec::new();
        let done = self
            .pair
            .run(&setup.rules, at, command, &mut log.inner(&mut heard));
        log.add(|| {
            let words = match command {
                Command::Fencing(true) => "disk-options --fencing=resource-only",
                Command::Fencing(false) => "disk-options --fencing=dont-care",
                Command::TwoPrimaries(true) => "net-options --allow-two-primaries=yes",
                Command::TwoPrimaries(false) => "net-options --allow-two-primaries=no",
                Command::Both {
                    two: false,
                    fencing: true,
                } => "net-options --fencing=resource-only --allow-two-primaries=no",
                Command::Both {
                    two: true,
                    fencing: true,
                } => "net-options --fencing=resource-only --allow-two-primaries=yes",
                Command::Both {
                    two: false,
                    fencing: false,
                } => "net-options --fencing=dont-care --allow-two-primaries=no",
                Command::Both {
                    two: true,
                    fencing: false,
                } => "net-options --fencing=dont-care --allow-two-primaries=yes",
                Command::Primary => "primary",
                Command::Secondary => "secondary",
            };
            let ended = done.map_or_else(
                |why| format!("refused {}", why.words()),
                |()| "done".to_string(),
            );
            let heard = heard
                .iter()
                .map(|line| format!(" [{line}]"))
                .collect::<String>();
            format!("{}: drbdadm {words} web:{heard} {ended}", name(at))
        });
        done
    }

    /// Continues after a step: with the same [`ClaimStep`], the next one, or none.
    fn go_on(
        &mut self,
        setup: &Setup,
        at: usize,
        mut progress: StepProgress,
        log: &mut EventLog<'_>,
    ) {
        let Some(well) = progress.success.take() else {
            let StepProgress {
                action,
                phase,
                why,
                ours,
                ..
            } = progress;
            self.dom0s[at].program = Program::At {
                action,
                phase,
                why,
                ours,
            };
            return;
        };
        if progress.action == ClaimStep::RestoreOptions && well {
            self.dom0s[at].guarded = false;
        }
        let next = match &mut progress.why {
            // `claim::restore_after_claim` restores the options only after the resource was
            // demoted.
            Why::Release { .. } if !well => None,
            Why::Release { .. } => progress.action.next(well),
            Why::Claim { failed } => {
                *failed |= !well && progress.action != ClaimStep::RestoreOptions;
                progress.action.next(well)
            }
        };
        match (next, progress.why) {
            (Some(action), why) => self.enter(
                setup,
                at,
                StepProgress {
                    action,
                    phase: Phase::Begin,
                    why,
                    ours: progress.ours,
                    success: None,
                },
            ),
            (None, Why::Release { waits }) => self.end_round(at, waits, log),
            (None, Why::Claim { failed: true }) => {
                log.add(|| format!("{} has stepped back", name(at)));
                let waits = self.note(
                    at,
                    StartOutcome::RolledBack(Message::default().into()),
                    false,
                );
                self.end_round(at, waits, log);
            }
            (None, Why::Claim { failed: false }) => {
                let waits = self.note(at, StartOutcome::Started(Message::default()), false);
                self.end_round(at, waits, log);
            }
        }
    }

    /// Enters a [`ClaimStep`]. Steps that are removed from the program in this walk count as done.
    fn enter(&mut self, setup: &Setup, at: usize, mut progress: StepProgress) {
        while setup.without.contains(&progress.action)
            && let Some(action) = progress.action.next(true)
        {
            progress.action = action;
        }
        let StepProgress {
            action,
            phase,
            why,
            ours,
            ..
        } = progress;
        self.dom0s[at].program = Program::At {
            action,
            phase,
            why,
            ours,
        };
    }

    /// The toolstack begins to create the domain, and opens its disk.
    fn begin_domu(&mut self, at: usize) {
        self.dom0s[at].domu = Domu::Building;
        let end = &mut self.pair.ends[at];
        end.open = end.primary;
    }

    /// The domU begins to run.
    pub fn run_domu(&mut self, at: usize, log: &mut EventLog<'_>) {
        self.dom0s[at].domu = Domu::Runs;
        // While the replicas are connected, outdated blocks are read from the peer.
        self.old_start |= self.pair.ends[other(at)].ahead && !self.pair.is_live();
        log.add(|| {
            let too = if self.dom0s[other(at)].domu == Domu::Runs {
                " TOO"
            } else {
                ""
            };
            format!("web runs on {}{too}", name(at))
        });
    }

    fn end_domu(&mut self, at: usize) {
        self.dom0s[at].domu = Domu::None;
        self.pair.ends[at].open = false;
    }
}

/// The program during a step.
struct StepProgress {
    action: ClaimStep,
    phase: Phase,
    why: Why,
    ours: bool,
    /// Whether the [`ClaimStep`] has succeeded, if it has ended.
    success: Option<bool>,
}

impl StepProgress {
    /// Sets the commands that change the options from `now` to `wanted`. Without a difference, the
    /// step has succeeded.
    fn set(&mut self, setup: &Setup, now: &Options, wanted: &Options) {
        let calls = argv::set_options(setup.rules.major_version, &RESOURCE, wanted, now)
            .expect("not asked of 8.3");
        let mut commands = calls.iter().map(|call| {
            let value = |option: &str| call.args.iter().find_map(|word| word.strip_prefix(option));
            let two = value("--allow-two-primaries=").map(|word| word == "yes");
            let fencing = value("--fencing=").map(|word| word != "dont-care");
            match (two, fencing) {
                (Some(two), Some(fencing)) => Command::Both { two, fencing },
                (Some(two), None) => Command::TwoPrimaries(two),
                (None, Some(fencing)) => Command::Fencing(fencing),
                (None, None) => panic!("{call} sets nothing"),
            }
        });
        match (commands.next(), commands.next()) {
            (None, _) => self.success = Some(true),
            (Some(first), then) => self.phase = Phase::Commands(first, then),
        }
    }
}

impl super::state::Dom0 {
    /// The domain as `xl list` shows it.
    pub fn domain(&self) -> Option<Domain> {
        let paused = match self.domu {
            Domu::None => return None,
            // The toolstack already lists the domain, as paused.
            Domu::Building | Domu::Reboots => true,
            Domu::Runs => false,
        };
        let state = DomainState {
            running: false,
            blocked: !paused,
            paused,
            shutdown: None,
            dying: false,
        };
        Some(Domain {
            name: "web".into(),
            id: 1,
            memory: 512,
            state,
            uuid: None,
            vcpus: None,
        })
    }

    /// Whether another process holds the domU's lock.
    fn is_busy(&self, setup: &Setup) -> bool {
        setup.children_keep_the_lock && self.orphan.is_some()
    }
}
