//! Starts one domU by its name, with the same checks as at boot. If they fail, no
//! daemon waits for it.

use crate::core::advice::Advice;
use crate::core::autostart::diary::{Diary, LookResult, REBOOTS_WITHIN};
use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::core::message::{Message, ToMessage};
use crate::core::names::DomuName;
use crate::core::snapshot::resources_of;
use crate::core::start::Decision;
use crate::core::start::StartCause;
use crate::core::status_file::Moment;
use crate::core::storage;
use crate::core::xen::Toolstack;
use crate::fleet;
use crate::host::context::Context;
use crate::host::observe::inspect::{self, HostState};
use crate::host::store::autostart_files::{self, PlannedStart};
use crate::host::store::maintenance;
use crate::msg;
use crate::start::claim::Claim;
use crate::start::facts::WantedStart;
use crate::start::lock::lock_round;
use crate::start::peers::Peers;
use crate::start::takeover;
use crate::system::System;
use crate::system::{SleepEnd, To};
use crate::xen::ConfigError;
use std::time::Duration;

pub(crate) fn start(
    context: Context<'_>,
    domu: &DomuName,
    cause: StartCause,
    trust_quorum: bool,
) -> CommandResult<i32> {
    start_with(context, domu, cause, trust_quorum, Peers::default())
}

/// Like `start`, for a caller that knows something of the other hosts.
pub(crate) fn start_with(
    context: Context<'_>,
    domu: &DomuName,
    cause: StartCause,
    trust_quorum: bool,
    mut peers: Peers,
) -> CommandResult<i32> {
    let system = context.system;
    let _lock = lock_round(context, "xen-drbd-auto start")?;
    let host_state = inspect::host_state(system, context.toolstack)
        .map_err(|why| not_started(domu, Exit::Failed, why.into()))?;
    let planned = &find_config(context, &host_state, domu)?;

    let mut diary = autostart_files::diary_to_continue(system, context.console);
    diary.version = 1;
    let wanted = WantedStart {
        planned,
        cause,
        trust_quorum,
    };
    let result = check_and_start(context, &host_state, wanted, &mut diary, &mut peers)?;
    // The domU may also be waiting for a start by the daemon, which must see that it runs.
    if let (LookResult::Started(_), Some(file)) = (&result, planned.file()) {
        let now = Moment::from(system.now());
        diary.note(file, Some(domu.as_str()), now, result.clone());
    }
    autostart_files::save(system, &diary).map_err(failed)?;
    if matches!(result, LookResult::Started(_)) && !cause.is_for_cluster() {
        takeover::after_start(context, &host_state, planned, &peers.last_seen);
    }
    let host = &host_state.host;
    let text = match result {
        LookResult::Started(_) => msg!("{} is now running on {}.", domu, host),
        LookResult::Decided(Decision::Exists(seen)) if seen.well => {
            msg!("{} is already running on {}.", domu, host)
        }
        other => {
            let exit = match other {
                LookResult::Decided(_) => Exit::Refused,
                _ => Exit::Failed,
            };
            return Err(not_started(domu, exit, other.evidence().to_message()));
        }
    };
    context.console.tell(To::Out, &text);
    Ok(0)
}

pub(crate) fn not_started(domu: &DomuName, exit: Exit, why: Message) -> Failure {
    Failure::new(exit, msg!("{} was not started: {}", domu, why))
}

/// The config from which a domU can be started here.
pub(crate) fn find_config(
    context: Context<'_>,
    host_state: &HostState,
    domu: &DomuName,
) -> Result<PlannedStart, Failure> {
    let system = context.system;
    let Some(config) = host_state.config(system, domu).0 else {
        if !host_state.knows(system, domu) {
            return Err(fleet::not_found(context, host_state, domu));
        }
        let find = Advice::See(format!("xen-migrate where {domu}"));
        let why = msg!("no config for it on this host");
        return Err(not_started(domu, Exit::Usage, why).advise(find));
    };
    let planned = autostart_files::planned(system, host_state, &config.path);
    let planned = planned.map_err(|why| {
        let exit = match why {
            ConfigError::Refused(_) => Exit::Usage,
            ConfigError::Unseen(_) => Exit::Failed,
        };
        not_started(domu, exit, why.into())
    })?;
    if planned.domu != *domu {
        let why = msg!("{} is the config of {}", planned.path, planned.domu);
        return Err(not_started(domu, Exit::Usage, why));
    }
    Ok(planned)
}

/// Starts the domU if that is safe. If it may be rebooting on another host, this waits a minute and
/// decides again.
fn check_and_start(
    context: Context<'_>,
    host_state: &HostState,
    wanted: WantedStart<'_>,
    diary: &mut Diary,
    peers: &mut Peers,
) -> Result<LookResult, Failure> {
    let (system, planned) = (context.system, wanted.planned);
    let file = planned.file().unwrap_or(&planned.path);
    let claim = match check_domu(system, host_state, wanted, diary, peers) {
        Err(LookResult::Decided(Decision::Wait(why))) if diary.rebooting.remove(file) => {
            let text = msg!("Waiting a minute ({}) ...", why);
            context.console.tell(To::Warning, &text);
            if context.sleep(Duration::from_secs(REBOOTS_WITHIN)) == SleepEnd::Stopped {
                let why = msg!("cancelled");
                return Err(not_started(&planned.domu, Exit::Failed, why));
            }
            Claim::begin(system, host_state, wanted, diary, peers)
        }
        claim => claim,
    };
    let claim = match claim {
        Ok(claim) => claim,
        Err(ended) => return Ok(ended),
    };
    let recording = claim.recording(context);
    let result = claim.finish(diary);
    let is_started = matches!(result, LookResult::Started(_));
    recording.end(if is_started { Exit::Done } else { Exit::Failed });
    Ok(result)
}

/// Decides about one domU, and begins a claim if it may be started.
pub(crate) fn check_domu<'a>(
    system: &'a dyn System,
    host_state: &HostState,
    wanted: WantedStart<'a>,
    diary: &mut Diary,
    peers: &mut Peers,
) -> Result<Claim<'a>, LookResult> {
    let planned = wanted.planned;
    let decided = peers.first_decision(system, host_state, wanted, diary);
    let mut resources = resources_of(&planned.disks).into_iter();
    let two_primaries = resources.any(|name| host_state.allows_two_primaries(name));
    // xend does not tell of a guest that is between two domains of a reboot.
    let two_primaries = two_primaries
        || host_state.toolstack == Toolstack::Xm && storage::needs_answers(&planned.disks);
    let now = Moment::from(system.now());
    let file = planned.file().unwrap_or(&planned.path);
    let decision = match diary.delay_claim(file, now, decided, two_primaries) {
        Decision::Claim(_) => match maintenance::closed(system) {
            Some(why) => Decision::wait(why),
            None => return Claim::begin(system, host_state, wanted, diary, peers),
        },
        decision => decision,
    };
    Err(LookResult::Decided(decision))
}
