//! Saves what later commands must know of a failover that has started its domU: which data counts,
//! that the domU belongs on this host now, and which hosts are dead.

use crate::core::failover::Declaration;
use crate::core::fleet::model::Domu;
use crate::core::lifecycle::events::PlacementEvent;
use crate::core::report::names::HostName;
use crate::core::start::DiskDoubt;
use crate::core::storage::DiskView;
use crate::core::stored::stale_generations::{Entry, EntryCause};
use crate::core::view::DomuView;
use crate::failover::declare::save_declaration;
use crate::failover::facts::CheckedFailover;
use crate::host::context::Context;
use crate::host::placement;
use crate::host::stale_generations::own_entries;
use crate::msg;
use crate::system::To;
use crate::system::console::RedirectedConsole;

/// Saves the records of a successful start.
pub(super) fn record_start(context: Context<'_>, us: &HostName, checked: &CheckedFailover<'_>) {
    let domu = checked.domu_in_fleet();
    accept_old_data(context, checked);
    let command = placement::stop_or_start_command(context, domu.here().host);
    placement::record(context, &domu, PlacementEvent::Started(&command));
    // Pacemaker decides itself where a domU belongs, and has its own rules for absent hosts.
    if checked.plan.permit.cause().is_for_cluster() {
        return;
    }
    record_that_it_runs_here(context, &domu, checked);
    // With the declaration, later starts need not wait for the dead hosts.
    if checked.relies_on_dead_hosts() {
        let (hosts, disks) = (&checked.plan.dead_hosts, &checked.plan.dead_peer_resources);
        let mut declaration = Declaration::of_hosts(hosts);
        declaration.cover(&domu.name, disks);
        save_declaration(context, us, &declaration);
    }
}

/// The domU goes on from its data here, so what calls that old no longer holds. The other hosts
/// get the consent with the next list.
fn accept_old_data(context: Context<'_>, checked: &CheckedFailover<'_>) {
    let (mut accepted, here) = (Vec::new(), &checked.view);
    for doubt in checked.plan.permit.doubts() {
        if let DiskDoubt::OldData(old) = doubt {
            let mut entry = Entry::new(EntryCause::Accepted, old.clone());
            let is_shared = here.shared_replica(&old.resource).is_some();
            entry.domu = is_shared.then(|| here.domu.clone());
            accepted.push(entry);
        }
    }
    if accepted.is_empty() {
        return;
    }
    if let Err(why) = own_entries::record_all(context.system, accepted) {
        context.warn(msg!("Warning: {}", why));
    }
}

/// The operator wants a domU that runs already. With its stop mark, nothing would miss it later.
pub(super) fn end_interrupted_stop(context: Context<'_>, here: &DomuView) {
    if here.is_kept_off() {
        let command = placement::stop_or_start_command(context, &here.host);
        placement::record(context, &Domu::of(here), PlacementEvent::Started(&command));
    }
}

/// Records that the domU runs on this host. If its home is *lost*, which means that it cannot run
/// the domU, a takeover begins.
fn record_that_it_runs_here(context: Context<'_>, domu: &Domu<'_>, checked: &CheckedFailover<'_>) {
    // The dead hosts are lost. If the start relies on their death, so is the home, even if it
    // answers: it may have lost its disk.
    let lost_home = domu.home().filter(|_| checked.relies_on_dead_hosts());
    let dead_hosts = checked.plan.dead_hosts.iter();
    let lost: Vec<HostName> = dead_hosts.chain(lost_home).cloned().collect();
    // A write that fails is only a warning, which must get past the `--quiet` of `failover ALL`.
    let as_error = |_, line: &str| context.console.say(To::Err, line);
    let console = RedirectedConsole::new(context.console, &as_error);
    let context = context.with_console(&console);
    let event = PlacementEvent::RunsOn {
        host: domu.here().host,
        lost_hosts: &lost,
    };
    placement::record(context, domu, event);
    let disks = &checked.planned_start().disks;
    if disks.iter().any(DiskView::is_local) {
        placement::record(context, domu, PlacementEvent::RunsOnLocalDisks);
    }
}
