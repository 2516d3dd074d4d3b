//! Asks whether a visiting domU may start when this host boots. Its home has to confirm the visit.
//!
//! After a reboot, the state file here still says that the domU is visiting. But while this host
//! was down, the domU may have been failed over, and since then stopped, removed or given other
//! disks. DRBD shows none of that, so the answers of the other hosts are checked.

use crate::core::lifecycle::configs;
use crate::core::placement::{AtBoot, Home, HostRecords};
use crate::core::report::advice::Note;
use crate::core::report::names::join;
use crate::core::start::{Decision, NoStartReason, StartFacts};
use crate::core::storage::{all_resources_of, own_resources_of};
use crate::core::stored::state_file::MigrationState;
use crate::core::view::{ConfigView, DomuView};
use crate::msg;

/// The decision not to start a visitor, or not yet. `None` if its home confirms the visit, or if
/// this start needs no confirmation.
pub(super) fn objection(facts: &StartFacts<'_>) -> Option<Decision> {
    let starts_only_as_visitor = facts.placement.at_boot == AtBoot::IfStillVisiting;
    // The gate decides once before the other hosts are asked, and again with their answers.
    if !starts_only_as_visitor || !facts.cause.is_automatic() || !facts.answers.were_asked {
        return None;
    }
    let home = match (facts.state_entry, &facts.placement.home) {
        // If the entry names no home, that is the host from which the domU came.
        (Some(entry), _) => entry.home.as_ref().unwrap_or(&entry.host),
        // It was started here.
        (None, Home::On(home)) => home,
        (None, _) => return Some(Decision::wait(msg!("its home is unknown"))),
    };
    let mut answers = facts.answers.views.iter();
    let Some(at_home) = answers.find(|there| there.host == *home) else {
        let mut not_sent = facts.answers.not_sent_to.iter();
        return Some(Decision::wait(
            match not_sent.find(|(host, _)| host == home) {
                Some((_, why)) => msg!("its home {} cannot be asked: {}", home, why),
                None => msg!("its home {} does not answer", home),
            },
        ));
    };
    let why = if !home_confirms_visit(facts, at_home) {
        msg!("its home {} does not have it as visiting here", home)
    } else if !may_start_at_boot(at_home) {
        msg!("its home {} does not start it at boot", home)
    } else {
        return objection_to_other_disks(facts, at_home);
    };
    // The home's answer shows that the domU is not to run here. That is treated like a `stop`: the
    // daemon does not check it again, and no admin is needed.
    Some(NoStartReason::healthy(why).keep_stopped())
}

/// The decision if the domU's config at its home has disks that the one here lacks. The home may
/// have started it on a new disk by hand, which leaves its state file as it was.
fn objection_to_other_disks(facts: &StartFacts<'_>, home: &DomuView) -> Option<Decision> {
    let resources_here = all_resources_of(facts.disks);
    let mut missing = own_resources_of(home.disks.iter());
    missing.retain(|name| !resources_here.contains(name));
    if missing.is_empty() {
        return None;
    }
    let what = msg!(
        "its config on {} has other disks: {}",
        home.host,
        join(missing, ", ")
    );
    let advice = configs::advice_to_compare_configs();
    Some(Decision::Wait(Note::new(what, [advice])))
}

/// Whether the domU is away from its home, and no other host that has answered keeps it. The
/// home's entry need not name this host, because the domU may have come here through a third one.
fn home_confirms_visit(facts: &StartFacts<'_>, home: &DomuView) -> bool {
    let mut others = facts.answers.views.iter();
    let home_state = home.state_entry.as_ref().map(|entry| entry.state);
    let is_away = match facts.state_entry {
        Some(_) => home_state == Some(MigrationState::Away),
        // A start on a standby leaves no entry at the home either.
        None => home_state.is_none() && HostRecords::of(home).is_home(),
    };
    is_away && !others.any(|there| there.is_visiting() || there.takeover().is_some())
}

/// Whether the home may start the domU at boot, which it does if the config is in its boot folder.
/// A host that has newly become the home has only a copy, and the folder of a copy says nothing.
/// That counts as yes, because the home's list has said that the domU starts at boot.
fn may_start_at_boot(home: &DomuView) -> bool {
    let is_for_boot = |config: &ConfigView| config.is_in_boot_folder() || config.is_copy();
    home.config.found().is_some_and(is_for_boot)
}
