//! Starts domUs on DRBD so that no other host can start them at the same time. The steps of a claim
//! are in [`crate::core::start::claim`]. If one fails, the claim is rolled back.
//!
//! A failover is a claim as well: a person, or the cluster, vouches for the missing peers.
//!
//! A [`Claim`] runs in two halves, so that several domUs can be created in parallel:
//!
//! 1. [`Claim::begin`] or [`Claim::promote`] notes the claim in the boot state, turns fencing on,
//!    promotes the disks and checks DRBD again.
//! 2. [`create()`] or [`Claim::finish`] creates the domU, checks it, and restores DRBD's options.
//!
//! A rollback is further steps of the same loop: destroy the domain, demote, restore the options.
//! [`ClaimStep::next`] says which step follows a success or a failure. The gate's [`Permit`] has a
//! [`Proof`] for each resource, which says why no other host can be using it.

use crate::core::autostart::boot_state::{BootState, StartOutcome};
use crate::core::drbd::Role;
use crate::core::history::Operation;
use crate::core::message::Message;
use crate::core::names::ResourceName;
use crate::core::start::Decision;
use crate::core::start::claim::replica_for_start;
use crate::core::start::claim::{ClaimStep, Proof};
use crate::core::start::{Permit, StartCause, shared};
use crate::core::xen::Domain;
use crate::host::act::actions;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::start_facts::WantedStart;
use crate::host::store::autostart_files::{self, PlannedStart};
use crate::host::store::history::HistoryRecorder;
use crate::host::store::{domu_lock, maintenance};
use crate::msg;
use crate::start::create::{self, CreateFailure, Creation};
use crate::start::dead_hosts;
use crate::start::inquiry::StartInquiry;
use crate::start::procedure::{self, StartCheck};
use crate::start::promotion::{check_promoted, promote, set_fencing};
use crate::system::{Call, LockError, LockGuard, System};
use crate::xen;
use std::path::Path;

/// Makes the creation of a domU wait for its turn, when other processes must create theirs first.
pub(crate) trait CreationTurn {
    /// Returns when the domU may be created. An error rolls the claim back.
    fn wait(&mut self) -> Result<(), Message>;
    /// Lets the next domU be created.
    fn pass_on(&mut self);
}

/// The turn of a creation that waits for no other.
pub(super) struct NoQueue;

impl CreationTurn for NoQueue {
    fn wait(&mut self) -> Result<(), Message> {
        Ok(())
    }

    fn pass_on(&mut self) {}
}

/// Creates the domUs of all claims in parallel, and finishes the claims.
pub(crate) fn create<'a>(
    system: &dyn System,
    claims: Vec<Claim<'a>>,
    boot_state: &mut BootState,
) -> Vec<(&'a PlannedStart, StartOutcome)> {
    create_in_turn(system, claims, boot_state, &mut NoQueue)
}

/// Like [`create()`], but waits for `turn` before the domUs are created.
fn create_in_turn<'a>(
    system: &dyn System,
    mut claims: Vec<Claim<'a>>,
    boot_state: &mut BootState,
    turn: &mut dyn CreationTurn,
) -> Vec<(&'a PlannedStart, StartOutcome)> {
    let prepare_and_wait = |claim: &mut Claim<'a>| {
        let creation = claim.prepare()?;
        turn.wait()?;
        Ok(creation)
    };
    let creations: Vec<Result<Creation<'_>, Message>> =
        claims.iter_mut().map(prepare_and_wait).collect();
    let calls = creations.iter().flatten().map(|c| c.call.clone());
    let calls: Vec<Call> = calls.collect();
    // There is one answer for each creation that could be prepared, in the same order, so none is
    // missing below.
    let mut answers = system.run_all(&calls, calls.len()).into_iter();
    turn.pass_on();

    let mut outcomes = Vec::new();
    for (mut claim, creation) in claims.into_iter().zip(creations) {
        let created = creation.and_then(|creation| {
            let answer = answers.next().ok_or_else(|| msg!("nobody created it"))?;
            match creation.result(system, answer) {
                Ok((domain, warning)) => {
                    claim.created_domain = domain;
                    Ok(warning)
                }
                Err(failure) => Err(claim.note_create_failure(failure)),
            }
        });
        claim.finish_step(ClaimStep::Create, created);
        claim.run_steps(boot_state);
        outcomes.push((claim.planned, claim.into_outcome()));
    }
    outcomes
}

/// A start that has begun. Until [`create()`] does the rest, the disks are Primary on this host
/// only.
pub(crate) struct Claim<'a> {
    system: &'a dyn System,
    host_state: HostState,
    planned: &'a PlannedStart,
    permit: Permit,
    /// The domain that this claim has created, also if it is unfinished. A rollback destroys it.
    created_domain: Option<Domain>,
    /// Another process has created a domU with this name. It uses the disks, so they stay Primary.
    name_taken: bool,
    /// The next step. `None` at the end of the claim.
    next_step: Option<ClaimStep>,
    /// Resources that could not be demoted. They stay in the boot state, so that this is tried
    /// again.
    still_primary: Vec<ResourceName>,
    /// A problem that does not stop the domU.
    warning: Option<Message>,
    /// The reason for the rollback, and then the errors during the rollback.
    errors: Vec<Message>,
    /// The domU's lock, unless the caller holds it.
    _lock: Option<Box<dyn LockGuard>>,
}

impl<'a> Claim<'a> {
    /// Takes the domU's lock, asks the gate, and does the steps before the creation. `Err` is the
    /// outcome of a start that has ended before the creation. `before` is this host as it was
    /// inspected before the lock was taken.
    pub(crate) fn begin(
        system: &'a dyn System,
        before: &HostState,
        wanted: WantedStart<'a>,
        boot_state: &mut BootState,
        inquiry: &mut StartInquiry,
    ) -> Result<Claim<'a>, StartOutcome> {
        let domu = &wanted.planned.domu;
        let purpose = format!("xen-drbd-auto starting {domu}");
        let lock = system.lock(&domu_lock::lock_name(domu), &purpose);
        let lock = lock.map_err(|error| match error {
            LockError::Held(holder) => wait_outcome(msg!("locked by {}", holder)),
            LockError::Io(why) => wait_outcome(msg!("its lock: {}", why)),
        })?;
        let check = procedure::check(system, before, wanted, boot_state, inquiry);
        let check = check.map_err(|error| wait_outcome(error.into()))?;
        let mut claim = Claim::promote(system, check, boot_state)?;
        claim._lock = Some(lock);
        Ok(claim)
    }

    /// Does the steps before the creation, for a caller that has made the check under the domU's
    /// lock.
    pub(super) fn promote(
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
        match claim.next_step {
            None => Err(claim.into_outcome()),
            Some(_) => Ok(claim),
        }
    }

    /// The resources whose options and roles it changes.
    pub(crate) fn resources(&self) -> impl Iterator<Item = &ResourceName> {
        self.permit.proofs().iter().map(|(name, _)| name)
    }

    /// Begins the entry of this start in `xen-migrate history`.
    pub(crate) fn begin_history_entry<'c>(&self, context: Context<'c>) -> HistoryRecorder<'c> {
        HistoryRecorder::begin(context, Operation::Start, &self.planned.domu)
            .with_target(&self.host_state.host)
    }

    /// Does the rest of a single claim.
    pub(super) fn finish(
        self,
        boot_state: &mut BootState,
        turn: &mut dyn CreationTurn,
    ) -> StartOutcome {
        let mut outcomes = create_in_turn(self.system, vec![self], boot_state, turn);
        let (_, outcome) = outcomes.remove(0);
        outcome
    }

    /// Ends the claim without a domU: the disks become Secondary again.
    pub(super) fn give_up(mut self, boot_state: &mut BootState) -> Result<(), Message> {
        self.next_step = Some(ClaimStep::Demote);
        self.run_steps(boot_state);
        if self.errors.is_empty() {
            return Ok(());
        }
        Err(Message::join(self.errors, "; "))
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
    fn finish_step(&mut self, step: ClaimStep, result: Result<Option<Message>, Message>) {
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
            None => {
                // A failover has printed its reasons before it asked, and prints only the warning.
                let has_printed_evidence = self.permit.cause().is_failover();
                let evidence = (!has_printed_evidence).then(|| self.permit.evidence().clone());
                let texts = [evidence, self.warning].into_iter().flatten();
                let texts = texts.filter(|text| !text.is_empty());
                StartOutcome::Started(Message::join(texts, "; "))
            }
            Some((why, [])) => StartOutcome::RolledBack(why.clone().into()),
            Some((why, rollback)) => {
                let rollback = Message::join(rollback.to_vec(), "; ");
                StartOutcome::RolledBack(msg!("{}; rollback incomplete: {}", why, rollback).into())
            }
        }
    }

    /// Does one step of the claim. Returns a warning about a domU that runs, if there is one.
    fn run_step(
        &mut self,
        step: ClaimStep,
        boot_state: &mut BootState,
    ) -> Result<Option<Message>, Message> {
        let (system, toolstack) = (self.system, self.host_state.toolstack);
        match step {
            ClaimStep::SaveBootState => {
                for (name, _) in self.permit.proofs() {
                    boot_state.record_options_changed(name, &self.planned.domu);
                }
                autostart_files::save_boot_state(system, boot_state)?;
            }
            ClaimStep::SetFencing => {
                for (name, proof) in self.permit.proofs() {
                    set_fencing(system, &self.host_state.drbd, name, *proof)?;
                }
            }
            ClaimStep::Promote => {
                for (name, proof) in self.permit.proofs() {
                    self.promote_one(name, *proof)?;
                }
            }
            ClaimStep::CheckDrbd => self.check_drbd()?,
            // `create` does this for several claims in parallel.
            ClaimStep::Create => {}
            ClaimStep::CheckDomu => {
                let created = self.created_domain.as_ref();
                return create::check(system, toolstack, &self.planned.domu, created);
            }
            ClaimStep::Destroy => {
                if let Some(domain) = self.created_domain.take() {
                    xen::destroy(system, toolstack, domain.id, &domain.name)?;
                }
            }
            ClaimStep::Demote if self.name_taken => {}
            ClaimStep::Demote => self.demote_all()?,
            ClaimStep::RestoreOptions => self.restore_options(boot_state)?,
        }
        Ok(None)
    }

    /// Demotes every resource, and notes those that stay Primary.
    fn demote_all(&mut self) -> Result<(), Message> {
        let system = self.system;
        let mut still_primary = Vec::new();
        let result = self.for_each_resource(|name| {
            let result = actions::demote(system, name);
            if result.is_err() {
                still_primary.push(name.clone());
            }
            result
        });
        self.still_primary = still_primary;
        result
    }

    fn promote_one(&self, name: &ResourceName, proof: Proof) -> Result<(), Message> {
        let (system, drbd) = (self.system, &self.host_state.drbd);
        // If an interrupted start has left the resource Primary, it is demoted first, as a test:
        // DRBD refuses that while another program uses the disk, whereas a promotion would succeed.
        if drbd
            .kernel_replica(name)
            .is_some_and(|r| r.role == Role::Primary)
        {
            // A cold move that is rolled back skips this test: whatever holds the disk open did so
            // while the guest ran, too.
            if self.permit.cause() == StartCause::ColdRollback {
                return Ok(());
            }
            actions::demote(system, name)?;
        }
        promote(system, drbd, name, proof)
    }

    /// Reads DRBD again after the promotion, and checks that what the permit rests on still holds.
    fn check_drbd(&self) -> Result<(), Message> {
        let drbd = &self.host_state.drbd;
        let replicas = drbd.query_replicas(self.system)?;
        // A shared resource is always Primary and was not promoted. It must not have changed.
        for (name, proof) in self.permit.shared_proofs() {
            let now = replicas.iter().find(|r| r.resource == *name);
            let (before, now) = drbd
                .kernel_replica(name)
                .zip(now)
                .ok_or_else(|| msg!("{} is gone", name))?;
            shared::check_unchanged(before, now)?;
            // This proof rests on the dead hosts not having been connected since their declaration.
            // For the other resources, `check_promoted` checks the same.
            if *proof == Proof::DeclaredDeadEarlier {
                dead_hosts::check_still_absent(self.system, drbd, name, self.permit.dead_peers())?;
            }
        }
        for (name, proof) in self.permit.proofs() {
            let replica = replicas.iter().find(|r| r.resource == *name);
            let replica = replica.ok_or_else(|| msg!("{} is gone", name))?;
            // When a cold move is rolled back, a failed disk counts as UpToDate if a peer's is.
            let used = replica_for_start(replica, self.permit.cause());
            check_promoted(self.system, drbd, &used, *proof, self.permit.dead_peers())?;
        }
        Ok(())
    }

    /// Prepares the creation, unless something has changed since the decision.
    fn prepare(&mut self) -> Result<Creation<'a>, Message> {
        let system = self.system;
        if system.is_stop_requested() && self.permit.cause().can_be_cancelled() {
            return Err(msg!("cancelled"));
        }
        if self.permit.cause().is_blocked_by_maintenance()
            && let Some(why) = maintenance::why_host_refuses_domus(system)
        {
            return Err(why);
        }
        self.check_config()?;
        create::prepare(system, self.host_state.toolstack, self.planned)
            .map_err(|failure| self.note_create_failure(failure))
    }

    /// Checks that the config file is still the one that the decision was about.
    fn check_config(&self) -> Result<(), Message> {
        let path = &self.planned.path;
        match self.system.read(Path::new(path)) {
            Ok(bytes) if bytes == self.planned.bytes => Ok(()),
            Ok(_) => Err(msg!("{} has changed meanwhile; checking again", path)),
            Err(why) => Err(msg!("{}: {}", path, why)),
        }
    }

    /// Notes what a failed creation has left behind, for the rollback, and returns its reason.
    fn note_create_failure(&mut self, failure: CreateFailure) -> Message {
        (self.created_domain, self.name_taken) = (failure.unfinished_domain, failure.name_taken);
        failure.why
    }

    /// Restores the options of drbd.conf. A resource that fails stays in the boot state, and every
    /// round tries it again. Until then fencing stays on, which is safe.
    fn restore_options(&self, boot_state: &mut BootState) -> Result<(), Message> {
        let system = self.system;
        let result = self.for_each_resource(|name| {
            actions::restore_configured_options(system, name)?;
            if !self.still_primary.contains(name) {
                boot_state.record_options_restored(name);
            }
            Ok(())
        });
        if let Err(why) = &result {
            system.log(&format!(
                "{}: fencing stays on for now: {}",
                self.planned.domu,
                why.english()
            ));
        }
        result
    }

    /// Does this for every resource, also after an error, and returns all errors in one text.
    fn for_each_resource(
        &self,
        mut action: impl FnMut(&ResourceName) -> Result<(), Message>,
    ) -> Result<(), Message> {
        let names = self.resources();
        let errors = Message::join(names.filter_map(|name| action(name).err()), "; ");
        if errors.is_empty() {
            Ok(())
        } else {
            Err(errors)
        }
    }
}

fn wait_outcome(why: Message) -> StartOutcome {
    StartOutcome::Decided(Decision::wait(why))
}
