//! The warnings about a migration that has passed its checks.

use crate::core::migration::{Migration, Transfer, precheck};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::view::{DomuView, network};
use crate::host::context::Context;
use crate::host::observe::inspect::ViewPurpose;
use crate::host::remember::inspect_host;
use crate::msg;
use crate::system::To;

pub(super) fn print_warnings(
    context: Context<'_>,
    source: &DomuView,
    target: Option<&DomuView>,
    migration: &Migration,
) {
    let is_cold = migration.transfer == Transfer::Cold;
    if let Some(target) = target {
        // Network settings may cut the guest off on the target.
        let mut notes = network::bridge_warnings(source, target);
        if is_cold {
            // A cold move restarts the guest, which gives each network card without `mac=` a new
            // address. Both the present addresses and the config are taken from the source.
            notes.extend(network::cards_without_mac(source, source));
        }
        for note in notes {
            let text = msg!("Warning: {}", note.what);
            context.print_with_advice(To::Warning, &text, &note.advice);
        }
    }
    if !is_cold {
        warn_of_live_migration(context, source, target, &migration.to);
    } else if let Some(what) = no_room_for_rollback(context, source, migration) {
        context.warn(msg!("Warning: {}", what));
    }
}

/// What a person should know of a live migration that is not refused.
fn warn_of_live_migration(
    context: Context<'_>,
    source: &DomuView,
    target: Option<&DomuView>,
    to: &HostName,
) {
    for what in target.map_or(Vec::new(), |target| precheck::cautions(source, target)) {
        context.warn(msg!("Warning: {}", what));
    }
    match target {
        // If the target's `reverse` has asked for the domU, that command has inspected both hosts,
        // and the domU is on its way back already. So neither warning of a missing key applies.
        _ if context.asked_by.is_some() => {}
        None => context.warn(msg!(
            "Warning: no migration key; {} was not checked.\n  {}",
            to,
            source.key_advice(to)
        )),
        Some(target) if precheck::has_no_way_back(source, target) => context.warn(msg!(
            "Warning: {} has no migration key, so {} cannot come back.\n  {}",
            to,
            source.domu,
            target.key_advice(&source.host).on(to)
        )),
        Some(_) => {}
    }
}

/// The warning that the source lacks the memory to start the domU again if a cold move fails.
fn no_room_for_rollback(
    context: Context<'_>,
    source: &DomuView,
    migration: &Migration,
) -> Option<Message> {
    let what = precheck::no_room_for_rollback(source)?;
    // A cold `reverse` runs on the target, which has only the view that the source has sent.
    if migration.is_reverse {
        return Some(what);
    }
    // This host is the source, and its view for sending has left out the free memory. So the
    // warning may be false, and a full view has to confirm it.
    let host_state = inspect_host(context).ok()?;
    let full = host_state.view(context.system, &source.domu, &[], ViewPurpose::General);
    precheck::no_room_for_rollback(&full.ok()?)
}
