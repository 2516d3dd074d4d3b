//! Reads the volume groups of several hosts side by side, for `xen-migrate hosts`.

use super::hosts::{facts_in, read_answer};
use super::serve::DiskOrder;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::storage::lvm::VolumeGroup;
use crate::host::context::Context;
use crate::peer::root_login::RootLogin;
use crate::peer::root_program::{NOT_FOUND, first_step, program_here, step_call, step_call_here};

/// The groups in which a disk can be made, first on this host and then on each of the `others`.
pub(crate) fn usable_groups(
    context: Context<'_>,
    us: &HostName,
    others: &[&HostName],
) -> Vec<Result<Vec<VolumeGroup>, Message>> {
    let (system, program) = (context.system, program_here());
    let order = DiskOrder::Inspect {
        with_domus: false,
        with_records: false,
    };
    let hosts = [&[us], others].concat();
    let mut calls = vec![step_call_here(system, &order, context.common_options())];
    for host in others {
        let login = RootLogin::find_route(system, host);
        calls.push(step_call(&login, &program, &order));
    }
    let mut answers = Vec::new();
    for (host, output) in hosts.iter().zip(system.run_all(&calls, calls.len())) {
        let has_other_path = output.as_ref().is_ok_and(|it| it.code() == Some(NOT_FOUND));
        answers.push(if has_other_path {
            first_step(system, context.console, us, host, None, &order)
                .and_then(|contact| read_answer(contact.output))
        } else {
            read_answer(output)
        });
    }
    let usable = |answer| {
        let mut groups = facts_in(answer)?.groups;
        groups.retain(|group| !group.is_on_drbd);
        Ok(groups)
    };
    answers.into_iter().map(usable).collect()
}
