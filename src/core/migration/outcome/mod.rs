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
//! * So `xl` never lets the domU execute under its plain name on both hosts.
//!
//! The source decides, so `here` is the source and `there` the target. After the steps of one
//! decision it looks at both hosts and decides again, until nothing is left to do.
//!
//! `recover` also runs this on a host that was not the source, such as the target of a migration
//! that has failed. That host takes the source's part all the same. If the domU runs on the other
//! host, it counts as arrived there, although it may never have left.
//!
//! [`settle`] is the entry point. It finds the [`Outcome`], and `cleanup` then adds its steps. This
//! file has the types and what the modules share:
//!
//! * [`with_peer`]: finds the outcome from the domains on both hosts.
//! * [`without_peer`]: finds it if the target cannot be inspected.
//! * [`arrived`]: checks the disks of a domU that has arrived.
//! * [`unclear`]: the advice for domains that only a person can judge.

mod arrived;
mod unclear;
mod with_peer;
mod without_peer;

use self::without_peer::{decide_without_peer, xend_has_handed_over};
use crate::core::action::{Action, Step};
use crate::core::migration::by_hand::recover_afterwards;
use crate::core::migration::{Migration, cleanup};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::view::{DomainNameKind, DomainView, DomuView, ResourceView};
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
    /// The error of a step that has failed. Whoever does the steps sets it in the last decision.
    pub step_error: Option<Message>,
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
            step_error: None,
        }
    }
}

/// What is known of the peer.
#[derive(Debug, Clone, Copy)]
pub(crate) enum PeerView<'a> {
    Inspected(&'a DomuView),
    /// The peer could not be inspected just now, for this reason.
    Unavailable(&'a Message),
    /// There is no migration key, so it can never be inspected. Nothing was changed there either.
    NoMigrationKey,
}

/// Decides where the domU is, and which steps come next.
pub(crate) fn settle(here: &DomuView, there: PeerView<'_>, migration: &Migration) -> Settlement {
    let read_errors;
    let there = match there {
        // An incomplete view must not permit anything.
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
        PeerView::Unavailable(why) => {
            decide_without_peer(here, why, migration, migration.success_reported)
        }
        PeerView::NoMigrationKey => {
            // `xm` reports no success, and the target can never be asked. So with `xm` the roles in
            // DRBD have to show the arrival.
            let has_arrived = migration.success_reported || xend_has_handed_over(here, migration);
            decide_without_peer(here, &msg!("no migration key"), migration, has_arrived)
        }
    };
    let mut settlement = cleanup::clean_up(settlement, here, there, migration);
    // Without a migration key, a later `recover` would learn no more. So `setup` comes first.
    let is_stuck =
        settlement.needs_later_recover || matches!(settlement.outcome, Outcome::Undecided(_));
    if is_stuck && matches!(there, PeerView::NoMigrationKey) {
        let setup = here.key_advice(&migration.to);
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
    plain: Option<(&'a DomainView, Liveness)>,
    incoming: Option<(&'a DomainView, Liveness)>,
    /// The sender's domain after the toolstack has renamed it: `NAME--migratedaway` with `xl`,
    /// `migrating-NAME` with `xm`.
    sent: Option<(&'a DomainView, Liveness)>,
    dying: Option<&'a DomainView>,
}

impl<'a> DomainsByName<'a> {
    /// Sorts the domains of a view by their names.
    fn of(end: &'a DomuView) -> DomainsByName<'a> {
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

    /// The UUID of the first of these domains that has one.
    fn uuid(&self) -> Option<&'a str> {
        let domains = [self.plain, self.sent, self.incoming].into_iter().flatten();
        domains
            .flat_map(|(domain, _)| domain.domain.uuid.as_deref())
            .next()
    }
}

/// The views of both hosts of a migration, with their domains sorted by name.
struct BothHosts<'a> {
    here: &'a DomuView,
    there: &'a DomuView,
    migration: &'a Migration,
    /// The domains on this host.
    on_source: DomainsByName<'a>,
    /// The domains on the target.
    on_target: DomainsByName<'a>,
}

fn advice_to_destroy(end: &DomuView, domain: &DomainView) -> Advice {
    let command = format!("{} destroy {}", end.toolstack, domain.domain.id);
    Advice::Fix(command).on(&end.host)
}

fn still_in_progress(what: Message) -> Settlement {
    Settlement::new(Outcome::InProgress(what), vec![])
}

/// The outcome when the guest executes as `migrating-NAME`, which normally means that xend is still
/// sending it. But xend can fail to rename the domain back, if the guest reboots during the
/// migration. The advice is for that case.
fn still_sending(here: &DomuView, domain: &DomainView) -> Settlement {
    let domu = &here.domu;
    let rename = format!("xm rename {} {domu}", domain.domain.name);
    let advice = vec![
        Advice::If(msg!("xend.log shows that the migration has failed"), rename).on(&here.host),
        Advice::Then(OwnCommand::Recover(domu).to_string()),
    ];
    let what = msg!("xend is still sending {}", domu);
    Settlement::new(Outcome::InProgress(what), advice)
}

/// The state of a domain in a sentence: `web is shut down on dom0-beta.`
fn state_of(end: &DomuView, domain: &DomainView) -> Message {
    let state = domain.domain.state.to_message();
    msg!("{} is {} on {}.", end.domu, state, end.host)
}

/// The outcome when the domU is still on the source: its `domain` there has the plain name, and is
/// not suspended.
fn stayed(here: &DomuView, domain: &DomainView, liveness: Liveness) -> Settlement {
    let state = (liveness != Liveness::Executing).then(|| state_of(here, domain));
    Settlement::new(Outcome::Stayed(state), vec![])
}

/// Whether a domU that executes here may also run on another host. The state file here says that it
/// is on another host (`Away` or `Passed`), and DRBD does not prove that wrong.
fn may_be_elsewhere(here: &DomuView) -> bool {
    if here.migrated_to().is_none() {
        return false;
    }
    // A shared resource is always Primary on two hosts, so DRBD cannot tell where its domUs are.
    if here.is_shared_only() {
        return true;
    }
    // The proof is that all other hosts are connected and Secondary.
    let mut replicas = here.replicas.iter();
    !replicas.all(ResourceView::is_secondary_elsewhere)
}

#[cfg(test)]
mod tests;
