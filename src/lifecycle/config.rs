//! Makes sure that `start` and `restart` use the config that the operator means.

use super::LockedDomu;
use crate::core::fleet::model::{Domu, Fleet};
use crate::core::inventory::ProblemKind;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::DomuName;
use crate::core::start::restart::differing_config;
use crate::host::context::Context;
use crate::host::store::history;
use crate::system::To;
use crate::system::console::RedirectedConsole;
use crate::{fleet, msg};

/// Whether the config here is a copy that lacks an edit at the home. After a takeover the copy is
/// the one to edit.
pub(super) fn is_stale_copy(domu: &Domu<'_>) -> bool {
    !domu.here().has_own_config() && !domu.is_taken_over() && differing_config(domu).is_some()
}

/// Refuses a stale copy, and warns of any other config that differs from the home's.
pub(super) fn check_is_current(context: Context<'_>, domu: &Domu<'_>) -> Result<(), Note> {
    let Some(mut note) = differing_config(domu) else {
        return Ok(());
    };
    if is_stale_copy(domu) {
        if domu.current_host().is_some() || has_sound_config_at_home(context, domu) {
            return Err(note);
        }
        // A guest must not stay down for a config that is worse than its copy.
        note.advice = vec![OwnCommand::StatusOfFleet.as_see()];
    }
    context.print_with_advice(To::Warning, &msg!("Warning: {}", note.what), &note.advice);
    Ok(())
}

/// Whether the home could start from its config, and does not seem to be restored from a backup.
fn has_sound_config_at_home(context: Context<'_>, domu: &Domu<'_>) -> bool {
    let Some(home) = domu.home().and_then(|home| domu.on(home)) else {
        return false;
    };
    let config = home.view.and_then(|it| it.config.found());
    let requirements = config.and_then(|it| it.requirements.as_ref());
    // Only an answer about all domUs has the problems of a host.
    let is_restored = |fleet: Fleet| {
        let there = fleet.inventory_of(home.host);
        let mut problems = there.iter().flat_map(|it| &it.problems);
        problems.any(|it| it.kind == ProblemKind::LostFiles)
    };
    requirements.is_some_and(|it| it.obstacle.is_none())
        && !fleet::ask_all(context, &[]).is_ok_and(is_restored)
}

/// Has the home send its list now, as its timer would within a minute. The caller looks again.
pub(super) fn ask_home_to_send(context: Context<'_>, fleet: &Fleet, domu: &Domu<'_>) {
    let Some(home) = domu.home().filter(|home| fleet.accepts_commands(home)) else {
        return;
    };
    let peer = super::peer(context, fleet, home);
    let words = ["check", "--send-list", domu.name.as_str()].map(String::from);
    let silent = RedirectedConsole::new(context.console, &|_, _| {});
    let _ = peer.run_command(&silent, words.into(), history::requester(context));
}

/// Warns of the files in later folders that define the domU in another way. One may have an edit.
pub(super) fn warn_of_ignored_files(context: Context<'_>, locked: &LockedDomu) {
    let (system, here) = (context.system, &locked.here);
    let Some(config) = here.config.found().filter(|it| it.rivals.is_none()) else {
        return;
    };
    let text = system.read_text_or_empty(&config.path);
    for path in locked.host_state.config_files_of_domu(system, &here.domu) {
        if system.read_text_or_empty(&path) != text {
            context.warn(msg!(
                "Warning: {} differs, and is ignored in favour of {}.",
                path,
                config.path
            ));
        }
    }
}

/// Why a domU that has never run must not start: it would take the traffic of a running one, as a
/// clone does. One that has run with that address is left to `status`, so that it stays available.
pub(super) fn mac_in_use(context: Context<'_>, locked: &LockedDomu) -> Option<Note> {
    let (system, host_state, here) = (context.system, &locked.host_state, &locked.here);
    let cards = here.config.found()?.settings.as_ref()?.cards_with_mac();
    if cards.is_empty() || !here.domains.is_empty() || host_state.has_ever_run(system, &here.domu) {
        return None;
    }
    let is_running = |domu: &DomuName| {
        host_state.has_domain(domu)
            || (host_state.has_ever_run(system, domu)
                && host_state.is_written_elsewhere(system, domu))
    };
    for other in host_state.all_configs(system) {
        // A config with the same disks is that of the same guest, as after a rename.
        let is_same_guest = here
            .resources()
            .any(|it| other.resources.contains(it) && !other.read_only.contains(it));
        if other.domu == here.domu || is_same_guest || !is_running(&other.domu) {
            continue;
        }
        let (config, _) = host_state.find_config(system, &other.domu);
        let theirs = config
            .and_then(|it| it.settings)
            .map(|it| it.cards_with_mac());
        if let Some((bridge, mac)) = theirs.iter().flatten().find(|it| cards.contains(it)) {
            let what = msg!(
                "{} is running with the MAC address {} on {}",
                other.domu,
                mac,
                bridge
            );
            let advice = msg!("Give {} its own mac=.", here.domu);
            return Some(Note::new(what, [Advice::Do(advice)]));
        }
    }
    None
}
