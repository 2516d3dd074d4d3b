//! Assigns domUs to hosts: each to the first host of its list with enough free memory. If there is
//! none, a domU that was assigned before is moved to another host of its own list.
//!
//! For example, hosts A and B each have room for one domU. `web` may go to A or B, and was given A.
//! If `db` then fits only on A, `web` is moved to B to make room. Only the plan changes: nothing
//! migrates here. Where a domU belongs for good is another question, for `core/placement`.

use std::cmp::Reverse;

/// A domU that is to be assigned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemoryDemand {
    /// If set, the domU gets only the memory that the others leave.
    pub has_low_priority: bool,
    /// Where it may go, the preferred place first.
    pub options: Vec<MemoryOnHost>,
}

/// The memory that a domU would take on one host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MemoryOnHost {
    /// The host, as an index in the `free` memory that [`assign`] is given.
    pub host_index: usize,
    pub size: u64,
}

/// Returns for each domU an index in its own `options`, or `None` if no host has enough memory.
/// `free`: the free memory of each host.
pub(crate) fn assign(demands: &[MemoryDemand], free: &[u64]) -> Vec<Option<usize>> {
    // DomUs of low priority come last. Otherwise those with the fewest hosts to choose from come
    // first, and among them the largest, because they are the hardest to place.
    let mut order: Vec<usize> = (0..demands.len()).collect();
    order.sort_by_key(|domu| {
        let demand = &demands[*domu];
        let size = demand.options.iter().map(|option| option.size).max();
        (demand.has_low_priority, demand.options.len(), Reverse(size))
    });
    let mut free = free.to_vec();
    let mut choices = vec![None; demands.len()];
    for domu in order {
        let mut tried = vec![false; free.len()];
        place(domu, demands, &mut free, &mut choices, &mut tried);
    }
    choices
}

/// Assigns one domU, and moves others if it must (an augmenting path). Returns whether it has found
/// room. If not, `free` and `choices` are as before.
///
/// `domu` is an index in `demands`. `choices` has the option that each domU was given so far.
/// `tried` marks the hosts on which this search has tried to make room, so that it cannot loop.
fn place(
    domu: usize,
    demands: &[MemoryDemand],
    free: &mut [u64],
    choices: &mut [Option<usize>],
    tried: &mut [bool],
) -> bool {
    let options = &demands[domu].options;
    // Take the first host that has room as it is.
    for (choice, option) in options.iter().enumerate() {
        if free[option.host_index] >= option.size {
            free[option.host_index] -= option.size;
            choices[domu] = Some(choice);
            return true;
        }
    }
    // Otherwise take the place of another domU, if that one can be placed elsewhere.
    for (choice, option) in options.iter().enumerate() {
        let (host, size) = (option.host_index, option.size);
        if tried[host] {
            continue;
        }
        tried[host] = true;
        for other in 0..demands.len() {
            let Some(old_choice) = choices[other] else {
                continue;
            };
            let occupied = demands[other].options[old_choice];
            if occupied.host_index != host || free[host] + occupied.size < size {
                continue;
            }
            free[host] = free[host] + occupied.size - size;
            choices[other] = None;
            if place(other, demands, free, choices, tried) {
                choices[domu] = Some(choice);
                return true;
            }
            // The other domU fits nowhere else, so it gets its place back.
            free[host] = free[host] + size - occupied.size;
            choices[other] = Some(old_choice);
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn need(size: u64, hosts: &[usize]) -> MemoryDemand {
        MemoryDemand {
            has_low_priority: false,
            options: hosts
                .iter()
                .map(|&host| MemoryOnHost {
                    host_index: host,
                    size,
                })
                .collect(),
        }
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
            assert!(assign(&needs, &rooms).iter().all(Option::is_some));
        });
    }
}
