//! Helpers for the tests of this folder.

use crate::core::drbd::testing::options;
use crate::core::drbd::{Fencing, Options, Replica, Role};
pub(crate) use crate::core::migration::testing::r0;
use crate::drbd::Events2State;
use crate::system::fake::recordings;

pub(crate) const OPEN: Options = options(true, Fencing::DontCare);
pub(crate) const PROTECTED: Options = options(false, Fencing::ResourceOnly);
pub(crate) const FENCED_PAIR: Options = options(true, Fencing::ResourceOnly);

/// The role here, and that of the first peer.
pub(crate) fn roles(replica: &Replica) -> (Role, Role) {
    (replica.role.clone(), replica.peers[0].role.clone())
}

pub(crate) fn recorded(name: &str) -> String {
    let found = all_recorded().into_iter().find(|(other, _)| other == name);
    found.unwrap_or_else(|| panic!("{name} is not recorded")).1
}

/// Name and text of every recording.
pub(crate) fn all_recorded() -> Vec<(String, String)> {
    recordings("drbd")
}

pub(crate) fn replica(state: &Events2State, name: &str) -> Replica {
    let found = state.replicas().into_iter().find(|r| r.resource == *name);
    found.unwrap_or_else(|| panic!("{name} is not in {state:?}"))
}
