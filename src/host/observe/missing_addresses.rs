//! Finds the resources that lack their address, and the links that DRBD 8.4 has given up for that.
//!
//! DRBD 9 keeps trying without its address. The timer does that in the place of DRBD 8.4, see
//! `act/connections/resume.rs`. So such a link is no different from a cut one, whether the address
//! is missing or back, and it is shown as `Connecting` to everything that decides. Only one
//! that could not be resumed is StandAlone, because it will not meet its peer.

use super::addresses;
use super::inspect::DrbdState;
use crate::core::drbd::{Connection, DrbdVersion, Replica};
use crate::core::report::names::ResourceName;
use crate::drbd::kernel_log;
use crate::host::store::boot_record::{self, GivenUp};
use crate::system::Look;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

impl DrbdState {
    /// Marks the replicas that have given up, and returns the missing address of each resource that
    /// has given up or is down. It runs no program unless one is down, or StandAlone on DRBD 8.4.
    pub(super) fn find_missing_addresses(
        &self,
        system: &dyn Look,
        replicas: &mut [Replica],
    ) -> BTreeMap<ResourceName, IpAddr> {
        if self.major_version == Some(DrbdVersion::V84) {
            mark_given_up(system, replicas);
        }
        let at_work = replicas.iter().filter(|it| it.is_up() && !it.has_given_up);
        let at_work = BTreeSet::from_iter(at_work.map(|it| &it.resource));
        let present = LazyCell::new(|| addresses::read(system));
        let mut missing = BTreeMap::new();
        for (name, needed) in &self.conf.own_addresses {
            if !at_work.contains(name)
                && let Some(present) = &*present
                && let Some(address) = needed
                    .iter()
                    .find(|it| present.get(it).is_none_or(|it| !it.can_bind))
            {
                missing.insert(name.clone(), *address);
            }
        }
        missing
    }
}

fn mark_given_up(system: &dyn Look, replicas: &mut [Replica]) {
    let logged = LazyCell::new(|| kernel_log::lacked_address(system));
    let recorded = LazyCell::new(|| boot_record::read(system).given_up.clone());
    for replica in replicas.iter_mut().filter(|it| it.is_standalone()) {
        replica.has_given_up = match logged.get(&replica.resource) {
            Some(lacked_address) => *lacked_address,
            None => recorded.contains_key(&replica.resource),
        };
        if replica.has_given_up && recorded.get(&replica.resource) != Some(&GivenUp::NotResumed) {
            for peer in &mut replica.peers {
                peer.connection = Connection::Connecting;
            }
        }
    }
}
