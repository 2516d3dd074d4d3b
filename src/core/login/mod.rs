//! Why the migration key cannot log in to a peer.
//!
//! sshd answers "Permission denied" whatever its reason is. So `setup` and `ping` collect
//! [`LoginFacts`] after a failure, and [`obstacle`] tells the causes apart.
//!
//! The end of the file has advice for related mistakes: a wrong port, a host that is called by the
//! name of another network, and old keys in authorized_keys.

pub(crate) mod key_lines;
pub(crate) mod sshd;
pub(crate) mod trace;

use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, unique};
use crate::msg;
use sshd::SshdSettings;
use std::net::IpAddr;
use trace::KeyVerdict;

/// ssh's config file (`ssh -F`). The operator may create it, for another port or the addresses of a
/// migration network. Without it ssh reads none.
pub(crate) const SSH_CONFIG: &str = "/root/.ssh/xen-migrate.config";

/// Where `setup` installs a key.
pub(crate) const AUTHORIZED_KEYS: &str = "/root/.ssh/authorized_keys";

pub(crate) const USUAL_PORT: u16 = 22;

/// What is known after a peer has denied the login.
#[derive(Debug, Default)]
pub(crate) struct LoginFacts {
    /// How sshd has answered the offer of the key.
    pub verdict: KeyVerdict,
    /// The address from which this host has connected.
    pub source_address: Option<IpAddr>,
    /// The peer knows the key over IPv6 after a denial over IPv4, or the other way round.
    pub is_known_over_other_family: bool,
    /// The peer's own settings, if root could ask for them.
    pub sshd_there: Option<SshdSettings>,
    /// This host's settings. The hosts of a site usually have the same.
    pub sshd_here: Option<SshdSettings>,
}

/// A reason for a denied login that the usual line in authorized_keys does not remove.
#[derive(Debug)]
pub(crate) struct LoginObstacle {
    pub note: Note,
    /// The line for authorized_keys must be added or changed.
    pub needs_key_line: bool,
}

/// Tells from the facts why `host` has denied the login. `None`: they show no reason.
pub(crate) fn obstacle(facts: &LoginFacts, host: &HostName) -> Option<LoginObstacle> {
    match facts.verdict {
        // sshd checks `PermitRootLogin` only after it has found the key.
        KeyVerdict::KnownButDenied => return Some(root_is_forbidden(host)),
        KeyVerdict::PartialSuccess => {
            let what = msg!("sshd on {} asks root for more than a key.", host);
            return Some(in_sshd_config(what, "AuthenticationMethods publickey"));
        }
        KeyVerdict::Accepted => return None,
        // sshd has no line for the key and this address, or was not reached.
        KeyVerdict::Unknown => {}
    }
    if facts.is_known_over_other_family {
        let address = facts.source_address?;
        return Some(in_key_line(
            msg!("{} knows the key, but not from {}.", host, address),
            msg!("Add that address to from= in the key's line there."),
        ));
    }
    if let Some(there) = &facts.sshd_there {
        return obstacle_in_settings(there, host);
    }
    let file = facts.sshd_here.as_ref()?.other_key_file.as_ref()?;
    Some(in_key_line(
        msg!(
            "sshd on this host reads root's keys from {} (AuthorizedKeysFile).",
            file
        ),
        msg!(
            "Put the key's line into that file on {}, unless its sshd differs.",
            host
        ),
    ))
}

/// What keeps a key in [`AUTHORIZED_KEYS`] from working with these settings of `host`.
pub(crate) fn obstacle_in_settings(sshd: &SshdSettings, host: &HostName) -> Option<LoginObstacle> {
    if sshd.forbids_root {
        return Some(root_is_forbidden(host));
    }
    let file = sshd.other_key_file.as_ref()?;
    Some(in_key_line(
        msg!(
            "sshd on {} reads root's keys from {} (AuthorizedKeysFile).",
            host,
            file
        ),
        msg!("Put the key's line into that file."),
    ))
}

fn root_is_forbidden(host: &HostName) -> LoginObstacle {
    let what = msg!("sshd on {} does not let root log in.", host);
    in_sshd_config(what, "PermitRootLogin forced-commands-only")
}

fn in_sshd_config(what: Message, setting: &str) -> LoginObstacle {
    let advice = msg!("Set {} in its sshd_config, and reload sshd.", setting);
    LoginObstacle {
        note: Note::new(what, [Advice::Do(advice)]),
        needs_key_line: false,
    }
}

fn in_key_line(what: Message, advice: Message) -> LoginObstacle {
    LoginObstacle {
        note: Note::new(what, [Advice::Do(advice)]),
        needs_key_line: true,
    }
}

impl LoginObstacle {
    /// The note, which also advises `show_line` if the operator needs the key's line.
    pub(crate) fn record_with(mut self, show_line: Advice) -> Note {
        if self.needs_key_line {
            self.note.advice.push(show_line);
        }
        self.note
    }
}

/// Where to find the reason for a denial that has no known obstacle. "The line" in the texts is
/// the key's line in authorized_keys.
pub(crate) fn note_for_unexplained_denial(peer: &HostName, source: Option<IpAddr>) -> Note {
    let what = match source {
        Some(address) => msg!(
            "If the line is there, its from= must have {}. sshd logs any other reason.",
            address.to_string()
        ),
        None => msg!("If the line is there already, sshd logs why it is not accepted."),
    };
    let log = Advice::See("journalctl -n 20 -t sshd -t sshd-session".to_string());
    Note::new(what, [log.on(peer)])
}

/// The ssh ports that are known after a connection to a peer has failed.
#[derive(Debug)]
pub(crate) struct KnownPorts {
    pub tried: u16,
    /// The port in root's own ssh config for the peer.
    pub in_root_ssh_config: Option<u16>,
    /// The ports of this host's sshd.
    pub of_local_sshd: Vec<u16>,
}

/// Says why the port may be wrong, if root's ssh or the local sshd uses another one.
///
/// `is_refused` means that the peer is up, and nothing listens on the port that was tried. Then
/// there is a note even without such a hint.
pub(crate) fn note_for_wrong_port(
    peer: &HostName,
    ports: &KnownPorts,
    is_refused: bool,
) -> Option<Note> {
    let set = |port: u16| Advice::Do(msg!("Set Port {} for {} in {}.", port, peer, SSH_CONFIG));
    if let Some(port) = ports.in_root_ssh_config.filter(|port| *port != ports.tried) {
        let what = msg!(
            "Port {} was tried, but root's own ssh uses port {}.",
            ports.tried,
            port
        );
        return Some(Note::new(what, [set(port)]));
    }
    if ports.tried == USUAL_PORT
        && !ports.of_local_sshd.contains(&USUAL_PORT)
        && let Some(&port) = ports.of_local_sshd.first()
    {
        let what = msg!(
            "Port {} was tried, but sshd on this host uses port {}.",
            ports.tried,
            port
        );
        return Some(Note::new(what, [set(port)]));
    }
    let what = msg!(
        "Port {} was tried. Another one can be set in {}.",
        ports.tried,
        SSH_CONFIG
    );
    is_refused.then(|| Note::new(what, None))
}

/// The advice for a `typed` name such as `dom0-beta-drbd`, which stands for another network of the
/// host `real`, here `dom0-beta`. `None`: the name is not of that form.
pub(crate) fn advice_for_network_alias(typed: &HostName, real: &HostName) -> Option<Advice> {
    let short = real.as_str().split('.').next()?;
    let rest = typed.as_str().strip_prefix(short)?;
    rest.starts_with(['-', '_', '.']).then(|| {
        Advice::Do(msg!(
            "Call it {}, and set HostName {} for it in {}.",
            real,
            typed,
            SSH_CONFIG
        ))
    })
}

/// The peers for which this text of `authorized_keys` has more than one migration key. A host has
/// only one, so the others are those of a machine that it has replaced.
pub(crate) fn peers_with_several_keys(authorized_keys: &str) -> Vec<HostName> {
    let keys = Vec::from_iter(authorized_keys.lines().filter_map(migration_key));
    let mut peers = Vec::new();
    for (peer, key) in &keys {
        if keys
            .iter()
            .any(|(host, other)| host == peer && other != key)
        {
            peers.push(peer.clone());
        }
    }
    unique(peers)
}

/// The peer and the key of a line `OPTIONS,command="... --peer PEER" KEY-TYPE KEY ...`.
fn migration_key(line: &str) -> Option<(HostName, &str)> {
    let (start, peer) = key_lines::peer_in_line(line)?;
    let (_, type_and_key) = line[start..].split_once('"')?;
    Some((peer.parse().ok()?, type_and_key.split_whitespace().nth(1)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::report::names::host;

    #[test]
    fn the_settings_of_the_peer_outrank_those_of_this_host() {
        let elsewhere = SshdSettings::parse("authorizedkeysfile /etc/ssh/keys/%u\n", "/root");
        let mut facts = LoginFacts {
            sshd_here: Some(elsewhere),
            ..LoginFacts::default()
        };
        let guess = obstacle(&facts, &host("b")).unwrap().note.what.english();
        assert!(guess.contains("this host reads root's keys from /etc/ssh/keys/root "));
        facts.sshd_there = Some(SshdSettings::default());
        assert!(obstacle(&facts, &host("b")).is_none());
    }

    #[test]
    fn a_silent_peer_has_a_wrong_port_only_if_another_is_known() {
        let mut ports = KnownPorts {
            tried: 22,
            in_root_ssh_config: None,
            of_local_sshd: vec![2222, 22],
        };
        assert_eq!(note_for_wrong_port(&host("b"), &ports, false), None);
        ports.of_local_sshd.pop();
        let note = note_for_wrong_port(&host("b"), &ports, false).unwrap();
        assert!(note.what.english().contains("port 2222"), "{note:?}");
    }

    #[test]
    fn only_a_longer_form_of_its_name_is_a_second_name() {
        for (typed, is_second) in [("xen1-drbd", true), ("xen10", false), ("xen2", false)] {
            let advice = advice_for_network_alias(&host(typed), &host("xen1.example.net"));
            assert_eq!(advice.is_some(), is_second, "{typed}");
        }
    }
}
