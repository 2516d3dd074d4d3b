//! Reads the data generations of the resources that have three or more disks.

use crate::core::drbd::Replica;
use crate::core::names::unique;
use crate::core::snapshot::DomuSnapshot;
use crate::drbd::get_gi;
use crate::host::observe::inspect::DrbdState;
use crate::system::System;

impl DrbdState {
    /// Sets [`Replica::data_generation`] where there is a connected disk to compare it with.
    pub(crate) fn add_generations<'a>(
        &self,
        system: &dyn System,
        replicas: impl IntoIterator<Item = &'a mut Replica>,
    ) {
        let mut wanted: Vec<&mut Replica> = replicas.into_iter().collect();
        wanted.retain(|replica| self.is_compared(replica));
        let names = unique(wanted.iter().map(|replica| replica.resource.clone()));
        let generations = get_gi::generations(system, &names);
        for replica in wanted {
            replica.data_generation = generations.get(&replica.resource).cloned();
        }
    }

    /// Whether the replica is to have a [`Replica::data_generation`].
    pub(crate) fn is_compared(&self, replica: &Replica) -> bool {
        self.file(&replica.resource)
            .is_some_and(|file| replica.needs_comparing(file))
    }
}

/// The own and the shared replicas of a domU, for [`DrbdState::add_generations`].
pub(crate) fn replicas_of(snapshot: &mut DomuSnapshot) -> impl Iterator<Item = &mut Replica> {
    let own = snapshot.replicas.iter_mut();
    own.chain(&mut snapshot.shared_replicas)
        .map(|seen| &mut seen.replica)
}
