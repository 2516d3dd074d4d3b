//! How much memory each host has free: now, and after the death of the other host that costs it
//! the most. `hosts` shows that, and `create` and `edit` ask it about a guest that they plan.
//!
//! The guests of a dead host are fitted in as a failover does it. Unlike the rehearsal, this also
//! keeps room for a guest that could not be failed over just now, as during a resync.

use super::orphans::{FreeMemory, RoomPlan, RoomRequest};
use crate::core::fleet::model::{Domu, Fleet};
use crate::core::report::names::{DomuName, HostName};
use std::collections::BTreeMap;

/// The free memory of the hosts that have told theirs, and the guests that run on any host that
/// has answered.
#[derive(Debug, Clone, Default)]
pub(crate) struct MemoryUse {
    free: FreeMemory,
    guests: Vec<RunningGuest>,
}

#[derive(Debug, Clone)]
struct RunningGuest {
    name: DomuName,
    host: HostName,
    memory_mib: u64,
    /// What it would need after the death of `host`. `None`: it has no standby.
    request: Option<RoomRequest>,
}

/// A guest as it is to be. It replaces a running one of that name.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PlannedGuest<'a> {
    pub name: &'a DomuName,
    /// As in its config. Xen's overhead is added.
    pub memory_mib: u64,
    /// Where it is to run.
    pub host: &'a HostName,
    /// The preferred one comes first.
    pub standbys: &'a [HostName],
}

/// The memory of one host in MiB. A negative number is what it lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HostRoom {
    pub free_mib: i64,
    pub free_after_death_mib: i64,
    /// The host whose death leaves the least. `None`: no death brings a guest here.
    pub worst_death: Option<HostName>,
}

impl Fleet {
    /// This needs the answers to a request about all domUs.
    pub(crate) fn memory_use(&self) -> MemoryUse {
        MemoryUse {
            free: self.free_memory(),
            guests: self.domus().iter().filter_map(running_guest).collect(),
        }
    }
}

fn running_guest(domu: &Domu<'_>) -> Option<RunningGuest> {
    let runner = domu.current_host()?;
    let memory_mib = runner.domain()?.memory;
    let mut standbys = Vec::new();
    for other in &domu.hosts {
        if other.host != runner.host && other.can_start() {
            standbys.push(other.host.clone());
        }
    }
    Some(RunningGuest {
        name: domu.name.clone(),
        host: runner.host.clone(),
        memory_mib,
        request: domu.room_request(standbys, memory_mib, None),
    })
}

impl MemoryUse {
    /// The room of each host that has told its free memory, by the name that it gives itself.
    pub(crate) fn room(&self, planned: Option<PlannedGuest<'_>>) -> BTreeMap<HostName, HostRoom> {
        let mut free_now = BTreeMap::new();
        for (host, mib) in &self.free {
            free_now.insert(host, signed(*mib));
        }
        let mut orphans: BTreeMap<&HostName, Vec<RoomRequest>> = BTreeMap::new();
        for guest in &self.guests {
            if planned.is_none_or(|planned| *planned.name != guest.name) {
                let requests = orphans.entry(&guest.host).or_default();
                requests.extend(guest.request.clone());
            } else if let Some(free) = free_now.get_mut(&guest.host) {
                *free += signed(with_overhead(guest.memory_mib));
            }
        }
        if let Some(planned) = planned {
            if let Some(free) = free_now.get_mut(planned.host) {
                *free -= signed(with_overhead(planned.memory_mib));
            }
            let requests = orphans.entry(planned.host).or_default();
            requests.extend(planned.request());
        }

        let mut usable = FreeMemory::new();
        let mut rooms = BTreeMap::new();
        for (host, free_mib) in free_now {
            usable.insert(host.clone(), u64::try_from(free_mib).unwrap_or(0));
            let room = HostRoom {
                free_mib,
                free_after_death_mib: free_mib,
                worst_death: None,
            };
            rooms.insert(host.clone(), room);
        }
        for (dead, requests) in orphans {
            let plan = RoomPlan::new(requests, &usable);
            for (host, room) in &mut rooms {
                let mut wanted = usable[host] - plan.left_free[host];
                // A guest that fits nowhere counts against the host that it prefers.
                for (preferred, mib) in plan.without_room.iter().map(|it| &it.hosts[0]) {
                    if preferred == host {
                        wanted = wanted.saturating_add(*mib);
                    }
                }
                let left = room.free_mib - signed(wanted);
                if left < room.free_after_death_mib {
                    room.free_after_death_mib = left;
                    room.worst_death = Some(dead.clone());
                }
            }
        }
        rooms
    }
}

impl PlannedGuest<'_> {
    fn request(&self) -> Option<RoomRequest> {
        let needed = with_overhead(self.memory_mib);
        let hosts = Vec::from_iter(self.standbys.iter().map(|host| (host.clone(), needed)));
        (!hosts.is_empty()).then(|| RoomRequest {
            domu: self.name.clone(),
            // It comes last, so that a shortage shows on its own standby.
            order: (true, char::MAX.to_string()),
            hosts,
        })
    }
}

/// No toolstack has read the config yet, so this allows for the largest page tables, two pages for
/// each MiB, and for a dozen vCPUs.
fn with_overhead(memory_mib: u64) -> u64 {
    memory_mib.saturating_add(memory_mib / 128 + 16)
}

/// The numbers come from peers and configs. With this limit, no sum of them overflows.
fn signed(mib: u64) -> i64 {
    i64::from(u32::try_from(mib).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::fleet::testing::{host, web};

    /// Each guest is its name, its memory, its host and its standbys. Each host has 4000 MiB free.
    fn three_hosts(guests: &[(&str, u64, &str, &[&str])]) -> MemoryUse {
        let mut memory = MemoryUse {
            free: ["a", "b", "c"].map(|name| (host(name), 4000)).into(),
            guests: Vec::new(),
        };
        for &(name, memory_mib, runner, standbys) in guests {
            memory.guests.push(RunningGuest {
                name: name.parse().unwrap(),
                host: host(runner),
                memory_mib,
                request: Some(RoomRequest {
                    domu: name.parse().unwrap(),
                    order: (false, name.to_string()),
                    hosts: standbys.iter().map(|it| (host(it), memory_mib)).collect(),
                }),
            });
        }
        memory
    }

    fn told(memory: &MemoryUse, planned: Option<PlannedGuest<'_>>) -> Vec<String> {
        let mut lines = Vec::new();
        for (host, room) in memory.room(planned) {
            let dead = room.worst_death.map_or("-".into(), |it| it.to_string());
            let (now, after) = (room.free_mib, room.free_after_death_mib);
            lines.push(format!("{host} {now} {after} {dead}"));
        }
        lines
    }

    #[test]
    fn only_the_worst_death_counts_and_a_lack_is_negative() {
        let memory = three_hosts(&[
            ("db", 3000, "a", &["c"]),
            ("mail", 2000, "a", &["c"]),
            ("ns", 500, "b", &["c"]),
            ("web", 1000, "c", &["a"]),
        ]);
        let expected = ["a 4000 3000 c", "b 4000 4000 -", "c 4000 -1000 a"];
        assert_eq!(told(&memory, None), expected);
    }

    #[test]
    fn a_second_standby_takes_what_the_first_cannot() {
        let memory = three_hosts(&[("db", 3000, "a", &["b", "c"]), ("ns", 2000, "a", &["b"])]);
        let expected = ["a 4000 4000 -", "b 4000 2000 a", "c 4000 1000 a"];
        assert_eq!(told(&memory, None), expected);
    }

    #[test]
    fn a_new_guest_takes_room_at_home_and_on_its_standby() {
        let memory = three_hosts(&[("db", 3000, "a", &["b"]), ("ns", 3500, "c", &["a"])]);
        let planned = PlannedGuest {
            name: &web(),
            memory_mib: 1024,
            host: &host("a"),
            standbys: &[host("b")],
        };
        let expected = ["a 2952 -548 c", "b 4000 -48 a", "c 4000 4000 -"];
        assert_eq!(told(&memory, Some(planned)), expected);
    }

    #[test]
    fn a_resized_guest_gives_back_what_it_has() {
        let memory = three_hosts(&[("web", 1024, "a", &["b"])]);
        let mut planned = PlannedGuest {
            name: &web(),
            memory_mib: 2048,
            host: &host("a"),
            standbys: &[host("b")],
        };
        let expected = ["a 2968 2968 -", "b 4000 1920 a"];
        assert_eq!(told(&memory, Some(planned))[..2], expected);
        planned.memory_mib = u64::MAX;
        let rooms = memory.room(Some(planned));
        assert!(rooms[&host("a")].free_mib < 0 && rooms[&host("b")].free_after_death_mib < 0);
    }
}
