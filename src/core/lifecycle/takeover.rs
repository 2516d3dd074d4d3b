//! Whether the host that runs a domU keeps it in place of its home.
//!
//! Such a host starts the domU at boot, has it in the list for its standbys, and migrates it
//! although its table has no entry. This outlasts the declaration that the home is dead: a home
//! that is back, or its replacement, may not be able to run the domU yet. A [`Takeover`] records
//! this, with the name of the home if that is known.
//!
//! The **runner** is the host that runs the domU now. The **lost** hosts are those that the start
//! has done without: they are dead or absent, or may have lost their disk.
//!
//! A takeover begins when the home is lost, passes from runner to runner, and ends when the runner
//! proves to be the home.

use crate::core::fleet::{AnswerStatus, Domu, DomuOnHost};
use crate::core::names::{HostName, add_host, has_host};
use crate::core::notes::Takeover;
use crate::core::status_file::MigrationState;

/// The takeover that `runner` should have; `None` if it needs none.
pub(super) fn needed_takeover(
    domu: &Domu<'_>,
    runner: &DomuOnHost<'_>,
    lost: &[HostName],
) -> Option<Takeover> {
    if domu.is_taken_over() {
        continued_takeover(domu, runner)
    } else {
        new_takeover(domu, runner, lost)
    }
}

/// For a domU that some host has taken over: the takeover that passes to `runner`, or stays there.
/// `None` if it ends.
fn continued_takeover(domu: &Domu<'_>, runner: &DomuOnHost<'_>) -> Option<Takeover> {
    if proves_to_be_home(domu, runner) {
        return None;
    }
    // The runner has not proved to be the home, so the record names another host or none.
    let mut homes = homes_by_table(domu).chain(homes_named_by_takeovers(domu));
    let home = homes.find(|home| !home.same_host(runner.host)).cloned();
    Some(Takeover { home })
}

/// Whether the runner's files prove that it is the home, which ends a takeover. Having the name of
/// the home is not enough: a replacement for a dead home has its name, and none of its files.
///
/// This is not the test of [`is_home_by_own_files`], which keeps a takeover from beginning. Once
/// there is one, the domU has been without its home, so a state entry alone is not enough: it takes
/// a table entry or a config in the boot folder, and in one case both.
fn proves_to_be_home(domu: &Domu<'_>, runner: &DomuOnHost<'_>) -> bool {
    // The runner has the takeover itself, and the operator may make it the new home by adding a
    // table entry. So far it has started the domU at boot because of the takeover. That must go on,
    // so the config has to be in the boot folder too.
    if runner.takeover.is_some() {
        return runner.is_home_by_table() && runner.has_config_for_boot;
    }
    if runner.is_home_by_table() {
        return true;
    }
    // A home need not have a table entry. If a takeover names the runner as the home, a config in
    // its boot folder shows that it is not an empty replacement.
    let is_named = homes_named_by_takeovers(domu).any(|home| home.same_host(runner.host));
    is_named && runner.has_config_for_boot
}

/// For a domU that no host has taken over: the takeover that begins if its home is or may be lost.
fn new_takeover(domu: &Domu<'_>, runner: &DomuOnHost<'_>, lost: &[HostName]) -> Option<Takeover> {
    if is_home_by_own_files(runner) {
        return None;
    }
    let Some(home) = home_other_than_runner(domu, runner) else {
        // Nothing names the home, so any lost host may be it.
        if lost.is_empty() {
            return None;
        }
        let home = guess_home(domu, runner);
        return Some(Takeover { home });
    };
    has_host(lost, home).then(|| Takeover {
        home: Some(home.clone()),
    })
}

/// Whether the runner's own table or state file says that it is the home, so that no takeover
/// begins. It needs no config in the boot folder, because there is no takeover yet whose start at
/// boot has to go on. To end a takeover, [`proves_to_be_home`] must hold.
fn is_home_by_own_files(runner: &DomuOnHost<'_>) -> bool {
    // Without a table entry, the state entry can still show that the domU once left from there.
    // `Arriving` does not show that. A state file cannot say that the home is unknown, so a domU
    // without a known home arrives with the same entry as one that comes home.
    let is_home_by_state_entry = runner.is_home() && !runner.has_state(MigrationState::Arriving);
    runner.is_home_by_table() || is_home_by_state_entry
}

/// The home that the files of the hosts name, for a runner whose own files do not make it the home.
fn home_other_than_runner<'a>(domu: &'a Domu<'_>, runner: &DomuOnHost<'_>) -> Option<&'a HostName> {
    // `Domu::home` goes by the first state entry that any host has. That may name the runner, for
    // example if it is the runner's own `Arriving`. The tables are asked then. They cannot name the
    // runner, because the caller has ruled out that it is the home by its table.
    domu.home()
        .filter(|home| !home.same_host(runner.host))
        .or_else(|| homes_by_table(domu).next())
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

/// The home of a domU for which no file names one. No host that has answered claims the domU. So if
/// exactly one host with all of its disks has not answered, that is taken for the home.
fn guess_home(domu: &Domu<'_>, runner: &DomuOnHost<'_>) -> Option<HostName> {
    let mut hosts = Vec::new();
    for link in runner.links().filter(|link| !link.is_diskless) {
        for host in &link.hosts {
            let has_all_disks = runner.disks.iter().all(|disk| disk.may_be_on(host));
            if has_all_disks && domu.answer_status(host) != AnswerStatus::Answered {
                add_host(&mut hosts, host);
            }
        }
    }
    if hosts.len() == 1 { hosts.pop() } else { None }
}
