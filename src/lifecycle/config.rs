//! Makes sure that `start` and `restart` use the config that the operator means.

use super::LockedDomu;
use crate::core::fleet::{Domu, Fleet};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::names::DomuName;
use crate::core::start::restart::differing_config;
use crate::host::context::Context;
use crate::host::store::history;
use crate::msg;
use crate::peer::RemoteHost;
use crate::system::console::RedirectedConsole;

/// The note if the copy here lacks an edit at the home. After a takeover the copy is the one to edit.
pub(super) fn stale_copy(domu: &Domu<'_>) -> Option<Note> {
    let here = domu.here().snapshot?.config.found()?;
    let at_home = domu.on(domu.home()?)?.snapshot?.config.found()?;
    let follows_home = here.is_copy() && at_home.read_error.is_none() && !domu.is_taken_over();
    differing_config(domu).filter(|_| follows_home && domu.current_host().is_none())
}

/// Has the home send its list now, as its timer would within a minute. The caller looks again.
pub(super) fn ask_home_to_send(context: Context<'_>, fleet: &Fleet, domu: &Domu<'_>) {
    let Some(home) = domu.home().filter(|home| fleet.accepts_commands(home)) else {
        return;
    };
    let peer = RemoteHost::new(
        context.system,
        &fleet.here.host,
        fleet.contact_name_of(home),
    );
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
