//! The step of a claim that creates the domU. Unlike the other steps, it is done for several claims
//! at once, so that their domUs boot in parallel.

use super::Claim;
use crate::core::autostart::boot_state::{BootState, StartOutcome};
use crate::core::report::message::Message;
use crate::core::start::claim::ClaimStep;
use crate::host::store::autostart_files::PlannedStart;
use crate::host::store::maintenance;
use crate::msg;
use crate::start::create::{CreateFailure, Creation, prepare};
use crate::start::memory;
use crate::system::{Call, System};
use std::path::Path;

/// Makes the creation of a domU wait for its turn, when other processes must create theirs first.
pub(crate) trait CreationTurn {
    /// Returns when the domU may be created. An error rolls the claim back.
    fn wait(&mut self) -> Result<(), Message>;
    /// Lets the next domU be created.
    fn pass_on(&mut self);
}

/// Creates the domUs of all claims in parallel, and finishes the claims.
pub(crate) fn create_all<'a>(
    system: &dyn System,
    claims: Vec<Claim<'a>>,
    boot_state: &mut BootState,
) -> Vec<(&'a PlannedStart, StartOutcome)> {
    let claims = create_in_turn(system, claims, boot_state, None).into_iter();
    claims.map(|it| (it.planned, it.into_outcome())).collect()
}

/// Like [`create_all`], but waits for `turn` first, and returns the finished claims.
pub(super) fn create_in_turn<'a>(
    system: &dyn System,
    mut claims: Vec<Claim<'a>>,
    boot_state: &mut BootState,
    mut turn: Option<&mut dyn CreationTurn>,
) -> Vec<Claim<'a>> {
    // A claim that cannot be prepared keeps its error here, and is rolled back below.
    let prepare_and_wait = |claim: &mut Claim<'a>| {
        let creation = claim.prepare_creation()?;
        if let Some(turn) = &mut turn {
            turn.wait()?;
        }
        Ok(creation)
    };
    let creations: Vec<Result<Creation<'_>, Message>> =
        claims.iter_mut().map(prepare_and_wait).collect();
    let calls = creations.iter().flatten().map(|c| c.call.clone());
    let calls: Vec<Call> = calls.collect();
    // There is one answer for each creation that could be prepared, in the same order, so none is
    // missing below.
    let mut answers = system.run_all(&calls, calls.len()).into_iter();
    if let Some(turn) = turn {
        turn.pass_on();
    }

    for (claim, creation) in claims.iter_mut().zip(creations) {
        let created = creation.and_then(|creation| {
            let answer = answers.next().ok_or_else(|| msg!("nobody created it"))?;
            let result = creation.result(system, answer);
            let (domain, warning) =
                result.map_err(|failure| claim.record_create_failure(failure))?;
            claim.created_domain = domain;
            Ok(warning)
        });
        claim.finish_step(ClaimStep::Create, created);
        claim.run_steps(boot_state);
    }
    claims
}

impl<'a> Claim<'a> {
    /// Prepares the toolstack's command, unless something has changed since the gate's decision.
    fn prepare_creation(&mut self) -> Result<Creation<'a>, Message> {
        let system = self.system;
        let is_cancelled = || system.is_stop_requested() && self.permit.cause().can_be_cancelled();
        let toolstack = self.host_state.toolstack;
        if memory::must_wait(system, toolstack, &self.host_state.domains, self.planned) {
            memory::wait(system, toolstack, is_cancelled);
        }
        if is_cancelled() {
            return Err(msg!("cancelled"));
        }
        if self.permit.cause().is_blocked_by_maintenance()
            && let Some(why) = maintenance::why_host_refuses_domus(system)
        {
            return Err(why);
        }
        self.check_config()?;
        prepare(system, toolstack, self.planned)
            .map_err(|failure| self.record_create_failure(failure))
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

    /// Records what a failed creation has left behind, for the rollback, and returns its reason.
    fn record_create_failure(&mut self, failure: CreateFailure) -> Message {
        (self.created_domain, self.name_taken) = (failure.unfinished_domain, failure.name_taken);
        failure.why
    }
}
