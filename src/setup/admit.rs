//! What `setup ALL` changes on a host to admit another: its line in `authorized_keys`, and its
//! host keys in `known_hosts`.

use std::net::IpAddr;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::way_back::{authorized_keys_path, plain_key};
use crate::core::login::key_lines::{
    KeyRights, has_key, key_line, with_fleet_key, with_new_addresses,
};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, join, unique};
use crate::host::act::add_lines::add_lines;
use crate::host::act::services::{file_error, read, write};
use crate::msg;
use crate::peer::{host_keys, ssh};
use crate::system::System;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct AdmittedHost {
    /// The name that it gives itself.
    pub host: HostName,
    /// All names by which some host calls it.
    pub names: Vec<HostName>,
    pub public_key: String,
    pub from: Vec<IpAddr>,
    /// Its host keys that root has accepted where `setup ALL` is typed.
    pub host_keys: Vec<String>,
    /// All host keys that it has.
    #[serde(default)]
    pub present_host_keys: Vec<String>,
    /// It was admitted, and its login was denied all the same. A line that works keeps its
    /// addresses, because the operator may have given them with `--from`.
    #[serde(default)]
    pub was_denied: bool,
}

impl AdmittedHost {
    /// Its line for the host `target`, on which `xen-migrate` is `program`. That is made from plain
    /// parts, so no host chooses what its key may run.
    pub(super) fn line(&self, target: &HostName, program: &str) -> Result<String, Message> {
        let (host, (kind, key)) = (&self.host, self.key()?);
        if self.from.is_empty() {
            return Err(msg!(
                "unknown from which address {} connects\n  Name it there first: {} --install --from ADDRESS",
                host,
                OwnCommand::Setup(target.as_str())
            ));
        }
        let public_key = format!("{kind} {key} xen-migrate@{host}");
        Ok(key_line(
            &join(&self.from, ","),
            program,
            host,
            KeyRights::Fleet,
            &public_key,
        ))
    }

    fn key(&self) -> Result<(&str, &str), Message> {
        plain_key(&self.public_key).ok_or_else(|| msg!("{} has sent no usable key", self.host))
    }

    fn is_replaced_host_key(&self, key: &String) -> bool {
        !self.present_host_keys.is_empty() && !self.present_host_keys.contains(key)
    }
}

/// Appends each name that the list does not have in this spelling. ssh looks up `alpha` and
/// `alpha.example.org` apart, in its config and in `known_hosts`.
pub(super) fn add_spellings(names: &mut Vec<HostName>, more: impl IntoIterator<Item = HostName>) {
    for name in more {
        if names.iter().all(|known| known.as_str() != name.as_str()) {
            names.push(name);
        }
    }
}

pub(super) fn admit(
    system: &dyn System,
    us: &HostName,
    program: &str,
    peer: &AdmittedHost,
) -> Result<(), Message> {
    trust_host_keys(system, peer)?;

    let (host, (_, key)) = (&peer.host, peer.key()?);
    let path = authorized_keys_path(system);
    let before = read(system, &path)?.unwrap_or_default();
    let line = match peer.line(us, program) {
        // Behind a jump host the address is unknown, but a key that has a line needs no new one.
        Err(_) if has_key(&String::from_utf8_lossy(&before), key) => String::new(),
        line => line?,
    };
    let mut after = with_fleet_key(&before, host, key, &line)
        .ok_or_else(|| msg!("{} has the key of {} with another command", path, host))?;
    if peer.was_denied {
        after = with_new_addresses(&after, &line);
    }
    if after != before {
        write(system, &path, &after)?;
        system.log(&format!("setup: {host} may pass commands to this host"));
    }
    Ok(())
}

/// Adds the accepted host keys of the peer, and removes those that it no longer has.
fn trust_host_keys(system: &dyn System, peer: &AdmittedHost) -> Result<(), Message> {
    let accepted = peer.host_keys.iter().filter_map(|key| plain_key(key));
    let accepted: Vec<String> = accepted
        .map(|(kind, key)| format!("{kind} {key}"))
        .collect();
    if accepted.is_empty() {
        return Ok(());
    }
    let path = system.resolve(Path::new(ssh::KNOWN_HOSTS));
    let path = path.unwrap_or_else(|_| ssh::KNOWN_HOSTS.to_string());
    let file = system.real_path(&path);
    let mut lines = Vec::new();
    for name in &peer.names {
        let name = ssh::route(system, name)
            .unwrap_or_default()
            .name_in_known_hosts(name);
        let mut stale = host_keys::lines_for(system, &file, &name);
        let known: Vec<String> = stale.iter().map(|line| host_keys::key_of(line)).collect();
        stale.retain(|line| peer.is_replaced_host_key(&host_keys::key_of(line)));
        // A key that root has just accepted is in use, wherever sshd keeps it.
        stale.retain(|line| !accepted.contains(&host_keys::key_of(line)));
        if !stale.is_empty() {
            let before = system.read(Path::new(&path)).map_err(file_error(&path))?;
            let after = host_keys::without_trust(&before, &stale, &name);
            write(system, &path, &after)?;
            system.log(&format!(
                "setup: the old host key of {name} is no longer trusted"
            ));
        }
        for key in accepted.iter().filter(|key| !known.contains(key)) {
            lines.push(format!("{name} {key}"));
        }
    }
    add_lines(system, &path, "", &unique(lines)).map_err(file_error(&path))
}
