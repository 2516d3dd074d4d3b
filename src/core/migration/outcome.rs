//! Decides where the domU is after a migration, however it ended, and which steps clean up.
//!
//! Exit codes and the last output of `xl` do not decide this, only what both hosts show: `xl` exits
//! with 1 both if the domU runs on the source and if the outcome is undefined, and `xm` can exit
//! with 0 while the domU runs nowhere. The decision relies on how `xl` works (`xl_migrate.c`):
//!
//! * The domain on the target is called `NAME--incoming` until it is given permission to run. Under
//!   that name it has never run.
//! * The source renames its domain to `NAME--migratedaway` after the target has acknowledged that
//!   it has everything, and before it gives that permission.
//! * So if a domain executes on the source under the plain name, that on the target does not, and
//!   the other way round.
//!
//! The source decides, so `here` is the source and `there` the target. After the steps of one
//! decision it looks at both hosts and decides again, until nothing is left to do.
//!
//! [`settle`] is the entry point. It finds the [`Outcome`] with `BothHosts::decide`, or with
//! `decide_without_peer` if the target cannot be inspected. `cleanup` then adds its steps.

mod without_peer;

use self::without_peer::{decide_without_peer, xend_has_handed_over};
use crate::core::action::{Action, Step};
use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::drbd::Role;
use crate::core::drbd::connect::{ConnectIntent, LinkEnd, may_connect};
use crate::core::fleet::third_primary;
use crate::core::message::Message;
use crate::core::migration::Transfer;
use crate::core::migration::by_hand::{
    advice_to_choose_disk, advice_to_choose_domain, advice_to_pause_all,
    advice_to_resume_or_restart, advice_to_start_again, domain_id_or_placeholder,
    recover_afterwards,
};
use crate::core::migration::{Migration, arrival, cleanup, is_promoted_early, split_brain};
use crate::core::names::{ResourceName, join};
use crate::core::snapshot::{DomainNameKind, DomainSnapshot, DomuSnapshot, ResourceSnapshot};
use crate::core::status_file::StateEntry;
use crate::core::xen::Toolstack;
use crate::msg;

/// Where the domU is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// On the target. The text replaces the usual sentence, if the domU does not simply run there.
    Arrived(Option<Message>),
    /// On the target, but something is wrong there. It may only need more time.
    ArrivedWithProblems(Message),
    /// On the source. The text is as for [`Outcome::Arrived`].
    Stayed(Option<Message>),
    /// Something is still in progress. The hosts are inspected again later.
    InProgress(Message),
    /// The domU executes on neither host, and it is unknown whether a domain can go on. A person
    /// must decide.
    RunsNowhere(Message),
    /// The domU's location is unknown, or it is on both hosts. A person must look.
    Undecided(Message),
}

/// One decision: where the domU is, and what to do next. This module finds the outcome, with its
/// advice and at most one step. `cleanup::clean_up` adds the other steps, and what is pending.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Settlement {
    pub outcome: Outcome,
    /// What to do now, in this order, before both hosts are inspected again.
    pub steps: Vec<Step>,
    /// What cannot be cleaned up yet, and why.
    pub pending: Vec<Message>,
    /// Some of `pending` is for a later `recover`, so the migration stays in the state file.
    pub needs_later_recover: bool,
    /// What a person can do.
    pub advice: Vec<Advice>,
}

impl Settlement {
    /// Whether the domU's location is known, and nothing is pending.
    pub(crate) fn is_over(&self) -> bool {
        matches!(self.outcome, Outcome::Arrived(_) | Outcome::Stayed(_)) && self.pending.is_empty()
    }

    /// Whether the domU has arrived, and nothing is left to do after these steps. They only restore
    /// options and write state files, so both hosts need not be inspected again.
    pub(crate) fn needs_no_reinspection(&self) -> bool {
        let is_bookkeeping = |step: &Step| {
            matches!(
                step.action,
                Action::WriteStateEntry(_)
                    | Action::RemoveStateEntry
                    | Action::RestoreOptions(_)
                    | Action::RecordArrival
            )
        };
        matches!(self.outcome, Outcome::Arrived(None))
            && self.pending.is_empty()
            && self.steps.iter().all(is_bookkeeping)
    }

    fn new(outcome: Outcome, advice: Vec<Advice>) -> Settlement {
        Settlement {
            outcome,
            steps: vec![],
            pending: vec![],
            needs_later_recover: false,
            advice,
        }
    }
}

/// What is known of the peer.
#[derive(Debug, Clone, Copy)]
pub(crate) enum PeerView<'a> {
    Inspected(&'a DomuSnapshot),
    /// The peer could not be inspected just now, for this reason.
    Unavailable(&'a Message),
    /// There is no migration key, so it can never be inspected. Nothing was changed there either.
    NoMigrationKey,
}

/// Decides where the domU is, and which steps come next. `success_reported`: `xl` has said that
/// the target reported success. That counts only if the target cannot be inspected.
pub(crate) fn settle(
    here: &DomuSnapshot,
    there: PeerView<'_>,
    migration: &Migration,
    success_reported: bool,
) -> Settlement {
    let read_errors;
    let there = match there {
        // An incomplete snapshot must not permit anything.
        PeerView::Inspected(there) if !there.read_errors.is_empty() => {
            read_errors = Message::plain(there.read_errors.join("; "));
            PeerView::Unavailable(&read_errors)
        }
        there => there,
    };
    let settlement = match there {
        _ if !here.read_errors.is_empty() => Settlement::new(
            Outcome::Undecided(msg!("{}: {}", here.host, here.read_errors.join("; "))),
            vec![
                Advice::Do(msg!("Fix that first.")),
                recover_afterwards(&here.domu),
            ],
        ),
        PeerView::Inspected(there) => BothHosts {
            here,
            there,
            migration,
            on_source: DomainsByName::of(here),
            on_target: DomainsByName::of(there),
        }
        .decide(),
        PeerView::Unavailable(why) => decide_without_peer(here, why, migration, success_reported),
        PeerView::NoMigrationKey => {
            // The target can never be asked, so what DRBD shows has to do for `xm`.
            let has_arrived = success_reported || xend_has_handed_over(here, migration);
            decide_without_peer(here, &msg!("no migration key"), migration, has_arrived)
        }
    };
    let mut settlement = cleanup::clean_up(settlement, here, there, migration);
    let is_stuck =
        settlement.needs_later_recover || matches!(settlement.outcome, Outcome::Undecided(_));
    if is_stuck && matches!(there, PeerView::NoMigrationKey) {
        let setup = OwnCommand::Setup(migration.to.as_str()).as_fix();
        settlement.advice.insert(0, setup.on(&here.host));
    }
    settlement
}

/// The state of a domain, as far as it matters for the outcome.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Liveness {
    Executing,
    Paused,
    Suspended,
    /// Powered off, crashed, or rebooting.
    Ended,
}

/// The domains of the domU on one host, by their names. Those that are being destroyed are only in
/// `dying`.
struct DomainsByName<'a> {
    plain: Option<(&'a DomainSnapshot, Liveness)>,
    incoming: Option<(&'a DomainSnapshot, Liveness)>,
    /// The sender's domain after the toolstack has renamed it: `NAME--migratedaway` with `xl`,
    /// `migrating-NAME` with `xm`.
    sent: Option<(&'a DomainSnapshot, Liveness)>,
    dying: Option<&'a DomainSnapshot>,
}

impl<'a> DomainsByName<'a> {
    /// Sorts the domains of a snapshot by their names.
    fn of(end: &'a DomuSnapshot) -> DomainsByName<'a> {
        let find = |names: &[DomainNameKind]| {
            let mut domains = end.domains.iter();
            let domain = domains
                .find(|found| names.contains(&found.name_kind) && !found.domain.state.dying)?;
            let state = &domain.domain.state;
            let liveness = if state.is_suspended() {
                Liveness::Suspended
            } else if state.shutdown.is_some() {
                Liveness::Ended
            } else if state.paused {
                Liveness::Paused
            } else {
                Liveness::Executing
            };
            Some((domain, liveness))
        };
        DomainsByName {
            plain: find(&[DomainNameKind::Plain]),
            incoming: find(&[DomainNameKind::Incoming]),
            sent: find(&[DomainNameKind::MigratedAway, DomainNameKind::Migrating]),
            dying: end.domains.iter().find(|found| found.domain.state.dying),
        }
    }

    fn uuid(&self) -> Option<&'a str> {
        let domains = [self.plain, self.sent, self.incoming].into_iter().flatten();
        domains
            .flat_map(|(domain, _)| domain.domain.uuid.as_deref())
            .next()
    }
}

/// The snapshots of both hosts of a migration, with their domains sorted by name.
struct BothHosts<'a> {
    here: &'a DomuSnapshot,
    there: &'a DomuSnapshot,
    migration: &'a Migration,
    /// The domains on this host.
    on_source: DomainsByName<'a>,
    /// The domains on the target.
    on_target: DomainsByName<'a>,
}

impl BothHosts<'_> {
    /// Decides where the domU is, from the domains on both hosts.
    fn decide(&self) -> Settlement {
        let (here, there) = (self.here, self.there);
        let domu = &here.domu;
        let executes = |end: &&DomuSnapshot| {
            end.domains
                .iter()
                .any(|found| found.domain.state.is_executing())
        };
        // A domU that runs twice is reported first, whatever its domains are called and whoever
        // holds the lock.
        if [here, there].iter().all(executes) {
            let what = msg!("{} IS RUNNING TWICE{}", domu, self.describe_both_hosts());
            let ends = [here, there].map(|end| (&end.host, end.toolstack));
            let pause = advice_to_pause_all(domu, ends.into_iter());
            return Settlement::new(Outcome::Undecided(what), pause);
        }
        if let Some(in_progress) = self.in_progress() {
            return in_progress;
        }
        if self.has_foreign_domains() {
            return self.unclear_outcome();
        }
        self.decide_by_domain_states()
    }

    /// The table of outcomes, for domains that belong to this migration and that no process is
    /// working on.
    fn decide_by_domain_states(&self) -> Settlement {
        let (here, there, domu) = (self.here, self.there, &self.here.domu);
        let (on_source, on_target) = (&self.on_source, &self.on_target);
        // A domain on the target is touched only if the target still expects the domU. Otherwise
        // the domU may have run elsewhere since.
        let is_expected = self.is_expected_on_target();
        let leave_paused = self.migration.leave_paused;
        // The columns: the source's domain under its plain name, and renamed as sent; the target's
        // domain under its plain name, and as incoming. The first arm that fits decides.
        match (
            on_source.plain,
            on_source.sent,
            on_target.plain,
            on_target.incoming,
        ) {
            // One domain executes under the plain name, and the other host has none of that name.
            (None, _, Some((_, Liveness::Executing)), _) => self.arrived(),
            (Some((domain, Liveness::Executing)), None, None, _) => {
                // It has stayed here, unless a third host may run it as well.
                if may_be_elsewhere(here)
                    && let Some(settlement) = self.on_third_host(None)
                {
                    return settlement;
                }
                stayed(here, domain, Liveness::Executing)
            }
            // One executes, but there is a second domain, and only a person can choose.
            (Some((_, Liveness::Executing)), ..) | (_, _, Some((_, Liveness::Executing)), _) => {
                self.unclear_outcome()
            }
            // xend renames the domain when it begins to send, so the guest runs under that name.
            (_, Some((domain, Liveness::Executing)), ..) if here.toolstack == Toolstack::Xm => {
                still_sending(here, domain)
            }

            // The target has a domain that does not execute. xend gives a domain its final name at
            // once, so a paused one may still lack its last pages. Only xend may unpause it.
            (None, _, Some((domain, Liveness::Paused)), _)
                if there.toolstack == Toolstack::Xm && !leave_paused =>
            {
                let what = msg!("xend on {} is still building {}", there.host, domu);
                let destroy = advice_to_destroy(there, domain).when(msg!("it stays paused"));
                let again = Advice::Then(OwnCommand::Recover(domu).to_string());
                Settlement::new(Outcome::InProgress(what), vec![destroy, again])
            }
            // The target has acknowledged everything, so its domain is complete, and it has never
            // run.
            (None, Some((_, Liveness::Suspended)), None, Some((domain, Liveness::Paused)))
                if here.toolstack == Toolstack::Xl && is_expected =>
            {
                single_step(
                    here,
                    Step::there(Action::AdoptIncoming {
                        id: domain.domain.id,
                    }),
                )
            }
            // The operator has asked for it to stay paused, with `-p`.
            (None, _, Some((_, Liveness::Paused)), None) if leave_paused => self.arrived(),
            // It has its final name, so it was given permission to run, but it was not unpaused.
            (
                None,
                None | Some((_, Liveness::Suspended)),
                Some((domain, Liveness::Paused)),
                None,
            ) if is_expected => single_step(
                here,
                Step::there(Action::Unpause {
                    id: domain.domain.id,
                }),
            ),
            // It has arrived, and has ended or been suspended there since.
            (
                None,
                None | Some((_, Liveness::Suspended | Liveness::Ended)),
                Some((domain, Liveness::Ended | Liveness::Suspended)),
                None,
            ) => Settlement::new(Outcome::Arrived(Some(state_of(there, domain))), vec![]),

            // The source has a suspended domain, and the target has none under the final name.
            (Some((domain, Liveness::Suspended)), None, None, incoming) => {
                self.suspended_here(domain, incoming)
            }
            (None, Some((domain, Liveness::Suspended)), None, None) => {
                self.suspended_here(domain, None)
            }

            // The source's domain is paused or has ended, and stays as it is.
            (Some((domain, liveness)), None, None, _) => stayed(here, domain, liveness),
            // Only the incoming domain is left. It must not run: the guest may have gone on running
            // on the source after that domain got its memory, which would then be older than the
            // disk. If it is paused and belongs to this migration, it is destroyed.
            (None, None, None, Some((domain, Liveness::Paused))) if is_expected => {
                let destroy = Action::Destroy {
                    name_kind: DomainNameKind::Incoming,
                    id: domain.domain.id,
                };
                single_step(here, Step::there(destroy))
            }
            // Any other incoming domain is left to a person.
            (None, None, None, Some((domain, _))) => {
                let host = &there.host;
                let what = msg!("{} is stopped; {} has a part of its memory", domu, host);
                let advice = vec![advice_to_destroy(there, domain), recover_afterwards(domu)];
                Settlement::new(Outcome::RunsNowhere(what), advice)
            }
            // Neither host has a domain, so the domU is on a third host or is down.
            (None, None, None, None) => self.on_third_host(None).unwrap_or_else(|| {
                let what = msg!("{} is stopped on {} and {}", domu, here.host, there.host);
                Settlement::new(Outcome::RunsNowhere(what), advice_to_start_again(here))
            }),
            // No step is known to be safe for any other combination.
            _ => self.unclear_outcome(),
        }
    }

    fn describe_both_hosts(&self) -> Message {
        let line = |end: &DomuSnapshot| msg!("\n  {}: {}", end.host, end.describe_domains());
        Message::join([self.here, self.there].map(line), "")
    }

    /// The outcome for a combination of domains that only a person can judge.
    fn unclear_outcome(&self) -> Settlement {
        let (here, there) = (self.here, self.there);
        let list =
            |end: &DomuSnapshot| Advice::See(format!("{} list", end.toolstack)).on(&end.host);
        let advice = match (
            self.on_source.plain,
            self.on_target.plain,
            self.on_target.incoming,
        ) {
            (Some(_), Some(_), _) => advice_to_choose_domain(here, there),
            // The domU was started again here while a migrated domain was waiting on the target.
            (Some(_), None, Some((domain, Liveness::Paused))) => {
                vec![
                    advice_to_destroy(there, domain),
                    recover_afterwards(&here.domu),
                ]
            }
            // Each host has an unfinished migration to the other.
            (None, None, None)
                if here.domains.is_empty()
                    && matches!(self.on_target.sent, Some((_, Liveness::Suspended))) =>
            {
                let domains = there.domains.iter();
                domains
                    .flat_map(|domain| advice_to_resume_or_restart(there, domain))
                    .collect()
            }
            _ => {
                let mut advice = vec![list(here), list(there)];
                for end in [here, there] {
                    for domain in &end.domains {
                        let name = &domain.domain.name;
                        let wrong = msg!("{} on {} is the wrong domain", name, end.host);
                        let destroy = format!("{} destroy {name}", end.toolstack);
                        advice.push(Advice::If(wrong, destroy).on(&end.host));
                    }
                }
                advice.extend(self.advice_to_unpause_last_domain());
                advice.push(recover_afterwards(&here.domu));
                advice
            }
        };
        let domains = self.describe_both_hosts();
        let what = msg!("it is unclear which {} is right{}", here.domu, domains);
        Settlement::new(Outcome::Undecided(what), advice)
    }

    /// The advice to unpause the only domain that is left, if that is the target's and its disks
    /// are still Primary, so that its memory fits them. This is the state after the domU ran twice,
    /// both domains were paused, and that on this host was destroyed.
    fn advice_to_unpause_last_domain(&self) -> Option<Advice> {
        let there = self.there;
        let is_last = self.here.domains.is_empty() && there.domains.len() == 1;
        let mut replicas = there.replicas.iter();
        let has_disks = replicas.all(|resource| {
            resource.replica.role == Role::Primary
                || !arrival::may_use_resource(there, &resource.replica.resource)
        });
        if !is_last || !has_disks || !matches!(self.on_target.plain, Some((_, Liveness::Paused))) {
            return None;
        }
        let keep = msg!("{} has the data to keep", there.host);
        let unpause = format!("{} unpause {}", there.toolstack, there.domu);
        Some(Advice::If(keep, unpause).on(&there.host))
    }

    /// The outcome while another process is still at work on the domU.
    fn in_progress(&self) -> Option<Settlement> {
        let (here, there) = (self.here, self.there);
        if let Some(holder) = &here.locked_by {
            return Some(still_in_progress(msg!(
                "{} is locked by {}",
                here.domu,
                holder
            )));
        }
        if there.receive_lock_holder.is_some() {
            // `xl migrate` has ended here, or the lock would be held. So the receiver will never be
            // given permission to run the domU. It gets some time to end by itself, and is then
            // stopped.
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
        let uuids_differ =
            matches!((on_source.uuid(), on_target.uuid()), (Some(a), Some(b)) if a != b);
        let is_other_domu =
            uuids_differ && (on_target.plain.is_some() || on_target.incoming.is_some());
        // A target has no sent domain. A source has no incoming one, except as the leftover of a
        // migration to it that was rolled back.
        let is_opposite_direction =
            on_target.sent.is_some() || (on_source.incoming.is_some() && !self.is_rolled_back());
        // `xl` never runs a domain under these names.
        let executes = |domain: Option<(_, Liveness)>| {
            domain.is_some_and(|(_, liveness)| liveness == Liveness::Executing)
        };
        let was_started = executes(on_target.incoming)
            || (self.here.toolstack == Toolstack::Xl && executes(on_source.sent));
        is_other_domu || is_opposite_direction || was_started
    }

    /// Whether a migration *to* this host was rolled back without it: the state file here still
    /// expects the domU, which runs on the other host. That is settled like a migration from here
    /// that has arrived, so `here` counts as the source although it was the target.
    fn is_rolled_back(&self) -> bool {
        let is_target = self
            .here
            .state_entry
            .as_ref()
            .is_some_and(|entry| entry.state.is_incoming());
        is_target && matches!(self.on_target.plain, Some((_, Liveness::Executing)))
    }

    /// Whether the target's state file still expects the domU from this host. If it does not, the
    /// migration was settled without this host, and the domU may have run elsewhere since: no
    /// domain may be started.
    fn is_expected_on_target(&self) -> bool {
        let expects =
            |entry: &StateEntry| entry.state.is_incoming() && entry.host.same_host(&self.here.host);
        self.there.state_entry.as_ref().is_some_and(expects)
    }

    /// Whether the source's suspended domain may be resumed. The domU must not have run anywhere
    /// since, or the domain's memory is older than the disk.
    fn may_resume(&self, domain: &DomainSnapshot) -> bool {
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
        // The domU may have run on the target, unless migrate2 there has seen that it did not.
        let entry = there.state_entry.as_ref();
        entry.is_some_and(|entry| entry.never_ran_here)
    }

    /// The outcome when the source has a suspended domain: it is resumed if that is safe.
    /// `incoming` is the target's domain.
    fn suspended_here(
        &self,
        domain: &DomainSnapshot,
        incoming: Option<(&DomainSnapshot, Liveness)>,
    ) -> Settlement {
        let (here, may_resume) = (self.here, self.may_resume(domain));
        let (name_kind, id) = (domain.name_kind, domain.domain.id);
        match incoming {
            // The target's domain goes first, so that there is only one when this one is resumed.
            Some((incoming, Liveness::Paused)) if may_resume => {
                let (name_kind, id) = (DomainNameKind::Incoming, incoming.domain.id);
                single_step(here, Step::there(Action::Destroy { name_kind, id }))
            }
            Some(_) => self.unclear_outcome(),
            None if may_resume && !self.migration.has_tried_resume => {
                single_step(here, Step::here(Action::Resume { name_kind, id }))
            }
            None => self.on_third_host(Some(domain)).unwrap_or_else(|| {
                let what = msg!("{} is suspended on {}", here.domu, here.host);
                Settlement::new(
                    Outcome::RunsNowhere(what),
                    advice_to_resume_or_restart(here, domain),
                )
            }),
        }
    }

    /// The outcome when the domU is on a third host, by the peer's state file or by DRBD. `None`
    /// if neither says so. `stale` is its domain here, which can never run again.
    fn on_third_host(&self, stale: Option<&DomainSnapshot>) -> Option<Settlement> {
        let (here, there) = (self.here, self.there);
        let forwarded_to = there
            .migrated_to()
            .filter(|next| !next.same_host(&here.host));
        let third = match forwarded_to {
            Some(next) => next.to_string(),
            None => third_primary(here, there)?.display_name(),
        };
        let domu = &here.domu;
        let mut advice = vec![OwnCommand::Where(domu).as_see()];
        advice.extend(stale.map(|domain| {
            let (tool, id) = (here.toolstack, domain.domain.id);
            let destroy = format!("{tool} destroy {id}; {}", OwnCommand::Recover(domu));
            Advice::If(msg!("it is running there"), destroy).on(&here.host)
        }));
        let what = match forwarded_to {
            Some(next) => msg!("{} forwarded {} to {}", there.host, domu, next),
            None => msg!("{} may be running on {}", domu, third),
        };
        Some(Settlement::new(Outcome::Undecided(what), advice))
    }

    /// The outcome when the domU executes on the target, or is paused there because of option `-p`.
    fn arrived(&self) -> Settlement {
        let (here, there) = (self.here, self.there);
        // After a cold move nothing is checked here. The start has checked the disks, and a guest
        // that boots may take minutes to connect them.
        if self.migration.transfer == Transfer::Cold {
            return Settlement::new(Outcome::Arrived(None), vec![]);
        }
        // After a live migration, check that the guest has its disks, and that they have all its
        // writes.
        let mut problems = arrival::disk_problems(there);
        let mut advice = Vec::new();
        if !problems.is_empty() {
            let (tool, id) = (there.toolstack, domain_id_or_placeholder(there));
            let destroy = format!("{tool} destroy {id}; {}", OwnCommand::Recover(&here.domu));
            advice = vec![
                Advice::See(format!("{tool} block-list {id}")).on(&there.host),
                Advice::If(msg!("its disks stay disconnected"), destroy).on(&there.host),
            ];
        }
        let suspect_resources = resources_that_may_lack_writes(here, there, self.migration);
        // After a rollback the domU is on the host that has made those writes.
        if !suspect_resources.is_empty() && !self.is_rolled_back() {
            problems.push(msg!(
                "{} may lack its last writes ({} is not connected)",
                there.host,
                join(&suspect_resources, ", ")
            ));
            advice = advice_to_choose_disk(here, there, &suspect_resources);
        }
        let outcome = if problems.is_empty() {
            Outcome::Arrived(None)
        } else {
            Outcome::ArrivedWithProblems(Message::join(problems, "; "))
        };
        Settlement::new(outcome, advice)
    }
}

fn advice_to_destroy(end: &DomuSnapshot, domain: &DomainSnapshot) -> Advice {
    let command = format!("{} destroy {}", end.toolstack, domain.domain.id);
    Advice::Fix(command).on(&end.host)
}

fn still_in_progress(what: Message) -> Settlement {
    Settlement::new(Outcome::InProgress(what), vec![])
}

/// The outcome when a domain still has its name for the migration. xend can fail to rename it back,
/// if the guest reboots during the migration.
fn still_sending(here: &DomuSnapshot, domain: &DomainSnapshot) -> Settlement {
    let domu = &here.domu;
    let rename = format!("xm rename {} {domu}", domain.domain.name);
    let advice = vec![
        Advice::If(msg!("xend.log shows that the migration has failed"), rename).on(&here.host),
        Advice::Then(OwnCommand::Recover(domu).to_string()),
    ];
    Settlement::new(
        Outcome::InProgress(msg!("xend is still sending {}", domu)),
        advice,
    )
}

/// A decision with a single step, which must be done before anything else can be decided.
fn single_step(here: &DomuSnapshot, step: Step) -> Settlement {
    Settlement {
        steps: vec![step],
        ..still_in_progress(msg!("{} is not running yet", here.domu))
    }
}

/// The state of a domain in a sentence: `web is shut down on dom0-beta.`
fn state_of(end: &DomuSnapshot, domain: &DomainSnapshot) -> Message {
    let state = domain.domain.state.to_message();
    msg!("{} is {} on {}.", end.domu, state, end.host)
}

/// The outcome when the only domain is on the source, and is not suspended.
fn stayed(here: &DomuSnapshot, domain: &DomainSnapshot, liveness: Liveness) -> Settlement {
    let state = (liveness != Liveness::Executing).then(|| state_of(here, domain));
    Settlement::new(Outcome::Stayed(state), vec![])
}

/// Whether the domU may also run on another host: the state file says that it went there, and DRBD
/// does not show that all other hosts are Secondary.
fn may_be_elsewhere(here: &DomuSnapshot) -> bool {
    let mut replicas = here.replicas.iter();
    // A shared resource is always Primary on two hosts, so DRBD cannot tell where its domUs are.
    let is_unused_elsewhere =
        !here.is_shared_only() && replicas.all(ResourceSnapshot::is_secondary_elsewhere);
    here.migrated_to().is_some() && !is_unused_elsewhere
}

/// The resources whose last writes the target may lack: it promoted them before the domU had
/// stopped on the source, and they are not connected.
fn resources_that_may_lack_writes<'a>(
    here: &'a DomuSnapshot,
    there: &DomuSnapshot,
    migration: &Migration,
) -> Vec<&'a ResourceName> {
    // A resource is not suspected yet if `cleanup` is still going to connect it. It may be
    // StandAlone only because its options differ, and if both hosts have changes, DRBD refuses.
    let will_be_connected = |name: &ResourceName| {
        let mut entries = here.state_entry.iter().chain(&there.state_entry);
        let source = LinkEnd::of(here, name, &there.host).demoted();
        let target = LinkEnd::of(there, name, &here.host);
        // `cleanup` tries it once, if it is safe, and if the migration has changed the options.
        !migration.reconnected_resources.contains(name)
            && may_connect(&source, &target, ConnectIntent::KeepBothSides).is_ok()
            && entries.any(|entry| entry.resources_to_restore.contains(name))
            && split_brain::is_either_standalone(name, here, there)
    };
    let replicas = here.replicas.iter();
    let disconnected = replicas.filter(|r| !split_brain::is_connected(r, &there.host));
    disconnected
        .map(|r| &r.replica.resource)
        .filter(|name| arrival::may_use_resource(there, name))
        .filter(|name| is_promoted_early(here, there, name) && !will_be_connected(name))
        .collect()
}

#[cfg(test)]
#[path = "outcome_tests.rs"]
mod tests;
