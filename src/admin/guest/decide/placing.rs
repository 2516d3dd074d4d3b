//! Works out which hosts have the memory for a guest, now and after the death of any one host.
//!
//! The *room* of a host is its free memory in both of those cases. [`Rooms::fit`] compares the room
//! with and without the guest, and [`Rooms::pairs`] ranks all pairs of hosts by that.

use crate::admin::engine::decide::survey::Survey;
use crate::core::fleet::failover::{HostRoom, MemoryUse, PlannedGuest};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::msg;
use std::collections::BTreeMap;

/// The room of the hosts without a guest's change, to compare it with the room afterwards.
pub(crate) struct Rooms {
    memory: MemoryUse,
    before: BTreeMap<HostName, HostRoom>,
}

/// How a guest would fit on some hosts.
pub(crate) struct Fit {
    /// Why the guest could not start on its first host even now.
    pub lack: Option<Message>,
    /// What could keep a failover from starting all guests: a host that would lack memory after a
    /// death, or whose memory is unknown.
    pub risks: Vec<Message>,
    /// What the fullest of its hosts has left after the worst death.
    spare_mib: i64,
}

impl Rooms {
    pub(crate) fn new(memory: MemoryUse) -> Rooms {
        let before = memory.room(None);
        Rooms { memory, before }
    }

    /// How the guest would fit if it ran on the first of `hosts`, with the others as its standbys.
    pub(crate) fn fit(&self, name: &DomuName, memory_mib: u64, hosts: &[HostName]) -> Fit {
        let after = self.memory.room(Some(PlannedGuest {
            name,
            memory_mib,
            host: &hosts[0],
            standbys: &hosts[1..],
        }));
        let mut fit = Fit {
            lack: None,
            risks: Vec::new(),
            spare_mib: i64::MAX,
        };
        for host in hosts {
            match after.get(host) {
                Some(room) => fit.spare_mib = fit.spare_mib.min(room.free_after_death_mib),
                None => fit
                    .risks
                    .push(msg!("{} has not told its free memory", host)),
            }
        }
        for (host, room) in &after {
            // Another host's shortage counts only if this guest makes it worse.
            let is_worse = room.free_after_death_mib < self.before[host].free_after_death_mib;
            if *host == hosts[0] && room.free_mib < 0 {
                fit.lack = Some(msg!("{} lacks {} MiB for it", host, -room.free_mib));
            } else if let Some(dead) = &room.worst_death
                && room.free_after_death_mib < 0
                && (is_worse || hosts.contains(host))
            {
                let lacking = -room.free_after_death_mib;
                fit.risks.push(msg!(
                    "after the death of {}, {} would lack {} MiB",
                    dead,
                    host,
                    lacking
                ));
            }
        }
        fit
    }

    /// All pairs of a home and a standby among `hosts`, the best first. One host of each pair is
    /// among `sources`, because the data has to be read there.
    pub(crate) fn pairs(
        &self,
        name: &DomuName,
        memory_mib: u64,
        hosts: &[HostName],
        sources: &[HostName],
    ) -> Vec<(Vec<HostName>, Fit)> {
        let mut pairs = Vec::new();
        for home in hosts {
            for standby in hosts.iter().filter(|it| *it != home) {
                if sources.contains(home) || sources.contains(standby) {
                    let pair = vec![home.clone(), standby.clone()];
                    let fit = self.fit(name, memory_mib, &pair);
                    pairs.push((pair, fit));
                }
            }
        }
        pairs.sort_by_key(|(pair, fit)| {
            let free_at_home = self.before.get(&pair[0]).map_or(0, |it| it.free_mib);
            (
                fit.lack.is_some(),
                !fit.risks.is_empty(),
                -fit.spare_mib,
                -free_at_home,
                pair.clone(),
            )
        });
        pairs
    }
}

/// A host that shares a disk with this one, and neither answers nor counts as dead. This host may
/// have to take its guests, whose memory is not counted in the room.
pub(crate) fn silent_partner<'a>(host: &HostName, survey: &'a Survey) -> Option<&'a HostName> {
    let disks = survey.find(host)?.own_layouts();
    let mut partners = disks
        .flat_map(|disk| disk.sites_with_disks())
        .map(|site| &site.host);
    partners.find(|it| survey.find(it).is_none() && !survey.counts_as_dead(it))
}
