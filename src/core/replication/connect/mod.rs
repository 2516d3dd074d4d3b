//! Whether two replicas may be connected. [`may_connect`] decides every connect and every discard,
//! whether this program does it or advises it.
//!
//! A connect can destroy data. If DRBD finds a split brain, it overwrites the first of these that
//! exists (`drbd_receiver.c`, `drbd_sync_handshake`):
//!
//! 1. the side without a quorum;
//! 2. the side that an `after-sb` policy chooses;
//! 3. the side that was told to discard its data.
//!
//! Only that handshake tells whether there is a split brain, so the decision assumes one. It also
//! assumes that the other end is already waiting.
//!
//! Callers describe each side as a [`LinkEnd`], and get a [`ConnectPermit`] or a
//! [`ConnectRefusal`]. In the checks, the *loser* is the end that DRBD would overwrite, and the
//! *winner* the end whose data would stay.

mod advice;
mod link_end;

pub(crate) use advice::{
    command_for_peer, command_to_bring_up, commands_for_links, guard_adjust_advice,
    guard_connect_advice,
};
pub(crate) use link_end::LinkEnd;

use crate::core::drbd::links::links;
use crate::core::drbd::policies::{AFTER_SB, SplitBrainPolicies};
use crate::core::drbd::{Replica, ResourceConfig, Role};
use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::msg;
use link_end::QuorumState;

/// Why a connect is wanted. "This end" is the one that connects, `this_end` in [`may_connect`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectIntent {
    /// Both ends keep their changes.
    KeepBothSides,
    /// This end was trying to reach an absent host until a migration stopped that, and now goes
    /// back to trying.
    ResumeConnecting,
    /// This end discards its data without a person being asked, so it must have no changes.
    DiscardUnchanged,
    /// A person gives up the changes of this end, and first disconnects it from all peers.
    GiveUpChanges,
}

/// The proof that [`may_connect`] has agreed.
#[derive(Debug, Clone)]
pub(crate) struct ConnectPermit(());

/// Whose changes a connect could overwrite, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConnectRefusal {
    resource: ResourceName,
    loser: Message,
    /// What could make DRBD overwrite the loser, in a few words.
    danger: Message,
    /// That is an `after-sb` option.
    is_by_policy: bool,
    /// The resource has DRBD's option `quorum`, which can overwrite a side even without a policy.
    has_quorum_option: bool,
}

impl ConnectRefusal {
    fn new(loser: &LinkEnd, winner: &LinkEnd, danger: Message) -> ConnectRefusal {
        ConnectRefusal {
            resource: loser.resource.clone(),
            loser: loser.host.clone(),
            danger,
            is_by_policy: false,
            has_quorum_option: loser.quorum.is_some() || winner.quorum.is_some(),
        }
    }

    pub(crate) fn is_by_policy(&self) -> bool {
        self.is_by_policy
    }

    pub(crate) fn message(&self) -> Message {
        msg!(
            "connecting {} could overwrite the changes of {} ({})",
            self.resource,
            self.loser,
            self.danger
        )
    }
}

/// Permits `this_end` to connect to `other_end`, unless DRBD could overwrite changes that nobody
/// has given up.
pub(crate) fn may_connect(
    this_end: &LinkEnd,
    other_end: &LinkEnd,
    intent: ConnectIntent,
) -> Result<ConnectPermit, ConnectRefusal> {
    if intent == ConnectIntent::DiscardUnchanged && this_end.may_have_changes() {
        let danger = Message::plain("--discard-my-data");
        return Err(ConnectRefusal::new(this_end, other_end, danger));
    }
    // An end without a disk has nothing to lose or to impose.
    if this_end.is_diskless || other_end.is_diskless {
        return Ok(ConnectPermit(()));
    }
    // This end was trying to reach the absent host before the migration. While that host is still
    // absent, trying again is no new danger.
    let is_other_end_absent = other_end.role == Role::Unknown;
    if intent == ConnectIntent::ResumeConnecting && is_other_end_absent {
        return Ok(ConnectPermit(()));
    }
    match intent {
        // Only the other end has to be protected, and only from the policies: without its peers,
        // this end has no quorum that could win. It will be Secondary by then, because only a
        // Secondary can discard its data.
        ConnectIntent::GiveUpChanges => check_policies(other_end, &this_end.clone().demoted())?,
        // `DiscardUnchanged` needs these checks too, because DRBD goes by the quorum and the
        // policies before it heeds a discard.
        ConnectIntent::KeepBothSides
        | ConnectIntent::ResumeConnecting
        | ConnectIntent::DiscardUnchanged => {
            check_policies(this_end, other_end)?;
            check_policies(other_end, this_end)?;
            check_quorum(this_end, other_end)?;
            check_quorum(other_end, this_end)?;
        }
    }
    Ok(ConnectPermit(()))
}

/// Refuses if an `after-sb` policy could discard the changes of `loser`, in any roles that the two
/// ends may have.
fn check_policies(loser: &LinkEnd, winner: &LinkEnd) -> Result<(), ConnectRefusal> {
    if !loser.may_have_changes() {
        return Ok(());
    }
    for policies in loser.policies.iter().chain(&winner.policies) {
        for loser_role in loser.possible_roles() {
            for winner_role in winner.possible_roles() {
                if let Some(danger) = danger_of_policies(policies, loser_role, winner_role, winner)
                {
                    return Err(ConnectRefusal {
                        is_by_policy: true,
                        ..ConnectRefusal::new(loser, winner, danger)
                    });
                }
            }
        }
    }
    Ok(())
}

/// The one of these policies that applies in these roles, if it can discard the loser's changes.
fn danger_of_policies(
    policies: &SplitBrainPolicies,
    loser_role: &Role,
    winner_role: &Role,
    winner: &LinkEnd,
) -> Option<Message> {
    let roles = [loser_role, winner_role].into_iter();
    // The number of Primaries selects the option: `after-sb-0pri`, `-1pri` or `-2pri`.
    let option = AFTER_SB[roles.filter(|role| **role == Role::Primary).count()];
    let policy = policies.get(option);
    let is_loser_spared = match policy {
        // These never discard the data of a Primary.
        "discard-secondary" | "consensus" => *loser_role == Role::Primary,
        // A winner without any changes has the fewest, so its data is discarded instead.
        "discard-least-changes" => !winner.may_have_changes(),
        _ => false,
    };
    let is_dangerous = policies.can_discard_changes(option) && !is_loser_spared;
    is_dangerous.then(|| Message::plain(format!("{option} {policy}")))
}

/// Refuses if DRBD could overwrite the changes of `loser` because it has no quorum.
fn check_quorum(loser: &LinkEnd, winner: &LinkEnd) -> Result<(), ConnectRefusal> {
    let is_outvoted = match loser.quorum {
        Some(QuorumState::Held) => false,
        // Only a winner that is known to have lost its quorum is harmless. One that is down, or was
        // not inspected, may have a quorum at the handshake.
        Some(QuorumState::Lost | QuorumState::Down) => winner.quorum != Some(QuorumState::Lost),
        // Either the resource uses no quorum, or the loser was not inspected. A winner that has a
        // quorum shows that it is the latter, and the loser must then be assumed to have none.
        None => winner.quorum == Some(QuorumState::Held),
    };
    // DRBD does not overwrite a Primary.
    let can_lose = loser.role != Role::Primary && loser.may_have_changes();
    // A split brain takes two: the winner must have changes, or a data generation of its own.
    let may_be_split = winner.may_have_own_generation || winner.may_have_changes();
    if is_outvoted && can_lose && may_be_split {
        return Err(ConnectRefusal::new(loser, winner, msg!("it has no quorum")));
    }
    Ok(())
}

/// Decides whether `drbdadm adjust` or `drbdadm up` may run. They connect to every peer that the
/// resource is not yet trying to reach, with the policies of drbd.conf. `replica`: `None` if the
/// resource is down.
pub(crate) fn may_adjust(
    config: &ResourceConfig,
    replica: Option<&Replica>,
) -> Result<(), ConnectRefusal> {
    let down = Replica::unknown(&config.resource);
    let replica = replica.unwrap_or(&down);
    for link in links(replica, Some(config)) {
        // drbd.conf has a connection to this peer, and the kernel does not have it yet.
        let is_only_in_drbd_conf = link.peer.is_none() && link.has_connection;
        if link.is_standalone() || is_only_in_drbd_conf {
            let this_end = LinkEnd::from_replica(msg!("this host"), config, replica, link.peer);
            may_connect(
                &this_end,
                &LinkEnd::far_end_of(&config.resource, &link),
                ConnectIntent::KeepBothSides,
            )?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
