//! Assigns domUs to hosts: each to the first host of its list with enough free memory. If there is
//! none, a domU that was assigned before is moved to another host of its own list.

use std::cmp::Reverse;

/// A domU that is to be assigned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemoryDemand {
    /// The domU gets only the memory that the others leave.
    pub has_low_priority: bool,
    /// Where it may go, the preferred place first.
    pub options: Vec<MemoryOnHost>,
}

/// The memory that a domU would take on one host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MemoryOnHost {
    /// An index in `free`.
    pub host_index: usize,
    pub size: u64,
}

/// Returns for each domU an index in its own `options`, or `None` if no host has enough memory.
/// `free`: the free memory of each host.
pub(crate) fn assign(needs: &[MemoryDemand], free: &[u64]) -> Vec<Option<usize>> {
    // A domU with few hosts to choose from comes first, of several the largest.
    let mut order: Vec<usize> = (0..needs.len()).collect();
    order.sort_by_key(|n| {
        let MemoryDemand {
            has_low_priority: comes_last,
            options: allotments,
        } = &needs[*n];
        let size = allotments.iter().map(|allotment| allotment.size).max();
        (*comes_last, allotments.len(), Reverse(size))
    });
    let mut free = free.to_vec();
    let mut places = vec![None; needs.len()];
    for n in order {
        let mut tried = vec![false; free.len()];
        place(n, needs, &mut free, &mut places, &mut tried);
    }
    places
}

/// Assigns one domU, and moves others if it must (an augmenting path). `tried`: the hosts from
/// which a domU was to be moved already.
fn place(
    n: usize,
    needs: &[MemoryDemand],
    free: &mut [u64],
    places: &mut [Option<usize>],
    tried: &mut [bool],
) -> bool {
    let allotments = needs[n].options.iter().copied().enumerate();
    for (
        rank,
        MemoryOnHost {
            host_index: host,
            size,
        },
    ) in allotments.clone()
    {
        if free[host] >= size {
            free[host] -= size;
            places[n] = Some(rank);
            return true;
        }
    }
    for (
        rank,
        MemoryOnHost {
            host_index: host,
            size,
        },
    ) in allotments
    {
        if std::mem::replace(&mut tried[host], true) {
            continue;
        }
        for other in 0..needs.len() {
            let Some(before) = places[other] else {
                continue;
            };
            let taken = needs[other].options[before];
            if taken.host_index != host || free[host] + taken.size < size {
                continue;
            }
            free[host] = free[host] + taken.size - size;
            places[other] = None;
            if place(other, needs, free, places, tried) {
                places[n] = Some(rank);
                return true;
            }
            free[host] = free[host] + size - taken.size;
            places[other] = Some(before);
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
