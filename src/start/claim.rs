//! Starts domUs on DRBD so that no other host can start them at the same time. The steps of a claim
//! are in [`crate::core::start::claim`]. If one fails, the claim is rolled back.
//!
//! A failover is a claim as well: a person, or the cluster, vouches for the missing peers.

use crate::cli::xen_drbd_auto::StartOptions;
use crate::core::autostart::diary::{Diary, LookResult};
use crate::core::drbd::Role;
use crate::core::history::Operation;
use crate::core::lifecycle::cold;
use crate::core::message::Message;
use crate::core::names::ResourceName;
use crate::core::snapshot::{ReplicaSeen, resources_of};
use crate::core::start::Decision;
use crate::core::start::claim::{
    ClaimStep, Proof, fenced, has_runtime_options, holds, lost_no_peer, proof,
};
use crate::core::xen::Domain;
use crate::drbd::{self, Why};
use crate::host::act::actions;
use crate::host::context::Context;
use crate::host::observe::inspect::{DrbdState, HostState};
use crate::host::store::autostart_files::{self, PlannedStart};
use crate::host::store::history::Recording;
use crate::host::store::{domu_lock, maintenance};
use crate::msg;
use crate::start::create::{self, CreateFailure, Creation};
use crate::start::facts;
use crate::start::peers::Peers;
use crate::system::{Call, LockError, LockGuard, System};
use crate::xen;
use std::path::Path;

/// Creates the domUs of all claims in parallel, and finishes the claims.
pub(crate) fn create<'a>(
    system: &dyn System,
    mut claims: Vec<Claim<'a>>,
    diary: &mut Diary,
) -> Vec<(&'a PlannedStart, LookResult)> {
    let creations: Vec<Result<Creation<'_>, Message>> =
        claims.iter_mut().map(Claim::prepare).collect();
    let calls = creations.iter().flatten().map(|c| c.call.clone());
    let calls: Vec<Call> = calls.collect();
    let mut answers = system.run_all(&calls, calls.len()).into_iter();
    let results = claims
        .into_iter()
        .zip(creations)
        .map(|(mut claim, creation)| {
            let created = creation.and_then(|creation| {
                let answer = answers.next();
                let answer = answer.ok_or_else(|| msg!("nobody created it"))?;
                let created = creation.result(system, answer);
                let (domain, warning) = created.map_err(|failure| claim.not_created(failure))?;
                claim.created = domain;
                Ok(warning)
            });
            claim.finish_step(ClaimStep::Create, created);
            claim.run_steps(diary);
            (claim.planned, claim.result())
        });
    results.collect()
}

/// What DRBD proves about a resource, if the current options accept this kind of proof.
fn accepted_proof(
    host_state: &HostState,
    options: StartOptions,
    name: &ResourceName,
) -> Option<Proof> {
    let drbd = &host_state.drbd;
    proof(drbd.shown(name)?, drbd.file(name)?).filter(|proof| match proof {
        Proof::EveryPeer => true,
        Proof::Quorum => options.trust_quorum,
        Proof::OutdatedPeers => options.peers_are_outdated,
        Proof::DeadPeers => false,
    })
}

/// A start that has begun. Until [`create`] does the rest, the disks are Primary on this host only.
pub(crate) struct Claim<'a> {
    system: &'a dyn System,
    host_state: HostState,
    planned: &'a PlannedStart,
    resources: Vec<(ResourceName, Proof)>,
    /// Why the domU may be started.
    evidence: Message,
    /// The domain that this claim has created.
    created: Option<Domain>,
    /// Another process has created a domU with this name. It uses the disks, so they stay Primary.
    name_taken: bool,
    /// `None` at the end of the claim.
    next: Option<ClaimStep>,
    /// Resources that could not be demoted. They stay in the diary, so that this is tried again.
    still_primary: Vec<ResourceName>,
    /// A problem that does not stop the domU.
    warning: Option<Message>,
    /// The reason for the rollback, and then the errors during the rollback.
    errors: Vec<Message>,
    /// `None`: the caller holds the domU's lock, because a person, or the cluster, wants the domU
    /// here. That counts also during a maintenance.
    lock: Option<Box<dyn LockGuard>>,
    can_be_cancelled: bool,
    needs_own_disks: bool,
}

impl<'a> Claim<'a> {
    /// Does the steps before the creation. The state in `before` is older than the domU's lock, so
    /// the decision is made again with a new one. An error is the result if the claim has ended.
    pub(crate) fn begin(
        system: &'a dyn System,
        before: &HostState,
        planned: &'a PlannedStart,
        diary: &mut Diary,
        options: StartOptions,
        peers: &mut Peers,
    ) -> Result<Claim<'a>, LookResult> {
        let domu = &planned.domu;
        let wait = |why: Message| LookResult::Decided(Decision::wait(why));
        let purpose = format!("xen-drbd-auto starting {domu}");
        let lock = system.lock(&domu_lock::lock_name(domu), &purpose);
        let lock = lock.map_err(|error| match error {
            LockError::Held(who) => wait(msg!("locked by {}", who)),
            LockError::Io(why) => wait(msg!("its lock: {}", why)),
        })?;
        // Asking can take long, so it comes before the look that the claim relies on.
        let objection = peers.objection(system, before, planned);
        let host_state = before.known().look(system);
        let host_state = host_state.map_err(|error| wait(error.into()))?;
        let receiving = system.lock_holder(&domu_lock::receive_lock_name(domu));
        let decision = facts::decision_with(&host_state, planned, diary, options, receiving);
        let evidence = match decision {
            Decision::Claim(evidence) => evidence,
            decision => return Err(LookResult::Decided(decision)),
        };
        if let Some(decision) = objection {
            return Err(LookResult::Decided(decision));
        }
        let with_proof = |name: &ResourceName| {
            let proof = accepted_proof(&host_state, options, name)?;
            Some((name.clone(), proof))
        };
        let resources = resources_of(&planned.disks).into_iter().map(with_proof);
        let resources: Option<Vec<_>> = resources.collect();
        let resources = resources.ok_or_else(|| wait(msg!("DRBD has changed meanwhile")))?;
        let mut claim = Claim::new(system, host_state, planned, resources);
        (claim.evidence, claim.lock) = (evidence, Some(lock));
        claim.promote(diary)
    }

    /// A claim for a caller that holds the domU's lock and has the proofs.
    pub(crate) fn new(
        system: &'a dyn System,
        host_state: HostState,
        planned: &'a PlannedStart,
        resources: Vec<(ResourceName, Proof)>,
    ) -> Claim<'a> {
        Claim {
            system,
            host_state,
            planned,
            resources,
            evidence: Message::default(),
            created: None,
            name_taken: false,
            next: Some(ClaimStep::FIRST),
            still_primary: vec![],
            warning: None,
            errors: vec![],
            lock: None,
            can_be_cancelled: true,
            needs_own_disks: true,
        }
    }

    /// For a domU that this command has shut down: SIGINT and SIGTERM do not keep it off.
    pub(crate) fn even_if_cancelled(mut self) -> Self {
        self.can_be_cancelled = false;
        self
    }

    /// For a domU that has just run here although a disk had failed, on the disk of a peer.
    pub(crate) fn even_if_diskless(mut self) -> Self {
        self.needs_own_disks = false;
        self
    }

    /// Begins the entry of this start in `xen-migrate history`.
    pub(crate) fn recording<'c>(&self, context: Context<'c>) -> Recording<'c> {
        Recording::begin(context, Operation::Start, &self.planned.domu)
            .target(&self.host_state.host)
    }

    pub(crate) fn promote(mut self, diary: &mut Diary) -> Result<Claim<'a>, LookResult> {
        self.run_steps(diary);
        match self.next {
            None => Err(self.result()),
            Some(_) => Ok(self),
        }
    }

    /// Does the rest of a single claim.
    pub(crate) fn finish(self, diary: &mut Diary) -> LookResult {
        create(self.system, vec![self], diary).remove(0).1
    }

    /// Does the next steps, up to the creation or to the end of the claim.
    fn run_steps(&mut self, diary: &mut Diary) {
        while let Some(step) = self.next
            && step != ClaimStep::Create
        {
            let ended = self.run_step(step, diary);
            self.finish_step(step, ended);
        }
    }

    fn finish_step(&mut self, step: ClaimStep, ended: Result<Option<Message>, Message>) {
        self.next = step.next(ended.is_ok());
        match ended {
            Ok(warning) => self.warning = self.warning.take().or(warning),
            // The domU runs. `restore_options` has logged the error, and the next round tries
            // again.
            Err(_) if step == ClaimStep::RestoreOptions && self.errors.is_empty() => {}
            Err(why) if self.errors.contains(&why) => {}
            Err(why) => self.errors.push(why),
        }
    }

    fn result(self) -> LookResult {
        match self.errors.split_first() {
            None => {
                let texts = [Some(self.evidence), self.warning].into_iter().flatten();
                let texts = texts.filter(|text| !text.is_empty());
                LookResult::Started(Message::join(texts, "; "))
            }
            Some((why, [])) => LookResult::SteppedBack(why.clone().into()),
            Some((why, rollback)) => {
                let rollback = Message::join(rollback.to_vec(), "; ");
                LookResult::SteppedBack(msg!("{}; rollback incomplete: {}", why, rollback).into())
            }
        }
    }

    /// Returns a warning about a domU that runs.
    fn run_step(&mut self, step: ClaimStep, diary: &mut Diary) -> Result<Option<Message>, Message> {
        let (system, toolstack) = (self.system, self.host_state.toolstack);
        match step {
            ClaimStep::SaveDiary => {
                for (name, _) in &self.resources {
                    diary.guard(name, &self.planned.domu);
                }
                autostart_files::save(system, diary)?;
            }
            ClaimStep::SetFencing => {
                for (name, proof) in &self.resources {
                    set_fencing(system, &self.host_state.drbd, name, *proof)?;
                }
            }
            ClaimStep::Promote => {
                for (name, proof) in &self.resources {
                    self.promote_one(name, *proof)?;
                }
            }
            ClaimStep::CheckDrbd => self.check_drbd()?,
            // `create` does this for several claims in parallel.
            ClaimStep::Create => {}
            ClaimStep::CheckDomu => {
                let created = self.created.as_ref();
                return create::check(system, toolstack, &self.planned.domu, created);
            }
            ClaimStep::Destroy => {
                if let Some(domain) = self.created.take() {
                    xen::destroy(system, toolstack, domain.id, &domain.name)?;
                }
            }
            ClaimStep::Demote if self.name_taken => {}
            ClaimStep::Demote => {
                let mut left = Vec::new();
                let ended = self.for_each_resource(|name| {
                    let ended = actions::demote(system, name);
                    left.extend(ended.is_err().then(|| name.clone()));
                    ended
                });
                self.still_primary = left;
                ended?;
            }
            ClaimStep::RestoreOptions => self.restore_options(diary)?,
        }
        Ok(None)
    }

    fn promote_one(&self, name: &ResourceName, proof: Proof) -> Result<(), Message> {
        let (system, drbd) = (self.system, &self.host_state.drbd);
        // An interrupted start has left it Primary. DRBD refuses to demote it while the disk is in
        // use; a promotion would succeed although another program uses it.
        if drbd.shown(name).is_some_and(|r| r.role == Role::Primary) {
            actions::demote(system, name)?;
        }
        match (drbd::promote(system, name), drbd.generation) {
            // Only the missing peer may be overruled: a connected one may see a Primary that this
            // host does not see.
            (Err(refusal), Some(generation))
                if proof == Proof::DeadPeers && refusal.why == Why::NotSafe =>
            {
                Ok(drbd::promote_by_force(system, generation, name)?)
            }
            (promoted, _) => Ok(promoted?),
        }
    }

    fn check_drbd(&self) -> Result<(), Message> {
        let drbd = &self.host_state.drbd;
        let replicas = drbd.replicas_now(self.system)?;
        self.resources.iter().try_for_each(|(name, proof)| {
            let replica = replicas.iter().find(|r| r.resource == *name);
            let replica = replica.ok_or_else(|| msg!("{} is gone", name))?;
            let file = drbd.file(name);
            let file = file.ok_or_else(|| msg!("DRBD {} is not in drbd.conf", name))?;
            if let Some(before) = drbd.shown(name).filter(|_| *proof == Proof::DeadPeers) {
                lost_no_peer(before, replica)?;
            }
            if self.needs_own_disks {
                holds(replica, file, *proof)
            } else {
                holds(&cold::with_data_of_peers(replica), file, *proof)
            }
        })
    }

    /// Prepares the creation, unless something has changed since the decision.
    fn prepare(&mut self) -> Result<Creation<'a>, Message> {
        let system = self.system;
        if system.stopping() && self.can_be_cancelled {
            return Err(msg!("cancelled"));
        }
        if let Some(why) = maintenance::closed(system).filter(|_| self.lock.is_some()) {
            return Err(why);
        }
        self.check_config()?;
        create::prepare(system, self.host_state.toolstack, self.planned)
            .map_err(|failure| self.not_created(failure))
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

    fn not_created(&mut self, failure: CreateFailure) -> Message {
        (self.created, self.name_taken) = (failure.unfinished, failure.name_taken);
        failure.why
    }

    /// Restores the options of drbd.conf. A resource that fails stays in the diary, and every
    /// round tries it again. Until then fencing stays on, which is safe.
    fn restore_options(&self, diary: &mut Diary) -> Result<(), Message> {
        let system = self.system;
        let ended = self.for_each_resource(|name| {
            actions::put_options_back(system, name)?;
            if !self.still_primary.contains(name) {
                diary.release(name);
            }
            Ok(())
        });
        if let Err(why) = &ended {
            system.log(&format!(
                "{}: fencing stays on for now: {}",
                self.planned.domu,
                why.english()
            ));
        }
        ended
    }

    /// Does this for every resource, also after an error, and returns all errors in one text.
    fn for_each_resource(
        &self,
        mut action: impl FnMut(&ResourceName) -> Result<(), Message>,
    ) -> Result<(), Message> {
        let names = self.resources.iter().map(|(name, _)| name);
        let errors = Message::join(names.filter_map(|name| action(name).err()), "; ");
        if errors.is_empty() {
            Ok(())
        } else {
            Err(errors)
        }
    }
}

/// Sets the options of [`fenced`] on this host only. DRBD negotiates `allow-two-primaries` with
/// a connected peer, and the promotion needs `fencing` on this host alone.
pub(crate) fn set_fencing(
    system: &dyn System,
    drbd: &DrbdState,
    name: &ResourceName,
    proof: Proof,
) -> Result<(), Message> {
    let generation = drbd.generation;
    let generation = generation.ok_or_else(|| msg!("cannot read the version of DRBD"))?;
    // With fencing, DRBD would refuse the promotion next to a missing peer.
    if proof == Proof::DeadPeers || !has_runtime_options(generation) {
        return Ok(());
    }
    let seen = drbd.replica(system, name);
    let seen = seen.ok_or_else(|| msg!("DRBD {} is not in drbd.conf", name))?;
    let changes_for = |seen: &ReplicaSeen| seen.changes(|_, now| fenced(now, proof));
    let changes = changes_for(&seen);
    let changes = changes.ok_or_else(|| msg!("cannot read the options of DRBD {}", name))?;
    if changes.is_empty() {
        return Ok(());
    }
    drbd::change_options(system, generation, name, &changes)?;
    let after = drbd.replica(system, name);
    match after.as_ref().and_then(changes_for).as_deref() {
        Some([]) => Ok(()),
        _ => Err(msg!("setting the fencing of DRBD {} had no effect", name)),
    }
}
