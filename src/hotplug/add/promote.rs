//! Promotes a resource as decided, and attaches a disk of it: as the second Primary for a guest that
//! arrives, or by a claim for one that starts. A failure undoes the promotion.

use super::new_disk::NewDisk;
use crate::core::inventory::HostProblem;
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::start::claim::Proof;
use crate::core::start::hotplug::{AttachDecision, has_primary_peer, no_primary_peer_message};
use crate::host::act::actions;
use crate::host::observe::login_sessions;
use crate::hotplug::reservation::{self, ReservedFor};
use crate::msg;
use crate::start::promotion::{check_promoted, promote, set_fencing};
use crate::system::To;
use crate::xen::store;
use std::time::Duration;

/// How long to retry the promotion. `allow-two-primaries` may just have been set, and DRBD passes
/// that on asynchronously.
const PROMOTION_RETRY_TIME: Duration = Duration::from_secs(2);

impl NewDisk<'_> {
    pub(super) fn carry_out(&mut self, decision: AttachDecision) -> Result<(), Message> {
        match decision {
            AttachDecision::Refuse(why) => return Err(why),
            AttachDecision::PromoteBesidePrimary => self.attach_as_second_primary()?,
            AttachDecision::PromoteWithoutPeers => {
                // No other host has this resource, so there is nobody to check or to fence.
                let retry_for = Duration::ZERO;
                self.resource.promote(retry_for)?;
                self.hand_to_xen()?;
            }
            AttachDecision::Claim(proof) => {
                self.claim_and_attach(proof)?;
                self.warn_of_login_session();
            }
            AttachDecision::AlreadyPrimary => {
                self.hand_to_xen()?;
                // A reservation has done its job once the guest has the disk. If Dom0 has attached the
                // disk for pygrub, the guest is still to come.
                if !self.is_for_dom0() {
                    reservation::end(&self.resource, self.minor);
                }
            }
        }
        Ok(())
    }

    fn hand_to_xen(&self) -> Result<(), Message> {
        store::connect(self.system, &self.backend.path, self.minor)
    }

    /// Promotes the resource while a peer is Primary too, as for a guest that arrives.
    fn attach_as_second_primary(&mut self) -> Result<(), Message> {
        let was_primary = self.resource.is_primary();
        let attached = self.resource.promote(PROMOTION_RETRY_TIME).and_then(|()| {
            // The promotion makes DRBD notice a link that has just been cut, so the peer is checked
            // again.
            if !has_primary_peer(&self.resource.replica) {
                return Err(no_primary_peer_message(&self.resource.replica));
            }
            self.hand_to_xen()
        });
        if let Err(why) = &attached
            && !was_primary
            && let Err(rollback) = self.resource.demote()
        {
            return Err(msg!("{}; rollback incomplete: {}", why, rollback));
        }
        attached
    }

    /// Promotes the resource for a guest that starts, and attaches the disk. These are the steps of
    /// [`crate::core::start::claim`]: set fencing, promote, check the peers again, attach, and restore
    /// the options. `proof` is what has shown that no other host runs the domU.
    ///
    /// A reservation is saved first: a record in `/run` that the resource is Primary for this disk. If
    /// this process is killed, the reservation lapses, and a background process then demotes the
    /// resource and restores its options.
    fn claim_and_attach(&mut self, proof: Proof) -> Result<(), Message> {
        let system = self.system;
        let (purpose, mode) = (ReservedFor::Claim, self.backend.mode);
        reservation::make(self.context, &self.resource, purpose, self.minor, mode)?;
        let promoted = self.promote_under_fencing(proof);
        let attached = promoted.and_then(|()| self.hand_to_xen());
        // Wherever this returns early, the reservation stays, so that the background process cleans up.
        if self.context.should_stop() {
            return attached;
        }
        if attached.is_err() && self.resource.demote().is_err() {
            return attached;
        }
        match actions::restore_configured_options(system, self.resource.name()) {
            Ok(()) => reservation::end(&self.resource, self.minor),
            Err(why) => system.log(&why.english()),
        }
        attached
    }

    fn promote_under_fencing(&mut self, proof: Proof) -> Result<(), Message> {
        let (system, drbd, name) = (self.system, &self.resource.drbd, self.resource.name());
        set_fencing(system, drbd, name, proof)?;
        // Unlike `LockedResource::promote`, this promotion is not retried. If another host has won the
        // race, it may allow two Primaries again, and a second attempt would then succeed.
        promote(system, drbd, name, proof.allows_force())?;
        self.resource.refresh()?;
        let (before, now) = (&self.resource.drbd, &self.resource.replica);
        check_promoted(system, before, now, proof, &self.dead_peers)
    }

    /// Warns the person who has typed `xl create` that the guest would die with the login. xl prints
    /// what its scripts print.
    fn warn_of_login_session(&self) {
        // The check is left out under xend, which may be waiting for this very call.
        if let Ok(domu) = self.name.parse::<DomuName>()
            && !self.is_for_dom0()
            && !self.is_under_xend()
            && login_sessions::will_have_qemu_in_login(self.system, self.backend.domid)
        {
            let problem = HostProblem::of_login_session(&domu);
            let text = msg!("Warning: {}", problem.what);
            let advice = problem.advice();
            self.context
                .print_with_advice(To::Warning, &text, advice.as_slice());
        }
    }
}
