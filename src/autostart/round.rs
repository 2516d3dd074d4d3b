//! One round of `xen-drbd-auto`: checks the domUs, starts those that are safe, and saves the
//! results in the boot state. `start` runs one round, and the daemon one in each turn.
//!
//! The boot state is the file with all decisions since the boot. [`run`] takes these steps:
//!
//! 1. Inspect this host and read the configs. If that is not possible, no domU is started.
//! 2. Decide about each domU. For one that may start, claim (promote) its disks and create it.
//! 3. Undo what a claim has left behind if its process crashed.
//! 4. Save the boot state, and tell the daemon which DRBD resources to watch.

use crate::autostart::pause::StartPause;
use crate::cli::xen_drbd_auto::StartOptions;
use crate::core::advice::{Advice, Note};
use crate::core::autostart::boot_state::{BootState, DecisionEntry, StartOutcome};
use crate::core::command::OwnCommand;
use crate::core::exit::{Exit, Failure, failed};
use crate::core::message::{Message, ToMessage};
use crate::core::names::{DomuName, ResourceName};
use crate::core::start::Decision;
use crate::core::start::PeerAnswers;
use crate::core::start::StartCause;
use crate::core::status_file::Moment;
use crate::core::storage::all_resources_of;
use crate::fleet::survivors;
use crate::host::act::actions;
use crate::host::context::Context;
use crate::host::observe::conflicts;
use crate::host::observe::inspect::{self, HostState, HostStateCache, InspectError};
use crate::host::placement;
use crate::host::start_facts::{WantedStart, domains_of_domu};
use crate::host::store::autostart_files::{self, NamedConfig, PlannedStart};
use crate::host::store::domu_lock;
use crate::host::store::history::HistoryRecorder;
use crate::msg;
use crate::start::claim::{self, Claim};
use crate::start::inquiry::StartInquiry;
use crate::start::single::decide_and_claim;
use crate::system::{System, To};
use crate::xen::ConfigError;
use std::collections::BTreeSet;

/// Why a round is run.
#[derive(Debug, Clone, Copy)]
pub(crate) enum RoundTrigger {
    /// `start`, by an admin or at boot.
    Start(StartOptions),
    /// The service manager has restarted the daemon after a crash. Earlier decisions stay valid.
    Resume(StartOptions),
    /// The daemon checks again.
    Recheck,
}

/// The result of a round.
#[derive(Debug)]
pub(crate) struct Round {
    pub boot_state: BootState,
    /// The DRBD resources of the waiting domUs. If one changes, the daemon checks again.
    pub watched_resources: Vec<ResourceName>,
    /// A domU on a shared resource waits. It may be waiting for its volume or for another host's
    /// sshd, and DRBD sends no event for either.
    pub waits_without_event: bool,
    /// `None` if the state of this host could not be read.
    pub host_state: Option<HostState>,
    /// [`Exit::Usage`] if a config, the table or the state file has an error.
    pub exit: Exit,
    /// Why the boot state could not be saved.
    pub save_error: Option<Message>,
}

/// Runs a round. The caller holds the lock for rounds. With `checks_all` it checks all domUs in the
/// config folder, not only those without a final result. `cache` has the name and the toolstack of
/// this host, if an earlier round has detected them.
pub(crate) fn run(
    context: Context<'_>,
    trigger: RoundTrigger,
    checks_all: bool,
    cache: Option<HostStateCache>,
) -> Result<Round, Failure> {
    let system = context.system;
    let is_start = matches!(trigger, RoundTrigger::Start(_));
    let mut boot_state = begin_boot_state(context, trigger, checks_all);
    // The cache fails if the toolstack has been replaced. So after any error with it, this host is
    // inspected from scratch.
    let inspected = match cache.and_then(|cache| cache.inspect(system).ok()) {
        Some(host_state) => Ok(host_state),
        None => inspect::host_state(system, context.toolstack),
    };
    let host_state = match inspected {
        Ok(host_state) => host_state,
        Err(error) => {
            let is_file_error = matches!(error, InspectError::FaultyFile(_));
            let mut round = let_all_wait(context, boot_state, checks_all, error.into());
            if is_file_error {
                round.exit = Exit::Usage;
            }
            return Ok(round);
        }
    };
    let configs = match autostart_files::configs(system, &host_state) {
        Ok(configs) => configs,
        // A `start` fails to its caller. The daemon goes on, and checks again later.
        Err(why) if is_start => return Err(failed(why)),
        Err(why) => return Ok(let_all_wait(context, boot_state, checks_all, why)),
    };
    let files = configs.iter().map(|(file, _)| file).collect();
    forget_missing_files(context, &mut boot_state, &files, is_start);

    let mut round = Round::new(boot_state);
    round.renew_absence_proofs(system, &host_state, checks_all);
    let taken_over_elsewhere = round.check_configs(context, &host_state, &configs, checks_all);
    // The record of a takeover has to move to the host that runs the domU now, or to end if that is
    // the domU's home. This concerns the records here, and those of the domUs just claimed.
    if !system.is_stop_requested() {
        placement::relocate_takeovers(context, &host_state, &taken_over_elsewhere);
    }
    // A round over all domUs is finished now, unless a signal has cut it short.
    if checks_all && !system.is_stop_requested() {
        round.boot_state.has_unfinished_round = false;
    }
    undo_interrupted_claims(context, &mut round.boot_state);
    // What could not be undone is tried again when its resource changes.
    let unrestored = round.boot_state.options_to_restore.keys().cloned();
    round.watched_resources.extend(unrestored);
    if round.waits_without_event {
        // Watch every resource that allows two Primaries: a volume that is not active may be on any
        // of them.
        let configured = host_state.drbd.conf.resources.iter();
        let shared = configured.filter(|config| config.options.two_primaries);
        round
            .watched_resources
            .extend(shared.map(|config| config.resource.clone()));
    }
    round.save(system);
    round.host_state = Some(host_state);
    Ok(round)
}

/// Reads the boot state and notes the options of this round. Before a round over all domUs it is
/// saved as unfinished, so that a crash leaves a trace.
fn begin_boot_state(context: Context<'_>, trigger: RoundTrigger, checks_all: bool) -> BootState {
    let system = context.system;
    let mut boot_state = autostart_files::boot_state_for_update(system, context.console);
    match trigger {
        RoundTrigger::Start(options) => {
            boot_state.trust_quorum = options.trust_quorum;
            boot_state.jobs = options.jobs.get();
        }
        // Trust the quorum only if the crashed daemon did so too: an admin may have started it
        // without `--trust-quorum`.
        RoundTrigger::Resume(options) => {
            boot_state.trust_quorum &= options.trust_quorum;
            boot_state.jobs = options.jobs.get();
        }
        RoundTrigger::Recheck => {}
    }
    // The version of the file format. It is 0 until the first round after a boot.
    boot_state.version = 1;
    boot_state.daemon_stopped_at = None;
    if checks_all {
        boot_state.has_unfinished_round = true;
        // An error can wait: a claim fails if it cannot save the boot state, and the last save of
        // the round reports the error.
        let _ = autostart_files::save_boot_state(system, &boot_state);
    }
    boot_state
}

/// Removes domUs without a config file from the boot state. Only a `start` removes those that are
/// still waiting: the folder may not be mounted, or an editor may be replacing the file.
fn forget_missing_files(
    context: Context<'_>,
    boot_state: &mut BootState,
    files: &BTreeSet<&String>,
    is_start: bool,
) {
    boot_state.forget_returned_takeovers(files);
    let keeps_waiting = !is_start;
    for file in boot_state.retain_configs(files, keeps_waiting) {
        let what = msg!("{}/{} is gone", autostart_files::FOLDER, file);
        let start = OwnCommand::Autostart("start").as_fix_if(msg!("it was removed on purpose"));
        let why = Note::new(what, [start]);
        let text = msg!("{}: waiting: {}", file, why);
        context.console.print_message(To::Out, &text);
        note_wait(context.system, boot_state, &file, why);
    }
}

/// Notes that the domU of a config waits, if the config itself could not be read.
fn note_wait(system: &dyn System, boot_state: &mut BootState, file: &str, why: impl Into<Note>) {
    let domu = boot_state
        .domus
        .get(file)
        .and_then(|domu| domu.domu.clone());
    let result = StartOutcome::Decided(Decision::Wait(why.into()));
    boot_state.record_outcome(file, domu.as_deref(), Moment::from(system.now()), result);
}

/// The round if the state of this host could not be read: all domUs wait.
fn let_all_wait(
    context: Context<'_>,
    mut boot_state: BootState,
    checks_all: bool,
    why: Message,
) -> Round {
    let system = context.system;
    let files = match autostart_files::config_file_names(system) {
        // Each of these gets a decision below. The daemon checks waiting domUs again, so a round
        // over all of them counts as finished.
        Ok(files) => {
            if checks_all {
                boot_state.has_unfinished_round = false;
            }
            files
        }
        // Only the domUs of earlier rounds are known, so an unfinished round stays unfinished.
        Err(_) => boot_state.domus.keys().cloned().collect(),
    };
    for file in files {
        let is_final = boot_state
            .last_entry(&file)
            .is_some_and(DecisionEntry::is_final);
        if checks_all || !is_final {
            note_wait(system, &mut boot_state, &file, why.clone());
        }
    }
    context
        .console
        .print_message(To::Err, &msg!("no domU can be started: {}", why));
    let mut round = Round::new(boot_state);
    round.save(system);
    round
}

impl Round {
    fn new(boot_state: BootState) -> Round {
        Round {
            boot_state,
            watched_resources: vec![],
            waits_without_event: false,
            host_state: None,
            exit: Exit::Done,
            save_error: None,
        }
    }

    /// Saves the boot state. An error does not stop the round, and the daemon goes on waiting.
    fn save(&mut self, system: &dyn System) {
        self.save_error = autostart_files::save_boot_state(system, &self.boot_state).err();
    }

    /// Renews the proofs that dead hosts have stayed away, which a resync between the survivors can
    /// erase (see [`crate::core::absence`]). It does so for every disk, whichever host uses it, and
    /// watches those whose resync is still running.
    fn renew_absence_proofs(
        &mut self,
        system: &dyn System,
        host_state: &HostState,
        checks_all: bool,
    ) {
        let drbd = &host_state.drbd;
        let mut names: Vec<_> = drbd
            .replicas
            .iter()
            .map(|replica| &replica.resource)
            .collect();
        names.retain(|name| checks_all || self.boot_state.resyncing.contains(name));
        self.boot_state.resyncing =
            survivors::renew_absence_proofs(system, &host_state.host, drbd, &names);
        self.watched_resources
            .extend_from_slice(&self.boot_state.resyncing);
    }

    /// Decides about each domU in the order of the file names, and creates those that are safe, as
    /// many in parallel as `--jobs` allows. Returns the domUs that were claimed here although
    /// another host has the record of their takeover.
    fn check_configs(
        &mut self,
        context: Context<'_>,
        host_state: &HostState,
        configs: &[NamedConfig],
        checks_all: bool,
    ) -> Vec<DomuName> {
        let system = context.system;
        let mut claims = Vec::new();
        let mut taken_over_elsewhere = Vec::new();
        // All domUs are checked at boot, or when an admin asks. Otherwise the daemon only retries.
        let cause = if checks_all {
            StartCause::Boot
        } else {
            StartCause::DaemonRetry
        };
        let inquiry = &mut StartInquiry::new(system, host_state);
        let pause = &mut StartPause::read(context);
        for (file, planned) in configs {
            let last = self.boot_state.last_entry(file);
            if !checks_all && last.is_some_and(DecisionEntry::is_final) {
                continue;
            }
            // If this domU is likely to start, wait out the pause between two starts first. After
            // the claim, its disks would be Primary for nothing during the pause.
            if let Ok(planned) = planned
                && pause.is_set()
                && self.is_likely_to_start(system, host_state, planned, cause)
            {
                pause.wait(context);
                if system.is_stop_requested() {
                    break;
                }
            }
            match check_config(
                system,
                host_state,
                file,
                planned,
                cause,
                &mut self.boot_state,
                inquiry,
            ) {
                Err(result) => self.add_result(context, file, planned.as_ref().ok(), result),
                Ok(claim) => {
                    // These are the snapshots of this domU that the other hosts have sent.
                    let mut snapshots = inquiry.last_snapshots.iter();
                    let with_takeover = snapshots.find(|there| there.takeover().is_some());
                    taken_over_elsewhere.extend(with_takeover.map(|there| there.domu.clone()));
                    claims.push(claim);
                }
            }
            if claims.len() >= usize::from(self.boot_state.jobs).max(1) {
                self.create(context, std::mem::take(&mut claims), pause);
            }
            if system.is_stop_requested() {
                break;
            }
        }
        self.create(context, claims, pause);
        // The domUs outside the boot folder may have been stopped or started while this host was
        // down. A later failover has to know that.
        if checks_all && !system.is_stop_requested() {
            let planned: Vec<_> = configs.iter().flat_map(|(_, planned)| planned).collect();
            inquiry.learn_missed_marks(system, host_state, &planned);
        }
        taken_over_elsewhere
    }

    /// Whether the domU would be started, judging without any answer of another host.
    fn is_likely_to_start(
        &self,
        system: &dyn System,
        host_state: &HostState,
        planned: &PlannedStart,
        cause: StartCause,
    ) -> bool {
        let wanted = WantedStart::with_saved_trust_quorum(planned, cause, &self.boot_state);
        let no_answers = PeerAnswers::default();
        let decision = wanted.preview_decision(system, host_state, &self.boot_state, &no_answers);
        matches!(decision, Decision::Claim(_))
    }

    /// Creates the domUs of these claims in parallel, and records the results.
    fn create(&mut self, context: Context<'_>, claims: Vec<Claim<'_>>, pause: &mut StartPause) {
        let recordings: Vec<HistoryRecorder<'_>> = claims
            .iter()
            .map(|claim| claim.begin_history_entry(context).at_boot(context))
            .collect();
        let results = claim::create(context.system, claims, &mut self.boot_state);
        for ((planned, result), recording) in results.into_iter().zip(recordings) {
            // Only a successful start goes into the history. One that fails is tried again and
            // again, and would fill it.
            if matches!(result, StartOutcome::Started(_)) {
                recording.end(Exit::Done);
                pause.note_start(context);
            }
            let file = planned.boot_file_name().unwrap_or(&planned.path);
            self.add_result(context, file, Some(planned), result);
        }
    }

    /// Prints a result, logs it if it is new, and adds it to the boot state. If the domU may yet
    /// have to be started, its resources are watched.
    fn add_result(
        &mut self,
        context: Context<'_>,
        file: &str,
        planned: Option<&PlannedStart>,
        result: StartOutcome,
    ) {
        let system = context.system;
        let domu = planned.map(|planned| planned.domu.as_str());
        let line = msg!("{}: {}", domu.unwrap_or(file), result.describe());
        let is_fault = matches!(result, StartOutcome::Decided(Decision::Fault(_)));
        let stream = if is_fault { To::Err } else { To::Out };
        context.console.print_message(stream, &line);
        let last = self.boot_state.last_entry(file);
        if last.is_none_or(|last| last.outcome != result) {
            system.log(&line.english().replace('\n', "; "));
        }
        if is_fault {
            self.exit = Exit::Usage;
        }
        // No change in DRBD mends a fault, or matters to a domU that is here already.
        let needs_no_watching = is_fault
            || matches!(
                result,
                StartOutcome::Started(_) | StartOutcome::Decided(Decision::Exists(_))
            );
        if !needs_no_watching && let Some(planned) = planned {
            let resources = all_resources_of(&planned.disks);
            self.watched_resources
                .extend(resources.into_iter().cloned());
            // A missing disk is a path that may appear once a shared resource is ready.
            let may_use_shared = planned
                .disks
                .iter()
                .any(|disk| disk.is_missing() || disk.stack.is_some());
            self.waits_without_event |= may_use_shared;
        }
        let was_claimed = !matches!(result, StartOutcome::Decided(_));
        let now = Moment::from(system.now());
        self.boot_state.record_outcome(file, domu, now, result);
        // A crash during the next claim must not lose this result. Mere decisions are saved with
        // the next claim, or at the end of the round.
        if was_claimed {
            self.save(system);
        }
    }
}

/// Decides about one config, and claims the disks if its domU may start. The error is the result
/// for a domU that is not to be created now.
fn check_config<'a>(
    system: &'a dyn System,
    host_state: &HostState,
    file: &str,
    planned: &'a Result<PlannedStart, ConfigError>,
    cause: StartCause,
    boot_state: &mut BootState,
    inquiry: &mut StartInquiry,
) -> Result<Claim<'a>, StartOutcome> {
    let decision = match planned {
        Err(ConfigError::ReadError(why)) => Decision::wait(why.into()),
        Err(why) => Decision::Fault(why.into()),
        Ok(planned) => match conflicts::cluster_resource(system, &planned.domu) {
            Some(id) => {
                let what = msg!("Pacemaker runs it (resource {})", id);
                let folder = autostart_files::FOLDER;
                let fix = Advice::Fix(format!("mv -i {folder}/{file} /etc/xen/"));
                Decision::Fault(Note::new(what, [fix]).to_message())
            }
            None => {
                let wanted = WantedStart::with_saved_trust_quorum(planned, cause, boot_state);
                return decide_and_claim(system, host_state, wanted, boot_state, inquiry);
            }
        },
    };
    Err(StartOutcome::Decided(decision))
}

/// Restores the DRBD roles and options that an interrupted claim has left, if no claim of this
/// round has done so. A domU that is migrating is skipped, because the migration controls them.
fn undo_interrupted_claims(context: Context<'_>, boot_state: &mut BootState) {
    let system = context.system;
    for (name, domu) in boot_state.options_to_restore.clone() {
        let purpose = format!("xen-drbd-auto: the options of {name} again");
        // If another command is working on the domU, a later round tries again.
        let Ok(_lock) = system.lock(&domu_lock::lock_name(&domu), &purpose) else {
            continue;
        };
        // DomUs may have been started or migrated since the round began.
        let Ok(host_state) = inspect::host_state(system, context.toolstack) else {
            return;
        };
        let is_being_received = system
            .lock_holder(&domu_lock::receive_lock_name(&domu))
            .is_some();
        let mut entries = host_state.status_file.state_entries.iter();
        let is_migrating = entries.any(|entry| {
            entry.resources_to_restore.contains(&name)
                || (entry.state.is_in_flight() && entry.domu == domu)
        });
        if is_being_received || is_migrating {
            continue;
        }
        let resource = host_state.drbd.replica_without_options(&name);
        let is_up = resource.is_some_and(|resource| resource.replica.is_up());
        // After a read error, a resource may only seem to be down.
        let may_be_up = is_up || !host_state.drbd.read_errors.is_empty();
        let restore = || {
            // A domain of the domU still needs its disk to be Primary.
            if domains_of_domu(&host_state, &domu).is_empty() {
                actions::demote(system, &name)?;
            }
            actions::restore_configured_options(system, &name)
        };
        // A resource that is down has no role, and gets the options of drbd.conf when it comes up.
        let restored = if may_be_up { restore() } else { Ok(()) };
        match restored {
            Ok(()) => {
                boot_state.record_options_restored(&name);
                let _ = autostart_files::save_boot_state(system, boot_state);
            }
            Err(why) => system.log(&format!(
                "{name}: the options of drbd.conf are not restored yet: {}",
                why.english()
            )),
        }
    }
}
