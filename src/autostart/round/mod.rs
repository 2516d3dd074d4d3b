//! One round of `xen-drbd-auto`: checks the domUs, starts those that are safe, and saves the
//! results in the boot state. `start` runs one round, and the daemon one in each turn.
//!
//! The boot state is the file with all decisions since the boot. [`run`] takes these steps:
//!
//! 1. Inspect this host, attach its [`late_disks`], and read the configs. If the host or the
//!    configs cannot be read, the domUs wait ([`unreadable`]).
//! 2. Keep the declarations of dead hosts valid after a resync ([`Round::renew_absence_proofs`]).
//! 3. Decide about each domU. For one that may start, claim its disks and create it ([`configs`]).
//! 4. Correct the takeovers of the domUs that now run on another host than before.
//! 5. Undo what a claim has left behind if its process crashed ([`interrupted_claims`]).
//! 6. Save the boot state, and tell the daemon which DRBD resources to watch.

mod configs;
mod interrupted_claims;
mod late_disks;
mod unreadable;

use crate::cli::xen_drbd_auto::StartOptions;
use crate::core::autostart::boot_state::{BootState, DecisionEntry};
use crate::core::report::exit::{Exit, Failure, failed};
use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::fleet::survivors;
use crate::host::context::Context;
use crate::host::observe::inspect::{self, HostState, InspectError};
use crate::host::placement;
use crate::host::store::autostart_files;
use crate::system::System;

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
    /// It checks all domUs that start at boot, as at the boot, and for a `start` or a `reload`. The
    /// daemon's usual round checks only those without a *final* result, such as "started".
    pub checks_all: bool,
    /// The DRBD resources of the waiting domUs. If one changes, the daemon checks again.
    pub watched_resources: Vec<ResourceName>,
    /// A domU on a shared resource waits. It may be waiting for its volume or for another host's
    /// sshd, and DRBD sends no event for either.
    pub waits_without_event: bool,
    /// Another command works on a waiting domU. DRBD sends no event when that has ended.
    pub waits_for_a_lock: bool,
    /// `None` if the state of this host could not be read.
    pub host_state: Option<HostState>,
    /// [`Exit::Usage`] if a config, the table or the state file has an error.
    pub exit: Exit,
    /// Why the boot state could not be saved.
    pub save_error: Option<Message>,
}

/// Runs a round. The caller holds the lock for rounds. See [`Round::checks_all`].
/// `cache` has the name and the toolstack of this host, if an earlier round has detected them.
pub(crate) fn run(
    context: Context<'_>,
    trigger: RoundTrigger,
    checks_all: bool,
    cache: Option<HostState>,
) -> Result<Round, Failure> {
    let system = context.system;
    let mut round = Round {
        boot_state: begin_boot_state(context, trigger, checks_all),
        checks_all,
        watched_resources: vec![],
        waits_without_event: false,
        waits_for_a_lock: false,
        host_state: None,
        exit: Exit::Done,
        save_error: None,
    };

    // The cache fails if the toolstack has been replaced. So after any error with it, this host is
    // inspected from scratch.
    let inspected = match cache.map(|cache| cache.inspect_again(system)) {
        Some(Ok(host_state)) => Ok(host_state),
        Some(Err(_)) | None => inspect::host_state(system, context.toolstack),
    };
    let mut host_state = match inspected {
        Ok(host_state) => host_state,
        Err(error) => {
            if matches!(error, InspectError::FaultyFile(_)) {
                round.exit = Exit::Usage;
            }
            return Ok(unreadable::let_all_wait(context, round, error.into()));
        }
    };
    if late_disks::attach(system, &host_state.drbd, &mut round.boot_state) {
        host_state.drbd = host_state.drbd.with_current_replicas(system);
    }
    let configs = match autostart_files::configs(system, &host_state) {
        Ok(configs) => configs,
        // A `start` fails to its caller. The daemon goes on, and checks again later.
        Err(why) if matches!(trigger, RoundTrigger::Start(_)) => return Err(failed(why)),
        Err(why) => return Ok(unreadable::let_all_wait(context, round, why)),
    };
    unreadable::forget_missing_configs(context, &mut round.boot_state, &configs, trigger);

    round.renew_absence_proofs(system, &host_state);
    let claimed_with_takeover_elsewhere =
        configs::check_and_start(context, &host_state, &configs, &mut round);
    // A takeover belongs on the host that runs the domU, and ends if that is the domU's home. Two
    // kinds may be out of place now: one on this host whose domU runs elsewhere, and one on another
    // host whose domU this round has started here.
    if !system.is_stop_requested() {
        placement::relocate_takeovers(context, &host_state, &claimed_with_takeover_elsewhere);
    }
    // A round over all domUs is finished now, unless a signal has cut it short.
    if checks_all && !system.is_stop_requested() {
        round.boot_state.has_unfinished_round = false;
    }
    interrupted_claims::undo_all(context, &mut round.boot_state);

    round.watch_further_resources(&host_state);
    round.save(system);
    round.host_state = Some(host_state);
    Ok(round)
}

/// Reads the boot state and records the options of this round. Before a round over all domUs it is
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
    boot_state.begin_starts();
    boot_state.daemon_stopped_at = None;
    if checks_all {
        boot_state.has_unfinished_round = true;
        // An error can wait: a claim fails if it cannot save the boot state, and the last save of
        // the round reports the error.
        let _ = autostart_files::save_boot_state(system, &boot_state);
    }
    boot_state
}

impl Round {
    /// Whether the round checks the domU of this config.
    fn includes(&self, file: &str) -> bool {
        let last = self.boot_state.last_entry(file);
        self.checks_all || !last.is_some_and(DecisionEntry::is_final)
    }

    /// Saves the boot state. An error does not stop the round, and the daemon goes on waiting.
    fn save(&mut self, system: &dyn System) {
        self.save_error = autostart_files::save_boot_state(system, &self.boot_state).err();
    }

    /// Keeps the declarations of dead hosts valid, for every resource, whichever host uses it.
    ///
    /// A declaration counts only while DRBD's bitmap UUID for the dead host is unchanged, which
    /// proves that the host has stayed absent. A resync between the survivors rewrites that UUID on
    /// its target, so the target has to get the proof back from the others (see
    /// [`crate::core::stored::absence`]). That must be repeated when a running resync has ended. Such
    /// resources are kept in `resyncing`, and watched.
    fn renew_absence_proofs(&mut self, system: &dyn System, host_state: &HostState) {
        let drbd = &host_state.drbd;
        let mut resources = Vec::from_iter(drbd.replicas.iter().map(|it| &it.resource));
        // The daemon's usual round only follows the resyncs that an earlier round has found.
        if !self.checks_all {
            resources.retain(|resource| self.boot_state.resyncing.contains(resource));
        }
        let still_resyncing =
            survivors::renew_absence_proofs(system, &host_state.host, drbd, &resources);
        self.watched_resources.extend_from_slice(&still_resyncing);
        self.boot_state.resyncing = still_resyncing;
    }

    /// Adds the resources to watch that the configs of the waiting domUs do not lead to.
    fn watch_further_resources(&mut self, host_state: &HostState) {
        // A claim that could not be undone is tried again when its resource changes.
        let unrestored = self.boot_state.options_to_restore.keys().cloned();
        self.watched_resources.extend(unrestored);
        if self.waits_without_event {
            // Watch every resource that allows two Primaries: a volume that is not active may be on
            // any of them.
            let configured = host_state.drbd.conf.resources.iter();
            let shared = configured.filter(|config| config.options.two_primaries);
            self.watched_resources
                .extend(shared.map(|config| config.resource.clone()));
        }
    }
}
