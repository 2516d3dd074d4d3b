//! Advice to connect replicas: the commands, and what replaces them if the connect is refused.

use super::{ConnectRefusal, may_adjust};
use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{Peer, Replica, ResourceConfig};
use crate::core::report::advice::Advice;
use crate::core::report::names::ResourceName;
use crate::msg;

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
        for advice in &mut commands {
            *advice = refusal.advice_instead_of(advice.clone());
        }
        commands.dedup();
    }
    commands
}

/// The command that connects one peer.
pub(crate) fn command_for_peer(config: &ResourceConfig, peer: &Peer) -> String {
    format!("drbdadm connect {}", config.connect_operand(peer))
}

/// The commands that connect these links, as one line.
pub(crate) fn commands_for_links<'a>(
    name: &ResourceName,
    config: Option<&ResourceConfig>,
    links: impl IntoIterator<Item = &'a DrbdLink<'a>>,
) -> String {
    let mut commands = Vec::new();
    for peer in links.into_iter().filter_map(|link| link.peer) {
        commands.push(match config {
            Some(config) => command_for_peer(config, peer),
            None if peer.is_named() => format!("drbdadm connect {name}:{}", peer.name),
            None => format!("drbdadm connect {name}"),
        });
    }
    commands.dedup();
    commands.join("; ")
}

/// drbdadm brings nothing up without the address. One on the loopback does for that, and is in
/// nobody's way when the card has it again.
pub(crate) fn command_to_bring_up(name: &ResourceName, config: Option<&ResourceConfig>) -> String {
    match config.and_then(|it| it.missing_address) {
        Some(address) => format!("ip address replace {address} dev lo && drbdadm up {name}"),
        None => format!("drbdadm up {name}"),
    }
}

impl ConnectRefusal {
    /// The advice to remove the `after-sb` policies, so that DRBD leaves a split brain to a person.
    pub(crate) fn advice_to_remove_policies(&self) -> Advice {
        // `adjust` also connects, and with a quorum that can overwrite a side even without the
        // policies. `net-options` only changes the options.
        let verb = if self.has_quorum_option {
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
