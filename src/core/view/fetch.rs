//! Which hosts may *fetch* a domU from this one: ask this host to migrate it to them, as `reverse`
//! does.

use crate::core::report::names::HostName;
use crate::core::stored::state_file::StateEntry;
use crate::core::view::DomuView;

impl DomuView {
    /// Whether `host` may fetch the domU from here.
    pub(crate) fn may_be_fetched_by(&self, host: &HostName) -> bool {
        let by_files =
            may_fetch_by_files(self.table_hosts.as_deref(), self.state_entry.as_ref(), host);
        if let Some(may_fetch) = by_files {
            return may_fetch;
        }
        // No file here knows the domU, so it was started here by a failover or at boot. Any host
        // that has all of its disks may be its home.
        !self.domains.is_empty() && self.has_all_disks_on(host)
    }
}

/// Whether `host` may fetch a domU, judging only by the domU's entries in this host's files. It may
/// if the table entry names it, or if the domU is visiting from it. `None`: the domU has neither a
/// table entry nor a state entry, so [`DomuView::may_be_fetched_by`] has to decide.
pub(crate) fn may_fetch_by_files(
    table_hosts: Option<&[HostName]>,
    state_entry: Option<&StateEntry>,
    host: &HostName,
) -> Option<bool> {
    if table_hosts.is_none() && state_entry.is_none() {
        return None;
    }
    let is_in_table = table_hosts.is_some_and(|hosts| hosts.contains(host));
    let has_come_from = state_entry.is_some_and(|state_entry| state_entry.is_visiting_from(host));
    Some(is_in_table || has_come_from)
}
