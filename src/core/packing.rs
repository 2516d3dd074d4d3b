//! Fits domUs into the free memory of hosts, for migrations and failovers alike.
//!
//! The domUs are taken in the caller's order. Each goes to the first of its hosts that has room. If
//! none has, the earlier ones are rearranged, and it is left out only if that does not help either.

use std::cmp::Reverse;

/// How many placements are tried to make room for one domU. Bin packing can take for ever.
const MAX_SEARCH_STEPS: u32 = 20_000;

/// The free memory that is assumed where it is ignored or unknown. It is enough for all domUs.
pub(crate) const UNLIMITED_MIB: u64 = u64::MAX;

/// The memory that a domU would take on one host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MemoryOnHost {
    /// The host, as an index in the `free` memory that [`assign`] is given.
    pub host_index: usize,
    pub size: u64,
}

/// Where a domU may go, the preferred place first.
pub(crate) type MemoryDemand = Vec<MemoryOnHost>;

/// Returns for each domU an index in its own demand, or `None` if no host has enough memory.
pub(crate) fn assign(demands: &[MemoryDemand], free: &[u64]) -> Vec<Option<usize>> {
    let mut search = RoomSearch {
        demands,
        free: free.to_vec(),
        choices: vec![None; demands.len()],
    };
    for domu in 0..demands.len() {
        if !search.place(domu, &mut vec![false; free.len()])
            && let Some(repacked) = search.clone().repack_with(domu)
        {
            search = repacked;
        }
    }
    search.choices
}

/// Sorts those first that have the fewest hosts, and among them the largest.
pub(crate) fn hardest_first(demand: &[MemoryOnHost]) -> (usize, Reverse<Option<u64>>) {
    let size = demand.iter().map(|option| option.size).max();
    (demand.len(), Reverse(size))
}

/// The state of the search. A domU is an index in `demands` and in `choices`.
#[derive(Clone)]
struct RoomSearch<'a> {
    demands: &'a [MemoryDemand],
    free: Vec<u64>,
    choices: Vec<Option<usize>>,
}

impl RoomSearch<'_> {
    /// Takes the domU's memory from one of its hosts, if that has enough.
    fn take(&mut self, domu: usize, choice: usize) -> bool {
        let MemoryOnHost { host_index, size } = self.demands[domu][choice];
        if self.free[host_index] < size {
            return false;
        }
        self.free[host_index] -= size;
        self.choices[domu] = Some(choice);
        true
    }

    fn take_first_fit(&mut self, domu: usize, first_choice: usize) -> bool {
        (first_choice..self.demands[domu].len()).any(|choice| self.take(domu, choice))
    }

    /// Returns the choice that the domU had.
    fn give_back(&mut self, domu: usize) -> Option<usize> {
        let choice = self.choices[domu].take()?;
        let MemoryOnHost { host_index, size } = self.demands[domu][choice];
        self.free[host_index] += size;
        Some(choice)
    }

    /// Places a domU, if need be instead of another, which is then placed in the same way. After a
    /// failure all is as before. `tried` marks the hosts of this chain, so that it cannot loop.
    fn place(&mut self, domu: usize, tried: &mut [bool]) -> bool {
        if self.take_first_fit(domu, 0) {
            return true;
        }
        let demands = self.demands;
        for (choice, option) in demands[domu].iter().enumerate() {
            if tried[option.host_index] {
                continue;
            }
            tried[option.host_index] = true;
            for other in 0..demands.len() {
                let Some(old_choice) = self.give_back(other) else {
                    continue;
                };
                if self.take(domu, choice) && self.place(other, tried) {
                    return true;
                }
                self.give_back(domu);
                self.take(other, old_choice);
            }
        }
        false
    }

    /// Tries all combinations for those that are placed and one more. That finds what no chain does,
    /// but among a hundred domUs it would often run out of steps where a chain is found at once.
    fn repack_with(mut self, more: usize) -> Option<Self> {
        let mut domus: Vec<usize> = (0..self.demands.len()).collect();
        domus.retain(|domu| self.give_back(*domu).is_some());
        domus.push(more);
        // A dead end shows soonest in this order.
        domus.sort_by_key(|domu| hardest_first(&self.demands[*domu]));

        let mut placed: usize = 0;
        let mut first_choice = 0;
        for _ in 0..MAX_SEARCH_STEPS {
            let Some(&domu) = domus.get(placed) else {
                return Some(self);
            };
            if self.take_first_fit(domu, first_choice) {
                placed += 1;
                first_choice = 0;
            } else {
                placed = placed.checked_sub(1)?;
                first_choice = self.give_back(domus[placed])? + 1;
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn need(size: u64, hosts: &[usize]) -> MemoryDemand {
        let on_host = |&host_index| MemoryOnHost { host_index, size };
        hosts.iter().map(on_host).collect()
    }

    #[test]
    fn each_goes_where_it_prefers_as_long_as_there_is_room() {
        let needs = [need(4, &[0, 1]), need(4, &[0, 1]), need(4, &[1, 0])];
        assert_eq!(assign(&needs, &[8, 8]), [Some(0), Some(0), Some(0)]);
    }

    #[test]
    fn one_that_can_go_to_one_place_only_does_not_lose_it_to_another() {
        let needs = [need(4, &[0, 1]), need(4, &[0])];
        assert_eq!(assign(&needs, &[4, 4]), [Some(1), Some(0)]);
    }

    #[test]
    fn a_chain_of_three_moves_aside() {
        let needs = [need(4, &[0, 1]), need(4, &[1, 2]), need(4, &[0])];
        assert_eq!(assign(&needs, &[4, 4, 4]), [Some(1), Some(1), Some(0)]);
    }

    #[test]
    fn two_small_ones_make_room_for_a_large_one() {
        let needs = [need(2, &[0, 1]), need(2, &[0, 1]), need(4, &[0])];
        assert_eq!(assign(&needs, &[4, 4]), [Some(1), Some(1), Some(0)]);
    }

    #[test]
    fn what_has_no_room_stays() {
        let needs = [need(6, &[0]), need(3, &[0]), need(1, &[])];
        assert_eq!(assign(&needs, &[6]), [Some(0), None, None]);
        assert_eq!(assign(&[], &[]), []);
    }

    /// With 5 % of the room to spare.
    #[test]
    fn a_hundred_on_eight_hosts_find_room() {
        use crate::core::property::check;
        use proptest::collection::vec;

        // Its size, the hosts that it may go to, and one that has room for it.
        let domu = (
            1..=16_u64,
            vec(proptest::bool::weighted(0.33), 8),
            0..8_usize,
        );
        check(1, vec(domu, 100), |domus| {
            let mut rooms = vec![0; 8];
            let mut needs = Vec::new();
            for (size, allowed, sure) in domus {
                let mut hosts: Vec<usize> = (0..8).filter(|host| allowed[*host]).collect();
                if !hosts.contains(&sure) {
                    hosts.push(sure);
                }
                rooms[sure] += 512 * size;
                needs.push(need(512 * size, &hosts));
            }
            for room in &mut rooms {
                *room += *room / 20;
            }
            needs.sort_by_key(|need| hardest_first(need));
            assert!(assign(&needs, &rooms).iter().all(Option::is_some));
        });
    }
}
