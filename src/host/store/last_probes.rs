//! The last probe of each dead host, which a `failover ALL` shares with DRBD's handlers and other commands.
//!
//! `failover ALL` starts many domUs, and a dead host may come back meanwhile. So each start needs a
//! recent probe that found the host silent. A start can use the probe of another,
//! and learns of any sign of life.
//!
//! A process that finds no recent probe in the boot record makes its own.

use crate::core::failover::LastProbe;
use crate::core::report::names::{HostName, ResourceName};
use crate::host::store::boot_record;
use crate::system::System;
use std::slice;
use std::time::SystemTime;

/// Held by the `failover ALL` that uses the probes.
pub(crate) const LOCK: &str = "shared-probes";

/// Whether a `failover ALL` is starting domUs here.
pub(crate) fn is_in_use(system: &dyn System) -> bool {
    system.lock_holder(LOCK).is_some()
}

/// Like [`find`], for other processes than those of the failover: one that was killed has left its
/// records behind.
pub(crate) fn of_running_failover(system: &dyn System, host: &HostName) -> Option<LastProbe> {
    find(system, host).filter(|_| is_in_use(system))
}

pub(crate) fn find(system: &dyn System, host: &HostName) -> Option<LastProbe> {
    let probes = &boot_record::read(system).last_probes;
    probes.iter().find(|probe| probe.host == *host).cloned()
}

/// Starts an empty record for each of these hosts, in place of any earlier one. Probes and signs of
/// life are recorded only for hosts that have a record. `already_primary` are the resources that were
/// Primary here before the `failover ALL`: if one of them becomes StandAlone, that is no sign of
/// life.
pub(crate) fn begin(system: &dyn System, hosts: &[HostName], already_primary: &[ResourceName]) {
    update(system, |probes| {
        probes.retain(|probe| !hosts.contains(&probe.host));
        for host in hosts {
            probes.push(LastProbe {
                host: host.clone(),
                last_silent_at: None,
                has_responded: false,
                was_silent_to_handler: false,
                already_primary_resources: already_primary.to_vec(),
            });
        }
    });
}

pub(crate) fn forget(system: &dyn System, hosts: &[HostName]) {
    update(system, |probes| {
        probes.retain(|probe| !hosts.contains(&probe.host))
    });
}

/// Records that a probe, which `ended` at that time, has found these hosts silent.
pub(crate) fn record_silence(system: &dyn System, hosts: &[HostName], ended: SystemTime) {
    update_probes_of(system, hosts, |probe| probe.last_silent_at = Some(ended));
}

/// Records a sign of life, if a `failover ALL` relies on the silence of the host.
pub(crate) fn record_response(system: &dyn System, host: &HostName) {
    update_probes_of(system, slice::from_ref(host), |it| it.has_responded = true);
}

pub(crate) fn record_silence_to_handler(system: &dyn System, host: &HostName) {
    let hosts = slice::from_ref(host);
    update_probes_of(system, hosts, |probe| probe.was_silent_to_handler = true);
}

fn update_probes_of(system: &dyn System, hosts: &[HostName], change: impl Fn(&mut LastProbe)) {
    update(system, |probes| {
        for probe in probes.iter_mut().filter(|it| hosts.contains(&it.host)) {
            change(probe);
        }
    });
}

fn update(system: &dyn System, change: impl Fn(&mut Vec<LastProbe>)) {
    system.log_error(boot_record::update(system, |record| {
        change(&mut record.last_probes)
    }));
}
