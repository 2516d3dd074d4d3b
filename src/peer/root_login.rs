//! Root's own ssh to a peer, with root's keys and config. It serves for all that a migration key
//! may not do.

use crate::core::login::sshd::SshdSettings;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::msg;
use crate::peer::root_program::is_silence;
use crate::peer::ssh::{self, SshFailure};
use crate::peer::{host_keys, printable};
use crate::system::{Call, CallResult, Input, Output, System};
use std::time::Duration;

/// Prints root's home directory, and then the settings of sshd for this very connection.
/// `$SSH_CONNECTION` has the client's address and port, and then the server's.
const SHOW_SETTINGS: &str = "echo \"home $HOME\"; PATH=$PATH:/usr/sbin:/sbin; \
    set -- $SSH_CONNECTION; sshd -T -C \"user=root,host=$1,addr=$1,laddr=$3,lport=$4\"";

pub(crate) const STEP_TIME_LIMIT: Duration = Duration::from_mins(5);

/// The way by which root logs in to a peer.
pub(crate) struct RootLogin<'a> {
    system: &'a dyn System,
    peer: HostName,
    /// Options of ssh that override where root's own config connects to. Usually there are none.
    route: Vec<String>,
    /// The control socket of a connection for which a person has answered ssh's questions.
    socket: Option<String>,
}

impl Drop for RootLogin<'_> {
    fn drop(&mut self) {
        if let Some(socket) = &self.socket
            && !std::thread::panicking()
        {
            ssh::close(self.system, socket, &self.peer);
        }
    }
}

impl<'a> RootLogin<'a> {
    /// Finds the way to the peer, by trying to log in. If root's own config leads nowhere, it takes
    /// the address and port from [`ssh::SSH_CONFIG`], so that they need not be in two files.
    pub(crate) fn find_route(system: &'a dyn System, peer: &HostName) -> RootLogin<'a> {
        let mut login = RootLogin {
            system,
            peer: peer.clone(),
            route: Vec::new(),
            socket: None,
        };
        if let Some(route) = ssh::route(system, peer)
            && login.leads_nowhere()
        {
            login.route = route.options();
        }
        login
    }

    /// Whether a login fails because no sshd answers, as opposed to one that refuses root.
    fn leads_nowhere(&self) -> bool {
        let stderr = self.run_without_prompt("true").map(|output| output.stderr);
        let failure = SshFailure::of(&stderr.unwrap_or_default());
        failure.is_some_and(|failure| failure.is_silence() || failure == SshFailure::NoSession)
    }

    /// The call for a shell command. ssh may ask for a password.
    pub(crate) fn call(&self, command: &str) -> Call {
        self.call_with(&["-n"], command)
    }

    /// Runs a shell command, if root can log in without being asked anything.
    pub(crate) fn run_without_prompt(&self, command: &str) -> Option<Output> {
        let call = self.call_with(&["-n", "-o", "BatchMode=yes"], command);
        self.system
            .run(&call.with_time_limit(Duration::from_secs(60)))
            .ok()
    }

    /// The call for a command that reads `input`. ssh asks nothing.
    pub(crate) fn call_with_input(&self, command: &str, input: Vec<u8>) -> Call {
        // A host that loses its power in a long step is noticed within a minute.
        let options = ["-o", "BatchMode=yes", "-o", "ServerAliveInterval=15"];
        let call = self.call_with(&options, command).with_input(input);
        call.with_time_limit(STEP_TIME_LIMIT)
    }

    /// Runs a program there for as long as it takes, and returns its exit code. The person sees its
    /// output, and may be asked for a password. `terminal` is ssh's option for one, or for none.
    pub(crate) fn run_for_person(&self, terminal: &str, program: &Call) -> Result<i32, Message> {
        let options = [terminal, "-o", "ServerAliveInterval=15"];
        let mut call = self.ssh(&options, &program.to_string());
        (call.stdin, call.limit) = (Input::Inherited, None);
        match self.system.run(&call)?.code() {
            Some(255) | None => Err(msg!(
                "Root's own ssh to {} has failed. This command also works on that host.",
                self.peer
            )),
            Some(code) => Ok(code),
        }
    }

    /// If sshd has refused a call that asks nothing and `may_ask`, a person gets one try to log in,
    /// and the call is repeated.
    pub(crate) fn repeat_if_refused(
        &mut self,
        output: CallResult,
        may_ask: bool,
        call: impl Fn(&Self) -> Call,
    ) -> CallResult {
        let output = output?;
        let is_refused = output.code() == Some(255) && !is_silence(&output);
        if may_ask && is_refused && self.socket.is_none() && self.log_in_at_terminal() {
            return self.system.run(&call(self));
        }
        Ok(output)
    }

    /// Logs in at the terminal, where ssh may ask for a password or about a host key. Later calls
    /// use that connection. The caller holds a lock, which has created the folder of the socket.
    pub(crate) fn log_in_at_terminal(&mut self) -> bool {
        if !self.use_new_socket(&[]) {
            return false;
        }
        let options = ["-n", "-o", "ControlMaster=yes", "-o", "ControlPersist=30m"];
        let mut call = self.call_with(&options, "true");
        call.stdin = Input::Inherited;
        call.with_time_limit(Duration::from_mins(5))
            .stdout_on(self.system)
            .is_some()
    }

    /// Keeps the connection of the next call open for the later ones.
    pub(crate) fn share_connection(&mut self) {
        if self.socket.is_none() {
            self.use_new_socket(&["ControlMaster=auto", "ControlPersist=1m"]);
        }
    }

    /// Gives all later calls these options and a control socket. False: there can be no socket.
    fn use_new_socket(&mut self, options: &[&str]) -> bool {
        let Some(socket) = ssh::new_socket(self.system) else {
            return false;
        };
        let path = self.system.real_path(&socket);
        self.route.extend(options.iter().map(ToString::to_string));
        self.route.push(format!("ControlPath=\"{path}\""));
        self.socket = Some(socket);
        true
    }

    /// The host keys that root's own ssh has accepted for the peer.
    pub(crate) fn accepted_host_keys(&self) -> Vec<String> {
        let Ok(shown) = self.system.run(&self.call_with(&["-G"], "true")) else {
            return Vec::new();
        };
        let route = ssh::SshRoute::of(&shown.stdout);
        let name = route.name_in_known_hosts(&self.peer);
        let files = route.known_hosts_files.iter();
        files
            .flat_map(|file| host_keys::known(self.system, file, &name))
            .collect()
    }

    /// A call without a terminal.
    fn call_with(&self, options: &[&str], command: &str) -> Call {
        self.ssh(&[options, &["-T"]].concat(), command)
    }

    fn ssh(&self, options: &[&str], command: &str) -> Call {
        // No forwarding of X11 or of the agent.
        let mut words = options.to_vec();
        words.extend(["-x", "-a", "-l", "root", "-o", "ConnectTimeout=10"]);
        for option in &self.route {
            words.extend(["-o", option]);
        }
        words.extend(["--", self.peer.as_str(), command]);
        Call::new("ssh", words)
    }

    /// The settings that the peer's sshd has for this login. `None` if root cannot log in without
    /// being asked, or sshd does not show them.
    pub(crate) fn sshd_settings(&self) -> Option<SshdSettings> {
        let output = self
            .run_without_prompt(SHOW_SETTINGS)
            .filter(Output::is_success)?;
        let shown = printable(&output.stdout);
        let home = shown.lines().find_map(|line| line.strip_prefix("home "))?;
        Some(SshdSettings::parse(&shown, home))
    }
}
