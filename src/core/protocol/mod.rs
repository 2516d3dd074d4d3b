//! The requests that a peer may send through the forced command `migrate2`, and their syntax.
//!
//! sshd puts the request into `SSH_ORIGINAL_COMMAND`: a version, a verb and names. It never reaches
//! a shell, and is refused if it does not parse. For example:
//!
//! ```text
//! xen-migrate/1 from=alpha lines=tagged look web r0 r1
//! ```
//!
//! Here the host alpha asks for a view of the domU web, whose resources are r0 and r1. `from=`
//! and `lines=` are optional. The verbs are fixed by the protocol, so some differ from the
//! names in [`RequestKind`].
//!
//! The comments take the side of the host that answers: that is *this host*, and *the peer* is the
//! one that has sent the request.
//!
//! This file has the requests and their limits. `Display` writes a [`Request`] (`writing`), and
//! [`parse`] reads it (`parsing`). The verbs `receive` and `details` have arguments with a syntax
//! of their own, and a file each for both directions.

mod details;
mod encoding;
mod error_texts;
pub(crate) mod lifecycle;
mod parsing;
mod passed_command;
mod receive;
mod writing;

pub(crate) use details::split_inquiry;
pub(crate) use encoding::{decode_hex, hex};
pub use error_texts::BadRequest;
pub(crate) use error_texts::{
    REFUSAL_PREFIX, STOPPED_AS_ASKED, is_not_understood, without_source_location,
};
pub use parsing::parse;
pub use passed_command::PassedCommand;
pub(crate) use receive::start_of_receive_request;
pub(crate) use writing::scope_word;

use crate::core::action::{Action, ReceiveChecks};
use crate::core::drbd::outdating::OutdateRequest;
use crate::core::inventory::InventoryScope;
use crate::core::protocol::lifecycle::LifecycleRequest;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::stored::absence::SurvivorView;
use crate::core::stored::former_replica::MoveNews;
use crate::core::view::Inquiry;

/// The longest request without a command.
pub(crate) const MAX_REQUEST_BYTES: usize = 4096;

/// The longest request with a command in it. Linux limits an argument of a program to
/// 128 KiB.
const MAX_REQUEST_BYTES_WITH_TEXT: usize = 100_000;

/// The most hosts in one [`RequestKind::Probe`].
const MAX_PROBED_HOSTS: usize = 16;

/// The most actions in one [`RequestKind::RunActions`].
const MAX_ACTIONS_PER_REQUEST: usize = 100;

/// The word before the verb with which a caller asks for tagged lines.
const TAGGED_LINES_OPTION: &str = "lines=tagged";

/// A request of a peer, as `migrate2` has parsed it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// The host that asks, as it says itself; `migrate2` checks it against the key or the address.
    /// `None`: a plain `xl migrate`.
    pub from: Option<HostName>,
    /// The peer wants each line that this host prints to be tagged with its kind.
    pub wants_tags: bool,
    pub kind: RequestKind,
}

/// What a peer asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequestKind {
    /// Reply with the name and the version of this host.
    Ping,
    /// Reply with the view of a domU. The resources are its own, as the peer knows them.
    View(DomuName, Vec<ResourceName>),
    /// Like `View`, but before a `Send`, which inspects everything again. For a domU that runs
    /// here and came from the peer, the reply leaves out DRBD, config and memory.
    ShortView(DomuName),
    /// `View` for several domUs, so that a plan for all of them costs one request for each
    /// peer. There is at least one.
    Views(Vec<(DomuName, Vec<ResourceName>)>),
    /// Reply with what a view leaves out because it is seldom needed.
    Details(Inquiry),
    /// Reply with the inventory of this host.
    Inventory(InventoryScope),
    /// Reply whether this host can reach these hosts, which do not answer the peer.
    Probe(Vec<HostName>),
    /// Reply which domUs run on this host, which does not answer the peer.
    RunningOn(HostName),
    /// Stop counting a host as dead: it has responded to the peer, or an operator there says so.
    NotDead(HostName),
    /// The peer tells since which data generation some hosts have been absent from a resource. This
    /// host compares that with its own metadata, in which a resync may have overwritten it.
    Absences(Vec<SurvivorView>),
    /// Mark the data of a resource as outdated: the peer goes on without this host.
    Outdate(ResourceName),
    /// Likewise, but only if the data here has nothing newer.
    OutdateByGeneration(OutdateRequest),
    /// The peer is about to demote these resources. Disconnect those that would then lose writes
    /// which only this host has.
    ProtectLoneWrites(Vec<ResourceName>),
    /// `disk move` has replaced the replica of this host.
    Moved(MoveNews),
    /// Do these steps of a migration that the peer controls, in order, up to the first that fails.
    RunActions(DomuName, Vec<Action>),
    /// The toolstack of the peer says that it has migrated the domU here. Clean up if that is so,
    /// and reply with a view.
    FinishMigration(DomuName, Vec<ResourceName>),
    /// Migrate a domU to the peer, with these options for the toolstack if they are harmless.
    Send(DomuName, Vec<String>),
    /// Recover an interrupted migration between this host and the peer, which was begun here.
    RecoverMigration(DomuName),
    /// Keep a copy of the config on standard input, which has so many bytes.
    TakeConfig(DomuName, usize),
    /// Take the peer's list of domUs from standard input.
    TakeList,
    /// Reply with the list of domUs that the peer has sent.
    ReturnList,
    /// Migrate a domU back here, to its home.
    Reverse(DomuName),
    /// Run `recover` for a domU, for `rebalance`. Unlike with `RecoverMigration`, the peer need not
    /// have taken part in a migration.
    Recover(DomuName),
    /// A part of `stop`, `start`, `forget` or a cold move.
    Lifecycle(DomuName, LifecycleRequest),
    /// Run a command as if it were typed here. Only a key with `--fleet` may ask for that.
    Run(PassedCommand),
    /// Stop the command of a `Run` with this id, as Ctrl-C does.
    Cancel(u64),
    /// Run the receiving side of `xl migrate`.
    Receive {
        /// The domU that is sent. `None`: a plain `xl migrate`, which does not say.
        incoming: Option<IncomingDomu>,
        /// The arguments of `xl`: `-t migrate-receive -e`.
        xl_arguments: Vec<String>,
    },
}

/// A domU that is about to be received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IncomingDomu {
    pub domu: DomuName,
    /// The host for which it is meant.
    pub host: HostName,
    /// The stream comes in frames. A sender uses them only if the target has announced them.
    pub has_frames: bool,
    /// The resources that this host has to promote or check before the domU may run.
    pub checks: ReceiveChecks,
}

#[cfg(test)]
mod tests;
