//! What the answers of the other hosts mean for a plan of migrations.
//!
//! A command for several domUs has asked the possible targets, and [`Peers`] has their answers. An
//! [`Objection`] is a reason why a domU cannot migrate to one of them.

use crate::core::batch::{TargetOption, obstacle};
use crate::core::migration::precheck::{self, Objection};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::dead_host::DeadHost;
use crate::core::view::DomuView;
use crate::host::peers::{PeerState, Peers};
use crate::msg;
use crate::peer::{PeerFault, ssh};

/// What a host has answered about a domU, or why the domU cannot migrate there.
pub(super) fn view_or_objection(
    peers: &Peers,
    host: &HostName,
    domu: &DomuName,
) -> Result<DomuView, Objection> {
    if let Some(view) = peers.view(host, domu) {
        return Ok(view.clone());
    }
    Err(match peers.state(host) {
        PeerState::NoKey => precheck::no_key_objection(host, peers.has_narrow_keys),
        PeerState::Failed(error) | PeerState::Silent(error) => error.objection(),
        // These states have no error with a reason, so the objection stays general.
        PeerState::NotAsked
        | PeerState::Skipped
        | PeerState::Answered
        | PeerState::ReachedByProbe
        | PeerState::NotReachedByProbe => {
            let ping = OwnCommand::Ping(host.as_str()).as_see();
            Objection::unreachable(msg!("{} is unreachable", host), ping)
        }
    })
}

/// The hosts that count as dead, here or on a host that has answered.
pub(super) fn hosts_declared_dead(peers: &Peers, declared_here: &[DeadHost]) -> Vec<HostName> {
    let answers = peers.addresses().flat_map(|host| peers.views(host));
    let declared_there = answers.flat_map(|there| &there.dead_hosts);
    let declared = declared_here.iter().chain(declared_there);
    declared.map(|dead| dead.host.clone()).collect()
}

/// Whether the objections to migrating the domU of `source` to the host of `option` may all go away
/// by themselves. No answer is expected from a silent host that is among the `dead`.
pub(super) fn is_worth_waiting(
    peers: &Peers,
    dead: &[HostName],
    source: &DomuView,
    option: &TargetOption,
) -> bool {
    if let Some(target) = peers.view(&option.host, &source.domu) {
        let mut objections = option.objections.iter();
        return objections.all(|objection| obstacle::is_temporary(objection, source, target));
    }
    // The host has sent no view, so the question is whether it may still send one.
    match peers.state(&option.host) {
        PeerState::Silent(_) if dead.contains(&option.host) => false,
        PeerState::Silent(error) | PeerState::Failed(error) => {
            // A slow sshd shows that the host is up and only busy, which may pass as well.
            let is_busy = error.fault == PeerFault::Unreachable(ssh::SshFailure::SlowSshd);
            error.is_transient() || is_busy
        }
        // No request to the host has failed, so there is no failure that could pass.
        PeerState::NotAsked
        | PeerState::NoKey
        | PeerState::Skipped
        | PeerState::Answered
        | PeerState::ReachedByProbe
        | PeerState::NotReachedByProbe => false,
    }
}
