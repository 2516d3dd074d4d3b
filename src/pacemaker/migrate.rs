//! The actions `migrate_to` and `migrate_from`: live migration between two hosts of the cluster.
//!
//! Pacemaker calls the resource agent with `migrate_to` on the source, which does the migration,
//! and then with `migrate_from` on the target, which confirms it.

use crate::cli::migrate::MigrateFlags;
use crate::core::config::migrate_options;
use crate::core::drbd::Replication;
use crate::core::fencing::{ClusterView, PeerInCluster};
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::names::DomuName;
use crate::core::storage::all_resources_of;
use crate::core::stored::state_file::MigrationState;
use crate::host::act::connections::stuck;
use crate::host::context::Context;
use crate::host::observe::cluster_status;
use crate::host::observe::inspect::HostState;
use crate::host::remember::inspect_host;
use crate::host::store::{domu_lock, state_file};
use crate::migration::{recover, send};
use crate::msg;
use crate::pacemaker::{AgentParameters, monitor, read_state_entry};
use std::time::Duration;

/// The action `migrate_to`: sends the domU to the host that Pacemaker has chosen.
pub(super) fn migrate_to(context: Context<'_>, parameters: &AgentParameters) -> CommandResult<()> {
    let domu = &parameters.domu;
    let Some(target) = &parameters.target else {
        let why = msg!("the target of the migration is missing");
        return Err(Failure::new(Exit::Usage, why));
    };
    let host_state = wait_until_ready(context, parameters)?;
    let options = match host_state.table.entry(domu) {
        Some(entry) => entry.options.clone(),
        None => migrate_options::default_options(host_state.toolstack),
    };
    let options = migrate_options::check(host_state.toolstack, &options)
        .map_err(|why| failed(why.to_string()))?;
    let migrate_flags = &MigrateFlags {
        // The cluster has decided that the domU leaves, so a long pause of the guest does not
        // cancel the migration.
        never_cancel: true,
        ..MigrateFlags::default()
    };
    let context = Context {
        migrate_flags,
        ..context
    };
    // drbd.conf has only just been read, so `send` need not read it again.
    let attempt = || send::send(context, &host_state, domu, target, &options);
    let mut result = attempt();
    // The target refuses if it once died while it was sending the domU to this host. `recover` ends
    // that old migration, and then a second attempt can succeed.
    let is_refused = result.as_ref().is_err_and(|why| why.exit == Exit::Refused);
    if is_refused && recover::end_interrupted_migration(context, domu).is_ok() {
        result = attempt();
    }
    if matches!(result, Ok(Exit::Done)) {
        return Ok(());
    }
    // Something has gone wrong, but Pacemaker only has to know whether the domU has left.
    let entry = read_state_entry(context, domu)?.filter(|entry| entry.host == *target);
    let state = entry.map(|entry| entry.state);
    // The domU is running on the target. `migrate_from` does the rest of the cleanup.
    if state == Some(MigrationState::Away) {
        return Ok(());
    }
    // The target was lost after it had received everything, so the domU may run there. This is
    // reported as a success: then Pacemaker asks the target, or fences it and starts the domU
    // again. After a failure, it would leave the domU blocked here and not running.
    if state == Some(MigrationState::Leaving) && !monitor::runs_here(context, domu)? {
        return Ok(());
    }
    match result {
        Err(why) => Err(why),
        // `send` has printed what went wrong, and has only returned an exit code.
        Ok(_) => Err(failed(msg!("{} is still running here", domu))),
    }
}

/// Waits until no disk of the domU resyncs and no process, such as [`recover_in_background`], holds
/// its lock. Waits for half of the timeout at most, and returns this host as it is then.
///
/// Pacemaker migrates a domU back as soon as its host is up. Without the wait that would be
/// refused, and Pacemaker does not try again until the operator cleans up the resource.
fn wait_until_ready(
    context: Context<'_>,
    parameters: &AgentParameters,
) -> CommandResult<HostState> {
    let pause = Duration::from_secs(5);
    let poll = context.poll((parameters.timeout / 2).saturating_sub(pause), pause);
    loop {
        let host_state = inspect_host(context)?;
        let (_, disks) = host_state.find_config(context.system, &parameters.domu);
        let replicas = all_resources_of(&disks)
            .into_iter()
            .filter_map(|name| host_state.drbd.kernel_replica(name));
        let mut volumes = replicas.flat_map(|r| &r.peers).flat_map(|p| &p.volumes);
        let is_resyncing = volumes.any(|volume| {
            use Replication::{SyncSource, SyncTarget};
            matches!(volume.replication, SyncSource | SyncTarget)
        });
        let is_resyncing =
            is_resyncing && !stuck::end_of_domu(context, &host_state, &parameters.domu).is_any_left;

        let lock = domu_lock::lock_name(&parameters.domu);
        let is_busy = context.system.lock_holder(&lock).is_some();
        let is_ready = !is_resyncing && !is_busy;
        if is_ready || !poll.pause() {
            return Ok(host_state);
        }
    }
}

/// The action `migrate_from`, on the target: checks that the domU runs here, and cleans up.
pub(super) fn migrate_from(
    context: Context<'_>,
    parameters: &AgentParameters,
) -> CommandResult<()> {
    let domu = &parameters.domu;
    let runs_here = monitor::monitor(context, parameters)?;
    if !runs_here {
        return Err(failed(msg!("{} is not running here", domu)));
    }
    if read_state_entry(context, domu)?.is_some_and(|entry| entry.is_unfinished()) {
        recover::end_interrupted_migration(context, domu)?;
    }
    // The cluster knows where the domU runs, so the entry of a finished migration is not needed.
    // If the source is lost, the entry is still unfinished, and stays for `recover_in_background`.
    if read_state_entry(context, domu)?.is_some_and(|entry| !entry.is_unfinished()) {
        state_file::remove_entry(context.system, domu)?;
    }
    Ok(())
}

/// Runs `recover` in the background when the other host of an interrupted migration is back. Until
/// then, DRBD may refuse to connect, because its options differ between the hosts. The action
/// `monitor` calls this, and cannot wait, because `recover` may take longer than its timeout.
pub(super) fn recover_in_background(context: Context<'_>, domu: &DomuName) {
    let system = context.system;
    let Ok(Some(entry)) = read_state_entry(context, domu) else {
        return;
    };
    let is_busy = || system.lock_holder(&domu_lock::lock_name(domu)).is_some();
    let is_back = || {
        cluster_status::view_of_host(system, &entry.host)
            == ClusterView::Quorum(PeerInCluster::Online)
    };
    if !entry.is_unfinished() || is_busy() || !is_back() {
        return;
    }
    let mut argv = vec!["xen-migrate".to_string()];
    argv.extend(context.common_options());
    argv.extend(["recover".to_string(), domu.to_string()]);
    if let Err(why) = system.spawn_daemon(&argv) {
        system.log(&format!("{domu}: {why}"));
    }
}
