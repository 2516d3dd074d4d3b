//! The programs that DRBD runs on certain events: `handlers` in drbd.conf(5).
//!
//! * `fence-peer` runs when DRBD has lost a peer. Its exit code tells DRBD whether this host may go
//!   on alone. This module gathers the facts, and [`next_step`] decides.
//! * `after-resync-target` runs when a resync has brought the data here up to date.
//!
//! An *attribute* of a node tells the Pacemaker cluster that a host's data of a resource is outdated.
//! `fence-peer` writes one about the lost peer, and `after-resync-target` removes obsolete ones.

use crate::cli::drbd_handler::DrbdEvent;
use crate::core::drbd::links::is_connected_to_partner;
use crate::core::drbd::{Fencing, Replica, Role};
use crate::core::fencing::{
    ClusterView, DataState, FenceExit, FenceStep, LostPeer, PeerInCluster, SilentTo,
    is_worth_asking, next_step,
};
use crate::core::report::exit::{CommandResult, failed};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::host::act::{cluster_attributes, stalls};
use crate::host::context::{Context, Environment};
use crate::host::observe::{cluster_drbd, cluster_status, hostname};
use crate::host::peers::signs_of_life;
use crate::host::store::record::LOCK_WAIT_IN_HANDLER;
use crate::host::store::{heard_peers, last_probes};
use crate::msg;
use crate::pacemaker::{fence_watch, old_data};
use crate::peer::RemoteHost;
use crate::system::{SleepEnd, To};
use std::mem;
use std::time::Duration;

/// How long `fence-peer` waits before it checks the lost peer again.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Runs a handler. DRBD decides by its exit code which host's data is used.
pub(crate) fn run(context: Context<'_>, event: DrbdEvent) -> i32 {
    let name = context.environment.drbd.get("DRBD_RESOURCE");
    let Some(resource) = name.and_then(|name| name.parse().ok()) else {
        let why = msg!("DRBD_RESOURCE is missing: only DRBD calls this, see drbd.conf(5)");
        context.console.print_message(To::Err, &why);
        return FenceExit::Unknown as i32;
    };
    let system = context.system;
    let log = |why: Message| system.log(&format!("{resource}: {}", why.english()));
    match event {
        DrbdEvent::FencePeer => {
            // The lock only shows that a handler is at work. Each lost peer gets its answer without
            // it too.
            let _lock = system.lock(&stalls::handler_lock(&resource), "fence-peer");
            let peer = lost_host(context.environment);
            let answer = fence_peer(context, &resource, peer.as_ref(), true);
            // The failure's own exit code is not used: DRBD would take it for an answer.
            let answer = answer.inspect_err(|why| log(why.text()));
            answer.unwrap_or(FenceExit::Unknown) as i32
        }
        // DRBD is blocked until the handler ends, so there is only one attempt. The resource
        // agent's `monitor` tries again later.
        DrbdEvent::AfterResyncTarget => {
            old_data::remove_obsolete_attributes(system).unwrap_or_else(log);
            0
        }
    }
}

/// Decides again for a Primary whose handler has given up. This does not wait for a fence or a
/// quorum, because its caller has to be free for the failover then.
pub(super) fn lets_writes_go_on(
    context: Context<'_>,
    resource: &ResourceName,
    peer: &HostName,
) -> bool {
    let answer = fence_peer(context, resource, Some(peer), false);
    answer.is_ok_and(|exit| !matches!(exit, FenceExit::Unknown | FenceExit::OutdatedHere))
}

/// The handler of one resource, with what it keeps from one check of the lost peer to the next.
struct FenceHandler<'a> {
    context: Context<'a>,
    us: &'a HostName,
    resource: &'a ResourceName,
    began_at: Duration,
    /// When it recorded in the cluster that the peer's data is outdated.
    recorded_at: Option<Duration>,
    /// It has yet to join the [`fence_watch`].
    may_watch: bool,
    /// That watch has just found the peer silent.
    is_peer_silent: bool,
    logged: Vec<String>,
}

/// Checks the lost peer again and again, until there is an answer for DRBD.
fn fence_peer(
    context: Context<'_>,
    resource: &ResourceName,
    peer: Option<&HostName>,
    waits_for_fence: bool,
) -> CommandResult<FenceExit> {
    let system = context.system;
    let us = hostname::host(system)?;
    let mut handler = FenceHandler {
        context,
        us: &us,
        resource,
        began_at: system.clock(),
        recorded_at: None,
        may_watch: waits_for_fence && cluster_status::our_config(system).is_some(),
        is_peer_silent: false,
        logged: Vec::new(),
    };
    loop {
        let Some((peer, mut lost)) = handler.inspect_and_outdate_peer(peer)? else {
            // Nobody is lost any more. `Unknown` is the only answer that declares neither host's
            // data to be bad.
            system.log(&format!("{resource}: connected again"));
            return Ok(FenceExit::Unknown);
        };
        if next_step(&lost) == FenceStep::RecordPeerOutdated {
            let status = cluster_status::status(system).unwrap_or_default();
            let node = status.node(&peer).map_or(&peer, |node| &node.name);
            match cluster_attributes::record_old_data(system, &us, node, resource) {
                Ok(()) => {
                    handler.recorded_at = Some(system.clock());
                    lost.attribute_age = Some(Duration::ZERO);
                }
                Err(why) => handler.log_once(why.english()),
            }
        }
        // A new attribute may change the step, so it is decided again, without another inspection. That
        // would keep the guest waiting for ssh to a dead host.
        if let FenceStep::Answer(exit) = next_step(&lost) {
            system.log(&format!("{resource}: {}", exit.describe(&peer)));
            return Ok(exit);
        }
        let is_worth_waiting = waits_for_fence || lost.is_settled_soon();
        if !is_worth_waiting || context.sleep(RETRY_INTERVAL) == SleepEnd::Interrupted {
            return Ok(FenceExit::Unknown);
        }
    }
}

impl FenceHandler<'_> {
    fn log_once(&mut self, text: String) {
        if !self.logged.contains(&text) {
            let line = format!("{}: {text}", self.resource);
            self.context.system.log(&line);
            self.logged.push(text);
        }
    }

    /// The lost peer, and what is known of it. `None`: the peer is connected. If this host is
    /// Primary and up to date, this also asks the peer to mark its data as outdated.
    fn inspect_and_outdate_peer(
        &mut self,
        peer: Option<&HostName>,
    ) -> CommandResult<Option<(HostName, LostPeer)>> {
        let (system, us, resource) = (self.context.system, self.us, self.resource);
        let drbd = cluster_drbd::read(system, us);
        let file = drbd.configured_resource(resource);
        let Some((file, replica)) = file.zip(drbd.kernel_replica(resource)) else {
            let why = drbd.read_errors.join("; ");
            return Err(failed(msg!("DRBD {} cannot be seen: {}", resource, why)));
        };
        // If DRBD does not name the peer, a resource with only one peer leaves no doubt.
        let only_peer = || match file.peers.as_slice() {
            [only] => only.hosts.first()?.parse::<HostName>().ok(),
            _ => None,
        };
        let peer = peer
            .cloned()
            .or_else(only_peer)
            .ok_or_else(|| failed(msg!("which peer of DRBD {} is lost?", resource)))?;
        if is_connected_to_partner(replica, file, &peer) {
            return Ok(None);
        }
        let is_primary = replica.role == Role::Primary;
        let is_up_to_date = replica.is_up_to_date() || replica.is_primary_on_good_data();
        let mut watched_view = None;
        if is_primary && is_up_to_date && mem::take(&mut self.may_watch) {
            let result = fence_watch::join(self.context, us, &peer, &drbd);
            if !result.recorded.contains(resource) {
                self.is_peer_silent = result.is_peer_silent;
                return self.inspect_and_outdate_peer(Some(&peer));
            }
            self.recorded_at = Some(system.clock());
            watched_view = Some(ClusterView::Quorum(PeerInCluster::Down));
        }
        let is_peer_silent = mem::take(&mut self.is_peer_silent);
        let probe = last_probes::of_running_failover(system, &peer);
        let silent_to = match probe.filter(|probe| !probe.has_responded) {
            Some(probe) if probe.was_silent_to_handler => SilentTo::FailoverAndHandler,
            Some(_) => SilentTo::Failover,
            None => SilentTo::Nobody,
        };
        let view_that_suffices = cluster_status::our_config(system)
            .map(|_| watched_view.unwrap_or_else(|| cluster_status::view_of_host(system, &peer)))
            .filter(|view| is_peer_silent || !is_worth_asking(*view, is_primary, silent_to));
        let (peer_data, cluster) = match view_that_suffices {
            Some(view) => (None, view),
            // Asking takes time, so the cluster is read afterwards.
            None => (
                self.ask_peer(&peer, replica),
                cluster_status::view_of_host(system, &peer),
            ),
        };
        let is_recorded_outdated = || match cluster_status::attributes(system) {
            Ok(attributes) => attributes.why_old(us, resource).is_some(),
            // If the attributes cannot be read, any data may be outdated.
            Err(_) => true,
        };
        let now = system.clock();
        let lost = LostPeer {
            is_primary,
            is_up_to_date,
            // Only with `fencing resource-and-stonith` does DRBD suspend writes until it has an
            // answer.
            is_suspended: file.options.fencing == Fencing::Stonith,
            peer_data,
            cluster,
            // Attributes do not count for a Primary: its data has been chosen since they were written.
            is_recorded_outdated_here: !is_primary && is_recorded_outdated(),
            waited: now.saturating_sub(self.began_at),
            attribute_age: self.recorded_at.map(|at| now.saturating_sub(at)),
        };
        Ok(Some((peer, lost)))
    }

    /// Asks the peer for the state of its data. Any response is a sign of life.
    fn ask_peer(&mut self, peer: &HostName, replica: &Replica) -> Option<DataState> {
        let (system, resource) = (self.context.system, self.resource);
        let is_primary = replica.role == Role::Primary;
        let remote = RemoteHost::new(system, self.us, peer);
        // Only a Primary with good data may outdate its peer. Otherwise the peer's data may be
        // newer.
        let answer = if replica.is_primary_on_good_data() {
            remote.outdate(resource)
        } else {
            remote.data_state(resource)
        };
        // The start has not taken a blank host for dead, so its answer must not end the promotion.
        let is_blank = matches!(answer, Ok(DataState::Blank { .. }));
        let has_responded =
            signs_of_life::record_if_responded(system, LOCK_WAIT_IN_HANDLER, peer, &answer);
        if has_responded && !is_blank && !is_primary {
            system.log_error(heard_peers::save(system, resource, peer));
        }
        if let Err(why) = &answer {
            if why.is_silence() && !is_primary && last_probes::is_in_use(system) {
                last_probes::record_silence_to_handler(system, peer);
            }
            self.log_once(why.reason());
        }
        answer.ok()
    }
}

/// The lost peer by DRBD's environment variables. DRBD 9 gives its number, and DRBD 8 its name.
fn lost_host(environment: &Environment) -> Option<HostName> {
    let variable = |name: &str| environment.drbd.get(name);
    let number = variable("DRBD_PEER_NODE_ID");
    let by_number = number.and_then(|id| variable(&format!("DRBD_NODE_ID_{id}")));
    let names = by_number.or_else(|| variable("DRBD_PEERS"));
    let names = names.or_else(|| variable("DRBD_PEER"))?;
    names.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_drbd_names_the_lost_host_in_its_own_way() {
        let lost = |variables: &[(&str, &str)]| {
            let variables = variables.iter();
            let drbd = variables.map(|(name, value)| (name.to_string(), value.to_string()));
            let environment = Environment {
                drbd: drbd.collect(),
                ..Environment::default()
            };
            lost_host(&environment).map(|host| host.to_string())
        };
        let beta = Some("dom0-beta".to_string());
        assert_eq!(lost(&[("DRBD_PEERS", "dom0-beta")]), beta);
        assert_eq!(lost(&[("DRBD_PEER", "dom0-beta")]), beta);
        let nine = [
            ("DRBD_PEER_NODE_ID", "1"),
            ("DRBD_NODE_ID_0", "dom0-alpha"),
            ("DRBD_NODE_ID_1", "dom0-beta"),
        ];
        assert_eq!(lost(&nine), beta);
        assert_eq!(lost(&[("DRBD_PEER_NODE_ID", "1")]), None);
    }
}
