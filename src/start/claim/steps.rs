//! What each step of a claim does, apart from the creation of the domU.
//!
//! [`ClaimStep::next`] gives the order:
//!
//! * A start is `SaveBootState`, `SetFencing`, `Promote`, `CheckDrbd`, `Create`, `CheckDomu` and
//!   `RestoreOptions`.
//! * If a step before `RestoreOptions` fails, the rollback follows: `Destroy`, `Demote` and
//!   `RestoreOptions`. All three are done, even if one of them fails.

use super::{Claim, StepResult};
use crate::core::autostart::boot_state::BootState;
use crate::core::drbd::Role;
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
                self.check_drbd(system.clock() + BLOCKED_DISK_TIMEOUT)?;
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
        let may_force = proof.allows_force_on(drbd.kernel_replica(name), self.permit.cause());
        promote(system, drbd, name, may_force)
    }

    /// Reads DRBD again after the promotion, and checks that what the permit rests on still holds.
    /// The disks have time `until` then to take writes.
    fn check_drbd(&self, until: Duration) -> Result<(), Message> {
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
        // A cold move that is rolled back only puts the guest back as it was.
        if self.permit.cause() == StartCause::ColdRollback {
            return Ok(());
        }
        let shared = self.permit.shared_proofs().iter().map(|(name, _)| name);
        let names = Vec::from_iter(self.resources().chain(shared));
        let mut blocked = replicas.iter().filter(|it| it.holds_back_io());
        let Some(replica) = blocked.find(|it| names.contains(&&it.resource)) else {
            return Ok(());
        };
        // The guest would hang. But DRBD may only be beginning a resync, or asking its handler.
        if self.system.clock() >= until {
            let mut state = replica.describe();
            state.extend(
                replica
                    .suspended
                    .iter()
                    .map(|it| format!(" suspended:{it}")),
            );
            return Err(msg!("DRBD takes no writes: {}", state));
        }
        self.system.sleep_uninterrupted(Duration::from_secs(1));
        self.check_drbd(until)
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

    /// Restores the options of drbd.conf. A resource that fails stays in the boot state, and every
    /// round tries it again. Until then fencing stays on, which is safe.
    fn restore_options(&self, boot_state: &mut BootState) -> Result<(), Message> {
        let system = self.system;
        let result = self.for_each_resource(|name| {
            actions::restore_configured_options(system, name)?;
            // A resource that is still Primary stays in the boot state too, to be demoted later.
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
