//! Whether this host starts a domU at boot, and under which name of its config file. That name
//! gives the order of the starts.
//!
//! A host starts the domUs whose configs are in its *boot folder*, `/etc/xen/drbd-auto`, and those
//! that it has taken over. In two more cases it follows the list that another host has sent it:
//!
//! * A visitor starts at boot if it does so at its home. So does a domU that was started here.
//! * The operator gives a domU a new home by moving its table entry to another host, and need not
//!   move the config. The new home then *inherits* the start at boot from the former home.
//!
//! What one list says about the domU is a [`ListedDomu`]. It stays in the list, marked
//! `is_removed`, when the sender no longer keeps the domU.
//!
//! A host *keeps* a domU if it is responsible for it, as its home or after a takeover. Each sync
//! writes those domUs into the host's *own list*, and sends that to its standbys.

use super::{AtBoot, HostRecords, Whereabouts};
use crate::core::paths::file_name;
use crate::core::stored::domu_list::ListedDomu;

/// Whether the domU starts at boot here, and under which file name. A visitor follows the list of
/// its home, and a new home may follow that of the former one.
pub(super) fn settings(
    here: &HostRecords<'_>,
    whereabouts: Whereabouts,
) -> (AtBoot, Option<String>) {
    let followed = if is_here_for_its_home(here, whereabouts) {
        listed_by_home(here)
    } else {
        inherited_from_former_home(here, whereabouts)
    };
    let config_file_name = match followed {
        Some(listed) => Some(listed.config_file_name.as_str()),
        None => here.config_path.map(file_name),
    };
    let at_boot = at_boot(here, whereabouts, followed);
    (at_boot, config_file_name.map(str::to_string))
}

/// `followed` is the domU in the list that this host follows, if there is one.
fn at_boot(
    here: &HostRecords<'_>,
    whereabouts: Whereabouts,
    followed: Option<&ListedDomu>,
) -> AtBoot {
    // This host's own files come first. A domU that it has taken over is started in place of the
    // home, wherever its config is.
    if here.takeover.is_some() || here.has_config_in_boot_folder() {
        return AtBoot::Yes;
    }
    // Otherwise the domU starts here only if that list says that it starts at boot.
    if !followed.is_some_and(|listed| listed.starts_at_boot) {
        return AtBoot::No;
    }
    if is_here_for_its_home(here, whereabouts) {
        AtBoot::IfStillVisiting
    } else {
        // The list is that of the former home, and this host is the new one.
        AtBoot::Yes
    }
}

/// Whether a migration or a `start` has brought the domU of another host here.
fn is_here_for_its_home(here: &HostRecords<'_>, whereabouts: Whereabouts) -> bool {
    match whereabouts {
        Whereabouts::Visitor => true,
        Whereabouts::Unmoved => here.is_started_as_standby && !here.has_own_entry(),
        Whereabouts::Away | Whereabouts::PassingThrough => false,
    }
}

/// The domU in the list that its home has sent.
fn listed_by_home<'a>(here: &HostRecords<'a>) -> Option<&'a ListedDomu> {
    let mut listed = here.in_received_lists.iter().copied();
    listed.find(|listed| !listed.is_removed && listed.is_from_home())
}

/// The domU in the list of its former home. `None` if this host is not its new home, or if the
/// config here decides by itself.
fn inherited_from_former_home<'a>(
    here: &HostRecords<'a>,
    whereabouts: Whereabouts,
) -> Option<&'a ListedDomu> {
    if here.has_config_in_boot_folder() {
        return None;
    }
    // A host that has sent the domU away by its own entry is its home, even if the list of the
    // former one does not show the change yet.
    let has_sent_it_away = whereabouts == Whereabouts::Away && here.has_own_entry();
    if !has_sent_it_away && !is_home_by_own_list(here) {
        return None;
    }
    let has_operators_config = here.config_path.is_some() && !here.has_received_config();
    if !has_operators_config {
        return listed_preferably_with_config(here);
    }
    // The operator's config is outside the boot folder. If it was in there earlier, the operator
    // has taken it out so that the domU no longer starts at boot.
    if here.in_own_list.is_some_and(|own| own.was_in_boot_folder) {
        return None;
    }
    listed_if_all_former_homes_start_it(here)
}

/// Whether the list that this host itself sends shows that the operator has made it the home.
///
/// A table entry here does not prove that, because it may only serve to forward a visitor. So no
/// other host may list an entry for the domU, and this host must have been keeping it.
fn is_home_by_own_list(here: &HostRecords<'_>) -> bool {
    if !here.has_own_entry() || listed_by_home(here).is_some() {
        return false;
    }
    let Some(own) = here.in_own_list.filter(|own| own.is_from_home()) else {
        return false;
    };
    // A sync fills `resources_in_use` while the domU runs here. They stay while it is down, and are
    // cleared once it is on another host.
    //
    // `starts_at_boot` is this module's own earlier result, which the last sync has saved. With it,
    // a new home that has inherited the start at boot does not lose that when the domU visits
    // another host.
    let last_ran_here = !own.resources_in_use.is_empty();
    last_ran_here || own.starts_at_boot
}

/// What a new home follows if it has only a copy of the config, or none. The operator has then put
/// no config here that could say how the domU boots. The lists are all there is, so any of them
/// will do, even one that has removed the domU.
///
/// A record with a config is preferred, but if none has one, a record without is returned.
fn listed_preferably_with_config<'a>(here: &HostRecords<'a>) -> Option<&'a ListedDomu> {
    let in_lists = here.in_received_lists.iter().copied();
    in_lists.max_by_key(|listed| (listed.config.is_some(), listed.starts_at_boot))
}

/// What a new home follows if it has a config of the operator's that was never in the boot folder.
///
/// By itself, such a config means that the domU does not start at boot, so it takes more than just
/// any list to overrule it. It is unknown which of several former homes was the last, so all must
/// have started the domU at boot. Otherwise nothing is inherited, and the config keeps its own file
/// name.
fn listed_if_all_former_homes_start_it<'a>(here: &HostRecords<'a>) -> Option<&'a ListedDomu> {
    let in_lists = here.in_received_lists.iter().copied();
    let mut by_former_homes = in_lists.filter(|listed| listed.is_from_former_home());
    let first = by_former_homes.next()?;
    let all_start_it = first.starts_at_boot && by_former_homes.all(|listed| listed.starts_at_boot);
    all_start_it.then_some(first)
}
