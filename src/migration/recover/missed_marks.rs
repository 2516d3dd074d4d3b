//! Sends the stop marks of this host to the hosts that have missed a `stop` or a `start`.

use crate::cli::common::Verbosity;
use crate::core::fleet::model::Fleet;
use crate::core::lifecycle::events::{PlacementEvent, changes};
use crate::core::report::names::DomuName;
use crate::host::context::Context;
use crate::host::placement;
use crate::migration::verbosity::VerbosityFilter;
use crate::{fleet, msg};

/// Sends the marks of this host to the hosts that have missed a `stop` or a `start`, because they
/// were down. With `only`, it does so for that domU alone.
pub(crate) fn resend_missed(context: Context<'_>, only: Option<&DomuName>, verbosity: Verbosity) {
    let mut marked_domus = placement::marks(context.system).into_keys();
    let has_mark_to_send = marked_domus.any(|domu| only.is_none_or(|only| *only == domu));
    if !has_mark_to_send || context.should_stop() {
        return;
    }
    // Without a name, the hosts are asked about all domUs.
    let names = Vec::from_iter(only.cloned());
    let Ok(fleet) = fleet::ask_all(context, &names) else {
        return;
    };
    let console = VerbosityFilter {
        console: context.console,
        verbosity,
    };
    resend_missed_in_fleet(context.with_console(&console), &fleet);
}

/// Like [`resend_missed`], with hosts that were asked already. It prints the result for each host
/// that is sent a mark, and returns whether any has taken one.
pub(crate) fn resend_missed_in_fleet(context: Context<'_>, fleet: &Fleet) -> bool {
    let mut has_told_any = false;
    for domu in fleet.domus_named(fleet.here.marks.keys()) {
        // If this host has the newest mark, the change has a write for each host that missed it.
        let change = changes(&domu, PlacementEvent::MarksCompared);
        // Any write that fails gives only a warning here.
        let failed_writes = match placement::save(context.system, &change) {
            Ok(failed_optional_writes) => failed_optional_writes,
            Err(failed_required_write) => vec![*failed_required_write],
        };
        for host in change.writes.iter().map(|write| &write.host) {
            if let Some(failed) = failed_writes.iter().find(|failed| failed.host == *host) {
                context.warn(msg!("Warning: {}", failed.error.message()));
                continue;
            }
            has_told_any = true;
            if domu.is_kept_off() {
                context.out(msg!("{} now keeps {} off.", host, domu.name));
            } else {
                context.out(msg!("{} no longer keeps {} off.", host, domu.name));
            }
        }
    }
    has_told_any
}
