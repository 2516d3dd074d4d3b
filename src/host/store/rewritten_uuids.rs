//! Stores the aliases about bitmap UUIDs that a resync has rewritten, one for each resource and peer.
//!
//! The bitmap UUID that DRBD keeps for a dead peer proves that the peer has stayed away. A resync
//! between the surviving hosts can replace that UUID. The alias says which earlier UUID the new one
//! stands for, so that the proof still holds. See [`crate::core::stored::absence`].

use crate::core::report::names::{HostName, ResourceName};
use crate::core::stored::absence::RewrittenUuids;
use crate::host::store::record;
use crate::system::{Look, System};

/// The alias for this resource and the absent peer `host`.
pub(crate) fn find(
    system: &dyn Look,
    resource: &ResourceName,
    host: &HostName,
) -> Option<RewrittenUuids> {
    let mut all = record::known(system).rewritten_uuids.clone().into_iter();
    all.find(|recorded| recorded.resource == *resource && recorded.host == *host)
}

/// Replaces what was recorded for that resource and peer. An error is only logged: without the alias, a
/// start is refused.
pub(crate) fn save(system: &dyn System, new: RewrittenUuids) {
    let saved = record::update(system, |record| {
        let all = &mut record.rewritten_uuids;
        all.retain(|old| old.resource != new.resource || old.host != new.host);
        all.push(new.clone());
    });
    system.log_error(saved);
}
