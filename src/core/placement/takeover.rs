//! Whether the host that runs a domU keeps it in place of its home.
//!
//! That host starts the domU at boot, lists it, and migrates it although its table has no entry.
//! This outlasts the declaration that the home is dead: a home that is back, or its replacement,
//! may not be able to run the domU yet.
//!
//! A [`Takeover`] records this, with the name of the home if that is known. The **runner** is the
//! host that runs the domU now, and the **lost** hosts are those that cannot run it.

use crate::core::fleet::{AnswerStatus, Domu, DomuOnHost};
use crate::core::lifecycle::notes::Takeover;
use crate::core::names::{HostName, add_host, has_host};
use crate::core::status_file::MigrationState;

/// The takeover that `runner`, the host that runs the domU, should have; `None` if it needs none.
/// A takeover begins if the home is among the `lost` hosts, or may be. An existing one passes to
/// `runner`, unless that is the home.
pub(super) fn needed_takeover(
    domu: &Domu<'_>,
    runner: &DomuOnHost<'_>,
    lost: &[HostName],
) -> Option<Takeover> {
    if shows_that_it_is_home(domu, runner) {
        return None;
    }
    if domu.is_taken_over() {
        let mut homes = homes_by_table(domu).chain(homes_named_by_takeovers(domu));
        let home = homes.find(|home| !home.same_host(runner.host)).cloned();
        return Some(Takeover { home });
    }
    new_takeover(domu, runner, lost)
}

/// The takeover that begins for a domU that has none, if its home is or may be `lost`.
fn new_takeover(domu: &Domu<'_>, runner: &DomuOnHost<'_>, lost: &[HostName]) -> Option<Takeover> {
    // Without a table entry, the runner's state file can still show that it is the home: the domU
    // had left from there. `Arriving` does not show that, because a domU whose home is unknown
    // arrives as if it came home.
    if runner.is_home() && !runner.has_state(MigrationState::Arriving) {
        return None;
    }
    // The files of other hosts may still name the runner as the home. Its own do not bear that out,
    // so another host is looked for.
    let known_home = domu
        .home()
        .filter(|home| !home.same_host(runner.host))
        .or_else(|| homes_by_table(domu).next());
    match known_home {
        Some(home) if has_host(lost, home) => Some(Takeover {
            home: Some(home.clone()),
        }),
        // Nothing names the home, so it may be one of the lost hosts.
        None if !lost.is_empty() => Some(Takeover {
            home: only_host_without_answer(domu, runner),
        }),
        // The home is not lost.
        Some(_) | None => None,
    }
}

/// Whether a host's files show that it is the home. Its name alone does not: a replacement has the
/// name of the home, and none of its files.
fn shows_that_it_is_home(domu: &Domu<'_>, on: &DomuOnHost<'_>) -> bool {
    // A host that has taken the domU over starts it at boot. A new entry in its table ends the
    // takeover only if the config is in the boot folder, so that the domU still starts at boot.
    if on.takeover.is_some() {
        return on.is_home_by_table() && on.has_config_for_boot;
    }
    // A home need not have an entry. The host that a takeover names as the home shows that it is no
    // empty replacement by having the config for a start at boot.
    let is_named = homes_named_by_takeovers(domu).any(|home| home.same_host(on.host));
    on.is_home_by_table() || (is_named && on.has_config_for_boot)
}

/// The hosts whose tables have the domU as their own.
fn homes_by_table<'a>(domu: &Domu<'a>) -> impl Iterator<Item = &'a HostName> {
    let homes = domu.hosts.iter().filter(|on| on.is_home_by_table());
    homes.map(|on| on.host)
}

/// The homes that the takeovers of all hosts name.
fn homes_named_by_takeovers<'a>(domu: &Domu<'a>) -> impl Iterator<Item = &'a HostName> {
    let takeovers = domu.hosts.iter().filter_map(|on| on.takeover);
    takeovers.filter_map(|takeover| takeover.home.as_ref())
}

/// The only host with all disks that has not answered, if there is exactly one. It must be the
/// home, because none of the others is.
fn only_host_without_answer(domu: &Domu<'_>, on: &DomuOnHost<'_>) -> Option<HostName> {
    let mut hosts = Vec::new();
    for link in on.links().filter(|link| !link.is_diskless) {
        for host in &link.hosts {
            let has_all_disks = on.disks.iter().all(|disk| disk.may_be_on(host));
            if has_all_disks && domu.answer_status(host) != AnswerStatus::Answered {
                add_host(&mut hosts, host);
            }
        }
    }
    if hosts.len() == 1 { hosts.pop() } else { None }
}
