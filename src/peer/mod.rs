//! Requests to another Dom0, through ssh with the migration key.
//!
//! A [`RemoteHost`] has a method for each request, which returns what was asked for or a
//! [`PeerError`]. This file has the type, and builds the ssh command of a request as a [`Call`].
//! The other files are:
//!
//! * The requests: `queries` only read, `commands` change something on the peer, and `lists` carry
//!   lists and configs.
//! * Sending one: `exchange` runs the call and reads its output, `follow` prints the messages of a
//!   long command as they come, and `retry` tries again if sshd turns the connection away.
//! * What comes back: `answer`, `reason` and `lines` are the formats, `version` says which hosts
//!   are too old or too new, `text` prepares it for a person, and `error` has the [`PeerError`].
//! * ssh itself: `ssh` has its arguments and its errors. `addresses`, `failed_login` and
//!   `root_login` help to set up the key, and `other_addresses` looks for a host that seems dead.

pub(crate) mod addresses;
mod answer;
mod commands;
mod error;
mod exchange;
pub(crate) mod failed_login;
mod follow;
pub(crate) mod host_keys;
pub(crate) mod lines;
mod lists;
pub(crate) mod other_addresses;
pub(crate) mod passed_command;
mod queries;
pub(crate) mod reason;
#[cfg(test)]
pub(crate) mod released;
pub(crate) mod retry;
pub(crate) mod root_login;
pub(crate) mod root_program;
pub(crate) mod ssh;
mod text;
pub(crate) mod version;

use crate::core::protocol::{MAX_REQUEST_BYTES, Request, RequestKind};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::system::{Call, System};
use answer::is_protocol_line;
use std::path::Path;
use std::time::Duration;
pub(crate) use text::make_printable;

pub use answer::{Answer, Pong};
pub use error::{PeerError, PeerFault};

/// A domU and its resources, as this host knows them.
pub type DomuAndResources = (DomuName, Vec<ResourceName>);

/// Another Dom0.
///
/// Most methods send a request and wait for its answer. A request that goes to several peers at the
/// same time has two methods instead: one such as [`RemoteHost::ping_call`] builds the call, which
/// the caller runs, and one such as [`RemoteHost::parse_pong`] reads its output.
pub struct RemoteHost<'a> {
    system: &'a dyn System,
    us: HostName,
    /// The peer's name in the table.
    pub host: HostName,
    /// ssh's control socket, if the requests share a connection.
    socket: Option<String>,
}

/// Closes the shared connection, if ssh has opened one.
impl Drop for RemoteHost<'_> {
    fn drop(&mut self) {
        if let Some(socket) = &self.socket
            && self.system.access(Path::new(socket)).is_ok()
            && !std::thread::panicking()
        {
            ssh::close(self.system, socket, &self.host);
        }
    }
}

impl<'a> RemoteHost<'a> {
    /// A peer to which ssh logs in anew for each request. Nothing is sent yet.
    pub fn new(system: &'a dyn System, us: &HostName, host: &HostName) -> RemoteHost<'a> {
        RemoteHost {
            system,
            us: us.clone(),
            host: host.clone(),
            socket: None,
        }
    }

    /// A peer for several requests, for which ssh logs in once. This process must hold a lock,
    /// which has created the folder of the control socket.
    pub fn with_shared_connection(
        system: &'a dyn System,
        us: &HostName,
        host: &HostName,
    ) -> RemoteHost<'a> {
        let mut peer = RemoteHost::new(system, us, host);
        peer.socket = ssh::new_socket(system);
        peer
    }

    fn request(&self, kind: RequestKind) -> Request {
        Request {
            from: Some(self.us.clone()),
            // Tags tell the kind of each line that the peer prints. Only `follow` asks for them.
            wants_tags: false,
            kind,
        }
    }

    /// Builds the call for a request, with a time limit of `seconds`.
    fn build_call(&self, kind: RequestKind, seconds: u64) -> Call {
        self.ssh_call(&self.request(kind))
            .with_time_limit(Duration::from_secs(seconds))
    }

    /// Builds the ssh command that has the request as its last argument.
    fn ssh_call(&self, request: &Request) -> Call {
        let mut args = ssh::arguments(self.system, &self.us, &self.host, self.socket.as_deref());
        args.push(request.to_string());
        Call::new("ssh", args)
    }

    /// Builds as many calls as it takes to send these items, because the length of a request is
    /// limited. Returns each call with its part of the items. `kind` makes the request for a part.
    fn calls_for<'i, T: Clone>(
        &self,
        items: &'i [T],
        kind: fn(Vec<T>) -> RequestKind,
    ) -> Vec<(Call, &'i [T])> {
        let mut calls = Vec::new();
        let mut rest = items;
        while !rest.is_empty() {
            let part = |count: usize| kind(rest[..count].to_vec());
            let fits =
                |count: &usize| self.request(part(*count)).to_string().len() <= MAX_REQUEST_BYTES;
            // As many items as fit into one request, but at least one.
            let count = (1..=rest.len()).rev().find(fits).unwrap_or(1);
            let (sent, later) = rest.split_at(count);
            calls.push((self.build_call(part(count), 90), sent));
            rest = later;
        }
        calls
    }
}

/// Text of a peer for a terminal, without control characters.
pub(crate) fn printable(text: &str) -> String {
    text.replace(|c: char| c.is_control() && c != '\n', "?")
}

/// Joins the lines of a text with semicolons.
pub fn one_line(text: &str) -> String {
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    lines.join("; ")
}
