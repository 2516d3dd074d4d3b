//! Fits domUs into the free memory of the hosts that could start them.
//!
//! They get it in their start order, so none is left down while all earlier ones and it could run.

use std::collections::BTreeMap;

use crate::core::packing::{self, MemoryOnHost, UNLIMITED_MIB};
use crate::core::report::names::{DomuName, HostName};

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

impl RoomPlan {
    pub(crate) fn new(mut requests: Vec<RoomRequest>, free: &FreeMemory) -> RoomPlan {
        requests.sort_by(|one, other| (&one.order, &one.domu).cmp(&(&other.order, &other.domu)));
        let choices = choose_hosts(&requests, free);
        let mut plan = RoomPlan {
            left_free: free.clone(),
            ..RoomPlan::default()
        };
        for (request, choice) in requests.into_iter().zip(choices) {
            let Some(choice) = choice else {
                plan.without_room.push(request);
                continue;
            };
            let (host, needed) = &request.hosts[choice];
            if let Some(left) = plan.left_free.get_mut(host) {
                *left -= needed;
            }
            plan.starts.push((request.domu, host.clone()));
        }
        plan
    }

    pub(crate) fn host_of(&self, domu: &DomuName) -> Option<&HostName> {
        let (_, host) = self.starts.iter().find(|(name, _)| name == domu)?;
        Some(host)
    }

    /// The planned domUs, and those that wait for room. They get it if another one fails to start.
    pub(crate) fn domus(&self) -> Vec<DomuName> {
        let planned = self.starts.iter().map(|(domu, _)| domu);
        let without_room = self.without_room.iter().map(|request| &request.domu);
        planned.chain(without_room).cloned().collect()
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

/// For each request, the index in its `hosts` of the one that has room for it.
fn choose_hosts(requests: &[RoomRequest], free: &FreeMemory) -> Vec<Option<usize>> {
    let mut indices = BTreeMap::new();
    let mut free_by_index = Vec::new();
    let mut demands = Vec::new();
    for request in requests {
        let mut demand = Vec::new();
        for (host, size) in &request.hosts {
            let host_index = *indices.entry(host).or_insert_with(|| {
                free_by_index.push(free.get(host).copied().unwrap_or(UNLIMITED_MIB));
                free_by_index.len() - 1
            });
            demand.push(MemoryOnHost {
                host_index,
                size: *size,
            });
        }
        demands.push(demand);
    }
    packing::assign(&demands, &free_by_index)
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
