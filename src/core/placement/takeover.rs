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

use super::HostRecords;
use super::home::{homes_by_table, homes_named_by_takeovers};
use crate::core::report::names::{HostName, sole};
use crate::core::stored::domu_record::Takeover;
use crate::core::stored::state_file::MigrationState;

/// The takeover that `runner`, one of `hosts`, should have; `None` if it needs none. `home` is the
/// home by all their records. `silent` are the hosts with all its disks that have not answered.
pub(crate) fn needed_takeover(
    hosts: &[HostRecords<'_>],
    runner: &HostRecords<'_>,
    lost: &[HostName],
    home: Option<&HostName>,
    silent: &[HostName],
) -> Option<Takeover> {
    if hosts.iter().any(|records| records.takeover.is_some()) {
        return continued_takeover(hosts, runner);
    }
    if is_home_by_own_files(runner) {
        return None;
    }
    // A state entry may name the runner, for example its own `Arriving`. The tables are asked then.
    let other_home = home.filter(|home| *home != runner.host);
    match other_home.or_else(|| homes_by_table(hosts).next()) {
        Some(home) => lost.contains(home).then(|| Takeover {
            home: Some(home.clone()),
        }),
        // Nothing names the home, so any lost host may be it. No host that has answered claims the
        // domU, so if exactly one with all of its disks is silent, it is that one.
        None => (!lost.is_empty()).then_some(Takeover {
            home: sole(silent).cloned(),
        }),
    }
}

/// For a domU that some host has taken over: the takeover that passes to `runner`, or stays there.
/// `None` if it ends.
fn continued_takeover(hosts: &[HostRecords<'_>], runner: &HostRecords<'_>) -> Option<Takeover> {
    if proves_to_be_home(hosts, runner) {
        return None;
    }
    // The runner has not proved to be the home, so the record names another host or none.
    let mut homes = homes_by_table(hosts).chain(homes_named_by_takeovers(hosts));
    let home = homes.find(|home| *home != runner.host).cloned();
    Some(Takeover { home })
}

/// Whether the runner's files prove that it is the home, which ends a takeover. Having the name of
/// the home is not enough: a replacement for a dead home has its name, and none of its files.
///
/// This is not the test of [`is_home_by_own_files`], which keeps a takeover from beginning. Once
/// there is one, the domU has been without its home, so a state entry alone is not enough: it takes
/// a table entry or a config in the boot folder, and in one case both.
fn proves_to_be_home(hosts: &[HostRecords<'_>], runner: &HostRecords<'_>) -> bool {
    // The runner has the takeover itself, and the operator may make it the new home by adding a
    // table entry. So far it has started the domU at boot because of the takeover. That must go on,
    // so the config has to be in the boot folder too.
    if runner.takeover.is_some() {
        return runner.is_home_by_table() && runner.has_config_in_boot_folder();
    }
    if runner.is_home_by_table() {
        return true;
    }
    // A home need not have a table entry. If a takeover names the runner as the home, a config in
    // its boot folder shows that it is not an empty replacement.
    let is_named = homes_named_by_takeovers(hosts).any(|home| home == runner.host);
    is_named && runner.has_config_in_boot_folder()
}

/// Whether the runner's own table or state file says that it is the home, so that no takeover
/// begins. It needs no config in the boot folder, because there is no takeover yet whose start at
/// boot has to go on. To end a takeover, [`proves_to_be_home`] must hold.
fn is_home_by_own_files(runner: &HostRecords<'_>) -> bool {
    // Without a table entry, the state entry can still show that the domU once left from there.
    // `Arriving` does not show that. A state file cannot say that the home is unknown, so a domU
    // without a known home arrives with the same entry as one that comes home.
    let state = runner.state_entry.map(|entry| entry.state);
    let is_home_by_state_entry = runner.is_home() && state != Some(MigrationState::Arriving);
    runner.is_home_by_table() || is_home_by_state_entry
}
