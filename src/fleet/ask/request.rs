//! The request that is sent to each host of the fleet.

use crate::core::fleet::model::HostAnswer;
use crate::core::inventory::{Inventory, InventoryScope};
use crate::core::report::names::{DomuName, HostName};

/// What is asked of each host.
pub(crate) struct FleetRequest {
    /// One request is sent for each scope. Only `check` has several: see [`Inventory::merged_with`].
    pub scopes: Vec<InventoryScope>,
    pub without_key: WithoutKey,
    /// These hosts are not asked: they have failed earlier in this command, or have answered the
    /// same request of another host.
    pub known_answers: Vec<HostAnswer>,
    /// Each host is also asked whether it can reach these, which are said to be dead. That takes as
    /// long as waiting for them here, so the two waits overlap.
    pub said_to_be_dead: Vec<HostName>,
}

/// What happens if this host has no migration key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WithoutKey {
    /// No host is contacted, and each counts as unanswered.
    AskNobody,
    /// Tries to log in all the same: a host that is up refuses the login, and a dead one does not
    /// respond.
    ConnectAnyway,
}

impl FleetRequest {
    /// The request about these domUs, or about all if there are none.
    pub(crate) fn about(
        here: &Inventory,
        domus: &[DomuName],
        without_key: WithoutKey,
    ) -> FleetRequest {
        // The request names each domU's resources, because a peer without its config would not know
        // them.
        let mut scope = InventoryScope::of_domus(domus);
        for (domu, resources) in &mut scope.domus {
            resources.extend(
                here.config(domu)
                    .into_iter()
                    .flat_map(|it| it.resources.clone()),
            );
        }
        FleetRequest::new(vec![scope], without_key)
    }

    pub(crate) fn new(scopes: Vec<InventoryScope>, without_key: WithoutKey) -> FleetRequest {
        FleetRequest {
            scopes,
            without_key,
            known_answers: Vec::new(),
            said_to_be_dead: Vec::new(),
        }
    }
}
