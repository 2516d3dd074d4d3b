//! Reads what this host has checked for the cluster. It runs no program.

use super::cluster_status;
use crate::core::cluster::readiness::Readiness;
use crate::core::config::settings::SettingsFile;
use crate::core::login::AUTHORIZED_KEYS;
use crate::core::login::key_lines::{KeyRights, rights_of};
use crate::core::power::PowerTable;
use crate::core::report::names::HostName;
use crate::core::report::stored_note::StoredNote;
use crate::core::stored::state_file::Moment;
use crate::host::store::fences::failed_fence;
use crate::host::store::switch_checks::SwitchChecks;
use crate::host::store::{power_tab, settings};
use crate::system::Look;

pub(crate) fn read(system: &dyn Look, us: &HostName, members: &[HostName]) -> Readiness {
    let settings = settings::read_without_warnings(system, SettingsFile::Migrate);
    let mut readiness = Readiness {
        has_one_network: cluster_status::our_config(system).is_some_and(|it| it.has_one_network()),
        accepts_bmc_only: settings.accepts_bmc_only,
        accepts_one_network: settings.accepts_one_network,
        ..Readiness::default()
    };
    let table = power_tab::read(system).unwrap_or_else(|note| {
        readiness.table_fault = Some(StoredNote::of(&note));
        PowerTable::default()
    });
    let keys = system.read_text_or_empty(AUTHORIZED_KEYS);
    let (checks, now) = (SwitchChecks::read(system), Moment::from(system.now()));

    for host in members {
        for way in table.ways_of(host) {
            readiness.ways.push((host.clone(), way.to_string()));
        }
    }
    for host in members.iter().filter(|host| *host != us) {
        for way in table.ways_of(host) {
            let check = checks.of(way).filter(|it| !it.is_overdue(now));
            match check.map(|it| it.fault.clone()) {
                Some(Some(fault)) => readiness.switch_faults.push(fault),
                Some(None) => readiness.fenceable_hosts.push(host.clone()),
                None => readiness.unchecked_hosts.push(host.clone()),
            }
        }
        if table.has_only_bmc(host) {
            readiness.bmc_only_hosts.push(host.clone());
        }
        if rights_of(&keys, host) == Some(KeyRights::Migrations) {
            readiness.narrow_keys.push(host.clone());
        }
        let failed = failed_fence(host).known(system);
        readiness.failed_fences.extend(failed);
    }
    // A host need not reach its own switch. But one that is off would stop its fences, as a swap.
    for way in table.ways_of(us) {
        let wrong = checks.of(way).filter(|it| it.is_of_other_machine());
        let fault = wrong.and_then(|it| it.fault.clone());
        readiness.switch_faults.extend(fault);
    }
    readiness
}
