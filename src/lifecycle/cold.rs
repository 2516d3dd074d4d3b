//! `migrate --cold` and `reverse --cold`: shuts a domU down on one host and starts it on the other.
//!
//! The host on which it is typed does its own steps and asks the other one for the rest, so one
//! migration key is enough for both directions.

use crate::core::action::Action;
use crate::core::advice::Advice;
use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::core::history::Operation;
use crate::core::lifecycle::cold;
use crate::core::lifecycle::request::LifecycleRequest;
use crate::core::message::Message;
use crate::core::migration::Migration;
use crate::core::migration::precheck::{self, Check, Objection};
use crate::core::names::{DomuName, HostName, join};
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::{MigrationState, Moment, StatusRow};
use crate::host::context::Context;
use crate::host::observe::details;
use crate::host::store::config_copies;
use crate::host::store::history::Recording;
use crate::lifecycle::other_hosts::{OtherHosts, hosts_of};
use crate::lifecycle::{LockedDomu, cold_steps};
use crate::migration::{self, events, migrate, reverse};
use crate::msg;
use crate::peer::{PeerError, PeerFault, RemoteHost};
use std::time::Duration;

pub(crate) struct ColdOptions<'a> {
    pub ignore: &'a [Check],
    /// For the guest to shut down.
    pub timeout: Duration,
    pub dry_run: bool,
}

/// Moves the domU from here to `to`, or to the first of its hosts that can take it.
pub(crate) fn migrate(
    context: Context<'_>,
    domu: &DomuName,
    to: Option<&HostName>,
    options: &ColdOptions<'_>,
) -> CommandResult {
    let locked = LockedDomu::take_settled(context, domu, "migrate --cold")?;
    let here = &locked.here;
    let mut hosts = cold::targets(here);
    if hosts.is_empty() {
        return Err(migrate::no_entry(context.system, &locked.host_state, domu));
    }
    if let Some(to) = to {
        let text = msg!(
            "{} can migrate to {}, not to {}",
            domu,
            join(&hosts, ", "),
            to
        );
        hosts.retain(|host| host.same_host(to));
        if hosts.is_empty() {
            return Err(Failure::new(Exit::Usage, text));
        }
    }
    let others = OtherHosts::look(context, here, hosts);
    if let Some((host, there)) = others.with_domain()
        && here.copies.is_empty()
        && there.running().is_some()
    {
        context.out(msg!("{} is already running on {}.", domu, host));
        return Ok(Exit::Done);
    }

    let mut refusal = None;
    for (host, there) in &others.seen {
        let cold_move = ColdMove::new(context, Direction::Away, here, host, there);
        let objections = cold_move.objections(options.ignore);
        if objections.is_empty() {
            return cold_move.run(options);
        }
        refusal.get_or_insert_with(|| cold_move.refusal(&objections));
    }
    Err(refusal.unwrap_or_else(|| unreachable(&others)))
}

/// Moves the domU here from the host that has it.
pub(crate) fn reverse(
    context: Context<'_>,
    domu: &DomuName,
    options: &ColdOptions<'_>,
) -> CommandResult {
    let locked = LockedDomu::take_settled(context, domu, "reverse --cold")?;
    let here = &locked.here;
    if let Some(exit) = reverse::at_home(context, here)? {
        return Ok(exit);
    }
    if here.row.is_none() && here.listed.is_none() {
        return Err(migrate::no_entry(context.system, &locked.host_state, domu));
    }
    let others = OtherHosts::look(context, here, hosts_of(here));
    let Some((host, there)) = others.with_domain() else {
        return Err(match others.snapshots().next() {
            Some(there) if others.unseen.is_empty() => reverse::not_running(here, there),
            _ => unreachable(&others),
        });
    };
    let cold_move = ColdMove::new(context, Direction::Home, here, host, there);
    let mut objections = cold_move.objections(options.ignore);
    objections.extend(precheck::would_not_send(there, &here.host));
    if !objections.is_empty() {
        return Err(cold_move.refusal(&objections));
    }
    let exit = cold_move.run(options)?;
    if exit == Exit::Done && !options.dry_run {
        clear_trail(context, here, &others);
    }
    Ok(exit)
}

fn unreachable(others: &OtherHosts) -> Failure {
    let reasons = others.unseen.iter().map(|(_, why)| why.clone());
    let text = msg!("{}\nNo changes made.", Message::join(reasons, "\n"));
    Failure::new(Exit::Unreachable, text)
}

/// The hosts that had forwarded the domU still have that in their state files.
fn clear_trail(context: Context<'_>, here: &DomuSnapshot, others: &OtherHosts) {
    for (host, there) in &others.seen {
        if there.row.as_ref().map(|row| row.state) == Some(MigrationState::Passed) {
            let peer = RemoteHost::new(context.system, &here.host, host);
            if let Err(error) = peer.act(&here.domu, &[Action::CancelIncoming]) {
                let recover = Advice::recover(&here.domu).on(host);
                context.warn(msg!("Cleanup pending: {}\n  {}", error.message(), recover));
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    /// This host is the source.
    Away,
    /// This host is the target.
    Home,
}

/// Why a step did not succeed.
struct StepError {
    why: Message,
    /// The answer of the peer was lost, so the step may be done, or still going on.
    is_open: bool,
}

impl From<Message> for StepError {
    fn from(why: Message) -> StepError {
        StepError {
            why,
            is_open: false,
        }
    }
}

impl From<PeerError> for StepError {
    fn from(error: PeerError) -> StepError {
        StepError {
            why: error.message(),
            is_open: matches!(error.fault, PeerFault::Lost | PeerFault::Invalid),
        }
    }
}

struct ColdMove<'a> {
    context: Context<'a>,
    peer: RemoteHost<'a>,
    source: DomuSnapshot,
    target: DomuSnapshot,
    migration: Migration,
    direction: Direction,
}

impl<'a> ColdMove<'a> {
    /// `host`: the name by which the peer is reached.
    fn new(
        context: Context<'a>,
        direction: Direction,
        here: &DomuSnapshot,
        host: &HostName,
        there: &DomuSnapshot,
    ) -> ColdMove<'a> {
        let (system, us) = (context.system, &here.host);
        let peer = RemoteHost::connected(system, us, host);
        let (mut source, mut target, migration) = match direction {
            Direction::Away => (
                here.clone(),
                there.clone(),
                cold_steps::way_to(context, here, host),
            ),
            Direction::Home => (
                there.clone(),
                here.clone(),
                cold_steps::way_home(context, there, us),
            ),
        };
        details::complete(system, us, &peer, &mut source, &mut target);
        ColdMove {
            context,
            peer,
            source,
            target,
            migration,
            direction,
        }
    }

    fn objections(&self, typed: &[Check]) -> Vec<Objection> {
        let ignored = &precheck::ignored_checks(&self.source, Some(&self.target), typed);
        let mut found = cold::objections(&self.source, &self.target, &self.migration);
        for objection in found.extract_if(.., |objection| objection.is_ignored(ignored)) {
            let (check, seen) = (objection.check, objection.seen);
            self.context
                .warn(msg!("Warning: ignoring {}: {}", check, seen));
        }
        found
    }

    fn refusal(&self, objections: &[Objection]) -> Failure {
        let to = &self.migration.to;
        events::plan(self.context, &self.source, to, objections);
        let mut failure = migration::refusal(self.context, &self.source.domu, to, objections);
        failure.text += precheck::ignoring(objections);
        failure
    }

    fn run(&self, options: &ColdOptions<'_>) -> CommandResult {
        let (context, domu) = (self.context, &self.source.domu);
        let (from, to) = (&self.source.host, &self.target.host);
        events::plan(context, &self.source, to, &[]);
        if options.dry_run {
            context.out(msg!(
                "{} would be shut down on {} and started on {}. No changes made (dry run).",
                domu,
                from,
                to
            ));
            return Ok(Exit::Done);
        }
        migration::not_cancelled(context)?;
        self.announce()?;
        events::begin(context, &self.source, to);
        let operation = match self.direction {
            Direction::Away => Operation::MigrateCold,
            Direction::Home => Operation::ReverseCold,
        };
        let recording = Recording::begin(context, operation, domu).source(from);
        recording
            .target(to)
            .end_with(self.transfer(options.timeout))
    }

    /// Prepares the target. The domU is not touched yet.
    fn announce(&self) -> CommandResult<()> {
        let (context, domu) = (self.context, &self.source.domu);
        if self.direction == Direction::Home {
            let now = Moment::from(context.system.now());
            let row = StatusRow::new(domu, MigrationState::Returning, &self.peer.host, now);
            return cold_steps::write_row(context, domu, Some(row)).map_err(failed);
        }
        let mut target = self.target.clone();
        config_copies::send_to(context.system, &self.source, &mut target, &self.peer.host)?;
        // The source comes first, as in a live migration: it is the one that recovers.
        let leaving = self.migration.row_when_leaving(domu);
        cold_steps::write_row(context, domu, Some(leaving)).map_err(failed)?;
        let home = self.migration.home.as_ref().unwrap_or(&self.source.host);
        let expect = Action::ExpectIncoming {
            open: vec![],
            home: Some(home.clone()),
        };
        match self.peer.act(domu, &[expect]) {
            Ok(()) => Ok(()),
            Err(error) if error.untouched() => {
                cold_steps::write_row(context, domu, self.source.row.clone()).map_err(failed)?;
                Err(error.into())
            }
            Err(error) => Err(failed(error.message()).advise(Advice::recover(domu))),
        }
    }

    fn transfer(&self, timeout: Duration) -> CommandResult {
        let (context, domu) = (self.context, &self.source.domu);
        let (from, to) = (&self.source.host, &self.target.host);
        let began = context.system.clock();
        context.warn(msg!("Shutting down {} on {} ...", domu, from));
        if let Err(error) = self.halt(timeout) {
            let failure = self.roll_back(error);
            if failure.exit == Exit::Undecided {
                return Err(failure);
            }
            let start = Advice::If(
                msg!("it shuts down later"),
                format!("xen-migrate start {domu}"),
            );
            return Err(failure.advise(start));
        }
        if context.stopping() {
            return Err(self.roll_back(msg!("cancelled").into()));
        }
        context.step(msg!("  {}: starting {}", to, domu));
        if let Err(error) = self.boot_on_target()
            && !(error.is_open && self.has_arrived())
        {
            let why = msg!("{} did not start on {}: {}", domu, to, error.why);
            return Err(self.roll_back(StepError { why, ..error }));
        }
        let seconds = context.system.clock().saturating_sub(began).as_secs();
        let took = msg!("{} s, restarted", seconds);
        context.out(msg!("{} is now running on {} ({}).", domu, to, took));
        self.left().map_err(|error| self.cleanup_pending(error))?;
        Ok(Exit::Done)
    }

    /// Starts the domU on the source again, unless it is still running there.
    fn roll_back(&self, cause: StepError) -> Failure {
        let (domu, from) = (&self.source.domu, &self.source.host);
        self.context.err(msg!("Migration failed: {}", cause.why));
        if let Err(error) = self.boot_on_source() {
            let text = msg!(
                "MANUAL ACTION NEEDED: {} may not be running. It was not started on {} again: {}",
                domu,
                from,
                error.why
            );
            return Failure::new(Exit::Undecided, text).advise(Advice::recover(domu));
        }
        let mut failure = failed(msg!("{} is running on {}.", domu, from));
        if let Err(error) = self.cancel_on_target() {
            failure.text += msg!("\n{}", self.cleanup_pending(error).text);
        }
        failure
    }

    fn cleanup_pending(&self, error: StepError) -> Failure {
        failed(msg!("Cleanup pending: {}", error.why)).advise(Advice::recover(&self.source.domu))
    }

    fn ask(&self, request: &LifecycleRequest) -> Result<(), StepError> {
        Ok(self.peer.lifecycle(&self.source.domu, request)?)
    }

    fn halt(&self, timeout: Duration) -> Result<(), StepError> {
        match self.direction {
            Direction::Away => Ok(cold_steps::halt(
                self.context,
                &self.source,
                &self.migration,
                timeout,
            )?),
            Direction::Home => self.ask(&LifecycleRequest::Halt(timeout)),
        }
    }

    fn boot_on_target(&self) -> Result<(), StepError> {
        match self.direction {
            Direction::Away => self.ask(&LifecycleRequest::Boot),
            Direction::Home => Ok(cold_steps::boot(self.context, &self.source.domu)?),
        }
    }

    fn boot_on_source(&self) -> Result<(), StepError> {
        match self.direction {
            Direction::Away => Ok(cold_steps::boot(self.context, &self.source.domu)?),
            // A peer that has refused to shut it down has no migration to end.
            Direction::Home if self.runs_on_peer() => Ok(()),
            Direction::Home => self.ask(&LifecycleRequest::Boot),
        }
    }

    fn left(&self) -> Result<(), StepError> {
        match self.direction {
            Direction::Away => Ok(cold_steps::left(self.context, &self.source.domu)?),
            Direction::Home => {
                // This host had forwarded the domU. Now it is a visitor here again.
                let before = self.target.row.as_ref();
                if let Some(row) = before.filter(|row| row.state == MigrationState::Passed) {
                    cold_steps::write_row(self.context, &row.domu, Some(row.here_again()))?;
                }
                self.ask(&LifecycleRequest::Left)
            }
        }
    }

    fn cancel_on_target(&self) -> Result<(), StepError> {
        let domu = &self.source.domu;
        match self.direction {
            Direction::Away => Ok(self.peer.act(domu, &[Action::CancelIncoming])?),
            Direction::Home => Ok(cold_steps::write_row(
                self.context,
                domu,
                self.target.row.clone(),
            )?),
        }
    }

    fn has_arrived(&self) -> bool {
        self.direction == Direction::Away && self.runs_on_peer()
    }

    /// The domU runs there, and the state file there has no unfinished migration.
    fn runs_on_peer(&self) -> bool {
        let there = self.peer.look(&self.source.domu, &[]);
        there.is_ok_and(|there| there.running().is_some() && !there.in_flight())
    }
}
