//! Decides from the views of both hosts whether a migration may begin. A failed check becomes
//! an [`Objection`]. All checks are made, so that the operator sees all problems at once. Only an
//! objection that may be the cause of the others hides them.
//!
//! [`objections`] is the entry point. In the checks, `here` is the source of the migration and
//! `there` is its target, whichever host runs the command.
//!
//! * [`Check`] names the checks, [`objection`] has their result, and [`ignore`] the option
//!   `--ignore`.
//! * [`source`], [`replicas`], [`stacked`], [`guest`] and [`target`] make the checks, and [`cold`]
//!   adds those of a cold move.
//! * [`way_back`] tells whether a domU can be fetched from another host.

mod cold;
mod guest;
mod ignore;
mod objection;
mod replicas;
mod source;
mod stacked;
mod target;
mod way_back;

pub(crate) use cold::{mark_if_cold_works, no_room_for_rollback};
pub(crate) use guest::cautions;
pub(crate) use ignore::{checks_to_ignore, ignore_hint};
pub(crate) use objection::{
    Objection, no_config_objection, no_key_objection, recover_if_it_does_not_arrive,
    target_is_this_host,
};
pub(crate) use replicas::{objections_of_thirds, thirds_to_ask};
pub(crate) use way_back::{has_no_way_back, refusal_to_send};

use crate::core::fleet::model::Namesake;
use crate::core::migration::{Migration, Transfer};
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::message::Message;
use crate::core::view::{DomuView, ignored_checks};
use objection::{fix_that_and_retry, try_later};

/// The checks that fail for a migration from `here` to `there`. Without a migration key `there` is
/// `None`, and the target is only checked as far as DRBD on this host shows it.
pub(crate) fn objections(
    here: &DomuView,
    there: Option<&DomuView>,
    migration: &Migration,
    ignored_by_option: &[Check],
) -> Vec<Objection> {
    let ignored = ignored_checks(here, there, ignored_by_option);
    let mut found = all_objections(here, there, migration);
    found.retain(|o| !o.is_ignored(&ignored));
    found
}

/// All objections to the migration, the ignored ones included.
pub(crate) fn all_objections(
    here: &DomuView,
    there: Option<&DomuView>,
    migration: &Migration,
) -> Vec<Objection> {
    let mut found = match (migration.transfer, there) {
        (Transfer::Live, _) => {
            let mut checks = Checks::run_common(here, there, migration);
            if let Some(there) = there {
                checks.check_config_differences(there);
            }
            // Without `there`, this host is the source and has no migration key. In a `reverse` the
            // source is the peer, and its view says whether it has one.
            let source_has_no_key = there.is_none() || here.has_no_key;
            if source_has_no_key {
                checks.check_disks_without_key();
            }
            checks.objections
        }
        (Transfer::Cold, Some(there)) => cold::objections(here, there, migration),
        (Transfer::Cold, None) => vec![no_key_objection(&migration.to, here.has_narrow_keys)],
    };
    // A busy domU, a namesake, a domU that exists twice, or an interrupted migration can be the cause
    // of all other objections. So only that cause is reported.
    if found.iter().any(|o| o.check == Check::Busy) {
        found.retain(|o| o.check == Check::Busy);
    } else if let Some(namesake) = there.and_then(|there| namesake_objection(here, there)) {
        found = vec![namesake];
    } else if there.is_some_and(|there| here.exists_twice_with(there)) {
        found.retain(|o| o.check == Check::Name);
    } else if let Some(unfinished) = found.iter().position(|o| o.check == Check::Interrupted) {
        found = vec![found.swap_remove(unfinished)];
    }
    found
}

/// The objection that the other host has a guest of its own under the domU's name.
pub(crate) fn namesake_objection(here: &DomuView, there: &DomuView) -> Option<Objection> {
    let namesake = Namesake::on_other_host(here, there)?;
    let (what, advice) = (namesake.describe(), Namesake::advice());
    Some(Objection::new(Check::Name, what, advice))
}

/// The two hosts of a migration, and the objections found so far. Each method that checks something
/// adds to `objections`.
struct Checks<'a> {
    here: &'a DomuView,
    there: Option<&'a DomuView>,
    migration: &'a Migration,
    objections: Vec<Objection>,
}

impl<'a> Checks<'a> {
    /// Makes the checks that live migrations and cold moves have in common.
    fn run_common(
        here: &'a DomuView,
        there: Option<&'a DomuView>,
        migration: &'a Migration,
    ) -> Checks<'a> {
        let mut checks = Checks {
            here,
            there,
            migration,
            objections: vec![],
        };
        checks.check_source();
        checks.check_replicas();
        checks.check_guest_can_migrate();
        if let Some(there) = there {
            checks.check_target(there);
        }
        checks
    }

    fn add_objection(&mut self, check: Check, what: Message, advice: Advice) {
        self.objections.push(Objection::new(check, what, advice));
    }

    /// Adds an objection that `--ignore` does not apply to.
    fn add_unignorable(&mut self, check: Check, what: Message, advice: Advice) {
        let objection = Objection::new(check, what, advice);
        self.objections.push(objection.unignorable());
    }
}

/// The memory that the domU needs on `there`, in MiB. After a cold move that is what it boots with.
pub(crate) fn memory_needed(here: &DomuView, there: &DomuView, migration: &Migration) -> u64 {
    match migration.transfer {
        Transfer::Live => here.memory_needed(),
        Transfer::Cold => cold::as_it_will_boot(here, there, migration).memory_needed(),
    }
}

#[cfg(test)]
mod tests;
