//! Reads the volume groups of several hosts side by side, for `xen-migrate hosts`.

use super::hosts::{facts_in, read_answer};
use super::order::AdminOrder;
use super::serve;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::storage::lvm::VolumeGroup;
use crate::host::context::Context;
use crate::peer::root_program::first_steps;

/// The groups in which a disk can be made, first on this host and then on each of the `others`.
pub(crate) fn usable_groups(
    context: Context<'_>,
    us: &HostName,
    others: &[&HostName],
) -> Vec<Result<Vec<VolumeGroup>, Message>> {
    let order = AdminOrder::Inspect {
        with_domus: false,
        with_records: false,
    };
    let mut answers = vec![serve::perform(context, &order)];
    let others = Vec::from_iter(others.iter().copied().cloned());
    for contact in first_steps(context.system, context.console, us, &others, None, &order) {
        answers.push(contact.and_then(|it| read_answer(it.output)));
    }
    let usable = |answer| {
        let mut groups = facts_in(answer)?.groups;
        groups.retain(|group| !group.is_on_drbd);
        Ok(groups)
    };
    answers.into_iter().map(usable).collect()
}
