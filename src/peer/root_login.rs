//! Root's own ssh to a peer, with root's keys and config. Only `setup --install` uses it.

use crate::core::login::sshd::SshdSettings;
use crate::core::names::HostName;
use crate::peer::printable;
use crate::peer::ssh::{self, SshFailure};
use crate::system::{Call, Output, System};
use std::time::Duration;

/// Prints root's home directory, and then the settings of sshd for this very connection.
/// `$SSH_CONNECTION` has the client's address and port, and then the server's.
const SHOW_SETTINGS: &str = "echo \"home $HOME\"; PATH=$PATH:/usr/sbin:/sbin; \
    set -- $SSH_CONNECTION; sshd -T -C \"user=root,host=$1,addr=$1,laddr=$3,lport=$4\"";

/// The way by which root logs in to a peer.
pub(crate) struct RootLogin<'a> {
    system: &'a dyn System,
    peer: &'a HostName,
    /// Options of ssh that override where root's own config connects to. Usually there are none.
    route: Vec<String>,
}

impl<'a> RootLogin<'a> {
    /// Finds the way to the peer, by trying to log in. If root's own config leads nowhere, it takes
    /// the address and port from [`ssh::SSH_CONFIG`], so that they need not be in two files.
    pub(crate) fn find_route(system: &'a dyn System, peer: &'a HostName) -> RootLogin<'a> {
        let mut login = RootLogin {
            system,
            peer,
            route: Vec::new(),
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
        self.call_with(&[], command)
    }

    /// Runs a shell command, if root can log in without being asked anything.
    pub(crate) fn run_without_prompt(&self, command: &str) -> Option<Output> {
        let call = self.call_with(&["-o", "BatchMode=yes"], command);
        self.system
            .run(&call.with_time_limit(Duration::from_secs(60)))
            .ok()
    }

    fn call_with(&self, options: &[&str], command: &str) -> Call {
        // No input, no terminal, and no forwarding of X11 or of the agent.
        let mut words = vec!["-n", "-T", "-x", "-a", "-l", "root"];
        words.extend(["-o", "ConnectTimeout=10"]);
        words.extend(options);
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
