//! What each step of a claim does, apart from the creation of the domU.
//! [`ClaimStep::next`] gives their order.

use super::{Claim, StepResult, fail_if_any};
use crate::core::autostart::boot_state::BootState;
use crate::core::drbd::{Replica, Role};
use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::core::start::claim::{ClaimStep, Proof, replica_for_start};
use crate::core::start::{StartCause, shared};
use crate::host::act::actions;
use crate::host::cut_links;
use crate::host::store::autostart_files;
use crate::msg;
use crate::start::promotion::{check_promoted, promote, set_fencing};
use crate::start::{create, dead_hosts};
use crate::system::poll::Poll;
use crate::xen;
use std::time::Duration;

const BLOCKED_DISK_TIMEOUT: Duration = Duration::from_secs(30);

impl Claim<'_> {
    /// Does one step, for all resources of the domU.
    pub(super) fn run_step(&mut self, step: ClaimStep, boot_state: &mut BootState) -> StepResult {
        let (system, toolstack) = (self.system, self.host_state.toolstack);
        match step {
            // If this process dies, a later round learns from the boot state what it has to undo.
            ClaimStep::SaveBootState => {
                for (name, _) in self.permit.proofs() {
                    boot_state.record_options_changed(name, &self.planned.domu);
                }
                autostart_files::save_boot_state(system, boot_state)?;
            }
            ClaimStep::SetFencing => {
                self.outdate_absent_peers(step)?;
                for (name, proof) in self.permit.proofs() {
                    set_fencing(system, &self.host_state.drbd, name, *proof)?;
                }
            }
            ClaimStep::Promote => {
                for (name, proof) in self.permit.proofs() {
                    self.promote_one(name, *proof)?;
                }
            }
            ClaimStep::CheckDrbd => {
                self.check_drbd_until_it_takes_writes()?;
                self.outdate_absent_peers(step)?;
            }
            // `run_steps` stops before this step, which `create_in_turn` does.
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
            // The domU that another process has created is using the disks.
            ClaimStep::Demote if self.name_taken => {}
            ClaimStep::Demote => {
                self.demote_all()?;
                let (us, drbd) = (&self.host_state.host, &self.host_state.drbd);
                cut_links::tell_of_rollback(system, us, drbd, self.permit.to_outdate());
            }
            ClaimStep::RestoreOptions => self.restore_options(boot_state)?,
        }
        Ok(None)
    }

    /// Makes true what the permit assumes of the hosts that only ssh reaches.
    fn outdate_absent_peers(&self, step: ClaimStep) -> Result<(), Message> {
        let (us, drbd) = (&self.host_state.host, &self.host_state.drbd);
        let needs_bid = step == ClaimStep::SetFencing;
        cut_links::outdate_for_claim(self.system, us, drbd, self.permit.to_outdate(), needs_bid)
    }

    fn promote_one(&self, name: &ResourceName, proof: Proof) -> Result<(), Message> {
        let (system, drbd) = (self.system, &self.host_state.drbd);
        let replica = drbd.kernel_replica(name);
        // If an interrupted start has left the resource Primary, it is demoted first, as a test:
        // DRBD refuses that while another program uses the disk, whereas a promotion would succeed.
        if replica.is_some_and(|it| it.role == Role::Primary) {
            // A cold move that is rolled back skips this test: whatever holds the disk open did so
            // while the guest ran, too.
            if self.permit.cause() == StartCause::ColdRollback {
                return Ok(());
            }
            actions::demote(system, name)?;
        }
        let may_force = proof.allows_force_on(replica, self.permit.cause());
        promote(system, drbd, name, may_force)
    }

    /// A guest would hang on a disk that takes no writes. But DRBD may only be beginning a resync,
    /// or asking its handler, so it gets some time.
    fn check_drbd_until_it_takes_writes(&self) -> Result<(), Message> {
        let poll = Poll::new(self.system, BLOCKED_DISK_TIMEOUT, Duration::from_secs(1));
        while let Some(blocked) = self.check_drbd()? {
            if !poll.pause() {
                let mut state = blocked.describe();
                for reason in &blocked.suspended {
                    state += &format!(" suspended:{reason}");
                }
                return Err(msg!("DRBD takes no writes: {}", state));
            }
        }
        Ok(())
    }

    /// Reads DRBD again after the promotion, and checks that what the permit rests on still holds.
    /// Returns a replica of the domU that takes no writes, if there is one.
    fn check_drbd(&self) -> Result<Option<Replica>, Message> {
        let drbd = &self.host_state.drbd;
        let replicas = drbd.query_replicas(self.system)?;
        let replica_now = |name: &ResourceName| {
            let replica = replicas.iter().find(|it| it.resource == *name);
            replica.ok_or_else(|| msg!("{} is gone", name))
        };
        // A shared resource is always Primary and was not promoted. It must not have changed.
        for (name, proof) in self.permit.shared_proofs() {
            let before = drbd.kernel_replica(name);
            let before = before.ok_or_else(|| msg!("{} is gone", name))?;
            shared::check_unchanged(before, replica_now(name)?)?;
            // This proof rests on the dead hosts not having been connected since their declaration.
            // For the other resources, `check_promoted` checks the same.
            if *proof == Proof::DeclaredDeadEarlier {
                dead_hosts::check_still_absent(self.system, drbd, name, self.permit.dead_peers())?;
            }
        }
        for (name, proof) in self.permit.proofs() {
            // When a cold move is rolled back, a failed disk counts as UpToDate if a peer's is.
            let used = replica_for_start(replica_now(name)?, self.permit.cause());
            check_promoted(self.system, drbd, &used, *proof, self.permit.dead_peers())?;
        }
        // A cold move that is rolled back only puts the guest back as it was.
        if self.permit.cause() == StartCause::ColdRollback {
            return Ok(None);
        }
        let shared = self.permit.shared_proofs().iter().map(|(name, _)| name);
        let names = Vec::from_iter(self.resources().chain(shared));
        let is_blocked = |it: &Replica| it.holds_back_io() && names.contains(&&it.resource);
        Ok(replicas.into_iter().find(is_blocked))
    }

    /// Demotes every resource, and records those that stay Primary.
    fn demote_all(&mut self) -> Result<(), Message> {
        let mut errors = Vec::new();
        for (name, _) in self.permit.proofs() {
            if let Err(why) = actions::demote(self.system, name) {
                self.still_primary.push(name.clone());
                errors.push(why);
            }
        }
        fail_if_any(errors)
    }

    /// Restores the options of drbd.conf. A resource that fails stays in the boot state, and every
    /// round tries it again. Until then fencing stays on, which is safe.
    fn restore_options(&self, boot_state: &mut BootState) -> Result<(), Message> {
        let mut errors = Vec::new();
        for name in self.resources() {
            match actions::restore_configured_options(self.system, name) {
                // A resource that is still Primary stays in the boot state too, to be demoted later.
                Ok(()) if self.still_primary.contains(name) => {}
                Ok(()) => boot_state.record_options_restored(name),
                Err(why) => errors.push(why),
            }
        }
        fail_if_any(errors).inspect_err(|why| {
            let (domu, why) = (&self.planned.domu, why.english());
            self.system
                .log(&format!("{domu}: fencing stays on for now: {why}"));
        })
    }
}
