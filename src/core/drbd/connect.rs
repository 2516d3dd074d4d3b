//! Whether two replicas may be connected. [`may_connect`] decides every connect and every discard,
//! whether this program does it or advises it.
//!
//! A connect can destroy data. If DRBD finds a split brain, it overwrites the side without a
//! quorum, else the side that an `after-sb` policy chooses, and only then the side that was told to
//! discard its data (`drbd_receiver.c`, `drbd_sync_handshake`). Only that handshake tells whether
//! there is a split brain, so the decision assumes one. It also assumes that the other end is
//! already waiting.
//!
//! Callers describe each side as a [`LinkEnd`], and get a [`ConnectPermit`] or a
//! [`ConnectRefusal`]. In the checks, the *loser* is the end that DRBD would overwrite, and the
//! *winner* the end whose data would stay.

use crate::core::advice::Advice;
use crate::core::drbd::policies::{AFTER_SB, SplitBrainPolicies};
use crate::core::drbd::{Peer, Replica, ResourceConfig, Role};
use crate::core::fleet::{DrbdLink, links};
use crate::core::message::{Message, ToMessage};
use crate::core::names::{HostName, ResourceName};
use crate::core::snapshot::{DomuSnapshot, ResourceSnapshot};
use crate::msg;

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

/// One end of a connection, as far as it decides which side DRBD overwrites.
#[derive(Debug, Clone)]
pub(crate) struct LinkEnd {
    resource: ResourceName,
    host: Message,
    role: Role,
    /// What it has written without the other end, in KiB. `None`: unknown.
    written_kib: Option<u64>,
    /// This end has no disk on purpose.
    is_diskless: bool,
    /// Whether this end has a quorum. `None`: the resource needs none, or the end was not
    /// inspected.
    quorum: Option<QuorumState>,
    /// This end's metadata shows that it has begun no data generation without an absent peer.
    has_no_own_generation: bool,
    /// The `after-sb` policies of all connections of this end. DRBD connects only ends that agree
    /// on them, so it is enough that one end tells.
    policies: Vec<SplitBrainPolicies>,
}

/// Whether one end of a connection has a quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum QuorumState {
    Held,
    Lost,
    /// The resource is down. It comes up without a quorum, and may have one before the handshake.
    Down,
}

/// The proof that [`may_connect`] has agreed.
#[derive(Debug, Clone)]
pub(crate) struct ConnectPermit(());

/// Whose changes a connect could overwrite, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConnectRefusal {
    resource: ResourceName,
    loser: Message,
    danger: Danger,
    /// The resource has a quorum, which can overwrite a side even without a policy.
    needs_quorum: bool,
}

/// What could make DRBD overwrite one side of a split brain.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Danger {
    /// An `after-sb` option with its value, such as `after-sb-1pri discard-secondary`.
    Policy(String),
    /// The side has no quorum, and the other one may have it.
    NoQuorum,
    /// The side would connect with `--discard-my-data`.
    Discard,
}

/// Permits `this_end` to connect to `other_end`, unless DRBD could overwrite changes that nobody
/// has given up.
pub(crate) fn may_connect(
    this_end: &LinkEnd,
    other_end: &LinkEnd,
    intent: ConnectIntent,
) -> Result<ConnectPermit, ConnectRefusal> {
    if intent == ConnectIntent::DiscardUnchanged && this_end.may_have_changes() {
        return Err(this_end.refusal(other_end, Danger::Discard));
    }
    // An end without a disk has nothing to lose or to impose.
    if this_end.is_diskless || other_end.is_diskless {
        return Ok(ConnectPermit(()));
    }
    // To call a host that is still absent only restores the state from before the migration.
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
                let roles = [loser_role, winner_role].into_iter();
                // The number of Primaries selects the option: `after-sb-0pri`, `-1pri` or `-2pri`.
                let option = AFTER_SB[roles.filter(|role| **role == Role::Primary).count()];
                let policy = policies.get(option);
                // Some policies never choose this loser: the first two keep a Primary's data, and
                // the third discards the winner's if that has no changes.
                let is_spared = match policy {
                    "discard-secondary" | "consensus" => *loser_role == Role::Primary,
                    "discard-least-changes" => !winner.may_have_changes(),
                    _ => false,
                };
                if policies.can_discard_changes(option) && !is_spared {
                    let danger = Danger::Policy(format!("{option} {policy}"));
                    return Err(loser.refusal(winner, danger));
                }
            }
        }
    }
    Ok(())
}

/// Refuses if DRBD could overwrite the changes of `loser` because it has no quorum.
fn check_quorum(loser: &LinkEnd, winner: &LinkEnd) -> Result<(), ConnectRefusal> {
    let is_outvoted = match loser.quorum {
        Some(QuorumState::Held) => false,
        // Only a winner that is known to have lost its quorum is harmless. One that is down, or was
        // not inspected, may have a quorum at the handshake.
        Some(QuorumState::Lost | QuorumState::Down) => winner.quorum != Some(QuorumState::Lost),
        // If the winner has a quorum, the resource needs one. So the loser was not inspected, and
        // must be assumed to have none.
        None => winner.quorum == Some(QuorumState::Held),
    };
    // DRBD does not overwrite a Primary.
    let can_lose = loser.role != Role::Primary && loser.may_have_changes();
    // There is no split brain if the winner has neither changes nor a data generation of its own.
    let is_winner_unchanged = winner.has_no_own_generation && !winner.may_have_changes();
    if is_outvoted && can_lose && !is_winner_unchanged {
        return Err(loser.refusal(winner, Danger::NoQuorum));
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

/// Guards advice to run `drbdadm adjust` or `up`, which also connect. If [`may_adjust`] refuses,
/// safer advice is returned in its place. Without a `config` there is nothing to judge by, and the
/// advice stays.
pub(crate) fn guard_adjust_advice(
    advice: Advice,
    config: Option<&ResourceConfig>,
    replica: Option<&Replica>,
) -> Advice {
    match config.map(|config| may_adjust(config, replica)) {
        Some(Err(refusal)) => refusal.advice_instead_of(advice),
        Some(Ok(())) | None => advice,
    }
}

/// Guards advice to connect. If there is a refusal, safer advice replaces each command.
pub(crate) fn guard_connect_advice(
    mut commands: Vec<Advice>,
    refusal: Option<&ConnectRefusal>,
) -> Vec<Advice> {
    if let Some(refusal) = refusal {
        commands = commands
            .into_iter()
            .map(|advice| refusal.advice_instead_of(advice))
            .collect();
        commands.dedup();
    }
    commands
}

/// The command that connects one peer.
pub(crate) fn command(config: &ResourceConfig, peer: &Peer) -> String {
    format!("drbdadm connect {}", config.connect_operand(peer))
}

/// The commands that connect these links, as one line.
pub(crate) fn commands<'a>(
    name: &ResourceName,
    config: Option<&ResourceConfig>,
    links: impl IntoIterator<Item = &'a DrbdLink<'a>>,
) -> String {
    let mut commands = Vec::new();
    for peer in links.into_iter().filter_map(|link| link.peer) {
        commands.push(match config {
            Some(config) => command(config, peer),
            None if peer.is_named() => format!("drbdadm connect {name}:{}", peer.name),
            None => format!("drbdadm connect {name}"),
        });
    }
    commands.dedup();
    commands.join("; ")
}

impl QuorumState {
    fn of(config: &ResourceConfig, replica: &Replica) -> QuorumState {
        if !replica.is_up() {
            QuorumState::Down
        } else if config.lacks_quorum(replica) {
            QuorumState::Lost
        } else {
            QuorumState::Held
        }
    }
}

impl LinkEnd {
    /// The end that the snapshot's host has of its connection to the host `towards`.
    pub(crate) fn of(end: &DomuSnapshot, name: &ResourceName, towards: &HostName) -> LinkEnd {
        match end.any_replica(name) {
            Some(resource) => {
                LinkEnd::from_snapshot(&end.host, resource, resource.peer_towards(towards))
            }
            None => LinkEnd::unknown(name, &end.host),
        }
    }

    /// The end on `host` of its connection to `peer`, from that host's snapshot of the resource.
    pub(crate) fn from_snapshot(
        host: &HostName,
        resource: &ResourceSnapshot,
        peer: Option<&Peer>,
    ) -> LinkEnd {
        LinkEnd::from_replica(
            host.to_message(),
            &resource.configured,
            &resource.replica,
            peer,
        )
        .with_policies_of(resource)
    }

    /// The far end of a link, on a host that was not inspected.
    pub(crate) fn far_end_of(name: &ResourceName, link: &DrbdLink<'_>) -> LinkEnd {
        LinkEnd {
            is_diskless: link.is_diskless,
            ..LinkEnd::unknown(name, link.display_name())
        }
    }

    /// The far end of a working connection to a Secondary, which has written nothing by itself.
    pub(crate) fn connected_secondary(name: &ResourceName, peer: &Peer) -> LinkEnd {
        LinkEnd {
            role: Role::Secondary,
            written_kib: Some(0),
            ..LinkEnd::unknown(name, peer.display_name())
        }
    }

    /// An end of which nothing is known.
    pub(crate) fn unknown(name: &ResourceName, host: impl ToMessage) -> LinkEnd {
        LinkEnd {
            resource: name.clone(),
            host: host.to_message(),
            role: Role::Unknown,
            written_kib: None,
            is_diskless: false,
            quorum: None,
            has_no_own_generation: false,
            policies: Vec::new(),
        }
    }

    fn from_replica(
        host: Message,
        config: &ResourceConfig,
        replica: &Replica,
        peer: Option<&Peer>,
    ) -> LinkEnd {
        // The count is not trusted if DRBD has reported something that was not understood.
        let written_kib = match peer {
            Some(peer) if replica.unrecognized_line.is_none() => replica.kib_written_without(peer),
            _ => None,
        };
        LinkEnd {
            resource: replica.resource.clone(),
            host,
            role: replica.role.clone(),
            written_kib,
            is_diskless: config.has_no_disk_at_all(),
            quorum: config.quorum.then(|| QuorumState::of(config, replica)),
            has_no_own_generation: replica
                .data_generation
                .as_ref()
                .is_some_and(|generation| generation.bitmap_uuids.is_empty()),
            policies: config.policies().cloned().collect(),
        }
    }

    /// Adds the policies that a replica has in drbd.conf or in force. Hosts with a release before
    /// 0.4.0 do not tell theirs.
    pub(crate) fn with_policies_of(mut self, resource: &ResourceSnapshot) -> LinkEnd {
        let all = resource.configured.policies().chain(&resource.policies);
        self.policies.extend(all.cloned());
        self
    }

    /// The end as it will be after a demotion.
    pub(crate) fn demoted(self) -> LinkEnd {
        LinkEnd {
            role: Role::Secondary,
            ..self
        }
    }

    /// Whether it may have data that the other end lacks. A Primary can write at any moment.
    pub(crate) fn may_have_changes(&self) -> bool {
        self.role != Role::Secondary || self.written_kib != Some(0)
    }

    fn possible_roles(&self) -> &[Role] {
        match self.role {
            Role::Primary | Role::Secondary => std::slice::from_ref(&self.role),
            _ => &[Role::Primary, Role::Secondary],
        }
    }

    fn refusal(&self, winner: &LinkEnd, danger: Danger) -> ConnectRefusal {
        ConnectRefusal {
            resource: self.resource.clone(),
            loser: self.host.clone(),
            danger,
            needs_quorum: self.quorum.is_some() || winner.quorum.is_some(),
        }
    }
}

impl ConnectRefusal {
    pub(crate) fn is_by_policy(&self) -> bool {
        matches!(self.danger, Danger::Policy(_))
    }

    pub(crate) fn message(&self) -> Message {
        let why = match &self.danger {
            Danger::Policy(policy) => Message::plain(policy.clone()),
            Danger::NoQuorum => msg!("it has no quorum"),
            Danger::Discard => Message::plain("--discard-my-data"),
        };
        msg!(
            "connecting {} could overwrite the changes of {} ({})",
            self.resource,
            self.loser,
            why
        )
    }

    /// The advice to remove the `after-sb` policies, so that DRBD leaves a split brain to a person.
    pub(crate) fn advice_to_remove_policies(&self) -> Advice {
        // `adjust` also connects, and with a quorum that can overwrite a side even without the
        // policies. `net-options` only changes the options.
        let verb = if self.needs_quorum {
            "net-options"
        } else {
            "adjust"
        };
        Advice::Do(msg!(
            "The after-sb options of {} can discard data. Remove them from drbd.conf on every host, then run there: {}",
            self.resource,
            format!("drbdadm {verb} {}", self.resource)
        ))
    }

    /// What to advise in place of the refused command: to remove the policies if they are the
    /// danger, or else the same command on the condition that the loser's changes are not needed.
    pub(crate) fn advice_instead_of(&self, refused: Advice) -> Advice {
        if self.is_by_policy() {
            return self.advice_to_remove_policies();
        }
        let condition = msg!("{} has no changes that you need", self.loser);
        match refused {
            Advice::On(host, advice) => self.advice_instead_of(*advice).on(&host),
            Advice::Do(sentence) => Advice::Do(msg!("If {}: {}", condition, sentence)),
            Advice::If(own, command) => Advice::If(msg!("{}, and {}", condition, own), command),
            Advice::Fix(command) | Advice::See(command) | Advice::Then(command) => {
                Advice::If(condition, command)
            }
        }
    }
}

#[cfg(test)]
#[path = "connect_tests.rs"]
mod tests;
