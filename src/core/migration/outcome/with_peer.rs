//! Decides where the domU is after a migration, from the domains on the source (`here`) and on the
//! target (`there`). The parent module explains what the names of the domains prove.

use super::{
    BothHosts, Liveness, Outcome, Settlement, advice_to_destroy, may_be_elsewhere, state_of,
    stayed, still_in_progress, still_sending,
};
use crate::core::action::{Action, Step};
use crate::core::fleet::model::third_primary;
use crate::core::migration::by_hand::{
    advice_to_destroy_if, advice_to_resume_or_restart, advice_to_start_again, recover_afterwards,
};
use crate::core::report::advice::{Advice, advice_to_pause_all};
use crate::core::report::command::OwnCommand;
use crate::core::report::xen::Toolstack;
use crate::core::view::{DomainNameKind, DomainView, DomuView};
use crate::msg;

/// The domain that a host has under one name, if it has one.
type DomainUnderName<'a> = Option<(&'a DomainView, Liveness)>;

impl BothHosts<'_> {
    /// Decides where the domU is. The first rule that applies gives the outcome.
    pub(super) fn decide(&self) -> Settlement {
        if let Some(settlement) = self.running_twice().or_else(|| self.in_progress()) {
            return settlement;
        }
        if self.has_foreign_domains() {
            return self.unclear_outcome();
        }
        // From here on, the domains belong to this migration, and no process is working on them.
        self.decide_by_executing_domain()
            .or_else(|| self.decide_by_domain_on_target())
            .unwrap_or_else(|| self.decide_by_what_is_left())
    }

    /// The outcome if a domain executes on each host, as after a start by hand. It is reported
    /// whatever the domains are called, and whoever holds the lock.
    fn running_twice(&self) -> Option<Settlement> {
        let (here, there, domu) = (self.here, self.there, &self.here.domu);
        let executes = |end: &DomuView| {
            let mut domains = end.domains.iter();
            domains.any(|found| found.domain.state.is_executing())
        };
        if !executes(here) || !executes(there) {
            return None;
        }
        let what = msg!("{} IS RUNNING TWICE{}", domu, self.describe_both_hosts());
        let ends = [here, there].map(|end| (&end.host, end.toolstack));
        let pause = advice_to_pause_all(domu, ends.into_iter());
        Some(Settlement::new(Outcome::Undecided(what), pause))
    }

    /// The outcome while another process is still at work on the domU.
    fn in_progress(&self) -> Option<Settlement> {
        let (here, there) = (self.here, self.there);
        if let Some(holder) = &here.domu_lock_holder {
            let what = msg!("{} is locked by {}", here.domu, holder);
            return Some(still_in_progress(what));
        }
        if there.receive_lock_holder.is_some() {
            // No other process holds the domU's lock on the source, so `xl migrate` has ended. The
            // receiver on the target will thus never be given permission to run the domU. It gets
            // some time to end by itself, and is then stopped.
            return Some(if self.migration.has_waited_for_receiver {
                single_step(here, Step::there(Action::StopReceiver))
            } else {
                still_in_progress(msg!("{} is still receiving {}", there.host, here.domu))
            });
        }
        // A dying domain can linger until the next boot. So it is not waited for if one under the
        // plain name shows where the domU is.
        let domain = self.on_source.dying.or(self.on_target.dying)?;
        let has_no_plain_domain = self.on_source.plain.is_none() && self.on_target.plain.is_none();
        has_no_plain_domain
            .then(|| still_in_progress(msg!("{} is being torn down", domain.domain.name)))
    }

    /// Whether some of the domains do not belong to this migration.
    fn has_foreign_domains(&self) -> bool {
        let (on_source, on_target) = (&self.on_source, &self.on_target);
        // A migration keeps the UUID, so these are two different guests with the same name.
        let is_other_domu =
            matches!((on_source.uuid(), on_target.uuid()), (Some(a), Some(b)) if a != b);
        // A sent domain there, or an incoming one here, is from a migration in the other direction.
        // The incoming one is harmless if that migration is known to have failed.
        let is_opposite_direction = on_target.sent.is_some()
            || (on_source.incoming.is_some() && !self.has_migration_to_here_failed());
        // `xl` never runs a domain under these names, so something else has started it.
        let executes = |domain: Option<(_, Liveness)>| {
            domain.is_some_and(|(_, liveness)| liveness == Liveness::Executing)
        };
        let was_started = executes(on_target.incoming)
            || (self.here.toolstack == Toolstack::Xl && executes(on_source.sent));
        is_other_domu || is_opposite_direction || was_started
    }

    /// Whether this host was really the target, of a migration that has failed. Its state file
    /// still expects the domU, but that runs on the other host. The outcome is then the same as if
    /// the domU had migrated from here, and had arrived there.
    pub(super) fn has_migration_to_here_failed(&self) -> bool {
        self.here.expects_domu() && matches!(self.on_target.plain, Some((_, Liveness::Executing)))
    }

    /// The columns of the three tables below: the source's domain under its plain name, and renamed
    /// as sent; the target's domain under its plain name, and as incoming.
    fn columns(&self) -> [DomainUnderName<'_>; 4] {
        let (source, target) = (&self.on_source, &self.on_target);
        [source.plain, source.sent, target.plain, target.incoming]
    }

    /// The outcome if the guest executes on one of the hosts. `None`: it does not.
    fn decide_by_executing_domain(&self) -> Option<Settlement> {
        let here = self.here;
        Some(match self.columns() {
            // [source plain, source sent, target plain, target incoming]

            // It executes on the target, and the source has no domain under the plain name.
            [None, _, Some((domain, Liveness::Executing)), _] => self.arrived(domain.domain.id),
            // It executes on the source, and the target has no domain under the plain name.
            [Some((domain, Liveness::Executing)), None, None, _] => {
                // If the state file has the domU away, it may have been started here a second time,
                // while the first one has moved on from the target to a third host.
                if may_be_elsewhere(here)
                    && let Some(settlement) = self.on_third_host(None)
                {
                    return Some(settlement);
                }
                stayed(here, domain, Liveness::Executing)
            }
            // It executes, but both hosts have a domain under the plain name, or the source has a
            // sent one beside its own. Only a person can choose.
            [Some((_, Liveness::Executing)), ..] | [_, _, Some((_, Liveness::Executing)), _] => {
                self.unclear_outcome()
            }
            // xend renames the domain when it begins to send, so the guest runs under that name.
            [_, Some((domain, Liveness::Executing)), ..] if here.toolstack == Toolstack::Xm => {
                still_sending(here, domain)
            }
            _ => return None,
        })
    }

    /// The outcome if nothing executes, and the migration has got so far that the target's domain
    /// is the one that counts. `None`: none of these cases fits.
    fn decide_by_domain_on_target(&self) -> Option<Settlement> {
        let (here, there, domu) = (self.here, self.there, &self.here.domu);
        let is_expected = self.is_expected_on_target();
        let leave_paused = self.migration.leave_paused;
        Some(match self.columns() {
            // [source plain, source sent, target plain, target incoming]

            // xend gives a domain its plain name at once, so a paused one may still lack its last
            // pages. Only xend may unpause it.
            [None, _, Some((domain, Liveness::Paused)), _]
                if there.toolstack == Toolstack::Xm && !leave_paused =>
            {
                let what = msg!("xend on {} is still building {}", there.host, domu);
                let destroy = advice_to_destroy(there, domain).when(msg!("it stays paused"));
                let again = Advice::Then(OwnCommand::Recover(domu).to_string());
                Settlement::new(Outcome::InProgress(what), vec![destroy, again])
            }
            // `xl` has renamed the source's domain, so the target has received everything. The
            // incoming domain is thus complete, and has never run. It is renamed and unpaused.
            [
                None,
                Some((_, Liveness::Suspended)),
                None,
                Some((domain, Liveness::Paused)),
            ] if here.toolstack == Toolstack::Xl && is_expected => {
                let id = domain.domain.id;
                single_step(here, Step::there(Action::AdoptIncoming { id }))
            }
            // The operator has asked for it to stay paused, with `-p`.
            [None, _, Some((domain, Liveness::Paused)), None] if leave_paused => {
                self.arrived(domain.domain.id)
            }
            // It has its plain name, so it was given permission to run, but it was not unpaused.
            [
                None,
                None | Some((_, Liveness::Suspended)),
                Some((domain, Liveness::Paused)),
                None,
            ] if is_expected => {
                let id = domain.domain.id;
                single_step(here, Step::there(Action::Unpause { id }))
            }
            // It has arrived, and has ended or been suspended there since.
            [
                None,
                None | Some((_, Liveness::Suspended | Liveness::Ended)),
                Some((domain, Liveness::Ended | Liveness::Suspended)),
                None,
            ] => Settlement::new(Outcome::Arrived(Some(state_of(there, domain))), vec![]),
            _ => return None,
        })
    }

    /// The outcome in all other cases: nothing executes, and no domain on the target may go on.
    fn decide_by_what_is_left(&self) -> Settlement {
        let (here, there, domu) = (self.here, self.there, &self.here.domu);
        match self.columns() {
            // [source plain, source sent, target plain, target incoming]

            // The source has suspended its domain, and has not renamed it yet.
            [Some((domain, Liveness::Suspended)), None, None, incoming] => {
                self.suspended_here(domain, incoming)
            }
            // The source has renamed its domain too, but the target's domain is gone.
            [None, Some((domain, Liveness::Suspended)), None, None] => {
                self.suspended_here(domain, None)
            }
            // The source's domain is paused or has ended, and stays as it is.
            [Some((domain, liveness)), None, None, _] => stayed(here, domain, liveness),
            // Only the incoming domain is left. It must not run: the guest may have gone on running
            // on the source after that domain got its memory, which would then be older than the
            // disk. If it is paused and belongs to this migration, it is destroyed.
            [None, None, None, Some((domain, Liveness::Paused))]
                if self.is_expected_on_target() =>
            {
                self.destroy_incoming(domain)
            }
            // Any other incoming domain is left to a person.
            [None, None, None, Some((domain, _))] => {
                let host = &there.host;
                let what = msg!("{} is stopped; {} has a part of its memory", domu, host);
                let advice = vec![advice_to_destroy(there, domain), recover_afterwards(domu)];
                Settlement::new(Outcome::RunsNowhere(what), advice)
            }
            // Neither host has a domain, so the domU is on a third host or is down.
            [None, None, None, None] => self.on_third_host(None).unwrap_or_else(|| {
                let what = msg!("{} is stopped on {} and {}", domu, here.host, there.host);
                Settlement::new(Outcome::RunsNowhere(what), advice_to_start_again(here))
            }),
            // No step is known to be safe for any other combination.
            _ => self.unclear_outcome(),
        }
    }

    /// Whether the target's state file still expects the domU from this host. If it does not, the
    /// migration was settled without this host, and the domU may have run elsewhere since. No
    /// domain is then resumed, unpaused or destroyed by these rules.
    fn is_expected_on_target(&self) -> bool {
        self.there.expects_domu_from(&self.here.host)
    }

    /// The outcome when the source has a suspended domain: it is resumed if that is safe.
    /// `incoming` is the target's `NAME--incoming`.
    fn suspended_here(&self, domain: &DomainView, incoming: DomainUnderName<'_>) -> Settlement {
        let (here, may_resume) = (self.here, self.may_resume(domain));
        let (name_kind, id) = (domain.name_kind, domain.domain.id);
        match incoming {
            // The target's domain goes first, so that there is only one when this one is resumed.
            Some((incoming, Liveness::Paused)) if may_resume => self.destroy_incoming(incoming),
            Some(_) => self.unclear_outcome(),
            None if may_resume && !self.migration.has_tried_resume => {
                single_step(here, Step::here(Action::Resume { name_kind, id }))
            }
            // It must not be resumed, or that has been tried in vain.
            None => self.on_third_host(Some(domain)).unwrap_or_else(|| {
                let what = msg!("{} is suspended on {}", here.domu, here.host);
                let advice = advice_to_resume_or_restart(here, domain);
                Settlement::new(Outcome::RunsNowhere(what), advice)
            }),
        }
    }

    fn destroy_incoming(&self, domain: &DomainView) -> Settlement {
        let (name_kind, id) = (DomainNameKind::Incoming, domain.domain.id);
        single_step(self.here, Step::there(Action::Destroy { name_kind, id }))
    }

    /// Whether the source's suspended domain may be resumed. The domU must not have run anywhere
    /// since, or the domain's memory is older than the disk.
    fn may_resume(&self, domain: &DomainView) -> bool {
        let (here, there) = (self.here, self.there);
        // Only with `xl` do the names of the domains tell whether the target could run the domU.
        if here.toolstack != Toolstack::Xl {
            return false;
        }
        // The migration was settled without this host, or a third host has a disk in use.
        if !self.is_expected_on_target() || third_primary(here, there).is_some() {
            return false;
        }
        // `xl` has not renamed it, so it has not given the target permission to run the domU.
        if domain.name_kind == DomainNameKind::Plain {
            return true;
        }
        // The domU may have run on the target. It has not if the receiver there has ended before it
        // got the permission, which migrate2 records in the target's state entry.
        let target_entry = there.state_entry.as_ref();
        target_entry.is_some_and(|entry| entry.never_ran_here)
    }

    /// The outcome when the domU is on a third host, by the peer's state file or by DRBD. `None`
    /// if neither says so. `stale` is its domain here, which can never run again.
    fn on_third_host(&self, stale: Option<&DomainView>) -> Option<Settlement> {
        let (here, there, domu) = (self.here, self.there, &self.here.domu);
        let what = match there.migrated_to() {
            Some(next) if *next != here.host => {
                msg!("{} forwarded {} to {}", there.host, domu, next)
            }
            _ => {
                let third = third_primary(here, there)?.display_name();
                msg!("{} may be running on {}", domu, third)
            }
        };
        let mut advice = vec![OwnCommand::Where(domu).as_see()];
        if let Some(stale) = stale {
            let runs_there = msg!("it is running there");
            advice.push(advice_to_destroy_if(runs_there, here, stale.domain.id));
        }
        Some(Settlement::new(Outcome::Undecided(what), advice))
    }
}

/// A decision with a single step, which must be done before anything else can be decided.
fn single_step(here: &DomuView, step: Step) -> Settlement {
    Settlement {
        steps: vec![step],
        ..still_in_progress(msg!("{} is not running yet", here.domu))
    }
}
