//! Takes back what the other hosts know of a record that this one has lost. Old generations and the
//! fleet need no step here, because every answer and every list brings them.

use crate::core::fleet::Fleet;
use crate::core::inventory::Inventory;
use crate::core::report::message::Message;
use crate::core::stored::former_replica::FormerReplica;
use crate::host::context::Context;
use crate::host::store::record::{self, HostRecord};
use crate::msg;

pub(crate) fn take_back(context: Context<'_>, fleet: &Fleet) -> Result<(), Message> {
    let system = context.system;
    if !record::has_lost_a_change(system) {
        return Ok(());
    }
    record::update(system, |record| {
        for there in fleet.others.iter().flat_map(|other| &other.answer) {
            add_missing(record, &fleet.here, there);
        }
    })?;
    if fleet.others.iter().any(|it| it.answer.is_ok()) {
        context.out(msg!("The record has what the other hosts know."));
    }
    for silent in fleet.others.iter().filter(|it| it.answer.is_err()) {
        context.warn(msg!(
            "Warning: {} has not answered. Stops and disk moves that only it knows of are missing, and so is a failover from it.",
            silent.host
        ));
    }
    if let Err(why) = record::read(system) {
        context.err(msg!("no domU starts here: {}", why.to_message()));
    }
    Ok(())
}

fn add_missing(record: &mut HostRecord, here: &Inventory, there: &Inventory) {
    for config in &here.configs {
        if let Some(mark) = there.marks.get(&config.domu) {
            record.add_mark(&config.domu, mark);
        }
    }
    for former in &there.former_replicas {
        let name = &former.resource;
        let is_shared = here.configured.iter().any(|it| it.resource == *name);
        let is_known = |it: &FormerReplica| it.resource == *name && it.host.same_host(&former.host);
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
    for id in &there.cancelled_disk_jobs {
        if !record.cancelled_disk_jobs.contains(id) {
            record.cancelled_disk_jobs.push(*id);
        }
    }
}
