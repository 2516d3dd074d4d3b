//! The one way to start a domU: the lock for starts, the gate, the claim, and the boot state.
//!
//! A start by name, a failover and a cold move go through a [`Starter`]. A round of the daemon
//! holds the lock and the boot state for all its domUs, and uses [`check`] and the same claim.
//! A *failover* here is also a start by Pacemaker after it has fenced the missing hosts.
//!
//! The *lock for starts* is one for the whole host, and guards the boot state. The caller takes the
//! domU's own lock. A [`Starter`] is used in this order:
//!
//! 1. `begin` takes the lock for starts, and reads the boot state.
//! 2. [`check`] asks the gate.
//! 3. `claim` promotes the disks.
//! 4. `finish` creates the domU, or `give_up` demotes the disks again. Both save the boot state.

use crate::core::autostart::boot_state::{BootState, StartOutcome};
use crate::core::report::exit::Failure;
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::ResourceName;
use crate::core::start::{Decision, PeerAnswers, Permit};
use crate::core::storage::start_needs_all_sharing_hosts;
use crate::core::stored::state_file::Moment;
use crate::core::view::DomuView;
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, InspectError};
use crate::host::peers::roles;
use crate::host::start_facts::WantedStart;
use crate::host::store::{autostart_files, domu_lock};
use crate::msg;
use crate::start::claim::{Claim, CreationTurn};
use crate::start::inquiry::PeerQuery;
use crate::start::lock::lock_starts;
use crate::system::{LockGuard, System};

/// What the gate says under the domU's lock, with the state of this host that it rests on.
pub(crate) struct StartCheck<'a> {
    pub wanted: WantedStart<'a>,
    pub host_state: HostState,
    pub permit: Result<Permit, Decision>,
}

impl StartCheck<'_> {
    /// The domU on this host, with the disks of the config that would boot.
    pub(crate) fn view(&self, system: &dyn System) -> DomuView {
        let planned = self.wanted.planned;
        self.host_state
            .minimal_view_for_disks(system, &planned.domu, &planned.disks)
    }
}

/// Asks the other hosts, inspects this one again, and has the gate decide. The caller holds the
/// domU's lock.
///
/// `inquiry` has an earlier inspection of this host. A failover must have made it under the domU's
/// lock, because the gate usually decides on that very one. For other starts it can be older.
pub(crate) fn check<'a>(
    wanted: WantedStart<'a>,
    boot_state: &BootState,
    inquiry: &mut PeerQuery<'_>,
) -> Result<StartCheck<'a>, InspectError> {
    let (planned, cause) = (wanted.planned, wanted.cause);
    let (system, before) = (inquiry.system, inquiry.host_state);
    // A failover asks the other hosts itself. The gate needs their answers only for a domU on
    // a shared resource, whose roles do not show where the domU runs.
    let must_ask = !cause.is_failover() || start_needs_all_sharing_hosts(&planned.disks);
    let (answers, host_state) = if must_ask {
        // Asking can take long, so it comes before the inspection that the claim relies on.
        let answers = inquiry.ask_under_lock(planned, cause);
        (answers, before.inspect_again(system)?)
    } else {
        // No time has passed, so `before` is still fresh.
        (PeerAnswers::default(), before.clone())
    };
    // A domU that is being received must not be started. That does not stop a cold move, which
    // holds that lock itself, nor a failover, which ends the receiver.
    let receiving = system.lock_holder(&domu_lock::receive_lock_name(&planned.domu));
    let is_exempt = cause.is_cold_move() || cause.is_failover();
    let receiver = if is_exempt { None } else { receiving };
    Ok(StartCheck {
        wanted,
        permit: wanted.request_permit(system, &host_state, boot_state, receiver, &answers),
        host_state,
    })
}

/// One start, from the lock for starts to its entry in the boot state.
pub(crate) struct Starter<'a> {
    context: Context<'a>,
    purpose: String,
    lock: Box<dyn LockGuard>,
    pub boot_state: BootState,
}

/// How a start has ended, and what it has left to do.
pub(crate) struct StartResult {
    pub outcome: StartOutcome,
    /// The resources whose options are still to be restored.
    pub resources_to_restore: Vec<ResourceName>,
    /// Why the boot state could not be saved.
    pub save_error: Option<Message>,
}

impl<'a> Starter<'a> {
    /// Waits for other starts. `purpose` is what they are told while they wait for this one.
    pub(crate) fn begin(context: Context<'a>, purpose: &str) -> Result<Starter<'a>, Failure> {
        let lock = lock_starts(context, purpose)?;
        let mut boot_state =
            autostart_files::boot_state_for_update(context.system, context.console);
        boot_state.begin_starts();
        Ok(Starter {
            context,
            purpose: purpose.to_string(),
            lock,
            boot_state,
        })
    }

    /// Promotes the disks, if the gate has permitted it. An error is the outcome of a start that
    /// ends here, and is passed on to `finish` or `give_up` like a claim.
    pub(crate) fn claim<'p>(&mut self, check: StartCheck<'p>) -> Result<Claim<'p>, StartOutcome>
    where
        'a: 'p,
    {
        Claim::begin_after_check(self.context.system, check, &mut self.boot_state)
    }

    /// Creates the domU on the disks of the claim, and saves the boot state. `turn` is for a domU
    /// that must not be created before certain others.
    pub(crate) fn finish(
        self,
        wanted: WantedStart<'_>,
        claim: Result<Claim<'_>, StartOutcome>,
        turn: Option<&mut dyn CreationTurn>,
    ) -> StartResult {
        let (context, domu) = (self.context, &wanted.planned.domu);
        let mut boot_state = self.boot_state;
        // A failover releases the lock for starts here, so that the failovers of one host can
        // overlap. Other starts see by now that the disks are in use, so the domU's own lock is
        // enough.
        let kept_lock = if wanted.cause.is_failover() {
            drop(self.lock);
            None
        } else {
            Some(self.lock)
        };
        let outcome = match claim {
            Ok(claim) => {
                roles::record_own_writes(context.system, wanted.own_resources());
                claim.finish(context, &mut boot_state, turn)
            }
            Err(outcome) => outcome,
        };
        let to_restore = boot_state.resources_to_restore_for(domu);
        let saved = match &kept_lock {
            // Nobody else has saved the boot state since `begin`, so ours is saved as a whole.
            Some(_) => record_and_save(context, wanted, &outcome, boot_state),
            // Other starts may have saved the boot state meanwhile, so ours must not replace it.
            // Only the outcome is carried over, and which options the claim has restored.
            None => relock_and_save(context, &self.purpose, wanted, &outcome, &to_restore),
        };
        StartResult {
            outcome,
            resources_to_restore: to_restore,
            save_error: saved.err(),
        }
    }

    /// Demotes the disks of a claim again without a domU, and saves the boot state. If there is no
    /// claim, because `claim` has failed, the error says why it failed.
    pub(crate) fn give_up(mut self, claim: Result<Claim<'_>, StartOutcome>) -> Result<(), Message> {
        let result = match claim {
            Ok(claim) => claim.give_up(&mut self.boot_state),
            Err(outcome) => Err(outcome.evidence().to_message()),
        };
        autostart_files::save_boot_state(self.context.system, &self.boot_state)?;
        result
    }
}

/// Takes the lock again, and adds the outcome to what other starts have saved meanwhile.
/// Of the domU's own resources, only those in `to_restore` still need their options restored.
fn relock_and_save(
    context: Context<'_>,
    purpose: &str,
    wanted: WantedStart<'_>,
    outcome: &StartOutcome,
    to_restore: &[ResourceName],
) -> Result<(), Message> {
    let _lock = lock_starts(context, purpose).map_err(|failure| failure.text())?;
    let mut boot_state = autostart_files::boot_state(context.system, context.console);
    for name in wanted.own_resources() {
        if !to_restore.contains(&name) {
            boot_state.record_options_restored(&name);
        }
    }
    record_and_save(context, wanted, outcome, boot_state)
}

/// Saves the boot state, with an entry for the domU if it was started: the daemon may be waiting to
/// start it, and must see that it runs.
///
/// A cold move gets no entry: it is a migration, which the state file records. Nor does a config
/// outside the daemon's folder, because the key of this entry is a file name in that folder.
fn record_and_save(
    context: Context<'_>,
    wanted: WantedStart<'_>,
    outcome: &StartOutcome,
    mut boot_state: BootState,
) -> Result<(), Message> {
    if let (StartOutcome::Started(_), Some(file)) = (outcome, wanted.planned.boot_file_name())
        && !wanted.cause.is_cold_move()
    {
        let entry = if wanted.cause.is_failover() {
            // `xen-drbd-auto status` shows such a domU as force-started, with the reason.
            StartOutcome::Forced(msg!("failover: {}", context.reason.unwrap_or_default()))
        } else {
            outcome.clone()
        };
        let now = Moment::from(context.system.now());
        boot_state.record_outcome(file, Some(wanted.planned.domu.as_str()), now, entry);
    }
    autostart_files::save_boot_state(context.system, &boot_state)
}
