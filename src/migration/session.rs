//! [`Session`] is what every migration and every recovery works with. It holds the domU's lock,
//! takes snapshots of both hosts, and does steps on either. [`Session::settle`], in `settle.rs`,
//! inspects, decides and acts until nothing is left to do. Its last decision is a [`Settlement`],
//! which [`Session::report`] prints: where the domU is, and the cleanup that is still pending.

mod settle;

use crate::core::action::{Action, Side, Step};
use crate::core::advice::Advice;
use crate::core::advice::Note;
use crate::core::command::OwnCommand;
use crate::core::exit::{Exit, Failure, failed};
use crate::core::fleet::{Domu, Problem};
use crate::core::message::Message;
use crate::core::migration::by_hand::recover_afterwards;
use crate::core::migration::outcome::{Outcome, Settlement};
use crate::core::migration::precheck::recover_if_it_does_not_arrive;
use crate::core::migration::split_brain::{is_connected, is_standalone};
use crate::core::migration::{Migration, describe_unfinished};
use crate::core::names::{DomuName, HostName, ResourceName};
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};
use crate::core::status_file::StateEntry;
use crate::host::act::actions::{self, ActionContext};
use crate::host::context::Context;
use crate::host::observe::inspect::{
    self, DrbdState, HostState, HostStateCache, InspectError, SnapshotPurpose,
};
use crate::host::peers::signs_of_life;
use crate::host::store::domu_lock;
use crate::msg;
use crate::peer::{PeerError, PeerFault, RemoteHost, ssh};
use crate::system::{LockError, LockGuard, LockHolder, LockHolderState, System, To};
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// How long to wait for a peer that does not answer and that DRBD is not connected to either.
const DEAD_PEER_LIMIT: Duration = Duration::from_secs(15);

/// How long ssh tries to connect.
const SSH_LIMIT: Duration = Duration::from_secs(10);

/// The result of [`Session::settle`]: its last decision, and the error of a step that failed.
pub(crate) type SettlementAndError = (Settlement, Option<Message>);

/// The snapshots of the domU on this host and on the peer. The second is `None` without a migration
/// key.
pub(crate) type BothSnapshots = (DomuSnapshot, Option<Result<DomuSnapshot, PeerError>>);

/// Access to one domU on this host and on its peer. Holds the domU's lock.
pub(crate) struct Session<'a> {
    pub context: Context<'a>,
    pub domu: DomuName,
    /// This Dom0.
    pub us: HostName,
    /// The connection to the peer. `None` without a migration key.
    pub peer: Option<RemoteHost<'a>>,
    has_key: bool,
    /// The resources that the snapshots of both hosts have to show. It grows with each inspection
    /// of this host, so a resource stays in view when the domain has gone.
    resources: Vec<ResourceName>,
    /// What an earlier inspection found out about this host; the next one need not ask again.
    pub known_host: Option<HostStateCache>,
    /// DRBD on this host, as last seen.
    drbd: Option<DrbdState>,
    /// The domU's replicas on this host, as last seen, with the options that the peer has changed
    /// since.
    replicas: RefCell<Vec<ResourceSnapshot>>,
    /// The peer, as [`Session::settle`] saw it last.
    pub last_peer_snapshot: Option<DomuSnapshot>,
    /// Something may have been changed. From then on no message may say "No changes made."
    pub may_have_changed: Cell<bool>,
    /// The last inspection of the peer failed to reach it.
    peer_unreachable: Cell<bool>,
    /// The person was told that the peer may not answer.
    has_warned_of_lost_peer: Cell<bool>,
    _lock: Box<dyn LockGuard>,
}

impl<'a> Session<'a> {
    /// Takes the domU's lock. Other commands that want it print `purpose`.
    pub(crate) fn start(
        context: Context<'a>,
        us: &HostName,
        domu: &DomuName,
        purpose: &str,
    ) -> Result<Session<'a>, Failure> {
        let lock = context.system.lock(&domu_lock::lock_name(domu), purpose);
        let lock = lock.map_err(|error| match error {
            LockError::Held(holder) => locked_failure(domu, &holder),
            LockError::Io(why) => failed(msg!("cannot lock {}: {}\nNo changes made.", domu, why)),
        })?;
        Ok(Session {
            context,
            domu: domu.clone(),
            us: us.clone(),
            peer: None,
            has_key: ssh::has_key(context.system, us),
            resources: vec![],
            known_host: None,
            drbd: None,
            replicas: RefCell::default(),
            last_peer_snapshot: None,
            may_have_changed: Cell::new(false),
            peer_unreachable: Cell::new(false),
            has_warned_of_lost_peer: Cell::new(false),
            _lock: lock,
        })
    }

    pub(crate) fn has_key(&self) -> bool {
        self.has_key
    }

    /// Sets the peer. Without a migration key there is none, and only this host can be inspected.
    pub(crate) fn connect_peer(&mut self, host: &HostName) {
        if self.peer.as_ref().is_some_and(|peer| peer.host == *host) {
            return;
        }
        self.peer = self
            .has_key
            .then(|| RemoteHost::with_shared_connection(self.context.system, &self.us, host));
    }

    /// Inspects the domU on this host. The session remembers what it has seen, for its later steps.
    pub(crate) fn inspect_here(&mut self) -> Result<DomuSnapshot, Failure> {
        let host_state = self.inspect_host(HostStateCache::inspect)?;
        self.snapshot_from(&host_state)
    }

    /// Like `inspect_here`, but without disks, DRBD options and config, which is quicker.
    pub(crate) fn inspect_domains(&mut self) -> Result<DomuSnapshot, Failure> {
        let host_state = self.inspect_host(HostStateCache::inspect_domains)?;
        Ok(self.domains_snapshot_from(&host_state))
    }

    /// Like `inspect_domains`, if this host has just been inspected.
    pub(crate) fn domains_snapshot_from(&mut self, host_state: &HostState) -> DomuSnapshot {
        self.known_host = Some(host_state.to_cache_with_drbd_conf());
        host_state.snapshot_of_domains(self.context.system, &self.domu)
    }

    fn inspect_host(
        &mut self,
        refresh: fn(HostStateCache, &dyn System) -> Result<HostState, InspectError>,
    ) -> Result<HostState, Failure> {
        let (system, toolstack) = (self.context.system, self.context.toolstack);
        let host_state = match self.known_host.take() {
            Some(known) => refresh(known, system),
            None => inspect::host_state(system, toolstack),
        };
        host_state.map_err(|error| self.inspection_failure(error))
    }

    /// [`Session::inspect_here`], if this host has just been inspected.
    pub(crate) fn snapshot_from(
        &mut self,
        host_state: &HostState,
    ) -> Result<DomuSnapshot, Failure> {
        let system = self.context.system;
        let here = host_state.snapshot(
            system,
            &self.domu,
            &self.resources,
            SnapshotPurpose::Sending,
        );
        self.known_host = Some(host_state.to_cache_with_drbd_conf());
        self.drbd = Some(host_state.drbd.clone());
        let here = here.map_err(|error| self.inspection_failure(error))?;
        self.replicas.replace(here.replicas.clone());
        self.include_resources(here.resources());
        Ok(here)
    }

    fn inspection_failure(&self, error: InspectError) -> Failure {
        if !self.may_have_changed.get() {
            return error.into();
        }
        Failure::new(Exit::Undecided, error.message_after_changes())
            .with_advice(Advice::Do(msg!("Fix that first.")))
            .with_advice(recover_afterwards(&self.domu))
    }

    /// Adds resources that the snapshots of both hosts are to show from now on.
    pub(crate) fn include_resources<'r>(
        &mut self,
        resources: impl IntoIterator<Item = &'r ResourceName>,
    ) {
        for resource in resources {
            if !self.resources.contains(resource) {
                self.resources.push(resource.clone());
            }
        }
    }

    /// Inspects the domU on the peer. `None` without a migration key.
    pub(crate) fn inspect_peer(&self) -> Option<Result<DomuSnapshot, PeerError>> {
        let peer = self.peer.as_ref()?;
        self.warn_if_drbd_lost_peer(&peer.host);
        let there = peer.inspect(&self.domu, &self.resources);
        self.note_reachability(&there);
        Some(there)
    }

    /// Inspects the domU on both hosts at the same time.
    pub(crate) fn inspect_both(&mut self) -> Result<BothSnapshots, Failure> {
        let (here, there) = self.inspect_here_while(RemoteHost::inspect_while)?;
        // The peer was asked before the resources here were known, so it has shown only those of
        // its own config. If one is missing, it is asked again.
        let lacks_one = |there: &DomuSnapshot| {
            let mut resources = here.resources();
            resources.any(|name| there.replica(name).is_none())
        };
        let is_partial = matches!(&there, Some(Ok(there)) if lacks_one(there));
        Ok(if is_partial {
            (here, self.inspect_peer())
        } else {
            (here, there)
        })
    }

    /// Inspects the domU on this host while the peer answers a request. `request` sends it, and
    /// calls its last argument while it waits for the answer.
    fn inspect_here_while(
        &mut self,
        request: impl FnOnce(
            &RemoteHost<'a>,
            &DomuName,
            &[ResourceName],
            &mut dyn FnMut(),
        ) -> Result<DomuSnapshot, PeerError>,
    ) -> Result<BothSnapshots, Failure> {
        // The peer is taken out for the time of the request, because `inspect_here` borrows all of
        // `self`.
        let Some(peer) = self.peer.take() else {
            return Ok((self.inspect_here()?, None));
        };
        let (domu, resources) = (self.domu.clone(), self.resources.clone());
        let mut here = None;
        let there = request(&peer, &domu, &resources, &mut || {
            here = Some(self.inspect_here());
            self.warn_if_drbd_lost_peer(&peer.host);
        });
        self.peer = Some(peer);
        self.note_reachability(&there);
        // `here` is only missing if `request` has not called its last argument.
        let here = here.unwrap_or_else(|| self.inspect_here())?;
        Ok((here, Some(there)))
    }

    /// Says that the peer may take time to answer. If DRBD has lost it, ssh may get no answer
    /// either.
    fn warn_if_drbd_lost_peer(&self, peer: &HostName) {
        // A resource that is down or StandAlone does not try to connect, so it tells nothing about
        // the peer.
        let is_lost = |resource: &ResourceSnapshot| {
            resource.replica.is_up()
                && !is_connected(resource, peer)
                && !is_standalone(resource, peer)
        };
        if self.replicas.borrow().iter().any(is_lost) && !self.has_warned_of_lost_peer.replace(true)
        {
            self.context.warn(msg!(
                "DRBD is not connected to {}. Trying ssh, for up to {} s ...",
                peer,
                (DEAD_PEER_LIMIT + SSH_LIMIT).as_secs()
            ));
        }
    }

    /// Remembers whether the peer could be reached. If it has answered, that also ends a
    /// declaration that it is dead.
    fn note_reachability(&self, there: &Result<DomuSnapshot, PeerError>) {
        let is_unreachable = |error: &PeerError| matches!(error.fault, PeerFault::Unreachable(_));
        self.peer_unreachable
            .set(there.as_ref().is_err_and(is_unreachable));
        if let Ok(there) = there {
            signs_of_life::record(self.context.system, &there.host, "it answers");
        }
    }

    /// Whether the peer could not be reached, and nothing was changed.
    pub(crate) fn is_unreachable_and_unchanged(&self) -> bool {
        self.peer_unreachable.get() && !self.may_have_changed.get()
    }

    /// Does the steps in order and stops at the first that fails. Consecutive steps on the peer go
    /// into one request. Prints each step before it is done.
    pub(crate) fn execute(&self, peer: &HostName, steps: &[Step]) -> Result<(), Message> {
        self.may_have_changed.set(true);
        // A group is one step here, or consecutive steps on the peer.
        for group in steps.chunk_by(|a, b| a.side == Side::There && b.side == Side::There) {
            for step in group {
                self.context.step(step_line(step, &self.us, peer));
            }
            if matches!(group[0].action, Action::Resume { .. }) {
                self.context
                    .warn(msg!("Resuming {}, which can take a minute ...", self.domu));
            }
            match group[0].side {
                Side::Here => self.act_here(&group[0].action, peer)?,
                Side::There => self.act_there(group, peer)?,
            }
        }
        Ok(())
    }

    fn act_here(&self, action: &Action, peer: &HostName) -> Result<(), Message> {
        let action_context = ActionContext {
            domu: self.domu.clone(),
            peer: peer.clone(),
            toolstack: self.context.toolstack,
            drbd: self.drbd.clone(),
            replicas: self.replicas.borrow().clone(),
        };
        actions::perform_action(self.context.system, &action_context, action)
            .map_err(|error| msg!("{}: {}", action.message(), error))
    }

    fn act_there(&self, steps: &[Step], host: &HostName) -> Result<(), Message> {
        let peer = self.peer.as_ref();
        let peer = peer.ok_or_else(|| msg!("there is no migration key for {}", host))?;
        let actions: Vec<Action> = steps.iter().map(|step| step.action.clone()).collect();
        peer.act(&self.domu, &actions)?;
        actions.iter().for_each(|action| self.note_options(action));
        Ok(())
    }

    /// Updates `replicas` after an action on the peer. DRBD passes a change of
    /// `allow-two-primaries` on to this host if the two are connected.
    fn note_options(&self, action: &Action) {
        let (name, allowed) = match action {
            Action::AllowTwoPrimaries(name) => (name, true),
            Action::RestoreOptions(name) => (name, false),
            _ => return,
        };
        let mut replicas = self.replicas.borrow_mut();
        for resource in replicas.iter_mut().filter(|r| r.replica.resource == *name) {
            let allowed_in_drbd_conf = resource.configured.options.two_primaries;
            if let Some(options) = &mut resource.options
                && resource.replica.is_connected()
            {
                options.two_primaries = allowed || allowed_in_drbd_conf;
            }
        }
    }

    /// Whether all resources of the domU are connected, as seen on this host. DRBD notices a cut
    /// link only after some seconds.
    pub(crate) fn is_replicating(&self) -> bool {
        let drbd = self.drbd.as_ref();
        let observed = drbd.and_then(|drbd| drbd.query_replicas(self.context.system).ok());
        let observed = observed.unwrap_or_default();
        let mut resources = self.resources.iter();
        resources.all(|name| {
            observed
                .iter()
                .any(|r| r.resource == *name && r.is_connected())
        })
    }

    /// Prints the outcome and what a person has to do, and returns the exit code. `location_text`
    /// replaces the usual sentence about where the domU runs.
    pub(crate) fn report(
        &self,
        migration: &Migration,
        outcome: &SettlementAndError,
        location_text: Option<Message>,
    ) -> Exit {
        let (settlement, step_error) = outcome;
        let (context, domu, us, to) = (self.context, &self.domu, &self.us, &migration.to);
        let advise = |advice: &Advice| context.err(msg!("  {}", context.advice(advice, us)));
        let mut exit = Exit::Done;
        match &settlement.outcome {
            Outcome::Arrived(None) if migration.leave_paused => {
                context.out(msg!("{} is now on {}, paused (option -p).", domu, to));
            }
            Outcome::Arrived(None) => {
                context
                    .out(location_text.unwrap_or_else(|| msg!("{} is running on {}.", domu, to)));
            }
            Outcome::Stayed(None) => match location_text {
                // A caller with a sentence of its own has tried to move the domU, so this is an
                // error.
                Some(location_text) => context.err(location_text),
                None => context.out(msg!("{} is running on {}.", domu, us)),
            },
            // The domU does not simply run there, and the outcome has a sentence that says so.
            Outcome::Arrived(Some(sentence)) | Outcome::Stayed(Some(sentence)) => {
                context.out(sentence.clone());
            }
            Outcome::ArrivedWithProblems(what) => {
                exit = Exit::Undecided;
                context.err(msg!("{} is on {}, but not healthy:\n  {}", domu, to, what));
            }
            Outcome::InProgress(what) | Outcome::RunsNowhere(what) | Outcome::Undecided(what) => {
                exit = Exit::Undecided;
                // With an unreachable peer, it may be enough to run `recover` when it is back.
                context.err(if self.peer_unreachable.get() {
                    what.clone()
                } else {
                    msg!("MANUAL ACTION NEEDED: {}", what)
                });
            }
        }
        // Both hosts were emptied at the same time: the target's own `migrate ALL` ended after our
        // checks, and before it knew of this domU. So it may be rebooted with the domU on it.
        if migration.empties_source
            && matches!(settlement.outcome, Outcome::Arrived(_))
            && self
                .last_peer_snapshot
                .as_ref()
                .is_some_and(|snapshot| snapshot.was_just_emptied)
        {
            // `--wait` would try again after a failure, and find nothing left to migrate.
            exit = Exit::Undecided;
            context.err(msg!(
                "{} has just been emptied too, and may reboot with {}.",
                to,
                domu
            ));
            advise(&OwnCommand::Migrate { domu, to: us }.as_fix().on(to));
        }
        if let Some(why) = step_error {
            exit = exit.max(Exit::Failed);
            context.err(msg!("Cleanup failed: {}", why));
        }
        for what in &settlement.pending {
            exit = exit.max(Exit::Failed);
            context.err(msg!("Cleanup pending: {}", what));
        }
        // The advice for a domU that runs nowhere would start it. It is left out if the cleanup has
        // failed: two Primaries may still be allowed, so the domU could be started on two hosts.
        if step_error.is_none() || !matches!(settlement.outcome, Outcome::RunsNowhere(_)) {
            settlement.advice.iter().for_each(advise);
        }
        // Not all that is pending needs `recover`: after a split brain it has nothing to do.
        if step_error.is_some() || settlement.needs_later_recover {
            advise(&recover_afterwards(domu));
        }
        exit
    }
}

/// Prints a problem in the form that `status` uses.
pub(crate) fn print_note(context: Context<'_>, domu: &DomuName, note: &Note) {
    let what = msg!("{}: {}", domu, note.what);
    context
        .console
        .print_with_advice(To::Err, &what, &note.advice, 2);
}

/// Warns if no `xl` restarts the domU when the guest reboots.
pub(crate) fn warn_if_unwatched(context: Context<'_>, here: &DomuSnapshot) {
    if here.lacks_xl_monitor() {
        let domu = Domu::of(here);
        let found = domu.problem_on(domu.here(), Problem::NoXlMonitor);
        print_note(context, &here.domu, &found.note(&here.host));
    }
}

/// Inspects this host. A host that DRBD has had contact with no longer counts as dead after this.
pub(crate) fn host_state(context: Context<'_>) -> Result<HostState, Failure> {
    let host_state = inspect::host_state(context.system, context.toolstack)?;
    signs_of_life::end_declarations_by_drbd(context.system, &host_state.drbd);
    Ok(host_state)
}

/// The failure when another command holds the domU's lock.
pub(crate) fn locked_failure(domu: &DomuName, holder: &LockHolder) -> Failure {
    let text = if holder.was_killed_while_migrating() {
        msg!("{} is still migrating, its xen-migrate was killed.", domu)
    } else {
        msg!("{} is locked by {}.\nNo changes made.", domu, holder)
    };
    let failure = Failure::new(Exit::Refused, text);
    if holder.state != LockHolderState::Exited {
        return failure.with_advice(Advice::Do(msg!("Try again later.")));
    }
    // The command has ended, but a program that it has started still holds the lock.
    let recover = OwnCommand::Recover(domu).to_string();
    let lock = domu_lock::lock_name(domu);
    let fuser = format!("fuser -v /run/xen-migrate/{lock}.lock");
    let wait = msg!("Wait until it has finished, then: {}", recover);
    let failure = failure.with_advice(Advice::Do(wait));
    failure.with_advice(Advice::If(msg!("it hangs"), fuser))
}

/// The refusal for a domU whose last migration is unfinished.
pub(crate) fn unfinished_migration_failure(entry: &StateEntry) -> Failure {
    let text = msg!("{}: {}.", entry.domu, describe_unfinished(entry));
    Failure::new(Exit::Refused, text).with_advice(Advice::recover(&entry.domu))
}

/// A step as it is printed: `  dom0-beta: promoting r0`.
pub(crate) fn step_line(step: &Step, us: &HostName, peer: &HostName) -> Message {
    let place = match step.side {
        Side::Here => us,
        Side::There => peer,
    };
    msg!("  {}: {}", place, step.action.message())
}

/// The failure of a command while this host receives the domU.
pub(crate) fn failure_if_being_received(here: &DomuSnapshot) -> Option<Failure> {
    here.receive_lock_holder.as_ref()?;
    let (domu, us) = (&here.domu, &here.host);
    let text = msg!("{} is being migrated to {}.\nNo changes made.", domu, us);
    Some(Failure::new(Exit::Refused, text).with_advice(recover_if_it_does_not_arrive(domu)))
}
