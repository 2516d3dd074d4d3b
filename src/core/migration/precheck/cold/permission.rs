//! Applies the rules of [`crate::core::lifecycle::permission`] on the host that will ask, so that a
//! cold move is refused before the domU is shut down.

use crate::core::lifecycle::permission::{belongs_to, may_come_from, peer_has_all_resources};
use crate::core::migration::Migration;
use crate::core::migration::precheck::Objection;
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::HostName;
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::core::view::DomuView;
use crate::msg;

/// Why `target` would refuse to start the domU in a cold move from `source`.
pub(super) fn refusal_to_boot(
    source: &DomuView,
    target: &DomuView,
    migration: &Migration,
) -> Option<Objection> {
    let (domu, from, to) = (&source.domu, &source.host, &target.host);
    // When the target gets the request, the move has been announced to it. So it has a state entry.
    let mut announced = target.clone();
    announced.state_entry = Some(StateEntry {
        home: Some(migration.home.clone().unwrap_or_else(|| from.clone())),
        ..StateEntry::new(domu, MigrationState::Arriving, from, migration.now)
    });
    // It knows the domU's resources then, too. Without a config it lists none yet, so those that it
    // has shown in its answer to the inquiry are added. Which of its two lists gets them makes no
    // difference to `may_come_from`.
    if let Some(details) = target.details() {
        announced.shared_replicas.extend(details.replicas.clone());
    }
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

/// Why `source` would refuse to shut the domU down for a cold move that `target` asks for: it does
/// not take the domU for the target's. The advice is to send it from the source instead.
pub(super) fn refusal_to_halt(source: &DomuView, target: &HostName) -> Option<Objection> {
    if belongs_to(source, target) {
        return None;
    }
    let domu = &source.domu;
    let what = msg!("{} has {} as its own", source.host, domu);
    let command = format!("{} --cold", OwnCommand::Migrate { domu, to: target });
    let advice = Advice::Fix(command).on(&source.host);
    Some(Objection::new(Check::Host, what, advice))
}
