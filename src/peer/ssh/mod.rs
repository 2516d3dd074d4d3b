//! The arguments of `ssh`, and the meaning of its error messages.
//!
//! The arguments do not depend on anyone's ssh config: one key, no agent, no terminal, no
//! forwarding, host keys are checked, and a dead connection is noticed within 15 seconds. The only
//! config that they name is xen-drbd's own optional file, [`SSH_CONFIG`].
//!
//! [`arguments`] builds the command line. [`SshRoute`] tells which address and port a config gives
//! a peer. [`SshFailure`] recognises why a login has failed, and has the advice for it.

mod failure;

pub(super) use failure::has_reached_nobody;
pub(crate) use failure::{
    SshFailure, changed_host_key_advice, may_be_overload, missing_key_advice, no_such_host_advice,
    without_host_and_port,
};

use crate::core::cluster::unattended::{FENCES_FILE, FenceRecord};
use crate::core::login::key_lines::{KeyRights, has_narrow_key, rights_of};
use crate::core::login::{AUTHORIZED_KEYS, USUAL_PORT};
use crate::core::report::names::HostName;
use crate::core::stored::state_file::Moment;
use crate::system::{Call, Look, System};
use std::path::Path;

pub(crate) use crate::core::login::SSH_CONFIG;

pub(crate) const KNOWN_HOSTS: &str = "/root/.ssh/known_hosts";

/// The longest path of a control socket. A unix socket's path has at most 107 bytes, and ssh
/// appends 17 while it creates the socket.
const MAX_SOCKET_PATH: usize = 90;

/// The options that make ssh say why a login has failed. `LogLevel=ERROR` hides that (`log.c`,
/// `sshlogdie`), and the next level would also print the server's banner. So only these messages
/// are enabled.
///
/// These are two options, parted by a space as in [`arguments`]. The first keeps an ssh that does
/// not know the second from failing.
const WHY_NO_LOGIN: &str = "IgnoreUnknown=LogVerbose LogVerbose=packet.c:sshpkt_vfatal*";

/// The rights that the peer's key has here, if it has a line. `setup ALL` gives both directions the
/// same.
pub(crate) fn rights_of_peer(system: &dyn Look, peer: &HostName) -> Option<KeyRights> {
    rights_of(&authorized_keys(system)?, peer)
}

pub(crate) fn has_narrow_keys(system: &dyn Look) -> bool {
    authorized_keys(system).is_some_and(|file| has_narrow_key(&file))
}

fn authorized_keys(system: &dyn Look) -> Option<String> {
    let path = system.resolve(Path::new(AUTHORIZED_KEYS)).ok()?;
    system.read_text(&path).ok()
}

fn has_config(system: &dyn System) -> bool {
    system.read(Path::new(SSH_CONFIG)).is_ok()
}

/// The path of the migration key with which a host logs in.
pub(crate) fn key_path(host: &HostName) -> String {
    format!("/root/.ssh/xen-migrate-{host}")
}

pub(crate) fn has_key(system: &dyn Look, host: &HostName) -> bool {
    system.read(Path::new(&key_path(host))).is_ok()
}

/// Whether the migration key has a passphrase. Nobody could type it, and ssh would only say
/// "Permission denied".
pub(crate) fn has_passphrase(system: &dyn System, host: &HostName) -> bool {
    let key = system.read_text(&key_path(host));
    key.is_ok_and(|text| is_encrypted(&text))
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

/// The seconds for which ssh waits for a connection. A host that the cluster has just fenced gets
/// two, which are enough for two SYNs: its guests are down until it has proved silent. If it is up
/// after all and slow, the timeout comes during the banner exchange, which counts as a sign of life.
pub(super) fn connect_timeout(system: &dyn System, peer: &HostName) -> u32 {
    let fences = system.read(Path::new(FENCES_FILE)).unwrap_or_default();
    let fences: Vec<FenceRecord> = serde_json::from_slice(&fences).unwrap_or_default();

    let is_just_fenced = fences
        .iter()
        .any(|it| it.host == *peer && it.is_recent(Moment::from(system.now())));
    // The config may name a jump host, behind which a dead host seems slow with its banner.
    if is_just_fenced && !has_config(system) {
        2
    } else {
        10
    }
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
    let connect_timeout = connect_timeout(system, peer);
    let options = format!(
        "BatchMode=yes IdentitiesOnly=yes IdentityAgent=none PasswordAuthentication=no \
         ConnectTimeout={connect_timeout} ConnectionAttempts=1 ServerAliveInterval=5 ServerAliveCountMax=3 \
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
    // In FIPS mode ssh has only AES, and would reject a list that names ChaCha20.
    let is_fips = system
        .read_text_or_empty("/proc/sys/crypto/fips_enabled")
        .starts_with('1');
    if is_fips || chooses_ciphers(system, peer) {
        return vec![];
    }
    vec!["-o".to_string(), format!("Ciphers={}", AES_FIRST.join(","))]
}

/// Whether [`SSH_CONFIG`] sets the ciphers for this peer, or may.
fn chooses_ciphers(system: &dyn System, peer: &HostName) -> bool {
    let config = system.read_text_or_empty(SSH_CONFIG).to_ascii_lowercase();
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
    /// The files with the host keys that were accepted.
    pub known_hosts_files: Vec<String>,
}

/// How ssh reaches a peer by [`SSH_CONFIG`]. `None`: there is no such file, or ssh has no option
/// `-G` (OpenSSH before 6.8).
pub(crate) fn route(system: &dyn System, peer: &HostName) -> Option<SshRoute> {
    route_in(system, SSH_CONFIG, peer)
}

/// How ssh reaches a peer with this config file, if there is one.
pub(super) fn route_in(system: &dyn System, config: &str, peer: &HostName) -> Option<SshRoute> {
    system.read(Path::new(config)).ok()?;
    let words = ["-F", &system.real_path(config), "-G", "--", peer.as_str()];
    Some(SshRoute::of(&Call::new("ssh", words).stdout_on(system)?))
}

impl SshRoute {
    pub(super) fn port(&self) -> u16 {
        self.port.unwrap_or(USUAL_PORT)
    }

    /// The name under which ssh looks for the peer's host key.
    pub(crate) fn name_in_known_hosts(&self, peer: &HostName) -> String {
        let host = self.host.as_deref().unwrap_or(peer.as_str()).to_lowercase();
        match (&self.alias, self.port()) {
            (Some(alias), _) => alias.clone(),
            (None, USUAL_PORT) => host,
            (None, port) => format!("[{host}]:{port}"),
        }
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
    pub(super) fn of(shown: &str) -> SshRoute {
        let value = |name: &str| {
            let line = shown
                .lines()
                .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            line.map(str::trim)
                .filter(|value| !value.is_empty() && *value != "none")
                .map(str::to_string)
        };
        let is_proxied = value("proxyjump").is_some() || value("proxycommand").is_some();
        let mut known_hosts_files = Vec::new();
        for option in ["userknownhostsfile", "globalknownhostsfile"] {
            let files = value(option).unwrap_or_default().replace("~/", "/root/");
            known_hosts_files.extend(files.split_whitespace().map(String::from));
        }
        SshRoute {
            host: value("hostname"),
            port: value("port").and_then(|port| port.parse().ok()),
            alias: value("hostkeyalias"),
            bind: value("bindaddress"),
            is_proxied,
            known_hosts_files,
        }
    }
}

/// The exit code of ssh for its own errors. It is also used here if ssh cannot be run or fed.
pub(crate) const SSH_ERROR: i32 = 255;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_ssh_shows_of_the_operators_config() {
        let shown = "host dom0-beta\nuser root\nhostname 192.0.2.7\nport 2222\nbindaddress 192.0.2.1\nproxycommand none\n";
        let route = SshRoute {
            known_hosts_files: Vec::new(),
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

    #[test]
    fn a_passphrase_is_seen_in_every_format() {
        let key = |kind: &str, body: &str| {
            format!("-----BEGIN {kind}PRIVATE KEY-----\n{body}\n-----END {kind}PRIVATE KEY-----\n")
        };
        let open = "b3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAAAAAAABAAAAMwAAAAtzc2gtZW";
        let with_aes = "b3BlbnNzaC1rZXktdjEAAAAACmFlczI1Ni1jdHIAAAAGYmNyeXB0AAAAGAAAABA";
        let old_with_aes = "Proc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\nMIIEpA";
        for (text, encrypted) in [
            (key("OPENSSH ", open), false),
            (key("OPENSSH ", with_aes), true),
            (key("RSA ", "MIIEpAIBAAKCAQEA"), false),
            (key("RSA ", old_with_aes), true),
            (key("", "MIIEpAIBAAKCAQEA"), false),
            (key("ENCRYPTED ", "MIIEpAIBAAKCAQEA"), true),
            (String::new(), false),
            ("no key".to_string(), false),
        ] {
            assert_eq!(is_encrypted(&text), encrypted, "{text}");
        }
    }
}
