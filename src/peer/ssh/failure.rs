//! Recognises from the messages of `ssh` why a login has failed, and has the advice for it.

use super::{KNOWN_HOSTS, SSH_CONFIG, has_config, has_narrow_keys, key_path, rights_of_peer};
use crate::core::login::key_lines::KeyRights;
use crate::core::protocol::without_source_location;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::HostName;
use crate::msg;
use crate::system::System;

/// Why ssh could not log in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SshFailure {
    /// The peer does not accept the key, or not from this address.
    NotAuthorised,
    /// The peer's host key is not known here.
    UnknownHostKey,
    /// The peer's host key is not the known one.
    HostKeyChanged,
    /// Other users can read the key file.
    KeyReadableByOthers,
    /// The key has a passphrase. ssh does not say so, see [`super::has_passphrase`].
    Passphrase,
    /// The name has no address.
    NoSuchHost,
    /// There was no reply: the peer is down, or the network between the hosts is.
    Unreachable,
    /// This host has no network to the peer, so nothing was sent.
    NoNetwork,
    /// Any other failure before the login. Usually the peer is up, and has refused or closed the
    /// connection. An error that is not known here gets this too, so that it is no silence.
    NoSession,
    /// sshd has closed the connection at once: `MaxStartups`, `PerSourcePenalties`, or a restart.
    DroppedBySshd,
    /// The peer is up, but its sshd was too slow: the host is busy.
    SlowSshd,
    /// The two hosts have no algorithm in common.
    NoCommonAlgorithm,
    /// ssh is not installed here, so nothing was sent.
    NoClient,
    /// ssh refuses its own configuration, so nothing was sent.
    BadConfig,
}

impl SshFailure {
    /// Whether the keys or the programs are set up wrongly, so that a healthy peer fails too.
    pub(crate) fn is_fault_of_setup(self) -> bool {
        matches!(
            self,
            SshFailure::NotAuthorised
                | SshFailure::UnknownHostKey
                | SshFailure::HostKeyChanged
                | SshFailure::KeyReadableByOthers
                | SshFailure::Passphrase
                | SshFailure::NoCommonAlgorithm
                | SshFailure::NoClient
                | SshFailure::BadConfig
        )
    }

    /// Whether the peer did not react, so it may be dead.
    pub(crate) fn is_silence(self) -> bool {
        matches!(
            self,
            SshFailure::Unreachable | SshFailure::NoNetwork | SshFailure::NoSuchHost
        )
    }

    /// Reads the standard error of an ssh that exited with 255. The messages are those of OpenSSH
    /// 9.2 (`ssh.c`, `sshconnect.c`, `authfile.c`).
    ///
    /// `None`: ssh does not say that it could not log in, so the request may have been done. The
    /// peer's own messages are there, too, and may quote another ssh; but after a failed login the
    /// last line is always from this ssh.
    pub fn of(stderr: &str) -> Option<SshFailure> {
        let stderr = without_mux_lines(stderr);
        let last = stderr
            .lines()
            .map(|line| without_source_location(line.trim_end()))
            .rfind(|line| !line.is_empty())?;
        SshFailure::of_keys(stderr, last)
            .or_else(|| SshFailure::of_network(last))
            .or_else(|| SshFailure::of_handshake(stderr, last))
    }

    /// One host has rejected the other's key. `last` is the last line of `stderr`.
    fn of_keys(stderr: &str, last: &str) -> Option<SshFailure> {
        let has = |words: &str| stderr.contains(words);
        if last.starts_with("root@") && last.contains(": Permission denied (") {
            if has("UNPROTECTED PRIVATE KEY FILE") || has("bad permissions") {
                Some(SshFailure::KeyReadableByOthers)
            } else {
                Some(SshFailure::NotAuthorised)
            }
        } else if last == "Host key verification failed." {
            if has("REMOTE HOST IDENTIFICATION HAS CHANGED") {
                Some(SshFailure::HostKeyChanged)
            } else {
                Some(SshFailure::UnknownHostKey)
            }
        } else if last.starts_with("Disconnected from ") && has("Too many authentication failures")
        {
            Some(SshFailure::NotAuthorised)
        } else {
            None
        }
    }

    /// No TCP connection was made. `last` is the last line of ssh's messages.
    fn of_network(last: &str) -> Option<SshFailure> {
        if last.starts_with("ssh: Could not resolve hostname ") {
            return Some(SshFailure::NoSuchHost);
        }
        if last.ends_with(" bad configuration options")
            || last.starts_with("Bad owner or permissions on ")
        {
            return Some(SshFailure::BadConfig);
        }
        if !last.starts_with("ssh: connect to host ") {
            return None;
        }
        // The line ends with a text of strerror(3).
        let os_error = last.rsplit_once(": ").map_or("", |(_, why)| why);
        Some(match os_error {
            "Network is unreachable" | "Network is down" => SshFailure::NoNetwork,
            "Connection timed out" | "Operation timed out" => SshFailure::Unreachable,
            "No route to host" | "Host is down" => SshFailure::Unreachable,
            // Nothing else counts as silence. `Connection refused`, for one, is a reply from the
            // peer's kernel.
            _ => SshFailure::NoSession,
        })
    }

    /// The connection was made, and has ended before the login. `last` is the last line of
    /// `stderr`.
    fn of_handshake(stderr: &str, last: &str) -> Option<SshFailure> {
        if last.starts_with("Unable to negotiate with ") {
            return Some(SshFailure::NoCommonAlgorithm);
        }
        // The banner, with which sshd begins, has not come.
        if let Some(why) = stderr.strip_prefix("kex_exchange_identification: ") {
            return if why.starts_with("Connection closed") || why.contains("reset by") {
                Some(SshFailure::DroppedBySshd)
            } else {
                Some(SshFailure::NoSession)
            };
        }
        // ssh uses these words only before a session has begun. At the end of a session it says
        // `Connection to HOST closed` (`packet.c`, `clientloop.c`).
        if last.starts_with("Connection closed by ") && last.contains(" port ") {
            return Some(SshFailure::DroppedBySshd);
        }
        if !last.ends_with(" during banner exchange") {
            return None;
        }
        if last.contains("timed out") {
            Some(SshFailure::SlowSshd)
        } else {
            Some(SshFailure::NoSession)
        }
    }

    /// What helps against this failure. `stderr` has the messages of ssh.
    pub fn advice(
        self,
        system: &dyn System,
        us: &HostName,
        peer: &HostName,
        stderr: &str,
    ) -> Advice {
        let by_hand = login_by_hand(system, peer);
        match self {
            SshFailure::NotAuthorised => missing_key_advice(system, peer, &[]),
            SshFailure::BadConfig => Advice::See(by_hand),
            SshFailure::UnknownHostKey => Advice::Do(msg!(
                "Log in once, and compare the fingerprint before you say yes: {}",
                by_hand
            )),
            SshFailure::HostKeyChanged => changed_host_key_advice(system, peer, stderr),
            SshFailure::SlowSshd => {
                Advice::Do(msg!("{} is up, but busy. Try again in a minute.", peer))
            }
            SshFailure::DroppedBySshd => Advice::Do(msg!(
                "Try again in a minute (MaxStartups, PerSourcePenalties in its sshd_config)."
            )),
            SshFailure::NoCommonAlgorithm => {
                let offer = stderr.rsplit_once("Their offer: ");
                let offered = offer.and_then(|(_, offer)| offer.split([',', '\r', '\n']).next());
                let permit = format!("{} +{}", algorithm_option(stderr), offered.unwrap_or("…"));
                Advice::If(
                    msg!("{} cannot get a newer OpenSSH", peer),
                    format!("printf 'Host {peer}\\n  {permit}\\n' >> {SSH_CONFIG}"),
                )
            }
            SshFailure::KeyReadableByOthers => Advice::Fix(format!("chmod 600 {}", key_path(us))),
            SshFailure::Passphrase => Advice::Do(msg!(
                "The migration key must have no passphrase: ssh-keygen -p -f {}",
                key_path(us)
            )),
            SshFailure::NoSuchHost => no_such_host_advice(peer),
            SshFailure::Unreachable | SshFailure::NoNetwork | SshFailure::NoSession => Advice::Do(
                msg!("Check the link to {}, and its sshd: {}", peer, by_hand),
            ),
            SshFailure::NoClient => Advice::Fix("apt-get install openssh-client".to_string()),
        }
    }
}

/// Skips the lines at the start that begin with `mux`. With them, ssh reports that the connection
/// of the control socket is lost (`mux.c`). They are no failure, because it then makes a new one.
fn without_mux_lines(stderr: &str) -> &str {
    let mux_bytes: usize = stderr
        .split_inclusive('\n')
        .take_while(|line| line.starts_with("mux"))
        .map(str::len)
        .sum();
    &stderr[mux_bytes..]
}

/// Whether ssh says that nothing came back, or that this host could send nothing.
///
/// This is for the probes of a host's other addresses, and counts more than
/// [`SshFailure::is_silence`]. Such an address may be one that this host cannot use at all, as in
/// an address family or a network that is disabled here.
pub(in crate::peer) fn has_reached_nobody(stderr: &str) -> bool {
    match SshFailure::of(stderr) {
        // So every failure to connect counts, unless the peer has replied.
        Some(SshFailure::NoSession) => {
            let is_reply = stderr.contains("Connection refused") || stderr.contains("reset by");
            stderr.contains("ssh: connect to host ") && !is_reply
        }
        failure => failure.is_some_and(SshFailure::is_silence),
    }
}

/// Whether a login may have failed only because one of the hosts was busy.
pub(crate) fn may_be_overload(stderr: &str) -> bool {
    SshFailure::of(stderr) == Some(SshFailure::DroppedBySshd) || stderr.contains(" timed out")
}

/// An error message of ssh without the host and port, which are shown anyway.
pub(crate) fn without_host_and_port(text: &str) -> &str {
    ["ssh: connect to host ", "ssh: Could not resolve hostname "]
        .iter()
        .find_map(|start| text.strip_prefix(start))
        .and_then(|rest| rest.split_once(": "))
        .map_or(text, |(_, why)| why)
}

/// The text between `start` and `end` in one of the lines.
fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    let mut lines = text.lines();
    lines.find_map(|line| Some(line.split_once(start)?.1.rsplit_once(end)?.0))
}

/// The option of ssh_config(5) that can permit the peer's algorithm.
fn algorithm_option(stderr: &str) -> &'static str {
    match stderr {
        _ if stderr.contains("matching host key type") => "HostKeyAlgorithms",
        _ if stderr.contains("matching cipher") => "Ciphers",
        _ if stderr.contains("matching MAC") => "MACs",
        _ => "KexAlgorithms",
    }
}

/// With the same config a person's ssh reaches the same host.
fn login_by_hand(system: &dyn System, peer: &HostName) -> String {
    if has_config(system) {
        format!("ssh -F {SSH_CONFIG} root@{peer}")
    } else {
        format!("ssh root@{peer}")
    }
}

/// For a key that this host lacks, or that the peer denies. `setup` has to go without `silent`.
pub(crate) fn missing_key_advice(
    system: &dyn System,
    peer: &HostName,
    silent: &[HostName],
) -> Advice {
    let is_member = rights_of_peer(system, peer) == Some(KeyRights::Fleet);
    match OwnCommand::for_missing_key(peer.as_str(), !is_member && has_narrow_keys(system)) {
        OwnCommand::SetupAll => OwnCommand::SetupAllExcept(silent).as_fix(),
        narrow => narrow.as_fix(),
    }
}

pub(crate) fn changed_host_key_advice(
    system: &dyn System,
    peer: &HostName,
    stderr: &str,
) -> Advice {
    // The file that has the old host key, and the peer's name in it (`[host]:2222`, an alias).
    let file = between(stderr, " key in ", ":").unwrap_or(KNOWN_HOSTS);
    let name = between(stderr, "Host key for ", " has changed").unwrap_or(peer.as_str());
    Advice::If(
        msg!("{} was installed anew", peer),
        format!(
            "ssh-keygen -f {file} -R '{name}'; {}",
            login_by_hand(system, peer)
        ),
    )
}

/// The advice for a peer whose name has no address.
pub(crate) fn no_such_host_advice(peer: &HostName) -> Advice {
    Advice::Do(msg!(
        "Add {} to DNS or /etc/hosts, or to {}.",
        peer,
        SSH_CONFIG
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::report::message::ToMessage;

    /// OpenSSH 9.2.
    const PLACE: &str = "packet.c:sshpkt_vfatal():1909 (pid=11692): ";

    #[test]
    fn complaints_as_recorded() {
        let denied = "root@127.0.0.1: Permission denied (publickey).\r\n";
        let (warning, resolve) = (
            "@ WARNING: UNPROTECTED PRIVATE KEY FILE! @\n",
            "ssh: Could not resolve hostname nosuch.invalid: ",
        );
        for (stderr, trouble) in [
            (denied.to_string(), SshFailure::NotAuthorised),
            (format!("{resolve}Name or service not known\n"), SshFailure::NoSuchHost),
            (
                "No ED25519 host key is known for h and you have requested strict checking.\nHost key verification failed.\n".into(),
                SshFailure::UnknownHostKey,
            ),
            (
                "@    WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED!     @\nHost key for h has changed and you have requested strict \
                 checking.\nHost key verification failed.\n"
                    .into(),
                SshFailure::HostKeyChanged,
            ),
            (format!("{warning}{denied}"), SshFailure::KeyReadableByOthers),
            ("ssh: connect to host h port 22: Connection refused\n".into(), SshFailure::NoSession),
            ("ssh: connect to host h port 22: Some word of tomorrow\n".into(), SshFailure::NoSession),
            ("ssh: connect to host h port 22: No route to host\r\n".into(), SshFailure::Unreachable),
            ("ssh: connect to host h port 22: Connection timed out\n".into(), SshFailure::Unreachable),
            ("Warning: Identity file k not accessible: x.\nssh: connect to host h port 22: Network is unreachable\n".into(), SshFailure::NoNetwork),
            ("Connection timed out during banner exchange\n".into(), SshFailure::SlowSshd),
            (format!("{PLACE}Connection closed by 192.0.2.2 port 22\r\n"), SshFailure::DroppedBySshd),
            (
                format!("{PLACE}Unable to negotiate with 192.0.2.2 port 22: no matching host key type found. Their offer: ssh-rsa\r\n"),
                SshFailure::NoCommonAlgorithm,
            ),
            (
                "kex_exchange_identification: read: Connection reset by peer\r\n".into(),
                SshFailure::DroppedBySshd,
            ),
            (
                "mux_client_request_session: read from master failed: Broken pipe\r\nkex_exchange_identification: Connection closed by remote host\r\n"
                    .into(),
                SshFailure::DroppedBySshd,
            ),
        ] {
            assert_eq!(SshFailure::of(&stderr), Some(trouble), "{stderr}");
        }
    }

    #[test]
    fn advice_names_the_key_where_it_stands_and_the_algorithm_that_is_offered() {
        let advice = |trouble: SshFailure, stderr: &str| {
            let host = |name: &str| name.parse::<HostName>().unwrap();
            let system = crate::system::fake::FakeSystem::new();
            let advice = trouble.advice(&system, &host("a"), &host("b"), stderr);
            advice.to_message().english()
        };
        let changed = "Offending ED25519 key in /etc/ssh/ssh_known_hosts:12\n\
            Host key for [b]:2222 has changed and you have requested strict checking.\nHost key verification failed.\n";
        let removed = "ssh-keygen -f /etc/ssh/ssh_known_hosts -R '[b]:2222'";
        assert!(advice(SshFailure::HostKeyChanged, changed).contains(removed));
        let offer = "Unable to negotiate with 192.0.2.2 port 22: no matching host key type found. Their offer: ssh-rsa\n";
        let permitted = "printf 'Host b\\n  HostKeyAlgorithms +ssh-rsa\\n' >> ";
        assert!(advice(SshFailure::NoCommonAlgorithm, offer).contains(permitted));
    }

    #[test]
    fn only_a_host_that_does_not_reply_is_silent() {
        for (trouble, silence) in [
            (SshFailure::Unreachable, true),
            (SshFailure::NoNetwork, true),
            (SshFailure::NoSuchHost, true),
            (SshFailure::NoSession, false),
            (SshFailure::SlowSshd, false),
            (SshFailure::DroppedBySshd, false),
            (SshFailure::NoCommonAlgorithm, false),
            (SshFailure::NoClient, false),
            (SshFailure::NotAuthorised, false),
            (SshFailure::UnknownHostKey, false),
            (SshFailure::HostKeyChanged, false),
            (SshFailure::KeyReadableByOthers, false),
            (SshFailure::Passphrase, false),
        ] {
            assert_eq!(trouble.is_silence(), silence, "{trouble:?}");
        }
    }

    #[test]
    fn after_a_login_the_request_may_have_been_done() {
        for stderr in [
            "",
            "\n",
            "Connection to h closed by remote host.\n",
            "Timeout, server h not responding.\n",
            "client_loop: send disconnect: Broken pipe\n",
            "web: h -> us\n",
            "xen-migrate: us could not be asked: root@us: Permission denied (publickey).\n  try: xen-migrate setup us\n",
            "ssh: connect to host us port 22: Connection refused\nweb runs on h.\n",
        ] {
            assert_eq!(SshFailure::of(stderr), None, "{stderr}");
        }
    }
}
