//! Starts domUs on DRBD so that no other host can start them at the same time. The steps of a claim
//! are in [`crate::core::start::claim`]. If one fails, the claim is rolled back.
//!
//! A failover is a claim as well: a person, or the cluster, vouches for the missing peers.
//!
//! A [`Claim`] runs in two halves, so that several domUs can be created in parallel:
//!
//! 1. [`Claim::begin`] or [`Claim::begin_after_check`] saves which resources it will change, turns
//!    fencing on, promotes the disks and checks DRBD again.
//! 2. [`create_all`] or [`Claim::finish`] creates the domU, checks it, and restores DRBD's options.
//!
//! A rollback is further steps of the same loop: destroy the domain, demote, restore the options.
//! [`ClaimStep::next`] says which step follows a success or a failure. The gate's [`Permit`] has a
//! proof for each resource, which says why no other host can be using it.
//!
//! This file has that loop. The creation is in [`creation`], and the other steps are in [`steps`].

mod creation;
mod steps;

pub(crate) use creation::{CreationTurn, create_all};

use crate::core::autostart::boot_state::{BootState, StartOutcome};
use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::core::report::xen::Domain;
use crate::core::start::claim::ClaimStep;
use crate::core::start::{Decision, Permit};
use crate::core::stored::history::Operation;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::start_facts::WantedStart;
use crate::host::store::autostart_files::PlannedStart;
use crate::host::store::domu_lock;
use crate::host::store::history::HistoryRecorder;
use crate::msg;
use crate::start::inquiry::PeerQuery;
use crate::start::procedure::{self, StartCheck};
use crate::system::{LockError, LockGuard, System};

/// How a step has ended. `Ok` may have a warning, which is about a domU that runs all the same.
type StepResult = Result<Option<Message>, Message>;

/// A start that has begun. Until [`create_all`] or [`Claim::finish`] does the rest, the disks are
/// Primary on this host only.
pub(crate) struct Claim<'a> {
    system: &'a dyn System,
    host_state: HostState,
    planned: &'a PlannedStart,
    permit: Permit,
    /// The domU's lock, unless the caller holds it.
    _lock: Option<Box<dyn LockGuard>>,

    // How far the claim has come.
    /// The next step. `None` at the end of the claim.
    next_step: Option<ClaimStep>,
    /// A problem that does not stop the domU.
    warning: Option<Message>,
    /// The reason for the rollback, and then the errors during the rollback.
    errors: Vec<Message>,

    // What a rollback needs to know.
    /// The domain that this claim has created, also if it is unfinished. A rollback destroys it.
    created_domain: Option<Domain>,
    /// Another process has created a domU with this name. It uses the disks, so they stay Primary.
    name_taken: bool,
    /// Resources that could not be demoted. They stay in the boot state, so that this is tried
    /// again.
    still_primary: Vec<ResourceName>,
}

impl<'a> Claim<'a> {
    /// Takes the domU's lock, asks the gate, and does the steps before the creation. `Err` is the
    /// outcome of a start that has ended before the creation.
    pub(crate) fn begin(
        wanted: WantedStart<'a>,
        boot_state: &mut BootState,
        inquiry: &mut PeerQuery<'a>,
    ) -> Result<Claim<'a>, StartOutcome> {
        let (system, domu) = (inquiry.system, &wanted.planned.domu);
        let purpose = format!("xen-drbd-auto starting {domu}");
        let lock = system.lock(&domu_lock::lock_name(domu), &purpose);
        let lock = lock.map_err(|error| match error {
            LockError::Held(holder) => wait_outcome(msg!("locked by {}", holder)),
            LockError::Io(why) => wait_outcome(msg!("its lock: {}", why)),
        })?;
        let check = procedure::check(wanted, boot_state, inquiry);
        let check = check.map_err(|error| wait_outcome(error.into()))?;
        let mut claim = Claim::begin_after_check(system, check, boot_state)?;
        claim._lock = Some(lock);
        Ok(claim)
    }

    /// Does the steps before the creation, for a caller that has made the check under the domU's
    /// lock.
    pub(super) fn begin_after_check(
        system: &'a dyn System,
        check: StartCheck<'a>,
        boot_state: &mut BootState,
    ) -> Result<Claim<'a>, StartOutcome> {
        let planned = check.wanted.planned;
        let permit = check.permit.map_err(StartOutcome::Decided)?;
        for doubt in permit.doubts() {
            system.log(&format!("{}: {}", planned.domu, doubt.warning().english()));
        }
        let mut claim = Claim {
            system,
            host_state: check.host_state,
            planned,
            permit,
            created_domain: None,
            name_taken: false,
            next_step: Some(ClaimStep::FIRST),
            still_primary: vec![],
            warning: None,
            errors: vec![],
            _lock: None,
        };
        claim.run_steps(boot_state);
        // The steps stop before the creation, unless one has failed and the rollback has run.
        match claim.next_step {
            None => Err(claim.into_outcome()),
            Some(_) => Ok(claim),
        }
    }

    /// The resources whose options and roles the claim changes.
    pub(crate) fn resources(&self) -> impl Iterator<Item = &ResourceName> {
        self.permit.proofs().iter().map(|(name, _)| name)
    }

    /// Begins the entry of this start in `xen-migrate history`.
    pub(crate) fn begin_history_entry<'c>(&self, context: Context<'c>) -> HistoryRecorder<'c> {
        HistoryRecorder::begin(context, Operation::Start, &self.planned.domu)
            .with_target(&self.host_state.host)
    }

    /// Creates the domU when it is its `turn`, and does the rest of the claim.
    pub(super) fn finish(
        self,
        context: Context<'_>,
        boot_state: &mut BootState,
        turn: Option<&mut dyn CreationTurn>,
    ) -> StartOutcome {
        let claim = creation::create_in_turn(self.system, vec![self], boot_state, turn).remove(0);
        // As an error, so that it gets past the `--quiet` of the workers of `failover ALL`.
        if let Some(warning) = claim.warning.as_ref().filter(|_| claim.errors.is_empty()) {
            context.err(msg!("{}: {}", claim.planned.domu, warning));
        }
        claim.into_outcome()
    }

    /// Ends the claim without a domU: the disks become Secondary again.
    pub(super) fn give_up(mut self, boot_state: &mut BootState) -> Result<(), Message> {
        self.next_step = Some(ClaimStep::Demote);
        self.run_steps(boot_state);
        fail_if_any(self.errors)
    }

    /// Does the next steps, up to the creation or to the end of the claim.
    fn run_steps(&mut self, boot_state: &mut BootState) {
        while let Some(step) = self.next_step
            && step != ClaimStep::Create
        {
            let result = self.run_step(step, boot_state);
            self.finish_step(step, result);
        }
    }

    /// Chooses the next step by how this one has ended, and keeps its warning or error.
    fn finish_step(&mut self, step: ClaimStep, result: StepResult) {
        self.next_step = step.next(result.is_ok());
        let has_failed_before = !self.errors.is_empty();
        match result {
            Ok(warning) => self.warning = self.warning.take().or(warning),
            // Only the options are left, which does not make the start a failure.
            // `restore_options` has logged the error, and the next round tries again.
            Err(_) if step == ClaimStep::RestoreOptions && !has_failed_before => {}
            // The rollback can meet the error that has caused it. Once is enough in the message.
            Err(why) if self.errors.contains(&why) => {}
            Err(why) => self.errors.push(why),
        }
    }

    fn into_outcome(self) -> StartOutcome {
        match self.errors.split_first() {
            None => StartOutcome::Started(self.success_text()),
            Some((why, [])) => StartOutcome::RolledBack(why.clone().into()),
            Some((why, rollback)) => {
                let rollback = Message::join(rollback.to_vec(), "; ");
                StartOutcome::RolledBack(msg!("{}; rollback incomplete: {}", why, rollback).into())
            }
        }
    }

    /// What to record of a start that has succeeded: why it was allowed, and any warning.
    fn success_text(self) -> Message {
        let evidence = self.permit.evidence().clone();
        let texts = [evidence].into_iter().chain(self.warning);
        Message::join(texts.filter(|text| !text.is_empty()), "; ")
    }
}

/// Fails with all these errors in one text, if there are any.
fn fail_if_any(errors: Vec<Message>) -> Result<(), Message> {
    if errors.is_empty() {
        return Ok(());
    }
    Err(Message::join(errors, "; "))
}

fn wait_outcome(why: Message) -> StartOutcome {
    StartOutcome::Decided(Decision::wait(why))
}
