//! Takes back what the other hosts know of a record that this one has lost. Old generations and the
//! fleet need no step here, because every answer and every list brings them.

use crate::core::fleet::model::Fleet;
use crate::core::inventory::Inventory;
use crate::core::lifecycle::events::PlacementEvent;
use crate::core::report::exit::Exit;
use crate::core::report::message::Message;
use crate::core::report::names;
use crate::core::stored::former_replica::FormerReplica;
use crate::host::context::Context;
use crate::host::placement;
use crate::host::store::record::{self, HostRecord};
use crate::msg;
use std::slice;

/// The result is [`Exit::Undecided`] until the operator accepts that the rest is lost.
pub(crate) fn take_back(context: Context<'_>, fleet: &Fleet) -> Result<Exit, Message> {
    let system = context.system;
    if !record::has_lost_a_change(system) {
        return Ok(Exit::Done);
    }
    record::update(system, |record| {
        for there in fleet.others.iter().flat_map(|other| &other.answer) {
            add_missing(record, &fleet.here, there);
        }
    })?;
    if record::is_begun_anew(system) {
        restore_takeovers(context, fleet);
    }
    if fleet.others.iter().any(|it| it.answer.is_ok()) {
        context.out(msg!("The record has what the other hosts know."));
    }
    for silent in fleet.others.iter().filter(|it| it.answer.is_err()) {
        context.warn(msg!(
            "Warning: {} has not answered. Stops and disk moves that only it knows of are missing, and so is a failover from it.",
            silent.host
        ));
    }
    context.err(msg!(
        "no domU starts here: {}",
        record::loss_note("").to_message()
    ));
    Ok(Exit::Undecided)
}

/// No other host stores a takeover. But a guest that runs here without a visit has one, unless this
/// is its home.
fn restore_takeovers(context: Context<'_>, fleet: &Fleet) {
    for domu in fleet.domus_including(&[]) {
        let here = domu.here();
        if here.running_domain().is_some()
            && here.state_entry.is_none()
            && let Some(home) = domu.home()
        {
            let (host, lost_hosts) = (here.host, slice::from_ref(home));
            placement::record(context, &domu, PlacementEvent::RunsOn { host, lost_hosts });
        }
    }
}

fn add_missing(record: &mut HostRecord, here: &Inventory, there: &Inventory) {
    for config in &here.configs {
        if let Some(mark) = there.marks.get(&config.domu) {
            record.add_mark(&config.domu, mark);
        }
    }
    for former in &there.former_replicas {
        let name = &former.resource;
        let is_shared = here.resource_config(name).is_some();
        let is_known = |it: &FormerReplica| it.resource == *name && it.host == former.host;
        // The moves of the others would outweigh the one that has left an old copy here.
        let mut moves = there.former_replicas.iter();
        let has_left = moves.any(|it| it.is_old_copy(name, &here.host));
        if is_shared
            && !has_left
            && former.now_on.is_empty()
            && former.may_run_a_domu(&here.host)
            && !record.former_replicas.iter().any(is_known)
        {
            record.former_replicas.push(FormerReplica {
                needs_outdating: false,
                ..former.clone()
            });
        }
    }
    let cancelled = there.cancelled_disk_jobs.iter().copied();
    names::add_missing(&mut record.cancelled_disk_jobs, cancelled);
}
