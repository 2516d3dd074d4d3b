//! Orders the migrations of `rebalance`, so that a home has room when its domU comes.

use crate::core::fleet::model::Fleet;
use crate::migration::batch::forecast::Visitor;

/// Lets the visitors of a host leave before its own domUs return. Where hosts have each other's
/// domUs, one goes first whose home has the memory for it.
pub(super) fn making_room_first(fleet: &Fleet, mut waiting: Vec<Visitor>) -> Vec<Visitor> {
    let domus = fleet.domus_named(waiting.iter().map(|visitor| &visitor.domu));
    let memory_of = |visitor: &Visitor| {
        let domu = domus.iter().find(|domu| domu.name == visitor.domu);
        let needs = domu.and_then(|domu| domu.start_needs_on(&visitor.home));
        needs.and_then(|needs| needs.memory).unwrap_or(0)
    };
    let mut free = fleet.free_memory();
    let mut ordered = Vec::new();
    while !waiting.is_empty() {
        let is_unblocked = |visitor: &Visitor| waiting.iter().all(|it| it.host != visitor.home);
        let fits = |visitor: &Visitor| {
            free.get(&visitor.home)
                .is_none_or(|mib| *mib >= memory_of(visitor))
        };
        let next = waiting
            .iter()
            .position(is_unblocked)
            .or_else(|| waiting.iter().position(fits));
        let visitor = waiting.remove(next.unwrap_or(0));
        let mib = memory_of(&visitor);
        free.entry(visitor.home.clone())
            .and_modify(|free| *free = free.saturating_sub(mib));
        free.entry(visitor.host.clone())
            .and_modify(|free| *free = free.saturating_add(mib));
        ordered.push(visitor);
    }
    ordered
}
