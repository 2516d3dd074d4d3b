//! What every migration and every recovery has in common: the domU's lock, snapshots of both hosts,
//! steps on either host, and the loop that inspects, decides and acts until nothing is left to do.

use crate::core::action::{Action, Side, Step};
use crate::core::advice::Advice;
use crate::core::advice::Note;
use crate::core::command::OwnCommand;
use crate::core::exit::{Exit, Failure, failed};
use crate::core::fleet::{Domu, Problem};
use crate::core::message::Message;
use crate::core::migration::Transfer;
use crate::core::migration::by_hand::recover;
use crate::core::migration::outcome::{Outcome, PeerView, Settlement, settle};
use crate::core::migration::precheck::recover_if_it_does_not_arrive;
use crate::core::migration::split_brain::{is_connected, is_standalone};
use crate::core::migration::{Migration, unfinished};
use crate::core::names::{DomuName, HostName, ResourceName, join, unique};
use crate::core::snapshot::{CopyName, DomuSnapshot, ResourceSnapshot};
use crate::core::status_file::{Moment, StateEntry};
use crate::host::act::actions::{self, Cause};
use crate::host::context::Context;
use crate::host::observe::inspect::{self, DrbdState, HostState, InspectError, KnownHost, Purpose};
use crate::host::peers::signs_of_life;
use crate::host::store::domu_lock;
use crate::migration::placement;
use crate::msg;
use crate::peer::{PeerError, PeerFault, RemoteHost, ssh};
use crate::system::{Holder, HolderState, LockError, LockGuard, SleepEnd, System, To};
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// How long a wait may last before it is announced.
const SILENCE: Duration = Duration::from_secs(2);

/// How long to wait for a migration that is still moving, and for a peer that does not answer while
/// DRBD is connected to it.
const WAIT_LIMIT: Duration = Duration::from_secs(60);

/// How long to wait for a peer that does not answer and that DRBD is not connected to either.
const DEAD_PEER_LIMIT: Duration = Duration::from_secs(15);

/// How long ssh tries to connect.
const SSH_LIMIT: Duration = Duration::from_secs(10);

/// How long a domU may take to become healthy on the target: its disks connect only once it runs.
const STARTUP_LIMIT: Duration = Duration::from_secs(30);

/// How long to wait for a domain that has no name. `xl list` shows `(null)` for a second or two
/// while a domain is built or torn down.
const NAMELESS_LIMIT: Duration = Duration::from_secs(10);

/// More rounds of steps than any recovery needs. Going on beyond that is a bug.
const MAX_ROUNDS: u32 = 20;

/// The outcome, and the error of a step that failed.
pub(crate) type Settled = (Settlement, Option<Message>);

/// What this host shows of the domU, and the peer: `None` without a migration key.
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
    pub known: Option<KnownHost>,
    /// DRBD on this host, as last seen.
    drbd: Option<DrbdState>,
    /// The domU's replicas on this host, as last seen, with the options that the peer has changed
    /// since.
    replicas: RefCell<Vec<ResourceSnapshot>>,
    /// The peer, as [`Session::settle`] saw it last.
    pub last_there: Option<DomuSnapshot>,
    /// Something may have been changed. From then on no message may say "No changes made."
    pub changed: Cell<bool>,
    /// The last inspection of the peer failed to reach it.
    peer_unreachable: Cell<bool>,
    /// The person was told that the peer may not answer.
    is_announced: Cell<bool>,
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
            LockError::Held(holder) => locked(domu, &holder),
            LockError::Io(why) => failed(msg!("cannot lock {}: {}\nNo changes made.", domu, why)),
        })?;
        Ok(Session {
            context,
            domu: domu.clone(),
            us: us.clone(),
            peer: None,
            has_key: ssh::has_key(context.system, us),
            resources: vec![],
            known: None,
            drbd: None,
            replicas: RefCell::default(),
            last_there: None,
            changed: Cell::new(false),
            peer_unreachable: Cell::new(false),
            is_announced: Cell::new(false),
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
            .then(|| RemoteHost::connected(self.context.system, &self.us, host));
    }

    /// Inspects the domU on this host. The session remembers what it has seen, for its later steps.
    pub(crate) fn inspect_here(&mut self) -> Result<DomuSnapshot, Failure> {
        let host_state = self.inspect_host(KnownHost::inspect)?;
        self.snapshot_from(&host_state)
    }

    /// Like `inspect_here`, but without disks, DRBD options and config, which is quicker.
    pub(crate) fn inspect_domains(&mut self) -> Result<DomuSnapshot, Failure> {
        let host_state = self.inspect_host(KnownHost::inspect_domains)?;
        Ok(self.domains_in(&host_state))
    }

    /// Like `inspect_domains`, if this host has just been inspected.
    pub(crate) fn domains_in(&mut self, host_state: &HostState) -> DomuSnapshot {
        self.known = Some(host_state.known_with_drbd());
        host_state.snapshot_of_domains(self.context.system, &self.domu)
    }

    fn inspect_host(
        &mut self,
        refresh: fn(KnownHost, &dyn System) -> Result<HostState, InspectError>,
    ) -> Result<HostState, Failure> {
        let (system, toolstack) = (self.context.system, self.context.toolstack);
        let host_state = match self.known.take() {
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
        let here = host_state.snapshot(system, &self.domu, &self.resources, Purpose::Sending);
        self.known = Some(host_state.known_with_drbd());
        self.drbd = Some(host_state.drbd.clone());
        let here = here.map_err(|error| self.inspection_failure(error))?;
        self.replicas.replace(here.replicas.clone());
        self.include(here.resources());
        Ok(here)
    }

    fn inspection_failure(&self, error: InspectError) -> Failure {
        if !self.changed.get() {
            return error.into();
        }
        Failure::new(Exit::Undecided, error.after_a_change())
            .advise(Advice::Do(msg!("Fix that first.")))
            .advise(recover(&self.domu))
    }

    /// Adds resources that the snapshots of both hosts are to show from now on.
    pub(crate) fn include<'r>(&mut self, resources: impl IntoIterator<Item = &'r ResourceName>) {
        for resource in resources {
            if !self.resources.contains(resource) {
                self.resources.push(resource.clone());
            }
        }
    }

    /// Inspects the domU on the peer. `None` without a migration key.
    pub(crate) fn inspect_peer(&self) -> Option<Result<DomuSnapshot, PeerError>> {
        let peer = self.peer.as_ref()?;
        self.announce(&peer.host);
        let there = peer.inspect(&self.domu, &self.resources);
        self.note_reachability(&there);
        Some(there)
    }

    /// Inspects the domU on both hosts at the same time.
    pub(crate) fn inspect_both(&mut self) -> Result<BothSnapshots, Failure> {
        let (here, there) = self.inspect_here_while(RemoteHost::inspect_while)?;
        // The peer knows only the resources of its own config of the domU.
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

    /// Inspects the domU on this host while the peer answers a request.
    fn inspect_here_while(
        &mut self,
        request: impl FnOnce(
            &RemoteHost<'a>,
            &DomuName,
            &[ResourceName],
            &mut dyn FnMut(),
        ) -> Result<DomuSnapshot, PeerError>,
    ) -> Result<BothSnapshots, Failure> {
        let Some(peer) = self.peer.take() else {
            return Ok((self.inspect_here()?, None));
        };
        let (domu, resources) = (self.domu.clone(), self.resources.clone());
        let mut here = None;
        let there = request(&peer, &domu, &resources, &mut || {
            here = Some(self.inspect_here());
            self.announce(&peer.host);
        });
        self.peer = Some(peer);
        self.note_reachability(&there);
        let here = here.unwrap_or_else(|| self.inspect_here())?;
        Ok((here, Some(there)))
    }

    /// Says that the peer may take time to answer. If DRBD has lost it, ssh may get no answer
    /// either.
    fn announce(&self, peer: &HostName) {
        let is_lost = |resource: &ResourceSnapshot| {
            resource.replica.is_up()
                && !is_connected(resource, peer)
                && !is_standalone(resource, peer)
        };
        if self.replicas.borrow().iter().any(is_lost) && !self.is_announced.replace(true) {
            self.context.warn(msg!(
                "DRBD is not connected to {}. Trying ssh, for up to {} s ...",
                peer,
                (DEAD_PEER_LIMIT + SSH_LIMIT).as_secs()
            ));
        }
    }

    /// Writes the state file here after `xl` has reported success, and asks the target to clean up
    /// its own side. That saves an inspection of both hosts and a round of steps. Returns the
    /// snapshots of both hosts; `None` if they still have to be taken.
    fn finish_there(&mut self, migration: &Migration) -> Result<Option<BothSnapshots>, Failure> {
        let Some(peer) = self
            .peer
            .as_ref()
            .filter(|_| migration.transfer == Transfer::Live)
        else {
            return Ok(None);
        };
        if let Some(entry) = migration.entry_when_reported(&self.domu) {
            let step = Step::here(Action::WriteStatus(entry));
            if self.execute(&migration.to, &[step]).is_err() {
                return Ok(None);
            }
        }
        self.context.step(msg!(
            "  {}: disabling dual-primary mode, saving that the domU has arrived",
            peer.host
        ));
        self.inspect_here_while(RemoteHost::finish).map(Some)
    }

    /// Remembers whether the peer could be reached. If it has answered, that also ends a
    /// declaration that it is dead.
    fn note_reachability(&self, there: &Result<DomuSnapshot, PeerError>) {
        let is_unreachable = |error: &PeerError| matches!(error.fault, PeerFault::Unreachable(_));
        self.peer_unreachable
            .set(there.as_ref().is_err_and(is_unreachable));
        if let Ok(there) = there {
            signs_of_life::note(self.context.system, &there.host, "it answers");
        }
    }

    /// Whether the peer could not be reached, and nothing was changed.
    pub(crate) fn is_unreachable_and_unchanged(&self) -> bool {
        self.peer_unreachable.get() && !self.changed.get()
    }

    /// Does the steps in order and stops at the first that fails. Consecutive steps on the peer go
    /// into one request. Prints each step before it is done.
    pub(crate) fn execute(&self, peer: &HostName, steps: &[Step]) -> Result<(), Message> {
        self.changed.set(true);
        for steps in steps.chunk_by(|a, b| a.place == Side::There && b.place == Side::There) {
            for step in steps {
                self.context.step(line(step, &self.us, peer));
            }
            if matches!(steps[0].action, Action::Resume { .. }) {
                self.context
                    .warn(msg!("Resuming {}, which can take a minute ...", self.domu));
            }
            match steps[0].place {
                Side::Here => self.act_here(&steps[0].action, peer)?,
                Side::There => self.act_there(steps, peer)?,
            }
        }
        Ok(())
    }

    fn act_here(&self, action: &Action, peer: &HostName) -> Result<(), Message> {
        let cause = Cause {
            domu: self.domu.clone(),
            peer: peer.clone(),
            toolstack: self.context.toolstack,
            drbd: self.drbd.clone(),
            replicas: self.replicas.borrow().clone(),
        };
        actions::act(self.context.system, &cause, action)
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
            let by_file = resource.configured.options.two_primaries;
            if let Some(options) = &mut resource.options
                && resource.replica.is_connected()
            {
                options.two_primaries = allowed || by_file;
            }
        }
    }

    /// Inspects both hosts, decides, does the steps, and starts again, until nothing is left to do
    /// or to wait for. `reported`: `xl` has said that the target reported success.
    pub(crate) fn settle(
        &mut self,
        migration: &Migration,
        reported: bool,
    ) -> Result<Settled, Failure> {
        let mut is_placement_saved = false;
        let settled = self.inspect_and_act(migration, reported, &mut is_placement_saved)?;
        if matches!(settled.0.ending, Outcome::Arrived(_)) && !is_placement_saved {
            placement::record_unconfirmed_arrival(self, migration);
        }
        Ok(settled)
    }

    /// The loop of [`Session::settle`]. It sets `is_placement_saved` once it is known where the
    /// domU runs, and its takeover, if it has one, was moved to that host.
    fn inspect_and_act(
        &mut self,
        migration: &Migration,
        reported: bool,
        is_placement_saved: &mut bool,
    ) -> Result<Settled, Failure> {
        let system = self.context.system;
        let start = system.clock();
        // After SIGINT or SIGTERM the outcome is still needed, and a domU that is on the target
        // needs its time there. So a signal from before this loop only shortens the wait for a peer
        // that does not answer.
        let stopped_before = self.context.stopping();
        let mut migration = migration.clone();
        let (mut rounds, mut failures, mut last_error) = (0, 0, None);
        let mut waiting_for = Message::default();
        let mut finished = if reported {
            self.finish_there(&migration)?
        } else {
            None
        };
        loop {
            let (here, there) = match finished.take() {
                Some(observed) => observed,
                None => (self.inspect_here()?, self.inspect_peer()),
            };
            self.last_there = there.clone().and_then(Result::ok);
            let waited = system.clock().saturating_sub(start);
            // A domain without a name may be this domU, so nothing is decided while there is one.
            let is_nameless = matches!(&there, Some(Ok(there)) if there.nameless > 0);
            if waited < NAMELESS_LIMIT && (is_nameless || here.nameless > 0) {
                system.sleep_uninterrupted(Duration::from_secs(1));
                continue;
            }
            migration.waited = waited >= STARTUP_LIMIT;
            let sent = here.copy(CopyName::MigratedAway);
            migration.was_suspended |= sent.is_some_and(|copy| copy.domain.state.is_suspended());
            migration.now = Moment::from(system.now());
            let verdict = decide(&here, there.as_ref(), &migration, reported);
            if !*is_placement_saved && let Some(Ok(there)) = &there {
                *is_placement_saved =
                    placement::record_outcome(self, &verdict.ending, &here, there);
            }
            let is_peer_silent = matches!(&there, Some(Err(error)) if error.may_pass());
            if is_peer_silent {
                // A step has probably failed because the peer is silent, and only the silence is
                // reported.
                last_error = None;
            }
            let silent_peer = is_peer_silent.then_some(&migration.to);
            let wait = wait_for(&verdict, &here, silent_peer, stopped_before);

            if !verdict.steps.is_empty() {
                rounds += 1;
                if rounds > MAX_ROUNDS {
                    return Ok((verdict, Some(no_progress(&migration.to))));
                }
                match self.execute(&migration.to, &verdict.steps) {
                    Ok(()) if verdict.is_last() && self.is_connected_after(&verdict, &here) => {
                        return Ok((verdict, None));
                    }
                    Ok(()) => {
                        (last_error, failures) = (None, 0);
                        self.note_done(&verdict.steps, &mut migration);
                    }
                    Err(why) => {
                        self.context.step(msg!("  {}: failed: {}", self.us, why));
                        (last_error, failures) = (Some(why), failures + 1);
                        if failures >= 3 {
                            return Ok((verdict, last_error));
                        }
                        system.sleep_uninterrupted(Duration::from_secs(2));
                    }
                }
                if wait.is_none() {
                    continue;
                }
            }
            let Some((what, limit)) = wait.filter(|(_, limit)| waited < *limit) else {
                // If a step failed and nothing is left to do, it was done, and only its answer was
                // lost.
                let is_over = verdict.is_over() && verdict.steps.is_empty();
                return Ok((verdict, last_error.filter(|_| !is_over)));
            };
            let is_told = what == waiting_for || is_peer_silent && self.is_announced.get();
            if waited >= SILENCE && !is_told {
                self.context
                    .warn(msg!("Waiting up to {} s: {}", limit.as_secs(), what));
                waiting_for = what;
            }
            if stopped_before {
                system.sleep_uninterrupted(Duration::from_secs(1));
            } else if self.context.sleep(Duration::from_secs(1)) == SleepEnd::Stopped {
                return Ok((verdict, last_error));
            }
        }
    }

    /// Whether DRBD is still connected after the last steps. If all of them were on this host, the
    /// snapshot before them is recent enough.
    fn is_connected_after(&self, verdict: &Settlement, here: &DomuSnapshot) -> bool {
        if verdict.steps.iter().all(|step| step.place == Side::Here) {
            here.replicas.iter().all(|r| r.replica.is_connected())
        } else {
            self.is_replicating()
        }
    }

    /// Remembers the steps that are tried only once.
    fn note_done(&self, steps: &[Step], migration: &mut Migration) {
        let before = migration.reconnected.len();
        for step in steps {
            match &step.action {
                Action::Connect(resource) => migration.reconnected.push(resource.clone()),
                Action::ConnectTo(..) => migration.has_reconnected_thirds = true,
                Action::Resume { .. } => migration.resumed = true,
                _ => {}
            }
        }
        if migration.reconnected.len() > before {
            // DRBD needs a moment for its handshake, or to find a split brain.
            let connected = join(unique(&migration.reconnected[before..]), ", ");
            self.context
                .warn(msg!("Waiting 5 s for DRBD to connect {} ...", connected));
            let system = self.context.system;
            system.sleep_uninterrupted(Duration::from_secs(5));
        }
    }

    /// Whether all resources of the domU are connected, as seen on this host. DRBD notices a cut
    /// link only after some seconds.
    pub(crate) fn is_replicating(&self) -> bool {
        let drbd = self.drbd.as_ref();
        let observed = drbd.and_then(|drbd| drbd.replicas_now(self.context.system).ok());
        let observed = observed.unwrap_or_default();
        let mut resources = self.resources.iter();
        resources.all(|name| {
            observed
                .iter()
                .any(|r| r.resource == *name && r.is_connected())
        })
    }

    /// Prints the outcome and what a person has to do, and returns the exit code. `place` replaces
    /// the usual sentence about where the domU runs.
    pub(crate) fn report(
        &self,
        migration: &Migration,
        outcome: &Settled,
        place: Option<Message>,
    ) -> Exit {
        let (verdict, failed) = outcome;
        let (context, domu, us, to) = (self.context, &self.domu, &self.us, &migration.to);
        let advise = |advice: &Advice| context.err(msg!("  {}", context.advice(advice, us)));
        let mut exit = Exit::Done;
        match &verdict.ending {
            Outcome::Arrived(None) if migration.leave_paused => {
                context.out(msg!("{} is now on {}, paused (option -p).", domu, to));
            }
            Outcome::Arrived(None) => {
                context.out(place.unwrap_or_else(|| msg!("{} is running on {}.", domu, to)));
            }
            Outcome::Stayed(None) => match place {
                // `migrate` has its own sentence, and the domU was not to stay: an error.
                Some(place) => context.err(place),
                None => context.out(msg!("{} is running on {}.", domu, us)),
            },
            Outcome::Arrived(Some(state)) | Outcome::Stayed(Some(state)) => {
                context.out(state.clone());
            }
            Outcome::Unwell(what) => {
                exit = Exit::Undecided;
                context.err(msg!("{} is on {}, but not healthy:\n  {}", domu, to, what));
            }
            Outcome::Moving(what) | Outcome::Nowhere(what) | Outcome::Undecided(what) => {
                exit = Exit::Undecided;
                context.err(if self.peer_unreachable.get() {
                    what.clone()
                } else {
                    msg!("MANUAL ACTION NEEDED: {}", what)
                });
            }
        }
        // The target's own `migrate ALL` has ended after our checks, and before it knew of this
        // domU. So it may be rebooted with the domU on it.
        if migration.empties_source
            && matches!(verdict.ending, Outcome::Arrived(_))
            && self
                .last_there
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
            advise(&OwnCommand::Migrate { domu, to: us }.fix().on(to));
        }
        if let Some(why) = failed {
            exit = exit.max(Exit::Failed);
            context.err(msg!("Cleanup failed: {}", why));
        }
        for what in &verdict.pending {
            exit = exit.max(Exit::Failed);
            context.err(msg!("Cleanup pending: {}", what));
        }
        // While two Primaries are allowed the domU could be started on two hosts, so no command
        // that starts it is printed.
        if failed.is_none() || !matches!(verdict.ending, Outcome::Nowhere(_)) {
            verdict.commands.iter().for_each(advise);
        }
        // After a split brain there is nothing for `recover` to do.
        if failed.is_some() || verdict.waits {
            advise(&recover(domu));
        }
        exit
    }
}

/// The decision from both snapshots. If anything is left to do and the peer could not be inspected,
/// the first advice says how to reach it.
fn decide(
    here: &DomuSnapshot,
    there: Option<&Result<DomuSnapshot, PeerError>>,
    migration: &Migration,
    reported: bool,
) -> Settlement {
    let error = there.and_then(|there| there.as_ref().err());
    let reason = error.map(PeerError::message).unwrap_or_default();
    let peer = match there {
        Some(Ok(there)) => PeerView::Seen(there),
        Some(Err(_)) => PeerView::Hidden(&reason),
        None => PeerView::Blind,
    };
    let mut verdict = settle(here, peer, migration, reported);
    if let Some(advice) = error.and_then(|error| error.advice.clone())
        && !(verdict.pending.is_empty() && verdict.commands.is_empty())
    {
        verdict.commands.insert(0, advice);
    }
    let fault = error.map(|error| error.fault);
    if matches!(fault, Some(PeerFault::Unreachable(_))) && verdict.waits {
        // The plain advice to run `recover` is replaced by one that says when.
        verdict.waits = false;
        let when = msg!("{} is reachable again", migration.to);
        verdict
            .commands
            .push(Advice::recover(&here.domu).when(when));
    }
    verdict
}

/// What still needs time, and how long to wait for it. `silent_peer` is the peer if it does not
/// answer at the moment, and `stopped` says that this process was asked to stop.
fn wait_for(
    verdict: &Settlement,
    here: &DomuSnapshot,
    silent_peer: Option<&HostName>,
    stopped: bool,
) -> Option<(Message, Duration)> {
    match &verdict.ending {
        Outcome::Moving(what) if verdict.steps.is_empty() => Some((what.clone(), WAIT_LIMIT)),
        Outcome::Unwell(what) => Some((what.clone(), STARTUP_LIMIT)),
        _ if verdict.is_over() => None,
        _ => {
            let silent_peer = silent_peer?;
            let is_alive = here
                .replicas
                .iter()
                .any(|resource| is_connected(resource, silent_peer));
            let limit = if is_alive && !stopped {
                WAIT_LIMIT
            } else {
                DEAD_PEER_LIMIT
            };
            Some((msg!("{} does not answer", silent_peer), limit))
        }
    }
}

/// The message for a cleanup that makes no progress. What this host cannot finish, the peer's
/// `recover` may.
fn no_progress(peer: &HostName) -> Message {
    msg!(
        "no progress after {} attempts. Please report this, and run recover on {}",
        MAX_ROUNDS,
        peer
    )
}

/// Prints a problem in the form that `status` uses.
pub(crate) fn print_note(context: Context<'_>, domu: &DomuName, note: &Note) {
    let what = msg!("{}: {}", domu, note.what);
    context.console.advise(To::Err, &what, &note.advice, 2);
}

/// Warns if no `xl` restarts the domU when the guest reboots.
pub(crate) fn warn_if_unwatched(context: Context<'_>, here: &DomuSnapshot) {
    if here.is_unwatched() {
        let domu = Domu::of(here);
        let found = domu.seen_on(domu.here(), Problem::Unwatched);
        print_note(context, &here.domu, &found.note(&here.host));
    }
}

/// Inspects this host. This also ends the declarations about dead hosts that DRBD has met since.
pub(crate) fn host_state(context: Context<'_>) -> Result<HostState, Failure> {
    let host_state = inspect::host_state(context.system, context.toolstack)?;
    signs_of_life::end_declarations_by_drbd(context.system, &host_state.drbd);
    Ok(host_state)
}

/// The failure when another command holds the domU's lock.
pub(crate) fn locked(domu: &DomuName, holder: &Holder) -> Failure {
    let text = if holder.was_killed_while_migrating() {
        msg!("{} is still migrating, its xen-migrate was killed.", domu)
    } else {
        msg!("{} is locked by {}.\nNo changes made.", domu, holder)
    };
    let failure = Failure::new(Exit::Refused, text);
    if holder.state != HolderState::Gone {
        return failure.advise(Advice::Do(msg!("Try again later.")));
    }
    let recover = OwnCommand::Recover(domu).to_string();
    let lock = domu_lock::lock_name(domu);
    let fuser = format!("fuser -v /run/xen-migrate/{lock}.lock");
    let wait = msg!("Wait until it has finished, then: {}", recover);
    let failure = failure.advise(Advice::Do(wait));
    failure.advise(Advice::If(msg!("it hangs"), fuser))
}

/// The refusal for a domU whose last migration is unfinished.
pub(crate) fn interrupted(entry: &StateEntry) -> Failure {
    let text = msg!("{}: {}.", entry.domu, unfinished(entry));
    Failure::new(Exit::Refused, text).advise(Advice::recover(&entry.domu))
}

/// A step as it is printed: `  dom0-beta: promoting r0`.
pub(crate) fn line(step: &Step, us: &HostName, peer: &HostName) -> Message {
    let place = match step.place {
        Side::Here => us,
        Side::There => peer,
    };
    msg!("  {}: {}", place, step.action.message())
}

/// The failure of a command while this host receives the domU.
pub(crate) fn being_received(here: &DomuSnapshot) -> Option<Failure> {
    here.receiving.as_ref()?;
    let (domu, us) = (&here.domu, &here.host);
    let text = msg!("{} is being migrated to {}.\nNo changes made.", domu, us);
    Some(Failure::new(Exit::Refused, text).advise(recover_if_it_does_not_arrive(domu)))
}
