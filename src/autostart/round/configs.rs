//! The main step of a round: decides about the domU of each config, and starts those that are safe.
//!
//! A start has two parts. The *claim* takes the domU's lock and promotes its disks, and is made for
//! one domU after the other. When there are as many claims as `--jobs` allows, their domUs are
//! *created* in parallel.

use super::Round;
use crate::autostart::pause::StartPause;
use crate::core::autostart::boot_state::StartOutcome;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::exit::Exit;
use crate::core::report::message::ToMessage;
use crate::core::report::names::DomuName;
use crate::core::start::{Decision, PeerAnswers, StartCause};
use crate::core::storage::all_resources_of;
use crate::core::stored::state_file::Moment;
use crate::host::act::connections::stuck;
use crate::host::context::Context;
use crate::host::observe::conflicts;
use crate::host::observe::inspect::HostState;
use crate::host::start_facts::WantedStart;
use crate::host::store::autostart_files::{self, NamedConfig, PlannedStart};
use crate::host::store::domu_lock;
use crate::host::store::history::HistoryRecorder;
use crate::msg;
use crate::start::claim::{self, Claim};
use crate::start::inquiry::PeerQuery;
use crate::start::single::decide_and_claim;
use crate::system::To;
use crate::xen::ConfigError;

/// Checks the configs in their order, starts the domUs that may start, and adds the results to
/// `round`. Returns the domUs that were claimed here although another host has their takeover.
pub(super) fn check_and_start(
    context: Context<'_>,
    host_state: &HostState,
    configs: &[NamedConfig],

    round: &mut Round,
) -> Vec<DomuName> {
    let system = context.system;
    let mut checker = ConfigChecker {
        context,
        host_state,
        cause: if round.checks_all {
            StartCause::Boot
        } else {
            StartCause::DaemonRetry
        },
        inquiry: PeerQuery::new(system, host_state),
        pause: StartPause::read(context),
        claims: Vec::new(),
        with_takeover_elsewhere: Vec::new(),
        round,
    };
    for (file, planned) in configs {
        if !checker.round.includes(file) {
            continue;
        }
        // The pause between two starts comes before the claim. After it, the disks would be Primary
        // for nothing during the pause. A domU that will probably not start needs no pause.
        if let Ok(planned) = planned
            && checker.pause.is_set()
            && checker.is_likely_to_start(planned)
        {
            checker.pause.wait(context);
            if system.is_stop_requested() {
                break;
            }
        }
        match checker.try_to_claim(file, planned) {
            Ok(claim) => checker.add_claim(claim),
            Err(result) => checker.add_result(file, planned.as_ref().ok(), result),
        }
        if checker.claims.len() >= usize::from(checker.round.boot_state.jobs).max(1) {
            checker.create_claimed_domus();
        }
        if system.is_stop_requested() {
            break;
        }
    }
    checker.create_claimed_domus();
    // A domU that does not start here at boot may have been stopped or started while this host was
    // down, and a later failover has to know that.
    if checker.round.checks_all && !system.is_stop_requested() {
        let started_at_boot = Vec::from_iter(configs.iter().flat_map(|(_, planned)| planned));
        checker.inquiry.learn_missed_marks(&started_at_boot);
    }
    checker.with_takeover_elsewhere
}

/// What is carried from one config to the next.
struct ConfigChecker<'a> {
    context: Context<'a>,
    /// This host at the beginning of the round.
    host_state: &'a HostState,
    cause: StartCause,
    /// Asks the other hosts, and remembers which of them do not answer.
    inquiry: PeerQuery<'a>,
    /// The pause between two starts.
    pause: StartPause,
    /// The claims whose domUs are still to be created.
    claims: Vec<Claim<'a>>,
    /// The claimed domUs for which another host has a takeover.
    with_takeover_elsewhere: Vec<DomuName>,
    /// Gets the results.
    round: &'a mut Round,
}

impl<'a> ConfigChecker<'a> {
    /// Whether the domU would be started, judging without any answer of another host.
    fn is_likely_to_start(&self, planned: &PlannedStart) -> bool {
        let (system, boot_state) = (self.context.system, &self.round.boot_state);
        let wanted = WantedStart::with_saved_trust_quorum(planned, self.cause, boot_state);
        let no_answers = PeerAnswers::default();
        let decision = wanted.preview_decision(system, self.host_state, boot_state, &no_answers);
        matches!(decision, Decision::MayStart(_))
    }

    /// Decides about one config, and claims the disks if its domU may start. The error is the
    /// result for a domU that is not to be created now.
    fn try_to_claim(
        &mut self,
        file: &str,
        planned: &'a Result<PlannedStart, ConfigError>,
    ) -> Result<Claim<'a>, StartOutcome> {
        let system = self.context.system;
        let planned = match planned {
            Ok(planned) => planned,
            // A read error may pass, while any other error needs an admin.
            Err(ConfigError::ReadError(why)) => {
                return Err(StartOutcome::Decided(Decision::wait(why.into())));
            }
            Err(why) => return Err(StartOutcome::Decided(Decision::Fault(why.into()))),
        };
        if let Some(id) = conflicts::pacemaker_resource_of(system, &planned.domu) {
            let what = msg!("Pacemaker runs it (resource {})", id);
            let path = format!("{}/{file}", autostart_files::FOLDER);
            let fix = Advice::Fix(format!("mv -i {} /etc/xen/", crate::system::quoted(&path)));
            let fault = Decision::Fault(Note::new(what, [fix]).to_message());
            return Err(StartOutcome::Decided(fault));
        }
        let lock = domu_lock::lock_name(&planned.domu);
        let is_locked = || system.lock_holder(&lock).is_some();
        let was_locked = is_locked();
        let boot_state = &mut self.round.boot_state;
        let wanted = WantedStart::with_saved_trust_quorum(planned, self.cause, boot_state);
        let claim = decide_and_claim(wanted, boot_state, &mut self.inquiry);
        // The next round finds what has come of it.
        if claim.as_ref().is_err_and(StartOutcome::is_wait) {
            self.round.waits_for_a_lock |= was_locked || is_locked();
            stuck::end_of_domu(self.context, self.host_state, &planned.domu);
        }
        claim
    }

    /// Keeps the claim that has just been made, until its domU is created.
    fn add_claim(&mut self, claim: Claim<'a>) {
        // The claim has asked the other hosts about its domU, and the inquiry has kept the answers.
        let mut answers = self.inquiry.last_views.iter();
        if let Some(there) = answers.find(|there| there.takeover().is_some()) {
            self.with_takeover_elsewhere.push(there.domu.clone());
        }
        self.claims.push(claim);
    }

    /// Creates the domUs of the claims in parallel, and records the results.
    fn create_claimed_domus(&mut self) {
        let context = self.context;
        let claims = std::mem::take(&mut self.claims);
        let recordings: Vec<HistoryRecorder<'_>> = claims
            .iter()
            .map(|claim| claim.begin_history_entry(context).at_boot(context))
            .collect();
        let results = claim::create_all(context.system, claims, &mut self.round.boot_state);
        for ((planned, result), recording) in results.into_iter().zip(recordings) {
            // Only a successful start goes into the history. One that fails is tried again and
            // again, and would fill it.
            if matches!(result, StartOutcome::Started(_)) {
                recording.end(Exit::Done);
                self.pause.record_start(context);
            }
            // The boot state knows a config by its file name. For one outside the boot folder, such
            // as that of a domU that was taken over, it has the whole path.
            self.add_result(planned.boot_state_key(), Some(planned), result);
        }
    }

    /// Prints a result, logs it if it is new, and adds it to the boot state. `planned` is `None` if
    /// the config has an error.
    fn add_result(&mut self, file: &str, planned: Option<&PlannedStart>, result: StartOutcome) {
        let context = self.context;
        let system = context.system;
        let domu = planned.map(|planned| planned.domu.as_str());
        let line = msg!("{}: {}", domu.unwrap_or(file), result.describe());
        let is_fault = matches!(result, StartOutcome::Decided(Decision::Fault(_)));
        let stream = if is_fault { To::Err } else { To::Out };
        if !system.prints_to_journal() {
            context.console.print_message(stream, &line);
        }
        let last = self.round.boot_state.last_entry(file);
        if last.is_none_or(|last| last.outcome != result) {
            system.log(&line.english().replace('\n', "; "));
        }
        if is_fault {
            self.round.exit = Exit::Usage;
        }
        // No change in DRBD mends a fault, or matters to a domU that is here already.
        let is_here = matches!(
            result,
            StartOutcome::Started(_) | StartOutcome::Decided(Decision::Exists(_))
        );
        if !is_fault
            && !is_here
            && let Some(planned) = planned
        {
            self.watch_disks(planned);
        }
        let was_claimed = !matches!(result, StartOutcome::Decided(_));
        let now = Moment::from(system.now());
        self.round
            .boot_state
            .record_outcome(file, domu, now, result);
        // A crash during the next claim must not lose this result. Mere decisions are saved with
        // the next claim, or at the end of the round.
        if was_claimed {
            self.round.save(system);
        }
    }

    /// Has the daemon watch the disks of a domU that may yet have to be started.
    fn watch_disks(&mut self, planned: &PlannedStart) {
        let resources = all_resources_of(&planned.disks);
        self.round
            .watched_resources
            .extend(resources.into_iter().cloned());
        // A disk with a `stack` lies on top of DRBD, as a logical volume on a shared resource does.
        // A missing disk is a path that may appear once a shared resource is ready.
        let may_use_shared = planned
            .disks
            .iter()
            .any(|disk| disk.is_missing() || disk.stack.is_some());
        self.round.waits_without_event |= may_use_shared;
    }
}
