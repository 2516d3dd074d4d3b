//! The target's side of `xl migrate`: `migrate2 … receive`.
//!
//! After the memory, the two `xl` exchange two messages: the target's says "ready", and the
//! source's answers with the permission to run the domU. Until it hears "ready", the source resumes
//! the domU if anything fails.
//!
//! This process relays the data between the two `xl`, and holds it back twice:
//!
//! * When the memory is complete, it promotes the disks that nobody else promotes. Earlier, both
//!   hosts could write to them during the whole copy.
//! * Before `xl` on the source hears "ready", all disks must be Primary here. If they are not, the
//!   source never hears it, and the domU goes on there.
//!
//! [`admit`] checks the request and takes a lock, which shows other commands that the domU is being
//! received. [`relay`] runs `xl`, and calls [`Receiver::on_stage`] at each stage of the stream.
//! After a failure, [`FailedReceive`] demotes what was promoted.

use crate::core::action::{Action, ReceiveChecks};
use crate::core::exit::Exit;
use crate::core::message::{Message, ToMessage};
use crate::core::migration::authorize::permit;
use crate::core::migration::receive_checks;
use crate::core::names::{DomuName, HostName, ResourceName};
use crate::core::protocol::{IncomingDomu, REFUSAL_PREFIX, STOPPED_AS_ASKED};
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};
use crate::core::status_file::StateEntry;
use crate::core::storage::shared::check_handover;
use crate::host::act::actions::{self, ActionContext};
use crate::host::act::login_scope;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::observe::inspect::{self, DrbdState, SnapshotPurpose};
use crate::host::store::arrival::{self, CachedDrbdConf};
use crate::host::store::{domu_lock, maintenance, status_file};
use crate::msg;
use crate::system::{Call, ExitStatus, Flow, Input, LockError, LockGuard, StreamStage, System, To};
use std::time::Duration;

/// How long to wait for a disk to become Primary. DRBD 9 promotes when the block backend opens the
/// device, which may be some time after `xl` has attached the disk.
const PROMOTION_WAIT_LIMIT: Duration = Duration::from_secs(10);

/// Receives a domU from `peer`. `announced` is what the source says it sends, and `xl_args` are the
/// arguments for the receiving `xl`. Returns the exit code, which is that of `xl` if that ran.
pub fn receive(
    context: Context<'_>,
    peer: Option<HostName>,
    announced: Option<IncomingDomu>,
    xl_args: &[String],
) -> i32 {
    match admit(context, peer, announced) {
        Ok(receiver) => relay(context, receiver, xl_args),
        Err(why) => refuse(context, &why),
    }
}

/// Logs a refusal, prints it for the source, and returns the exit code.
fn refuse(context: Context<'_>, why: &Message) -> i32 {
    context
        .system
        .log(&format!("migrate2: receive refused: {}", why.english()));
    context
        .console
        .say(To::Err, &format!("{REFUSAL_PREFIX}{}", why.english()));
    Exit::Refused.code()
}

/// Decides whether to receive. An announced domU must be one that the state file expects from that
/// peer. A plain `xl migrate` announces nothing; it is accepted, and gets no [`Receiver`].
fn admit<'a>(
    context: Context<'a>,
    peer: Option<HostName>,
    announced: Option<IncomingDomu>,
) -> Result<Option<Receiver<'a>>, Message> {
    let system = context.system;
    if let Some(why) = maintenance::why_host_refuses_domus(system) {
        return Err(why);
    }
    let Some(incoming) = announced else {
        return Ok(None);
    };
    let peer = peer.ok_or_else(|| msg!("the request does not say who sends"))?;
    let us = hostname::host(system)?;
    check_is_meant_for(system, &us, &incoming)?;
    let lock = lock_expected_domu(system, &us, &incoming.domu, &peer)?;
    let drbd = read_drbd_for_checks(system, &us, &incoming.checks);
    if !drbd.read_errors.is_empty() {
        return Err(Message::plain(drbd.read_errors.join("; ")));
    }
    let receiver = Receiver {
        context,
        peer,
        incoming,
        drbd,
        promoted: vec![],
        never_ran: false,
        has_relayed_ready: false,
        _lock: lock,
    };
    // Refuses before any memory is sent.
    for name in &receiver.incoming.checks.to_promote {
        receive_checks::may_promote(&receiver.snapshot(name)?, receiver.drbd.major_version)?;
    }
    receiver.prepare_block_drbd();
    Ok(Some(receiver))
}

/// Refuses a domU that the source has meant for another host.
fn check_is_meant_for(
    system: &dyn System,
    us: &HostName,
    incoming: &IncomingDomu,
) -> Result<(), Message> {
    let (domu, host) = (&incoming.domu, &incoming.host);
    // An address cannot be compared with the name of this host, so any is accepted.
    if host.is_address() || host.same_host(us) || host.as_str() == hostname::fqdn(system, us) {
        return Ok(());
    }
    Err(msg!("{} is meant for {}, and this is {}", domu, host, us))
}

/// Takes the lock for receiving a domU that the state file expects from `peer`, and makes its entry
/// ready for this transfer.
fn lock_expected_domu(
    system: &dyn System,
    us: &HostName,
    domu: &DomuName,
    peer: &HostName,
) -> Result<Box<dyn LockGuard>, Message> {
    // This first check refuses an unannounced domU before its lock is taken.
    expected_entry(system, us, domu, peer)?;
    let purpose = format!("migrate2 receiving {domu} from {peer}");
    let lock = system.lock(&domu_lock::receive_lock_name(domu), &purpose);
    let lock = lock.map_err(|error| match error {
        LockError::Held(holder) => msg!("{} is being received already: {}", domu, holder),
        LockError::Io(why) => msg!("the lock of {}: {}", domu, why),
    })?;
    // The entry is read again, because an earlier transfer may have written it until it released
    // the lock.
    let entry = expected_entry(system, us, domu, peer)?;
    // An earlier transfer under the same entry has noted that the domU never ran here
    // ([`FailedReceive::note_never_ran`]). This one may let it run, so that note is removed.
    if entry.never_ran_here {
        status_file::update(system, |file| {
            file.set_entry(StateEntry {
                never_ran_here: false,
                ..entry
            })
        })?;
    }
    Ok(lock)
}

/// The entry of the state file that expects the domU from `peer`. It is an error if there is none.
fn expected_entry(
    system: &dyn System,
    us: &HostName,
    domu: &DomuName,
    peer: &HostName,
) -> Result<StateEntry, Message> {
    let status_file = status_file::read(system, us)?;
    let is_expected = |entry: &&StateEntry| entry.state.is_incoming() && entry.host.same_host(peer);
    let entry = status_file.state_entry(domu).filter(is_expected).cloned();
    entry.ok_or_else(|| msg!("no migration of {} from {} was announced", domu, peer))
}

/// Reads only as much of DRBD as the checks need. Before the transfer, the roles matter only if
/// this process promotes a disk itself, and not if a hotplug script does.
fn read_drbd_for_checks(system: &dyn System, us: &HostName, checks: &ReceiveChecks) -> DrbdState {
    if !checks.to_promote.is_empty() {
        inspect::drbd_state(system, us)
    } else if checks.must_be_primary.is_empty() && checks.shared_resources.is_empty() {
        DrbdState::default()
    } else {
        inspect::read_drbd_conf(system, us)
    }
}

/// Runs `xl migrate-receive` and checks each stage of the migration.
fn relay(context: Context<'_>, mut receiver: Option<Receiver<'_>>, xl_args: &[String]) -> i32 {
    let system = context.system;
    login_scope::leave_login_session(system);
    let mut call = Call::new("xl", xl_args.iter().cloned());
    call.stdin = Input::Inherited;
    call.limit = None;
    // Unless compression is off, the source cuts the stream into frames, which are unpacked here.
    let has_frames = receiver
        .as_ref()
        .is_some_and(|receiver| receiver.incoming.has_frames);
    let mut on_stage = |stage| {
        receiver
            .as_mut()
            .map_or(Flow::Continue, |receiver| receiver.on_stage(stage))
    };
    let ended = if has_frames {
        system.relay_frames(&call, &mut on_stage)
    } else {
        system.relay(&call, &mut on_stage)
    };
    // Remove what `prepare_block_drbd` has saved.
    if let Some(receiver) = &receiver
        && receiver.has_disks_promoted_by_others()
    {
        arrival::remove(system, &receiver.incoming.domu);
    }
    // An error text is logged and sent to the source like a refusal. The exit code stays that of
    // `xl`, so the one from `refuse` is not used.
    if let Ok(output) = &ended
        && !output.stderr.is_empty()
    {
        refuse(context, &Message::plain(output.stderr.clone()));
    }
    let code = match ended.map(|output| output.status) {
        Ok(ExitStatus::Exit(code)) => code,
        Ok(ExitStatus::Signal(signal)) => 128 + signal,
        Err(error) => refuse(context, &error.into()),
    };
    // The exit code alone does not show a failure: `xl` also exits with 0 if it got no permission
    // to run the domU and has destroyed its domain (`xl_migrate.c`, `migrate_receive`).
    if let Some(receiver) = receiver.filter(|receiver| code != 0 || receiver.never_ran) {
        let leftovers = FailedReceive {
            domu: receiver.incoming.domu.clone(),
            peer: receiver.peer.clone(),
            promoted: receiver.promoted.clone(),
            never_ran: receiver.never_ran,
        };
        leftovers.clean_up(context);
    }
    code
}

/// The migration of one domU to this host.
struct Receiver<'a> {
    context: Context<'a>,
    peer: HostName,
    incoming: IncomingDomu,
    /// DRBD as it was before the transfer. At its end the domU is suspended, so to save time only
    /// the roles and connections are read again.
    drbd: DrbdState,
    /// The resources that this process has promoted, or has tried to.
    promoted: Vec<ResourceName>,
    /// The memory is complete, and the source has not given permission to run the domU. False if
    /// the format of the memory stream is unknown.
    never_ran: bool,
    /// "Ready" was let through, so the source may have heard it.
    has_relayed_ready: bool,
    _lock: Box<dyn LockGuard>,
}

impl Receiver<'_> {
    /// Whether a disk has to become Primary that this process does not promote itself.
    fn has_disks_promoted_by_others(&self) -> bool {
        let checks = &self.incoming.checks;
        checks
            .must_be_primary
            .iter()
            .any(|name| !checks.to_promote.contains(name))
    }

    /// Saves drbd.conf for `block-drbd`. That runs while the domU is paused, and would spend much
    /// of the pause on reading it.
    fn prepare_block_drbd(&self) {
        if self.has_disks_promoted_by_others()
            && let Some(major_version) = self.drbd.major_version
        {
            let prepared = CachedDrbdConf {
                major_version,
                resources: self.drbd.conf.resources.clone(),
            };
            arrival::write(self.context.system, &self.incoming.domu, prepared);
        }
    }

    /// Does what is due at a stage of the stream. [`Flow::Stop`] refuses the domU.
    fn on_stage(&mut self, stage: StreamStage) -> Flow {
        let Err(why) = self.pass_stage(stage) else {
            return Flow::Continue;
        };
        let domu = &self.incoming.domu;
        let text = msg!("refused {}: {}", domu, why);
        self.log(&text.english());
        self.context
            .console
            .say(To::Err, &format!("{REFUSAL_PREFIX}{}", text.english()));
        Flow::Stop
    }

    /// Does the work of a stage, and notes how far the migration has got. An error refuses the
    /// domU.
    fn pass_stage(&mut self, stage: StreamStage) -> Result<(), Message> {
        let checked = match stage {
            // The end of the memory will not be seen, so this is the only chance to promote. Nor
            // will it ever be certain that the domU has not run here.
            StreamStage::UnknownFormat => {
                self.log_early_promotion();
                self.never_ran = false;
                self.check_host_takes_domus().and_then(|()| self.promote())
            }
            // From now until the permission, it is certain that the domU has not run here.
            StreamStage::MemoryComplete => {
                self.never_ran = true;
                self.check_host_takes_domus().and_then(|()| self.promote())
            }
            StreamStage::ReceiverReady => self
                .check_host_takes_domus()
                .and_then(|()| self.may_say_ready()),
            // The source has given the domU away, so it is too late to refuse.
            StreamStage::PermissionToRun if self.has_relayed_ready => {
                self.never_ran = false;
                return Ok(());
            }
            StreamStage::PermissionToRun => {
                Err(msg!("the permission came before it was asked for"))
            }
        };
        // A request to stop, as from `reverse --timeout`, refuses the domU whatever the check says.
        if self.context.should_stop() {
            return Err(Message::plain(STOPPED_AS_ASKED));
        }
        checked?;
        if stage == StreamStage::ReceiverReady {
            self.has_relayed_ready = true;
        }
        Ok(())
    }

    fn log_early_promotion(&self) {
        let domu = &self.incoming.domu;
        if !self.incoming.checks.to_promote.is_empty() {
            self.log(&format!("unknown format of the memory stream of {domu}: its disks are Primary during the whole copy"));
        }
    }

    /// Refuses if this host has begun to refuse domUs since it admitted this one. That is not too
    /// late: until the source hears "ready", it resumes the domU.
    fn check_host_takes_domus(&self) -> Result<(), Message> {
        match maintenance::why_host_refuses_domus(self.context.system) {
            Some(why) => Err(why),
            None => Ok(()),
        }
    }

    /// Promotes the disks that nobody else promotes, unless an earlier stage has done so.
    fn promote(&mut self) -> Result<(), Message> {
        if self.promoted.len() == self.incoming.checks.to_promote.len() {
            return Ok(());
        }
        self.refresh()?;
        for name in self.incoming.checks.to_promote.clone() {
            receive_checks::may_promote(&self.snapshot(&name)?, self.drbd.major_version)?;
            // Noted first, so that the cleanup also covers a promotion that has reported an error.
            self.promoted.push(name.clone());
            actions::promote(self.context.system, &name)?;
            self.log(&format!(
                "{name}: promoting for {}, its memory is complete",
                self.incoming.domu
            ));
        }
        Ok(())
    }

    /// Checks the disks before the source may hear "ready".
    fn may_say_ready(&mut self) -> Result<(), Message> {
        self.wait_for_own_resources()?;
        for name in &self.incoming.checks.shared_resources {
            let resource = self.drbd.replica_without_options(name);
            check_handover(
                &resource.ok_or_else(|| unknown_resource_error(name))?,
                &self.peer,
            )?;
        }
        Ok(())
    }

    /// Waits until the resources that must be Primary here pass their check, or the time is over.
    fn wait_for_own_resources(&mut self) -> Result<(), Message> {
        let system = self.context.system;
        let start = system.clock();
        loop {
            let checked = self.check_own_resources();
            if checked.is_ok() || system.clock().saturating_sub(start) >= PROMOTION_WAIT_LIMIT {
                return checked;
            }
            system.sleep_uninterrupted(Duration::from_millis(200));
        }
    }

    /// Checks once that the domU's own resources are Primary, connected and UpToDate.
    fn check_own_resources(&mut self) -> Result<(), Message> {
        self.refresh()?;
        for name in &self.incoming.checks.must_be_primary {
            let replica = self.drbd.kernel_replica(name);
            receive_checks::may_say_ready(replica.ok_or_else(|| resource_down_error(name))?)?;
        }
        Ok(())
    }

    /// Reads the roles and connections again, unless there is nothing to check.
    fn refresh(&mut self) -> Result<(), Message> {
        if self.incoming.checks == ReceiveChecks::default() {
            return Ok(());
        }
        if self.drbd.major_version.is_none() {
            return Err(msg!("cannot find out the version of DRBD"));
        }
        self.drbd.replicas = self.drbd.query_replicas(self.context.system)?;
        Ok(())
    }

    fn snapshot(&self, name: &ResourceName) -> Result<ResourceSnapshot, Message> {
        self.drbd
            .replica_with_options(self.context.system, name)
            .ok_or_else(|| unknown_resource_error(name))
    }

    fn log(&self, text: &str) {
        log(self.context.system, text);
    }
}

/// What a migration to this host has done before it failed.
pub struct FailedReceive {
    pub domu: DomuName,
    pub peer: HostName,
    pub promoted: Vec<ResourceName>,
    /// It is certain that the domU has not run here, see [`Receiver::never_ran`].
    pub never_ran: bool,
}

impl FailedReceive {
    /// After a migration that failed, demotes the disks at once: if the link were cut now, a second
    /// Primary would cause a split brain. If a domain of the domU is left here, `recover` on the
    /// source demotes them.
    pub fn clean_up(self, context: Context<'_>) {
        if self.promoted.is_empty() && !self.never_ran {
            return;
        }
        let (system, domu) = (context.system, &self.domu);
        let here = inspect::host_state(system, context.toolstack)
            .and_then(|host_state| {
                host_state.snapshot(system, domu, &self.promoted, SnapshotPurpose::General)
            })
            .map_err(Message::from);
        let is_gone = |here: &DomuSnapshot| here.domains.is_empty() && here.read_errors.is_empty();
        if self.never_ran && here.as_ref().is_ok_and(is_gone) {
            self.note_never_ran(system);
        }
        let action_context = ActionContext {
            domu: domu.clone(),
            peer: self.peer.clone(),
            toolstack: context.toolstack,
            drbd: None,
            replicas: vec![],
        };
        for name in &self.promoted {
            let action = Action::Demote(name.clone());
            let here = here.as_ref().map_err(Message::clone);
            let done = here
                .and_then(|here| permit(&action, here, &self.peer))
                .and_then(|()| actions::perform_action(system, &action_context, &action));
            log(
                system,
                &match done {
                    Ok(()) => format!("{action}, for {domu} did not stay"),
                    Err(why) => format!("{action}: {}; the sender settles it", why.english()),
                },
            );
        }
    }

    /// Marks in the state file that the domU never ran here. After a lost connection the source
    /// cannot know that by itself. If its `xl` may have sent the permission to run, it resumes its
    /// own domain only if it finds this note.
    fn note_never_ran(&self, system: &dyn System) {
        let domu = &self.domu;
        let noted = status_file::update(system, |status_file| {
            let is_this_migration = |entry: &&StateEntry| {
                entry.state.is_in_flight() && entry.host.same_host(&self.peer)
            };
            if let Some(entry) = status_file
                .state_entry(domu)
                .filter(is_this_migration)
                .cloned()
            {
                status_file.set_entry(StateEntry {
                    never_ran_here: true,
                    ..entry
                });
            }
        });
        log(
            system,
            &match noted {
                Ok(()) => format!("{domu} has ended here before it was allowed to run"),
                Err(why) => format!(
                    "{domu} never ran here, which could not be noted: {}",
                    why.to_message().english()
                ),
            },
        );
    }
}

fn log(system: &dyn System, text: &str) {
    system.log(&format!("migrate2: {text}"));
}

fn resource_down_error(name: &ResourceName) -> Message {
    msg!("DRBD resource {} is down here", name)
}

fn unknown_resource_error(name: &ResourceName) -> Message {
    msg!("no resource {} in drbd.conf here", name)
}
