//! Works on the views that this host and its peers have given for `check`: adds what they lack,
//! and for `--sync` brings the peers up to date.
//!
//! `here` is this host's inventory, and `answers` has those of the peers. Each has a view of
//! the checked domUs.

use crate::check::decide::CheckedDomu;
use crate::cli::status::CheckArgs;
use crate::core::fleet::model::HostAnswer;
use crate::core::inventory::Inventory;
use crate::core::report::exit::CommandResult;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::standby::delivery::SyncCause;
use crate::core::view::DomuView;
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, ViewPurpose};
use crate::host::peers::inquiries::Inquiries;
use crate::msg;
use crate::standby;
use std::collections::BTreeMap;

/// The views in an inventory. They are in `health`, the part that `check` asks for.
pub(super) fn views_in(inventory: &Inventory) -> &[DomuView] {
    match &inventory.health {
        Some(health) => health.views.as_slice(),
        None => &[],
    }
}

fn views_in_mut(inventory: &mut Inventory) -> &mut [DomuView] {
    match &mut inventory.health {
        Some(health) => health.views.as_mut_slice(),
        None => &mut [],
    }
}

fn view_of<'a>(inventory: &'a mut Inventory, domu: &DomuName) -> Option<&'a mut DomuView> {
    let mut views = views_in_mut(inventory).iter_mut();
    views.find(|view| view.domu == *domu)
}

/// Takes a domU's view here again if it runs on a peer with resources that the view lacks,
/// as when it has got a new disk there.
pub(super) fn add_disks_of_peers(
    context: Context<'_>,
    host_state: &HostState,
    here: &mut Inventory,
    answers: &[HostAnswer],
) -> CommandResult<()> {
    let inventories = answers.iter().filter_map(|peer| peer.answer.as_ref().ok());
    for there in inventories.flat_map(views_in) {
        if there.running_domain().is_some()
            && let Some(local) = view_of(here, &there.domu)
            && there.resources().any(|name| local.replica(name).is_none())
        {
            let resources: Vec<ResourceName> = there.resources().cloned().collect();
            *local = host_state.view(
                context.system,
                &there.domu,
                &resources,
                ViewPurpose::General,
            )?;
        }
    }
    Ok(())
}

/// Completes the views with the details that the checks of a migration need, such as the CPUID.
/// The first pass collects the questions for all possible migrations, and the second stores the
/// replies.
pub(super) fn add_details(context: Context<'_>, here: &mut Inventory, answers: &mut [HostAnswer]) {
    let this_host = here.host.clone();
    let mut inquiries = Inquiries::default();
    for_each_migration(here, answers, |source, target, peer| {
        inquiries.add(source, target, peer)
    });
    let details = inquiries.ask(context.system, &this_host, None);
    for_each_migration(here, answers, |source, target, _| {
        details.add_to_views(source, target)
    });
}

/// Calls `visit` with the source, the target and the peer of each migration that could begin now.
fn for_each_migration(
    here: &mut Inventory,
    answers: &mut [HostAnswer],
    mut visit: impl FnMut(&mut DomuView, &mut DomuView, &HostName),
) {
    let mut local_views: BTreeMap<DomuName, &mut DomuView> = views_in_mut(here)
        .iter_mut()
        .map(|view| (view.domu.clone(), view))
        .collect();
    for HostAnswer { host, answer } in answers {
        let Ok(inventory) = answer else { continue };
        for there in views_in_mut(inventory) {
            match local_views.get_mut(&there.domu) {
                Some(local) if local.running_domain().is_some() => visit(local, there, host),
                Some(local) if there.running_domain().is_some() => visit(there, local, host),
                _ => {}
            }
        }
    }
}

/// Brings the configs and stop marks of the checked domUs up to date, here and on each peer that
/// has answered. Unlike [`send_lists`], this also reaches a peer that takes no lists.
pub(super) fn sync_configs_and_marks(
    context: Context<'_>,
    here: &mut Inventory,
    answers: &mut [HostAnswer],
) {
    for HostAnswer { host, answer } in answers {
        let Ok(inventory) = answer else { continue };
        for there in views_in_mut(inventory) {
            if let Some(local) = view_of(here, &there.domu)
                && let Err(why) = standby::configs::sync(context.system, local, there, host)
            {
                context.err(msg!("{}: {}", local.domu, why));
            }
        }
    }
}

/// Sends this host's list of domUs to its standbys.
pub(super) fn send_lists(context: Context<'_>, args: &CheckArgs, domus: &[CheckedDomu]) {
    let cause = SyncCause::Operator {
        domus: domus.iter().map(|checked| checked.domu.clone()).collect(),
        peer: args.peer.clone(),
    };
    if let Err(why) = standby::send::sync(context, &cause) {
        context.err(msg!("cannot send the list of domUs: {}", why));
    }
}
