//! Fits domUs into the free memory of the hosts that could start them.
//!
//! The domUs are taken in their start order. Each goes to the first of its hosts that has room. If
//! none has, the earlier ones are rearranged, and it is left out only if that does not help either.
//! So no domU is left down while all earlier ones and it could run.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::core::names::{DomuName, HostName};

/// How many placements are tried to make room for one domU. Bin packing can take for ever.
const MAX_SEARCH_STEPS: u32 = 20_000;

/// A domU that needs a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RoomRequest {
    pub domu: DomuName,
    /// The key of the start order.
    pub order: (bool, String),
    /// Its hosts, the preferred one first, each with the MiB that it needs there. Never empty.
    pub hosts: Vec<(HostName, u64)>,
}

/// Where the domUs go. Both lists are in the start order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RoomPlan {
    pub starts: Vec<(DomuName, HostName)>,
    pub without_room: Vec<RoomRequest>,
    /// The MiB that are left on each host.
    pub left_free: FreeMemory,
}

/// The MiB that each host can give. One that is missing has not told, and is taken to have room.
pub(crate) type FreeMemory = BTreeMap<HostName, u64>;

/// A request, and the index of the host that it has got.
type Placed<'a> = (&'a RoomRequest, usize);

impl RoomPlan {
    pub(crate) fn new(mut requests: Vec<RoomRequest>, free: &FreeMemory) -> RoomPlan {
        requests.sort_by(|one, other| (&one.order, &one.domu).cmp(&(&other.order, &other.domu)));
        let mut placed: Vec<Placed<'_>> = Vec::new();
        let mut left_free = free.clone();
        let mut without_room = Vec::new();
        for request in &requests {
            if let Some(choice) =
                (0..request.hosts.len()).find(|choice| take(&mut left_free, request, *choice))
            {
                placed.push((request, choice));
            } else if let Some(rearranged) = rearrange(&placed, request, free) {
                (placed, left_free) = rearranged;
            } else {
                without_room.push(request.clone());
            }
        }

        placed.sort_by_key(|(request, _)| (&request.order, &request.domu));
        let start = |(request, choice): &Placed<'_>| {
            (request.domu.clone(), request.hosts[*choice].0.clone())
        };
        RoomPlan {
            starts: placed.iter().map(start).collect(),
            without_room,
            left_free,
        }
    }

    pub(crate) fn host_of(&self, domu: &DomuName) -> Option<&HostName> {
        let (_, host) = self.starts.iter().find(|(name, _)| name == domu)?;
        Some(host)
    }

    /// The *share* of each host: the domUs that it starts, in their order.
    pub(crate) fn shares(&self) -> BTreeMap<&HostName, Vec<DomuName>> {
        let mut shares = BTreeMap::<_, Vec<_>>::new();
        for (domu, host) in &self.starts {
            shares.entry(host).or_default().push(domu.clone());
        }
        shares
    }
}

/// Takes the domU's memory from one of its hosts, if that has enough.
fn take(free: &mut FreeMemory, request: &RoomRequest, choice: usize) -> bool {
    let (host, needed) = &request.hosts[choice];
    match free.get_mut(host) {
        Some(left) if *left < *needed => false,
        Some(left) => {
            *left -= needed;
            true
        }
        None => true,
    }
}

fn give_back(free: &mut FreeMemory, request: &RoomRequest, choice: usize) {
    let (host, needed) = &request.hosts[choice];
    if let Some(left) = free.get_mut(host) {
        *left += needed;
    }
}

/// Searches for hosts for all that are placed and one more, and returns them with what is left.
fn rearrange<'a>(
    placed: &[Placed<'a>],
    more: &'a RoomRequest,
    free: &FreeMemory,
) -> Option<(Vec<Placed<'a>>, FreeMemory)> {
    let mut requests: Vec<&RoomRequest> = placed.iter().map(|(request, _)| *request).collect();
    requests.push(more);
    // A dead end shows soonest if those with the least choice and the most memory come first.
    requests.sort_by_key(|request| (request.hosts.len(), Reverse(request.hosts[0].1)));

    let mut free = free.clone();
    let mut chosen: Vec<Placed<'_>> = Vec::new();
    let mut first_choice = 0;
    for _ in 0..MAX_SEARCH_STEPS {
        let Some(request) = requests.get(chosen.len()) else {
            return Some((chosen, free));
        };
        match (first_choice..request.hosts.len()).find(|choice| take(&mut free, request, *choice)) {
            Some(choice) => {
                chosen.push((request, choice));
                first_choice = 0;
            }
            None => {
                let (previous, choice) = chosen.pop()?;
                give_back(&mut free, previous, choice);
                first_choice = choice + 1;
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn host(number: usize) -> HostName {
        format!("h{number}").parse().unwrap()
    }

    fn plan(domus: &[(u64, Vec<usize>)], free: &[u64]) -> RoomPlan {
        let requests = domus
            .iter()
            .enumerate()
            .map(|(number, (mib, hosts))| RoomRequest {
                domu: format!("g{number}").parse().unwrap(),
                order: (false, format!("{number:03}")),
                hosts: hosts.iter().map(|number| (host(*number), *mib)).collect(),
            });
        let free = free
            .iter()
            .enumerate()
            .map(|(number, mib)| (host(number), *mib));
        RoomPlan::new(requests.collect(), &free.collect())
    }

    fn all_fit(domus: &[(u64, Vec<usize>)], free: &[u64]) -> bool {
        let Some(((mib, hosts), rest)) = domus.split_first() else {
            return true;
        };
        hosts
            .iter()
            .filter(|host| free[**host] >= *mib)
            .any(|host| {
                let mut free = free.to_vec();
                free[*host] -= mib;
                all_fit(rest, &free)
            })
    }

    #[test]
    fn an_earlier_domu_makes_room_for_one_that_has_no_other_host() {
        let plan = plan(&[(4, vec![0, 1]), (4, vec![0])], &[4, 4]);
        let hosts: Vec<_> = plan.starts.into_iter().map(|(_, host)| host).collect();
        assert_eq!(hosts, [host(1), host(0)]);
    }

    #[test]
    fn a_search_without_an_end_is_given_up() {
        let plan = plan(&vec![(2, vec![0, 1, 2]); 61], &[41, 41, 41]);
        assert_eq!((plan.starts.len(), plan.without_room.len()), (60, 1));
    }

    #[test]
    fn a_domu_is_left_out_only_if_it_does_not_fit_with_the_earlier_ones() {
        let hosts = proptest::sample::subsequence(vec![0, 1, 2], 1..=3).prop_shuffle();
        let domus = proptest::collection::vec((1..6_u64, hosts), 0..8);
        let fleets = (domus, proptest::collection::vec(0..10_u64, 3));
        crate::core::property::check(500, fleets, |(domus, free)| {
            let plan = plan(&domus, &free);
            let (mut kept, mut left) = (Vec::new(), free.clone());
            for (number, domu) in domus.iter().enumerate() {
                let planned = plan.host_of(&format!("g{number}").parse().unwrap());
                kept.push(domu.clone());
                assert_eq!(planned.is_some(), all_fit(&kept, &free));
                match domu
                    .1
                    .iter()
                    .find(|number| planned == Some(&host(**number)))
                {
                    Some(number) => left[*number] -= domu.0,
                    None => drop(kept.pop()),
                }
            }
            assert_eq!(Vec::from_iter(plan.left_free.into_values()), left);
        });
    }
}
