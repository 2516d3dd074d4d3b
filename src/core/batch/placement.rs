//! Assigns domUs to hosts: each to the first host of its list with enough free memory. If there is
//! none, a domU that was assigned before is moved to another host of its own list.

use std::cmp::Reverse;

/// A domU that is to be assigned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Need {
    /// The memory that it needs.
    pub size: u64,
    /// The domU gets only the memory that the others leave.
    pub comes_last: bool,
    /// The hosts of its list, the preferred one first: indices in `free`. `None`: it may not migrate
    /// there.
    pub hosts: Vec<Option<usize>>,
}

/// Returns for each domU an index in its own list of hosts, or `None` if no host has enough memory.
/// `free`: the free memory of each host.
pub(crate) fn assign(needs: &[Need], free: &[u64]) -> Vec<Option<usize>> {
    // A domU with few hosts to choose from comes first, of several the largest.
    let mut order: Vec<usize> = (0..needs.len()).collect();
    let choices = |n: &usize| needs[*n].hosts.iter().flatten().count();
    order.sort_by_key(|n| (needs[*n].comes_last, choices(n), Reverse(needs[*n].size)));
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
    needs: &[Need],
    free: &mut [u64],
    places: &mut [Option<usize>],
    tried: &mut [bool],
) -> bool {
    let need = &needs[n];
    let hosts = need.hosts.iter().enumerate();
    let hosts = hosts.filter_map(|(rank, host)| Some((rank, (*host)?)));
    for (rank, host) in hosts.clone() {
        if free[host] >= need.size {
            free[host] -= need.size;
            places[n] = Some(rank);
            return true;
        }
    }
    for (rank, host) in hosts {
        if std::mem::replace(&mut tried[host], true) {
            continue;
        }
        let here = |o: &usize| places[*o].is_some_and(|rank| needs[*o].hosts[rank] == Some(host));
        let others: Vec<usize> = (0..needs.len())
            .filter(|o| here(o) && free[host] + needs[*o].size >= need.size)
            .collect();
        for other in others {
            let before = places[other];
            free[host] = free[host] + needs[other].size - need.size;
            places[other] = None;
            if place(other, needs, free, places, tried) {
                places[n] = Some(rank);
                return true;
            }
            free[host] = free[host] + need.size - needs[other].size;
            places[other] = before;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn need(size: u64, hosts: &[usize]) -> Need {
        Need {
            size,
            comes_last: false,
            hosts: hosts.iter().copied().map(Some).collect(),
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
