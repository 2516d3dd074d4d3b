//! Reboots and a plain `xl create`, with the `block-drbd` of xen-drbd or of drbd-utils. Ours decides
//! by `core::start::hotplug::decide_attach`, and its claim has the steps of `program.rs`.

use super::drbd::Command;
use super::program::{Phase, Program, RESOURCE, WEB, Why};
use super::state::{Domu, Setup, SystemState};
use super::story::{EventLog, name};
use xen_drbd::core::start::claim::ClaimStep;
use xen_drbd::core::start::hotplug::{AttachDecision, AttachFacts, AttachReason, decide_attach};

impl SystemState {
    /// `block-drbd remove` for a guest that reboots.
    pub fn detach(&mut self, setup: &Setup, at: usize, log: &mut EventLog<'_>) {
        self.dom0s[at].domu = Domu::Reboots;
        self.pair.ends[at].open = false;
        if !setup.has_our_script {
            let _ = self.command(setup, at, Command::Secondary, log);
        }
    }

    /// `block-drbd add`.
    pub fn attach(
        &mut self,
        setup: &Setup,
        at: usize,
        occasion: AttachReason,
        log: &mut EventLog<'_>,
    ) {
        self.dom0s[at].domu = Domu::None;
        if !setup.has_our_script {
            if self.command(setup, at, Command::Primary, log).is_ok() {
                self.open_and_run(at, log);
            }
            return;
        }
        let decision = decide_attach(&AttachFacts {
            domu: &WEB,
            reason: occasion,
            replica: &self.pair.replica(&RESOURCE, at),
            resource_config: &self.file(setup, at),
            state_entry: None,
            is_shareable_with_other_guests: false,
            trust_quorum: false,
            dead_peers: &[],
            lock_holder: None,
            doubts: &[],
            read_errors: &[],
        });
        log.add(|| format!("block-drbd on {} decides: {decision:?}", name(at)));
        match decision {
            AttachDecision::AlreadyPrimary => self.open_and_run(at, log),
            // The daemon does nothing meanwhile, because it sees the new domain.
            AttachDecision::Claim(_) => {
                self.dom0s[at].program = Program::At {
                    action: ClaimStep::FIRST,
                    phase: Phase::Begin,
                    why: Why::Claim { failed: false },
                    ours: false,
                };
            }
            AttachDecision::PromoteBesidePrimary | AttachDecision::PromoteWithoutPeers => {
                panic!("{decision:?}")
            }
            AttachDecision::Refuse(_) => {}
        }
    }

    fn open_and_run(&mut self, at: usize, log: &mut EventLog<'_>) {
        self.pair.ends[at].open = true;
        self.run_domu(at, log);
    }
}
