//! Requests to another Dom0, through ssh with the migration key.
//!
//! An answer is one line of standard output: the name of the protocol and JSON. Text for a person
//! comes on standard error. Any other text on standard output (from a `.bashrc`, say) is an error,
//! because it would get into the memory stream of a migration.
//!
//! A [`RemoteHost`] has a method for each request, which gives an [`Answer`] or a [`PeerError`].
//! The number that such a method passes to `call` or `ask` is its time limit in seconds.

pub(crate) mod addresses;
mod error;
pub(crate) mod failed_login;
mod follow;
pub(crate) mod lines;
mod lists;
pub(crate) mod other_addresses;
pub(crate) mod reason;
mod release;
pub(crate) mod retry;
pub(crate) mod root_login;
pub(crate) mod ssh;
mod text;

use crate::core::absence::PeerAbsence;
use crate::core::action::Action;
use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::contact::{Ability, Release};
use crate::core::fencing::{DataState, data_state};
use crate::core::inventory::{Inventory, InventoryScope, Reachability};
use crate::core::lifecycle::request::LifecycleRequest;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, ResourceName};
use crate::core::needs::{Details, Inquiry};
use crate::core::protocol;
use crate::core::protocol::{MAX_REQUEST_BYTES, Request, RequestKind};
use crate::core::snapshot::{DomuSnapshot, PROTOCOL};
use crate::core::standby::list::{ListReceipt, ListTransfer};
use crate::core::stored_note::StoredMessage;
use crate::msg;
use crate::peer::ssh::SshFailure;
use crate::peer::text::{connection_error, last_lines, make_printable};
use crate::system::{Call, CallError, Console, ExitStatus, Output, SleepEnd, System, shortened};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

pub use error::{PeerError, PeerFault};

/// The answer to a request. The names of variants and fields are those of the protocol.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Answer {
    Pong(Pong),
    #[serde(rename = "look")]
    Snapshot(Box<DomuSnapshot>),
    /// The answer to `looks`: a snapshot for each domU, in the order of the request.
    #[serde(rename = "looks")]
    Snapshots(Vec<DomuSnapshot>),
    /// The answer to a request for the inventory.
    Survey(Box<Inventory>),
    Details(Details),
    /// The answer to `hear`: whether each host can be reached, in the order of the request.
    #[serde(rename = "heard")]
    Probed(Vec<(HostName, Reachability)>),
    /// The answer to `absences`: the peer's own view of those resources.
    Absences(Vec<PeerAbsence>),
    /// The answer to `outdate`: the state of the data afterwards.
    Data(DataState),
    /// The answer to `take-list`. `None`: this host takes no lists.
    ListReceipt(Option<ListReceipt>),
    /// The answer to `return-list`.
    List(Box<ListTransfer>),
    /// The answer to `do`.
    Done {
        /// The actions that were done.
        done: Vec<String>,
        /// Why the next one failed.
        failed: Option<String>,
        /// `failed` as a message that the asking host can translate.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<StoredMessage>,
    },
    /// The answer to `send`, `settle` and others: the exit code of the same command on the peer.
    Ended(i32),
    /// The request was refused for this reason, and nothing was changed.
    Refused(String),
}

/// The answer to `ping`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Pong {
    pub fqdn: String,
    /// `uname -n` there.
    pub host: HostName,
    pub version: String,
    /// The name of the host that asked, as the peer knows it.
    pub you: HostName,
}

impl Answer {
    /// The answer that these actions were done, and why the next one has failed.
    pub(crate) fn done(done: Vec<String>, failure: Option<Message>) -> Answer {
        Answer::Done {
            done,
            failed: failure.as_ref().map(Message::english),
            reason: failure.as_ref().map(StoredMessage::of),
        }
    }

    /// The answer as it is printed for the host that has asked.
    pub fn line(&self) -> String {
        // The version in an inventory is disguised, or `check` of release 0.1.0 would warn of it.
        let json = if let Answer::Survey(_) = self {
            let mut answer = serde_json::to_value(self).unwrap_or_default();
            release::hide_version(&mut answer);
            answer.to_string()
        } else {
            serde_json::to_string(self).unwrap_or_default()
        };
        format!("xen-migrate/{PROTOCOL} {json}")
    }
}

/// A domU and its resources, as this host knows them.
pub type DomuAndResources = (DomuName, Vec<ResourceName>);

/// Another Dom0.
///
/// Several peers can be asked at the same time: a method such as [`RemoteHost::ping_call`] returns
/// the call, and [`RemoteHost::parse_pong`] reads its output.
pub struct RemoteHost<'a> {
    system: &'a dyn System,
    us: HostName,
    /// The peer's name in the table.
    pub host: HostName,
    /// ssh's control socket, if the requests share a connection.
    socket: Option<String>,
    /// The peer's release, which is known from its first snapshot on.
    release: Cell<Option<Release>>,
}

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
    pub fn new(system: &'a dyn System, us: &HostName, host: &HostName) -> RemoteHost<'a> {
        RemoteHost {
            system,
            us: us.clone(),
            host: host.clone(),
            socket: None,
            release: Cell::new(None),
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
            wants_tags: false,
            kind,
        }
    }

    fn call(&self, kind: RequestKind, seconds: u64) -> Call {
        self.ssh_call(&self.request(kind))
            .with_time_limit(Duration::from_secs(seconds))
    }

    fn ssh_call(&self, request: &Request) -> Call {
        let mut args = ssh::arguments(self.system, &self.us, &self.host, self.socket.as_deref());
        args.push(request.to_string());
        Call::new("ssh", args)
    }

    /// Whether the peer may have an ability. It may as long as its release is not known.
    fn may_have(&self, ability: Ability) -> bool {
        self.release
            .get()
            .is_none_or(|release| release.supports(ability))
    }

    pub fn ping(&self) -> Result<Pong, PeerError> {
        self.parse_pong(retry::run(self.system, &self.ping_call()))
    }

    pub(crate) fn ping_call(&self) -> Call {
        self.call(RequestKind::Ping, 30)
    }

    /// Reads the output of [`RemoteHost::ping_call`].
    pub(crate) fn parse_pong(&self, output: Result<Output, CallError>) -> Result<Pong, PeerError> {
        match self.read_answer(output)? {
            Answer::Pong(pong) => Ok(pong),
            other => Err(self.unexpected(&other)),
        }
    }

    /// The call that asks which of these hosts the peer can reach.
    pub(crate) fn probe_call(&self, hosts: &[HostName]) -> Call {
        let hosts = hosts.to_vec();
        self.call(RequestKind::Probe { hosts }, 60)
    }

    pub fn parse_probe_results(
        &self,
        output: Result<Output, CallError>,
    ) -> Result<Vec<(HostName, Reachability)>, PeerError> {
        match self.read_answer(output)? {
            Answer::Probed(probed) => Ok(probed),
            other => Err(self.unexpected(&other)),
        }
    }

    /// Asks for the peer's snapshot of a domU, which is to show these resources too.
    pub fn inspect(
        &self,
        domu: &DomuName,
        resources: &[ResourceName],
    ) -> Result<DomuSnapshot, PeerError> {
        self.inspect_while(domu, resources, &mut || ())
    }

    /// Like `inspect`, while `work` goes on here.
    pub(crate) fn inspect_while(
        &self,
        domu: &DomuName,
        resources: &[ResourceName],
        work: &mut dyn FnMut(),
    ) -> Result<DomuSnapshot, PeerError> {
        let kind = RequestKind::Snapshot {
            domu: domu.clone(),
            resources: resources.to_vec(),
        };
        self.snapshot(domu, kind, work)
    }

    /// A short snapshot, with only what it takes to ask for the domU. `work` goes on here
    /// meanwhile.
    pub(crate) fn inspect_briefly(
        &self,
        domu: &DomuName,
        work: &mut dyn FnMut(),
    ) -> Result<DomuSnapshot, PeerError> {
        let kind = RequestKind::ShortSnapshot { domu: domu.clone() };
        match self.snapshot(domu, kind, work) {
            Err(error) if error.is_unknown_request() => self.inspect(domu, &[]),
            result => result,
        }
    }

    /// Asks the peer to clean up after a migration that `xl` calls successful, while `work` goes on
    /// here. Returns the state afterwards. An older version only returns the state.
    pub fn finish_migration(
        &self,
        domu: &DomuName,
        resources: &[ResourceName],
        work: &mut dyn FnMut(),
    ) -> Result<DomuSnapshot, PeerError> {
        let kind = RequestKind::FinishMigration {
            domu: domu.clone(),
            resources: resources.to_vec(),
        };
        match self.snapshot(domu, kind, work) {
            Err(error) if error.is_unknown_request() => self.inspect(domu, resources),
            result => result,
        }
    }

    fn snapshot(
        &self,
        domu: &DomuName,
        kind: RequestKind,
        work: &mut dyn FnMut(),
    ) -> Result<DomuSnapshot, PeerError> {
        match self.ask_with_call(&self.call(kind, 90), work)? {
            Answer::Snapshot(snapshot) if &snapshot.domu == domu => {
                self.release.set(Some(snapshot.capabilities().release));
                // Some kinds of request get a short answer, which leaves fields out.
                Ok(snapshot.with_omitted_fields_marked())
            }
            other => Err(self.unexpected(&other)),
        }
    }

    /// Asks for several domUs at once. There are several calls, each with its domUs, only if the
    /// names are too long for one request.
    pub(crate) fn snapshot_calls<'d>(
        &self,
        domus: &'d [DomuAndResources],
    ) -> Vec<(Call, &'d [DomuAndResources])> {
        self.calls_for(domus, |domus| RequestKind::Snapshots { domus })
    }

    /// As many calls as it takes to send these items, each with its part of them.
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
            calls.push((self.call(part(count), 90), sent));
            rest = later;
        }
        calls
    }

    /// Tells the peer since when other hosts have been absent here, and returns its own view.
    /// Unlike `ask`, this sends each request only once.
    pub(crate) fn exchange_absences(
        &self,
        absences_here: &[PeerAbsence],
    ) -> Result<Vec<PeerAbsence>, PeerError> {
        let mut absences_there = Vec::new();
        for (call, _) in self.calls_for(absences_here, RequestKind::Absences) {
            match self.read_answer(self.system.run(&call))? {
                Answer::Absences(more) => absences_there.extend(more),
                other => return Err(self.unexpected(&other)),
            }
        }
        Ok(absences_there)
    }

    /// Reads the output of one of [`RemoteHost::snapshot_calls`], which has asked for `domus`.
    pub fn parse_snapshots(
        &self,
        domus: &[DomuAndResources],
        output: Result<Output, CallError>,
    ) -> Result<Vec<DomuSnapshot>, PeerError> {
        let names = domus.iter().map(|(domu, _)| domu);
        match self.read_answer(output) {
            Ok(Answer::Snapshots(snapshots)) if snapshots.iter().map(|s| &s.domu).eq(names) => {
                Ok(snapshots)
            }
            Ok(other) => Err(self.unexpected(&other)),
            Err(error) => Err(error),
        }
    }

    /// Asks the peer for the details that an inquiry names. What it does not answer stays unknown.
    pub fn details(&self, inquiry: &Inquiry) -> Details {
        let mut details = Details::default();
        for part in protocol::split_inquiry(inquiry) {
            match self.ask(RequestKind::Details(part), 60) {
                Ok(Answer::Details(answer)) => details.merge(answer),
                _ => break,
            }
        }
        details
    }

    /// The call that asks for an [`Inventory`]. [`RemoteHost::parse_inventory`] reads its output.
    pub(crate) fn survey_call(&self, scope: &InventoryScope) -> Call {
        // A Dom0 with a thousand domUs answers within half a minute. With the health of the domUs
        // it runs programs for each of them.
        let seconds = if scope.health { 120 } else { 30 };
        self.call(RequestKind::Inventory(scope.clone()), seconds)
    }

    pub(crate) fn parse_inventory(
        &self,
        output: Result<Output, CallError>,
    ) -> Result<Inventory, PeerError> {
        match self.read_answer(output)? {
            Answer::Survey(inventory) => Ok(*inventory),
            other => Err(self.unexpected(&other)),
        }
    }

    /// Ends the peer's declaration that a host is dead. A version that does not know this request
    /// keeps no such declarations either.
    pub(crate) fn end_dead_declaration(&self, host: &HostName) -> Result<(), PeerError> {
        match self.ask(RequestKind::NotDead { host: host.clone() }, 30)? {
            Answer::Ended(0) => Ok(()),
            other => Err(self.unexpected(&other)),
        }
    }

    /// Marks the peer's data of a resource as outdated, and returns its state afterwards. An older
    /// version only returns the state.
    pub fn outdate(&self, resource: &ResourceName) -> Result<DataState, PeerError> {
        let kind = RequestKind::Outdate {
            resource: resource.clone(),
        };
        match self.ask(kind, 30) {
            Ok(Answer::Data(state)) => Ok(state),
            Ok(other) => Err(self.unexpected(&other)),
            Err(error) if error.is_unknown_request() => self.data_state(resource),
            Err(error) => Err(error),
        }
    }

    /// The state of the peer's data of a resource.
    pub(crate) fn data_state(&self, resource: &ResourceName) -> Result<DataState, PeerError> {
        // The request needs the name of a domU, but any will do: only the resource matters.
        let Ok(domu) = resource.as_str().parse() else {
            return Err(self.invalid(resource.as_str()));
        };
        let there = self.inspect(&domu, std::slice::from_ref(resource))?;
        match there.replica(resource) {
            Some(snapshot) => Ok(data_state(
                &snapshot.replica,
                Some(&snapshot.configured),
                &self.us,
            )),
            // The peer has not shown the resource that it was asked for.
            None => Err(self.invalid(&there.host.to_string())),
        }
    }

    /// Does these actions on the peer, in this order, up to the first that fails.
    pub fn act(&self, domu: &DomuName, actions: &[Action]) -> Result<(), PeerError> {
        let kind = RequestKind::RunActions {
            domu: domu.clone(),
            actions: actions.to_vec(),
        };
        self.read_done_answer(self.ask(kind, 600)?)
    }

    /// Reads the answer to a request that changes something.
    fn read_done_answer(&self, answer: Answer) -> Result<(), PeerError> {
        let Answer::Done {
            done,
            failed,
            reason,
        } = answer
        else {
            return Err(self.unexpected(&answer));
        };
        let Some(text) = failed else {
            return Ok(());
        };
        let mut why =
            reason.map_or_else(|| reason_of_older_peer(&text), |reason| reason.to_message());
        if !done.is_empty() {
            let action = |word: String| match Action::from_request_word(&word) {
                Some(action) => action.message(),
                None => Message::plain(word),
            };
            let done = Message::join(done.into_iter().map(action), ", ");
            why += msg!("\n  done there before: {}", done);
        }
        Err(self.error_with_message(PeerFault::Failed, why))
    }

    /// Migrates the domU from the peer to this host. Returns the exit code. `meanwhile` is called
    /// at least once a second.
    pub fn send_domu_here(
        &self,
        console: &dyn Console,
        domu: &DomuName,
        options: &[String],
        meanwhile: &mut dyn FnMut(),
    ) -> Result<i32, PeerError> {
        let kind = RequestKind::Send {
            domu: domu.clone(),
            options: options.to_vec(),
        };
        self.run_long_command(console, domu, kind, meanwhile)
    }

    /// Recovers an interrupted migration that began on the peer. Returns the exit code.
    pub fn settle_migration(
        &self,
        console: &dyn Console,
        domu: &DomuName,
    ) -> Result<i32, PeerError> {
        let kind = RequestKind::RecoverMigration { domu: domu.clone() };
        self.run_long_command(console, domu, kind, &mut || ())
    }

    /// Has the peer do its part of a command such as `stop`.
    pub fn request_lifecycle(
        &self,
        domu: &DomuName,
        request: &LifecycleRequest,
    ) -> Result<(), PeerError> {
        let kind = RequestKind::Lifecycle {
            domu: domu.clone(),
            request: request.clone(),
        };
        self.read_done_answer(self.ask(kind, request.timeout_seconds())?)
    }

    /// Migrates a domU back to the peer, its home. Returns the exit code.
    pub fn reverse(&self, console: &dyn Console, domu: &DomuName) -> Result<i32, PeerError> {
        let kind = RequestKind::Reverse { domu: domu.clone() };
        self.run_long_command(console, domu, kind, &mut || ())
    }

    /// Runs `recover` on the peer, whichever host the domU's migration was with.
    pub(crate) fn recover(&self, console: &dyn Console, domu: &DomuName) -> Result<i32, PeerError> {
        let kind = RequestKind::Recover { domu: domu.clone() };
        self.run_long_command(console, domu, kind, &mut || ())
    }

    fn ask(&self, kind: RequestKind, seconds: u64) -> Result<Answer, PeerError> {
        self.ask_with_call(&self.call(kind, seconds), &mut || ())
    }

    /// Runs the call and reads its answer, while `work` goes on here.
    ///
    /// If the connection is lost, the request is repeated for 20 seconds, which is safe for
    /// snapshots and actions. If the peer then refuses it, it may have been done the first time, so
    /// the error of the lost connection is returned.
    fn ask_with_call(&self, call: &Call, work: &mut dyn FnMut()) -> Result<Answer, PeerError> {
        let until = self.system.clock() + Duration::from_secs(20);
        let mut output = retry::run_beside(self.system, call, work);
        let mut lost = None;
        loop {
            match (self.read_answer(output), lost) {
                (Err(error), _)
                    if error.fault == PeerFault::Lost
                        && self.system.clock() < until
                        && self.system.sleep(Duration::from_secs(1)) != SleepEnd::Interrupted =>
                {
                    lost = Some(error);
                }
                (Err(new), Some(error)) if new.fault == PeerFault::Refused => return Err(error),
                (answer, _) => return answer,
            }
            output = retry::run(self.system, call);
        }
    }

    /// Reads the answer from the output of ssh.
    fn read_answer(&self, output: Result<Output, CallError>) -> Result<Answer, PeerError> {
        let output = output.map_err(|error| self.call_error(error))?;
        let prefix = format!("xen-migrate/{PROTOCOL} ");
        let lines = output.stdout.lines().filter(|line| !line.trim().is_empty());
        let (answers, others): (Vec<&str>, Vec<&str>) =
            lines.partition(|line| line.starts_with(&prefix));
        let answer = match answers[..] {
            [line] => parse_answer(&line[prefix.len()..]),
            _ => None,
        };
        match (answer, others.first()) {
            (Some(Answer::Refused(text)), _) => {
                let reason = output.stderr.lines().rev().find_map(reason::of_line);
                let why = reason.unwrap_or_else(|| reason_of_older_peer(&text));
                Err(self.error_with_message(PeerFault::Refused, why))
            }
            (Some(_), Some(other)) => Err(self.invalid(&format!(
                "its login shell prints {:?} on standard output, which would break the memory \
                 stream of a migration; fix /root/.bashrc there (nothing may be printed without a \
                 terminal)",
                shortened(other.trim(), 160)
            ))),
            (Some(answer), None) => Ok(answer),
            // 255 is ssh's own exit code, or the program on the peer was killed.
            (None, _) if matches!(output.status, ExitStatus::Exit(255) | ExitStatus::Signal(_)) => {
                Err(self.ssh_error(&output))
            }
            (None, _) => Err(self.not_an_answer(&output, &others)),
        }
    }

    /// The error for an ssh that has failed.
    fn ssh_error(&self, output: &Output) -> PeerError {
        // It counts as a failure to connect only if ssh says so and the peer has printed nothing.
        // Otherwise the request may have arrived.
        let failure = match SshFailure::of(&output.stderr).filter(|_| output.stdout.is_empty()) {
            None => return self.error(PeerFault::Lost, connection_error(output)),
            Some(SshFailure::NotAuthorised) if ssh::has_passphrase(self.system, &self.us) => {
                SshFailure::Passphrase
            }
            Some(failure) => failure,
        };
        let text = last_lines(&output.stderr);
        let text = match failure {
            SshFailure::DroppedBySshd => {
                format!("its sshd refuses connections for the moment ({text})")
            }
            _ => ssh::without_host_and_port(&text).to_string(),
        };
        self.unreachable(failure, text, &output.stderr)
    }

    /// The error for output that is no answer of this protocol.
    fn not_an_answer(&self, output: &Output, lines: &[&str]) -> PeerError {
        if let Some(other) = lines.iter().find_map(|line| protocol_of(line)) {
            return self.invalid(&format!(
                "it speaks {other}, this xen-migrate speaks xen-migrate/{PROTOCOL}: install the \
                 same version on both Dom0s"
            ));
        }
        // It is not installed there, or another program is in the line of the migration key.
        let text = format!("{} {}", output.stdout.trim(), output.stderr.trim());
        let text = format!("{} ({})", shortened(text.trim(), 160), output.status);
        let install = msg!(
            "Install xen-drbd on {}, then run: {}",
            self.host,
            OwnCommand::Setup(self.host.as_str())
        );
        PeerError {
            advice: Some(Advice::Do(install)),
            ..self.invalid(text.trim())
        }
    }

    fn call_error(&self, error: CallError) -> PeerError {
        let text = match error {
            CallError::NotFound(_) | CallError::NotStarted { .. } => {
                return self.unreachable(SshFailure::NoClient, error.to_string(), "");
            }
            CallError::TimedOut { limit, .. } => format!("no answer within {} s", limit.as_secs()),
            _ => error.to_string(),
        };
        // ssh ran, so the request may have been done.
        self.error(PeerFault::Lost, text)
    }

    fn unreachable(&self, failure: SshFailure, text: String, stderr: &str) -> PeerError {
        PeerError {
            advice: Some(failure.advice(self.system, &self.us, &self.host, stderr)),
            ..self.error(PeerFault::Unreachable(failure), text)
        }
    }

    fn unexpected(&self, answer: &Answer) -> PeerError {
        self.invalid(&answer.line())
    }

    fn invalid(&self, text: &str) -> PeerError {
        self.error(PeerFault::Invalid, printable(text))
    }

    fn error(&self, fault: PeerFault, text: String) -> PeerError {
        // The text may quote ssh's command line, and so a config in the request, which is removed.
        self.error_with_message(fault, Message::plain(protocol::without_config(&text)))
    }

    fn error_with_message(&self, fault: PeerFault, text: Message) -> PeerError {
        PeerError {
            host: self.host.clone(),
            fault,
            detail: text,
            advice: None,
        }
    }
}

/// Makes a message of a reason that has come as English text only. If the text quotes a config from
/// the request, that is removed.
fn reason_of_older_peer(text: &str) -> Message {
    Message::of_older_release(protocol::without_config(text))
}

/// The protocol of an answer, also of another version: `xen-migrate/2`.
fn protocol_of(line: &str) -> Option<&str> {
    let word = line.split(' ').next()?;
    word.strip_prefix("xen-migrate/")?
        .parse::<u32>()
        .ok()
        .map(|_| word)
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

fn parse_answer(json: &str) -> Option<Answer> {
    let mut answer = serde_json::from_str(json).ok()?;
    make_printable(&mut answer);
    release::restore_version(&mut answer);
    serde_json::from_value(answer).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_cannot_write_over_the_screen() {
        let text = "\u{1b}]0;x\u{7}\u{9b}2J\r\u{8}\\u001b\\ é\n\"";
        let answer = serde_json::json!({ "refused": text }).to_string();
        let shown = "?]0;x??2J??\\u001b\\ é\n\"".to_string();
        assert_eq!(parse_answer(&answer), Some(Answer::Refused(shown)));
    }
}
