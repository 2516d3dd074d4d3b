//! A domU that is started in place of its absent home starts here at boot too, and nowhere else.

use crate::core::fleet::{Domu, DrbdLink};
use crate::core::lifecycle::request::LifecycleRequest;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName};
use crate::core::snapshot::DomuSnapshot;
use crate::core::storage::all_resources_of;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::store::autostart_files::PlannedStart;
use crate::host::store::domu_notes;
use crate::msg;
use crate::peer::RemoteHost;

/// After a start by name. `host_state` and `others` are from before it.
pub(super) fn after_start(
    context: Context<'_>,
    host_state: &HostState,
    planned: &PlannedStart,
    others: &[DomuSnapshot],
) {
    let (system, us, domu) = (context.system, &host_state.host, &planned.domu);
    let mut absent = Vec::new();
    for name in all_resources_of(&planned.disks) {
        let links = host_state.drbd.absent_disks(name);
        absent.extend(links.iter().filter_map(DrbdLink::host).cloned());
    }
    if let Some(first) = absent.first() {
        let here = host_state.snapshot_to_permit(system, domu, &[]);
        // If no host that answers is its home, an absent one is.
        let home = Domu::of_several(&here, others).home().unwrap_or(first);
        if absent.iter().any(|host| host.same_host(home)) {
            note(context, us, domu, home, us);
        }
    }
    for there in others.iter().filter(|it| it.taken_over_from().is_some()) {
        inherit(context, us, there);
        let peer = RemoteHost::new(system, us, &there.host);
        if let Err(error) = peer.lifecycle(domu, &LifecycleRequest::EndTakeOver) {
            context.warn(msg!("Warning: {}", error.message()));
        }
    }
}

/// After this host has started or fetched a domU that `last` had.
pub(crate) fn inherit(context: Context<'_>, us: &HostName, last: &DomuSnapshot) {
    if let Some(home) = last.taken_over_from().filter(|home| !home.same_host(us)) {
        note(context, us, &last.domu, home, us);
    }
}

/// Saves the takeover on `runner`, the host that has the domU.
pub(crate) fn note(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    home: &HostName,
    runner: &HostName,
) {
    let noted = if runner == us {
        domu_notes::take_over(context.system, domu, home)
    } else {
        let request = LifecycleRequest::TakeOver(home.clone());
        let answer = RemoteHost::new(context.system, us, runner).lifecycle(domu, &request);
        answer.map_err(|error| error.message())
    };
    if let Err(why) = noted {
        warn(context, domu, runner, why);
    }
}

pub(crate) fn warn(context: Context<'_>, domu: &DomuName, host: &HostName, why: Message) {
    context.warn(msg!(
        "Warning: {} will not start at boot on {}: {}",
        domu,
        host,
        why
    ));
}
