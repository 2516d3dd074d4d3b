//! Applies the rules of [`crate::core::lifecycle::permission`] on the host that will ask, so that a
//! cold move is refused before the domU is shut down.

use crate::core::lifecycle::permission::{belongs_to, may_come_from, peer_has_all_resources};
use crate::core::migration::Migration;
use crate::core::migration::precheck::Objection;
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::HostName;
use crate::core::snapshot::DomuSnapshot;
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::msg;

/// Why `target` would refuse to start the domU in a cold move from `source`.
pub(super) fn refusal_to_boot(
    source: &DomuSnapshot,
    target: &DomuSnapshot,
    migration: &Migration,
) -> Option<Objection> {
    let (domu, from, to) = (&source.domu, &source.host, &target.host);
    let announced = target_after_announcement(source, target, migration);
    if may_come_from(&announced, from) {
        return None;
    }
    let what = msg!("{} would not start {} for {}", to, domu, from);
    let advice = if peer_has_all_resources(target, from) {
        msg!("Add {} to its entry on {}.", from, to)
    } else {
        msg!("Run the domU only on hosts that have its disks.")
    };
    Some(Objection::new(Check::Host, what, Advice::Do(advice)))
}

/// The target as it will be when it gets the request to start the domU: the move has been announced
/// to it, so it has a state entry, and knows the domU's resources.
fn target_after_announcement(
    source: &DomuSnapshot,
    target: &DomuSnapshot,
    migration: &Migration,
) -> DomuSnapshot {
    let (domu, from) = (&source.domu, &source.host);
    let mut announced = target.clone();
    // A target that has no config yet lists no replicas of the domU. Those that it has shown in its
    // answer to the inquiry are added. Which of its two lists gets them makes no difference to
    // `may_come_from`.
    let inquired_replicas = target
        .details()
        .into_iter()
        .flat_map(|details| &details.replicas);
    announced.shared_replicas.extend(inquired_replicas.cloned());
    announced.state_entry = Some(StateEntry {
        home: Some(migration.home.clone().unwrap_or_else(|| from.clone())),
        ..StateEntry::new(domu, MigrationState::Arriving, from, migration.now)
    });
    announced
}

/// Why `source` would refuse to shut the domU down for a cold move that `target` asks for: it does
/// not take the domU for the target's. The advice is to send it from the source instead.
pub(super) fn refusal_to_halt(source: &DomuSnapshot, target: &HostName) -> Option<Objection> {
    if belongs_to(source, target) {
        return None;
    }
    let what = msg!("{} has {} as its own", source.host, source.domu);
    let command = format!(
        "{} --cold",
        OwnCommand::Migrate {
            domu: &source.domu,
            to: target
        }
    );
    Some(Objection::new(
        Check::Host,
        what,
        Advice::Fix(command).on(&source.host),
    ))
}
