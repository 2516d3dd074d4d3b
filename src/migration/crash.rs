//! Detects and reports a guest that crashes as soon as it runs on the target. `xl migrate` calls
//! that a success.

use crate::core::migration::arrival::has_crashed;
use crate::core::report::advice::Advice;
use crate::core::report::event::Event;
use crate::core::view::{DomuView, known_to_differ_in_cpu};
use crate::host::context::Context;
use crate::msg;
use std::time::Duration;

/// How long a domU is watched on a host with another CPU or Xen. Between equal hosts a crash is so
/// rare that no migration waits for it.
const WATCHING_TIME: Duration = Duration::from_secs(3);

/// How long `xl` may take to create a new domain for a crashed guest with `on_crash="restart"`.
pub(crate) const RESTART_TIME: Duration = Duration::from_secs(5);

/// Whether the domU has crashed on the target. If the hosts differ in CPU or Xen, it waits for
/// [`WATCHING_TIME`] and looks again. `source` is the source before the migration.
pub(super) fn has_crashed_on_arrival(
    context: Context<'_>,
    source: &DomuView,
    target_before: &DomuView,
    target_after: &DomuView,
    inspect_target: impl FnOnce() -> Option<DomuView>,
) -> bool {
    if has_crashed(target_before, target_after) {
        return true;
    }
    if target_after.running_domain().is_none() || !known_to_differ_in_cpu(source, target_before) {
        return false;
    }
    context.sleep(WATCHING_TIME);
    inspect_target().is_some_and(|later| has_crashed(target_before, &later))
}

/// Reports the crash to a `migrate ALL` at once, so that it sends no more domUs there.
pub(crate) fn tell_batch_of_crash(context: Context<'_>, target: &DomuView) {
    context.emit(Event::Crashed {
        domu: target.domu.clone(),
        to: target.host.clone(),
    });
}

/// Prints the crash, with advice for a person on this host.
pub(super) fn report(context: Context<'_>, target: &DomuView, here: &DomuView) {
    let (domu, to) = (&target.domu, &target.host);
    let see = Advice::See(format!("{} dmesg", target.toolstack)).on(to);
    context.err(msg!(
        "Migration failed: {} crashed when it arrived on {}.\n  {}",
        domu,
        to,
        context.advice(&see, &here.host)
    ));
}
