//! The steps of a migration. A plan is a list of [`Step`]s.
//!
//! The actions that a peer may be asked for have a word in the protocol
//! ([`Action::to_request_word`], [`Action::from_request_word`]). The protocol fixes
//! these words, so they cannot follow the names in the code: `open` is `AllowTwoPrimaries`.

use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName, join};
use crate::core::stored::state_file::{MigrationState, StateEntry};
use crate::core::view::DomainNameKind;
use crate::msg;
use std::fmt;

/// The host on which a step is done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Here,
    There,
}

/// What the receiver, `migrate2` on the target, does before the domU may run there. If the memory
/// does not pass through `migrate2`, as with `xm`, there is no receiver and all lists are empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReceiveChecks {
    /// To be promoted when the memory is complete, so after the domU was suspended on the source.
    /// No hotplug script promotes these.
    pub to_promote: Vec<ResourceName>,
    /// Must be Primary, connected and UpToDate before the receiver says "ready". Until then the
    /// domU can still continue on the source.
    pub must_be_primary: Vec<ResourceName>,
    /// The shared resources, which must be Primary, connected and UpToDate on both hosts by then.
    pub shared_resources: Vec<ResourceName>,
}

/// One change on one host, during a migration or its recovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    // The state files.
    /// Write this entry to the state file here.
    WriteStateEntry(StateEntry),
    /// Remove the domU's entry from the state file here.
    RemoveStateEntry,
    /// On the target: save that the domU is coming. `resources_to_restore` has the resources
    /// whose DRBD options will be changed for it.
    ExpectIncoming {
        resources_to_restore: Vec<ResourceName>,
        /// The domU's home, if it is not the source.
        home: Option<HostName>,
    },
    /// On the target: save that the domU has arrived.
    RecordArrival,
    /// On the target: remove the entry of `ExpectIncoming`.
    EndArrivalOrVisit,

    // DRBD.
    /// Allow two Primaries, and set fencing, so that DRBD does not promote while the peer is
    /// unreachable. Also disconnect from the third hosts that are unreachable.
    AllowTwoPrimaries(ResourceName),
    /// Before a cold move: disconnect from the third hosts, which must be unreachable.
    DisconnectThirdHosts(ResourceName),
    /// Restore the options of drbd.conf, and reconnect to the third hosts.
    RestoreOptions(ResourceName),
    /// Connect to each peer for which the resource is StandAlone, with the options of drbd.conf.
    Connect(ResourceName),
    /// Like `Connect`, for the named host only.
    ConnectTo(ResourceName, HostName),
    /// End a split brain with the named host by taking its data, if nothing was written here.
    TakeDataOf(ResourceName, HostName),
    /// Begin a resync to the named host, which is connected. It gets the blocks that DRBD has
    /// marked as out of sync, and the data generation.
    Resync(ResourceName, HostName),
    /// Make the resource Primary.
    Promote(ResourceName),
    /// Make the resource Secondary. Waits a moment if the device is still in use.
    Demote(ResourceName),

    // Xen.
    /// Migrate the domU now.
    SendDomu(ReceiveChecks),
    /// Destroy a domain that has never run, or can never run again.
    Destroy { name_kind: DomainNameKind, id: u32 },
    /// Rename `NAME--incoming` to `NAME` and let it run.
    AdoptIncoming { id: u32 },
    /// Let a migrated domain run that has its own name already, but is still paused.
    Unpause { id: u32 },
    /// Let the suspended domain here, which is the only one left, continue under its own name.
    Resume { name_kind: DomainNameKind, id: u32 },
    /// On the target: end a receiver whose sender is gone.
    StopReceiver,
}

/// An action, and the host on which it is done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    pub side: Side,
    pub action: Action,
}

impl Step {
    pub fn here(action: Action) -> Step {
        Step {
            side: Side::Here,
            action,
        }
    }

    pub fn there(action: Action) -> Step {
        Step {
            side: Side::There,
            action,
        }
    }
}

impl Action {
    /// The word that asks a peer for this action; `None`: it is never asked of a peer.
    pub fn to_request_word(&self) -> Option<String> {
        Some(match self {
            Action::ExpectIncoming {
                resources_to_restore,
                home,
            } => {
                let home = home.as_ref().map(|h| format!("@{h}")).unwrap_or_default();
                format!("expect={}{home}", join(resources_to_restore, ","))
            }
            Action::AllowTwoPrimaries(r) => format!("open={r}"),
            Action::DisconnectThirdHosts(r) => format!("hold-off={r}"),
            Action::RestoreOptions(r) => format!("close={r}"),
            Action::Connect(r) => format!("connect={r}"),
            Action::ConnectTo(r, host) => format!("connect-to={r}@{host}"),
            Action::TakeDataOf(r, host) => format!("take-data={r}@{host}"),
            Action::Resync(r, host) => format!("resync={r}@{host}"),
            Action::Promote(r) => format!("primary={r}"),
            Action::Demote(r) => format!("secondary={r}"),
            Action::Destroy {
                name_kind: DomainNameKind::Incoming,
                id,
            } => format!("destroy-incoming={id}"),
            Action::AdoptIncoming { id } => format!("adopt={id}"),
            Action::Unpause { id } => format!("unpause={id}"),
            Action::StopReceiver => "end-receiving".into(),
            Action::RecordArrival => "arrived".into(),
            Action::EndArrivalOrVisit => "release".into(),
            Action::WriteStateEntry(_)
            | Action::RemoveStateEntry
            | Action::SendDomu(_)
            | Action::Resume { .. }
            | Action::Destroy { .. } => return None,
        })
    }

    /// Parses the word with which a peer asks for an action: `NAME` or `NAME=VALUE`.
    pub(crate) fn from_request_word(word: &str) -> Option<Action> {
        let Some((name, value)) = word.split_once('=') else {
            return match word {
                "end-receiving" => Some(Action::StopReceiver),
                "arrived" => Some(Action::RecordArrival),
                "release" => Some(Action::EndArrivalOrVisit),
                _ => None,
            };
        };
        Some(match name {
            "expect" => parse_expect_incoming(value)?,
            "open" => Action::AllowTwoPrimaries(value.parse().ok()?),
            "hold-off" => Action::DisconnectThirdHosts(value.parse().ok()?),
            "close" => Action::RestoreOptions(value.parse().ok()?),
            "connect" => Action::Connect(value.parse().ok()?),
            "connect-to" => parse_resource_at_host(value, Action::ConnectTo)?,
            "take-data" => parse_resource_at_host(value, Action::TakeDataOf)?,
            "resync" => parse_resource_at_host(value, Action::Resync)?,
            "primary" => Action::Promote(value.parse().ok()?),
            "secondary" => Action::Demote(value.parse().ok()?),
            "destroy-incoming" => Action::Destroy {
                name_kind: DomainNameKind::Incoming,
                id: parse_domain_id(value)?,
            },
            "adopt" => Action::AdoptIncoming {
                id: parse_domain_id(value)?,
            },
            "unpause" => Action::Unpause {
                id: parse_domain_id(value)?,
            },
            _ => return None,
        })
    }

    /// The action as `-v` prints it.
    pub fn message(&self) -> Message {
        match self {
            Action::WriteStateEntry(entry) => match entry.state {
                MigrationState::Away | MigrationState::Passed => {
                    msg!("saving that {} is on {}", entry.domu, entry.host)
                }
                MigrationState::Visiting => msg!("saving that {} is here", entry.domu),
                _ => msg!("saving migration state"),
            },
            Action::ExpectIncoming { .. } => msg!("saving migration state"),
            Action::RecordArrival => msg!("saving that the domU has arrived"),
            Action::RemoveStateEntry | Action::EndArrivalOrVisit => {
                msg!("clearing migration state")
            }
            Action::AllowTwoPrimaries(r) => msg!("enabling dual-primary mode on {}", r),
            Action::DisconnectThirdHosts(r) => {
                msg!("disconnecting {} from the hosts that are away", r)
            }
            Action::RestoreOptions(r) => msg!("disabling dual-primary mode on {}", r),
            Action::Connect(r) => msg!("reconnecting DRBD resource {}", r),
            Action::ConnectTo(r, host) => msg!("connecting DRBD resource {} to {}", r, host),
            Action::TakeDataOf(r, host) => msg!("taking the data of {} from {}", r, host),
            Action::Resync(r, host) => msg!("resyncing {} to {}", r, host),
            Action::Promote(r) => msg!("promoting {}", r),
            Action::Demote(r) => msg!("demoting {}", r),
            Action::SendDomu(_) => msg!("copying memory"),
            Action::Destroy {
                name_kind: DomainNameKind::Incoming,
                id,
            } => msg!("removing the incomplete domain (id {})", id),
            Action::Destroy { id, .. } => msg!("removing the stale domain (id {})", id),
            Action::AdoptIncoming { id } => msg!("starting the migrated domain (id {})", id),
            Action::Unpause { id } => msg!("unpausing the migrated domain (id {})", id),
            Action::Resume { id, .. } => msg!("resuming the suspended domain (id {})", id),
            Action::StopReceiver => msg!("stopping the orphaned xl migrate-receive"),
        }
    }
}

/// Parses `RESOURCE,RESOURCE@HOME`. There may be no resources, and `@HOME` may be missing.
fn parse_expect_incoming(text: &str) -> Option<Action> {
    let (names, home) = match text.split_once('@') {
        Some((names, home)) => (names, Some(home.parse().ok()?)),
        None => (text, None),
    };
    let mut resources_to_restore = Vec::new();
    if !names.is_empty() {
        for name in names.split(',') {
            resources_to_restore.push(name.parse().ok()?);
        }
    }
    Some(Action::ExpectIncoming {
        resources_to_restore,
        home,
    })
}

/// Parses `RESOURCE@HOST` as the arguments of this action.
fn parse_resource_at_host(
    text: &str,
    action: fn(ResourceName, HostName) -> Action,
) -> Option<Action> {
    let (resource, host) = text.split_once('@')?;
    Some(action(resource.parse().ok()?, host.parse().ok()?))
}

/// Parses the id of a guest's domain: plain digits without a leading zero. Dom0's id is refused.
fn parse_domain_id(text: &str) -> Option<u32> {
    let id = text.parse::<u32>().ok()?;
    (id > 0 && id.to_string() == text).then_some(id)
}

/// For logs.
impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message().english())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actions_for_a_peer_are_parsed_as_they_were_written() {
        let r: ResourceName = "r0".parse().unwrap();
        for action in [
            Action::ExpectIncoming {
                resources_to_restore: vec![r.clone(), "r1".parse().unwrap()],
                home: Some("alpha".parse().unwrap()),
            },
            Action::ExpectIncoming {
                resources_to_restore: vec![],
                home: None,
            },
            Action::AllowTwoPrimaries(r.clone()),
            Action::DisconnectThirdHosts(r.clone()),
            Action::RestoreOptions(r.clone()),
            Action::Connect(r.clone()),
            Action::ConnectTo(r.clone(), "alpha".parse().unwrap()),
            Action::TakeDataOf(r.clone(), "alpha".parse().unwrap()),
            Action::Promote(r.clone()),
            Action::Demote(r),
            Action::StopReceiver,
            Action::Destroy {
                name_kind: DomainNameKind::Incoming,
                id: 7,
            },
            Action::AdoptIncoming { id: 7 },
            Action::Unpause { id: 7 },
            Action::RecordArrival,
            Action::EndArrivalOrVisit,
        ] {
            assert_eq!(
                Action::from_request_word(&action.to_request_word().unwrap()),
                Some(action)
            );
        }
    }

    #[test]
    fn a_peer_can_never_ask_for_more() {
        let destroy = |name_kind| Action::Destroy { name_kind, id: 7 };
        let resume = |name_kind| Action::Resume { name_kind, id: 7 };
        for action in [
            Action::SendDomu(ReceiveChecks::default()),
            resume(DomainNameKind::MigratedAway),
            destroy(DomainNameKind::Plain),
        ] {
            assert_eq!(action.to_request_word(), None);
        }
        for word in [
            "",
            "send",
            "destroy=7",
            "destroy-incoming=0",
            "destroy-incoming=07",
            "open=",
            "open=all",
            "primary=-x",
            "adopt=",
            "note=x",
        ] {
            assert_eq!(Action::from_request_word(word), None, "{word}");
        }
    }
}
