//! The action `start` of the resource agent: starts the domU as soon as it is certain that no other
//! host runs it. The action `validate-all` is here, too.
//!
//! The usual start is tried first. If it is refused while DRBD is not connected to some hosts, the
//! *missing peers*, there are two more ways. If the cluster shows all of them as down, the domU is
//! started as in a failover. If all of them say over ssh that their data is unusable, it is started
//! without them. Unlike an absent host, a missing peer need not have a disk.

use crate::core::drbd::links::links;
use crate::core::fencing::DataState;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::start::StartCause;
use crate::core::storage::all_resources_of;
use crate::failover;
use crate::host::context::Context;
use crate::host::observe::cluster_status;
use crate::host::observe::inspect::{self, DrbdState};
use crate::host::store::state_file;
use crate::migration::recover;
use crate::migration::replicas::{self, RepairScope};
use crate::msg;
use crate::pacemaker::{AgentParameters, read_state_entry};
use crate::peer::RemoteHost;
use crate::start::single;
use std::time::Duration;

/// The time between two attempts. DRBD may connect, or a host be fenced, within seconds.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The argument `trust_quorum` of the agent's starts. A quorum keeps a missing host from writing,
/// but the domU may still run there. So the agent does not accept it in place of that host.
const AGENT_TRUSTS_QUORUM: bool = false;

/// Tries to start the domU until that succeeds, or Pacemaker's timeout is nearly over.
pub(super) fn start(context: Context<'_>, parameters: &AgentParameters) -> CommandResult<()> {
    // The last sixth of the timeout is kept in reserve for an attempt that is under way.
    let limit = (parameters.timeout * 5 / 6).saturating_sub(RETRY_INTERVAL);
    let poll = context.poll(limit, RETRY_INTERVAL);
    let mut is_first_attempt = true;
    loop {
        let why = match try_start(context, &parameters.domu) {
            Ok(()) => return Ok(()),
            Err(why) => why,
        };
        if std::mem::take(&mut is_first_attempt) {
            resync_marked_disks(context, &parameters.domu);
        }
        // Waiting does not help if the config is missing or wrong.
        let is_final = why.exit == Exit::Usage;
        if is_final || !poll.pause() {
            return Err(why);
        }
    }
}

/// Marked blocks can forbid a start, and nobody is there to run `recover`.
fn resync_marked_disks(context: Context<'_>, domu: &DomuName) {
    let Ok(here) = inspect::host_state(context.system, context.toolstack) else {
        return;
    };
    if replicas::has_marked_disk(context.system, &here, domu) {
        replicas::repair(context, &here.host, domu, RepairScope::Everything);
    }
}

/// Tries once to start the domU: as usual, or else without its missing peers.
fn try_start(context: Context<'_>, domu: &DomuName) -> CommandResult<()> {
    match read_state_entry(context, domu)? {
        // A migration was interrupted. If it cannot be ended, the gate judges what is left of it.
        Some(entry) if entry.is_unfinished() => {
            if let Err(why) = recover::end_interrupted_migration(context, domu) {
                context.system.log(&why.text().english());
            }
        }
        // The domU was migrated away, and now the cluster has chosen this host again.
        Some(_) => state_file::remove_entry(context.system, domu)?,
        None => {}
    }
    let Err(refused) = single::start(context, domu, StartCause::Cluster, AGENT_TRUSTS_QUORUM)
    else {
        return Ok(());
    };
    start_without_missing_peers(context, domu, refused)
}

/// Starts the domU if its missing peers are all down, or all have unusable data. Otherwise it
/// returns `refused`, the error of the usual start.
fn start_without_missing_peers(
    context: Context<'_>,
    domu: &DomuName,
    refused: Failure,
) -> CommandResult<()> {
    let host_state = inspect::host_state(context.system, context.toolstack).map_err(failed)?;
    let (_, disks) = host_state.find_config(context.system, domu);
    let resources = all_resources_of(&disks);
    let missing = missing_peers(&host_state.drbd, &resources)?;
    let cluster = cluster_status::status(context.system).unwrap_or_default();
    // The start was refused for another reason than a missing peer.
    if missing.is_empty() {
        return Err(refused);
    }

    let is_down = |peer: &MissingPeer| cluster.is_down(&peer.host);
    if missing.iter().all(is_down) {
        check_old_data_attributes(context, &host_state.host, &resources)?;
        let mut hosts: Vec<HostName> = missing.into_iter().map(|peer| peer.host).collect();
        hosts.sort();
        hosts.dedup();
        return failover::start_after_fencing(context, domu, hosts).map(drop);
    }

    // A host that is Primary answers `DataState::Primary`, whatever its disk is like. So these two
    // answers also show that it does not run the domU.
    let has_unusable_data = |peer: &MissingPeer| {
        let remote = RemoteHost::new(context.system, &host_state.host, &peer.host);
        let state = remote.data_state(&peer.resource);
        match state {
            Ok(DataState::Blank { may_have_volumes }) => !may_have_volumes,
            _ => matches!(state, Ok(DataState::Outdated | DataState::Inconsistent)),
        }
    };
    if missing.iter().all(has_unusable_data) {
        check_old_data_attributes(context, &host_state.host, &resources)?;
        let cause = StartCause::ClusterWithOutdatedPeers;
        return single::start(context, domu, cause, AGENT_TRUSTS_QUORUM).map(drop);
    }

    // A missing peer may still run the domU.
    Err(refused)
}

/// Fails if an attribute in the cluster says that the data here is old. A host that went on
/// without this one leaves such an attribute, because DRBD may still show the data here as UpToDate.
fn check_old_data_attributes(
    context: Context<'_>,
    us: &HostName,
    resources: &[&ResourceName],
) -> CommandResult<()> {
    let attributes = cluster_status::attributes(context.system).map_err(failed)?;
    let why = attributes.why_any_is_old(us, resources.iter().copied());
    why.map_or(Ok(()), |why| Err(failed(why)))
}

/// A host to which DRBD is not connected, for this resource.
struct MissingPeer {
    host: HostName,
    resource: ResourceName,
}

/// The hosts to which DRBD is not connected: the domU may run there. An error if the data here may
/// be old, because then the domU must not start even if all of them are fenced.
fn missing_peers(drbd: &DrbdState, resources: &[&ResourceName]) -> CommandResult<Vec<MissingPeer>> {
    let mut missing = Vec::new();
    for &resource in resources {
        let replica = drbd.kernel_replica(resource);
        let Some((replica, configured)) = replica.zip(drbd.configured_resource(resource)) else {
            return Err(failed(msg!("DRBD {} is down", resource)));
        };
        if !replica.is_up_to_date() {
            let why = msg!("the data of DRBD {} here may be old", resource);
            return Err(failed(why));
        }
        for link in links(replica, Some(configured)) {
            if link.is_connected() {
                continue;
            }
            let Some(host) = link.host() else {
                let why = msg!("{} is not the name of a host", link.display_name());
                return Err(failed(why));
            };
            missing.push(MissingPeer {
                host: host.clone(),
                resource: resource.clone(),
            });
        }
    }
    Ok(missing)
}

/// The action `validate-all` with `OCF_CHECK_LEVEL` 10, which includes checks of this host: the
/// domU must have a usable config here.
pub(super) fn validate(context: Context<'_>, parameters: &AgentParameters) -> CommandResult<()> {
    let host_state = inspect::host_state(context.system, context.toolstack).map_err(failed)?;
    let unusable = |why| Err(Failure::new(Exit::Usage, why));
    let (config, _) = host_state.find_config(context.system, &parameters.domu);
    match config {
        None => unusable(msg!("no config for {} on this host", parameters.domu)),
        Some(config) => match config.read_error {
            Some(why) => unusable(msg!("{}: {}", config.path, why)),
            None => Ok(()),
        },
    }
}
