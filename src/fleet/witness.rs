//! Has a witness look at the guests of a host that does not answer this one. Without that, every
//! guest behind a cut link would count as down.

use super::memory;
use crate::core::fleet::diagnosis::Verdict;
use crate::core::fleet::model::{Fleet, WitnessedGuests};
use crate::core::inventory::{ANSWERS_PING, InventoryScope, Reachability};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::host::observe::hostname;
use crate::host::observe::inspect::drbd_state;
use crate::host::peers::Peers;
use crate::host::store::remembered_fleet;
use crate::peer::RemoteHost;
use crate::system::System;

/// Asks one witness of each silent host. If that one fails, the next is asked.
pub(crate) fn ask_witnesses_for_guests(system: &dyn System, fleet: &mut Fleet) {
    let mut seen_hosts: Vec<&HostName> = Vec::new();
    for probe in &fleet.probe_results {
        let answers =
            matches!(&probe.reachability, Reachability::Alive(how) if how == ANSWERS_PING);
        if !answers || seen_hosts.contains(&&probe.host) {
            continue;
        }
        let witness = RemoteHost::new(system, &fleet.here.host, &probe.witness);
        if let Ok(domus) = witness.running_on(&probe.host) {
            seen_hosts.push(&probe.host);
            fleet.behind_witnesses.push((probe.host.clone(), domus));
        }
    }
}

/// The witness's side. It names only guests that it remembers, as each of its inventories does, so
/// the key that asks learns of no others.
pub(crate) fn guests_running_on(
    system: &dyn System,
    host: &HostName,
) -> Result<WitnessedGuests, Message> {
    let us = hostname::host(system)?;
    let remembered = remembered_fleet::read(system).other_hosts(&us);
    let is_in_fleet = remembered.contains(host) || drbd_state(system, &us).is_in_conf(host);
    if !is_in_fleet {
        return Ok(WitnessedGuests::default());
    }
    let (hosts, all_domus) = ([host.clone()], [InventoryScope::default()]);
    let mut seen = WitnessedGuests::default();
    for (_, answer) in Peers::new(system, &us).inventories(system, &hosts, &all_domus, &[]) {
        let inventory = answer.map_err(|error| error.message())?;
        let remembered = memory::remember_answers(system, &us, &[&inventory]);
        for domu in Fleet::local(inventory).domus_named(remembered.all_domus()) {
            if domu.runs_here() {
                seen.running.push(domu.name);
            } else if domu.verdict() == Verdict::Down
                && domu.here().exclusive_disks().any(|it| it.is_primary())
            {
                seen.down.push(domu.name);
            }
        }
    }
    Ok(seen)
}
