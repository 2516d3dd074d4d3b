//! Recovers interrupted migrations before new ones begin.
//!
//! A command for several domUs may find that the state file shows an unfinished migration of one of
//! them. If another process is still working on that migration, the command waits for it.
//! Otherwise it finishes the migration or rolls it back. A domU for which that fails is left out
//! of the plan. A host that shuts down does not wait, and tries the recovery again later.

use crate::core::batch::BlockedDomu;
use crate::core::migration::by_hand::recover_afterwards;
use crate::core::migration::precheck::Objection;
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::host::act::connections::stuck;
use crate::host::context::Context;
use crate::host::store::domu_lock::{lock_name, receive_lock_name};
use crate::migration::batch::candidates::domu_blocked_by;
use crate::migration::batch::run::BatchRun;
use crate::migration::recover;
use crate::msg;
use std::time::Duration;

/// How long to wait for a migration of another process. It is more than a large domU takes.
const LONGEST_MIGRATION: Duration = Duration::from_hours(1);

/// The result of recovering the interrupted migrations before a run.
#[derive(Default)]
pub(super) struct Recovery {
    /// There were interrupted migrations, or stuck resyncs.
    pub found_interrupted: bool,
    /// At least one recovery was begun, so "no changes made" would be false.
    pub was_tried: bool,
    /// A person must decide about these domUs.
    pub undecided_domus: Vec<DomuName>,
    /// The domUs that are not recovered, and do not migrate in this run. They include
    /// `undecided_domus`. In a dry run, these are all domUs with an interrupted migration.
    pub unrecovered_domus: Vec<DomuName>,
    /// The same domUs, each with the reason. Empty in a dry run.
    pub blocked_domus: Vec<BlockedDomu>,
    /// What `--dry-run` prints of them instead.
    pub notes: Vec<String>,
}

/// How the wait for one interrupted migration has ended.
enum RecoveryEnd {
    /// The recovery was run. It has worked if this is [`Exit::Done`]. A failure is not printed yet.
    Tried(CommandResult),
    /// Another process is still working on the migration. The message describes that process.
    StillBusy(Message),
}

impl BatchRun<'_> {
    /// Recovers the interrupted migrations of the selected domUs, and ends their stuck resyncs, as
    /// `xen-migrate recover` does.
    ///
    /// `context` may have another console than `self.context`: an evacuation calls this again and
    /// again, with one that prints each message only once.
    pub(crate) fn recover_interrupted(&self, context: Context<'_>) -> Recovery {
        let mut recovery = Recovery::default();
        for entry in self.interrupted_entries() {
            let domu = &entry.domu;
            recovery.found_interrupted = true;
            if self.request.is_dry_run() {
                let entry = entry.describe().english();
                recovery.notes.push(format!(
                    "{domu}: interrupted migration ({entry}), would be recovered first."
                ));
                recovery.unrecovered_domus.push(domu.clone());
                continue;
            }
            let (what, advice) = match self.recover(context, entry) {
                RecoveryEnd::Tried(result) => {
                    recovery.was_tried = true;
                    match context.exit_of(result) {
                        Exit::Done => continue,
                        Exit::Undecided => recovery.undecided_domus.push(domu.clone()),
                        _ => {}
                    }
                    let what = msg!("its interrupted migration could not be recovered");
                    // It has just failed, and has said why.
                    (what, recover_afterwards(domu))
                }
                RecoveryEnd::StillBusy(holder) => (holder, Advice::Do(msg!("Try again later."))),
            };
            let objection = Objection::new(Check::Interrupted, what, advice);
            recovery
                .blocked_domus
                .push(domu_blocked_by(domu, &self.here.host, objection));
            recovery.unrecovered_domus.push(domu.clone());
        }
        // The plan would leave these domUs out, so no migration would get to end their resyncs.
        if !self.request.is_dry_run()
            && stuck::end_of_batch(context, &self.here, &self.domus_to_migrate()).has_reconnected
        {
            (recovery.found_interrupted, recovery.was_tried) = (true, true);
        }
        recovery
    }

    /// The entries in the state file of those selected domUs that need a recovery.
    fn interrupted_entries(&self) -> Vec<&StateEntry> {
        let domus = self.domus_to_migrate();
        let mut entries: Vec<&StateEntry> = self.here.state_file.state_entries.iter().collect();
        entries.retain(|entry| domus.contains(&entry.domu));
        // The process that migrated a domU may have been killed before it could tell the target of
        // the arrival. So an entry that is finished here may be unfinished there. A dry run does
        // not ask the targets, and goes by the state file here alone.
        let needs_asking = |entry: &StateEntry| {
            entry.state == MigrationState::Away
                && entry.resources_to_restore.is_empty()
                && !self.request.is_dry_run()
        };
        let away = entries.iter().filter(|entry| needs_asking(entry));
        let peers = self.ask_about(away.map(|entry| (&entry.host, &entry.domu)));
        let is_still_expected = |entry: &StateEntry| {
            let there = peers.view(&entry.host, &entry.domu);
            let on_target = there.and_then(|there| there.state_entry.as_ref());
            on_target
                .is_some_and(|it| it.state == MigrationState::Arriving && it.host == self.here.host)
        };
        entries.retain(|entry| entry.is_unfinished() || is_still_expected(entry));
        entries
    }

    /// Recovers a migration as soon as no other process works on it: neither one that migrates the
    /// domU, nor a program that a killed one has started, nor one on the other host.
    fn recover(&self, context: Context<'_>, entry: &StateEntry) -> RecoveryEnd {
        // A host that shuts down does not wait here. It migrates the other domUs first, and comes
        // back to this one later.
        let longest_wait = if self.request.is_shutdown {
            Duration::ZERO
        } else {
            LONGEST_MIGRATION
        };
        // The TIME of `--deadline` can only shorten the wait.
        let deadline = self.request.selection.deadline.unwrap_or(longest_wait);
        let poll = context.poll(deadline.min(longest_wait), Duration::from_secs(1));
        let mut has_reported_wait = false;
        loop {
            let end = match describe_lock_holder(context, entry) {
                Some(holder) => RecoveryEnd::StillBusy(holder),
                None => {
                    RecoveryEnd::Tried(recover::end_interrupted_migration(context, &entry.domu))
                }
            };
            // Waiting helps only if another process is at work. A refusal may mean that too: the
            // recovery is refused if a process has taken the domU's lock since the check above.
            // That is not told apart from other refusals, so each of them is tried again.
            let is_worth_waiting = match &end {
                RecoveryEnd::StillBusy(_) => true,
                RecoveryEnd::Tried(Ok(_)) => false,
                RecoveryEnd::Tried(Err(failure)) => failure.exit == Exit::Refused,
            };
            if !is_worth_waiting || !poll.pause() {
                return end;
            }
            if !has_reported_wait {
                has_reported_wait = true;
                context.warn(msg!("Waiting for the migration of {} ...", entry.domu));
            }
        }
    }
}

/// Describes the process that holds one of the domU's locks on this host. If that process receives
/// the domU, the source of the migration is named too.
fn describe_lock_holder(context: Context<'_>, entry: &StateEntry) -> Option<Message> {
    let system = context.system;
    if let Some(receiver) = system.lock_holder(&receive_lock_name(&entry.domu)) {
        return Some(msg!("migrating from {}: {}", entry.host, receiver));
    }
    let holder = system.lock_holder(&lock_name(&entry.domu))?;
    Some(msg!("locked by {}", holder))
}
