//! The arguments of `ssh`, and the meaning of its error messages.
//!
//! The arguments do not depend on anyone's ssh config: one key, no agent, no terminal, no
//! forwarding, host keys are checked, and a dead connection is noticed within 15 seconds. The only
//! config that they name is xen-drbd's own optional file, [`SSH_CONFIG`].
//!
//! [`arguments`] builds the command line. [`SshRoute`] tells which address and port a config gives
//! a peer. [`SshFailure`] recognises why a login has failed, and has the advice for it.

use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::login::USUAL_PORT;
use crate::core::names::HostName;
use crate::core::protocol::without_source_location;
use crate::msg;
use crate::system::{Call, System};
use std::path::Path;

pub(crate) use crate::core::login::SSH_CONFIG;

const KNOWN_HOSTS: &str = "/root/.ssh/known_hosts";

/// The longest path of a control socket. A unix socket's path has at most 107 bytes, and ssh
/// appends 17 while it creates the socket.
const MAX_SOCKET_PATH: usize = 90;

fn has_config(system: &dyn System) -> bool {
    system.read(Path::new(SSH_CONFIG)).is_ok()
}

/// The path of the migration key with which a host logs in.
pub(crate) fn key_path(host: &HostName) -> String {
    format!("/root/.ssh/xen-migrate-{host}")
}

pub(crate) fn has_key(system: &dyn System, host: &HostName) -> bool {
    system.read(Path::new(&key_path(host))).is_ok()
}

/// Whether the migration key has a passphrase. Nobody could type it, and ssh would only say
/// "Permission denied".
pub(crate) fn has_passphrase(system: &dyn System, host: &HostName) -> bool {
    system
        .read(Path::new(&key_path(host)))
        .is_ok_and(|bytes| is_encrypted(&String::from_utf8_lossy(&bytes)))
}

/// Whether a private key has a passphrase. OpenSSH's own format begins with the name of the cipher
/// (`PROTOCOL.key`). The older PEM formats have the word `ENCRYPTED`.
fn is_encrypted(key: &str) -> bool {
    // "openssh-key-v1", the length of "none" and "none", in base64.
    const UNENCRYPTED_START: &str = "b3BlbnNzaC1rZXktdjEAAAAABG5vbmU";
    match key.split_once("-----BEGIN OPENSSH PRIVATE KEY-----") {
        Some((_, rest)) => !rest.trim_start().starts_with(UNENCRYPTED_START),
        None => key.contains("ENCRYPTED"),
    }
}

/// The path of a new control socket (ssh_config(5), `ControlPath`). Each command has its own, so it
/// never uses a connection to another host, or one that is dead.
///
/// `None`: the path is too long for a unix socket.
pub(crate) fn new_socket(system: &dyn System) -> Option<String> {
    let path = format!(
        "/run/xen-migrate/ssh-{:016x}",
        system.random_below(u64::MAX)
    );
    (system.real_path(&path).len() <= MAX_SOCKET_PATH).then_some(path)
}

/// Closes the connection of a control socket.
pub(crate) fn close(system: &dyn System, socket: &str, peer: &HostName) {
    let path = format!("ControlPath={}", quoted(system.real_path(socket)));
    let words = ["-F", "none", "-O", "exit", "-o", &path, "--", peer.as_str()];
    drop(system.run(&Call::new("ssh", words)));
}

/// The arguments of ssh up to the peer's name; the request follows. `us` is this Dom0. With a
/// control socket, the first call logs in, and later ones use its connection.
pub(crate) fn arguments(
    system: &dyn System,
    us: &HostName,
    peer: &HostName,
    socket: Option<&str>,
) -> Vec<String> {
    let config = if has_config(system) {
        system.real_path(SSH_CONFIG)
    } else {
        "none".to_string()
    };
    // `ControlPersist` has a limit, so that the connection closes even if this process is killed.
    let (master, persist, path) = match socket {
        Some(path) => ("auto", "10m", quoted(system.real_path(path))),
        None => ("no", "no", "none".to_string()),
    };
    let known_hosts = quoted(system.real_path(KNOWN_HOSTS));
    let options = format!(
        "BatchMode=yes IdentitiesOnly=yes IdentityAgent=none PasswordAuthentication=no \
         ConnectTimeout=10 ConnectionAttempts=1 ServerAliveInterval=5 ServerAliveCountMax=3 \
         StrictHostKeyChecking=yes UpdateHostKeys=no ClearAllForwardings=yes \
         PermitLocalCommand=no LogLevel=ERROR {WHY_NO_LOGIN} ControlMaster={master} \
         ControlPersist={persist}"
    );
    let mut words = vec!["-F".to_string(), config];
    words.extend(["-T", "-x", "-a", "-l", "root", "-i"].map(String::from));
    words.push(system.real_path(&key_path(us)));
    let options = options.split(' ').map(String::from);
    let paths = [
        format!("ControlPath={path}"),
        format!("UserKnownHostsFile={known_hosts}"),
    ];
    words.extend(options.chain(paths).flat_map(|o| ["-o".to_string(), o]));
    words.extend(["--".to_string(), peer.to_string()]);
    words
}

/// ssh's default ciphers, with those first that a processor with AES instructions runs faster than
/// ChaCha20.
const AES_FIRST: [&str; 6] = [
    "aes128-gcm@openssh.com",
    "aes256-gcm@openssh.com",
    "aes128-ctr",
    "aes192-ctr",
    "aes256-ctr",
    "chacha20-poly1305@openssh.com",
];

/// The options that make ssh prefer AES. There are none if [`SSH_CONFIG`] chooses the ciphers for
/// this peer.
pub(crate) fn prefer_aes(system: &dyn System, peer: &HostName) -> Vec<String> {
    let ciphers = known_ciphers(system);
    if ciphers.is_empty() || chooses_ciphers(system, peer) {
        return vec![];
    }
    vec!["-o".to_string(), format!("Ciphers={}", ciphers.join(","))]
}

/// The ciphers of [`AES_FIRST`] that this ssh has: it rejects a list with one name that it does not
/// know. Every usual build has them all, except in FIPS mode.
fn known_ciphers(system: &dyn System) -> Vec<&'static str> {
    let mut ciphers = AES_FIRST.to_vec();
    let fips = system.read(Path::new("/proc/sys/crypto/fips_enabled"));
    if fips.is_ok_and(|flag| flag.starts_with(b"1")) {
        let answer = system.run(&Call::new("ssh", ["-Q", "cipher"]));
        let known = answer.map(|output| output.stdout).unwrap_or_default();
        ciphers.retain(|cipher| known.lines().any(|line| line == *cipher));
    }
    ciphers
}

/// Whether [`SSH_CONFIG`] sets the ciphers for this peer, or may.
fn chooses_ciphers(system: &dyn System, peer: &HostName) -> bool {
    let config = system.read(Path::new(SSH_CONFIG)).unwrap_or_default();
    let config = String::from_utf8_lossy(&config).to_ascii_lowercase();
    if !config.contains("ciphers") && !config.contains("include") {
        return false;
    }
    // Only ssh knows which lines apply to this peer.
    let ciphers = |config: &str| {
        let words = ["-F", config, "-l", "root", "-G", "--", peer.as_str()];
        let shown = system.run(&Call::new("ssh", words)).ok()?.stdout;
        let line = shown.lines().find(|line| line.starts_with("ciphers "));
        line.map(str::to_string)
    };
    let chosen = ciphers(&system.real_path(SSH_CONFIG));
    chosen.is_none() || chosen != ciphers("none")
}

/// The options that make ssh say why a login has failed. `LogLevel=ERROR` hides that (`log.c`,
/// `sshlogdie`), and the next level would also print the server's banner. So only these messages
/// are enabled.
const WHY_NO_LOGIN: &str = "IgnoreUnknown=LogVerbose LogVerbose=packet.c:sshpkt_vfatal*";

/// Puts a path with spaces into double quotes, as ssh_config(5) needs them.
fn quoted(path: String) -> String {
    if path.contains(char::is_whitespace) {
        format!("\"{path}\"")
    } else {
        path
    }
}

/// How ssh reaches a peer according to a config file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SshRoute {
    /// `HostName`: the name or address that ssh connects to.
    pub host: Option<String>,
    port: Option<u16>,
    /// `HostKeyAlias`: the peer's name in known_hosts.
    alias: Option<String>,
    /// `BindAddress`: the address that ssh connects from.
    pub bind: Option<String>,
    /// Through another host or a program, whose address the peer sees.
    pub is_proxied: bool,
}

/// How ssh reaches a peer by [`SSH_CONFIG`]. `None`: there is no such file, or ssh has no option
/// `-G` (OpenSSH before 6.8).
pub(crate) fn route(system: &dyn System, peer: &HostName) -> Option<SshRoute> {
    route_in(system, SSH_CONFIG, peer)
}

/// How ssh reaches a peer with this config file, if there is one.
pub(super) fn route_in(system: &dyn System, config: &str, peer: &HostName) -> Option<SshRoute> {
    system.read(Path::new(config)).ok()?;
    let output = system
        .run(&Call::new(
            "ssh",
            ["-F", &system.real_path(config), "-G", "--", peer.as_str()],
        ))
        .ok()?;
    output.is_success().then(|| SshRoute::of(&output.stdout))
}

impl SshRoute {
    pub(super) fn port(&self) -> u16 {
        self.port.unwrap_or(USUAL_PORT)
    }

    /// The options that lead another ssh to the same sshd.
    pub(super) fn options(&self) -> Vec<String> {
        let mut options = vec![format!("Port={}", self.port())];
        if let Some(host) = &self.host {
            options.push(format!("HostName={host}"));
        }
        if let Some(alias) = &self.alias {
            options.push(format!("HostKeyAlias={alias}"));
        }
        options
    }

    /// Whether ssh connects straight to the address, from the one that the kernel chooses.
    pub(super) fn is_direct(&self) -> bool {
        !self.is_proxied && self.bind.is_none()
    }

    /// Reads the output of `ssh -G`.
    fn of(shown: &str) -> SshRoute {
        let value = |name: &str| {
            let line = shown
                .lines()
                .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            line.map(str::trim)
                .filter(|value| !value.is_empty() && *value != "none")
                .map(str::to_string)
        };
        let is_proxied = value("proxyjump").is_some() || value("proxycommand").is_some();
        SshRoute {
            host: value("hostname"),
            port: value("port").and_then(|port| port.parse().ok()),
            alias: value("hostkeyalias"),
            bind: value("bindaddress"),
            is_proxied,
        }
    }
}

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
    /// The key has a passphrase. ssh does not say so, see [`has_passphrase`].
    Passphrase,
    /// The name has no address.
    NoSuchHost,
    /// There was no reply: the peer is down, or the network between the hosts is.
    Unreachable,
    /// This host has no network to the peer, so nothing was sent.
    NoNetwork,
    /// The peer is up, but refused the connection, or closed it before the login.
    NoSession,
    /// sshd has closed the connection at once: `MaxStartups`, `PerSourcePenalties`, or a restart.
    DroppedBySshd,
    /// The peer is up, but its sshd was too slow: the host is busy.
    SlowSshd,
    /// The two hosts have no algorithm in common.
    NoCommonAlgorithm,
    /// ssh is not installed here, so nothing was sent.
    NoClient,
}

impl SshFailure {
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
        // With the same config a person's ssh reaches the same host.
        let by_hand = if has_config(system) {
            format!("ssh -F {SSH_CONFIG} root@{peer}")
        } else {
            format!("ssh root@{peer}")
        };
        match self {
            SshFailure::NotAuthorised => OwnCommand::Setup(peer.as_str()).as_fix(),
            SshFailure::UnknownHostKey => Advice::Do(msg!(
                "Log in once, and compare the fingerprint before you say yes: {}",
                by_hand
            )),
            SshFailure::HostKeyChanged => {
                // The file that has the old host key, and the peer's name in it (`[host]:2222`, an
                // alias).
                let file = between(stderr, " key in ", ":").unwrap_or(KNOWN_HOSTS);
                let name = between(stderr, "Host key for ", " has changed");
                let name = name.unwrap_or(peer.as_str());
                Advice::If(
                    msg!("{} was installed anew", peer),
                    format!("ssh-keygen -f {file} -R '{name}'; {by_hand}"),
                )
            }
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
            SshFailure::NoSuchHost => no_such_host(peer),
            SshFailure::Unreachable | SshFailure::NoNetwork | SshFailure::NoSession => Advice::Do(
                msg!("Check the link to {}, and its sshd: {}", peer, by_hand),
            ),
            SshFailure::NoClient => Advice::Fix("apt-get install openssh-client".to_string()),
        }
    }
}

/// Skips the lines at the start that report a lost shared connection (`mux.c`). They are no
/// failure, because ssh then makes a new connection.
fn without_mux_lines(stderr: &str) -> &str {
    let mux_bytes: usize = stderr
        .split_inclusive('\n')
        .take_while(|line| line.starts_with("mux"))
        .map(str::len)
        .sum();
    &stderr[mux_bytes..]
}

/// Whether ssh says that nothing came back, or that this host could send nothing.
pub(super) fn has_reached_nobody(stderr: &str) -> bool {
    match SshFailure::of(stderr) {
        // Any other failure to connect counts too, unless the peer has replied. The address may be
        // one that requests never use, in an address family or a network that is disabled here.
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

pub(crate) fn no_such_host(peer: &HostName) -> Advice {
    Advice::Do(msg!(
        "Add {} to DNS or /etc/hosts, or to {}.",
        peer,
        SSH_CONFIG
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::message::ToMessage;

    #[test]
    fn what_ssh_shows_of_the_operators_config() {
        let shown = "host dom0-beta\nuser root\nhostname 192.0.2.7\nport 2222\nbindaddress 192.0.2.1\nproxycommand none\n";
        let route = SshRoute {
            host: Some("192.0.2.7".into()),
            port: Some(2222),
            alias: None,
            bind: Some("192.0.2.1".into()),
            is_proxied: false,
        };
        assert_eq!(SshRoute::of(shown), route);
        assert!(SshRoute::of("hostname b\nproxyjump gate\n").is_proxied);
        assert_eq!(SshRoute::of(""), SshRoute::default());
    }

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

    #[test]
    fn a_passphrase_is_seen_in_every_format() {
        let key = |kind: &str, body: &str| {
            format!("-----BEGIN {kind}PRIVATE KEY-----\n{body}\n-----END {kind}PRIVATE KEY-----\n")
        };
        for (text, encrypted) in [
            (
                key(
                    "OPENSSH ",
                    "b3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAAAAAAABAAAAMwAAAAtzc2gtZW",
                ),
                false,
            ),
            (
                key(
                    "OPENSSH ",
                    "b3BlbnNzaC1rZXktdjEAAAAACmFlczI1Ni1jdHIAAAAGYmNyeXB0AAAAGAAAABA",
                ),
                true,
            ),
            (key("RSA ", "MIIEpAIBAAKCAQEA"), false),
            (
                key(
                    "RSA ",
                    "Proc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\nMIIEpA",
                ),
                true,
            ),
            (key("", "MIIEpAIBAAKCAQEA"), false),
            (key("ENCRYPTED ", "MIIEpAIBAAKCAQEA"), true),
            (String::new(), false),
            ("no key".to_string(), false),
        ] {
            assert_eq!(is_encrypted(&text), encrypted, "{text}");
        }
    }
}
