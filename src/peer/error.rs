//! The error of a request to a peer. It tells callers whether the peer may be dead, whether the
//! request may have changed something there, and whether it is worth repeating.

use crate::core::migration::precheck::Objection;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::HostName;
use crate::msg;
use crate::peer::ssh::SshFailure;

/// Why there is no answer, or not the expected one.
#[derive(Debug, Clone)]
pub struct PeerError {
    pub(super) host: HostName,
    pub fault: PeerFault,
    /// The text of ssh or of the peer.
    pub detail: Message,
    pub advice: Option<Advice>,
    /// An earlier attempt has lost its connection, so the request may have been done all the same.
    pub(super) follows_lost_attempt: bool,
}

/// How a request has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerFault {
    /// ssh could not connect or log in. Nothing was changed on the peer.
    Unreachable(SshFailure),
    /// The peer has refused the request, and changed nothing.
    Refused,
    /// The peer is alive and has changed nothing, but what it knows is unknown here.
    UnsupportedVersion,
    /// An action failed, but it or others before may have changed something.
    Failed,
    /// The answer is not one of this protocol.
    Invalid,
    /// The connection was lost, or the program on the peer was killed, after the request was sent.
    /// Something may have been changed.
    Lost,
}

/// The message includes the advice.
impl ToMessage for PeerError {
    fn to_message(&self) -> Message {
        Note::new(self.message(), self.advice.clone()).to_message()
    }
}

impl From<PeerError> for Message {
    fn from(error: PeerError) -> Message {
        error.to_message()
    }
}

impl PeerError {
    /// [`PeerError::message`] in English, for logs, files and other hosts.
    pub fn reason(&self) -> String {
        self.message().english()
    }

    /// The error for a person, without the advice. `to_message` has both.
    pub fn message(&self) -> Message {
        let PeerError { host, detail, .. } = self;
        match self.fault {
            _ if self.is_silence() => msg!("{} is unreachable ({})", host, detail),
            PeerFault::Unreachable(_) => msg!("cannot connect to {}: {}", host, detail),
            PeerFault::Refused => msg!("{} refused: {}", host, detail),
            PeerFault::UnsupportedVersion | PeerFault::Failed => msg!("{}: {}", host, detail),
            PeerFault::Invalid => msg!(
                "{} answered what xen-migrate does not understand: {}",
                host,
                detail
            ),
            PeerFault::Lost => msg!("{} stopped answering: {}", host, detail),
        }
    }

    /// The error as a reason not to migrate to this host.
    pub(crate) fn objection(&self) -> Objection {
        let ping = OwnCommand::Ping(self.host.as_str()).as_see();
        Objection::unreachable(self.message(), self.advice.clone().unwrap_or(ping))
    }

    /// Whether the peer did not react at all, so it may be dead. Any other error comes from a host
    /// that is up, or from this one.
    pub(crate) fn is_silence(&self) -> bool {
        matches!(self.fault, PeerFault::Unreachable(failure) if failure.is_silence())
    }

    /// Whether the request has not left this host, for lack of an address or a network.
    pub(crate) fn was_not_sent(&self) -> bool {
        matches!(
            self.fault,
            PeerFault::Unreachable(SshFailure::NoSuchHost | SshFailure::NoNetwork)
        )
    }

    /// Whether the peer's sshd does not let the key in.
    pub(crate) fn is_key_denied(&self) -> bool {
        self.fault == PeerFault::Unreachable(SshFailure::NotAuthorised)
    }

    /// Whether the same request may succeed a moment later.
    pub(crate) fn is_transient(&self) -> bool {
        match self.fault {
            PeerFault::Lost => true,
            PeerFault::Unreachable(failure) => matches!(
                failure,
                SshFailure::Unreachable
                    | SshFailure::NoNetwork
                    | SshFailure::NoSession
                    | SshFailure::DroppedBySshd
            ),
            _ => false,
        }
    }

    /// Whether the peer has read the request, and has not done it.
    pub(super) fn is_refusal(&self) -> bool {
        matches!(
            self.fault,
            PeerFault::Refused | PeerFault::UnsupportedVersion
        )
    }

    /// Whether the request has certainly changed nothing on the peer.
    pub(crate) fn has_changed_nothing(&self) -> bool {
        (self.is_refusal() || matches!(self.fault, PeerFault::Unreachable(_)))
            && !self.follows_lost_attempt
    }

    /// The failure of a request that changes something. Its exit code promises that nothing was
    /// changed only if that is certain.
    pub(crate) fn into_failure_of_change(self) -> Failure {
        let is_unknown = !self.has_changed_nothing() && self.fault != PeerFault::Failed;
        let mut failure = Failure::from(self);
        if is_unknown {
            failure.exit = Exit::Failed;
            failure.append_text(msg!("\nIt may have done what it was asked."));
        }
        failure
    }
}

impl From<PeerError> for Failure {
    fn from(error: PeerError) -> Failure {
        let exit = match error.fault {
            PeerFault::Refused => Exit::Refused,
            PeerFault::Failed => Exit::Failed,
            PeerFault::Unreachable(_) | PeerFault::UnsupportedVersion => Exit::Unreachable,
            // This exit code promises that nothing was changed. After these two faults that is only
            // certain for a request that just reads. The caller of any other request uses
            // `into_failure_of_change`.
            PeerFault::Invalid | PeerFault::Lost => Exit::Unreachable,
        };
        Failure::of_note(exit, Note::new(error.message(), error.advice))
    }
}
