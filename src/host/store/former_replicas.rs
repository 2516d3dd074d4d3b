//! Reads the former replicas for `disk`, which has checked that they are readable.

use crate::core::stored::former_replica::FormerReplica;
use crate::host::store::declared::FORMER_REPLICAS;
use crate::system::System;

pub(crate) fn read(system: &dyn System) -> Vec<FormerReplica> {
    FORMER_REPLICAS.known_entries(system)
}
