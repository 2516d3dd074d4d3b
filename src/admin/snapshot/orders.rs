//! Gives several hosts their orders for a snapshot at the same time.

use crate::admin::engine::hosts::AdminHosts;
use crate::admin::engine::order::{AdminOrder, SnapshotOrder};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;

pub(super) fn order_each<'a>(
    hosts: &AdminHosts<'_>,
    names: impl IntoIterator<Item = &'a HostName>,
    order_for: impl Fn(&HostName) -> SnapshotOrder,
) -> Result<(), Message> {
    let with_order = |host: &HostName| (host.clone(), AdminOrder::Snapshot(order_for(host)));
    hosts.order_all(&Vec::from_iter(names.into_iter().map(with_order)))
}
